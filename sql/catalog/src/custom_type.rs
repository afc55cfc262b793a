//! User-defined types, and their lookup by name.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use syntax::ast::TypeName;

use super::object::ObjectKind;
use super::stored::Definition;
use super::{Catalog, Check, Grant, Oid, PG_CATALOG_OID, split_qualified_name};
pub use crate::types::EnumLabel;

use crate::types::text::quote_identifier;
use crate::types::{DataType, custom};

/// A type that users have made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CustomType {
    /// `pg_type.oid`
    pub oid: Oid,
    /// Schema's OID.
    pub schema: Oid,
    /// Name without schema.
    pub name: String,
    /// Owning role's OID.
    pub owner: Oid,
    /// Its kind and definition.
    pub kind: CustomTypeKind,
    /// Privileges granted.
    pub privileges: Vec<Grant>,
}

/// Kinds of user-defined types.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum CustomTypeKind {
    /// An enum with its labels, in order.
    Enum(Vec<EnumLabel>),
    /// Another type with rules for its values.
    Domain(Domain),
}

/// Definition of a domain.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Domain {
    /// The type beneath, with its modifier.
    pub data_type: DataType,
    /// NOT NULL.
    pub not_null: bool,
    /// DEFAULT, for columns without one of their own.
    pub default: Option<Definition>,
    /// Conditions, in which the value is called VALUE.
    pub checks: Vec<Check>,
    /// The conditions, compiled when they are first needed.
    #[serde(skip)]
    pub program: super::Derived,
}

impl CustomType {
    /// The type of its values.
    pub fn data_type(&self) -> DataType {
        match &self.kind {
            CustomTypeKind::Enum(_) => DataType::enumeration(self.oid),
            CustomTypeKind::Domain(domain) => DataType { custom: self.oid, ..domain.data_type },
        }
    }

    /// Its definition, if it is a domain.
    pub fn domain(&self) -> Option<&Domain> {
        match &self.kind {
            CustomTypeKind::Domain(domain) => Some(domain),
            CustomTypeKind::Enum(_) => None,
        }
    }

    /// The type of arrays of its values; there are none of domains.
    pub fn array_type(&self) -> Option<DataType> {
        self.domain().is_none().then(|| self.data_type().to_array())
    }

    /// The labels of an enum, in order.
    pub fn labels(&self) -> &[EnumLabel] {
        match &self.kind {
            CustomTypeKind::Enum(labels) => labels,
            CustomTypeKind::Domain(_) => &[],
        }
    }
}

/// Lookups.
impl Catalog {
    /// A type that users have made, by name: in a schema, or else in the first one of the path that has it. `_name` is an array.
    pub fn type_named(&self, schema: Option<&str>, name: &str, search_path: &[String]) -> Option<DataType> {
        if let (None, Some(oid)) = (schema, name.strip_prefix('#').and_then(|digits| digits.parse().ok())) {
            return self.custom_type(oid).map(|found| found.data_type());
        }
        let named = |name: &str| match schema {
            Some(schema) => self.custom_type_in(self.schema_oid(schema)?, name),
            None => search_path.iter().find_map(|schema| self.custom_type_in(self.schema_oid(schema)?, name)),
        };
        let found = named(name).map(|found| found.data_type());
        found.or_else(|| named(name.strip_prefix('_')?)?.array_type())
    }

    /// The same of a type name in a statement.
    pub fn type_of_syntax(&self, name: &TypeName, search_path: &[String]) -> Option<DataType> {
        let found =
            self.type_named(name.name.schema(), &name.name.name, search_path).filter(|_| name.modifiers.is_empty())?;
        if name.array_bounds.is_empty() { Some(found) } else { self.custom_type(found.custom)?.array_type() }
    }

