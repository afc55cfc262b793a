//! Read-ahead of writes: the unique keys that coming rows will claim, and the keys that they will refer to.

use std::sync::Arc;

use super::RowWriter;
use crate::catalog::stored::Definition;
use crate::error::Result;
use crate::executor::{CompiledExpr, Context};
use crate::store::{KeyBatch, KeyRange};
use crate::table::{Entry, Exclusion, RunContext, UniqueKey};
use crate::types::{Datum, Row};

/// Values of new rows by column position, as far as they can be computed early and a second time: `None` where they cannot.
pub(crate) type EarlyValues = Vec<(usize, Option<CompiledExpr>)>;

/// The rows that a statement will probably write for its input rows.
pub(crate) struct WriteForecast {
    /// For input rows that begin with a row of the table, and its locator.
    pub(crate) update: Option<EarlyValues>,
    pub(crate) insert: Option<EarlyValues>,
    /// The unique keys of ON CONFLICT DO UPDATE, whose rows are read too.
    pub(crate) arbiters: Vec<UniqueKey>,
    /// The exclusion constraints of ON CONFLICT DO NOTHING, which are searched before each row is written.
    pub(crate) exclusions: Option<Arc<[Exclusion]>>,
}

impl RowWriter {
    /// Whether an update of these columns may look up a key.
    pub(in crate::executor) fn update_reads_keys(&self, assigned: impl Fn(usize) -> bool) -> bool {
        let mut computed = self.access.indexes().iter().map(|index| index.index()).filter(|index| !index.is_plain());
        let referring = self.references.iter().flat_map(|reference| reference.constraint().columns.iter().copied());
        let deferrable = self.access.deferrable().iter().flat_map(|at| self.access.indexes()[*at].columns());
        let keys = self.access.unique_columns().into_iter().chain(deferrable.map(|key| key.column));
        keys.chain(referring).any(assigned) || computed.any(|index| index.unique)
    }

    /// Loads the pages that the checks of the rows for `inputs` will read. An error in a row is left to its write.
    pub(in crate::executor) fn load_keys(&self, forecast: &WriteForecast, inputs: &[Row], cx: &Context) -> Result<()> {
        let (mut keys, mut new) = (KeyBatch::default(), Row::new());
        let width = self.access.table().columns.len();
        let exclusions = forecast.exclusions.as_deref().unwrap_or_default();
        let mut proposed = Vec::new();
        for input in inputs {
            let (old, values) = match (&forecast.update, &forecast.insert) {
                (Some(update), _) if !input[width].is_null() => (Some(&input[..width]), update),
                (_, Some(insert)) => (None, insert),
                _ => continue,
            };
            new.clear();
            new.extend_from_slice(old.unwrap_or_default());
            new.resize(width, Datum::Null);
            for (column, code) in values {
                new[*column] = code.as_ref().and_then(|code| code.eval(input, cx).ok()).unwrap_or(Datum::Null);
            }
            let added = match self.members().filter(|_| old.is_none()) {
                // A row with an unknown partition key must not lock a partition that the statement does not write.
                Some(_) if self.has_unknown_partition(values) => break,
                Some(members) => members
                    .route(&new, cx)
                    .and_then(|member| member.writer.add_keys(None, &member.import(&new), &mut keys, cx)),
                None => self.add_keys(old, &new, &mut keys, cx),
            };
            if added.is_err() {
                break;
            }
            if !exclusions.is_empty() {
                proposed.push(new.clone());
            }
        }
        cx.statement().load(&keys)?;
        let context = RunContext {
            statement: cx.statement(),
            table: self.access.table(),
            work_mem_bytes: cx.exec().work_mem_bytes,
            spill_space: cx.spill_space(),
            eval: cx.eval(),
            on_entry: &|| cx.poll(),
        };
        for exclusion in exclusions {
            exclusion.load_proposed(&context, &proposed, cx.exec().store.batch_pages())?;
        }
        let is_arbiter = |tree| {
            let mut indexes = forecast.arbiters.iter().filter(|key| **key != UniqueKey::Primary);
            indexes.any(|key| self.access.unique_tree(*key) == tree)
        };
        let mut rows = KeyBatch::default();
        for (tree, key) in keys.iter().filter(|(tree, _)| is_arbiter(*tree)) {
            cx.statement().peek(tree, &KeyRange::point(key), &mut |_, row_key| {
                rows.push(self.access.tree(), row_key);
                false
            })?;
        }
        cx.statement().load(&rows)
    }

    fn has_unknown_partition(&self, values: &EarlyValues) -> bool {
        let is_unknown = |column: usize| values.iter().any(|(at, code)| *at == column && code.is_none());
        self.access.table().inheritance.key.iter().flat_map(|key| &key.parts).any(|part| match part.source {
            crate::catalog::KeySource::Column(column) => is_unknown(column),
            _ => values.iter().any(|(_, code)| code.is_none()),
        })
    }

    /// Adds the unique and the referenced keys of a new row, except those that it had before.
    fn add_keys(&self, old: Option<&[Datum]>, new: &[Datum], keys: &mut KeyBatch, cx: &Context) -> Result<()> {
        let deferrable =
            self.access.deferrable().iter().filter(|at| !self.access.indexes()[**at].index().is_exclusion());
        for unique in self.access.unique_keys().chain(deferrable.map(|at| UniqueKey::Index(*at))) {
            let Some(key) = self.unique_key_of(unique, new, cx)? else { continue };
            if old.map(|old| self.unique_key_of(unique, old, cx)).transpose()?.flatten().as_ref() != Some(&key) {
                keys.push(self.access.unique_tree(unique), &key);
            }
        }
        for reference in &self.references {
            let wanted = reference.wanted(new, cx.eval())?;
            if old.map(|old| reference.wanted(old, cx.eval())).transpose()?.as_ref() != Some(&wanted) {
                cx.add_referenced_key(reference, &wanted, new, keys)?;
            }
        }
        Ok(())
    }

    /// `None` if the row claims no key, or if computing it would run a user-defined function.
    fn unique_key_of(&self, unique: UniqueKey, row: &[Datum], cx: &Context) -> Result<Option<Vec<u8>>> {
        let mut key = Vec::new();
        let is_claimed = match unique {
            UniqueKey::Primary => self.access.primary_key(row, &mut key)?,
            UniqueKey::Index(position) => {
                let index = &self.access.indexes()[position];
                let claims = if index.index().is_checked_later() { Entry::Shared } else { Entry::Exclusive };
                !index.index().definitions().any(Definition::calls_routines)
                    && index.entry_key(cx.eval(), row, &[], &mut key)? == claims
            }
        };
        Ok(is_claimed.then_some(key))
    }
}
