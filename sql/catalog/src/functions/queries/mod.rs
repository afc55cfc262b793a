//! The functions that reach the snapshot. They run queries with the privileges of the caller, and cannot write.

mod activity;
mod key_ranges;
mod object_address;
mod tablefunc;
mod view_query;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::framework::define::{oid, string};
use alluvium_types::functions::{FunctionRows, SnapshotFunction, SnapshotTable, ViewColumn};
use alluvium_types::text::split_qualified_name;
use alluvium_types::text_search::statistics::{count_lexemes, rewrite_by_rules};
use alluvium_types::xml::{name_of_identifier, rows_to_xml};
use alluvium_types::{DataType, Datum};

use self::view_query::{EQUALS, lookup, select};
use crate::reach::SnapshotContext;

/// Calls a scalar function. No argument is NULL.
pub(crate) fn call(function: SnapshotFunction, args: &[Datum], context: &SnapshotContext<'_>) -> Result<Datum> {
    match function {
        SnapshotFunction::PgGetAcl => object_address::acl(context, args),
        SnapshotFunction::QueryToXml => rows_to_xml(context, context.open_query(string(&args[0])?)?, None, &args[1..]),
        SnapshotFunction::TableToXml => table_to_xml(context, args),
        SnapshotFunction::TsRewrite => rewrite_by_rules(&args[0], context.open_query(string(&args[1])?)?),
        SnapshotFunction::ViewColumn(&ViewColumn { view, key, column, data_type }) => {
            lookup(context, view, &[(key, &args[0])], column, data_type)
        }
    }
}

/// Starts a set-returning function.
pub(crate) fn open(function: SnapshotTable, args: &[Datum], context: &SnapshotContext<'_>) -> Result<FunctionRows> {
    match function {
        SnapshotTable::AlluviumKeyRanges => Ok(Box::new(key_ranges::divide_table(context, args)?.into_iter().map(Ok))),
        SnapshotTable::Connectby => tablefunc::records(context, args, tablefunc::connectby::rows),
        SnapshotTable::CrosstabByCategory => tablefunc::records(context, args, tablefunc::crosstab::by_category),
        SnapshotTable::CrosstabByPosition => tablefunc::records(context, args, tablefunc::crosstab::by_position),
        SnapshotTable::CrosstabOfTexts(columns) => {
            tablefunc::run(context, args, vec![DataType::TEXT; columns], tablefunc::crosstab::by_position)
        }
        SnapshotTable::PgGetObjectAddress => object_address::object_address(context, args),
        SnapshotTable::PgStatGetActivity => activity::activity(context, args),
        SnapshotTable::PgStatGetBackendIdset => {
            select(context, &[("pid", DataType::INT4)], "pg_catalog.pg_stat_activity")
        }
        SnapshotTable::PgTablespaceDatabases => {
            let tablespace = oid(&args[0]).unwrap_or(0);
            let from = format!("pg_catalog.pg_database WHERE dattablespace {EQUALS} '{tablespace}'");
            select(context, &[("oid", DataType::OID)], &from)
        }
        SnapshotTable::TsStat if args.iter().any(Datum::is_null) => Ok(Box::new(std::iter::empty())),
        SnapshotTable::TsStat => {
            let (memory_bytes, space) = context.sort_space()?;
            let weights = args.get(1).map_or(Ok(""), string)?;
            count_lexemes(context.open_query(string(&args[0])?)?, weights, memory_bytes, space)
        }
    }
}

fn table_to_xml(context: &SnapshotContext<'_>, args: &[Datum]) -> Result<Datum> {
    let table = oid(&args[0])?;
    let missing = || SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {table} does not exist"));
    let written = context.relation_name(table).ok_or_else(missing)?;
    let name = split_qualified_name(&written)?.pop().ok_or_else(missing)?;
    let rows = context.open_query(&format!("SELECT * FROM {written}"))?;
    rows_to_xml(context, rows, Some(&name_of_identifier(&name, true)), &args[1..])
}
