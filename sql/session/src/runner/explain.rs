//! EXPLAIN, and the result columns of EXPLAIN and SHOW.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_executor::Finished;
use alluvium_planner::plan::OutputColumn;
use alluvium_planner::{ExplainFormat, ExplainOptions, Measurements, Serialization, WantedRows};
use alluvium_settings::Definition;
use alluvium_syntax::ast::{Ddl, Dml, Execute, Explain, ParsedStatement, RowSource, Statement};
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, Row, binary, text};

use super::Runner;
use super::forwarding::Query;
use crate::plans::kinds::{catalog_update, is_plannable};
use crate::plans::nested_statement::Parameters;
use crate::plans::prepared::{CachedPlan, Prepared, text_column};

impl Runner {
    /// Returns the rows of EXPLAIN. For EXPLAIN EXECUTE, `executed` holds the prepared statement and its parameter
    /// values. `may_forward` says that the client has sent the statement, because the queries of routines are never forwarded.
    pub(crate) fn explain(
        &self,
        explain: &Explain,
        parsed: &ParsedStatement,
        parameters: Parameters<'_>,
        executed: Option<(Arc<Prepared>, Arc<[Datum]>)>,
        may_forward: bool,
    ) -> Result<Vec<Row>> {
        let options = ExplainOptions::of(&explain.options)?;
        if let Statement::Ddl(change) = &explain.statement
            && matches!(**change, Ddl::AlterTable(_) | Ddl::CreateIndex(_) | Ddl::Reindex(_) | Ddl::Cluster(_))
        {
            return self.explain_change(change, &parsed.source, &options).map(|lines| rows_of(lines, &options));
        }
        let no_values = Arc::from([]);
        let parameters = if options.generic_plan {
            // If a routine passes no variables, `$1` is a parameter whose type is inferred, as in a client's statement.
            let variables = parameters.variables.filter(|_| !parameters.types.is_empty());
            Parameters { values: &no_values, variables, ..parameters }
        } else {
            parameters
        };
        // Only the query is planned of a statement that keeps its result.
        let kept = match &explain.statement {
            Statement::Ddl(statement) if let Ddl::CreateTableAs(create) = &**statement => Some(match &create.source {
                RowSource::Query(query) => Statement::Dml(Dml::Query(query.clone())),
                RowSource::Execute(execute) => Statement::Execute(execute.clone()),
            }),
            _ => None,
        };
        if kept.is_some() && options.analyze {
            return Err(SqlError::unsupported("EXPLAIN ANALYZE of a statement that creates a relation"));
        }
        let clock = &self.context.server.clock;
        let begun_us = clock();
        let (prepared, parameters) = match kept.as_ref().unwrap_or(&explain.statement) {
            Statement::Execute(_) => executed.ok_or_else(|| SqlError::internal("EXECUTE was not resolved"))?,
            inner @ Statement::Dml(dml) if is_plannable(inner) => {
                (Arc::new(self.prepare_with(parsed.part(dml.clone()), parameters)?), parameters.values.clone())
            }
            Statement::Dml(dml) if catalog_update(dml).is_some() => {
                return Err(SqlError::unsupported("EXPLAIN of a change to a system catalog"));
            }
            // Its plan has the row's key, which the role may not be allowed to read.
            Statement::Dml(_) => return Err(SqlError::unsupported("EXPLAIN of a statement with WHERE CURRENT OF")),
            Statement::Ddl(statement) => return Err(SqlError::unsupported(format!("EXPLAIN of {}", statement.tag()))),
            Statement::Declare(declare) => {
                let query = parsed.part(Dml::Query(declare.query.clone()));
                (Arc::new(self.prepare_for(query, parameters, WantedRows::Leading)?), parameters.values.clone())
            }
            _ => return Err(SqlError::internal("the grammar has admitted a statement that has no plan")),
        };
        let plan = self.locked_plan(&prepared, &parameters)?;
        if let Some(execute) = explained_execute(explain)
            && let Some(named) = self.context.connection.named_statements.lock().get(&execute.name.name)
        {
            named.runs.note(&plan);
        }
        let planning_us = Some(clock() - begun_us);
        let reason = match self.wants_to_forward(&plan) {
            _ if !may_forward => None,
            Err(reason) => reason.map(str::to_owned),
            Ok(()) if kept.is_some() => Some("the statement writes rows".to_owned()),
            Ok(()) => {
                let statement = self.transaction.begin_query()?;
                let query = Query {
                    text: prepared.text(),
                    explain: Some(&parsed.text),
                    parameters: &prepared.parameters,
                    values: &parameters,
                    plan: &plan,
                    statement: &statement,
                    eval: &self.context.eval_context(),
                    is_fetched_in_parts: matches!(explain.statement, Statement::Declare(_)),
                };
                match self.forward(&query)?.rows() {
                    Ok(lines) => return all_rows(lines),
                    Err(reason) => Some(reason),
                }
            }
        };
        let forwarding = reason.map(|reason| format!("runs on the primary, because {reason}"));
        let measurements = Measurements { planning_us, forwarding, ..Measurements::default() };
        self.explain_plan(&prepared, &plan, &parameters, &options, measurements)
    }

