//! Format 1 of `wal2json`: a document for each transaction. It does not show TRUNCATE.
//!
//! As in PostgreSQL, a slot cannot pass a document that exceeds the size of a value. Dividing it would be wrong, because consumers take
//! each document for a whole transaction.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory;
use alluvium_catalog::ReplicaIdentity;
use alluvium_catalog::changes::{Change, ColumnDescription, RowAction, RowChange, TableDescription, Value};
use alluvium_types::functions::EvalContext;
use alluvium_types::text::split_qualified_name;

use super::json::Json;
use super::options::Options;
use super::{Field, action_name, fields, identity, lacks_identity, put_default, put_message, put_type, put_value};
use crate::plugins::{Context, Plugin};

/// The divisor of the maximum value size that gives the room which a document keeps for its next row change. No row change is larger.
const VALUE_SHARE: usize = 4;
/// The length of the longest escape of one byte in JSON.
const ESCAPE_BYTES: usize = 6;

pub(super) struct ByTransaction {
    options: Options,
    /// The part of the document that has not been sent.
    json: Json,
}

impl ByTransaction {
    pub fn new(options: Options) -> Self {
        Self { json: Json::new(options.is_pretty), options }
    }

    fn send(&mut self, context: &mut Context<'_>) -> Result<()> {
        context.write(std::mem::take(&mut self.json.text).as_bytes())
    }

    fn end_chunk(&mut self, context: &mut Context<'_>) -> Result<()> {
        if self.options.writes_in_chunks { self.send(context) } else { Ok(()) }
    }

    /// Builds the start of a transaction's JSON document, up to its first change.
    fn head(&self, context: &Context<'_>) -> Result<Json> {
        let include = &self.options.include;
        let mut json = Json::new(self.options.is_pretty);
        json.open('{');
        if include.xids {
            json.key("xid").plain(context.commit.xid)?;
        }
        if include.lsn {
            json.key("nextlsn").string(&context.commit.end_lsn().to_string())?;
        }
        if include.timestamp {
            json.key("timestamp").string(&context.commit_time()?)?;
        }
        json.key("change").open('[');
        Ok(json)
    }

    /// Starts writing a change. Fails with 54000 if the document has no room for `known_bytes` more.
    fn open_change(&mut self, known_bytes: usize) -> Result<()> {
        if self.json.text.len() + known_bytes > memory::max_value_bytes() {
            let message = "the transaction is too large for one document of wal2json";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_hint(
                "Read the slot with the option write-in-chunks or with format-version 2, or raise --memory.",
            ));
        }
        self.json.open_change();
        Ok(())
    }

    fn row(&mut self, change: &RowChange, context: &mut Context<'_>) -> Result<()> {
        let table = &change.description.table;
        let action = action_name(change.action);
        if !self.options.shows(action_name(change.cause), table) {
            return Ok(());
        }
        if lacks_identity(change) {
            context.warn(format!("table \"{}\" without primary key or replica identity is nothing", table.name));
            return Ok(());
        }
        self.open_change(memory::max_value_bytes() / VALUE_SHARE)?;
        self.json.key("kind").string(action)?;
        if self.options.include.schemas {
            self.json.key("schema").string(&table.schema)?;
        }
        self.json.key("table").string(&table.name)?;
        if let Some(new) = &change.new {
            self.put_fields(&fields(change, new).collect::<Vec<_>>(), true, context.eval)?;
        }
        self.put_primary_key(table)?;
        if change.action != RowAction::Insert {
            let key: Vec<_> = identity(change).filter(|(_, value)| !matches!(value, Value::Null)).collect();
            self.json.key("oldkeys").open('{');
            self.put_fields(&key, false, context.eval)?;
            self.json.close('}');
        }
        self.json.close('}');
        self.end_chunk(context)
    }

    fn put_fields(&mut self, fields: &[Field<'_>], is_new: bool, eval: &EvalContext) -> Result<()> {
        let json = &mut self.json;
        let options = &self.options;
        let include = &self.options.include;
        let [names, types, oids, values] = match is_new {
            true => ["columnnames", "columntypes", "columntypeoids", "columnvalues"],
            false => ["keynames", "keytypes", "keytypeoids", "keyvalues"],
        };
        let columns = || fields.iter().map(|(column, _)| *column);
        json.key(names).array(columns(), |json, column| json.string(&column.name))?;
        if include.types {
            json.key(types).array(columns(), |json, column| put_type_name(json, column, options))?;
        }
        if include.type_oids {
            json.key(oids).array(columns(), |json, column| json.plain(column.type_oid()))?;
        }
        if is_new && include.positions {
            json.key("columnpositions").array(columns(), |json, column| json.plain(column.number))?;
        }
        if is_new && include.not_null {
            let typed = columns().filter(|_| include.types);
            json.key("columnoptionals").array(typed, |json, column| json.plain(!column.not_null))?;
        }
        if is_new && include.default {
            json.key("columndefaults").array(columns(), put_default)?;
        }
        json.key(values).array(fields.iter(), |json, field| put_value(json, *field, options, eval))
    }

    fn put_primary_key(&mut self, table: &TableDescription) -> Result<()> {
        let json = &mut self.json;
        let options = &self.options;
        let key = table.columns.iter().filter(|column| column.is_primary_key);
        if !options.include.primary_key || table.identity != ReplicaIdentity::Default || key.clone().count() == 0 {
            return Ok(());
        }
        json.key("pk").open('{');
        json.key("pknames").array(key.clone(), |json, column| json.string(&column.name))?;
        let typed = key.filter(|_| options.include.types);
        json.key("pktypes").array(typed, |json, column| put_type_name(json, column, options))?;
        json.close('}');
        Ok(())
    }

    fn message(&mut self, prefix: &str, content: &[u8], context: &mut Context<'_>) -> Result<()> {
        let is_transactional = context.commit.is_transactional;
        if is_transactional {
            self.open_change(ESCAPE_BYTES * (prefix.len() + content.len()))?;
        } else {
            self.json.open('{');
            self.json.key("change").open('[');
            self.json.open_change();
        }
        self.json.key("kind").string("message")?;
        put_message(&mut self.json, is_transactional, prefix, content)?;
        self.json.close('}');
        if is_transactional { self.end_chunk(context) } else { self.commit(context) }
    }
}

/// Writes the name of a column's type: `pg_type.typname`, unless modifiers are included.
fn put_type_name(json: &mut Json, column: &ColumnDescription, options: &Options) -> Result<()> {
    if options.include.typmod {
        return put_type(json, column, options);
    }
    if column.data_type.custom == 0 {
        return json.string(&column.data_type.builtin_internal_name());
    }
    let element = column.type_name.strip_suffix("[]");
    let name = split_qualified_name(element.unwrap_or(&column.type_name))?.pop().unwrap_or_default();
    json.string(&if element.is_some() { format!("_{name}") } else { name })
}

impl Plugin for ByTransaction {
    fn begin(&mut self, context: &mut Context<'_>) -> Result<()> {
        self.json = self.head(context)?;
        self.end_chunk(context)
    }

    fn change(&mut self, change: &Change, context: &mut Context<'_>) -> Result<()> {
        match change {
            Change::Row(row) => self.row(row, context),
            Change::Message { prefix, content } if self.options.shows_message(prefix) => {
                self.message(prefix, content, context)
            }
            Change::Message { .. } | Change::Truncate { .. } => Ok(()),
        }
    }

    fn commit(&mut self, context: &mut Context<'_>) -> Result<()> {
        self.json.close(']');
        self.json.close('}');
        self.send(context)
    }
}
