//! Row-level security: the conditions that policies add to a statement.
//!
//! Conditions on the rows that are read become a filter under a [`Rel::Barrier`], directly above the table's scan. Conditions on the
//! rows that are written become checks. The role that counts is the one whose privileges count: inside a view, its owner.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::stored::{Condition, Definition, has_subquery};
use alluvium_catalog::{Oid, Policy, PolicyCommand as Command};
use alluvium_syntax::ast::Expr;
use alluvium_types::{DataType, Datum};

use super::Binder;
use super::names::{Clause, Item, ItemColumns, Level, Namespace, Scope};
use crate::logical::rel::{Merge, MergeAction, Precheck, Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::{PolicyCheck, RowCheck};

/// The binder's state for row-level security.
#[derive(Default)]
pub(super) struct Policies {
    /// Whether no policy applies, as in a definition or a referential action.
    pub ignored: bool,
    /// The tables whose policies are being bound, tracked to detect infinite recursion.
    expanding: Vec<Oid>,
    /// The scans in FROM that are subject to policies, by their first columns.
    scans: Vec<(ColumnId, Subject)>,
}

/// A role that the policies of a table restrict.
#[derive(Clone, Copy)]
pub(super) struct Subject {
    role: Oid,
    /// The role if it is a view's owner, or `None` for the role that runs the statement.
    owner: Option<Oid>,
}

/// Selects the USING or the WITH CHECK condition of a policy.
#[derive(Clone, Copy)]
enum Side {
    Using,
    Check,
}

impl Side {
    fn of(self, policy: &Policy) -> Option<&Definition> {
        match self {
            Self::Using => policy.using.as_ref(),
            Self::Check => policy.check.as_ref().or(policy.using.as_ref()),
        }
    }
}

/// Puts the scan of a table, wherever it is in a tree, under the conditions of its policies.
pub(super) fn restrict(rel: &mut Rel, table: ColumnId, conditions: &[Scalar]) {
    match rel {
        _ if conditions.is_empty() => {}
        Rel::Scan(scan) if scan.first == table => {
            let input = Box::new(Rel::Scan(scan.clone()).filtered(conditions.to_vec()));
            *rel = Rel::Barrier { input, precheck: Precheck::default(), is_policy: true };
        }
        other => other.for_each_input_mut(&mut |input| restrict(input, table, conditions)),
    }
}

/// Removes references to the row's key and version from a policy check, which can read only the columns. As in
/// PostgreSQL, a new row has the invalid `ctid`.
fn without_locator(check: &mut Scalar, row: &Scan, is_new: bool) -> Result<()> {
    let mut reads_locator = false;
    check.rewrite(&mut |part| {
        if is_new
            && let Scalar::Call { args, data_type: DataType::TID, .. } = part
            && matches!(args.first(), Some(Scalar::Column { id, .. }) if *id == row.key())
        {
            let value = Datum::Bytea(bytes::Bytes::from_static(&alluvium_types::INVALID_TID));
            *part = Scalar::Literal { value, data_type: DataType::TID };
        }
    });
    check.for_each_column(&mut |id| reads_locator |= id == row.key());
    if reads_locator { Err(SqlError::unsupported("a system column in a policy for this statement")) } else { Ok(()) }
}

impl Binder<'_> {
    /// Disables row-level security, for a statement that is not run or that must see all rows.
    pub fn without_policies(mut self) -> Self {
        self.policies.ignored = true;
        self
    }

    /// Returns whether [`Binder::without_policies`] applies.
    pub(super) fn ignores_policies(&self) -> bool {
        self.policies.ignored
    }

    /// Returns the role whose policies restrict a scan, if any. `owner` is the owner of the view that reads the table.
    pub(super) fn subject(&self, scan: &Scan, owner: Option<Oid>) -> Result<Option<Subject>> {
        if !scan.table.row_security.enabled || self.policies.ignored {
            return Ok(None);
        }
        let session = self.context.eval.caller()?;
        let role = owner.unwrap_or_else(|| session.current_role());
        Ok(self.context.catalog.applies_policies(role, &scan.table, session)?.then_some(Subject { role, owner }))
    }

    /// The rows of a table in FROM that the statement may see.
    pub(super) fn visible_rows(&mut self, scan: &Scan) -> Result<Rel> {
        let mut rel = Rel::Scan(scan.clone());
        if let Some(subject) = self.subject(scan, self.accesses.owner())? {
            self.policies.scans.push((scan.first, subject));
            restrict(&mut rel, scan.first, &self.policy_filter(scan, subject, &[Command::Select])?);
        }
        Ok(rel)
    }

    /// Restricts a scan whose rows are locked to those that may be updated. Returns whether it has policies.
    pub(super) fn restrict_locked(&mut self, rel: &mut Rel, scan: &Scan) -> Result<bool> {
        let Some(&(_, subject)) = self.policies.scans.iter().find(|(first, _)| *first == scan.first) else {
            return Ok(false);
        };
        restrict(rel, scan.first, &self.policy_filter(scan, subject, &[Command::Update])?);
        Ok(true)
    }

    /// Returns the policy conditions on the rows that UPDATE or DELETE finds. Call this after the statement's
    /// expressions are bound, because a statement that reads a column finds only the rows that it may select.
    pub(super) fn target_filter(&mut self, scan: &Scan, subject: Subject, command: Command) -> Result<Vec<Scalar>> {
        let commands = [command, Command::Select];
        self.policy_filter(scan, subject, &commands[..1 + usize::from(self.reads_row(scan))])
    }

    /// Adds the target's policies to a bound MERGE. The statement joins the rows that may be selected, and fails on
    /// such a row if it may not be changed. `returns` says whether the statement has RETURNING.
    pub(super) fn add_merge_policies(&mut self, merge: &mut Merge, owner: Option<Oid>, returns: bool) -> Result<()> {
        let scan = merge.target.clone();
        let Some(subject) = self.subject(&scan, owner)? else { return Ok(()) };
        let selects = self.reads_row(&scan);
        if selects {
            let conditions = self.policy_filter(&scan, subject, &[Command::Select])?;
            restrict(&mut merge.input, scan.first, &conditions);
        }
        let mut kinds = Vec::new();
        for clause in &merge.clauses {
            let needed: &[_] = match clause.action {
                MergeAction::Nothing => &[],
                MergeAction::Insert(_) => &[(PolicyCheck::Inserted, returns)],
                MergeAction::Update(_) => &[(PolicyCheck::MergeUpdate, false), (PolicyCheck::Updated, selects)],
                MergeAction::Delete => &[(PolicyCheck::MergeDelete, false)],
            };
            for &(kind, selects) in needed {
                if !kinds.contains(&kind) {
                    kinds.push(kind);
                    merge.checks.extend(self.policy_checks(&scan, subject, kind, selects)?);
                }
            }
        }
        Ok(())
    }

    /// Whether the statement reads a column of its target.
    pub(super) fn reads_row(&self, scan: &Scan) -> bool {
        self.accesses.reads_any(scan.first..=scan.key())
    }

    /// The conditions that existing rows must meet for all of these commands.
    fn policy_filter(&mut self, scan: &Scan, subject: Subject, commands: &[Command]) -> Result<Vec<Scalar>> {
        let mut filter: Vec<Scalar> = Vec::new();
        for command in commands {
            let mut conditions = self.policy_conditions(scan, subject, *command, Side::Using)?;
            // Restrictive policies come first, as in PostgreSQL.
            conditions.rotate_left(1);
            for (_, condition) in conditions {
                // A policy for all commands is tested once.
                if !filter.iter().any(|known| known.same(&condition)) {
                    filter.push(condition);
                }
            }
        }
        Ok(filter)
    }

    /// Builds the row-level security checks for rows of the given `kind`. If `selects` is set, the role must also be
    /// allowed to select the row.
    pub(super) fn policy_checks(
        &mut self,
        row: &Scan,
        subject: Subject,
        kind: PolicyCheck,
        selects: bool,
    ) -> Result<Vec<(RowCheck, Scalar)>> {
        let (command, side) = match kind {
            PolicyCheck::Inserted => (Command::Insert, Side::Check),
            PolicyCheck::Updated => (Command::Update, Side::Check),
            PolicyCheck::Conflicting | PolicyCheck::MergeUpdate => (Command::Update, Side::Using),
            PolicyCheck::MergeDelete => (Command::Delete, Side::Using),
        };
        let mut conditions = self.policy_conditions(row, subject, command, side)?;
        if selects {
            conditions.extend(self.policy_conditions(row, subject, Command::Select, Side::Using)?);
        }
        for (_, condition) in &mut conditions {
            without_locator(condition, row, matches!(side, Side::Check))?;
        }
        // NULL does not meet a policy.
        let holds = |condition| Scalar::BooleanTest { expr: Box::new(condition), value: true, negated: false };
        Ok(conditions.into_iter().map(|(name, condition)| (RowCheck::Policy(kind, name), holds(condition))).collect())
    }

    /// The disjunction of the permissive policies, then each restrictive one with its name.
    fn policy_conditions(
        &mut self,
        scan: &Scan,
        subject: Subject,
        command: Command,
        side: Side,
    ) -> Result<Vec<(Option<String>, Scalar)>> {
        let policies = self.context.catalog.policies_for(subject.role, &scan.table, command);
        let of_kind = |restrictive: bool| {
            let policies = policies.iter().filter(move |policy| policy.restrictive == restrictive);
            policies.filter_map(move |policy| Some((&policy.name, side.of(policy)?)))
        };
        let permissive = of_kind(false).rev().map(|(_, stored)| self.stored_policy(stored, scan, subject));
        let mut permissive = permissive.collect::<Result<Vec<_>>>()?;
        let admits = match permissive.len() {
            0 => return Ok(vec![(None, Scalar::bool(false))]),
            1 => permissive.remove(0),
            _ => Scalar::Or(permissive),
        };
        let mut conditions = vec![(None, admits)];
        for (name, stored) in of_kind(true) {
            conditions.push((Some(name.clone()), self.stored_policy(stored, scan, subject)?));
        }
        Ok(conditions)
    }

    /// Binds a condition of a policy. Reading the policy's own row needs no privilege. Subqueries are checked against
    /// the privileges of `subject`.
    fn stored_policy(&mut self, stored: &Definition, scan: &Scan, subject: Subject) -> Result<Scalar> {
        let Condition { expr, alias, .. } = stored.condition(&self.context.catalog)?;
        if self.policies.expanding.contains(&scan.table.oid) && has_subquery(&expr)? {
            let message = format!("infinite recursion detected in policy for relation \"{}\"", scan.table.name);
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        let ctes = std::mem::take(&mut self.ctes);
        let uses = self.uses.len();
        let caller = self.accesses.enter_definition(subject.owner);
        self.policies.expanding.push(scan.table.oid);
        let bound = self.in_definition(stored, |binder| binder.policy_expression(&expr, scan, alias, None));
        self.policies.expanding.pop();
        self.accesses.leave_view(caller);
        self.uses.truncate(uses);
        self.ctes = ctes;
        bound
    }

    /// Binds the expression of a policy over a row with this name.
    pub(super) fn policy_expression(
        &mut self,
        expr: &Expr,
        row: &Scan,
        alias: String,
        schema: Option<String>,
    ) -> Result<Scalar> {
        let item = Item::new(alias, schema, ItemColumns::Table(row.clone()), Some(row.table.oid));
        let namespace = Namespace { items: vec![item], merged: None };
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent: None, level: &level, clause: Clause::Policy };
        self.condition(expr, &scope, "POLICY")
    }
}
