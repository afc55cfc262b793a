//! The TLS settings that libpq takes from its environment and from files. They are for commands that a user runs, and never for
//! a server, whose connection strings come from SQL.

use std::io::ErrorKind;
use std::path::PathBuf;

use alluvium_base::error::Result;

use super::ConnectionString;
use super::transport::failure;

const VARIABLES: [(&str, &str); 7] = [
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("channel_binding", "PGCHANNELBINDING"),
];

/// The keywords that name files, each with its default in `~/.postgresql`.
const FILES: [(&str, &str); 4] =
    [("sslrootcert", "root.crt"), ("sslcrl", "root.crl"), ("sslcert", "postgresql.crt"), ("sslkey", "postgresql.key")];

impl ConnectionString {
    /// Adds libpq's defaults for TLS, and replaces the names of files by their contents.
    pub fn with_local_files(mut self) -> Result<Self> {
        for (keyword, variable) in VARIABLES {
            if let (None, Ok(value)) = (self.get(keyword), std::env::var(variable)) {
                self.set(keyword, &value);
            }
        }
        let mode = self.get("sslmode").unwrap_or_default().to_owned();
        for (keyword, default) in FILES {
            let given = self.get(keyword);
            if keyword == "sslrootcert" && given == Some("system") {
                continue;
            }
            let is_used = mode != "disable" && (keyword != "sslkey" || self.get("sslcert").is_some());
            let is_needed =
                keyword == "sslkey" || (keyword == "sslrootcert" && mode.starts_with("verify") && given.is_some());
            let path =
                given.map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".postgresql").join(default)));
            let text = match path.filter(|_| is_used).map(alluvium_base::text_file::read).transpose() {
                Ok(Some(text)) if !text.contains("-----BEGIN ") => {
                    return Err(failure(format_args!("the file for {keyword} is not in PEM format")));
                }
                Ok(text) => text,
                Err(error) if !is_needed && is_absent(error.kind(), given.is_none()) => None,
                Err(error) => return Err(failure(format_args!("cannot read the file for {keyword}: {error}"))),
            };
            self.set(keyword, &text.unwrap_or_default());
        }
        Ok(self)
    }
}

/// Whether a file counts as missing. After `sudo` or `setpriv`, the home directory may be another user's.
fn is_absent(error: ErrorKind, is_default: bool) -> bool {
    matches!(error, ErrorKind::NotFound | ErrorKind::NotADirectory)
        || (is_default && error == ErrorKind::PermissionDenied)
}
