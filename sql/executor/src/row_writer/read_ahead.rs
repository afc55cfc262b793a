//! Read-ahead of writes: the unique keys that coming rows will claim.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyBatch, KeyRange};
use alluvium_catalog::stored::Definition;
use alluvium_types::{Datum, Row};

use super::RowWriter;
use crate::read_ahead::RowLoader;
use crate::table::{Entry, Exclusion, RunContext, UniqueKey};
use crate::{CompiledExpr, Context};

/// The expressions for the columns of new rows, by column position. An expression is `None` if it cannot safely be
/// evaluated early and then a second time.
pub(crate) type EarlyValues = Vec<(usize, Option<CompiledExpr>)>;

/// The rows that a statement will probably write for its input rows.
pub(crate) struct WriteForecast {
    /// The new values of an update. They read input rows that begin with a table row and its locator.
    pub(crate) update: Option<EarlyValues>,
    pub(crate) insert: Option<EarlyValues>,
    /// The unique keys of ON CONFLICT DO UPDATE, whose rows are read too.
    pub(crate) arbiters: Vec<UniqueKey>,
    /// The assignments of ON CONFLICT DO UPDATE, if they may change a key. They read the existing row and the proposed
    /// row.
    pub(crate) on_conflict: Option<EarlyValues>,
    /// The exclusion constraints of ON CONFLICT DO NOTHING, which are searched before each row is written.
    pub(crate) exclusions: Option<Arc<[Exclusion]>>,
}

/// Computes some columns of a new row from an input row. A value that is unknown or fails is NULL.
fn assign_early(values: &EarlyValues, input: &[Datum], new: &mut [Datum], cx: &Context) {
    for (column, code) in values {
        new[*column] = code.as_ref().and_then(|code| code.eval(input, cx).ok()).unwrap_or(Datum::Null);
    }
}

impl RowWriter {
    /// Whether an update of these columns may look up a key.
    pub(crate) fn update_reads_keys(&self, assigned: impl Fn(usize) -> bool) -> bool {
        let mut computed = self.access.indexes().iter().map(|index| index.index()).filter(|index| !index.is_plain());
        let deferrable = self.access.deferrable().iter().flat_map(|at| self.access.indexes()[*at].columns());
        let mut keys = self.access.unique_columns().into_iter().chain(deferrable.map(|key| key.column));
        keys.any(assigned) || computed.any(|index| index.unique)
    }

    /// Loads the pages that the checks of the rows for `inputs` will read. An error in a row is left to its write.
    pub(crate) fn load_keys(&self, forecast: &WriteForecast, inputs: &[Row], cx: &Context) -> Result<()> {
        let mut keys = KeyBatch::default();
        let mut new = Row::new();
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
            assign_early(values, input, &mut new, cx);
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
            if !exclusions.is_empty() || !forecast.arbiters.is_empty() {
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
        if forecast.arbiters.is_empty() || self.members().is_some() {
            return Ok(());
        }
        self.load_conflicts(forecast, &proposed, cx)
    }

    /// Loads the rows that ON CONFLICT DO UPDATE will find for the proposed ones, and the keys that their updates will claim.
    fn load_conflicts(&self, forecast: &WriteForecast, proposed: &[Row], cx: &Context) -> Result<()> {
        let statement = cx.statement();
        let tree = self.access.tree();
        let codec = self.access.codec();
        let peek = |tree, key: &[u8]| {
            let mut found = None;
            let mut keep = |_: &[u8], value: &[u8]| found.replace(value.to_vec()).is_some();
            statement.peek(tree, &KeyRange::point(key), &mut keep).map(|()| found)
        };
        let mut rows = KeyBatch::default();
        let mut conflicting = Vec::new();
        for row in proposed {
            for arbiter in &forecast.arbiters {
                let Ok(Some(key)) = self.unique_key_of(*arbiter, row, cx) else { continue };
                let row_key = match arbiter {
                    UniqueKey::Primary => Some(key),
                    UniqueKey::Index(position) => {
                        let index = &self.access.indexes()[*position];
                        peek(index.tree(), &key)?.and_then(|value| index.row_key(&key, &value).ok().map(<[u8]>::to_vec))
                    }
                };
                if let Some(row_key) = row_key {
                    rows.push(tree, &row_key);
                    conflicting.push(row);
                }
            }
        }
        let table = self.access.table();
        let long_columns: Vec<usize> = (0..table.columns.len()).filter(|_| table.out_of_line.is_some()).collect();
        let batch_pages = cx.exec().store.batch_pages();
        RowLoader { statement, access: &self.access, long_columns: &long_columns, batch_pages }.load_rows(&rows)?;
        let Some(values) = &forecast.on_conflict else { return Ok(()) };
        let mut keys = KeyBatch::default();
        for ((_, row_key), proposed) in rows.iter().zip(conflicting) {
            let Some(stored) = peek(tree, row_key)? else { continue };
            let mut old = Row::new();
            // This transaction may have replaced the long values of the committed row.
            let is_inline = codec.out_of_line(&stored).is_ok_and(|values| values.is_empty());
            if !is_inline || codec.decode_all(&stored, statement, &mut old).is_err() {
                continue;
            }
            // The locator is not known yet.
            let both = [&old[..], proposed, &[Datum::Null]].concat();
            let mut new = old.clone();
            assign_early(values, &both, &mut new, cx);
            if self.add_keys(Some(&old), &new, &mut keys, cx).is_err() {
                break;
            }
        }
        statement.load(&keys)
    }

    fn has_unknown_partition(&self, values: &EarlyValues) -> bool {
        let is_unknown = |column: usize| values.iter().any(|(at, code)| *at == column && code.is_none());
        self.access.table().inheritance.key.iter().flat_map(|key| &key.parts).any(|part| match part.source {
            alluvium_catalog::KeySource::Column(column) => is_unknown(column),
            _ => values.iter().any(|(_, code)| code.is_none()),
        })
    }

    /// Adds the unique keys of a new row, except those that it had before.
    fn add_keys(&self, old: Option<&[Datum]>, new: &[Datum], keys: &mut KeyBatch, cx: &Context) -> Result<()> {
        let deferrable =
            self.access.deferrable().iter().filter(|at| !self.access.indexes()[**at].index().is_exclusion());
        for unique in self.access.unique_keys().chain(deferrable.map(|at| UniqueKey::Index(*at))) {
            let Some(key) = self.unique_key_of(unique, new, cx)? else { continue };
            if old.map(|old| self.unique_key_of(unique, old, cx)).transpose()?.flatten().as_ref() != Some(&key) {
                keys.push(self.access.unique_tree(unique), &key);
            }
        }
        Ok(())
    }

    /// Returns a row's value of a unique key. Returns `None` if the row claims no key, or if computing the key would
    /// run a user-defined function.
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
