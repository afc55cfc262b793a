//! INSERT, UPDATE and DELETE as stored definitions, in the body of a routine. The target is an entry like those of FROM. It always
//! has an alias, and its relation and columns have identities.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::stored::{Dependency, identity};
use alluvium_syntax::ast::{ConflictTarget, Dml, Expr, Ident, Pos, Select};

use super::recorder::unstorable;
use super::rewrite::Rewrite;
use super::{Numbering, number};

impl Numbering {
    /// Numbers the target of a data change, and the row `excluded`.
    pub(super) fn number_targets(&mut self, statement: &mut Dml) -> Result<()> {
        match statement {
            Dml::Merge(_) => return Err(unstorable("MERGE")),
            Dml::Insert(insert) => insert.on_conflict.iter_mut().for_each(|clause| clause.pos = self.next()),
            _ => {}
        }
        if let Some((target, ..)) = statement.written_mut() {
            target.relation.name.pos = self.next();
        }
        Ok(())
    }
}

impl Rewrite<'_> {
    /// Gives the target of a data change its stored form. Returns the dependencies that the tree does not show.
    pub(super) fn store_target(&self, statement: &mut Dml) -> Result<Vec<Dependency>> {
        let is_positional =
            matches!(statement, Dml::Insert(insert) if insert.columns.is_empty() && insert.source.is_some());
        let Some((target, columns, returning)) = statement.written_mut() else { return Ok(Vec::new()) };
        let entry = number(target.relation.name.pos).and_then(|number| self.recorder.entries.get(&number));
        let found = entry.and_then(|entry| {
            Some((entry, self.context.catalog.table(identity::relation_of(entry.source.as_ref()?)?)?))
        });
        let (entry, table) = found.ok_or_else(|| SqlError::internal("the target of a data change was not bound"))?;
        target.relation.name = identity::relation(table.oid);
        target.alias = Some(Ident::new(&entry.alias));
        let mut written: Vec<usize> = table.live_columns().map(|(at, _)| at).filter(|_| is_positional).collect();
        let mut identify = |name: &Ident| {
            let at = table.column(&name.name).ok_or_else(|| SqlError::internal("a written column does not exist"))?;
            written.push(at);
            Ok::<_, SqlError>(identity::column(table.oid, at))
        };
        for column in columns {
            column.column = identify(&column.column)?;
        }
        let mut list = Select { targets: std::mem::take(&mut returning.targets), ..Select::default() };
        self.expand_targets(&mut list);
        returning.targets = list.targets;
        if let Dml::Insert(insert) = statement
            && let Some(ConflictTarget::Keys { keys, predicate }) =
                insert.on_conflict.as_mut().and_then(|it| it.target.as_mut())
        {
            for key in keys {
                let name = key.expr.as_name().filter(|_| predicate.is_none());
                let name = name.ok_or_else(|| unstorable("ON CONFLICT with an expression or a condition"))?;
                key.expr = Expr { pos: Pos::NONE, ..Expr::column(identify(name)?) };
            }
        }
        Ok(written.into_iter().map(|at| Dependency::Column(table.oid, at)).collect())
    }
}
