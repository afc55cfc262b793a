//! `alluvium_check_routine`: the statements of a routine that would fail, found without a call.
//!
//! The body is bound as the routine's owner, in a subtransaction that is rolled back. No code of any role runs: planning calls no
//! routine, and the constraints of domains and event triggers are turned off.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Function, Language, Oid, RoutineKind, Trigger, denied};
use alluvium_plpgsql::Problem;
use alluvium_settings::{CHECK_CONSTRAINTS, Scope};
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, Datum, Row};

use super::frame::enter_routine;
use super::nested::Nested;
use super::sql_body;
use crate::context::frames::{FrameKind, RunningTrigger};
use crate::runner::Runner;

/// The SET clauses that decide how a routine's body is interpreted. Others may need rights that only the routine's
/// creator had.
const BINDING_SETTINGS: [&str; 3] = ["search_path", "datestyle", "plpgsql.variable_conflict"];

/// The errors that may be caused by the conditions under which `alluvium_check_routine` runs, and so do not show that a
/// real call would fail.
const UNDECIDED: [SqlState; 4] = [
    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
    SqlState::INSUFFICIENT_PRIVILEGE,
    SqlState::READ_ONLY_SQL_TRANSACTION,
    SqlState::DUPLICATE_TABLE,
];

impl Runner {
    /// Returns the rows of `alluvium_check_routine`. A trigger function is bound once for each of its triggers, and
    /// each problem is reported for the first trigger that has it.
    pub(crate) fn problems_of_routine(&self, oid: Oid, eval: &EvalContext) -> Result<Vec<Row>> {
        let catalog = self.context.catalog()?;
        let missing = || SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("no user-defined routine has OID {oid}"));
        let function = catalog.function(oid).ok_or_else(missing)?;
        if !catalog.acts_as(self.context.role(), function.owner) {
            return Err(denied(function.kind.noun(), &function.name));
        }
        let mut uses = Vec::new();
        if function.result.base == BaseType::Trigger {
            let tables = catalog.tables().map(|table| (table.oid, &table.triggers));
            for (relation, triggers) in tables.chain(catalog.views().map(|view| (view.oid, &view.triggers))) {
                let triggers = triggers.iter().filter(|trigger| trigger.function == oid);
                uses.extend(triggers.map(|trigger| (Some(relation), Some(trigger.clone()))));
            }
        }
        uses.sort_by_key(|(table, _)| *table);
        if uses.is_empty() {
            uses.push((None, None));
        }
        let mut seen = hashbrown::HashSet::new();
        let mut rows = Vec::new();
        for (table, trigger) in uses {
            let bind = || self.bind_body(function, table.zip(trigger.as_ref()), eval);
            // The operation is not confined, because the body may create temporary tables.
            for problem in self.context.with_restriction(function.owner, false, bind)? {
                if seen.insert((problem.line, problem.statement.clone(), problem.error.code().to_owned())) {
                    rows.push(row_of(problem, function, table)?);
                }
            }
        }
        Ok(rows)
    }

    fn bind_body(
        &self,
        function: &Function,
        trigger: Option<(Oid, &Trigger)>,
        eval: &EvalContext,
    ) -> Result<Vec<Problem>> {
        let context = &self.context;
        context.interrupt.check()?;
        // The end of the restricted operation restores these settings.
        context.before_changing_settings();
        for name in [CHECK_CONSTRAINTS, "event_triggers"] {
            context.settings().set(name, "off", Scope::Local)?;
        }
        context.settings_changed();
        let _trigger = trigger
            .map(|(table, trigger)| context.enter(FrameKind::Trigger(RunningTrigger::new(trigger, table, None))));
        let mut settings = function.settings.clone();
        settings.retain(|(name, _)| BINDING_SETTINGS.iter().any(|known| name.eq_ignore_ascii_case(known)));
        let _routine = enter_routine(context, None, &settings)?;
        let mut nested = Nested::for_check(self.clone(), eval, function.kind == RoutineKind::Procedure);
        nested.begin_subtransaction();
        let problems = match function.language {
            Language::Sql => sql_body::problems(&mut nested, function),
            Language::Plpgsql => nested
                .trial_instance(function, trigger.map(|(table, _)| table))
                .and_then(|instance| Arc::new(instance).check(&mut nested)),
            Language::Internal => Ok(Vec::new()),
        };
        nested.end_subtransaction(false);
        Ok(problems.unwrap_or_else(|error| vec![problem_of_body(error)]))
    }
}

/// Returns the problem to report for a routine body that cannot be parsed, or whose variables have unknown types.
fn problem_of_body(error: SqlError) -> Problem {
    let line = error.fields().internal_query.as_ref().map(|(body, position)| {
        1 + body.chars().take(*position as usize).filter(|character| *character == '\n').count() as u32
    });
    Problem { line, statement: None, error }
}

/// Converts a problem to a result row of `alluvium_check_routine`. A cancellation or a lack of resources is an error of
/// the check itself.
fn row_of(Problem { line, statement, error }: Problem, function: &Function, table: Option<Oid>) -> Result<Row> {
    if ["40", "53", "57", "58"].iter().any(|class| error.code().starts_with(class)) {
        return Err(error);
    }
    let has_guessed_types = function.is_polymorphic() && error.state() != SqlState::FEATURE_NOT_SUPPORTED;
    let is_undecided = has_guessed_types || UNDECIDED.contains(&error.state());
    Ok(vec![
        table.map_or(Datum::Null, Datum::Oid),
        line.map_or(Datum::Null, |line| Datum::Int4(line as i32)),
        statement.map_or(Datum::Null, Datum::text),
        if is_undecided { Datum::Null } else { Datum::text(error.code()) },
        Datum::text(error.message()),
    ])
}
