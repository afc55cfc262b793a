//! `pgoutput`: the binary messages of PostgreSQL's own logical replication. Transactions are always sent whole, which every version
//! of the protocol allows.

mod relations;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory;
use alluvium_catalog::ReplicaIdentity;
use alluvium_catalog::changes::{self, Change, Description, Route, RowAction, RowChange};
use alluvium_types::functions::EvalContext;
use alluvium_types::text::encoding::Encoding;

use self::relations::Relations;
use super::{Context, Plugin, PluginOption, Requested, require_distinct};
use crate::protocol::{Message, OldRow, Tuple, Value};

const NEWEST_PROTOCOL: u32 = 4;

#[derive(Default)]
pub(super) struct Pgoutput {
    publications: Vec<Requested>,
    is_binary: bool,
    sends_messages: bool,
    is_only_local: bool,
    /// Whether Begin has been sent. It waits for the first change, so that a transaction without any is left out.
    has_begun: bool,
    relations: Relations,
}

impl Pgoutput {
    pub fn new(options: &[PluginOption]) -> Result<Self> {
        require_distinct(options)?;
        let mut plugin = Self::default();
        let mut version = 0;
        let mut least_version = 1;
        for option in options {
            let is = |word: &str| option.text().eq_ignore_ascii_case(word);
            match option.name.as_str() {
                "proto_version" => version = option.number()?,
                "publication_names" => {
                    let invalid = || SqlError::new(SqlState::INVALID_NAME, "invalid publication_names syntax");
                    let names = alluvium_types::text::split_identifiers(option.text(), ',').ok_or_else(invalid)?;
                    plugin.publications = names.into_iter().map(|name| Requested { name, oid: None }).collect();
                }
                "binary" => plugin.is_binary = option.flag()?,
                "messages" => plugin.sends_messages = option.flag()?,
                "streaming" if is("parallel") => least_version = 4,
                "streaming" => least_version = 1 + u32::from(option.flag()?),
                "two_phase" => option.require_off()?,
                "origin" if is("none") || is("any") => plugin.is_only_local = is("none"),
                "origin" => return Err(option.invalid()),
                _ => return Err(option.unknown()),
            }
        }
        if !(least_version..=NEWEST_PROTOCOL).contains(&version) {
            let message = format!(
                "client sent proto_version={version} but its options need {least_version} to {NEWEST_PROTOCOL}"
            );
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if plugin.publications.is_empty() {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "publication_names parameter missing"));
        }
        Ok(plugin)
    }

    fn send_begin(&mut self, context: &mut Context<'_>) -> Result<()> {
        let commit = context.commit;
        if !commit.is_transactional || std::mem::replace(&mut self.has_begun, true) {
            return Ok(());
        }
        let begin = Message::Begin { commit_lsn: commit.commit_lsn(), time_us: commit.time_us, xid: commit.xid };
        let Some(origin) = &commit.origin else { return context.write(&encoded(context.eval.encoding, &begin)) };
        context.prepare(&encoded(context.eval.encoding, &begin))?;
        context.write(&encoded(context.eval.encoding, &Message::Origin { commit_lsn: origin.lsn, name: &origin.name }))
    }

    fn row(&mut self, change: &RowChange, context: &mut Context<'_>) -> Result<()> {
        let Some(table) = self.relations.find(&change.description, &self.publications, context.eval.encoding)? else {
            return Ok(());
        };
        let Some(action) = table.route.action(change) else { return Ok(()) };
        let target = change.description.at_level(table.route.level);
        let format = RowFormat { change, route: &table.route, is_binary: self.is_binary, eval: context.eval };
        let mut old_bytes = Vec::new();
        let mut new_bytes = Vec::new();
        let old = match &change.old {
            Some(old) if action != RowAction::Insert => {
                let values = format.tuple(old, None, &mut old_bytes)?;
                Some(if target.identity == ReplicaIdentity::Full { OldRow::Full(values) } else { OldRow::Key(values) })
            }
            _ => None,
        };
        let relation = target.oid;
        let message = match (action, old, &change.new) {
            (RowAction::Insert, _, Some(new)) => {
                Message::Insert { relation, new: format.tuple(new, change.old.as_deref(), &mut new_bytes)? }
            }
            (RowAction::Update, old, Some(new)) => {
                Message::Update { relation, old, new: format.tuple(new, None, &mut new_bytes)? }
            }
            (RowAction::Delete, Some(old), _) => Message::Delete { relation, old },
            // As in PostgreSQL: without a replica identity, no message can name the row.
            (RowAction::Delete, None, _) => return Ok(()),
            (_, _, None) => return Err(SqlError::internal("a change lacks its new row")),
        };
        self.send_begin(context)?;
        self.relations.announce(&table, context)?;
        context.write(&encoded(context.eval.encoding, &message))
    }

    /// Sends the definitions of the published tables in a TRUNCATE, and returns their OIDs.
    fn truncated(&mut self, tables: &[Arc<Description>], context: &mut Context<'_>) -> Result<Vec<u32>> {
        let mut relations = Vec::new();
        for description in tables {
            if let Some(table) = self.relations.find(description, &self.publications, context.eval.encoding)?
                && table.route.truncates()
            {
                self.send_begin(context)?;
                self.relations.announce(&table, context)?;
                relations.push(description.table.oid);
            }
        }
        Ok(relations)
    }
}

