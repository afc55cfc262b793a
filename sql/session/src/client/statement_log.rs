//! Statements in the server log: `log_statement`, `log_duration`, `log_min_duration_statement`, `log_min_error_statement`.
//!
//! Parameter values are never logged. A statement that mentions a password is logged without its literals, and its error
//! without the message, which may quote one.

use alluvium_base::error::SqlError;
use alluvium_planner::ExplainOptions;
use alluvium_settings::{LogSettings, StatementClass};
use alluvium_syntax::ast::{Ddl, Dml, Statement};
use alluvium_syntax::{Disclosure, StatementText, without_semicolon};

use super::Session;
use super::log_event::{LogEvent, MAX_LOGGED_BYTES, Phase, clipped};
use crate::features::portal::Portal;
use crate::features::settings::OptionalFeature;
use crate::format::Severity;

/// A message of the client whose duration and failure can be logged.
#[derive(Clone, Copy, Debug)]
pub enum Request<'a> {
    /// A simple query, with its text.
    Query(&'a str),
    /// Parse, with its text.
    Parse(&'a str),
    /// Bind, with the name of the statement.
    Bind(&'a str),
    /// Execute, with the name of the portal.
    Execute(&'a str),
}

/// A client request in progress, whose duration or failure may have to be logged.
pub(crate) struct LoggedRequest {
    phase: Phase,
    text: StatementText,
    started_us: i64,
    /// Whether `log_statement` has logged the whole text.
    is_text_logged: bool,
}

impl Session {
    /// Notes the start of a request, if the settings may ask for it to be logged.
    pub fn begin_request(&mut self, request: Request<'_>) {
        let settings = self.log_settings();
        let mut is_text_logged = false;
        if settings.statements.is_some()
            && let Request::Execute(name) = request
        {
            let log = |portal: &Portal| {
                let ast = portal.statement.ast().filter(|_| portal.is_at_start());
                ast.is_some_and(|ast| self.log_start(Phase::Execute, ast, portal.statement.text()))
            };
            is_text_logged = self.peek_portal(name, log) == Some(true);
        }
        self.logged = (settings.durations || settings.errors || settings.min_duration_ms.is_some()).then(|| {
            let bound;
            let executed;
            let (phase, text) = match request {
                Request::Query(text) => (Phase::Query, text),
                Request::Parse(text) => (Phase::Parse, text),
                Request::Bind(name) => {
                    bound = self.named_statement(name);
                    (Phase::Bind, bound.as_ref().map_or("", |named| named.text()))
                }
                Request::Execute(name) => {
                    executed = self.portal_text(name);
                    (Phase::Execute, &*executed)
                }
            };
            LoggedRequest {
                phase,
                text: self.logged_text(text),
                started_us: (self.context.server.clock)(),
                is_text_logged,
            }
        });
    }

    /// Ends the running request, if there is one, and logs its duration as the settings ask.
    pub fn end_request(&mut self) {
        let Some(request) = self.logged.take() else { return };
        let settings = self.log_settings();
        let duration_ms = ((self.context.server.clock)() - request.started_us).max(0) as f64 / 1e3;
        let is_slow = settings.min_duration_ms.is_some_and(|least_ms| duration_ms >= least_ms as f64);
        if is_slow || settings.durations {
            let LoggedRequest { phase, text, is_text_logged, .. } = request;
            self.write_log(LogEvent::Duration { phase, duration_ms, is_text_logged }, is_slow.then_some(&text));
        }
    }

    /// Ends the running request with an error, and logs that as the settings ask.
    pub fn fail_request(&mut self, error: &SqlError) {
        let text = self.logged.take().map(|request| request.text);
        if self.log_settings().errors {
            // The message may quote a part of the statement that is not at hand.
            let is_safe =
                text.as_ref().is_some_and(|text| text.bytes() + 4 < MAX_LOGGED_BYTES && !text.may_have_password());
            self.write_log(LogEvent::Error { severity: Severity::Error, error, is_safe }, text.as_ref());
        }
    }

    /// Logs a statement of a simple query that is about to run, if `log_statement` covers it.
    pub(crate) fn log_statement(&mut self, statement: &Statement, text: &str) {
        if self.log_start(Phase::Query, statement, text)
            && let Some(request) = &mut self.logged
        {
            let whole = request.text.show(Disclosure::Whole);
            request.is_text_logged = without_semicolon(&whole).trim() == without_semicolon(clipped(text)).trim();
        }
    }

    /// Logs a statement if `log_statement` covers it, and returns whether it does.
    fn log_start(&self, phase: Phase, statement: &Statement, text: &str) -> bool {
        let is_covered = self.log_settings().statements.is_some_and(|level| self.class_of(statement) <= level);
        if is_covered {
            self.write_log(LogEvent::Statement(phase), Some(&self.logged_text(text)));
        }
        is_covered
    }

    fn logged_text(&self, text: &str) -> StatementText {
        let text = clipped(text);
        match self.context.has_nonconforming_escapes(text) {
            true => StatementText::nonconforming(text),
            false => StatementText::new(text),
        }
    }

    /// Returns the settings of the statement log. Those for lock waits and logins are valid only while that log is on.
    #[inline]
    fn log_settings(&self) -> LogSettings {
        if self.context.uses(OptionalFeature::StatementLog) {
            self.context.settings().typed().log
        } else {
            LogSettings::default()
        }
    }

    fn class_of(&self, statement: &Statement) -> StatementClass {
        let of_dml = |dml: &Dml| match dml {
            Dml::Query(query) if !query.modifies_data() => StatementClass::Other,
            _ => StatementClass::Modification,
        };
        match statement {
            Statement::Dml(dml) => of_dml(dml),
            Statement::Prepare(prepare) => of_dml(&prepare.body),
            Statement::Copy(copy) if copy.from => StatementClass::Modification,
            Statement::Ddl(ddl) if matches!(**ddl, Ddl::Truncate(_)) => StatementClass::Modification,
            Statement::Explain(explain)
                if ExplainOptions::of(&explain.options).is_ok_and(|options| options.analyze) =>
            {
                self.class_of(&explain.statement)
            }
            Statement::Execute(execute) => {
                // Only a statement with a plan: one prepared through the protocol could be an EXECUTE of itself.
                let named = self.statement(&execute.name.name).ok().filter(|prepared| prepared.has_plan());
                let parsed = named.as_ref().and_then(|prepared| prepared.parsed.as_ref());
                parsed.map_or(StatementClass::Other, |parsed| self.class_of(&parsed.ast))
            }
            Statement::Ddl(_) => StatementClass::Definition,
            _ => StatementClass::Other,
        }
    }
}
