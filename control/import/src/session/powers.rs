//! The powers of roles: their attributes, and whether they can act as a superuser.
//!
//! A role that is ordinary at the source may have the name of a superuser at the target, as `postgres` often has. Its members would
//! become superusers.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::Result;

use super::{Mismatch, ROLES, Stops};
use crate::server::{Server, text_array};
use crate::state::Plan;
use crate::{Finding, Level};

/// The condition under which the role `r` may replicate. On RDS and Aurora, a membership replaces the attribute.
pub(crate) const REPLICATES: &str = "(rolreplication OR rolcanlogin AND NOT rolsuper AND EXISTS (
    SELECT FROM pg_roles marker WHERE marker.rolname = 'rds_replication' AND pg_has_role(r.oid, marker.oid, 'MEMBER')))";

/// Returns a FROM item with each `way` to reach a role, and the `privilege` of `pg_has_role` that tests it on this server.
fn ways(server: &Server) -> String {
    // Before version 16, every member can use SET ROLE.
    let to_set = if server.version < 16 { "MEMBER" } else { "SET" };
    format!("(VALUES ('MEMBER', 'MEMBER'), ('SET', '{to_set}'), ('USAGE', 'USAGE')) ways (way, privilege)")
}

/// The ways in which each role reaches a superuser, as pairs of the role and a privilege of `pg_has_role`.
#[derive(Default)]
pub(crate) struct Reach(BTreeSet<(String, String)>);

impl Reach {
    pub fn read(server: &mut Server) -> Result<Self> {
        let rows = server.rows(&format!(
            "SELECT DISTINCT r.rolname, way FROM pg_roles r, pg_roles s, {}
             WHERE s.rolsuper AND pg_has_role(r.oid, s.oid, privilege)",
            ways(server)
        ))?;
        rows.iter().map(|row| Ok((row.parse(0)?, row.parse(1)?))).collect::<Result<_>>().map(Self)
    }

    /// Returns the roles that reach a superuser in a way that neither `source` nor `before` has.
    fn beyond(&self, source: &Reach, before: &Reach) -> BTreeSet<String> {
        let gained = self.0.iter().filter(|way| !source.0.contains(*way) && !before.0.contains(*way));
        gained.map(|(role, _)| role.clone()).collect()
    }
}

/// Returns the roles of the source that may get any rights at the target. The user of the command has those of the importing role.
pub(crate) fn trusted_roles(source: &mut Server, plan: &Plan) -> Result<BTreeSet<String>> {
    Ok(&source.names("SELECT rolname FROM pg_roles WHERE rolsuper OR rolname = current_user")? | &plan.trusted_at_start)
}

/// Returns an error for each role that the target's open transaction has let reach a superuser, unless that role reaches one at the
/// source or is trusted. `before` was read when the transaction began.
pub(crate) fn promotions(
    source: &mut Server,
    target: &mut Server,
    before: &Reach,
    plan: &Plan,
) -> Result<Vec<Finding>> {
    let promoted = Reach::read(target)?.beyond(&Reach::read(source)?, before);
    let error = |role: &String| {
        let message = format!(
            "is a member of a role that is a superuser only at the target, and would become one; \
             revoke this at the source, or accept it with --trust-role {role}"
        );
        Finding::new(Level::Error, &format!("ROLE {role}"), &message)
    };
    Ok(promoted.difference(&trusted_roles(source, plan)?).map(error).collect())
}

/// Finds the roles that are superusers only at the target, and whose routines or views would let other roles use those rights.
pub(super) fn lent_rights(source: &mut Server, target: &mut Server, plan: &Plan) -> Result<Vec<Mismatch>> {
    let superusers = "SELECT rolname FROM pg_roles WHERE rolsuper";
    let promoted = &(&target.names(superusers)? - &source.names(superusers)?) - &plan.trusted_at_start;
    let mut objects = BTreeMap::<String, Vec<String>>::new();
    for row in source.rows(include_str!("../sql/owners_rights.sql"))? {
        let owner = row.text(0)?;
        if promoted.contains(owner) {
            objects.entry(owner.to_owned()).or_default().push(row.parse(1)?);
        }
    }
    let mut mismatches = Vec::new();
    for (owner, labels) in objects {
        let message = format!(
            "the role is a superuser only at the target, so the users of {} ({} such objects in all) could become one; \
             rename the target's role, or accept this with --trust-role {owner}",
            labels[0],
            labels.len()
        );
        mismatches.push(Mismatch { label: format!("DEFINERS of {owner}"), message, stops: Stops::Import });
    }
    Ok(mismatches)
}

/// Returns the ways in which the ordinary roles that can log in reach one of `roles`, as triples of a login, the role that it reaches
/// and a privilege of `pg_has_role`. Each role reaches itself.
fn logins_into(server: &mut Server, roles: &BTreeSet<String>) -> Result<BTreeSet<[String; 3]>> {
    let rows = server.rows(&format!(
        "SELECT r.rolname, s.rolname, way FROM pg_roles r, pg_roles s, {}
         WHERE r.rolname IN ({ROLES}) AND s.rolname::text = ANY ({}) AND NOT r.rolsuper AND pg_has_role(r.oid, s.oid, privilege)",
        ways(server),
        text_array(roles)
    ))?;
    rows.iter().map(|row| Ok([row.parse(0)?, row.parse(1)?, row.parse(2)?])).collect()
}

