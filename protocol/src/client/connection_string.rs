//! Connection strings in libpq's two forms. No error quotes a value, since it may be part of a password.

use std::collections::BTreeMap;

use alluvium_base::error::{Result, SqlError, SqlState};

/// The maximum length of a connection string, which is copied for each of its hosts. It leaves room for a bundle of certificates.
pub(super) const MAX_BYTES: usize = 512 << 10;

/// The keywords and values of a connection string. It has no `Debug` or `Display`, so that it cannot be logged by accident.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ConnectionString(BTreeMap<String, String>);

pub(super) fn invalid(reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid connection string syntax: {reason}"))
}

impl ConnectionString {
    /// Reads `key=value` pairs or a `postgres://` URL. Only the syntax is checked.
    pub fn parse(text: &str) -> Result<Self> {
        if text.len() > MAX_BYTES {
            let message = format!("connection string exceeds the limit of {MAX_BYTES} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let mut parsed = Self::default();
        match text.strip_prefix("postgres://").or_else(|| text.strip_prefix("postgresql://")) {
            Some(url) => parsed.read_url(url)?,
            None => parsed.read_pairs(text)?,
        }
        Ok(parsed)
    }

    /// Checks the keywords and their values, as a connection would.
    pub fn check(&self) -> Result<()> {
        super::hosts::wanted_sessions(self)?;
        super::hosts::split(self)?.iter().try_for_each(|single| super::options::Options::of(single).map(drop))
    }

    /// The value of a keyword.
    pub fn get(&self, keyword: &str) -> Option<&str> {
        self.0.get(keyword).map(String::as_str)
    }

    /// Replaces the value of a keyword. An empty value removes it.
    pub fn set(&mut self, keyword: &str, value: &str) {
        if value.is_empty() {
            self.0.remove(keyword);
        } else {
            self.0.insert(keyword.to_owned(), value.to_owned());
        }
    }

    /// The string as `key='value'` pairs, including its password.
    pub fn reveal(&self) -> String {
        let escaped = |value: &str| value.replace('\\', "\\\\").replace('\'', "\\'");
        self.0.iter().map(|(keyword, value)| format!("{keyword}='{}'", escaped(value))).collect::<Vec<_>>().join(" ")
    }

    pub(super) fn keywords(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    fn add(&mut self, keyword: &str, value: &str) -> Result<()> {
        if keyword.is_empty() || !keyword.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_') {
            return Err(invalid("a keyword must consist of lower-case letters and underscores"));
        }
        if value.contains('\0') {
            return Err(invalid("a value contains a zero byte"));
        }
        self.set(keyword, value);
        Ok(())
    }

    fn read_pairs(&mut self, mut text: &str) -> Result<()> {
        while !text.trim_ascii_start().is_empty() {
            let (keyword, rest) = text.split_once('=').ok_or_else(|| invalid("missing \"=\" after a keyword"))?;
            let rest = rest.trim_ascii_start();
            let is_quoted = rest.starts_with('\'');
            let mut characters = rest[usize::from(is_quoted)..].chars();
            let mut value = String::new();
            loop {
                match characters.next() {
                    None if is_quoted => return Err(invalid("unterminated quoted string")),
                    None => break,
                    Some('\\') => value.extend(characters.next()),
                    Some('\'') if is_quoted => break,
                    Some(blank) if !is_quoted && blank.is_ascii_whitespace() => break,
                    Some(other) => value.push(other),
                }
            }
            self.add(keyword.trim_ascii(), &value)?;
            text = characters.as_str();
        }
        Ok(())
    }

    fn read_url(&mut self, url: &str) -> Result<()> {
        let (credentials, rest) = url.split_once('@').filter(|(before, _)| !before.contains('/')).unwrap_or(("", url));
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (address, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (hosts, ports): (Vec<&str>, Vec<&str>) = address.split(',').map(host_and_port).unzip();
        let hosts = hosts.join(",");
        let ports = ports.join(",");
        let parts =
            [("user", user), ("password", password), ("host", &*hosts), ("port", &*ports), ("dbname", database)];
        for (keyword, value) in parts {
            self.add(keyword, &decoded(value)?)?;
        }
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            match pair.split_once('=').ok_or_else(|| invalid("missing \"=\" in a query parameter"))? {
                // JDBC's spelling, which libpq accepts.
                ("ssl", "true") => self.set("sslmode", "require"),
                (keyword, value) => self.add(keyword, &decoded(value)?)?,
            }
        }
        Ok(())
    }
}

fn host_and_port(address: &str) -> (&str, &str) {
    let (host, port) = address.rsplit_once(':').filter(|(_, port)| !port.contains(']')).unwrap_or((address, ""));
    (host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host), port)
}

fn decoded(text: &str) -> Result<std::borrow::Cow<'_, str>> {
    percent_encoding::percent_decode_str(text).decode_utf8().map_err(|_| invalid("a value is not valid UTF-8"))
}
