//! Catalog functions for pg_dump and administration tools: default access control lists, sizes of relations.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::{EvalContext, SessionFunction as F};
use alluvium_types::text::quote_identifier;
use alluvium_types::{DataType, Datum, Parts};

use super::index_properties;
use super::privilege_functions::{listed_oid, named_database};
use crate::reach::{ReachesSession, SystemInformation};
use crate::security::acl::{AclEntry, Privileges};
use crate::system::{DEFAULT_TABLESPACE, TABLESPACES};
use crate::{Catalog, Oid, Privilege, READ_ALL_STATS_OID, Relation, Table, denied};

const PAGE_BYTES: f64 = 8192.0;

/// Calls a catalog function for pg_dump or administration tools. Fails with 0A000 for any other function.
pub fn call(function: F, args: &[Datum], catalog: &Catalog, context: &EvalContext) -> Result<Datum> {
    let information = context.session()?.as_ref();
    let size = |size: Option<f64>| Ok(size.map_or(Datum::Null, |bytes| Datum::Int8(bytes as i64)));
    let property = |answer: Option<bool>| Ok(answer.map_or(Datum::Null, Datum::Bool));
    match (function, args) {
        (F::Acldefault, [Datum::Text(kind), Datum::Oid(owner)]) => default_acl(kind, *owner, catalog),
        (F::Makeaclitem, [Datum::Oid(grantee), Datum::Oid(grantor), Datum::Text(list), Datum::Bool(is_grantable)]) => {
            let held = super::privilege_functions::privileges_named(list)?;
            let options = if *is_grantable { held } else { Privileges::NONE };
            Ok(Datum::text(catalog.acl_item(AclEntry { grantee: *grantee, grantor: *grantor, held, options })))
        }
        // A relation is no file.
        (F::PgRelationFilepath, [_]) => Ok(Datum::Null),
        (F::PgRelationFilenode, [Datum::Oid(oid)]) => Ok(match catalog.relation_by_oid(*oid) {
            Some(Relation::Table(_) | Relation::Index(_) | Relation::Sequence(_)) => Datum::Oid(*oid),
            _ => Datum::Null,
        }),
        (F::PgFilenodeRelation, [Datum::Oid(0 | DEFAULT_TABLESPACE), _]) => {
            call(F::PgRelationFilenode, &args[1..], catalog, context)
        }
        (F::PgFilenodeRelation, _) => Ok(Datum::Null),
        (F::PgBasetype, [Datum::Oid(oid)]) => Ok(base_type(*oid, catalog, context).map_or(Datum::Null, Datum::Oid)),
        // The server writes no log files.
        (F::PgCurrentLogfile, _) => {
            catalog.require_built_in_call(information.current_role(), function.name(), args.len()).map(|()| Datum::Null)
        }
        (F::PgIndexamHasProperty, [Datum::Oid(oid), Datum::Text(name)]) => {
            property(index_properties::of_method(*oid, name))
        }
        (F::PgIndexHasProperty, [Datum::Oid(oid), Datum::Text(name)]) => {
            property(catalog.index_by_oid(*oid).and_then(|index| index_properties::of_index(&index, name)))
        }
        (F::PgIndexColumnHasProperty, [Datum::Oid(oid), Datum::Int4(column), Datum::Text(name)]) => {
            property(catalog.index_by_oid(*oid).and_then(|index| index_properties::of_column(&index, *column, name)))
        }
        (F::PgGetFunctionArgDefault, _) => Ok(Datum::Null),
        (F::PgRelationSize, [Datum::Oid(oid), Datum::Text(fork)]) if &**fork != "main" => match &**fork {
            // Trees have no other forks.
            "fsm" | "vm" | "init" => size(catalog.relation_by_oid(*oid).map(|_| 0.0)),
            _ => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid fork name")),
        },
        (F::PgRelationSize | F::PgTableSize, [Datum::Oid(oid), ..]) => {
            size(catalog.relation_by_oid(*oid).map(|found| relation_bytes(&found, information)))
        }
        (F::PgIndexesSize | F::PgTotalRelationSize, [Datum::Oid(oid)]) => {
            size(catalog.relation_by_oid(*oid).map(|found| {
                let own = if function == F::PgIndexesSize { 0.0 } else { relation_bytes(&found, information) };
                own + catalog.table(*oid).map_or(0.0, |table| index_bytes(table, information))
            }))
        }
        (F::PgDatabaseSize, [database]) => {
            let Some(database) = named_database(catalog, database)? else { return Ok(Datum::Null) };
            let role = information.current_role();
            if !catalog.has_database_privilege(role, database, Privilege::Connect)
                && !catalog.acts_as(role, READ_ALL_STATS_OID)
            {
                return Err(denied("database", &database.name));
            }
            size(Some(database_bytes(database.oid, catalog, information)?))
        }
        (F::PgTablespaceSize, [tablespace]) => match listed_oid("tablespace", &TABLESPACES, tablespace)? {
            Some(DEFAULT_TABLESPACE) => {
                let sizes = catalog.databases().map(|database| database_bytes(database.oid, catalog, information));
                size(Some(sizes.sum::<Result<f64>>()?))
            }
            other => size(other.map(|_| 0.0)),
        },
        _ => super::usage::call(function, args, catalog, context)?
            .ok_or_else(|| SqlError::unsupported(format!("function {function}() with {} arguments", args.len()))),
    }
}

