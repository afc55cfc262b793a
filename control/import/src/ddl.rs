//! The objects with which the source sends its DDL and, on the way back, executes that of the target. They are in the schema `alluvium`.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use postgres_protocol::escape::escape_literal;

use crate::failure;
use crate::server::{Server, Side};

pub(crate) fn has_schema(server: &mut Server) -> Result<bool> {
    server.exists("SELECT 1 FROM pg_namespace WHERE nspname = 'alluvium'")
}

/// Whether the source's schema belongs to a superuser. Another role could have created it since the check, to forge statements.
fn has_trusted_schema(source: &mut Server) -> Result<bool> {
    source.exists(
        "SELECT 1 FROM pg_namespace JOIN pg_roles r ON r.oid = nspowner WHERE nspname = 'alluvium' AND rolsuper",
    )
}

/// Makes the source record its DDL.
pub(crate) fn start_capturing(source: &mut Server) -> Result<()> {
    if has_trusted_schema(source)? { Ok(()) } else { source.run(include_str!("sql/capture_ddl.sql")) }
}

/// Fails unless all roles that can alter the source's tables are trusted. DDL by an untrusted role would stop reverse
/// replication. The target's roles with CREATEROLE must be named too, since they can take the name of a
/// trusted role that the target lacks.
pub(crate) fn require_trusted_owners(
    source: &mut Server,
    target: &mut Server,
    trusted: &BTreeSet<String>,
) -> Result<()> {
    let mut owners = source.names(
        "SELECT rolname FROM pg_roles r, (SELECT DISTINCT relowner FROM pg_class WHERE relpersistence <> 't') o
         WHERE NOT rolsuper AND pg_has_role(r.oid, relowner, 'USAGE')",
    )?;
    if !owners.is_empty() || !trusted.is_empty() {
        owners.extend(target.names("SELECT rolname FROM pg_roles WHERE rolcreaterole AND NOT rolsuper")?);
    }
    let options = Vec::from_iter(owners.difference(trusted).map(|role| format!("--trust-role {role}")));
    if options.is_empty() {
        return Ok(());
    }
    Err(failure(format!(
        "in reverse replication, roles that change the schema can run code as a superuser at the source; accept this with {}",
        options.join(" ")
    )))
}

/// Makes the source execute the DDL of a subscription, and no longer record any.
pub(crate) fn start_executing(source: &mut Server, subscription: &str, trusted: &BTreeSet<String>) -> Result<()> {
    if source.exists(&format!("SELECT 1 FROM pg_roles WHERE rolname = '{subscription}'"))? {
        return Ok(());
    }
    // The fence's read-only default would refuse DDL. A worker takes the settings of its owner, which needs LOGIN but no password.
    let trigger = include_str!("sql/execute_ddl.sql");
    let trusted = Vec::from_iter(trusted.iter().map(|role| escape_literal(role))).join(", ");
    source.run(&format!(
        "DROP FUNCTION alluvium.capture_ddl CASCADE; REVOKE INSERT ON alluvium.ddl FROM PUBLIC;
         {trigger}
         CREATE OR REPLACE FUNCTION alluvium.trusted_roles() RETURNS text[] RETURN ARRAY[{trusted}]::text[];
         CREATE ROLE {subscription} SUPERUSER LOGIN; ALTER ROLE {subscription} SET default_transaction_read_only = off;
         ALTER SUBSCRIPTION {subscription} OWNER TO {subscription}"
    ))
}

/// Drops the schema `alluvium`, unless another publication of the target needs it. Tables of the source get back their
/// replica identities.
pub(crate) fn remove(server: &mut Server) -> Result<()> {
    let side = server.side;
    match side {
        Side::Source if !has_trusted_schema(server)? => Ok(()),
        Side::Source => {
            let keyless =
                "SELECT oid::regclass FROM pg_class JOIN alluvium.keyless ON relid = oid WHERE relreplident = 'f'";
            for table in server.names(keyless)? {
                server.alter_busy_table(&table, &format!("ALTER TABLE ONLY {table} REPLICA IDENTITY DEFAULT"))?;
            }
            server.run("DROP SCHEMA alluvium CASCADE")
        }
        Side::Target if server.exists("SELECT 1 FROM alluvium_publications WHERE ddl")? => Ok(()),
        Side::Target => server.run("DROP TABLE IF EXISTS alluvium.ddl; DROP SCHEMA IF EXISTS alluvium"),
    }
}
