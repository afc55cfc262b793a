//! `has_table_privilege` and similar functions. They use the same rules that statements are checked by.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::functions::{CatalogFunction as F, ValueContext};
use alluvium_types::text::ObjectName;
use alluvium_types::{DataType, Datum, text};

use super::information_functions::Call;
use crate::persistence::large_object::Metadata;
use crate::security::acl::{Acl, Privileges, Securable};
use crate::system::{LANGUAGES, PSEUDO_TYPES, SEQUENCE_COLUMNS, TABLESPACES, function_noun_and_name};
use crate::{Catalog, CustomType, Database, Grant, Oid, Privilege, Relation};

/// One privilege of a list such as `SELECT, INSERT WITH GRANT OPTION`.
struct Asked {
    privilege: Privilege,
    with_option: bool,
}

impl Catalog {
    /// `has_largeobject_privilege` for the metadata of an object; `None` if it does not exist. `role` is a name or an OID.
    pub fn has_large_object_privilege(
        &self,
        role: &Datum,
        found: Option<&Metadata>,
        privileges: &str,
    ) -> Result<Option<bool>> {
        let kind = Securable::LargeObject;
        let call = Call { catalog: self, search_path: &[], caller: 0 };
        let role = call.role(role)?;
        let asked = asked(kind, privileges)?;
        Ok(found.map(|found| {
            asked.iter().any(|asked| match asked.with_option {
                true => self.has_option(role, kind, found.owner, &found.privileges, asked),
                false => found.allows(self, role, asked.privilege),
            })
        }))
    }
}

