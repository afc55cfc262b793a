//! Convenience views: `pg_tables`, `pg_views`, `pg_indexes`, `pg_sequences`, `pg_stats`, `alluvium_unclustered_tables`.

use alluvium_base::error::Result;
use alluvium_types::{Array, DataType, Datum};

use super::SystemContext;
use super::relations::indexes_of;
use super::rows::{Rows, float4_array, row, system_views};
use crate::{ElementStatistics, Oid, Privilege};

system_views! {
    pg_tables,
    pg_views,
    pg_matviews,
    pg_indexes,
    pg_sequences,
    pg_stats,
    alluvium_unclustered_tables,
}

pub(super) fn schema<'a>(context: &SystemContext<'a>, oid: Oid) -> &'a str {
    context.catalog.schema_name(oid).unwrap_or_default()
}

fn pg_tables(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables().filter(|table| table.materialized.is_none()) {
        row!(rows,
            schemaname: schema(context, table.schema), tablename: &table.name,
            tableowner: context.role_name(table.owner),
            hasindexes: table.primary_key.is_some() || !table.indexes.is_empty(), hasrules: false,
            hastriggers: !table.triggers.is_empty() || !table.foreign_keys.is_empty() || !context.catalog.references_to(table.oid).is_empty(),
            rowsecurity: table.row_security.enabled);
    }
    for view in context.system_views().filter(|view| view.is_table()) {
        row!(rows,
            schemaname: view.schema, tablename: view.name, tableowner: context.role_name(10), hasindexes: false,
            hasrules: false, hastriggers: false, rowsecurity: false, tablespace: view.is_shared.then_some("pg_global"));
    }
    Ok(())
}

/// The tables that CLUSTER would store by their primary key.
fn alluvium_unclustered_tables(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.catalog.tables().filter(|table| !table.is_partitioned()) {
        let Some(index) = table.unclustered_key() else { continue };
        row!(rows,
            relid: table.oid, schemaname: schema(context, table.schema), relname: &table.name,
            indexrelname: &index.name);
    }
    Ok(())
}

fn pg_views(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for view in context.views() {
        row!(rows,
            schemaname: schema(context, view.schema), viewname: &view.name, viewowner: context.role_name(view.owner),
            definition: context.deparse(|shown| shown.view_definition(view.oid, false))?);
    }
    for view in context.system_views().filter(|view| !view.is_table()) {
        row!(rows, schemaname: view.schema, viewname: view.name, viewowner: context.role_name(10));
    }
    Ok(())
}

fn pg_matviews(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables() {
        let Some(view) = &table.materialized else { continue };
        row!(rows,
            schemaname: schema(context, table.schema), matviewname: &table.name,
            matviewowner: context.role_name(table.owner), hasindexes: !table.indexes.is_empty(),
            ispopulated: view.populated, definition: context.deparse(|shown| shown.view_definition(table.oid, false))?);
    }
    Ok(())
}

fn pg_indexes(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables() {
        for index in indexes_of(table) {
            row!(rows,
                schemaname: schema(context, table.schema), tablename: &table.name, indexname: index.name(),
                indexdef: context.deparse(|shown| shown.index_definition(&index, false))?);
        }
    }
    Ok(())
}

fn pg_sequences(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for sequence in context.sequences() {
        let has =
            |privilege| context.catalog.has_privilege(context.information().current_role(), sequence.oid, privilege);
        let may_read = has(Privilege::Select) || has(Privilege::Usage);
        let position = if may_read { context.information().sequence_position(sequence.oid)? } else { None };
        let last = position.filter(|position| position.is_called).map(|position| position.last_value);
        row!(rows,
            schemaname: schema(context, sequence.schema), sequencename: &sequence.name,
            sequenceowner: context.role_name(sequence.owner), data_type: sequence.data_type.oid(),
            start_value: sequence.start, min_value: sequence.min, max_value: sequence.max,
            increment_by: sequence.increment, cycle: sequence.cycle, cache_size: sequence.cache, last_value: last);
    }
    Ok(())
}

