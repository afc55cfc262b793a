//! The row filters of publications. They run in the sessions of all writers, so they may use only immutable built-in code.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::{Definition, Dependency};
use alluvium_catalog::{FIRST_USER_OID, Publication, Table};
use alluvium_executor::table::require_immutable;
use alluvium_syntax::ast::{ColumnRef, Expr, Query};
use alluvium_syntax::{Visitor, Walk};

use super::options::invalid;
use crate::transaction::DdlTransaction;

/// The columns that neither a filter nor a column list may name.
pub(super) const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "cmax", "xmax", "cmin", "xmin", "ctid"];

const NO_FUNCTIONS: &str = "User-defined or built-in mutable functions are not allowed.";
const NO_TYPES: &str = "User-defined types are not allowed.";
const NO_COLLATIONS: &str = "User-defined collations are not allowed.";

/// Binds a filter. The result depends on nothing but the table's columns.
pub(super) fn define(
    work: &mut DdlTransaction<'_>,
    publication: &Publication,
    table: &Table,
    expr: &Expr,
) -> Result<Definition> {
    if table.is_partitioned() && !publication.via_root {
        let detail = "WHERE clause cannot be used for a partitioned table when publish_via_partition_root is false.";
        let message = format!("cannot use publication WHERE clause for relation \"{}\"", table.name);
        return Err(invalid(message).with_detail(detail));
    }
    expr.walk(&mut RefusedSyntax)?;
    let definition = work.define_condition(expr, table, "PUBLICATION WHERE")?;
    let bound = work.bind_condition(&definition, table, "PUBLICATION WHERE")?;
    if let Some(detail) = definition.dependencies().iter().find_map(|dependency| objection(dependency, table)) {
        return Err(refused(detail));
    }
    require_immutable(&bound, "").map_err(|_| refused(NO_FUNCTIONS))?;
    Ok(definition)
}

fn objection(dependency: &Dependency, table: &Table) -> Option<&'static str> {
    match dependency {
        Dependency::OwnColumn(at) => {
            let column = &table.columns[*at];
            if column.data_type.custom != 0 || Dependency::of_type_name(column.data_type.base.info().name).is_some() {
                return Some(NO_TYPES);
            }
            column.collation.is_some_and(|oid| oid >= FIRST_USER_OID).then_some(NO_COLLATIONS)
        }
        Dependency::Function(_) | Dependency::Cast(_) | Dependency::Extension(_) => Some(NO_FUNCTIONS),
        Dependency::Operator(_) => Some("User-defined operators are not allowed."),
        Dependency::Collation(_) => Some(NO_COLLATIONS),
        Dependency::Regclass(_) | Dependency::TextSearch(_) | Dependency::Schema(_) => {
            Some("User-defined objects are not allowed.")
        }
        _ => Some(NO_TYPES),
    }
}

fn refused(detail: &str) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid publication WHERE expression").with_detail(detail)
}

struct RefusedSyntax;

impl Visitor for RefusedSyntax {
    fn query(&mut self, _: &Query) -> Result<()> {
        Err(refused(
            "Only columns, constants, built-in operators, built-in data types, built-in collations, and immutable built-in \
             functions are allowed.",
        ))
    }

    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        match column.parts.last() {
            Some(last) if SYSTEM_COLUMNS.contains(&last.name.as_str()) => {
                Err(refused("System columns are not allowed."))
            }
            _ => Ok(()),
        }
    }
}
