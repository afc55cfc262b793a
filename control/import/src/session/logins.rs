//! Whether the roles of the source can log in at the target.

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use super::{Mismatch, Stops};
use crate::Context;
use crate::server::Server;

/// Each role of the target with the reason why it cannot log in, or NULL.
///
/// The addresses of the application are unknown, so a rule counts whatever its address is. Without a file of rules, Alluvium asks all
/// clients for their password or none, and this session shows which.
const OBSTACLES: &str = "WITH methods (role, method) AS (
        SELECT r.oid, auth_method FROM pg_authid r, pg_hba_file_rules
        WHERE type <> 'local' AND (database && ARRAY['all', {database}, 'samerole'] OR 'sameuser' = ANY (database) AND rolname = {database})
            AND EXISTS (SELECT FROM unnest(user_name) name WHERE name IN ('all', rolname::text) OR name ~ '^/'
                OR EXISTS (SELECT FROM pg_roles g WHERE '+' || g.rolname = name AND pg_has_role(r.oid, g.oid, 'MEMBER')))
        UNION ALL SELECT oid, {default_method} FROM pg_authid WHERE NOT EXISTS (SELECT FROM pg_hba_file_rules))
    SELECT rolname, CASE
        WHEN NOT rolcanlogin THEN 'lacks LOGIN'
        WHEN NOT has_database_privilege(oid, current_database(), 'CONNECT') THEN 'lacks CONNECT on the database'
        WHEN oid NOT IN (SELECT role FROM methods WHERE method <> 'reject') THEN 'matches no access rule'
        WHEN oid IN (SELECT role FROM methods WHERE method NOT IN ('reject', 'scram-sha-256', 'md5', 'password')) THEN NULL
        WHEN rolpassword IS NULL THEN 'has no password'
        WHEN rolvaliduntil < now() THEN 'has an expired password'
        WHEN rolpassword ~ '^md5' AND oid NOT IN (SELECT role FROM methods WHERE method IN ('md5', 'password'))
            THEN 'has an MD5 hash, but no access rule with the method md5' END
    FROM pg_authid";

/// Finds those of `roles` that cannot log in at the target. The cutover refuses this for the roles that have been seen `connected`.
pub(super) fn compare(
    context: &Context,
    source: &mut Server,
    target: &mut Server,
    roles: &BTreeSet<String>,
    connected: &BTreeSet<String>,
) -> Result<Vec<Mismatch>> {
    let default_method = if target.is_alluvium {
        "CASE WHEN system_user IS NULL THEN 'trust' ELSE 'scram-sha-256' END"
    } else {
        "'reject'"
    };
    let database = postgres_protocol::escape::escape_literal(context.target.database());
    let rows = target.rows(&OBSTACLES.replace("{default_method}", default_method).replace("{database}", &database))?;
    let by_token = source.names(
        "SELECT r.rolname FROM pg_roles r, pg_roles iam WHERE iam.rolname = 'rds_iam' AND pg_has_role(r.oid, iam.oid, 'MEMBER')",
    )?;
    let mut mismatches = Vec::new();
    for role in roles {
        let is_connected = connected.contains(role);
        let obstacle = match rows.iter().find(|row| row.text(0).is_ok_and(|name| name == role)) {
            None => Some("does not exist"),
            Some(row) => row.optional(1)?,
        };
        // Only the importing role's password is known. A role of the target with the same name may have another one.
        let known_password = context.source.get("password").filter(|_| context.source.role() == role && is_connected);
        let is_refused = obstacle.is_none() && known_password.is_some_and(|known| target.refuses_password(role, known));
        let Some(obstacle) = obstacle.or(is_refused.then_some("has another password")) else { continue };
        let usage = if is_connected { "has been connected to the source, but " } else { "" };
        let token = if by_token.contains(role) { ", where the tokens of rds_iam do not work" } else { "" };
        mismatches.push(Mismatch {
            label: format!("LOGIN of {role}"),
            message: format!("the role {usage}{obstacle} at the target{token}; let it log in there"),
            stops: if is_connected { Stops::Cutover } else { Stops::Nothing },
        });
    }
    Ok(mismatches)
}
