//! CREATE EXTENSION and DROP EXTENSION. What an extension would bring is built in or not there at all, so that only a record is
//! kept, by which tools see it and dumps name it.

use std::sync::Arc;

use syntax::ast::{CreateExtension, FunctionName, TypeName};
use syntax::{Visitor, Walk, parse_expression, parse_query};

use super::drop::Target;
use super::work::{QualifiedName, Work};
use crate::binder::built_in_type;
use crate::catalog::object::Object;
use crate::catalog::{Catalog, Extension, Oid, PG_CATALOG_OID, Privilege, Table};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::extensions::{AvailableExtension, EXTENSIONS};
use crate::types::DataType;

/// Name space of extensions for name locks: no schema has this OID.
const EXTENSION_SPACE: Oid = 2;

/// An extension by name, or 42704.
pub(super) fn find(work: &Work<'_>, name: &str) -> Result<Arc<Extension>> {
    let found = work.catalog.extensions().find(|extension| extension.name == name).cloned();
    found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")))
}

/// CREATE EXTENSION. No extension requires another, so CASCADE has nothing to add.
pub(super) fn create(work: &mut Work<'_>, statement: &CreateExtension) -> Result<()> {
    let name = statement.name.name.clone();
    work.lock_name(EXTENSION_SPACE, &name)?;
    if find(work, &name).is_ok() {
        let message = format!("extension \"{name}\" already exists");
        if statement.if_not_exists {
            work.notice(SqlState::DUPLICATE_OBJECT, message + ", skipping");
            return Ok(());
        }
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    let Some(available) = EXTENSIONS.iter().find(|available| available.name == name) else {
        let names: Vec<_> = EXTENSIONS.iter().map(|available| available.name).collect();
        let message = format!("extension \"{name}\" is not available");
        let hint = format!("There are {}; others cannot be added.", names.join(", "));
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(hint));
    };
    if let Some(version) = statement.version.as_deref().filter(|version| *version != available.version) {
        let message =
            format!("extension \"{name}\" has no installation script nor update path for version \"{version}\"");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let database = work.catalog.database(work.context.database);
    let may_create =
        database.is_some_and(|found| work.catalog.has_database_privilege(work.context.role, found, Privilege::Create));
    let refusal = format!("permission denied to create extension \"{name}\"");
    work.require_superuser_or(|_| may_create && available.is_trusted(), &refusal)?;
    let schema = match &statement.schema {
        Some(schema) => work.schema(&schema.name)?,
        None if available.functions.is_empty() => PG_CATALOG_OID,
        None => work.creation_schema(&QualifiedName { schema: None, name: name.clone() })?,
    };
    let (oid, owner, version) = (work.allocate_oid()?, work.context.role, available.version.to_owned());
    work.put(Object::Extension(Extension { oid, name, owner, schema, version }))?;
    Ok(())
}

/// The extension that DROP EXTENSION names, locked.
pub(super) fn find_root(work: &mut Work<'_>, name: &str, if_exists: bool) -> Result<Option<Target>> {
    work.lock_name(EXTENSION_SPACE, name)?;
    let Ok(found) = find(work, name) else {
        return super::drop::missing(work, if_exists, SqlState::UNDEFINED_OBJECT, "extension", name).map(|()| None);
    };
    if name == "plpgsql" {
        return Err(SqlError::unsupported("dropping the built-in extension \"plpgsql\""));
    }
    work.require_owner(found.owner, "extension", name)?;
    Ok(Some(Target::Extension(found.oid)))
}

/// The objects that use a type, function or operator class of an extension.
pub(super) fn dependents(catalog: &Catalog, oid: Oid) -> Vec<Target> {
    let name = catalog.extensions().find(|extension| extension.oid == oid).map(|extension| extension.name.as_str());
    let Some(members) = EXTENSIONS.iter().find(|available| Some(available.name) == name).map(Members) else {
        return Vec::new();
    };
    let mut found = Vec::new();
    for table in catalog.tables() {
        match &table.materialized {
            Some(view) if members.in_query(&view.query) => found.push(Target::Table(table.oid)),
            _ => members.add_parts(table, &mut found),
        }
    }
    found.extend(catalog.views().filter(|view| members.in_query(&view.query)).map(|view| Target::View(view.oid)));
    let domains = catalog.custom_types().filter(|custom| {
        custom.domain().is_some_and(|domain| members.has_type(domain.data_type) || members.in_any(&domain.default))
    });
    found.extend(domains.map(|domain| Target::Type(domain.oid)));
    found
}

/// The types, functions and operator classes of an extension.
#[derive(Clone, Copy)]
struct Members(&'static AvailableExtension);

impl Members {
    /// Adds the columns, defaults, checks and indexes of a table that use a member.
    fn add_parts(self, table: &Table, found: &mut Vec<Target>) {
        // The columns of a materialized view follow from its query.
        for (at, column) in table.live_columns().filter(|_| table.materialized.is_none()) {
            if self.has_type(column.data_type) || self.in_any(&column.generated) {
                found.push(Target::Column(table.oid, at));
            } else if self.in_any(&column.default) {
                found.push(Target::Default(table.oid, at));
            }
        }
        let checks = table.checks.iter().filter(|check| self.in_any([&check.expression]));
        found.extend(checks.map(|check| Target::Check(table.oid, check.oid)));
        let indexes = table.indexes.iter().filter(|index| {
            index.classes.iter().any(|(_, class)| self.0.has_operator_class(class))
                || self.in_any(index.expressions.iter().map(|expression| &expression.text).chain(&index.predicate))
        });
        found.extend(indexes.map(|index| Target::Index(table.oid, index.oid)));
    }

    /// Each type of an extension has the extension's name.
    fn has_type(self, data_type: DataType) -> bool {
        data_type.custom == 0 && data_type.base.info().name == self.0.name
    }

    fn in_any<'t>(self, expressions: impl IntoIterator<Item = &'t String>) -> bool {
        let mut search = Search { members: self, found: false };
        expressions
            .into_iter()
            .any(|text| parse_expression(text).and_then(|expr| expr.walk(&mut search)).is_ok() && search.found)
    }

    fn in_query(self, text: &str) -> bool {
        let mut search = Search { members: self, found: false };
        parse_query(text).and_then(|query| query.walk(&mut search)).is_ok() && search.found
    }
}

/// Searches a definition for calls and casts that name a member.
struct Search {
    members: Members,
    found: bool,
}

impl Visitor for Search {
    fn type_name(&mut self, name: &TypeName) -> Result<()> {
        self.found |= built_in_type(name).is_ok_and(|found| self.members.has_type(found));
        Ok(())
    }

    fn function(&mut self, FunctionName(name): &FunctionName) -> Result<()> {
        // pg_catalog has a function of this name too, which comes first.
        let is_built_in = name.name == "gen_random_uuid" && name.schema().is_none_or(|schema| schema == "pg_catalog");
        self.found |= !is_built_in && self.members.0.functions.contains(&name.name.as_str());
        Ok(())
    }
}
