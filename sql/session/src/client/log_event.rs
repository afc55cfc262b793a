//! The wording of a session's messages in the server log.
//!
//! In the formats `text` and `json`, a statement is a field of the event. In PostgreSQL's format it is a part of the message, unless it
//! accompanies an error. `control/process/src/server_log/postgres.rs` turns the fields into lines, and escapes their texts.

use alluvium_base::error::SqlError;
use alluvium_base::log_format::postgres_line_prefix;
use alluvium_syntax::{Disclosure, StatementText};

use super::Session;
use crate::format::Severity;

/// The length of the longest text that is logged of a statement or a message.
pub(super) const MAX_LOGGED_BYTES: usize = 16 << 10;

/// The kind of a client's request.
#[derive(Clone, Copy)]
pub(super) enum Phase {
    Query,
    Parse,
    Bind,
    Execute,
}

impl Phase {
    fn name(self) -> &'static str {
        match self {
            Self::Query => "query",
            Self::Parse => "parse",
            Self::Bind => "bind",
            Self::Execute => "execute",
        }
    }

    /// Returns a statement with the label that PostgreSQL gives it in this phase.
    fn labelled(self, text: &str) -> String {
        match self {
            Self::Query => format!("statement: {text}"),
            _ => format!("{} <unnamed>: {text}", self.name()),
        }
    }
}

/// An event of a session that is logged.
#[derive(Clone, Copy)]
pub(super) enum LogEvent<'a> {
    /// A message that is the same in all formats. It has no control characters.
    Message(&'a str),
    /// The start of a statement.
    Statement(Phase),
    /// The end of a request. `is_text_logged` says that its start has been logged with the same text.
    Duration { phase: Phase, duration_ms: f64, is_text_logged: bool },
    /// An error. Unless `is_safe` is true, its texts may quote a password, and only its SQLSTATE is logged.
    Error { severity: Severity, error: &'a SqlError, is_safe: bool },
}

impl LogEvent<'_> {
    fn message(self) -> String {
        match self {
            Self::Message(message) => message.to_owned(),
            Self::Statement(_) => "statement".to_owned(),
            Self::Duration { phase, duration_ms, .. } => format!("duration: {duration_ms:.3} ms ({})", phase.name()),
            Self::Error { error, is_safe: true, .. } => {
                format!("error {}: {:?}", error.code(), clipped(error.message()))
            }
            Self::Error { error, .. } => format!("error {}", error.code()),
        }
    }

    fn postgres_message(self, text: Option<&str>) -> String {
        match (self, text) {
            (Self::Statement(phase), Some(text)) => phase.labelled(text),
            (Self::Duration { phase, duration_ms, is_text_logged: false }, Some(text)) => {
                format!("duration: {duration_ms:.3} ms  {}", phase.labelled(text))
            }
            // A reader of the log would count a repeated text as a second statement.
            (Self::Duration { duration_ms, .. }, _) => format!("duration: {duration_ms:.3} ms"),
            (Self::Error { error, is_safe: true, .. }, _) => clipped(error.message()).to_owned(),
            _ => self.message(),
        }
    }
}

impl Session {
    /// Writes an event to the server log, with the statement that it concerns.
    pub(super) fn write_log(&self, event: LogEvent<'_>, text: Option<&StatementText>) {
        if self.context.settings().raw("log_min_messages") == "fatal" {
            return;
        }
        let is_terse = self.context.settings().raw("log_error_verbosity") == "terse";
        let is_postgres = postgres_line_prefix().is_some();
        let masked = text.map(|text| text.show(Disclosure::WithoutPasswords));
        let message = if is_postgres { event.postgres_message(masked.as_deref()) } else { event.message() };
        let (severity, sqlstate, details) = match event {
            LogEvent::Error { severity, error, is_safe } => {
                (severity, Some(error.code()), (is_safe && !is_terse).then(|| error.fields()))
            }
            _ => (Severity::Log, None, None),
        };
        let session = &self.context.activity;
        let application = is_postgres.then(|| session.now.lock().application_name.clone());
        tracing::info!(
            target: "statements",
            pid = session.process,
            user = session.user.as_str(),
            database = session.database.as_str(),
            client = session.client.as_str(),
            application = application.as_deref().map(alluvium_types::text::truncate_name),
            started_us = is_postgres.then_some(session.started_us),
            severity = is_postgres.then(|| severity.as_str()),
            sqlstate = sqlstate.filter(|_| is_postgres),
            detail = details.and_then(|fields| without_password(fields.detail.as_deref()?)),
            hint = details.and_then(|fields| without_password(fields.hint.as_deref()?)),
            context = details.and_then(|fields| without_password(fields.context.as_deref()?)),
            text = masked.as_deref().filter(|_| !is_postgres || sqlstate.is_some()),
            "{message}"
        );
    }
}

/// Returns a part of an error unless it mentions a password. The context can quote a statement that a routine has built.
fn without_password(text: &str) -> Option<&str> {
    (!StatementText::new(text).may_have_password()).then(|| clipped(text))
}

pub(super) fn clipped(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_LOGGED_BYTES)]
}
