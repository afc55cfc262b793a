//! Lists of hosts, and the choice among them by `target_session_attrs`.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;

use super::connection_string::invalid;
use super::options::{Options, bad_value};
use super::transport::failure;
use super::{Client, ConnectionString, Network, Tcp};

/// The maximum number of hosts in one connection string.
pub(super) const MAX_HOSTS: usize = 32;

const IS_STANDBY: &str = "pg_catalog.pg_is_in_recovery()";
const IS_READ_ONLY: &str = "pg_catalog.current_setting('transaction_read_only')";

/// An expression and the value that it must have in a session. `None` accepts any session.
type Condition = Option<(&'static str, &'static str)>;

/// The conditions of `target_session_attrs`, best first.
pub(super) fn wanted_sessions(string: &ConnectionString) -> Result<Vec<Condition>> {
    Ok(match string.get("target_session_attrs") {
        Some("any") | None => vec![None],
        Some("read-write") => vec![Some((IS_READ_ONLY, "off"))],
        Some("read-only") => vec![Some((IS_READ_ONLY, "on"))],
        Some("primary") => vec![Some((IS_STANDBY, "f"))],
        Some("standby") => vec![Some((IS_STANDBY, "t"))],
        Some("prefer-standby") => vec![Some((IS_STANDBY, "t")), None],
        Some(_) => return Err(bad_value("target_session_attrs")),
    })
}

/// A connection string for each host. One port serves all hosts, and an empty item means the default.
pub(super) fn split(string: &ConnectionString) -> Result<Vec<ConnectionString>> {
    let count = string.get("hostaddr").or(string.get("host")).map_or(1, |list| list.split(',').count());
    if count > MAX_HOSTS {
        return Err(invalid(format_args!("more than {MAX_HOSTS} hosts")));
    }
    let mut singles = vec![string.clone(); count];
    for keyword in ["hostaddr", "host", "port"] {
        let Some(list) = string.get(keyword).filter(|list| keyword != "port" || list.contains(',')) else { continue };
        if list.split(',').count() != count {
            return Err(invalid(format_args!("could not match the values of \"{keyword}\" to {count} hosts")));
        }
        singles.iter_mut().zip(list.split(',')).for_each(|(single, item)| single.set(keyword, item));
    }
    Ok(singles)
}

impl Client {
    /// Connects to the first suitable host, and authenticates. `parameters` are added to the startup packet: settings, or
    /// `replication`. Raising `interrupt` ends this wait and all later ones. As in libpq, a refused login ends the search.
    pub fn connect(string: &ConnectionString, parameters: &[(&str, &str)], interrupt: &Arc<Interrupt>) -> Result<Self> {
        Self::connect_in(&Tcp, string, parameters, interrupt)
    }

    /// Connects as [`Client::connect`] does, to the hosts of `network`.
    pub fn connect_in(
        network: &dyn Network,
        string: &ConnectionString,
        parameters: &[(&str, &str)],
        interrupt: &Arc<Interrupt>,
    ) -> Result<Self> {
        let hosts = split(string)?;
        let mut errors = Vec::<SqlError>::new();
        for condition in wanted_sessions(string)? {
            errors.clear();
            for host in &hosts {
                match network.connect(host, parameters, interrupt).and_then(|client| client.require(condition, host)) {
                    Err(error)
                        if [SqlState::CONNECTION_FAILURE, SqlState::CANNOT_CONNECT_NOW].contains(&error.state()) =>
                    {
                        errors.push(error);
                    }
                    outcome => return outcome,
                }
            }
        }
        if errors.len() == 1 {
            return Err(errors.remove(0));
        }
        let reasons = errors.iter().enumerate().map(|(at, error)| format!("Host {}: {}.", at + 1, error.message()));
        Err(failure("none of the hosts is suitable").with_detail(Vec::from_iter(reasons).join("\n")))
    }

    fn require(mut self, condition: Condition, host: &ConnectionString) -> Result<Self> {
        let Some((expression, wanted)) = condition else { return Ok(self) };
        self.set_timeout(Options::of(host)?.connect_timeout);
        if self.query_one(&format!("SELECT {expression}"))?.text(0)? != wanted {
            return Err(failure("the session does not match target_session_attrs"));
        }
        self.set_timeout(None);
        Ok(self)
    }
}