    /// The same of the text of a regtype literal.
    pub fn type_of_text(&self, text: &str, search_path: &[String]) -> Option<DataType> {
        let element = text.trim_end().trim_end_matches("[]");
        let parts = split_qualified_name(element).ok()?;
        let found = match parts.as_slice() {
            [name] => self.type_named(None, name, search_path),
            [schema, name] => self.type_named(Some(schema), name, search_path),
            _ => None,
        }?;
        let is_array = element.len() < text.trim_end().len();
        if is_array { self.custom_type(found.custom)?.array_type() } else { Some(found) }
    }

    /// A built-in or user-defined type by OID.
    pub fn type_of_oid(&self, oid: Oid) -> Option<DataType> {
        let array = || self.custom_type(custom::element_of_array(oid)?)?.array_type();
        DataType::from_oid(oid).or_else(|| self.custom_type(oid).map(|found| found.data_type())).or_else(array)
    }

    /// A type's name as SQL must write it: in quotes where needed, with its schema where the search path does not find it.
    pub fn custom_type_name(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        let found = self.custom_type(oid)?;
        let name = quote_identifier(&found.name);
        if self.is_type_visible(oid, search_path) {
            return Some(name);
        }
        Some(format!("{}.{name}", quote_identifier(self.schema_name(found.schema).unwrap_or_default())))
    }

    /// Whether the unqualified name finds this type along the path; built-in ones are always found.
    pub fn is_type_visible(&self, oid: Oid, search_path: &[String]) -> bool {
        let oid = custom::element_of_array(oid).unwrap_or(oid);
        let Some(found) = self.custom_type(oid) else { return true };
        let first = search_path.iter().find_map(|schema| self.custom_type_in(self.schema_oid(schema)?, &found.name));
        found.schema == PG_CATALOG_OID || first.is_some_and(|first| first.oid == oid)
    }

    /// The version of all types that users have made: plans that read any are made anew when one changes.
    pub fn types_version(&self) -> u64 {
        use std::hash::{BuildHasher, Hash, Hasher};
        let mut hasher = foldhash::quality::FixedState::with_seed(1).build_hasher();
        for found in self.custom_types() {
            (found.oid, self.row_version(ObjectKind::Type, found.oid)).hash(&mut hasher);
            self.schema_name(found.schema).hash(&mut hasher);
        }
        hasher.finish()
    }
}

impl Catalog {
    /// A type of a schema by name.
    pub fn custom_type_in(&self, schema: Oid, name: &str) -> Option<&Arc<CustomType>> {
        self.custom_type(self.type_oid_in(schema, name)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The format stored in existing databases must stay readable.
    #[test]
    fn rows_of_types_keep_their_format() {
        let mood = r#"{"oid":16400,"schema":2200,"name":"mood","owner":10,"kind":{"Enum":[{"oid":16401,"position":4611687117939015680,"name":"sad"}]},"privileges":[]}"#;
        let positive = r##"{"oid":16402,"schema":2200,"name":"positive","owner":10,"kind":{"Domain":{"data_type":{"base":"Int4","array":false,"modifier":-1},"not_null":true,"default":"1","checks":[{"oid":16403,"name":"above","expression":"VALUE > 0"}]}},"privileges":[]}"##;
        for stored in [mood, positive] {
            let converted = crate::stored::format_1::convert(ObjectKind::Type, stored.as_bytes()).expect("it converts");
            let read: CustomType = serde_json::from_slice(&converted).expect("it is readable");
            let expected = ["1", "VALUE > 0"].iter().fold(stored.to_owned(), |row, text| {
                row.replace(&format!(r#":"{text}""#), &format!(r#":{{"text":"{text}","unbound":true}}"#))
            });
            assert_eq!(serde_json::to_string(&read).expect("it can be written"), expected);
        }
        let column = r#"{"base":"Enum","array":true,"modifier":-1,"custom":16400}"#;
        let read: DataType = serde_json::from_str(column).expect("it is readable");
        assert_eq!(read, DataType::enumeration(16400).to_array());
        assert_eq!(serde_json::to_string(&read).expect("it can be written"), column);
    }
}
