//! Configurations and dictionaries as objects of the catalog, and those that are built in.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;
use serde::{Deserialize, Serialize};

use super::dictionary::{Dictionary, LANGUAGES, Template, stop_words};
use super::parser::{TOKEN_TYPES, TokenType as T};
use crate::functions::system::information::BOOTSTRAP_ROLE_OID;
use crate::functions::{ValueContext, ValueSetting};
use crate::text::{ObjectName, quote_identifier, split_qualified_name};

/// `pg_ts_parser.oid` of `default`, the only parser.
pub const PARSER_OID: u32 = 3722;

/// The setting that names the text search configuration for calls without one.
pub const DEFAULT_SETTING: &str = "default_text_search_config";

const PG_CATALOG_OID: u32 = 11;
const SIMPLE_CONFIGURATION_OID: u32 = 3748;
const SIMPLE_DICTIONARY_OID: u32 = 3765;
const ENGLISH_DICTIONARY_OID: u32 = 13_163;

/// The kinds of text search objects. Each kind has its own namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum TextSearchKind {
    Configuration,
    Dictionary,
}

impl TextSearchKind {
    /// Returns the name of this kind of object in messages.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Configuration => "text search configuration",
            Self::Dictionary => "text search dictionary",
        }
    }

    /// Creates error 42704 for an object of this kind that does not exist.
    pub fn undefined(self, name: &str) -> SqlError {
        SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{} \"{name}\" does not exist", self.noun()))
    }
}

/// For the number of each type of token, the OIDs of the dictionaries that are consulted in turn.
pub type Mappings = BTreeMap<u8, Vec<u32>>;

/// The definition of a text search configuration or dictionary.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum TextSearchDefinition {
    Configuration(Mappings),
    Dictionary(Dictionary),
}

/// A text search configuration or dictionary.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct TextSearchObject {
    pub oid: u32,
    pub schema: u32,
    pub name: String,
    pub owner: u32,
    pub definition: TextSearchDefinition,
    /// The extension that the object is a member of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extension: Option<u32>,
}

impl TextSearchObject {
    pub fn kind(&self) -> TextSearchKind {
        match self.definition {
            TextSearchDefinition::Configuration(_) => TextSearchKind::Configuration,
            TextSearchDefinition::Dictionary(_) => TextSearchKind::Dictionary,
        }
    }

    /// The mappings of a configuration.
    pub fn mappings(&self) -> Option<&Mappings> {
        if let TextSearchDefinition::Configuration(mappings) = &self.definition { Some(mappings) } else { None }
    }

    /// Returns whether the object is a configuration that uses the given dictionary.
    pub fn uses(&self, dictionary: u32) -> bool {
        self.mappings().is_some_and(|mappings| mappings.values().any(|listed| listed.contains(&dictionary)))
    }

    /// Returns whether the object is a dictionary with the given template.
    pub fn has_template(&self, template: Template) -> bool {
        self.dictionary().is_some_and(|dictionary| dictionary.template == template)
    }

    /// The definition of a dictionary.
    pub fn dictionary(&self) -> Option<&Dictionary> {
        if let TextSearchDefinition::Dictionary(dictionary) = &self.definition { Some(dictionary) } else { None }
    }
}

