//! Failed logins in the server log and the audit log, and metrics of logins and errors.

use std::net::SocketAddr;
use std::sync::Arc;

use alluvium_base::error::SqlError;
use alluvium_monitoring::audit::{AuditEvent, AuditRecord};
use alluvium_protocol::stream::Carrier;
use alluvium_session::Server;

/// The maximum logged length of a name from an unauthenticated client. Valid names are never longer.
const MAX_NAME_BYTES: usize = 63;
const MAX_MESSAGE_BYTES: usize = 256;

/// The facts about a connection that are known so far.
pub(crate) struct Attempt {
    /// The client's own address, once a trusted proxy has named it.
    pub(crate) client: SocketAddr,
    /// Role and database of the start-up packet.
    pub(crate) names: Option<(String, String)>,
    /// The branch that the packet asks for.
    pub(crate) branch: Option<String>,
    pub(crate) entrance: Entrance,
    pub(crate) special: Option<Special>,
}

/// A gateway's connection that has no session of its own.
pub(crate) enum Special {
    /// The link of the gateway with this ID.
    Link(u64),
    /// A trunk, whose channels have sessions.
    Trunk(Arc<Carrier>),
}

/// The way in which a connection asks for a session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Entrance {
    /// The peer is not known to be a gateway.
    Direct,
    /// A gateway connects, and has not shown a session that exists.
    GatewayLogin,
    /// A gateway connects for a session that exists.
    GatewayResume,
}

impl Attempt {
    /// Logs and counts a refusal. The texts are fields, which the log quotes, so a client cannot forge a line.
    pub(crate) fn refused(&self, server: &Server, error: &SqlError) {
        metrics::counter!("alluvium_logins_total", "outcome" => "refused").increment(1);
        let (user, database) = self
            .names
            .as_ref()
            .map(|(user, database)| (clipped(user, MAX_NAME_BYTES), clipped(database, MAX_NAME_BYTES)))
            .unzip();
        tracing::warn!(
            target: "logins",
            client = self.client.to_string(),
            user,
            database,
            sqlstate = error.code(),
            reason = clipped(error.message(), MAX_MESSAGE_BYTES),
            "login failed"
        );
        if let Some((log, (user, database))) = server.audit_log().zip(user.zip(database)) {
            let event = AuditEvent::LoginRefused {
                sqlstate: error.code(),
                reason: clipped(error.message(), MAX_MESSAGE_BYTES),
                requested_branch: self.branch.as_deref().map(|branch| clipped(branch, MAX_NAME_BYTES)),
            };
            let record = AuditRecord { event, session: None, user, database, client: &self.client.to_string() };
            // The log reports its own failure, and the login is refused anyway.
            let _ = tokio::task::block_in_place(|| log.write(&record));
        }
    }
}

fn clipped(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Counts a session that has begun.
pub(crate) fn count_accepted() {
    metrics::counter!("alluvium_logins_total", "outcome" => "accepted").increment(1);
}

/// Counts an error that is sent to a client, by the class of its SQLSTATE. The set of counted classes is fixed, because
/// RAISE can name any class.
pub(crate) fn count_error(error: &SqlError) {
    const CLASSES: [&str; 17] =
        ["08", "0A", "22", "23", "25", "28", "3D", "40", "42", "53", "54", "55", "57", "58", "72", "P0", "XX"];
    let class = CLASSES.into_iter().find(|class| error.code().starts_with(class)).unwrap_or("other");
    metrics::counter!("alluvium_sql_errors_total", "class" => class).increment(1);
}
