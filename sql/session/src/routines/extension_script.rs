//! The execution of a stored extension's script. Its statements are nested in CREATE EXTENSION or ALTER EXTENSION.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::ExtensionScript;
use alluvium_planner::binder::Variables;
use alluvium_plpgsql::CallSite;
use alluvium_syntax::ast::{ParsedStatement, Statement};
use alluvium_types::Row;

use super::frame::enter_routine;
use super::nested::{Nested, Snapshot};
use crate::context::frames::FrameKind;
use crate::format::Severity;
use crate::plans::nested_statement::NestedStatement;
use crate::runner::Runner;

/// Runs a script with its role and its settings.
pub(crate) fn run(runner: &Runner, script: &ExtensionScript<'_>) -> Result<()> {
    let context = &runner.context;
    let _frame =
        context.enter(FrameKind::ExtensionScript { extension: script.extension, is_elevated: script.is_elevated });
    if script.role == context.role() {
        run_statements(runner, script)
    } else {
        // The settings that a superuser's script changes must not stay in the session of another role.
        context.with_restriction(script.role, false, || run_statements(runner, script))
    }
}

fn run_statements(runner: &Runner, script: &ExtensionScript<'_>) -> Result<()> {
    let context = &runner.context;
    let settings = [
        ("search_path", script.search_path),
        ("check_function_bodies", "off"),
        // The caller must not decide where the strings of the script end.
        ("standard_conforming_strings", "on"),
        ("client_min_messages", if context.is_sent(Severity::Warning) { "warning" } else { "error" }),
    ];
    let _frame = enter_routine(context, None, &settings.map(|(name, value)| (name.to_owned(), value.to_owned())))?;
    let mut nested = Nested::new(runner.clone(), &context.eval_context(), Snapshot::PerStatement);
    let file = Arc::<str>::from(script.file);
    let mut end = 0;
    let mut line = 1;
    for parsed in alluvium_syntax::parse(script.text).map_err(|error| in_script(error, script, 0))? {
        context.interrupt.check()?;
        let start = script.text[end..].find(&parsed.text).map(|offset| end + offset);
        let before = start.unwrap_or(end);
        line += script.text[end..before].matches('\n').count();
        end = start.map_or(end, |start| start + parsed.text.len());
        let site = CallSite::Statement(parsed.text.as_str().into());
        let _script = context.statement.call_stack.enter(CallSite::ExtensionScript { file: Arc::clone(&file), line });
        let _statement = context.statement.call_stack.enter(site.clone());
        run_statement(&mut nested, parsed).map_err(|error| match error.fields().position {
            Some(_) => in_script(error, script, before),
            None => in_script(error.add_context(site.to_string()), script, before),
        })?;
        line += script.text[before..end].matches('\n').count();
    }
    Ok(())
}

fn run_statement(nested: &mut Nested<'_>, parsed: ParsedStatement) -> Result<()> {
    if matches!(parsed.ast, Statement::Transaction(_)) {
        let message = "transaction control statements are not allowed within an extension script";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    nested.refresh();
    let statement = NestedStatement::new(parsed, Vec::new(), Arc::new(Variables::of_arguments("", &[])));
    let mut rows = nested.run(&statement, Arc::from([]))?;
    let mut row = Row::new();
    while rows.next(&mut row)? {}
    Ok(())
}

/// Replaces the position of an error by a line of the script, because a client would apply it to its own statement.
/// `start` is the byte offset of the statement that has failed.
fn in_script(error: SqlError, script: &ExtensionScript<'_>, start: usize) -> SqlError {
    let position = error.fields().position.and_then(|at| script.text.char_indices().take(at as usize).last());
    let before = &script.text[..position.map_or(start, |(offset, _)| offset)];
    let line = before.matches('\n').count() + 1;
    error.without_position().add_context(CallSite::ExtensionScript { file: script.file.into(), line }.to_string())
}
