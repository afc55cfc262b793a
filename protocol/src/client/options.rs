//! The meaning of a connection string. Nothing is taken from the environment, and no value names a local file.

use std::time::Duration;

use alluvium_base::error::{Result, SqlError};
use socket2::TcpKeepalive;

use super::connection_string::{ConnectionString, invalid};

const SUPPORTED: &str = "host hostaddr port user password dbname options application_name fallback_application_name \
    connect_timeout keepalives keepalives_idle keepalives_interval sslmode sslrootcert sslcrl sslcert sslkey channel_binding \
    target_session_attrs require_auth";
/// The libpq keywords that this client does not support.
const UNSUPPORTED: &str = "passfile service client_encoding replication keepalives_count tcp_user_timeout \
    requiressl requirepeer sslnegotiation sslcompression sslpassword sslcertmode sslcrldir sslsni \
    ssl_min_protocol_version ssl_max_protocol_version gssencmode gsslib gssdelegation krbsrvname load_balance_hosts";

/// `sslmode`, weakest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// `channel_binding`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Binding {
    Disable,
    Prefer,
    Require,
}

/// A checked connection string of one host, with its defaults.
pub(super) struct Options<'a> {
    pub string: &'a ConnectionString,
    /// The name that the server's certificate must have.
    pub host: &'a str,
    /// The name or address to connect to.
    pub address: &'a str,
    pub port: u16,
    pub user: &'a str,
    /// The time for one attempt, including authentication.
    pub connect_timeout: Option<Duration>,
    pub keepalive: Option<TcpKeepalive>,
    pub ssl_mode: SslMode,
    /// The trusted certificates as PEM; `None` for those of the system.
    pub roots: Option<&'a str>,
    /// The revocation lists as PEM.
    pub revocations: Option<&'a str>,
    /// The client's certificate and key as PEM.
    pub identity: Option<(&'a str, &'a str)>,
    pub binding: Binding,
    /// `require_auth=!none`: whether the server must ask for the password.
    pub requires_password: bool,
}

impl<'a> Options<'a> {
    pub fn of(string: &'a ConnectionString) -> Result<Self> {
        string.keywords().try_for_each(check_keyword)?;
        let host = string.get("host").or(string.get("hostaddr")).unwrap_or("localhost");
        let address = string.get("hostaddr").unwrap_or(host);
        if address.starts_with(['/', '@']) {
            return Err(SqlError::unsupported("a Unix-domain socket in a connection string"));
        }
        let number = |keyword: &str, default: u16| {
            string.get(keyword).map_or(Ok(default), |text| text.parse::<u16>().map_err(|_| bad_value(keyword)))
        };
        let seconds = |count: u16| Duration::from_secs(count.into());
        let period = |keyword: &str| number(keyword, 0).map(|count| seconds(if count == 0 { 10 } else { count }));
        let keepalive =
            TcpKeepalive::new().with_time(period("keepalives_idle")?).with_interval(period("keepalives_interval")?);
        let trusts_system = string.get("sslrootcert") == Some("system");
        let roots = if trusts_system { None } else { pem(string, "sslrootcert")? };
        let certificate = pem(string, "sslcert")?;
        let key = pem(string, "sslkey")?;
        if certificate.is_some() != key.is_some() {
            return Err(invalid("\"sslcert\" and \"sslkey\" must be given together"));
        }
        Ok(Self {
            string,
            host,
            address,
            port: number("port", 5432)?,
            user: string.get("user").unwrap_or("postgres"),
            connect_timeout: Some(seconds(number("connect_timeout", 20)?)).filter(|timeout| !timeout.is_zero()),
            keepalive: (number("keepalives", 1)? != 0).then_some(keepalive),
            ssl_mode: ssl_mode(string.get("sslmode"), trusts_system, roots.is_some())?,
            roots,
            revocations: pem(string, "sslcrl")?,
            identity: certificate.zip(key),
            requires_password: match string.get("require_auth") {
                None => false,
                Some("!none") => true,
                Some(_) => {
                    return Err(SqlError::unsupported("connection option \"require_auth\" other than \"!none\""));
                }
            },
            binding: match string.get("channel_binding") {
                Some("disable") => Binding::Disable,
                Some("prefer") | None => Binding::Prefer,
                Some("require") => Binding::Require,
                Some(_) => return Err(bad_value("channel_binding")),
            },
        })
    }
}

fn check_keyword(keyword: &str) -> Result<()> {
    let is_in = |list: &str| list.split(' ').any(|known| known == keyword);
    if is_in(UNSUPPORTED) {
        return Err(SqlError::unsupported(format!("connection option \"{keyword}\"")));
    }
    if is_in(SUPPORTED) { Ok(()) } else { Err(invalid(format_args!("invalid connection option \"{keyword}\""))) }
}

fn ssl_mode(name: Option<&str>, trusts_system: bool, has_roots: bool) -> Result<SslMode> {
    let mode = match name {
        None if trusts_system => SslMode::VerifyFull,
        Some("disable") => SslMode::Disable,
        Some("allow") => SslMode::Allow,
        Some("prefer") | None => SslMode::Prefer,
        Some("require") => SslMode::Require,
        Some("verify-ca") => SslMode::VerifyCa,
        Some("verify-full") => SslMode::VerifyFull,
        Some(_) => return Err(bad_value("sslmode")),
    };
    // Any server can get a certificate from a public authority, so only the name in it proves something.
    if (trusts_system && mode != SslMode::VerifyFull) || (mode == SslMode::VerifyCa && !has_roots) {
        return Err(invalid("the system's root certificates can be used only with sslmode=verify-full"));
    }
    Ok(mode)
}

fn pem<'a>(string: &'a ConnectionString, keyword: &str) -> Result<Option<&'a str>> {
    match string.get(keyword) {
        Some(value) if !value.contains("-----BEGIN ") => {
            Err(SqlError::unsupported(format!("a file name in connection option \"{keyword}\""))
                .with_hint("Give the contents of the file, in PEM format, as the value."))
        }
        value => Ok(value),
    }
}

pub(super) fn bad_value(keyword: &str) -> SqlError {
    invalid(format_args!("invalid value for connection option \"{keyword}\""))
}
