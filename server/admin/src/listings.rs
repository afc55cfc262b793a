//! The roles, databases and plans of a compute, in the form of the admin API.

use std::cmp::Reverse;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_control::console::{Database, MAX_PLANS, Plan, Role, Roles, time_text};
use alluvium_process::shell;
use alluvium_syntax::StatementText;

use super::observed::{Observed, listed_text};

/// The maximum number of roles in a response.
const MAX_ROLES: usize = 10_000;

/// The roles that are not predefined, and all databases, by name.
pub fn roles(observed: &Observed) -> Result<Roles> {
    let catalog = observed.server.catalogs.committed(POSTGRES_DATABASE_OID)?;
    let name_of = |oid: u32| catalog.role(oid).map_or_else(|| oid.to_string(), |role| role.name.clone());
    let mut all: Vec<_> = catalog.roles().filter(|role| !role.name.starts_with("pg_")).collect();
    all.sort_by(|one, other| one.name.cmp(&other.name));
    let roles = all.iter().take(MAX_ROLES).map(|role| {
        let attributes = [
            (role.login, "LOGIN"),
            (role.superuser, "SUPERUSER"),
            (role.create_db, "CREATEDB"),
            (role.create_role, "CREATEROLE"),
            (role.replication, "REPLICATION"),
            (role.bypass_rls, "BYPASSRLS"),
        ];
        // Several grantors may have granted the same role.
        let granted = std::collections::BTreeSet::from_iter(role.member_of.iter().map(|membership| membership.role));
        Role {
            name: role.name.clone(),
            attributes: attributes.iter().filter(|(has, _)| *has).map(|(_, word)| (*word).to_owned()).collect(),
            has_password: role.password.is_some(),
            member_of: granted.into_iter().map(name_of).collect(),
        }
    });
    let databases = catalog.databases().map(|database| Database {
        name: database.name.clone(),
        owner: name_of(database.owner),
        collation: database.locale.name().to_owned(),
        allows_connections: database.allow_connections,
        is_template: database.template,
    });
    let mut databases: Vec<_> = databases.collect();
    databases.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Roles { roles: roles.collect(), role_count: all.len() as u64, databases })
}

/// Returns the OIDs of those of the roles that exist.
pub fn role_oids(observed: &Observed, names: &[String]) -> Result<std::collections::BTreeMap<String, u32>> {
    let catalog = observed.server.catalogs.committed(POSTGRES_DATABASE_OID)?;
    Ok(names.iter().filter_map(|name| Some((name.clone(), catalog.role_by_name(name)?.oid))).collect())
}

/// Returns the newest plans of a statement, given by its database and text. Without a statement, returns the newest
/// plan changes of all statements, without the plan texts.
pub fn plans(computes: &[Arc<Observed>], statement: Option<&(String, String)>) -> Result<Vec<Plan>> {
    let time = |time_us: i64| time_text((time_us + shell::POSTGRES_EPOCH_US).unsigned_abs());
    let id = |id: i64| id.to_string();
    // The text may be as the application has sent it, with its literals and comments.
    let statement = statement.map(|(database, text)| (database, listed_text(&StatementText::new(text.as_str()))));
    let mut plans = Vec::new();
    for observed in computes {
        let catalog = observed.server.catalogs.committed(POSTGRES_DATABASE_OID)?;
        let database = |oid: u32| catalog.database(oid).map(|database| &database.name);
        let mut periods = observed.server.statement_plans();
        periods.retain(|period| match (&statement, database(period.database)) {
            (_, None) => false,
            (Some((wanted, text)), Some(name)) => name == *wanted && listed_text(&period.statement) == *text,
            (None, _) => period.previous_plan_id.is_some(),
        });
        periods.sort_by_key(|period| Reverse(period.first_used_us));
        plans.extend(periods.into_iter().take(MAX_PLANS).map(|period| Plan {
            node: observed.node.to_string(),
            database: database(period.database).cloned().unwrap_or_default(),
            role: catalog.role(period.role).map_or_else(|| period.role.to_string(), |role| role.name.clone()),
            statement: listed_text(&period.statement),
            query_id: id(period.statement_id),
            plan_id: id(period.plan_id),
            previous_plan_id: period.previous_plan_id.map(id),
            plan: statement.as_ref().map(|_| period.plan.to_string()),
            first_use_time: time(period.first_used_us),
            last_use_time: time(period.last_used_us),
            calls: period.calls.unsigned_abs(),
            rows: period.rows.unsigned_abs(),
            total_ms: period.total_ms,
        }));
    }
    Ok(plans)
}
