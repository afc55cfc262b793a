//! Lookup of text search configurations, dictionaries and templates, built in or made by users.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;
use alluvium_types::functions::SessionFunction as F;
use alluvium_types::text::ObjectName;
use alluvium_types::text::quote_identifier;
use alluvium_types::text_search::dictionary::Template;
use alluvium_types::text_search::objects::{self, TextSearchKind, TextSearchObject};

use super::{Catalog, Oid, PG_CATALOG_OID, TEMPORARY_SCHEMA_PREFIX, class};

/// Returns the OID of the system catalog that lists text search objects of this kind.
pub fn text_search_class(kind: TextSearchKind) -> Oid {
    match kind {
        TextSearchKind::Configuration => class::TEXT_SEARCH_CONFIGURATION,
        TextSearchKind::Dictionary => class::TEXT_SEARCH_DICTIONARY,
    }
}

impl Catalog {
    /// The schemas in which an object other than a relation or a type is looked for, in order.
    pub fn searched_schemas<'a>(
        &'a self,
        schema: Option<&'a str>,
        search_path: &'a [String],
    ) -> impl Iterator<Item = Oid> {
        let implied = (!search_path.iter().any(|schema| schema == "pg_catalog")).then_some("pg_catalog");
        let path = search_path.iter().map(String::as_str).filter(|name| !name.starts_with(TEMPORARY_SCHEMA_PREFIX));
        let path = implied.into_iter().chain(path).filter(move |_| schema.is_none());
        schema.into_iter().chain(path).filter_map(|name| self.schema_oid(name))
    }

    /// Returns all text search configurations and dictionaries, the built-in ones first.
    pub fn all_text_search_objects(&self) -> impl Iterator<Item = &TextSearchObject> {
        let built_in: &[TextSearchObject] = objects::built_in();
        built_in.iter().chain(self.text_search_objects().map(|object| &**object))
    }

    /// Looks up a built-in or user-defined text search configuration or dictionary by OID.
    pub fn any_text_search_object(&self, oid: Oid) -> Option<&TextSearchObject> {
        self.text_search_object(oid).map(|object| &**object).or_else(|| objects::built_in_by_oid(oid))
    }

    /// Looks up a text search configuration or dictionary by name in a schema.
    pub fn text_search_object_in(&self, kind: TextSearchKind, schema: Oid, name: &str) -> Option<&TextSearchObject> {
        self.all_text_search_objects()
            .find(|object| object.schema == schema && object.name == name && object.kind() == kind)
    }

    /// Looks up a text search configuration or dictionary by name, in `schema` if it is given and otherwise along the
    /// search path.
    pub fn text_search_object_named(
        &self,
        kind: TextSearchKind,
        schema: Option<&str>,
        name: &str,
        search_path: &[String],
    ) -> Option<&TextSearchObject> {
        self.searched_schemas(schema, search_path).find_map(|schema| self.text_search_object_in(kind, schema, name))
    }

    /// Returns whether the search path finds a text search object by its unqualified name.
    pub fn is_text_search_object_visible(&self, object: &TextSearchObject, search_path: &[String]) -> bool {
        let found = self.text_search_object_named(object.kind(), None, &object.name, search_path);
        found.is_some_and(|found| found.oid == object.oid)
    }

    /// Implements `pg_ts_config_is_visible` and similar functions. Returns `None` if there is no such object.
    pub(crate) fn text_search_visibility(&self, function: F, oid: Oid, search_path: &[String]) -> Option<bool> {
        let kind = match function {
            F::PgTsConfigIsVisible => TextSearchKind::Configuration,
            F::PgTsDictIsVisible => TextSearchKind::Dictionary,
            F::PgTsParserIsVisible => return (oid == objects::PARSER_OID).then_some(true),
            _ => {
                let own = self.template_schema(Template::ALL.into_iter().find(|template| *template as u32 == oid)?)?;
                return Some(self.searched_schemas(None, search_path).any(|schema| schema == own));
            }
        };
        let object = self.any_text_search_object(oid).filter(|object| object.kind() == kind)?;
        Some(self.is_text_search_object_visible(object, search_path))
    }

    /// Returns a text search object's name with its schema, quoted where needed.
    pub fn qualified_text_search_name(&self, object: &TextSearchObject) -> String {
        let schema = self.schema_name(object.schema).unwrap_or_default();
        format!("{}.{}", quote_identifier(schema), quote_identifier(&object.name))
    }

    /// Returns a text search object's name, qualified if the search path does not find it.
    pub fn text_search_name(&self, object: &TextSearchObject, search_path: &[String]) -> String {
        match self.is_text_search_object_visible(object, search_path) {
            true => quote_identifier(&object.name),
            false => self.qualified_text_search_name(object),
        }
    }

    /// Returns the value to store for `default_text_search_config`: the qualified name. Fails with 22023 if there is no
    /// such configuration.
    pub fn configuration_setting(&self, value: &str, search_path: &[String]) -> Result<String> {
        let name = ObjectName::parse(value, NameKind::Other, self).ok();
        let kind = TextSearchKind::Configuration;
        let found = name.and_then(|ObjectName { schema, name }| {
            self.text_search_object_named(kind, schema.as_deref(), &name, search_path)
        });
        found.map(|found| self.qualified_text_search_name(found)).ok_or_else(|| {
            let message = format!("invalid value for parameter \"{}\": \"{value}\"", objects::DEFAULT_SETTING);
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })
    }

    /// Returns the schema of a text search template. Returns `None` if its extension has not been created.
    pub fn template_schema(&self, template: Template) -> Option<Oid> {
        match template {
            Template::Simple | Template::Snowball | Template::Synonym => Some(PG_CATALOG_OID),
            Template::Unaccent => self.extension_named(template.name()).map(|extension| extension.schema),
        }
    }
}
