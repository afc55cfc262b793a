//! The choice of a connection's branch from its *selectors*: the user name, a start-up option, and the server name of TLS.
//!
//! A connection string has two selectors, because clients lose either one. A tool that drops the parameters of a URL keeps the user
//! name `pg_branch.BRANCH.ROLE`. One that replaces the role keeps the start-up option `pg_branch.BRANCH`, which is short for
//! `-c alluvium.branch=BRANCH`. These forms have the following reasons:
//!
//! - No role has a name that begins with `pg_` and may log in. So the form never collides with a role, and can be recognized
//!   without a catalog. A server that does not know the form finds no role.
//! - The branch comes first, and ends at a dot. A user name that has been cut short therefore selects the same branch, or is invalid.
//!   The limit of 63 bytes applies to the role alone.
//! - In BRANCH, `~` and two hexadecimal digits stand for a byte. So any branch can be named with characters that need no escaping in
//!   a URL. `control/api/src/admin/connection_string.rs` writes these forms.

#[cfg(test)]
mod tests;

use std::fmt;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::startup::Startup;

/// The start-up option that selects a branch. It is also a read-only setting.
pub const BRANCH_SETTING: &str = "alluvium.branch";
/// The beginning of a user name that selects a branch.
const USER_PREFIX: &str = "pg_branch.";
/// The condition `sqlserver_rejected_establishment_of_sqlconnection`.
pub(crate) const REJECTED: SqlState = SqlState::new("08004");

/// One part of a connection that names a branch, with the name of that branch.
pub enum Selector {
    /// The branch in the user name.
    UserName(String),
    /// The start-up option [`BRANCH_SETTING`].
    StartupOption(String),
    /// The server name of the TLS handshake.
    ServerName(String),
    /// The host in the connection string of a client that comes by HTTP or WebSocket.
    ConnectionString(String),
    /// The branch to which a gateway has routed the client. A gateway of version 0.4.0 does not read the user name.
    Gateway(String),
}

impl Selector {
    fn branch(&self) -> &str {
        let (Self::UserName(branch)
        | Self::StartupOption(branch)
        | Self::ServerName(branch)
        | Self::ConnectionString(branch)
        | Self::Gateway(branch)) = self;
        branch
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = match self {
            Self::UserName(_) => "the user name",
            Self::StartupOption(_) => BRANCH_SETTING,
            Self::ServerName(_) => "the server name",
            Self::ConnectionString(_) => "the host of the connection string",
            Self::Gateway(_) => "the gateway",
        };
        write!(formatter, "{part} selects branch {:?}", self.branch())
    }
}

/// Removes the selectors from a start-up packet, and returns their branch, or `None` if there is no selector. The packet's `user` is
/// then the name of a role. `outer` has the selectors from outside of the packet.
///
/// Fails with 28000 if the user name is malformed, and with 08004 if two selectors disagree.
pub fn take_branch(startup: &mut Startup, outer: impl IntoIterator<Item = Selector>) -> Result<Option<String>> {
    let mut selectors = Vec::from_iter(take_from_user(startup)?);
    let options = startup.settings.extract_if(.., |(name, _)| name.eq_ignore_ascii_case(BRANCH_SETTING));
    selectors.extend(options.map(|(_, branch)| Selector::StartupOption(branch)));
    selectors.extend(outer);
    let Some(first) = selectors.first() else { return Ok(None) };
    match selectors.iter().find(|other| other.branch() != first.branch()) {
        Some(other) => Err(SqlError::new(REJECTED, format!("{first}, but {other}"))),
        None => Ok(Some(first.branch().to_owned())),
    }
}

/// Returns the branch of the start-up option `pg_branch.BRANCH`, or `None` for any other word.
pub(crate) fn branch_of_option(word: &str) -> Option<String> {
    unescaped(word.strip_prefix(USER_PREFIX).filter(|branch| !branch.contains('.'))?)
}

fn take_from_user(startup: &mut Startup) -> Result<Option<Selector>> {
    let Some(rest) = startup.user.strip_prefix(USER_PREFIX) else { return Ok(None) };
    let parts = rest.split_once('.').filter(|(_, role)| !role.is_empty() && !role.starts_with(USER_PREFIX));
    let Some((branch, role)) = parts.and_then(|(branch, role)| Some((unescaped(branch)?, role.to_owned()))) else {
        let message = format!("invalid user name {:?}", startup.user);
        let hint = "The form is pg_branch.BRANCH.ROLE. `alluvium ctl branch connection-string` prints it.";
        return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).with_hint(hint));
    };
    // The default of the database is the user name, and libpq fills it in by itself.
    if startup.database == startup.user {
        startup.database.clone_from(&role);
    }
    startup.user = role;
    startup.has_branch_in_user = true;
    Ok(Some(Selector::UserName(branch)))
}

/// Decodes the branch of a user name or an option. Returns `None` if the result is empty, or is not printable text.
fn unescaped(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        let mut digit = || char::from(rest.next()?).to_digit(16);
        bytes.push(if byte == b'~' { u8::try_from(digit()? * 16 + digit()?).ok()? } else { byte });
    }
    String::from_utf8(bytes).ok().filter(|name| !name.is_empty() && !name.contains(char::is_control))
}
