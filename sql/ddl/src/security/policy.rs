//! CREATE, ALTER and DROP POLICY, and the switches of row-level security.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::security::acl::PUBLIC_ROLE;
use alluvium_catalog::{Oid, Policy, PolicyCommand, Table, class};
use alluvium_syntax::ast::{
    self, AlterObject, AlterPolicy, CreatePolicy, ObjectAction, PolicyClauses, RoleSpec, TableSwitch,
};

use crate::drop::Target;
use crate::transaction::{DdlTransaction, QualifiedName, qualified};

/// CREATE POLICY.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreatePolicy) -> Result<()> {
    let command = match statement.command {
        ast::PolicyCommand::All => PolicyCommand::All,
        ast::PolicyCommand::Select => PolicyCommand::Select,
        ast::PolicyCommand::Insert => PolicyCommand::Insert,
        ast::PolicyCommand::Update => PolicyCommand::Update,
        ast::PolicyCommand::Delete => PolicyCommand::Delete,
    };
    require_fitting(command, &statement.clauses, "WITH CHECK cannot be applied to SELECT or DELETE")?;
    let table = work.lock_table(&qualified(&statement.table, work)?, TableLockMode::AccessExclusive)?;
    let mut policy = Policy {
        oid: work.allocate_oid_in(table.oid)?,
        name: statement.name.name.clone(),
        command,
        restrictive: statement.restrictive,
        roles: vec![PUBLIC_ROLE],
        using: None,
        check: None,
    };
    apply_clauses(work, &table, &mut policy, &statement.clauses)?;
    put(work, &table, policy)
}

/// ALTER POLICY with roles or conditions.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterPolicy) -> Result<()> {
    let table = work.lock_table(&qualified(&statement.table, work)?, TableLockMode::AccessExclusive)?;
    let mut policy = find(&table, &statement.name.name)?.clone();
    require_fitting(policy.command, &statement.clauses, "only USING expression allowed for SELECT, DELETE")?;
    apply_clauses(work, &table, &mut policy, &statement.clauses)?;
    put(work, &table, policy)
}

/// ALTER POLICY … RENAME TO.
pub(crate) fn rename(work: &mut DdlTransaction<'_>, statement: &AlterObject) -> Result<()> {
    let ObjectAction::Rename(to) = &statement.action else {
        return Err(SqlError::unsupported("this form of ALTER POLICY"));
    };
    let (name, relation) = crate::name_on_relation(&statement.object, work)?;
    let table = work.lock_table(&relation, TableLockMode::AccessExclusive)?;
    if find(&table, &to.name).is_ok() {
        return Err(duplicate(&table, &to.name));
    }
    put(work, &table, Policy { name: to.name.clone(), ..find(&table, name)?.clone() })
}

/// ENABLE, DISABLE, FORCE and NO FORCE ROW LEVEL SECURITY.
pub(crate) fn switch(work: &mut DdlTransaction<'_>, relation: &QualifiedName, switch: TableSwitch) -> Result<()> {
    let mut table = Table::clone(&*work.lock_table(relation, TableLockMode::AccessExclusive)?);
    let security = &mut table.row_security;
    match switch {
        TableSwitch::EnableRowSecurity => security.enabled = true,
        TableSwitch::DisableRowSecurity => security.enabled = false,
        _ => security.forced = switch == TableSwitch::ForceRowSecurity,
    }
    work.put_table(table)
}

/// The policy that a DROP names, with its table locked.
pub(crate) fn find_root(
    work: &mut DdlTransaction<'_>,
    object: &ast::ObjectAddress,
    if_exists: bool,
) -> Result<Option<Target>> {
    let (name, relation) = crate::name_on_relation(object, work)?;
    if if_exists {
        let found = work.find(&relation)?;
        let table = found.as_ref().and_then(|found| work.catalog.table(found.oid()));
        if table.is_none_or(|table| find(table, name).is_err()) {
            work.skip_part("policy", name, &relation, found.is_some());
            return Ok(None);
        }
    }
    if let Some(found) = work.find(&relation)? {
        work.require_owner(found.owner(), "relation", found.name())?;
    }
    let table = work.lock_table(&relation, TableLockMode::AccessExclusive)?;
    Ok(Some(Target::Policy(table.oid, find(&table, name)?.oid)))
}

