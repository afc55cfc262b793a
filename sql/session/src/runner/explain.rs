//! EXPLAIN, and the result columns of EXPLAIN and SHOW.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::OutputColumn;
use alluvium_planner::{ExplainFormat, ExplainOptions};
use alluvium_settings::Definition;
use alluvium_syntax::ast::{Ddl, Dml, Execute, Explain, ParsedStatement, RowSource, Statement};
use alluvium_types::{DataType, Datum, Row};

use super::Runner;
use crate::plans::kinds::{catalog_update, is_plannable};
use crate::plans::nested_statement::Parameters;
use crate::plans::prepared::{Prepared, text_column};

impl Runner {
    /// Returns the rows of EXPLAIN. For EXPLAIN EXECUTE, `executed` holds the prepared statement and its parameter
    /// values.
    pub(crate) fn explain(
        &self,
        explain: &Explain,
        parsed: &ParsedStatement,
        parameters: Parameters<'_>,
        executed: Option<(Arc<Prepared>, Arc<[Datum]>)>,
    ) -> Result<Vec<Row>> {
        let options = ExplainOptions::of(&explain.options)?;
        let eval = self.context.eval_context();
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
                (Arc::new(self.prepare_with(query, parameters)?), parameters.values.clone())
            }
            _ => return Err(SqlError::internal("the grammar has admitted a statement that has no plan")),
        };
        let plan = self.locked_plan(&prepared, &parameters)?;
        let started_us = (self.context.server.clock)();
        let actuals = if options.analyze {
            self.context.note_work(true, plan.locks_rows);
            let _tables = self.use_tables_of(&plan);
            let statement = self.transaction.begin_statement()?;
            let context = self.exec_context(statement.handle(), parameters.clone(), eval)?;
            Some(alluvium_executor::run_instrumented(plan.compiled.clone(), context, statement)?)
        } else {
            // On a replica, a planned statement holds up changes of the catalog until it has a snapshot.
            self.transaction.begin_query()?.finish();
            None
        };
        let execution_us = (self.context.server.clock)() - started_us;
        let extensions = self.context.connection.extensions.list();
        let replaced = extensions
            .iter()
            .find_map(|extension| extension.explain(&self.context, &prepared, &parameters, &options).transpose());
        let lines = replaced.transpose()?.unwrap_or_else(|| {
            alluvium_planner::explain(
                &plan.planned,
                &options,
                actuals.as_ref(),
                execution_us,
                &self.context.eval_context(),
            )
        });
        let value = if options.format == ExplainFormat::Json { Datum::Json } else { Datum::Text };
        Ok(lines.into_iter().map(|line| vec![value(line.into())]).collect())
    }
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
