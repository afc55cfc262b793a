//! Read-ahead of a stream: after a cache miss, the pages of the changes that have already arrived are loaded together. No result
//! depends on this, and an error in a change is left to its write.

use std::collections::BTreeMap;

use alluvium_base::error::Result;
use alluvium_decoding::protocol::{Message, Value};
use alluvium_executor::load_by_unique_keys;
use alluvium_executor::table::TableAccess;
use alluvium_session::Runner;
use alluvium_types::{BaseType, Datum, Row, text};

use super::Applier;
use super::target::Target;

/// The values by which a change finds its row or, in an insertion, claims its keys.
struct Lookup<'a> {
    values: Vec<Value<'a>>,
    is_insert: bool,
}

impl Applier {
    /// To be called before a message is applied. Returns the number of changes for [`Applier::read_ahead`], if that is due.
    pub fn changes_to_read_ahead(&mut self, message: &Message<'_>) -> Option<usize> {
        let is_change = matches!(message, Message::Insert { .. } | Message::Update { .. } | Message::Delete { .. });
        if is_change && self.is_in_transaction() {
            self.window.advance(&*self.worker.session.context().server.store)
        } else {
            None
        }
    }

    /// Loads the pages of up to `wanted` changes. `coming` begins with the message that is about to be applied.
    pub fn read_ahead<'a>(&mut self, wanted: usize, coming: impl Iterator<Item = Message<'a>>) -> Result<()> {
        // A description changes the meaning of the later rows.
        let known = coming.take_while(|message| !matches!(message, Message::Relation(_)));
        let mut by_relation = BTreeMap::<u32, Vec<Lookup<'a>>>::new();
        for (relation, lookup) in known.filter_map(lookup_of).take(wanted) {
            by_relation.entry(relation).or_default().push(lookup);
        }
        self.window.cover(by_relation.values().map(Vec::len).sum());
        let runner = self.worker.runner()?;
        for (relation, lookups) in by_relation {
            if let Some(target) = self.relations.target_without_waiting(&runner, relation)? {
                // Without the rights, the change itself fails if it is applied.
                let Ok(frame) = self.worker.rights().frame(&target.table, &[], &*runner.context.catalog()?) else {
                    continue;
                };
                let _writer = runner.context.enter(frame);
                load(&runner, &target, &lookups)?;
            }
        }
        Ok(())
    }
}

fn lookup_of(message: Message<'_>) -> Option<(u32, Lookup<'_>)> {
    let (relation, values, is_insert) = match message {
        Message::Insert { relation, new } => (relation, new, true),
        Message::Update { relation, old: None, new } => (relation, new, false),
        Message::Update { relation, old: Some(old), .. } | Message::Delete { relation, old } => {
            (relation, old.values().to_vec(), false)
        }
        _ => return None,
    };
    Some((relation, Lookup { values, is_insert }))
}

fn load(runner: &Runner, target: &Target, lookups: &[Lookup<'_>]) -> Result<()> {
    let table = &target.table;
    let eval = runner.context.eval_context();
    let indexed = table.indexes.iter().filter(|index| index.is_key()).flat_map(|index| &index.columns);
    let mut unique: Vec<usize> = indexed.map(|part| part.column).collect();
    unique.extend(table.primary_key.iter().flat_map(|key| &key.columns));
    let mut rows: Vec<Row> = vec![vec![Datum::Null; table.columns.len()]; lookups.len()];
    for (field, &column) in target.positions.iter().enumerate() {
        let data_type = target.column(field).data_type.beneath();
        // The input of other user-defined types may run the constraints of a domain.
        if !unique.contains(&column) || (data_type.custom != 0 && data_type.base != BaseType::Enum) {
            continue;
        }
        for (lookup, row) in lookups.iter().zip(&mut rows) {
            if let Some(Value::Text(bytes)) = lookup.values.get(field)
                && (lookup.is_insert || target.key.contains(&field))
                && let Ok(value) = str::from_utf8(bytes)
                && !value.contains('\0')
            {
                row[column] = text::parse(value, data_type, &eval).unwrap_or(Datum::Null);
            }
        }
    }
    let access = TableAccess::new(table, &eval);
    let statement = runner.transaction.begin_statement()?;
    load_by_unique_keys(&statement, &access, &rows, &eval)?;
    statement.finish();
    Ok(())
}