/// Returns the first type that is no domain in the chain of base types that begins with a type.
fn base_type(mut oid: Oid, catalog: &Catalog, context: &EvalContext) -> Option<Oid> {
    while let Some(domain) = catalog.custom_type(oid).and_then(|custom| custom.domain()) {
        oid = domain.data_type.declared_oid();
    }
    super::privilege_functions::is_type(oid, context).then_some(oid)
}

/// Returns the size of the tables and indexes of any database. `own` is the catalog of the session's database.
fn database_bytes(database: Oid, own: &Catalog, information: &dyn SystemInformation) -> Result<f64> {
    let other = (database != own.database_oid()).then(|| information.catalog_of(database)).transpose()?;
    let tables = other.as_deref().and_then(Catalog::behind).unwrap_or(own).tables();
    Ok(tables.map(|table| table_bytes(table, information) + index_bytes(table, information)).sum())
}

fn tree_bytes(information: &dyn SystemInformation, tree: alluvium_storage::TreeId) -> Option<f64> {
    information.tree_pages(tree).map(|pages| pages * PAGE_BYTES)
}

/// Returns the size of a relation. A view takes no space, and a sequence is only one row in shared storage.
fn relation_bytes(relation: &Relation, information: &dyn SystemInformation) -> f64 {
    match relation {
        Relation::Index(index) if index.table.is_partitioned() => 0.0,
        Relation::Table(table) => table_bytes(table, information),
        // The rows of a table are its primary key's index, so only the order index counts for that.
        Relation::Index(index) => index
            .index
            .as_ref()
            .or(index.table.order_indexes().next())
            .and_then(|index| tree_bytes(information, index.tree()))
            .unwrap_or(0.0),
        _ => 0.0,
    }
}

/// Returns the size of a table from the pages of its rows and out-of-line values, or else from the last ANALYZE.
fn table_bytes(table: &Table, information: &dyn SystemInformation) -> f64 {
    if table.is_partitioned() {
        return 0.0;
    }
    let analysed = || table.statistics.as_ref().map_or(0.0, |found| found.rows * found.row_bytes);
    let out_of_line = table.out_of_line.and_then(|tree| tree_bytes(information, tree)).unwrap_or(0.0);
    tree_bytes(information, table.tree).unwrap_or_else(analysed) + out_of_line
}

fn index_bytes(table: &Table, information: &dyn SystemInformation) -> f64 {
    table
        .indexes
        .iter()
        .filter(|_| !table.is_partitioned())
        .filter_map(|index| tree_bytes(information, index.tree()))
        .sum()
}

/// Returns the initial privileges of the owner and of PUBLIC on an object of this kind.
fn default_acl(kind: &str, owner: Oid, catalog: &Catalog) -> Result<Datum> {
    let (public, own) = match kind {
        "c" => ("", ""),
        "r" => ("", "arwdDxtm"),
        "s" => ("", "rwU"),
        "d" => ("Tc", "CTc"),
        "f" => ("X", "X"),
        "l" | "T" => ("U", "U"),
        "L" => ("", "rw"),
        "n" => ("", "UC"),
        "p" => ("", "sA"),
        "t" => ("", "C"),
        "F" | "S" => ("", "U"),
        _ => {
            let message = format!("unrecognized object type abbreviation: {kind}");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    let owner = catalog.role(owner).map_or_else(|| owner.to_string(), |role| quote_identifier(&role.name));
    let lists = [("", public), (owner.as_str(), own)].into_iter().filter(|(_, letters)| !letters.is_empty());
    let items = lists.map(|(grantee, letters)| Datum::text(format!("{grantee}={letters}/{owner}")));
    Ok(Parts::collect(items.map(Ok))?.into_list(DataType::TEXT))
}