impl Call<'_> {
    /// `has_…_privilege([role,] object, [column,] privileges)` for a relation, a column, a schema or a database. Without a column,
    /// any column of the relation suffices for `Securable::Column`.
    pub(crate) fn has_privilege(
        &self,
        function: &str,
        kind: Securable,
        has_column: bool,
        args: &[Datum],
    ) -> Result<Datum> {
        let own = if has_column { 3 } else { 2 };
        let (role, args) = match args.len().checked_sub(own) {
            Some(0) => (self.caller, args),
            Some(1) => (self.role(&args[0])?, &args[1..]),
            _ => return Err(SqlError::unsupported(format!("{function}() with these arguments"))),
        };
        let (Some(object), Some(Datum::Text(privileges))) = (args.first(), args.last()) else {
            return Err(SqlError::unsupported(format!("{function}() with these arguments")));
        };
        let answer = match kind {
            Securable::Schema => self.on_schema(role, object, &asked(kind, privileges)?)?,
            Securable::Database => self.on_database(role, object, &asked(kind, privileges)?)?,
            _ if let Some(found) = self.named_composite(object)? => {
                let column = args.get(1).filter(|_| has_column);
                self.on_composite(role, found, kind, column, privileges)?
            }
            _ => {
                let Some(relation) = self.named_relation(object)? else { return Ok(Datum::Null) };
                if kind == Securable::Sequence && !matches!(relation, Relation::Sequence(_)) {
                    return Err(not_a_sequence(relation.name()));
                }
                let asked = asked(kind, privileges)?;
                if has_column {
                    let Some(column) = column_position(&relation, &args[1])? else { return Ok(Datum::Null) };
                    Some(self.catalog.has_on_relation(role, &relation, &asked, column))
                } else if kind == Securable::Column {
                    let mut columns = relation.column_positions();
                    let whole = self.catalog.has_on_relation(role, &relation, &asked, None);
                    Some(whole || columns.any(|at| self.catalog.has_on_relation(role, &relation, &asked, Some(at))))
                } else {
                    Some(self.catalog.has_on_relation(role, &relation, &asked, None))
                }
            }
        };
        Ok(answer.map_or(Datum::Null, Datum::Bool))
    }

    /// Implements the `has_…_privilege` functions for functions, types, languages and tablespaces.
    pub(crate) fn has_fixed_privilege(&self, function: F, args: &[Datum], context: &ValueContext) -> Result<Datum> {
        let (role, object, privileges) = match args {
            [object, Datum::Text(privileges)] => (self.caller, object, privileges),
            [role, object, Datum::Text(privileges)] => (self.role(role)?, object, privileges),
            _ => return Err(SqlError::unsupported(format!("{function}() with these arguments"))),
        };
        let oid_as = |data_type: DataType| -> Result<Oid> {
            let object =
                if let Datum::Text(name) = object { text::parse(name, data_type, context)? } else { object.clone() };
            if let Datum::Oid(oid) = object {
                Ok(oid)
            } else {
                Err(SqlError::internal(format!("{object:?} is not an OID")))
            }
        };
        let catalog = self.catalog;
        let built_in = |kind: Securable, oid: Oid| (BOOTSTRAP_ROLE_OID, catalog.built_in_privileges(kind, oid));
        // The object's owner and list; `None` if there is no such object.
        let (kind, found) = match function {
            F::HasFunctionPrivilege => {
                let kind = Securable::Function;
                let oid = oid_as(DataType::REGPROCEDURE)?;
                let defined = catalog.function(oid).map(|found| (found.owner, found.privileges.as_slice()));
                (kind, defined.or_else(|| function_noun_and_name(oid).map(|_| built_in(kind, oid))))
            }
            F::HasTypePrivilege => {
                let kind = Securable::Type;
                let oid = oid_as(DataType::REGTYPE)?;
                let found = text::type_of_oid(oid, context).map(|found| catalog.type_acl(found));
                (kind, found.or_else(|| is_type(oid, context).then(|| built_in(kind, oid))))
            }
            F::HasLanguagePrivilege => {
                let oid = listed_oid("language", &LANGUAGES.map(|(oid, name, ..)| (oid, name)), object)?;
                (Securable::Language, oid.map(|oid| built_in(Securable::Language, oid)))
            }
            _ => {
                let found = listed_oid("tablespace", &TABLESPACES, object)?;
                if let Some((word, _)) = privileges.split(',').map(split_option).find(|(word, _)| word != "CREATE") {
                    return Err(unrecognized(&word));
                }
                return Ok(found.map_or(Datum::Null, |_| Datum::Bool(catalog.acts_as(role, BOOTSTRAP_ROLE_OID))));
            }
        };
        let asked = asked(kind, privileges)?;
        Ok(found.map_or(Datum::Null, |(owner, stored)| {
            Datum::Bool(asked.iter().any(|asked| match asked.with_option {
                true => catalog.has_option(role, kind, owner, stored, asked),
                false => catalog.allows(role, kind, owner, stored, asked.privilege),
            }))
        }))
    }

    /// Implements `has_parameter_privilege`.
    pub(crate) fn has_parameter_privilege(&self, role: Option<&Datum>, name: &str, privileges: &str) -> Result<Datum> {
        let kind = Securable::Parameter;
        let role = role.map_or(Ok(self.caller), |role| self.role(role))?;
        let stored = self.catalog.parameter_privileges(name);
        Ok(Datum::Bool(asked(kind, privileges)?.iter().any(|asked| match asked.with_option {
            true => self.catalog.has_option(role, kind, BOOTSTRAP_ROLE_OID, stored, asked),
            false => self.catalog.has_parameter_privilege(role, name, asked.privilege),
        })))
    }

    fn named_relation(&self, object: &Datum) -> Result<Option<Relation>> {
        match object {
            Datum::Oid(oid) => Ok(self.catalog.relation_by_oid(*oid)),
            Datum::Text(name) => Ok(self.catalog.relation_by_oid(self.relation(name)?)),
            other => Err(SqlError::internal(format!("{other:?} is not a relation"))),
        }
    }

    /// Returns the composite type whose row of `pg_class` is given by name or OID.
    fn named_composite(&self, object: &Datum) -> Result<Option<&Arc<CustomType>>> {
        let catalog = self.catalog;
        let text = match object {
            Datum::Oid(oid) => return Ok(catalog.composite_of_relation(*oid)),
            Datum::Text(text) => text,
            _ => return Ok(None),
        };
        catalog.require_usage_of_name(self.caller, text)?;
        let ObjectName { schema, name } = ObjectName::parse(text, NameKind::Relation, catalog)?;
        if catalog.relation(schema.as_deref(), &name, self.search_path).is_some() {
            return Ok(None);
        }
        let found = catalog.type_named(schema.as_deref(), &name, self.search_path).filter(|found| !found.array);
        Ok(found.and_then(|found| catalog.custom_type(found.custom)).filter(|found| found.composite().is_some()))
    }

    /// Answers for the relation of a composite type. It takes no grants, so it always has the default privileges of a table.
    fn on_composite(
        &self,
        role: Oid,
        found: &CustomType,
        kind: Securable,
        column: Option<&Datum>,
        privileges: &str,
    ) -> Result<Option<bool>> {
        if kind == Securable::Sequence {
            return Err(not_a_sequence(&found.name));
        }
        let Some(composite) = found.composite() else { return Ok(None) };
        let asked = asked(kind, privileges)?;
        let mut attributes = composite.live_attributes();
        match column {
            Some(Datum::Text(name)) if !attributes.any(|(_, attribute)| *attribute.name == **name) => {
                return Err(undefined_column(name, &found.name));
            }
            Some(Datum::Int2(number)) if !attributes.any(|(at, _)| usize::try_from(*number) == Ok(at + 1)) => {
                return Ok(None);
            }
            _ => {}
        }
        let catalog = self.catalog;
        let has = |asked: &Asked| {
            catalog.acts_as(role, found.owner)
                || (!asked.with_option && catalog.has_by_role(role, composite.relation, asked.privilege))
        };
        Ok(Some(asked.iter().any(has)))
    }

    fn on_schema(&self, role: Oid, schema: &Datum, asked: &[Asked]) -> Result<Option<bool>> {
        let oid = match schema {
            Datum::Text(name) => self.catalog.schema_oid(name).ok_or_else(|| {
                SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))
            })?,
            Datum::Oid(oid) if self.catalog.schema_name(*oid).is_none() => return Ok(None),
            Datum::Oid(oid) => *oid,
            other => return Err(SqlError::internal(format!("{other:?} is not a schema"))),
        };
        let has = |asked: &Asked| match self.catalog.schema(oid).filter(|_| asked.with_option) {
            Some(schema) => self.catalog.has_option(role, Securable::Schema, schema.owner, &schema.privileges, asked),
            None if asked.with_option => {
                let stored = self.catalog.built_in_privileges(Securable::Schema, oid);
                self.catalog.has_option(role, Securable::Schema, BOOTSTRAP_ROLE_OID, stored, asked)
            }
            None => self.catalog.has_schema_privilege(role, oid, asked.privilege),
        };
        Ok(Some(asked.iter().any(has)))
    }

    fn on_database(&self, role: Oid, database: &Datum, asked: &[Asked]) -> Result<Option<bool>> {
        let Some(found) = named_database(self.catalog, database)? else { return Ok(None) };
        let has = |asked: &Asked| match asked.with_option {
            true => self.catalog.has_option(role, Securable::Database, found.owner, &found.privileges, asked),
            false => self.catalog.has_database_privilege(role, found, asked.privilege),
        };
        Ok(Some(asked.iter().any(has)))
    }

    /// `pg_has_role([role,] role, privileges)`: MEMBER is any membership, USAGE one whose rights are inherited, and SET one that
    /// allows SET ROLE.
    pub(crate) fn has_role(&self, args: &[Datum]) -> Result<Datum> {
        let (member, role, privileges) = match args {
            [role, Datum::Text(privileges)] => (self.caller, self.role(role)?, privileges),
            [member, role, Datum::Text(privileges)] => (self.role(member)?, self.role(role)?, privileges),
            _ => return Err(SqlError::unsupported("pg_has_role() with these arguments")),
        };
        let catalog = self.catalog;
        for word in privileges.split(',') {
            let (word, with_option) = split_option(word);
            let has = match word.as_str() {
                "USAGE" | "MEMBER" | "SET" if with_option => catalog.is_admin_of(member, role),
                "USAGE" => catalog.acts_as(member, role),
                "SET" => catalog.can_set_role(member, role),
                "MEMBER" => catalog.is_superuser(member) || catalog.is_member(member, role),
                _ => return Err(unrecognized(&word)),
            };
            if has {
                return Ok(Datum::Bool(true));
            }
        }
        Ok(Datum::Bool(false))
    }
}

