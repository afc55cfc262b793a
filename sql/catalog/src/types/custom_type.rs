//! User-defined types, and their lookup by name.

use std::sync::Arc;

use alluvium_syntax::ast::TypeName;
use alluvium_types::data_type::custom;
use alluvium_types::text::quote_identifier;
use alluvium_types::{BaseType, DataType, EnumLabel, RangeTypes, relation_of_type};
use serde::{Deserialize, Serialize};

use crate::persistence::object::ObjectKind;
use crate::stored::{Definition, Dependency};
use crate::{Catalog, Check, Composite, Grant, NotNull, Oid, PG_CATALOG_OID, Relation, TEMPORARY_SCHEMA_PREFIX};

/// A user-defined type.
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
    /// The type's kind and definition.
    pub kind: CustomTypeKind,
    /// Privileges granted.
    pub privileges: Vec<Grant>,
}

/// Kinds of user-defined types.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum CustomTypeKind {
    /// An enum with its labels, in order.
    Enum(Vec<EnumLabel>),
    /// A domain: a base type with constraints on its values.
    Domain(Domain),
    /// A row of attributes.
    Composite(Composite),
    Range(RangeType),
    /// The multirange type of the range type with this OID.
    Multirange(Oid),
}

/// Definition of a range type.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RangeType {
    /// Type of the bounds.
    pub subtype: DataType,
    /// The OID of the corresponding multirange type.
    pub multirange: Oid,
    /// COLLATION, where it is not the subtype's own.
    pub collation: Option<Oid>,
    /// SUBTYPE_DIFF, or 0. In PostgreSQL it only tunes GiST indexes; here it is kept for dumps.
    pub difference: Oid,
}

/// Definition of a domain.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Domain {
    /// The domain's base type, with its modifier.
    pub data_type: DataType,
    /// The COLLATE clause, if it differs from the base type's collation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<Oid>,
    /// NOT NULL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_null: Option<NotNull>,
    /// DEFAULT, for columns without one of their own.
    pub default: Option<Definition>,
    /// Conditions, in which the value is called VALUE.
    pub checks: Vec<Check>,
    /// The conditions, compiled when they are first needed.
    #[serde(skip)]
    pub program: crate::Derived,
}

impl Domain {
    /// Returns the OIDs and names of the domain's NOT NULL and CHECK constraints.
    pub fn constraints(&self) -> impl Iterator<Item = (Oid, &str)> {
        let not_null = self.not_null.iter().map(|constraint| (constraint.oid, constraint.name.as_str()));
        not_null.chain(self.checks.iter().map(|check| (check.oid, check.name.as_str())))
    }
}

impl CustomType {
    /// Returns the OID of the range type, if this is its multirange type.
    pub fn range_of_multirange(&self) -> Option<Oid> {
        if let CustomTypeKind::Multirange(range) = self.kind { Some(range) } else { None }
    }

    /// Returns the `DataType` of this type's values.
    pub fn data_type(&self) -> DataType {
        match &self.kind {
            CustomTypeKind::Enum(_) => DataType::enumeration(self.oid),
            CustomTypeKind::Domain(domain) => domain.data_type.under_domain(self.oid),
            CustomTypeKind::Composite(_) => DataType::composite(self.oid),
            CustomTypeKind::Range(_) => DataType { custom: self.oid, ..DataType::new(BaseType::Range) },
            CustomTypeKind::Multirange(_) => DataType { custom: self.oid, ..DataType::new(BaseType::Multirange) },
        }
    }

    /// Returns the domain definition, if the type is a domain.
    pub fn domain(&self) -> Option<&Domain> {
        match &self.kind {
            CustomTypeKind::Domain(domain) => Some(domain),
            _ => None,
        }
    }

    /// Returns the composite definition, if the type is a composite type.
    pub fn composite(&self) -> Option<&Composite> {
        match &self.kind {
            CustomTypeKind::Composite(composite) => Some(composite),
            _ => None,
        }
    }

    /// The labels of an enum, in order.
    pub fn labels(&self) -> &[EnumLabel] {
        match &self.kind {
            CustomTypeKind::Enum(labels) => labels,
            _ => &[],
        }
    }
}