/// A policy by name, or 42704.
pub(crate) fn find<'a>(table: &'a Table, name: &str) -> Result<&'a Policy> {
    table.row_security.policies.iter().find(|policy| policy.name == name).ok_or_else(|| {
        let message = format!("policy \"{name}\" for table \"{}\" does not exist", table.name);
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

fn duplicate(table: &Table, name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("policy \"{name}\" for table \"{}\" already exists", table.name))
}

/// Fails with 42601 if a policy has a USING or WITH CHECK clause that does not apply to its command. `no_check` is the
/// message for WITH CHECK.
fn require_fitting(command: PolicyCommand, clauses: &PolicyClauses, no_check: &str) -> Result<()> {
    let message = match command {
        PolicyCommand::Select | PolicyCommand::Delete if clauses.check.is_some() => no_check,
        PolicyCommand::Insert if clauses.using.is_some() => "only WITH CHECK expression allowed for INSERT",
        _ => return Ok(()),
    };
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
}

fn apply_clauses(
    work: &mut DdlTransaction<'_>,
    table: &Arc<Table>,
    policy: &mut Policy,
    clauses: &PolicyClauses,
) -> Result<()> {
    if clauses.roles.contains(&RoleSpec::Public) {
        if clauses.roles.len() > 1 {
            let error = SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "ignoring specified roles other than PUBLIC");
            let error = error.with_hint("All roles are members of the PUBLIC role.");
            work.context.notices.lock().push(crate::Notice { warning: true, error });
        }
        policy.roles = vec![PUBLIC_ROLE];
    } else if !clauses.roles.is_empty() {
        policy.roles = clauses.roles.iter().map(|role| Ok(work.role(role)?.oid)).collect::<Result<_>>()?;
    }
    for (written, stored) in [(&clauses.using, &mut policy.using), (&clauses.check, &mut policy.check)] {
        if let Some(expr) = written {
            *stored = Some(work.define(|definer, context| definer.policy(expr, table, context))?);
        }
    }
    Ok(())
}

/// Adds a policy to a table, or replaces the one with its OID.
fn put(work: &mut DdlTransaction<'_>, table: &Table, policy: Policy) -> Result<()> {
    if find(table, &policy.name).is_ok_and(|other| other.oid != policy.oid) {
        return Err(duplicate(table, &policy.name));
    }
    let mut table = table.clone();
    let policies = &mut table.row_security.policies;
    policies.retain(|known| known.oid != policy.oid);
    policies.insert(policies.partition_point(|known| known.name < policy.name), policy);
    work.put_table(table)
}

impl DdlTransaction<'_> {
    /// Removes a policy from a locked table.
    pub(crate) fn drop_policy(&mut self, table: Oid, policy: Oid) -> Result<()> {
        let Some(table) = self.catalog.table(table) else { return Ok(()) };
        let mut table = Table::clone(table);
        table.row_security.policies.retain(|known| known.oid != policy);
        self.delete_comments(class::POLICY, policy)?;
        self.put_table(table)
    }

    /// Describes a policy for messages, as in `policy p on table t`.
    pub(crate) fn describe_policy(&self, table: Oid, policy: Oid) -> String {
        let policies = self.catalog.table(table).into_iter().flat_map(|table| &table.row_security.policies);
        let name = policies.into_iter().find(|known| known.oid == policy).map_or("", |policy| &policy.name);
        format!("policy {name} on table {}", self.shown_name(table))
    }

    /// DROP OWNED: removes roles from all policies, and drops those that are left with none.
    pub(crate) fn remove_from_policies(&mut self, roles: &[Oid]) -> Result<()> {
        let names_one = |policy: &Policy| policy.roles.iter().any(|role| roles.contains(role));
        let tables = self.catalog.tables().filter(|table| table.row_security.policies.iter().any(names_one));
        for oid in tables.map(|table| table.oid).collect::<Vec<_>>() {
            self.lock(oid, TableLockMode::AccessExclusive)?;
            self.refresh()?;
            let Some(mut table) = self.catalog.table(oid).map(|table| Table::clone(table)) else { continue };
            let policies = &mut table.row_security.policies;
            policies.iter_mut().for_each(|policy| policy.roles.retain(|role| !roles.contains(role)));
            for policy in policies.extract_if(.., |policy| policy.roles.is_empty()) {
                self.delete_comments(class::POLICY, policy.oid)?;
            }
            self.put_table(table)?;
        }
        Ok(())
    }

    /// Sends the notice of DROP … IF EXISTS for a missing object that belongs to a relation, such as a policy.
    pub(crate) fn skip_part(&self, kind: &str, name: &str, relation: &QualifiedName, relation_exists: bool) {
        let missing = match &relation.schema {
            _ if relation_exists => format!("{kind} \"{name}\" for relation \"{relation}\""),
            Some(schema) if self.catalog.schema_oid(schema).is_none() => format!("schema \"{schema}\""),
            _ => format!("relation \"{relation}\""),
        };
        self.notice(SqlState::SUCCESSFUL_COMPLETION, format!("{missing} does not exist, skipping"));
    }
}