    /// Returns the rows of EXPLAIN for a plan whose tables are locked. With ANALYZE, the plan runs on this compute.
    pub(crate) fn explain_plan(
        &self,
        prepared: &Prepared,
        plan: &CachedPlan,
        parameters: &Arc<[Datum]>,
        options: &ExplainOptions,
        mut measurements: Measurements,
    ) -> Result<Vec<Row>> {
        let eval = self.context.eval_context();
        let clock = &self.context.server.clock;
        let planned_us = clock();
        if options.analyze {
            if plan.planned.orders_by_ctid && plan.compiled.writes_rows() {
                return Err(alluvium_planner::write_in_ctid_order());
            }
            self.context.note_work(true, plan.locks_rows);
            let _tables = self.use_tables_of(plan);
            let statement = self.transaction.begin_statement()?;
            let context = self.exec_context(statement.handle(), parameters.clone(), eval.clone())?;
            let mut buffer = Vec::new();
            let mut on_row = |row: &[Datum]| {
                let (Some(format), Some(columns)) = (options.serialize, &prepared.columns) else { return Ok(()) };
                let started_us = options.timing.then(|| clock());
                measurements.serialized_bytes += serialize(row, columns, format, &eval, &mut buffer)?;
                measurements.serialization_us += started_us.map_or(0, |started_us| clock() - started_us);
                Ok(())
            };
            let actuals = alluvium_executor::run_instrumented(plan.compiled.clone(), context, statement, &mut on_row)?;
            measurements.actuals = Some(actuals);
            measurements.execution_us = Some(clock() - planned_us);
        } else {
            // On a replica, a planned statement holds up changes of the catalog until it has a snapshot.
            self.transaction.begin_query()?.finish();
        }
        let extensions = self.context.connection.extensions.list();
        let replaced = extensions
            .iter()
            .find_map(|extension| extension.explain(&self.context, prepared, parameters, options).transpose());
        let lines = replaced.transpose()?.unwrap_or_else(|| {
            alluvium_planner::explain(&plan.planned, options, &measurements, &self.context.eval_context())
        });
        Ok(rows_of(lines, options))
    }
}

fn rows_of(lines: Vec<String>, options: &ExplainOptions) -> Vec<Row> {
    let value = if options.format == ExplainFormat::Json { Datum::Json } else { Datum::Text };
    lines.into_iter().map(|line| vec![value(line.into())]).collect()
}

fn all_rows(mut finished: Finished) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    let mut row = Row::new();
    while finished.next(&mut row)? {
        rows.push(std::mem::take(&mut row));
    }
    Ok(rows)
}

/// Converts a row as for the client, one value at a time in `buffer`. Returns the size of the body of its DataRow message.
fn serialize(
    row: &[Datum],
    columns: &[OutputColumn],
    format: Serialization,
    eval: &EvalContext,
    buffer: &mut Vec<u8>,
) -> Result<u64> {
    let mut bytes = size_of::<u16>() + columns.len() * size_of::<i32>();
    for (value, column) in row.iter().zip(columns).filter(|(value, _)| !value.is_null()) {
        buffer.clear();
        match format {
            Serialization::Text => text::encode(value, column.data_type, eval.encoding, eval, buffer)?,
            Serialization::Binary => binary::encode(value, column.data_type, eval, buffer)?,
        }
        bytes += buffer.len();
        alluvium_base::memory::check_output_row(bytes)?;
    }
    Ok(bytes as u64)
}

/// The result columns of EXPLAIN and SHOW.
pub(crate) fn result_columns(parsed: &ParsedStatement) -> Result<Option<Arc<[OutputColumn]>>> {
    Ok(match &parsed.ast {
        Statement::Explain(explain) => {
            let is_json = ExplainOptions::of(&explain.options)?.format == ExplainFormat::Json;
            let data_type = if is_json { DataType::JSON } else { DataType::TEXT };
            Some(Arc::from([OutputColumn::new("QUERY PLAN", data_type)]))
        }
        Statement::Show(None) => Some(show_all_columns()),
        Statement::Show(Some(name)) => Some(text_column(&shown_name(name))),
        _ => None,
    })
}

/// Whether a statement is an EXPLAIN (GENERIC_PLAN), which runs without values for its parameters.
pub(crate) fn explains_generic_plan(statement: &Statement) -> bool {
    let Statement::Explain(explain) = statement else { return false };
    ExplainOptions::of(&explain.options).is_ok_and(|options| options.generic_plan)
}

/// The EXECUTE whose statement an EXPLAIN shows.
pub(crate) fn explained_execute(explain: &Explain) -> Option<&Execute> {
    match &explain.statement {
        Statement::Execute(execute) => Some(execute),
        Statement::Ddl(statement) if let Ddl::CreateTableAs(create) = &**statement => match &create.source {
            RowSource::Execute(execute) => Some(execute),
            RowSource::Query(_) => None,
        },
        _ => None,
    }
}

fn shown_name(name: &str) -> String {
    Definition::find(name).map_or_else(|| name.to_owned(), |definition| definition.name.to_owned())
}

fn show_all_columns() -> Arc<[OutputColumn]> {
    ["name", "setting", "description"].map(|name| OutputColumn::new(name, DataType::TEXT)).into_iter().collect()
}