fn encoded(encoding: Encoding, message: &Message<'_>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    message.encode_in(encoding, &mut bytes);
    bytes
}

/// The conversion of a change's rows to tuples.
struct RowFormat<'a> {
    change: &'a RowChange,
    route: &'a Route,
    is_binary: bool,
    eval: &'a EvalContext,
}

impl RowFormat<'_> {
    /// The published values of a row, written to the empty `bytes`. Unchanged ones are taken from `earlier`, if it has them.
    fn tuple<'b>(
        &self,
        row: &[changes::Value],
        earlier: Option<&[changes::Value]>,
        bytes: &'b mut Vec<u8>,
    ) -> Result<Tuple<'b>> {
        let mut parts = Vec::with_capacity(self.route.columns.len());
        let mut text = String::new();
        for &(_, at) in &self.route.columns {
            let value = match (&row[at], earlier.map(|earlier| &earlier[at])) {
                (changes::Value::Unchanged, Some(known @ changes::Value::Datum(_))) => known,
                (value, _) => value,
            };
            let column = &self.change.description.table.columns[at];
            let start = bytes.len();
            match value {
                changes::Value::Datum(datum) if self.is_binary => {
                    column.binary(datum, self.eval, bytes)?;
                }
                changes::Value::Datum(datum) => {
                    text.clear();
                    column.text(datum, self.eval, &mut text)?;
                    let converted = self.eval.encoding.encode(&text)?;
                    let _reserved = memory::grow(bytes, converted.len())?;
                    bytes.extend_from_slice(&converted);
                }
                changes::Value::Null | changes::Value::Unchanged => {}
            }
            parts.push((value, start..bytes.len()));
        }
        let bytes: &'b [u8] = bytes;
        let values = parts.into_iter().map(|(value, range)| match value {
            changes::Value::Null => Value::Null,
            changes::Value::Unchanged => Value::Unchanged,
            changes::Value::Datum(_) if self.is_binary => Value::Binary(&bytes[range]),
            changes::Value::Datum(_) => Value::Text(&bytes[range]),
        });
        Ok(values.collect())
    }
}

impl Plugin for Pgoutput {
    fn begin(&mut self, _: &mut Context<'_>) -> Result<()> {
        self.has_begun = false;
        Ok(())
    }

    fn change(&mut self, change: &Change, context: &mut Context<'_>) -> Result<()> {
        let message = match change {
            Change::Row(row) => return self.row(row, context),
            Change::Truncate { tables, cascade, restart_identity } => {
                let relations = self.truncated(tables, context)?;
                if relations.is_empty() {
                    return Ok(());
                }
                Message::Truncate { relations, cascade: *cascade, restart_identity: *restart_identity }
            }
            Change::Message { .. } if !self.sends_messages => return Ok(()),
            Change::Message { prefix, content } => {
                self.send_begin(context)?;
                Message::Logical { transactional: context.commit.is_transactional, lsn: context.lsn, prefix, content }
            }
        };
        context.write(&encoded(context.eval.encoding, &message))
    }

    fn commit(&mut self, context: &mut Context<'_>) -> Result<()> {
        if !self.has_begun {
            return Ok(());
        }
        let commit = context.commit;
        let commit_lsn = commit.commit_lsn();
        let end_lsn = commit.end_lsn();
        context
            .write(&encoded(context.eval.encoding, &Message::Commit { commit_lsn, end_lsn, time_us: commit.time_us }))
    }

    fn is_only_local(&self) -> bool {
        self.is_only_local
    }

    fn publications(&mut self) -> &mut [Requested] {
        &mut self.publications
    }
}
