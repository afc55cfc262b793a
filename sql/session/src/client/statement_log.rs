//! Statements in the server log: `log_statement`, `log_duration`, `log_min_duration_statement`, `log_min_error_statement`.
//!
//! Parameter values are never logged. A statement that mentions a password is logged without its literals, and its error
//! without the message, which may quote one.

use alluvium_base::error::SqlError;
use alluvium_planner::ExplainOptions;
use alluvium_settings::{LogSettings, StatementClass};
use alluvium_syntax::ast::{Ddl, Dml, Statement};
use alluvium_syntax::{Disclosure, StatementText};

use super::Session;
use super::portal::State;

/// Longest text that is logged of a statement or a message.
const MAX_LOGGED_BYTES: usize = 16 << 10;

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
    phase: &'static str,
    text: StatementText,
    started_us: i64,
}

impl Session {
    /// Notes the start of a request, if the settings may ask for it to be logged.
    pub fn begin_request(&mut self, request: Request<'_>) {
        let settings = self.log_settings();
        if settings.statements.is_some()
            && let Request::Execute(name) = request
            && let Some(portal) = self.portals.get(name).filter(|portal| matches!(portal.state, State::New))
            && let Some(parsed) = &portal.prepared.parsed
        {
            self.log_statement(&parsed.ast, portal.text());
        }
        self.logged = (settings.durations || settings.errors || settings.min_duration_ms.is_some()).then(|| {
            let bound;
            let (phase, text) = match request {
                Request::Query(text) => ("query", text),
                Request::Parse(text) => ("parse", text),
                Request::Bind(name) => {
                    bound = self.named_statement(name);
                    ("bind", bound.as_ref().map_or("", |named| named.text()))
                }
                Request::Execute(name) => ("execute", self.portal_text(name)),
            };
            LoggedRequest { phase, text: self.logged_text(text), started_us: (self.context.server.clock)() }
        });
    }

    /// Ends the running request, if there is one, and logs its duration as the settings ask.
    pub fn end_request(&mut self) {
        let Some(request) = self.logged.take() else { return };
        let settings = self.log_settings();
        let duration_ms = ((self.context.server.clock)() - request.started_us).max(0) as f64 / 1e3;
        let is_slow = settings.min_duration_ms.is_some_and(|least_ms| duration_ms >= least_ms as f64);
        if is_slow || settings.durations {
            let event = format!("duration: {duration_ms:.3} ms ({})", request.phase);
            self.write_log(&event, is_slow.then_some(&request.text));
        }
    }

    /// Ends the running request with an error, and logs that as the settings ask.
    pub fn fail_request(&mut self, error: &SqlError) {
        let text = self.logged.take().map(|request| request.text);
        if self.log_settings().errors {
            // The message may quote a part of the statement that is not at hand.
            let is_safe =
                text.as_ref().is_some_and(|text| text.bytes() + 4 < MAX_LOGGED_BYTES && !text.may_have_password());
            let event = match is_safe {
                true => format!("error {}: {:?}", error.code(), clipped(error.message())),
                false => format!("error {}", error.code()),
            };
            self.write_log(&event, text.as_ref());
        }
    }

    /// Logs a statement that is about to run, if `log_statement` covers it.
    pub(crate) fn log_statement(&self, statement: &Statement, text: &str) {
        if self.log_settings().statements.is_some_and(|level| self.class_of(statement) <= level) {
            self.write_log("statement", Some(&self.logged_text(text)));
        }
    }

    fn logged_text(&self, text: &str) -> StatementText {
        let text = clipped(text);
        match self.context.has_nonconforming_escapes(text) {
            true => StatementText::nonconforming(text),
            false => StatementText::new(text),
        }
    }

    fn log_settings(&self) -> LogSettings {
        self.context.settings().typed().log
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

    fn write_log(&self, event: &str, text: Option<&StatementText>) {
        if self.context.settings().raw("log_min_messages") == "fatal" {
            return;
        }
        let masked = text.map(|text| text.show(Disclosure::WithoutPasswords));
        let session = &self.context.activity;
        tracing::info!(
            target: "statements",
            pid = session.process,
            user = session.user.as_str(),
            database = session.database.as_str(),
            client = session.client.as_str(),
            text = masked.as_deref(),
            "{event}"
        );
    }
}

fn clipped(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_LOGGED_BYTES)]
}
