//! The query behind `alluvium_vector_recall`. It runs as the caller, so privileges and row security apply as to any other. An index that
//! may run code of its table's owner is measured only with that owner's rights, as a security-restricted operation.
//!
//! Random rows of the table serve as query vectors. Each is searched twice among the rows of its prefix: as a client would, and exactly.
//! A row that is found counts if it is no farther than the last exact one, so ties are no misses. The sample itself does not count.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::SnapshotAccess;
use alluvium_catalog::stored::{Definition, Deparser};
use alluvium_catalog::{Oid, OperatorClass, PG_CATALOG_OID, Relation};
use alluvium_session::SessionContext;
use alluvium_types::Row;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::check::MeasureRecall;
use alluvium_types::text::quote_identifier;

/// One row with the number of samples and their mean recall. 42809 unless the relation is a vector index.
pub(crate) fn measure_recall(
    context: &Arc<SessionContext>,
    request: &MeasureRecall,
    eval: &EvalContext,
) -> Result<Vec<Row>> {
    let run = || Arc::clone(context).open_query(&recall_query(context, request, eval)?, eval)?.1.collect();
    let catalog = context.catalog()?;
    let Some(Relation::Index(found)) = catalog.relation_by_oid(request.index) else { return run() };
    if !found.index.iter().flat_map(|index| index.definitions()).any(Definition::may_run_code) {
        return run();
    }
    if !catalog.acts_as(context.role(), found.table.owner) {
        let message = format!("must be owner of index {}", found.name());
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
            .with_detail("Its definition uses user-defined functions or types."));
    }
    context.restricted(found.table.owner, run)
}

fn recall_query(context: &SessionContext, request: &MeasureRecall, eval: &EvalContext) -> Result<String> {
    let &MeasureRecall { index: oid, samples, neighbours } = request;
    let catalog = context.catalog()?;
    let search_path = context.search_path();
    let missing = || SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"));
    let relation = catalog.relation_by_oid(oid).ok_or_else(missing)?;
    let other = || SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a vector index", relation.name()));
    let Relation::Index(found) = &relation else { return Err(other()) };
    let table = &found.table;
    let index = found.index.as_ref().ok_or_else(other)?;
    let last = index.columns.len() - 1;
    let class = OperatorClass::of_column(index, table, last).ok_or_else(other)?;
    let (metric, schema) = class.metric.zip(catalog.schema_of_builtin(class.extension)).ok_or_else(other)?;

    let deparser = Deparser { catalog: &catalog, search_path: &search_path, eval };
    let keys = (1..=last + 1).map(|number| deparser.index_column_definition(found, number, false));
    let keys = keys.collect::<Result<Vec<_>>>()?;
    let mut conditions: Vec<String> = keys.iter().map(|key| format!("({key}) IS NOT NULL")).collect();
    if let Some(predicate) = &index.predicate {
        conditions.push(format!("({})", deparser.expression(predicate, Some(table), false)?));
    }
    let only = if table.is_partitioned() { "" } else { "ONLY " };
    let rows = format!(
        "FROM {only}{} indexed WHERE {}",
        catalog.qualified_name(table.schema, &table.name),
        conditions.join(" AND ")
    );
    let sampled: Vec<String> = keys.iter().enumerate().map(|(at, key)| format!("({key}) AS key_{at}")).collect();
    // Other roles may have created operators in the search path, and for domains also in an extension's schema.
    let compare = |at: usize, schema: Oid, operator: &str| {
        let data_type = index.data_type(table, &index.columns[at]);
        let cast = match catalog.schema_of_builtin(data_type.extension()) {
            Some(own) if data_type.is_domain() && schema != PG_CATALOG_OID => {
                format!("::{}", catalog.qualified_name(own, data_type.base.info().name))
            }
            _ => String::new(),
        };
        let schema = quote_identifier(catalog.schema_name(schema).unwrap_or_default());
        format!("(({}){cast} OPERATOR({schema}.{operator}) alluvium_sample.key_{at}{cast})", keys[at])
    };
    let equality = |at: usize| {
        let data_type = index.data_type(table, &index.columns[at]);
        let schema = catalog.schema_of_builtin(data_type.extension().filter(|_| !data_type.array));
        format!(" AND {}", compare(at, schema.unwrap_or(PG_CATALOG_OID), "="))
    };
    let prefix = String::from_iter((0..last).map(equality));
    let distance = compare(last, schema, metric.symbol());
    let nearest = |order: &str| format!("(SELECT {order} AS d {rows}{prefix} ORDER BY 1 LIMIT {})", neighbours + 1);
    // No index has the distance plus zero.
    let exact = nearest(&format!("{distance} OPERATOR(pg_catalog.+) 0"));
    let searched = nearest(&distance);
    Ok(format!(
        "SELECT pg_catalog.count(*), pg_catalog.avg(GREATEST(searched.hits OPERATOR(pg_catalog.-) 1, 0)::pg_catalog.float8 \
             OPERATOR(pg_catalog./) (exact.wanted OPERATOR(pg_catalog.-) 1)) \
         FROM (SELECT {} {rows} ORDER BY pg_catalog.random() LIMIT {samples}) alluvium_sample, \
         LATERAL (SELECT pg_catalog.count(*) AS wanted, pg_catalog.max(d) AS farthest FROM {exact} e) exact, \
         LATERAL (SELECT pg_catalog.count(*) FILTER (WHERE d OPERATOR(pg_catalog.<=) exact.farthest) AS hits FROM {searched} s) searched \
         WHERE exact.wanted OPERATOR(pg_catalog.>) 1",
        sampled.join(", ")
    ))
}
