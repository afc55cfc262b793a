//! `pg_policy` and `pg_policies`.

use alluvium_base::error::Result;

use crate::PolicyCommand;
use crate::security::acl::PUBLIC_ROLE;
use crate::stored::Definition;
use crate::system::SystemContext;
use crate::system::listings::schema;
use crate::system::rows::{Rows, name_array, oid_array, row, system_views};

system_views! {
    pg_policy,
    pg_policies,
}

/// A command as `pg_policy` and `pg_policies` show it.
fn spellings(command: PolicyCommand) -> (&'static str, &'static str) {
    match command {
        PolicyCommand::All => ("*", "ALL"),
        PolicyCommand::Select => ("r", "SELECT"),
        PolicyCommand::Insert => ("a", "INSERT"),
        PolicyCommand::Update => ("w", "UPDATE"),
        PolicyCommand::Delete => ("d", "DELETE"),
    }
}

fn shown(context: &SystemContext<'_>, condition: Option<&Definition>) -> Result<Option<String>> {
    condition.map(|condition| context.deparse(|shown| shown.policy_condition(condition))).transpose()
}

fn pg_policy(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables() {
        for policy in &table.row_security.policies {
            row!(rows,
                oid: policy.oid, polname: &policy.name, polrelid: table.oid, polcmd: spellings(policy.command).0,
                polpermissive: !policy.restrictive, polroles: oid_array(policy.roles.iter().copied()),
                polqual: shown(context, policy.using.as_ref())?, polwithcheck: shown(context, policy.check.as_ref())?);
        }
    }
    Ok(())
}

fn pg_policies(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables() {
        for policy in &table.row_security.policies {
            let name = |role: &u32| if *role == PUBLIC_ROLE { "public".to_owned() } else { context.role_name(*role) };
            let mut roles: Vec<String> = policy.roles.iter().map(name).collect();
            roles.sort_unstable();
            roles.dedup();
            row!(rows,
                schemaname: schema(context, table.schema), tablename: &table.name, policyname: &policy.name,
                permissive: if policy.restrictive { "RESTRICTIVE" } else { "PERMISSIVE" }, roles: name_array(roles),
                cmd: spellings(policy.command).1, qual: shown(context, policy.using.as_ref())?,
                with_check: shown(context, policy.check.as_ref())?);
        }
    }
    Ok(())
}
