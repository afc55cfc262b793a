//! The server log in the format that PostgreSQL writes to standard error, which tools such as pgBadger read.
//!
//! ```text
//! 2027-01-31 12:00:00.000 UTC [7] app@shop ERROR:  division by zero
//! 2027-01-31 12:00:00.000 UTC [7] app@shop STATEMENT:  SELECT 1 / 0
//! ```
//!
//! The fields of events with the targets `statements` and `logins` fill the prefix and the lines after the first. The fields of other
//! events follow their message.
//!
//! A client cannot forge a line or a part of a prefix. A tab follows each line feed of a text, and other control characters are escaped.
//! The names in a prefix lose their punctuation.

use std::fmt::{self, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use crate::shell::{POSTGRES_EPOCH_US, clock};
use crate::{CommandError, command_error};

/// The default prefix, which is that of Debian's PostgreSQL packages.
pub(super) const DEFAULT_PREFIX: &str = "%m [%p] %q%u@%d ";
/// The characters that may follow `%` in a prefix.
const ESCAPES: &str = "acdehlmnpqrstu%";
/// The fields that have lines of their own, with their labels, in PostgreSQL's order.
const LABELS: [(&str, &str); 4] =
    [("detail", "DETAIL"), ("hint", "HINT"), ("context", "CONTEXT"), ("text", "STATEMENT")];

/// The number of the next line of the process, for `%l`.
static NEXT_LINE: AtomicU64 = AtomicU64::new(1);

/// The formatter of events. Its prefix has only supported escapes.
pub(super) struct Format {
    prefix: String,
}

impl Format {
    pub fn new(prefix: &str) -> Result<Self, CommandError> {
        let mut rest = prefix.chars();
        while rest.any(|character| character == '%') {
            if !rest.next().is_some_and(|escape| ESCAPES.contains(escape)) {
                return Err(command_error!(
                    "in ALLUVIUM_LOG_LINE_PREFIX, one of the characters {ESCAPES} must follow each %"
                ));
            }
        }
        Ok(Self { prefix: prefix.to_owned() })
    }
}

impl<S, N> FormatEvent<S, N> for Format
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        writer.write_str(&Entry::of(event).lines(&self.prefix, clock()))
    }
}

/// The names and values of an event's fields.
#[derive(Default)]
pub(super) struct Fields(pub Vec<(&'static str, String)>);

impl Fields {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.push((field.name(), value.to_owned()));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.push((field.name(), format!("{value:?}")));
    }
}

/// A message of the log.
pub(super) struct Entry {
    pub severity: String,
    pub message: String,
    /// The fields that describe the session and the error. A message of the server itself has none.
    pub session: Fields,
}

impl Entry {
    /// Creates a message that belongs to no session.
    pub fn new(severity: &str, message: &str) -> Self {
        Self { severity: severity.to_owned(), message: message.to_owned(), session: Fields::default() }
    }

    fn of(event: &Event<'_>) -> Self {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let level = match *event.metadata().level() {
            Level::ERROR => "ERROR",
            Level::WARN => "WARNING",
            Level::INFO => "LOG",
            _ => "DEBUG",
        };
        let message = fields.get("message").unwrap_or_default();
        let entry = match event.metadata().target() {
            "statements" => Self::new(fields.get("severity").unwrap_or(level), message),
            "logins" if let Some(reason) = fields.get("reason") => Self::new("FATAL", reason),
            _ => {
                let mut entry = Self::new(level, message);
                for (name, value) in fields.0.iter().filter(|(name, _)| *name != "message") {
                    let _ = write!(entry.message, " {name}={value:?}");
                }
                return entry;
            }
        };
        Self { session: fields, ..entry }
    }

    /// Formats the message. `now_us` counts from 2000-01-01 UTC.
    pub fn lines(&self, prefix: &str, now_us: i64) -> String {
        let further = LABELS.iter().filter_map(|(name, label)| Some((*label, self.session.get(name)?)));
        let mut out = String::new();
        for (label, text) in std::iter::once((self.severity.as_str(), self.message.as_str())).chain(further) {
            self.write_prefix(&mut out, prefix, now_us).expect("a string accepts any text");
            out.extend([label, ":  "]);
            push_text(&mut out, text);
            out.push('\n');
        }
        out
    }

    fn write_prefix(&self, out: &mut String, prefix: &str, now_us: i64) -> fmt::Result {
        let time = |us: i64| jiff::Timestamp::from_microsecond(us + POSTGRES_EPOCH_US).unwrap_or_default();
        let number = |name: &str| self.session.get(name).and_then(|digits| digits.parse::<i64>().ok());
        let now = time(now_us);
        let started = number("started_us").map_or(now, time);
        let process = number("pid").unwrap_or(0);
        let client = self.session.get("client").and_then(|client| client.parse::<SocketAddr>().ok());
        let mut rest = prefix.chars();
        while let Some(character) = rest.next() {
            if character != '%' {
                out.push(character);
                continue;
            }
            match (rest.next(), client) {
                (Some('a'), _) => self.push_name(out, "application", "-. "),
                (Some('u'), _) => self.push_name(out, "user", "-."),
                (Some('d'), _) => self.push_name(out, "database", "-."),
                (Some('h'), Some(client)) => write!(out, "{}", client.ip())?,
                (Some('r'), Some(client)) => write!(out, "{}({})", client.ip(), client.port())?,
                (Some('p'), _) => write!(out, "{process}")?,
                (Some('c'), _) => write!(out, "{:x}.{process:x}", started.as_second())?,
                (Some('l'), _) => write!(out, "{}", NEXT_LINE.fetch_add(1, Ordering::Relaxed))?,
                (Some('e'), _) => out.push_str(self.session.get("sqlstate").unwrap_or("00000")),
                (Some('t'), _) => write!(out, "{} UTC", now.strftime("%F %T"))?,
                (Some('m'), _) => write!(out, "{}.{:03} UTC", now.strftime("%F %T"), now.subsec_millisecond())?,
                (Some('n'), _) => write!(out, "{}.{:03}", now.as_second(), now.subsec_millisecond())?,
                (Some('s'), _) => write!(out, "{} UTC", started.strftime("%F %T"))?,
                (Some('q'), _) if self.session.0.is_empty() => break,
                (Some('%'), _) => out.push('%'),
                // These are `%q` in a session, and `%h` or `%r` without a client.
                _ => {}
            }
        }
        Ok(())
    }

    /// Appends a name that a client has chosen. `_` replaces all characters but ASCII letters, digits and those of `allowed`.
    fn push_name(&self, out: &mut String, field: &str, allowed: &str) {
        let plain = |character: char| {
            if character.is_ascii_alphanumeric() || allowed.contains(character) { character } else { '_' }
        };
        match self.session.get(field).filter(|name| !name.is_empty()) {
            Some(name) => out.extend(name.chars().map(plain)),
            None if self.session.0.is_empty() => {}
            None => out.push_str("[unknown]"),
        }
    }
}

/// Appends a text so that no part of it can be read as another message.
fn push_text(out: &mut String, text: &str) {
    for character in text.replace("\r\n", "\n").chars() {
        match character {
            '\n' => out.push_str("\n\t"),
            '\t' => out.push('\t'),
            '\u{2028}' | '\u{2029}' => out.extend(character.escape_default()),
            _ if character.is_control() => out.extend(character.escape_default()),
            _ => out.push(character),
        }
    }
}