/// Finds the roles that get rights in the database only at the target, unless they are `trusted`.
///
/// A role that the target had before keeps its LOGIN and its memberships. It may serve another application, or be left from an aborted
/// import, after which the source has taken its rights away.
pub(super) fn surplus_roles(
    source: &mut Server,
    target: &mut Server,
    trusted: &BTreeSet<String>,
) -> Result<Vec<Mismatch>> {
    // The other comparisons report the roles that reach a superuser.
    let superusers = target.names("SELECT rolname FROM pg_roles WHERE rolsuper")?;
    let mut users = &source.names(include_str!("../sql/users.sql"))? - &superusers;
    users.retain(|role| !role.starts_with("pg_"));
    users.extend(["pg_read_all_data", "pg_write_all_data"].map(str::to_owned));
    let known = source.names("SELECT rolname FROM pg_roles")?;
    let mut gains = BTreeMap::<String, BTreeSet<String>>::new();
    for [login, role, _] in &logins_into(target, &users)? - &logins_into(source, &users)? {
        // The target's own roles may have been meant to use all of its databases.
        if !trusted.contains(&login) && (known.contains(&login) || !role.starts_with("pg_")) {
            gains.entry(login).or_default().insert(role);
        }
    }
    let mismatch = |(login, roles): (String, BTreeSet<String>)| {
        let message = format!(
            "the role can log in and use the rights of {} only at the target; revoke that membership or its LOGIN",
            Vec::from_iter(roles).join(", ")
        );
        Mismatch { label: format!("POWERS of {login}"), message, stops: Stops::Cutover }
    };
    Ok(gains.into_iter().map(mismatch).collect())
}

/// Finds the roles that an aborted move has left at the target, and that can log in and act as a superuser only there. The source
/// may have dropped or locked them since.
pub(super) fn abandoned_superusers(source: &mut Server, target: &mut Server, plan: &Plan) -> Result<Vec<Mismatch>> {
    let logins = "SELECT r.oid, r.rolname FROM pg_roles r WHERE r.rolcanlogin AND (r.rolvaliduntil IS NULL OR r.rolvaliduntil > now())
        AND EXISTS (SELECT FROM pg_roles s WHERE s.rolsuper AND pg_has_role(r.oid, s.oid, 'MEMBER'))";
    // The comparison of attributes reports the other roles that can log in at the source.
    let known =
        &source.names(&format!("SELECT rolname FROM ({logins}) logins UNION {ROLES}"))? | &plan.trusted_at_start;
    let mut mismatches = Vec::new();
    for row in target.rows(&format!("{logins} AND r.rolname <> session_user"))? {
        let role: String = row.parse(1)?;
        if plan.abandoned_roles.contains(&(row.parse(0)?, role.clone())) && !known.contains(&role) {
            let message = "an aborted move has left the role at the target, and only there can it log in and act as a superuser; \
                           drop it, or revoke its LOGIN";
            mismatches.push(Mismatch::refusal(format!("POWERS of {role}"), message.to_owned()));
        }
    }
    Ok(mismatches)
}

fn attributes(server: &mut Server) -> Result<BTreeMap<String, String>> {
    let rows = server.rows(&format!(
        "SELECT rolname, CASE WHEN rolsuper THEN 'SUPERUSER' ELSE coalesce((SELECT string_agg(word, ' ' ORDER BY word)
             FROM (VALUES (rolcreaterole, 'CREATEROLE'), (rolcreatedb, 'CREATEDB'), ({REPLICATES}, 'REPLICATION'),
                 (rolbypassrls, 'BYPASSRLS')) a (is_set, word) WHERE is_set), 'no attribute') END
         FROM pg_roles r"
    ))?;
    rows.iter().map(|row| Ok((row.parse(0)?, row.parse(1)?))).collect()
}

/// Finds those of `roles` whose powers differ at the target.
pub(super) fn compare(source: &mut Server, target: &mut Server, roles: &BTreeSet<String>) -> Result<Vec<Mismatch>> {
    let wanted = attributes(source)?;
    let present = attributes(target)?;
    let promoted = Reach::read(target)?.beyond(&Reach::read(source)?, &Reach::default());
    let mut mismatches = Vec::new();
    for role in roles {
        // A missing role is reported as one that cannot log in.
        let Some(present) = present.get(role) else { continue };
        let Some(wanted) = wanted.get(role) else {
            let message =
                "the role exists only at the target, where jobs of the source would run as it; unschedule them";
            let label = format!("POWERS of {role}");
            mismatches.push(Mismatch { label, message: message.to_owned(), stops: Stops::Cutover });
            continue;
        };
        let message = if wanted != present {
            format!("the role has {wanted} at the source, but {present} at the target; give it the same")
        } else if promoted.contains(role) {
            "the role can act as a superuser only at the target; revoke that membership".to_owned()
        } else {
            continue;
        };
        mismatches.push(Mismatch { label: format!("POWERS of {role}"), message, stops: Stops::Cutover });
    }
    Ok(mismatches)
}
