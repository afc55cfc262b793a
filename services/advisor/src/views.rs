//! The rows of the advisor's views, as far as the current role may see them.

use alluvium_base::error::Result;
use alluvium_catalog::READ_ALL_STATS_OID;
use alluvium_session::Runner;
use alluvium_syntax::Disclosure;
use alluvium_types::{Array, DataType, Datum, Row};

use crate::choice::{MissingIndex, advise};
use crate::unneeded::{UnneededIndex, unneeded_indexes};
use crate::workload::{Workload, workload_of};

/// The statements of this compute that the current role may see.
fn visible_workload(runner: &Runner) -> Result<Workload> {
    let catalog = runner.context.catalog()?;
    let reader = runner.context.role();
    let sees_all = catalog.acts_as(reader, READ_ALL_STATS_OID);
    workload_of(&runner.context.server, &catalog, |role| sees_all || catalog.acts_as(reader, role))
}

/// Returns how much of the text of recorded statements the current role may see.
fn disclosure(runner: &Runner) -> Result<Disclosure> {
    Ok(Disclosure::to_role(runner.context.catalog()?.is_superuser(runner.context.role())))
}

pub(crate) fn missing_rows(runner: &Runner) -> Result<Vec<Row>> {
    let disclosure = disclosure(runner)?;
    let workload = visible_workload(runner)?;
    let row = |index: MissingIndex| {
        let ids = index.statements.iter().map(|helped| Datum::Int8(helped.id));
        let texts = index.statements.iter().map(|helped| Datum::text(helped.text.show(disclosure)));
        vec![
            Datum::Oid(index.table),
            Datum::text(&index.schema),
            Datum::text(&index.table_name),
            Datum::text(index.definition.show(disclosure)),
            Datum::Float8(index.gain_ms),
            Datum::Float8(index.gain_share),
            Datum::Float8(index.write_ms),
            Datum::Int8(index.bytes.cast_signed()),
            array(DataType::INT8, ids),
            array(DataType::TEXT, texts),
        ]
    };
    Ok(advise(runner, &workload)?.missing.into_iter().map(row).collect())
}

pub(crate) fn unneeded_rows(runner: &Runner) -> Result<Vec<Row>> {
    let workload = workload_of(&runner.context.server, &*runner.context.catalog()?, |_| false)?;
    let row = |index: UnneededIndex| {
        vec![
            Datum::Oid(index.oid),
            Datum::text(&index.schema),
            Datum::text(&index.table_name),
            Datum::text(&index.name),
            Datum::text(if index.covered_by.is_some() { "redundant" } else { "unused" }),
            index.covered_by.as_ref().map_or(Datum::Null, Datum::text),
            Datum::Int8(index.scans.cast_signed()),
            Datum::Int8(index.bytes.cast_signed()),
            Datum::Timestamptz(workload.counted_since_us),
        ]
    };
    Ok(unneeded_indexes(runner, &workload)?.into_iter().map(row).collect())
}

/// Returns one row for each visible sample. Parameter values and settings are shown only if literals may be shown.
pub(crate) fn sample_rows(runner: &Runner) -> Result<Vec<Row>> {
    let disclosure = disclosure(runner)?;
    let shows_values = disclosure == Disclosure::Whole;
    let mut rows = Vec::new();
    for statement in &visible_workload(runner)?.statements {
        for sample in &statement.samples {
            let text = |value: &Option<String>| value.as_ref().map_or(Datum::Null, Datum::text);
            let values = sample.values.as_ref().map(|values| array(DataType::TEXT, values.iter().map(text)));
            let settings = sample.settings.iter().map(|(name, value)| Datum::text(format!("{name}={value}")));
            rows.push(vec![
                Datum::Oid(statement.role),
                Datum::Int8(statement.id),
                Datum::text(sample.text.show(disclosure)),
                values.filter(|_| shows_values).unwrap_or(Datum::Null),
                if shows_values { array(DataType::TEXT, settings) } else { Datum::Null },
            ]);
        }
    }
    Ok(rows)
}

fn array(element: DataType, values: impl Iterator<Item = Datum>) -> Datum {
    Array::unchecked_list(element, values.collect())
}
