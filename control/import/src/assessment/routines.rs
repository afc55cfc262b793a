//! The statements in the bodies of routines that would fail at the target. `alluvium_check_routine` finds them, and runs no code.

use std::collections::BTreeMap;

use alluvium_base::error::Result;
use alluvium_protocol::client::Row;
use postgres_protocol::escape::escape_literal;

use crate::server::Server;
use crate::{Finding, Level};

/// The maximum number of characters of a statement that a finding shows.
const SHOWN_CHARACTERS: usize = 80;

const ROUTINES: &str =
    "SELECT p.oid, concat(CASE prokind WHEN 'p' THEN 'PROCEDURE ' ELSE 'FUNCTION ' END, p.oid::regprocedure),
        pg_get_userbyid(proowner), pronamespace::regnamespace
    FROM pg_proc p JOIN pg_language l ON l.oid = prolang
    WHERE p.oid >= 16384 AND lanname IN ('sql', 'plpgsql')
        AND p.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'e')
    ORDER BY 2";

/// The query that returns the initial search path of each role's sessions.
const SEARCH_PATHS: &str = "SELECT rolname, coalesce((
        SELECT substr(setting, length('search_path=') + 1) FROM pg_db_role_setting, unnest(setconfig) setting
        WHERE setting ~ '^search_path=' AND setrole IN (0, r.oid)
            AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
        ORDER BY setrole DESC, setdatabase DESC LIMIT 1), (SELECT reset_val FROM pg_settings WHERE name = 'search_path'))
    FROM pg_roles r";

/// Runs parse analysis on all routines in the scratch database, and returns the problems found.
pub(crate) fn check(source: &mut Server, scratch: &mut Server) -> Result<Vec<Finding>> {
    let paths = source.rows(SEARCH_PATHS)?;
    let paths = paths.iter().map(|row| Ok((row.text(0)?, row.text(1)?))).collect::<Result<BTreeMap<_, _>>>()?;
    let mut findings = Vec::new();
    for routine in scratch.rows(ROUTINES)? {
        // The path of the callers is unknown. That of the owner is the best guess, and most callers can see the routine's own schema.
        let path = paths.get(routine.text(2)?).copied().filter(|path| !path.is_empty()).unwrap_or("pg_catalog");
        let path = escape_literal(&format!("{path}, {}", routine.text(3)?));
        // Other roles can create objects in that path, so the statements that run under it qualify every name.
        scratch.run(&format!("SELECT set_config('search_path', {path}, false)"))?;
        let problems = scratch.rows(&format!(
            "SELECT * FROM pg_catalog.alluvium_check_routine('{}'); SET search_path = ''",
            routine.parse::<u32>(0)?
        ))?;
        findings.extend(findings_of(routine.text(1)?, &problems)?);
    }
    Ok(findings)
}

/// Returns one finding for each statement of a routine that would fail, and a single finding for all statements that
/// cannot be checked.
fn findings_of(routine: &str, problems: &[Row]) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let mut undecided = Vec::new();
    for problem in problems {
        let line = problem.optional(1)?.map(|line| format!(" in line {line}")).unwrap_or_default();
        let statement = problem.optional(2)?.map_or_else(|| "the body".to_owned(), shortened);
        let message = problem.text(4)?;
        let Some(code) = problem.optional(3)? else {
            undecided.push(format!("{statement}{line}: {message}"));
            continue;
        };
        // Another error may be one of dead code, or be due to a table or a search path that the caller provides.
        let level = if code == "0A000" { Level::Unsupported } else { Level::Warning };
        let trigger = problem.optional(0)?.map(|table| format!(" in the trigger of {table}")).unwrap_or_default();
        findings.push(Finding::new(
            level,
            routine,
            &format!("{statement}{line} would fail{trigger}: {message} ({code})"),
        ));
    }
    if let Some(first) = undecided.first() {
        let message = format!("{} of its statements cannot be judged without a call, such as {first}", undecided.len());
        findings.push(Finding::new(Level::Warning, routine, &message));
    }
    Ok(findings)
}

/// The beginning of a statement, on one line and in quotes.
fn shortened(statement: &str) -> String {
    let line = Vec::from_iter(statement.split_whitespace()).join(" ");
    match line.char_indices().nth(SHOWN_CHARACTERS) {
        Some((end, _)) => format!("`{} ...`", &line[..end]),
        None => format!("`{line}`"),
    }
}
