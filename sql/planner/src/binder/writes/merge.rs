//! MERGE: the source joined with the target, and for each of its rows the first clause that applies.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::TriggerEvent;
use alluvium_catalog::relations::updatable::Write;
use alluvium_syntax::ast::{self, ColumnTarget, Expr, MergeWhen, Overriding, Pos};
use alluvium_types::{DataType, Datum};

use super::returning::{Change, Returned, ReturningTarget};
use super::write_target::WriteTarget;
use crate::binder::expressions::constant;
use crate::binder::names::{Clause, Level, Namespace, Scope};
use crate::binder::{Binder, Query};
use crate::logical::rel::{Merge, MergeAction, MergeClause, Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::{JoinKind, Recheck};

impl Binder<'_> {
    pub(crate) fn merge(&mut self, merge: &ast::Merge, parent: Option<&Scope<'_>>) -> Result<Query> {
        if merge.with.as_ref().is_some_and(|with| with.recursive) {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "WITH RECURSIVE is not supported for MERGE statement"));
        }
        let ast::WriteTarget { relation, alias, .. } = &merge.target;
        let write = write_of(merge);
        let target = self.find_target(relation, write)?;
        let visible = alias.as_ref().map_or_else(|| target.name().to_owned(), |alias| alias.name.clone());
        let first = self.columns.add_table(&target.table, &visible);
        let scan =
            Scan { table: target.table.clone(), first, alias: visible.clone(), inherit: target.inherit, sample: None };
        let mut seen = self.seen(&target, &scan, &visible, alias.is_some())?;
        self.record_target(relation.name.pos, target.oid(), &mut seen.item)?;
        let opened = self.open_target(&target, &seen, &scan, &write.privileges());
        // The owners of views need the privilege of each action, also of one that names no column.
        self.write_columns(&target, opened, write, &[]);
        let mut rows = seen.rows(&scan);
        // A row without a key counts as not matched.
        self.expand_target_view(&mut rows, &scan, Datum::Bytea(Default::default()))?;

        let (mut source, mut source_names) = self.from(std::slice::from_ref(&merge.source), parent)?;
        if source_names.items.iter().any(|item| item.alias == visible) {
            return Err(SqlError::new(
                SqlState::DUPLICATE_ALIAS,
                format!("name \"{visible}\" specified more than once"),
            )
            .with_detail("The name is used both as MERGE target table and data source."));
        }
        let by_source = merge.clauses.iter().any(|clause| clause.when == MergeWhen::NotMatchedBySource);
        let mut source_marker = None;
        if by_source {
            let id = *source_marker.insert(self.columns.add(DataType::BOOL, "present"));
            source = self.mark_absent(source, &mut source_names).mapped(vec![(id, Scalar::bool(true))]);
        }
        let target_names = Namespace { items: vec![seen.item], merged: None };
        let mut both = source_names.clone();
        both.join(target_names.clone())?;
        let level = Level::default();
        let scope = Scope { namespace: &both, parent, level: &level, clause: Clause::On };
        let on = self.conjuncts(&merge.condition, &scope, "JOIN/ON")?;
        let source_scope = Scope { namespace: &source_names, ..scope };
        let target_scope = Scope { namespace: &target_names, ..scope };
        let mut clauses = self.merge_clauses(merge, &target, &scan, opened, [&scope, &source_scope, &target_scope])?;
        if let Some(id) = source_marker {
            let lacks_source =
                |lacks: bool| Scalar::IsNull { expr: Box::new(self.columns.scalar(id)), negated: !lacks };
            for (clause, written) in clauses.iter_mut().zip(&merge.clauses) {
                let applies = lacks_source(written.when == MergeWhen::NotMatchedBySource);
                clause.condition = Some(constant::and([applies].into_iter().chain(clause.condition.take()).collect()));
            }
        }
        let action = self.columns.add(DataType::TEXT, "merge_action");
        let outer_action = self.merge_action.replace(action);
        let returning_target =
            ReturningTarget { item: both.items.len() - 1, scan: &scan, change: Change::Merge(action) };
        let returned = self.returning(&merge.returning, returning_target, &both, parent);
        self.merge_action = outer_action;
        let Returned { returning, old_first, output } = returned?;
        // Rows that match nothing matter only where something is done with them.
        let unmatched = clauses.iter().any(|clause| !clause.matched);
        let kind = match (unmatched, by_source) {
            (false, false) => JoinKind::Inner,
            (true, false) => JoinKind::Left,
            (false, true) => JoinKind::Right,
            (true, true) => JoinKind::Full,
        };
        let input = Rel::Join { kind, left: Box::new(source), right: Box::new(rows), on };
        let checks = self.checks(&scan)?;
        let returns = returning.is_some();
        let recheck = Recheck::default();
        let mut merge =
            Merge { target: scan, input, recheck, clauses, by_source, returning, old_first, action, checks };
        self.add_merge_policies(&mut merge, target.view_owner(), returns)?;
        merge.checks.extend(seen.checks);
        Ok(Query { rel: Rel::Merge(Box::new(merge)), output })
    }

    /// `MERGE_ACTION()`.
    pub(crate) fn merge_action_call(&self) -> Result<Scalar> {
        let message = "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command";
        let id = self.merge_action.ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, message))?;
        Ok(self.columns.scalar(id))
    }

    fn merge_clauses(
        &mut self,
        merge: &ast::Merge,
        target: &WriteTarget,
        scan: &Scan,
        opened: ColumnId,
        [both, source, target_alone]: [&Scope<'_>; 3],
    ) -> Result<Vec<MergeClause>> {
        for (at, clause) in merge.clauses.iter().enumerate() {
            let hides = |earlier: &ast::MergeClause| earlier.when == clause.when && earlier.condition.is_none();
            if merge.clauses[..at].iter().any(hides) {
                let message = "unreachable WHEN clause specified after unconditional WHEN clause";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        }
        let mut clauses: Vec<MergeClause> = Vec::with_capacity(merge.clauses.len());
        for clause in &merge.clauses {
            let matched = clause.when != MergeWhen::NotMatched;
            let scope = match clause.when {
                MergeWhen::Matched => both,
                MergeWhen::NotMatched => source,
                MergeWhen::NotMatchedBySource => target_alone,
            };
            let condition = match &clause.condition {
                Some(condition) => Some(self.condition(condition, &scope.in_clause(Clause::Where), "WHEN")?),
                None => None,
            };
            let action = match &clause.action {
                ast::MergeAction::Delete => MergeAction::Delete,
                ast::MergeAction::Nothing => MergeAction::Nothing,
                ast::MergeAction::Update(list) => {
                    let scope = scope.in_clause(Clause::Update);
                    let assignments = self.assignments(list, target, scan, &scope)?;
                    let assigned: Vec<usize> = assignments.iter().map(|(position, _)| *position).collect();
                    self.write_columns(target, opened, Write::Update, &assigned);
                    MergeAction::Update(assignments)
                }
                ast::MergeAction::Insert { columns, overriding, values } => {
                    self.merge_insert(columns, *overriding, values.as_deref(), target, opened, scope)?
                }
            };
            clauses.push(MergeClause { matched, condition, action });
        }
        Ok(clauses)
    }

    fn merge_insert(
        &mut self,
        listed: &[ColumnTarget],
        overriding: Option<Overriding>,
        row: Option<&[Expr]>,
        target: &WriteTarget,
        opened: ColumnId,
        scope: &Scope<'_>,
    ) -> Result<MergeAction> {
        let table = target.table.clone();
        let columns = self.insert_columns(listed, target)?;
        if columns.iter().any(|column| column.part.is_some()) {
            return Err(SqlError::unsupported("inserting a part of a column in MERGE"));
        }
        let mut given = vec![None; table.columns.len()];
        if let Some(row) = row {
            let scope = scope.in_clause(Clause::Values);
            let values = self.value_list(row, &scope)?;
            let message = match values.width {
                width if width > columns.len() => "INSERT has more expressions than target columns",
                width if !listed.is_empty() && width < columns.len() => {
                    "INSERT has more target columns than expressions"
                }
                _ => "",
            };
            if !message.is_empty() {
                let pos = row.get(columns.len()).or(row.first()).map_or(Pos::NONE, Expr::start);
                let error = SqlError::new(SqlState::SYNTAX_ERROR, message);
                return Err(self.place(error, pos));
            }
            for (value, column) in values.zip(&columns) {
                let position = column.position.ok_or_else(|| target.not_a_column(&column.name))?;
                given[position] = Some(self.inserted_value(value, &table, position, overriding, &scope)?);
            }
        }
        Ok(MergeAction::Insert(self.with_defaults(target, opened, given, overriding)?))
    }
}

/// The kinds of changes that a MERGE makes.
fn write_of(merge: &ast::Merge) -> Write {
    let mut events = [None; 3];
    for clause in &merge.clauses {
        let event = match &clause.action {
            ast::MergeAction::Insert { .. } => TriggerEvent::Insert,
            ast::MergeAction::Update(_) => TriggerEvent::Update,
            ast::MergeAction::Delete => TriggerEvent::Delete,
            ast::MergeAction::Nothing => continue,
        };
        if let Some(slot) = events.iter_mut().find(|slot| slot.is_none_or(|known| known == event)) {
            *slot = Some(event);
        }
    }
    Write::Merge(events)
}