/// Returns the text search configurations and dictionaries of `pg_catalog`, by OID. They cannot be changed.
pub fn built_in() -> &'static [TextSearchObject] {
    static ALL: LazyLock<Vec<TextSearchObject>> = LazyLock::new(|| {
        let object = |oid, name: &str, definition| {
            let schema = PG_CATALOG_OID;
            let owner = BOOTSTRAP_ROLE_OID;
            TextSearchObject { oid, schema, name: name.to_owned(), owner, definition, extension: None }
        };
        let dictionary = |template, options| TextSearchDefinition::Dictionary(Dictionary::new(template, options));
        let configuration = |for_ascii: u32, for_letters: u32| {
            let mappings = TOKEN_TYPES.iter().filter_map(|(token, ..)| {
                let dictionary = match token {
                    T::Blank | T::Tag | T::Protocol | T::Entity => return None,
                    T::AsciiWord | T::AsciiCompound | T::AsciiPart => for_ascii,
                    T::Word | T::Compound | T::Part => for_letters,
                    _ => SIMPLE_DICTIONARY_OID,
                };
                Some((token.id(), vec![dictionary]))
            });
            TextSearchDefinition::Configuration(mappings.collect())
        };
        let mut all = vec![
            object(SIMPLE_CONFIGURATION_OID, "simple", configuration(SIMPLE_DICTIONARY_OID, SIMPLE_DICTIONARY_OID)),
            object(SIMPLE_DICTIONARY_OID, "simple", dictionary(Template::Simple, Vec::new())),
        ];
        for &(language, _, oid) in LANGUAGES {
            let names = std::iter::once("language").chain(stop_words(language).map(|_| "stopwords"));
            let options = names.map(|name| (name.to_owned(), language.to_owned())).collect();
            all.push(object(oid - 1, &format!("{language}_stem"), dictionary(Template::Snowball, options)));
            let for_ascii = if language == "russian" { ENGLISH_DICTIONARY_OID } else { oid - 1 };
            all.push(object(oid, language, configuration(for_ascii, oid - 1)));
        }
        all
    });
    &ALL
}

/// Looks up a built-in text search configuration or dictionary by OID.
pub fn built_in_by_oid(oid: u32) -> Option<&'static TextSearchObject> {
    built_in().binary_search_by_key(&oid, |object| object.oid).ok().map(|at| &built_in()[at])
}

/// Looks up a text search object of the given kind by OID.
fn by_oid(kind: TextSearchKind, oid: u32, context: &ValueContext) -> Option<&TextSearchObject> {
    built_in_by_oid(oid).or_else(|| context.types()?.text_search_object(oid)).filter(|object| object.kind() == kind)
}

/// Returns the mappings from token types to dictionaries for the text search configuration with this OID.
pub(super) fn mappings(oid: u32, context: &ValueContext) -> Result<&Mappings> {
    let kind = TextSearchKind::Configuration;
    by_oid(kind, oid, context).and_then(TextSearchObject::mappings).ok_or_else(|| kind.undefined(&oid.to_string()))
}

/// Looks up a text search dictionary by OID.
pub(super) fn dictionary(oid: u32, context: &ValueContext) -> Result<&Dictionary> {
    let kind = TextSearchKind::Dictionary;
    by_oid(kind, oid, context).and_then(TextSearchObject::dictionary).ok_or_else(|| kind.undefined(&oid.to_string()))
}

/// Parses `regconfig` or `regdictionary` input. Fails with 42704 if the object does not exist, and with 42501 without
/// USAGE on the named schema.
pub fn oid_of(kind: TextSearchKind, text: &str, context: &ValueContext) -> Result<u32> {
    let parts = split_qualified_name(text)?;
    // Reading the catalog makes a plan depend on it, and only the name of a database needs it here.
    let catalog = if parts.len() > 2 { context.types() } else { None };
    let ObjectName { schema, name } = &ObjectName::of_parts(&parts, NameKind::Other, catalog)?;
    let schema = schema.as_deref();
    let own =
        || built_in().iter().find(|object| object.kind() == kind && object.name == *name).map(|object| object.oid);
    let path = || context.search_path();
    let found = match (schema == Some("pg_catalog")).then(own).flatten() {
        None if let Some(catalog) = context.types() => {
            context.require_schema_usage(text)?;
            catalog.text_search_oid(kind, schema, name, &path())
        }
        None if schema.is_none() => own(),
        found => found,
    };
    found.ok_or_else(|| kind.undefined(&parts.join(".")))
}

/// Output of `regconfig` and `regdictionary`.
pub(crate) fn name_of(kind: TextSearchKind, oid: u32, context: &ValueContext) -> Option<String> {
    let object = by_oid(kind, oid, context)?;
    Some(match context.types() {
        Some(catalog) => catalog.text_search_name(object, &context.search_path()),
        None => quote_identifier(&object.name),
    })
}

/// Returns the OID of the session's default text search configuration.
pub(super) fn current(context: &ValueContext) -> Result<u32> {
    oid_of(TextSearchKind::Configuration, &context.setting(ValueSetting::TextSearchConfiguration)?, context)
}
