//! Data changes as stored definitions, in the body of a routine. The target is an entry like those of FROM. It always
//! has an alias, and its relation and columns have identities.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::stored::{Dependency, identity};
use alluvium_catalog::{Index, Table};
use alluvium_syntax::ast::{ConflictTarget, Dml, Expr, ExprKind, Ident, MergeAction, Pos, Select};
use alluvium_syntax::{VisitorMut, Walk};

use super::recorder::{Entry, EntryId, Recorder};
use super::rewrite::Rewrite;
use super::{Numbering, number};
use crate::binder::Binder;
use crate::binder::names::Item;

impl Numbering {
    /// Assigns node numbers to the target of a DML statement, to `excluded`, and to the `old` and `new` rows of
    /// RETURNING (see [`returned_row_number`]).
    pub(super) fn number_targets(&mut self, statement: &mut Dml) -> Result<()> {
        if let Dml::Insert(insert) = statement {
            insert.on_conflict.iter_mut().for_each(|clause| clause.pos = self.next());
        }
        if let Some((target, ..)) = statement.written_mut() {
            target.relation.name.pos = self.next();
            self.last += 2;
        }
        Ok(())
    }
}

/// Returns the node number of the `old` or `new` row of RETURNING. These two numbers follow the number of the
/// statement's target.
fn returned_row_number(target: usize, is_old: bool) -> usize {
    target + 1 + usize::from(!is_old)
}

impl Binder<'_> {
    /// Notes the constraint that the clause ON CONFLICT at `pos` names. Without an index it is the primary key.
    pub(in crate::binder) fn record_constraint(&mut self, pos: Pos, table: &Table, index: Option<&Index>) {
        let primary = table.primary_key.as_ref().map(|key| key.constraint_oid);
        let constraint = index.map(|index| index.constraint_oid).or(primary);
        if let (Some(recorder), Some(number), Some(oid)) = (&mut self.recorder, number(pos), constraint) {
            recorder.constraints.insert(number, identity::constraint(table.oid, oid));
        }
    }

    /// Notes the entry that RETURNING has for the old or the new row of `target`.
    pub(in crate::binder) fn record_returned_row(&mut self, target: &Item, is_old: bool, row: &mut Item) -> Result<()> {
        let Some(recorder) = &mut self.recorder else { return Ok(()) };
        let Some(EntryId { number, relation: Some(oid) }) = target.entry else {
            return Err(SqlError::internal("the target of a data change was not recorded"));
        };
        let number = returned_row_number(number, is_old);
        recorder.entries.insert(number, Entry::called(Ident::new(&row.alias)));
        self.record_target(Pos::new(number as u32), oid, row)
    }
}

impl Rewrite<'_> {
    /// Gives the target of a data change its stored form. Returns the dependencies that the tree does not show.
    pub(super) fn store_target(&self, statement: &mut Dml) -> Result<Vec<Dependency>> {
        let mut is_positional =
            matches!(statement, Dml::Insert(insert) if insert.columns.is_empty() && insert.source.is_some());
        if let Dml::Merge(merge) = statement {
            for clause in &mut merge.clauses {
                if let MergeAction::Insert { columns, values: Some(values), .. } = &mut clause.action {
                    is_positional |= columns.is_empty();
                    self.expand(values);
                }
            }
        }
        let Some((target, columns, returning)) = statement.written_mut() else { return Ok(Vec::new()) };
        let own = number(target.relation.name.pos);
        let entry = own.and_then(|number| self.recorder.entries.get(&number));
        let found = entry.and_then(|entry| {
            let oid = entry.source.as_ref()?.oid()?;
            Some((entry, oid, self.context.catalog.attributes(oid)?))
        });
        let (entry, oid, attributes) =
            found.ok_or_else(|| SqlError::internal("the target of a data change was not bound"))?;
        target.relation.name = identity::object(oid);
        target.alias = Some(entry.alias.clone());
        // The names are stored also where they are the usual ones, so that no relation takes them by a rename.
        let row_name = |is_old| self.recorder.entries.get(&returned_row_number(own?, is_old)).map(|row| &row.alias);
        returning.old = row_name(true).cloned().map(Box::new);
        returning.new = row_name(false).cloned().map(Box::new);
        let mut written: Vec<usize> = attributes.iter().map(|(at, ..)| *at).filter(|_| is_positional).collect();
        for column in columns {
            let found = attributes.iter().find(|(_, name, _)| *name == column.column.name);
            let (at, ..) = found.ok_or_else(|| SqlError::internal("a written column does not exist"))?;
            written.push(*at);
            column.column = identity::column(oid, *at);
        }
        let mut list = Select { targets: std::mem::take(&mut returning.targets), ..Select::default() };
        self.expand_targets(&mut list);
        returning.targets = list.targets;
        if let Dml::Insert(insert) = statement
            && let Some(clause) = &mut insert.on_conflict
        {
            match &mut clause.target {
                Some(ConflictTarget::Constraint(name)) => {
                    let stored = number(clause.pos).and_then(|number| self.recorder.constraints.get(&number));
                    name.clone_from(
                        stored.ok_or_else(|| SqlError::internal("the constraint of ON CONFLICT was not bound"))?,
                    );
                }
                Some(keys @ ConflictTarget::Keys { .. }) => keys.walk_mut(&mut Unqualified(self.recorder))?,
                None => {}
            }
        }
        Ok(written.into_iter().map(|at| Dependency::Column(oid, at)).collect())
    }
}

/// Stores the columns of a conflict target without the alias of their table, which is not known there.
struct Unqualified<'a>(&'a Recorder);

impl VisitorMut for Unqualified<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        let stored = number(expr.pos).and_then(|number| self.0.columns.get(&number));
        if let Some(ExprKind::Column(column)) = stored.map(|stored| &stored.kind)
            && let [_, name] = column.parts.as_slice()
        {
            *expr = Expr { pos: Pos::NONE, ..Expr::column(name.clone()) };
        }
        Ok(())
    }
}