/// Lookups of user-defined types.
impl Catalog {
    /// Returns a user-defined type or the row type of a relation, by name: in a schema, or else in the first one of the
    /// search path that has it. `_name` is an array.
    pub fn type_named(&self, schema: Option<&str>, name: &str, search_path: &[String]) -> Option<DataType> {
        let temporary = search_path.iter().map(String::as_str).find(|name| name.starts_with(TEMPORARY_SCHEMA_PREFIX));
        let in_schema = |schema: &str, name: &str| {
            let schema = self.schema_oid(schema)?;
            let custom = self.custom_type_in(schema, name).map(|found| found.data_type());
            custom.or_else(|| type_of_rows(&self.relation_in(schema, name)?))
        };
        let named = |name: &str| match schema {
            Some("pg_temp") => in_schema(temporary?, name),
            Some(schema) if schema.starts_with(TEMPORARY_SCHEMA_PREFIX) && Some(schema) != temporary => None,
            Some(schema) => in_schema(schema, name),
            None => {
                let implied = (!search_path.iter().any(|schema| schema == "pg_catalog")).then_some("pg_catalog");
                let mut schemas = implied.into_iter().chain(search_path.iter().map(String::as_str));
                schemas.find_map(|schema| in_schema(schema, name))
            }
        };
        named(name).or_else(|| named(name.strip_prefix('_')?).map(DataType::array_type))
    }

    /// Looks up a user-defined type or a relation's row type, given a type name in a statement or an identity in a
    /// stored definition.
    pub fn type_of_syntax(&self, name: &TypeName, search_path: &[String]) -> Option<DataType> {
        let found = match name.name.oid() {
            Some(oid) => self.type_of_oid(oid),
            None => self.type_named(self.written_schema(&name.name).ok()?, &name.name.name, search_path),
        };
        let found = found.filter(|_| name.modifiers.is_empty())?;
        Some(if name.array_bounds.is_empty() { found } else { found.array_type() })
    }

    /// Whether the checks of a value of a type may call a user-defined function.
    pub fn checks_may_call_routines(&self, data_type: DataType) -> bool {
        let calls = |domain: &Domain| domain.checks.iter().any(|check| check.expression.calls_routines());
        let names_type =
            |check: &Check| check.expression.dependencies().iter().any(|on| matches!(on, Dependency::Type(_)));
        match self.custom_type(data_type.custom).map(|found| &found.kind) {
            _ if data_type.custom == 0 => false,
            Some(CustomTypeKind::Enum(_)) => false,
            Some(CustomTypeKind::Domain(domain)) if !domain.checks.iter().any(names_type) => {
                calls(domain) || self.checks_may_call_routines(domain.data_type)
            }
            // Its fields or casts may lead to any domain.
            _ => self.custom_types().filter_map(|found| found.domain()).any(calls),
        }
    }

    /// A built-in or user-defined type by OID.
    pub fn type_of_oid(&self, oid: Oid) -> Option<DataType> {
        let defined = |oid: Oid| match relation_of_type(oid) {
            Some((relation, _)) => type_of_rows(&self.relation_by_oid(relation)?),
            None => self.custom_type(oid).map(|found| found.data_type()),
        };
        DataType::from_oid(oid).or_else(|| match custom::element_of_array(oid) {
            Some(element) => defined(element).map(DataType::array_type),
            None => defined(oid),
        })
    }

    /// The schema and the name of a user-defined type or of a relation's row type.
    pub fn type_address(&self, oid: Oid) -> Option<(Oid, &str)> {
        let Some((relation, _)) = relation_of_type(oid) else {
            return self.custom_type(oid).map(|found| (found.schema, found.name.as_str()));
        };
        let table = self.table(relation).map(|table| (table.schema, table.name.as_str()));
        let view = || self.view(relation).map(|view| (view.schema, view.name.as_str()));
        table.or_else(view).or_else(|| crate::system::find_by_oid(relation).map(|view| (view.schema_oid(), view.name)))
    }

