//! [`Address`]: a connection string in the forms that libpq and our own client need.

use alluvium_base::error::Result;
use alluvium_protocol::client::ConnectionString;

/// The connection string for a database and a role. Certificates and keys are given as file names, as for libpq.
#[derive(Clone)]
pub struct Address(ConnectionString);

impl Address {
    /// Reads a URL or `key=value` pairs. The defaults are filled in, because those of libpq differ from ours.
    pub fn parse(text: &str) -> Result<Self> {
        let given = Self(ConnectionString::parse(text)?);
        let user = given.get("user").unwrap_or("postgres");
        let (_, role) = split_user(user);
        let mut address = given.clone();
        for (keyword, default) in [("host", "localhost"), ("port", "5432"), ("user", user), ("dbname", role)] {
            address = address.with(keyword, given.get(keyword).unwrap_or(default));
        }
        Ok(address)
    }

    /// The value of a keyword.
    pub fn get(&self, keyword: &str) -> Option<&str> {
        self.0.get(keyword)
    }

    /// A copy with another value for a keyword. An empty value removes it.
    pub fn with(&self, keyword: &str, value: &str) -> Self {
        let mut changed = self.clone();
        changed.0.set(keyword, value);
        changed
    }

    /// The role of the user name, without a branch.
    pub(crate) fn role(&self) -> &str {
        split_user(self.get("user").unwrap_or_default()).1
    }

    /// A copy for another role in the same branch.
    pub(crate) fn with_role(&self, role: &str) -> Self {
        let (branch, _) = split_user(self.get("user").unwrap_or_default());
        self.with("user", &format!("{branch}{role}"))
    }

    pub(crate) fn database(&self) -> &str {
        self.get("dbname").unwrap_or_default()
    }

    /// `host:port/database`.
    pub(crate) fn location(&self) -> String {
        let [host, port] = ["host", "port"].map(|keyword| self.get(keyword).unwrap_or_default());
        format!("{host}:{port}/{}", self.database())
    }

    /// The address for a subscription, in which the `key=value` pairs of `route` replace those that the command uses.
    pub(crate) fn routed(&self, route: &str) -> Result<Self> {
        Self::parse(&format!("{} {route}", self.with("application_name", "").for_libpq()))
    }

    /// Returns the address for a PostgreSQL subscription, with the sender timeout disabled. The subscription's worker
    /// sends no status while it runs a statement, so a timeout would end every attempt at a long statement. TCP
    /// keepalives detect a subscriber that has vanished.
    pub(crate) fn without_sender_timeout(&self) -> Self {
        const SETTINGS: &str = "-c wal_sender_timeout=0 -c tcp_keepalives_idle=30 -c tcp_keepalives_interval=5";
        self.with("options", format!("{SETTINGS} {}", self.get("options").unwrap_or_default()).trim_end())
    }

    /// The text for libpq, including the password.
    pub(crate) fn for_libpq(&self) -> String {
        self.0.reveal()
    }

    /// Returns the connection string for Alluvium's own client, with the contents of certificate and key files in place
    /// of their names.
    pub(crate) fn for_client(&self) -> Result<ConnectionString> {
        self.0.clone().with_local_files()
    }

    /// The text for a subscription in Alluvium. The target stores it, so it has the user's key only if the address names that.
    pub(crate) fn for_subscription(&self) -> Result<String> {
        let mut string = self.for_client()?;
        if self.get("sslcert").is_none() {
            string.set("sslcert", "");
            string.set("sslkey", "");
        }
        Ok(string.reveal())
    }
}

/// Splits the user name `pg_branch.BRANCH.ROLE` before its role. Any other user name is a role as a whole.
fn split_user(user: &str) -> (&str, &str) {
    let role = user.strip_prefix("pg_branch.").and_then(|rest| rest.split_once('.')).map_or(user, |(_, role)| role);
    user.split_at(user.len() - role.len())
}
