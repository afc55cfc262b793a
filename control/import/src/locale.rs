//! [`Locale`]: how a database sorts text and which characters it takes for letters, and the locale that the target of a move needs.

use alluvium_base::error::Result;
use postgres_protocol::escape::escape_literal;

use crate::server::Server;

/// The label by which `--skip` accepts a target that compares text in another way.
pub(crate) const LABEL: &str = "locale";
/// The advice for a database with the first text version.
pub(crate) const CONVERT: &str = "convert it with ALTER DATABASE … TEXT_VERSION 2";
/// The locale of the C library that sorts by bytes, and knows the letters of Unicode.
const UNICODE: &str = "C.UTF-8";

/// The locale of the current database. The catalog's columns differ between the versions of PostgreSQL.
const QUERY: &str = "SELECT datcollate, datctype, j ->> 'datlocprovider', coalesce(j ->> 'datlocale', j ->> 'daticulocale'), j ->> 'daticurules'
    FROM (SELECT datcollate, datctype, to_jsonb(d) AS j FROM pg_database d WHERE datname = current_database()) d";

#[derive(Clone, PartialEq, Eq)]
enum Provider {
    Libc,
    Builtin(String),
    Icu { locale: String, rules: Option<String> },
}

/// The locale of a database. It is displayed as options of CREATE DATABASE.
pub(crate) struct Locale {
    collate: String,
    ctype: String,
    provider: Provider,
}

/// Returns the name of a locale of the C library in one of its spellings.
fn normal(name: &str) -> String {
    name.to_ascii_lowercase().replace('-', "").replace("posix", "c")
}

fn sorts_by_bytes(name: &str) -> bool {
    matches!(normal(name).as_str(), "c" | "c.utf8")
}

/// Returns whether a database is one of Alluvium that still treats text as version 0.5.0 did.
pub(crate) fn has_first_text_version(server: &mut Server) -> Result<bool> {
    let has_function = "SELECT 1 WHERE pg_catalog.to_regproc('pg_catalog.alluvium_text_version') IS NOT NULL";
    Ok(server.is_alluvium
        && (!server.exists(has_function)? || server.exists("SELECT 1 WHERE pg_catalog.alluvium_text_version() = 1")?))
}

impl Locale {
    /// Reads the locale that a database reports.
    pub fn read(server: &mut Server) -> Result<Self> {
        let row = server.row(QUERY)?;
        let provider = match row.optional(2)? {
            Some("b") => Provider::Builtin(row.parse(3)?),
            Some("i") => Provider::Icu { locale: row.parse(3)?, rules: row.optional(4)?.map(str::to_owned) },
            _ => Provider::Libc,
        };
        Ok(Self { collate: row.parse(0)?, ctype: row.parse(1)?, provider })
    }

    /// Returns the locale under which the target answers as `source` does. If no locale does, it returns the closest one, and the
    /// difference that remains. This is the only place that knows how Alluvium's locales differ from their names.
    pub fn for_target(source: &mut Server) -> Result<(Self, Option<String>)> {
        let mut locale = Self::read(source)?;
        if !has_first_text_version(source)? {
            return Ok((locale, None));
        }
        // That version knows the letters of Unicode even under the locale C, and a server of 0.5.0 does not report it.
        if normal(&locale.ctype) == "c" {
            UNICODE.clone_into(&mut locale.ctype);
        }
        let is_linguistic = match locale.provider {
            Provider::Libc => !sorts_by_bytes(&locale.collate),
            Provider::Builtin(_) => false,
            Provider::Icu { .. } => true,
        };
        let difference = is_linguistic
            .then(|| format!("the source sorts text or jsonb in another order than PostgreSQL; {CONVERT}"));
        Ok((locale, difference))
    }

    /// Returns whether two databases of PostgreSQL compare text alike.
    pub fn answers_like(&self, other: &Self) -> bool {
        let behaviour = |locale: &Self| match &locale.provider {
            Provider::Builtin(name) if normal(name) == normal(UNICODE) => (Provider::Libc, None, normal(UNICODE)),
            Provider::Libc => {
                let order = Some(normal(&locale.collate)).filter(|name| !sorts_by_bytes(name));
                (Provider::Libc, order, normal(&locale.ctype))
            }
            provider => (provider.clone(), None, String::new()),
        };
        // Text search and pg_trgm take their letters from the C library under every provider.
        let knows_letters = |locale: &Self| normal(&locale.ctype) != "c";
        behaviour(self) == behaviour(other) && knows_letters(self) == knows_letters(other)
    }
}

impl std::fmt::Display for Locale {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "LC_COLLATE {} LC_CTYPE {}", escape_literal(&self.collate), escape_literal(&self.ctype))?;
        match &self.provider {
            Provider::Libc => Ok(()),
            Provider::Builtin(name) => {
                write!(formatter, " LOCALE_PROVIDER builtin BUILTIN_LOCALE {}", escape_literal(name))
            }
            Provider::Icu { locale, rules } => {
                write!(formatter, " LOCALE_PROVIDER icu ICU_LOCALE {}", escape_literal(locale))?;
                rules.iter().try_for_each(|rules| write!(formatter, " ICU_RULES {}", escape_literal(rules)))
            }
        }
    }
}