    /// A type's name as SQL must write it: in quotes where needed, with its schema where the search path does not find it.
    pub fn custom_type_name(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        let (schema, name) = self.type_address(oid)?;
        let name = quote_identifier(name);
        if self.is_type_visible(oid, search_path) {
            return Some(name);
        }
        Some(format!("{}.{name}", quote_identifier(self.schema_name(schema).unwrap_or_default())))
    }

    /// Returns whether the unqualified name finds this type along the search path; built-in ones are always found.
    pub fn is_type_visible(&self, oid: Oid, search_path: &[String]) -> bool {
        let oid = custom::element_of_array(oid).unwrap_or(oid);
        let Some((schema, name)) = self.type_address(oid) else { return true };
        let is_hidden = DataType::from_name(name)
            .is_ok_and(|found| found.extension().is_none() && found.builtin_internal_name() == name);
        schema == PG_CATALOG_OID || !is_hidden && self.is_first_type(oid, name, search_path)
    }

    /// Returns whether no other user-defined type of that name comes earlier in the search path.
    pub(crate) fn is_first_type(&self, oid: Oid, name: &str, search_path: &[String]) -> bool {
        self.type_named(None, name, search_path).is_some_and(|first| first.custom == oid)
    }

    /// Returns the related range, multirange and bound types of a user-defined range or multirange type.
    pub fn range_types(&self, oid: Oid) -> Option<RangeTypes> {
        let found = self.custom_type(oid)?;
        let range = if let CustomTypeKind::Multirange(range) = found.kind { self.custom_type(range)? } else { found };
        let CustomTypeKind::Range(definition) = &range.kind else { return None };
        let multirange = self.custom_type(definition.multirange)?.data_type();
        Some(RangeTypes { range: range.data_type(), multirange, subtype: definition.subtype })
    }

    /// The type that a domain was declared over, which may be another domain.
    pub fn base_of_domain(&self, data_type: DataType) -> Option<DataType> {
        Some(self.custom_type(data_type.custom).filter(|_| data_type.is_domain())?.domain()?.data_type)
    }

    /// Returns a version that covers all user-defined types. Plans that use any such type are rebuilt when the version
    /// changes.
    pub fn types_version(&self) -> u64 {
        use std::hash::{BuildHasher, Hash, Hasher};
        let mut hasher = foldhash::quality::FixedState::with_seed(1).build_hasher();
        for found in self.custom_types() {
            (found.oid, self.row_version(ObjectKind::Type, found.oid)).hash(&mut hasher);
            self.schema_name(found.schema).hash(&mut hasher);
        }
        for found in self.user_collations() {
            (self.row_version(ObjectKind::Collation, found.oid), self.schema_name(found.schema)).hash(&mut hasher);
        }
        for found in self.text_search_objects() {
            (self.row_version(ObjectKind::TextSearch, found.oid), self.schema_name(found.schema)).hash(&mut hasher);
        }
        hasher.finish()
    }
}

/// The type of a relation's rows; indexes and sequences have none.
fn type_of_rows(relation: &Relation) -> Option<DataType> {
    matches!(relation, Relation::Table(_) | Relation::View(_) | Relation::System(_))
        .then(|| DataType::row_of(relation.oid()))
}

impl Catalog {
    /// Looks up a user-defined type by name in a schema.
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
        let positive = r#"{"oid":16402,"schema":2200,"name":"positive","owner":10,"kind":{"Domain":{"data_type":{"base":"Int4","array":false,"modifier":-1},"not_null":{"oid":16404,"name":"given"},"default":{"tree":"0101010302"},"checks":[{"oid":16403,"name":"above","expression":{"tree":"0101010201"}}]}},"privileges":[]}"#;
        for stored in [mood, positive] {
            let read: CustomType = serde_json::from_str(stored).expect("it is readable");
            assert_eq!(serde_json::to_string(&read).expect("it can be written"), stored);
        }
        let column = r#"{"base":"Enum","array":true,"modifier":-1,"custom":16400}"#;
        let read: DataType = serde_json::from_str(column).expect("it is readable");
        assert_eq!(read, DataType::enumeration(16400).to_array());
        assert_eq!(serde_json::to_string(&read).expect("it can be written"), column);
    }
}
