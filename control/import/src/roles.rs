//! The definitions that a dump lacks: roles, memberships, and the properties of the database.
//!
//! `pg_dumpall` is not used, because it would overwrite roles that the target has.

use alluvium_base::error::Result;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use postgres_protocol::password::scram_sha_256;

use crate::dump::Definition;
use crate::server::Server;
use crate::{Address, Finding, Level};

const ATTRIBUTES: &str = "concat_ws(' ', CASE WHEN rolsuper THEN 'SUPERUSER' END, CASE WHEN NOT rolinherit THEN 'NOINHERIT' END,
    CASE WHEN rolcreaterole THEN 'CREATEROLE' END, CASE WHEN rolcreatedb THEN 'CREATEDB' END, CASE WHEN rolcanlogin THEN 'LOGIN' END,
    CASE WHEN rolreplication THEN 'REPLICATION' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' END,
    'CONNECTION LIMIT ' || rolconnlimit, 'VALID UNTIL ' || quote_literal(rolvaliduntil))";

/// The definitions for the database of `target`, and warnings about the roles that will differ. `address` is that of the source.
pub(crate) fn read(
    source: &mut Server,
    target: &mut Server,
    address: &Address,
) -> Result<(Vec<Definition>, Vec<Finding>)> {
    let existing = target.names("SELECT rolname FROM pg_roles")?;
    let catalog = if source.exists("SELECT 1 WHERE has_table_privilege('pg_authid', 'SELECT')")? {
        "pg_authid"
    } else {
        "pg_roles"
    };
    let (mut definitions, mut findings) = (Vec::new(), Vec::new());
    let roles =
        format!("SELECT rolname, {ATTRIBUTES}, rolpassword, rolcanlogin FROM {catalog} WHERE rolname !~ '^pg_'");
    for row in source.rows(&roles)? {
        let name = row.text(0)?;
        let label = format!("ROLE {name}");
        if existing.contains(name) {
            findings.push(Finding::new(
                Level::Warning,
                &label,
                "exists at the target, and keeps its password and attributes there",
            ));
            continue;
        }
        let (stored, own) = (row.optional(2)?, address.get("password").filter(|_| address.get("user") == Some(name)));
        let verifier = stored.filter(|stored| stored.starts_with("SCRAM-SHA-256$")).map(str::to_owned);
        let verifier = verifier.or_else(|| own.map(|password| scram_sha_256(password.as_bytes())));
        if verifier.is_none() && row.text(3)? == "t" {
            let problem = match stored {
                None => "has no password",
                Some(stored) if stored.starts_with("md5") => "has an MD5 password",
                Some(_) => "has a password that the importing role cannot read",
            };
            findings.push(Finding::new(Level::Warning, &label, &format!("{problem}; set one at the target")));
        }
        let password = verifier.as_deref().map_or_else(|| "NULL".to_owned(), escape_literal);
        let sql = format!("CREATE ROLE {} {} PASSWORD {password}", escape_identifier(name), row.text(1)?);
        definitions.push(Definition { label, sql, ..Definition::default() });
    }
    let (database, globals) = (escape_literal(target.database()), include_str!("sql/globals.sql"));
    for row in source.rows(&format!("WITH target (name) AS (VALUES ({database})) SELECT * FROM ({globals}) globals"))? {
        if row.optional(2)?.is_none_or(|role| !existing.contains(role)) {
            definitions.push(Definition { label: row.parse(0)?, sql: row.parse(1)?, ..Definition::default() });
        }
    }
    Ok((definitions, findings))
}
