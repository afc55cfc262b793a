//! The start and the end of a session in the server log: `log_connections` and `log_disconnections`.

use core::net::SocketAddr;

use alluvium_base::error::SqlError;

use super::Session;
use super::log_event::LogEvent;
use crate::format::Severity;

impl Session {
    /// Logs a successful login, if the settings ask for it. The settings of a session are not known before its login, so
    /// the arrival of the connection is logged only now.
    pub fn log_connection(&self) {
        let steps = self.context.settings().typed().log.login;
        if steps.receipt {
            self.write_log(LogEvent::Message(&format!("connection received: {}", self.logged_address())), None);
        }
        if steps.authentication {
            let proof = match self.context.activity.system_user.as_ref().and_then(|user| user.split_once(':')) {
                Some((method, identity)) => format!("identity={identity:?} method={method}"),
                None => format!("user={:?} method=trust", self.context.activity.user),
            };
            self.write_log(LogEvent::Message(&format!("connection authenticated: {proof}")), None);
        }
        if steps.authorization {
            self.write_log(LogEvent::Message(&format!("connection authorized: {}", self.logged_names())), None);
        }
    }

    /// Logs the end of the session, and the error that has ended it, as the settings ask.
    pub fn log_disconnection(&self, fatal: Option<&SqlError>) {
        let logs_errors = self.context.settings().raw("log_min_error_statement") != "panic";
        if let Some(error) = fatal.filter(|_| logs_errors) {
            self.write_log(LogEvent::Error { severity: Severity::Fatal, error, is_safe: true }, None);
        }
        if self.context.settings().raw("log_disconnections") != "on" {
            return;
        }
        let ms = ((self.context.server.clock)() - self.context.activity.started_us).max(0) / 1000;
        let time = format!("{}:{:02}:{:02}.{:03}", ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60, ms % 1000);
        let message = format!("disconnection: session time: {time} {} {}", self.logged_names(), self.logged_address());
        self.write_log(LogEvent::Message(&message), None);
    }

    /// Returns the role and the database. Their names lose the characters that could begin another field or line.
    fn logged_names(&self) -> String {
        let plain =
            |name: &str| name.replace(|character: char| character.is_whitespace() || character.is_control(), "_");
        format!("user={} database={}", plain(&self.context.activity.user), plain(&self.context.activity.database))
    }

    fn logged_address(&self) -> String {
        match self.context.activity.client.parse::<SocketAddr>() {
            Ok(client) => format!("host={} port={}", client.ip(), client.port()),
            Err(_) => "host=[local]".to_owned(),
        }
    }
}
