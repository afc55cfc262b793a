//! The start of a connection: the choice of TLS, the startup packet and authentication.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use bytes::{Buf, Bytes};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256};
use postgres_protocol::message::frontend;

use super::backend::{self, unexpected, violation};
use super::now;
use super::options::{Binding, Options, SslMode};
use super::transport::{self, Failed, Transport, WaitLimit, failure};
use super::{Client, ConnectionString};

/// The longest message before authentication has ended.
const MAX_STARTUP_BYTES: usize = 64 << 10;

// The codes of authentication requests.
const OK: u32 = 0;
const CLEARTEXT: u32 = 3;
const MD5: u32 = 5;
const SASL: u32 = 10;
const SASL_CONTINUE: u32 = 11;
const SASL_FINAL: u32 = 12;

impl Client {
    /// Connects and authenticates like [`Client::connect`], for a connection string with one host.
    pub(super) fn connect_to_host(
        string: &ConnectionString,
        parameters: &[(&str, &str)],
        interrupt: &Arc<Interrupt>,
    ) -> Result<Self> {
        let options = Options::of(string)?;
        let attempt = |wants_tls: bool| -> Result<Self, Failed> {
            let limit = connect_limit(&options, interrupt);
            let mut socket = transport::open(&options, &limit)?;
            if wants_tls && transport::request_tls(&mut socket, &options, &limit)? {
                return Self::start(transport::encrypt(socket, &options, &limit)?, &options, parameters, limit);
            }
            // A server that has declined TLS leaves no other kind of connection to try.
            Self::start(Box::new(socket), &options, parameters, limit)
                .map_err(|failed| Failed { allows_other_kind: failed.allows_other_kind && !wants_tls, ..failed })
        };
        let wants_tls = options.ssl_mode >= SslMode::Prefer;
        match (attempt(wants_tls), options.ssl_mode) {
            (Err(Failed { error, allows_other_kind: true }), SslMode::Allow | SslMode::Prefer) => attempt(!wants_tls)
                .map_err(|second| {
                    error.with_detail(format!("The second attempt failed too: {}.", second.error.message()))
                }),
            (outcome, _) => outcome.map_err(|failed| failed.error),
        }
    }

    /// Authenticates over a stream that is already connected. The other arguments are those of [`Client::connect`].
    pub fn over(
        stream: Box<dyn Transport>,
        string: &ConnectionString,
        parameters: &[(&str, &str)],
        interrupt: &Arc<Interrupt>,
    ) -> Result<Self> {
        let options = Options::of(string)?;
        Self::start(stream, &options, parameters, connect_limit(&options, interrupt)).map_err(|failed| failed.error)
    }

    fn start(
        stream: Box<dyn Transport>,
        options: &Options<'_>,
        parameters: &[(&str, &str)],
        limit: WaitLimit,
    ) -> Result<Self, Failed> {
        let mut client = Self::new(stream, limit, MAX_STARTUP_BYTES);
        let string = options.string;
        let database = string.get("dbname").unwrap_or(options.user);
        let mut packet = vec![("user", options.user), ("database", database), ("client_encoding", "UTF8")];
        let application = string.get("application_name").or(string.get("fallback_application_name"));
        packet.extend(application.map(|name| ("application_name", name)));
        packet.extend(string.get("options").map(|switches| ("options", switches)));
        packet.extend_from_slice(parameters);
        client.send(|out| frontend::startup_message(packet, out))?;
        client.authenticate(options).map_err(|error| {
            let allows_other_kind = client.was_refused && error.state() != SqlState::CANNOT_CONNECT_NOW;
            Failed { error, allows_other_kind }
        })?;
        loop {
            match client.receive()? {
                (b'K', _) => {}
                (b'Z', _) => break,
                (b'E', body) => return Err(backend::error(&body).into()),
                (tag, _) => return Err(unexpected(tag).into()),
            }
        }
        client.limit.deadline = None;
        client.max_bytes = alluvium_base::memory::max_value_bytes();
        Ok(client)
    }

    fn authenticate(&mut self, options: &Options<'_>) -> Result<()> {
        let (code, data) = self.authentication_request()?;
        if options.binding == Binding::Require && code != SASL {
            return Err(no_binding());
        }
        if code == OK && options.requires_password {
            let message = "password is required, but the server did not request one";
            return Err(SqlError::new(SqlState::PROHIBITED_SQL_STATEMENT_ATTEMPTED, message));
        }
        if code == OK {
            return Ok(());
        }
        if ![CLEARTEXT, MD5, SASL].contains(&code) {
            return Err(SqlError::unsupported(format!("authentication method {code} of the remote server")));
        }
        let missing = || SqlError::new(SqlState::INVALID_PASSWORD, "the remote server requires a password");
        let password = options.string.get("password").ok_or_else(missing)?.as_bytes();
        match code {
            CLEARTEXT => self.send(|out| frontend::password_message(password, out))?,
            MD5 => {
                let salt = <[u8; 4]>::try_from(&data[..]).map_err(|_| violation("invalid salt"))?;
                let hash = md5_hash(options.user.as_bytes(), password, salt);
                self.send(|out| frontend::password_message(hash.as_bytes(), out))?;
            }
            _ => self.scram(password, &data, options.binding)?,
        }
        self.authentication_step(OK).map(drop)
    }

    fn scram(&mut self, password: &[u8], mechanisms: &[u8], wanted: Binding) -> Result<()> {
        let offers = |name: &str| mechanisms.split(|byte| *byte == 0).any(|offered| offered == name.as_bytes());
        let certificate = self.stream.certificate().filter(|_| wanted != Binding::Disable);
        let (mechanism, binding) = match certificate.and_then(alluvium_base::scram::end_point) {
            Some(hash) if offers(SCRAM_SHA_256_PLUS) => {
                (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
            }
            _ if wanted == Binding::Require => return Err(no_binding()),
            _ if !offers(SCRAM_SHA_256) => {
                return Err(SqlError::unsupported("the SASL mechanism of the remote server"));
            }
            Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
            None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
        };
        let mut exchange = ScramSha256::new(password, binding);
        self.send(|out| frontend::sasl_initial_response(mechanism, exchange.message(), out))?;
        exchange.update(&self.authentication_step(SASL_CONTINUE)?).map_err(violation)?;
        self.send(|out| frontend::sasl_response(exchange.message(), out))?;
        exchange.finish(&self.authentication_step(SASL_FINAL)?).map_err(violation)
    }

    fn authentication_request(&mut self) -> Result<(u32, Bytes)> {
        match self.receive()? {
            (b'R', mut body) => Ok((body.try_get_u32().map_err(violation)?, body)),
            (b'E', body) => {
                self.was_refused = true;
                Err(backend::error(&body))
            }
            (tag, _) => Err(unexpected(tag)),
        }
    }

    fn authentication_step(&mut self, expected: u32) -> Result<Bytes> {
        let (code, data) = self.authentication_request()?;
        if code == expected {
            Ok(data)
        } else {
            Err(violation(format_args!("unexpected authentication request {code}")))
        }
    }
}

fn connect_limit(options: &Options<'_>, interrupt: &Arc<Interrupt>) -> WaitLimit {
    WaitLimit { interrupt: interrupt.clone(), deadline: options.connect_timeout.map(|timeout| now() + timeout) }
}

fn no_binding() -> SqlError {
    failure("channel binding is required, but the server does not offer it")
}
