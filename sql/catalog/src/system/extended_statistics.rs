//! `pg_statistic_ext`, `pg_statistic_ext_data`, `pg_stats_ext` and `pg_stats_ext_exprs`.

use alluvium_base::error::Result;
use alluvium_types::{Array, DataType, Datum, text};

use super::SystemContext;
use super::listings::{amend_statistics, schema};
use super::rows::{Rows, char_array, int2_vector, name_array, row, system_views, text_array_or_null};
use crate::relations::extended_statistics::{
    ExtendedStatistics, KeySet, StatisticsObject, TableStatisticsObject, keys_in,
};

system_views! {
    pg_statistic_ext,
    pg_statistic_ext_data,
    pg_stats_ext,
    pg_stats_ext_exprs,
}

fn kinds(object: &StatisticsObject) -> Datum {
    char_array(object.kinds.iter().map(|kind| kind.letter()).chain(object.expressions.first().map(|_| "e")))
}

/// Returns the attribute numbers of some keys of a statistics object. Those of expressions are negative.
fn numbers(object: &StatisticsObject, keys: KeySet) -> String {
    let number = |key: usize| match object.columns.get(key) {
        Some(position) => (position + 1).to_string(),
        None => format!("-{}", key - object.columns.len() + 1),
    };
    keys_in(keys).map(number).collect::<Vec<_>>().join(", ")
}

fn braced(entries: Vec<String>) -> Option<String> {
    (!entries.is_empty()).then(|| format!("{{{}}}", entries.join(", ")))
}

fn distinct(object: &StatisticsObject, found: &ExtendedStatistics) -> Option<String> {
    braced(found.distinct.iter().map(|(keys, count)| format!("\"{}\": {count:.0}", numbers(object, *keys))).collect())
}

fn dependencies(object: &StatisticsObject, found: &ExtendedStatistics) -> Option<String> {
    let entries = found.dependencies.iter().map(|own| {
        let determinant = numbers(object, own.determinant);
        let dependent = numbers(object, 1 << own.dependent);
        format!("\"{determinant} => {dependent}\": {:.6}", own.degree)
    });
    braced(entries.collect())
}

/// An array with an item for each common combination, and with `width` elements in each item if that is given.
fn by_combination(found: &ExtendedStatistics, element: DataType, width: Option<usize>, elements: Vec<Datum>) -> Datum {
    if elements.is_empty() {
        return Datum::Null;
    }
    let dimensions = [found.common.len()].into_iter().chain(width).map(|length| (length as u32, 1)).collect();
    Array::unchecked(element, dimensions, elements)
}

fn common_values(context: &SystemContext<'_>, found: &ExtendedStatistics) -> Result<Datum> {
    let shown = |(value, data_type): (&Datum, &DataType)| match value {
        Datum::Null => Ok(Datum::Null),
        _ => text::to_string(value, *data_type, context.eval).map(Datum::text),
    };
    let values = found.common.iter().flat_map(|own| own.values.iter().zip(&found.types)).map(shown);
    Ok(by_combination(found, DataType::TEXT, Some(found.types.len()), values.collect::<Result<_>>()?))
}

/// Returns the statistics objects whose results the current role may see. These belong to the role's own tables, unless
/// policies hide rows from the role.
fn readable<'c>(context: &SystemContext<'c>) -> impl Iterator<Item = TableStatisticsObject<'c>> + use<'c> {
    let catalog = context.catalog;
    let reader = context.information().current_role();
    let objects = catalog.statistics_objects();
    objects.filter(move |(table, _)| {
        catalog.acts_as(reader, table.owner) && !catalog.is_subject_to_policies(reader, table)
    })
}

fn pg_statistic_ext(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let objects = context.tables().flat_map(|table| table.statistics_objects.iter().map(move |object| (table, object)));
    for (table, object) in objects {
        let expressions = context.deparse(|shown| shown.statistics_expressions((table, object)))?;
        row!(rows,
            oid: object.oid, stxrelid: table.oid, stxname: &object.name, stxnamespace: object.schema,
            stxowner: object.owner, stxstattarget: object.target,
            stxkeys: int2_vector(object.columns.iter().map(|at| *at as i16 + 1)), stxkind: kinds(object),
            stxexprs: (!expressions.is_empty()).then(|| expressions.join(", ")));
    }
    Ok(())
}

fn pg_statistic_ext_data(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (table, object) in context.catalog.statistics_objects() {
        let Some(found) = table.extended_statistics(object) else { continue };
        row!(rows,
            stxoid: object.oid, stxdinherit: table.is_partitioned(), stxdndistinct: distinct(object, found),
            stxddependencies: dependencies(object, found), stxdmcv: common_values(context, found)?);
    }
    Ok(())
}

fn add_names(context: &SystemContext<'_>, rows: &mut Rows<'_>, statistics: TableStatisticsObject<'_>) {
    let (table, object) = statistics;
    row!(rows,
        schemaname: schema(context, table.schema), tablename: &table.name,
        statistics_schemaname: schema(context, object.schema), statistics_name: &object.name,
        statistics_owner: context.role_name(object.owner), inherited: table.is_partitioned());
}

fn pg_stats_ext(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (table, object) in readable(context) {
        let Some(found) = table.extended_statistics(object) else { continue };
        let names: Vec<String> = object.columns.iter().map(|at| table.columns[*at].name.clone()).collect();
        let expressions = context.deparse(|shown| shown.statistics_expressions((table, object)))?;
        let nulls = found.common.iter().flat_map(|own| &own.values).map(|value| Datum::Bool(value.is_null()));
        let (shares, base_shares) =
            found.common.iter().map(|own| (Datum::Float8(own.frequency), Datum::Float8(own.base_frequency))).unzip();
        add_names(context, rows, (table, object));
        rows.amend("attnames", if names.is_empty() { Datum::Null } else { name_array(names) });
        rows.amend("exprs", text_array_or_null(&expressions));
        rows.amend("kinds", kinds(object));
        rows.amend("n_distinct", distinct(object, found).map_or(Datum::Null, Datum::text));
        rows.amend("dependencies", dependencies(object, found).map_or(Datum::Null, Datum::text));
        rows.amend("most_common_vals", common_values(context, found)?);
        rows.amend(
            "most_common_val_nulls",
            by_combination(found, DataType::BOOL, Some(found.types.len()), nulls.collect()),
        );
        rows.amend("most_common_freqs", by_combination(found, DataType::FLOAT8, None, shares));
        rows.amend("most_common_base_freqs", by_combination(found, DataType::FLOAT8, None, base_shares));
    }
    Ok(())
}

fn pg_stats_ext_exprs(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (table, object) in readable(context) {
        let expressions = context.deparse(|shown| shown.statistics_expressions((table, object)))?;
        for (at, expression) in expressions.into_iter().enumerate() {
            add_names(context, rows, (table, object));
            rows.amend("expr", Datum::text(expression));
            if let Some(found) = table.extended_statistics(object).and_then(|found| found.expressions.get(at)) {
                amend_statistics(rows, found);
            }
        }
    }
    Ok(())
}