fn any_array(element: DataType, elements: Vec<Datum>) -> Datum {
    if elements.is_empty() {
        return Datum::Null;
    }
    Array::unchecked_list(element.bare(), elements)
}

/// Adds the statistics of the columns that the current role may read in all rows. Other columns are hidden, because
/// statistics contain values from the tables.
fn pg_stats(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let reader = context.information().current_role();
    for table in context.tables().filter(|table| !context.catalog.is_subject_to_policies(reader, table)) {
        let Some(statistics) = &table.statistics else { continue };
        for (at, (column, found)) in table.columns.iter().zip(&statistics.columns).enumerate() {
            if column.dropped
                || !found.is_known()
                || !context.catalog.has_column_privilege(reader, table.oid, at, Privilege::Select)
            {
                continue;
            }
            row!(rows,
                schemaname: schema(context, table.schema), tablename: &table.name, attname: &column.name,
                inherited: table.is_partitioned());
            amend_statistics(rows, found);
        }
        // No privilege can be granted on an index.
        if table.is_partitioned() || !context.catalog.acts_as(reader, table.owner) {
            continue;
        }
        for (oid, expressions) in &statistics.indexes {
            let Some(index) = table.index(*oid) else { continue };
            for column in &index.columns {
                let Some(found) =
                    column.expression().and_then(|at| expressions.get(at)).filter(|found| found.is_known())
                else {
                    continue;
                };
                let name = index.attribute_name(table, column);
                row!(rows,
                    schemaname: schema(context, table.schema), tablename: &index.name, attname: &name, inherited: false);
                amend_statistics(rows, found);
            }
        }
    }
    Ok(())
}

/// Fills the last row with the value statistics of a column or an expression.
pub(super) fn amend_statistics(rows: &mut Rows<'_>, found: &crate::ColumnStatistics) {
    let (values, shares): (Vec<Datum>, Vec<f32>) =
        found.common.iter().map(|(value, share)| (value.clone(), *share as f32)).unzip();
    rows.amend("null_frac", Datum::Float4(found.null_fraction as f32));
    rows.amend("avg_width", found.width_bytes.map_or(Datum::Null, |bytes| Datum::Int4(bytes.cast_signed())));
    rows.amend("correlation", found.correlation.map_or(Datum::Null, Datum::Float4));
    rows.amend("n_distinct", Datum::Float4(found.distinct as f32));
    rows.amend("most_common_vals", any_array(found.data_type, values));
    rows.amend("most_common_freqs", if shares.is_empty() { Datum::Null } else { float4_array(shares) });
    rows.amend("histogram_bounds", any_array(found.data_type, found.histogram.clone()));
    if let Some((elements, shares)) = common_elements(found) {
        rows.amend("most_common_elems", elements);
        rows.amend("most_common_elem_freqs", shares);
    }
}

/// Returns the most common elements and their frequencies. As in PostgreSQL, the frequencies are followed by their
/// minimum and maximum and, for arrays, by the frequency of NULL.
fn common_elements(found: &crate::ColumnStatistics) -> Option<(Datum, Datum)> {
    let elements = found.elements.as_ref()?;
    let class = ElementStatistics::class_of(found.data_type)?;
    let is_array = found.data_type.array;
    let element = if is_array { found.data_type.element()? } else { DataType::TEXT };
    let mut common: Vec<_> = elements.common.iter().collect();
    if !is_array {
        common.sort_by_key(|(lexeme, _)| lexeme.len());
    }
    let (values, mut shares): (Vec<Datum>, Vec<f32>) =
        common.into_iter().filter_map(|(term, share)| Some((class.element_of(term, element)?, *share as f32))).unzip();
    let extremes = [shares.iter().copied().reduce(f32::min)?, shares.iter().copied().reduce(f32::max)?];
    shares.extend(extremes.into_iter().chain(is_array.then_some(elements.null_share as f32)));
    Some((any_array(element, values), float4_array(shares)))
}