impl Catalog {
    fn has_on_relation(&self, role: Oid, relation: &Relation, asked: &[Asked], column: Option<usize>) -> bool {
        asked.iter().any(|asked| match (asked.with_option, column) {
            (false, None) => self.has_privilege(role, relation.oid(), asked.privilege),
            (false, Some(column)) => self.has_column_privilege(role, relation.oid(), column, asked.privilege),
            (true, _) => {
                let stored = self.privileges_on(relation);
                self.has_option(role, relation.securable(), relation.owner(), stored, asked)
                    || column.is_some_and(|column| {
                        let acl = Acl::of(Securable::Column, relation.owner(), stored, Some(column));
                        let options = acl.rights_of(role, &|role, other| self.acts_as(role, other)).1;
                        options.contains(Privileges::of(&[asked.privilege]))
                    })
            }
        })
    }

    /// Returns whether a role may grant a privilege to other roles.
    fn has_option(&self, role: Oid, kind: Securable, owner: Oid, stored: &[Grant], asked: &Asked) -> bool {
        let acl = Acl::of(kind, owner, stored, None);
        self.acts_as(role, owner)
            || acl
                .rights_of(role, &|role, other| self.acts_as(role, other))
                .1
                .contains(Privileges::of(&[asked.privilege]))
    }
}

