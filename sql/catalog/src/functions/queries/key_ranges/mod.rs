//! `alluvium_key_ranges`: even ranges of a table's primary key, for readers that work in parallel.
//!
//! The bounds are quantiles of a sample of the keys ([`sample`]). An ordinary query reads that sample as the caller. So privileges,
//! policies, locks, partitions and snapshots apply as to any query, and each bound is the key of a row that the caller can select. The
//! separators in the inner pages of the tree would not do: they may be keys of deleted rows, and they are not in the order of a collation.
//!
//! Adjacent ranges share a bound, and the outer ranges are open. The ranges therefore hold every possible key exactly once, however
//! good the sample is. [`predicate`] writes them as SQL.

mod predicate;
mod sample;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::EvalContext;
use alluvium_types::text::{self, quote_identifier};
use alluvium_types::{DataType, Datum, Parts, Row};

use self::predicate::KeyWriter;
use self::sample::Sample;
use crate::reach::{ReachesCatalog, SnapshotContext};
use crate::{Column, Relation, Table};

/// The maximum number of ranges. The size of the sample grows with their number.
const MAX_PARTS: usize = 1024;

/// The values of a key's columns, as text.
type Bound = Vec<String>;

/// Returns one row for each range. There are fewer ranges than the call asks for only if the caller sees fewer distinct keys.
pub(super) fn divide_table(context: &SnapshotContext<'_>, args: &[Datum]) -> Result<Vec<Row>> {
    let [Datum::Oid(oid), Datum::Int4(parts)] = args else { return Ok(Vec::new()) };
    let Ok(parts @ 1..=MAX_PARTS) = usize::try_from(*parts) else {
        let message = format!("the number of parts must be between 1 and {MAX_PARTS}");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    };
    let catalog = context.caller()?.catalog()?;
    let table = require_table(catalog.relation_by_oid(*oid), *oid)?;
    let columns = key_columns(&table)?;
    let names: Vec<String> = columns.iter().map(|column| quote_identifier(&column.name)).collect();
    let positions: Vec<String> = (1..=columns.len()).map(|position| position.to_string()).collect();
    let sample = Sample::draw(parts, |percent| {
        // The fixed seed gives all calls at one snapshot the same ranges.
        let query = format!(
            "SELECT {} FROM {} TABLESAMPLE SYSTEM ({percent}) REPEATABLE (0) ORDER BY {}",
            names.join(", "),
            catalog.qualified_name(table.schema, &table.name),
            positions.join(", ")
        );
        context.open_query(&query)
    })?;

    // This context has the default formats, which every session can read, and it qualifies the names of types.
    let neutral = EvalContext::detached_with(Some(catalog.clone()));
    let mut bounds = Vec::new();
    for key in sample.quantiles(parts) {
        bounds.push(format_key(key, &sample.types, &neutral)?);
    }
    // The children of a table can repeat its keys.
    bounds.dedup();

    let writer = KeyWriter::new(&columns, &catalog, &neutral);
    let mut rows = Vec::new();
    for (part, at) in (1..).zip(0..=bounds.len()) {
        let lower = bounds[..at].last();
        let upper = bounds.get(at);
        let predicate = writer.between(lower, upper);
        rows.push(vec![Datum::Int4(part), as_array(lower)?, as_array(upper)?, Datum::text(&predicate)]);
    }
    Ok(rows)
}

fn require_table(relation: Option<Relation>, oid: u32) -> Result<Arc<Table>> {
    match relation {
        Some(Relation::Table(table)) => Ok(table),
        Some(Relation::View(_) | Relation::System(_)) => Err(SqlError::unsupported("dividing a view into key ranges")),
        Some(other) => Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", other.name()))),
        None => Err(SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"))),
    }
}

/// Returns the columns of the primary key, whether or not the rows are stored by it.
fn key_columns(table: &Table) -> Result<Vec<&Column>> {
    let columns: Vec<&Column> = match (&table.primary_key, table.indexes.iter().find(|index| index.primary)) {
        (Some(key), _) => key.columns.iter().map(|at| &table.columns[*at]).collect(),
        (None, Some(index)) if index.is_exclusion() => {
            return Err(SqlError::unsupported("dividing a primary key WITHOUT OVERLAPS into ranges"));
        }
        (None, Some(index)) => index.columns.iter().map(|key| &table.columns[key.column]).collect(),
        (None, None) => return Err(SqlError::unsupported("dividing a table without a primary key into key ranges")),
    };
    for column in &columns {
        // The text of these types may mean another value later, or on another compute.
        let name = column.data_type.base.info().name;
        if name == "tid" || name.starts_with("reg") {
            return Err(SqlError::unsupported(format!("dividing a key of type {name} into ranges")));
        }
    }
    Ok(columns)
}

fn format_key(key: &Row, types: &[DataType], neutral: &EvalContext) -> Result<Bound> {
    key.iter().zip(types).map(|(value, data_type)| text::to_string(value, *data_type, neutral)).collect()
}

/// Returns a bound as `text[]`, or NULL for an open end.
fn as_array(bound: Option<&Bound>) -> Result<Datum> {
    let Some(bound) = bound else { return Ok(Datum::Null) };
    let values = Parts::of(bound.iter().map(|value| Datum::text(value.as_str())).collect())?;
    values.into_array(DataType::TEXT, vec![(bound.len() as u32, 1)])
}
