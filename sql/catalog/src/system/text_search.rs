//! System catalogs of full-text search: configurations, dictionaries, templates and the parser.

use alluvium_base::error::Result;
use alluvium_types::text_search::dictionary::Template;
use alluvium_types::text_search::objects::{PARSER_OID, TextSearchObject, built_in};

use super::SystemContext;
use super::rows::{Rows, row, system_views};
use crate::{Catalog, Oid, PG_CATALOG_OID, class, text_search_class};

system_views! {
    pg_ts_config,
    pg_ts_config_map,
    pg_ts_dict,
    pg_ts_parser,
    pg_ts_template,
}

/// The functions that the text search catalogs refer to. They cannot be called.
pub(super) const SUPPORT_FUNCTIONS: &[(Oid, &str)] = &[
    (3717, "prsd_start"),
    (3718, "prsd_nexttoken"),
    (3719, "prsd_end"),
    (3720, "prsd_headline"),
    (3721, "prsd_lextype"),
    (3725, "dsimple_init"),
    (3726, "dsimple_lexize"),
    (3728, "dsynonym_init"),
    (3729, "dsynonym_lexize"),
    (13_267, "dsnowball_init"),
    (13_268, "dsnowball_lexize"),
    (9601, "unaccent_init"),
    (9602, "unaccent_lexize"),
];

fn pg_ts_config(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for object in context.catalog.all_text_search_objects().filter(|object| object.mappings().is_some()) {
        row!(rows,
            oid: object.oid, cfgname: &object.name, cfgnamespace: object.schema, cfgowner: object.owner,
            cfgparser: PARSER_OID);
    }
    Ok(())
}

fn pg_ts_config_map(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for object in context.catalog.all_text_search_objects() {
        for (token, dictionaries) in object.mappings().into_iter().flatten() {
            for (number, dictionary) in (1i32..).zip(dictionaries) {
                row!(rows, mapcfg: object.oid, maptokentype: i32::from(*token), mapseqno: number, mapdict: *dictionary);
            }
        }
    }
    Ok(())
}

fn pg_ts_dict(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for object in context.catalog.all_text_search_objects() {
        let Some(dictionary) = object.dictionary().map(|found| found.portable()) else { continue };
        // pg_dump copies this text into its script, so it must not depend on `standard_conforming_strings`.
        let options = dictionary.options.iter().map(|(name, value)| {
            let prefix = if value.contains('\\') { "E" } else { "" };
            format!("{name} = {prefix}'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
        });
        let options = options.reduce(|list, option| format!("{list}, {option}"));
        row!(rows,
            oid: object.oid, dictname: &object.name, dictnamespace: object.schema, dictowner: object.owner,
            dicttemplate: dictionary.template as u32, dictinitoption: options);
    }
    Ok(())
}

fn pg_ts_parser(_: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    row!(rows,
        oid: PARSER_OID, prsname: "default", prsnamespace: PG_CATALOG_OID, prsstart: 3717u32, prstoken: 3718u32,
        prsend: 3719u32, prsheadline: 3720u32, prslextype: 3721u32);
    Ok(())
}

fn pg_ts_template(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (template, init) in Template::ALL.into_iter().zip([3725u32, 13_267, 9601, 3728]) {
        let Some(schema) = context.catalog.template_schema(template) else { continue };
        row!(rows,
            oid: template as u32, tmplname: template.name(), tmplnamespace: schema, tmplinit: init, tmpllexize: init + 1);
    }
    Ok(())
}

/// Returns the comments on the built-in text search objects: catalog, object and text.
pub(crate) fn descriptions() -> impl Iterator<Item = (Oid, Oid, String)> {
    const SIMPLE: &str = "simple dictionary: just lower case and check for stopword";
    let text = |object: &TextSearchObject| match (object.name.as_str(), object.mappings()) {
        ("simple", Some(_)) => "simple configuration".to_owned(),
        ("simple", None) => SIMPLE.to_owned(),
        (language, Some(_)) => format!("configuration for {language} language"),
        (name, None) => format!("snowball stemmer for {} language", name.trim_end_matches("_stem")),
    };
    let others = [
        (class::TEXT_SEARCH_PARSER, PARSER_OID, "default word parser"),
        (class::TEXT_SEARCH_TEMPLATE, Template::Simple as u32, SIMPLE),
        (class::TEXT_SEARCH_TEMPLATE, Template::Snowball as u32, "snowball stemmer"),
        (class::TEXT_SEARCH_TEMPLATE, Template::Synonym as u32, "synonym dictionary: replace word by its synonym"),
    ];
    let objects = built_in().iter().map(move |object| (text_search_class(object.kind()), object.oid, text(object)));
    objects.chain(others.map(|(class, oid, text)| (class, oid, text.to_owned())))
}

/// Returns the rows of `pg_depend` for user-defined text search objects: both catalogs and objects, and the type of the
/// dependency.
pub(super) fn dependencies(catalog: &Catalog) -> Vec<((Oid, Oid), (Oid, Oid), &'static str)> {
    let unaccent = (class::TEXT_SEARCH_TEMPLATE, Template::Unaccent as u32);
    let extension = catalog.extension_named(Template::Unaccent.name());
    let mut found = Vec::from_iter(extension.map(|extension| (unaccent, (class::EXTENSION, extension.oid), "e")));
    for object in catalog.text_search_objects() {
        let own = (text_search_class(object.kind()), object.oid);
        found.push((own, (class::SCHEMA, object.schema), "n"));
        found.extend(object.extension.map(|extension| (own, (class::EXTENSION, extension), "e")));
        found.extend(object.has_template(Template::Unaccent).then_some((own, unaccent, "n")));
        let used = catalog.text_search_objects().filter(|other| object.uses(other.oid));
        found.extend(used.map(|other| (own, (class::TEXT_SEARCH_DICTIONARY, other.oid), "n")));
    }
    found
}