/// The OID of a built-in object given by name or OID: 42704 for an unknown name, `None` for an unknown OID.
pub(crate) fn listed_oid(kind: &str, list: &[(Oid, &str)], object: &Datum) -> Result<Option<Oid>> {
    match object {
        Datum::Text(name) => match list.iter().find(|(_, known)| **known == **name) {
            Some((oid, _)) => Ok(Some(*oid)),
            None => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist"))),
        },
        _ => Ok(list.iter().map(|(oid, _)| *oid).find(|oid| *object == Datum::Oid(*oid))),
    }
}

/// A database given by name or OID: 3D000 for an unknown name, `None` for an unknown OID.
pub(crate) fn named_database<'c>(catalog: &'c Catalog, database: &Datum) -> Result<Option<&'c Arc<Database>>> {
    match database {
        Datum::Text(name) => catalog.database_by_name(name).map(Some).ok_or_else(|| {
            SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
        }),
        Datum::Oid(oid) => Ok(catalog.database(*oid)),
        other => Err(SqlError::internal(format!("{other:?} is not a database"))),
    }
}

/// Whether `pg_type` has a row with this OID.
pub(crate) fn is_type(oid: Oid, context: &ValueContext) -> bool {
    text::type_of_oid(oid, context).is_some() || PSEUDO_TYPES.iter().any(|(known, ..)| *known == oid)
}

/// A column given by name or number; `None` for an unknown number. A system column has no grants of its own, and no position.
fn column_position(relation: &Relation, column: &Datum) -> Result<Option<Option<usize>>> {
    let built_in = match relation {
        Relation::System(view) => view.columns,
        Relation::Sequence(_) => SEQUENCE_COLUMNS,
        _ => &[],
    };
    let is_stored = !matches!(relation, Relation::View(_));
    match column {
        Datum::Text(name) if let Some(at) = built_in.iter().position(|(known, _)| **known == **name) => {
            Ok(Some(Some(at)))
        }
        Datum::Text(name) if is_stored && matches!(&**name, "ctid" | "tableoid" | "xmin") => Ok(Some(None)),
        Datum::Text(name) => {
            let at = relation.column_position(name).ok_or_else(|| undefined_column(name, relation.name()))?;
            Ok(Some(Some(at)))
        }
        Datum::Int2(-6..=-1) if is_stored => Ok(Some(None)),
        Datum::Int2(number) => Ok(match usize::try_from(*number).ok().and_then(|number| number.checked_sub(1)) {
            Some(position) if position < built_in.len() => Some(Some(position)),
            position => position.filter(|position| relation.column_positions().any(|at| at == *position)).map(Some),
        }),
        other => Err(SqlError::internal(format!("{other:?} is not a column"))),
    }
}

fn undefined_column(name: &str, relation: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" of relation \"{relation}\" does not exist"))
}

fn not_a_sequence(name: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence"))
}

fn split_option(word: &str) -> (String, bool) {
    let word = word.trim().to_uppercase();
    match word.strip_suffix("WITH GRANT OPTION").or_else(|| word.strip_suffix("WITH ADMIN OPTION")) {
        Some(plain) => (plain.trim().to_owned(), true),
        None => (word, false),
    }
}

fn asked(kind: Securable, privileges: &str) -> Result<Vec<Asked>> {
    let one = |word: &str| {
        let (word, with_option) = split_option(word);
        let known = Privilege::from_word(&word).filter(|known| kind.all().contains(Privileges::of(&[*known])));
        known.map(|privilege| Asked { privilege, with_option }).ok_or_else(|| unrecognized(&word))
    };
    privileges.split(',').map(one).collect()
}

/// Parses a list of privileges of any kinds, such as `SELECT, USAGE`.
pub(super) fn privileges_named(list: &str) -> Result<Privileges> {
    list.split(',').map(str::trim).map(|word| Privilege::from_word(word).ok_or_else(|| unrecognized(word))).collect()
}

fn unrecognized(word: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized privilege type: \"{word}\""))
}
