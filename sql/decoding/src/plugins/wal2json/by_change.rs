//! Format 2 of `wal2json`: a document for each change.

use alluvium_base::error::Result;
use alluvium_catalog::changes::{Change, ColumnDescription, RowAction, RowChange, TableDescription};
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;

use super::json::Json;
use super::options::Options;
use super::{Field, action_name, fields, identity, lacks_identity, put_default, put_message, put_type, put_value};
use crate::plugins::{Context, Plugin};

pub(super) struct ByChange(pub Options);

impl ByChange {
    /// Opens a document and writes the members that all documents have.
    fn open(&self, action: &str, lsn: Lsn, context: &Context<'_>) -> Result<Json> {
        let include = &self.0.include;
        let mut json = Json::default();
        let is_transactional = context.commit.is_transactional;
        json.open('{');
        json.key("action").string(action)?;
        match (include.xids, is_transactional) {
            (true, true) => json.key("xid").plain(context.commit.xid)?,
            (true, false) => json.key("xid").plain("null")?,
            (false, _) => {}
        }
        match (include.timestamp, is_transactional) {
            (true, true) => json.key("timestamp").string(&context.commit_time()?)?,
            (true, false) => json.key("timestamp").plain("null")?,
            (false, _) => {}
        }
        if include.lsn {
            json.key("lsn").string(&lsn.to_string())?;
        }
        Ok(json)
    }

    fn open_table(&self, action: &str, table: &TableDescription, context: &Context<'_>) -> Result<Json> {
        let mut json = self.open(action, context.lsn, context)?;
        if self.0.include.schemas {
            json.key("schema").string(&table.schema)?;
        }
        json.key("table").string(&table.name)?;
        Ok(json)
    }

    fn boundary(&self, action: &str, context: &mut Context<'_>) -> Result<()> {
        if !self.0.include.transaction {
            return Ok(());
        }
        let mut json = self.open(action, context.commit.commit_lsn(), context)?;
        if self.0.include.lsn {
            json.key("nextlsn").string(&context.commit.end_lsn().to_string())?;
        }
        send(json, context)
    }

    fn row(&self, change: &RowChange, context: &mut Context<'_>) -> Result<()> {
        let table = &change.description.table;
        let action = action_name(change.action);
        let eval = context.eval;
        if !self.0.shows(action_name(change.cause), table) {
            return Ok(());
        }
        let action = action.to_ascii_uppercase();
        if lacks_identity(change) {
            context.warn(format!("no tuple identifier for {action} in table \"{}\".\"{}\"", table.schema, table.name));
            return Ok(());
        }
        let mut json = self.open_table(&action[..1], table, context)?;
        if let Some(new) = &change.new {
            json.key("columns").array(fields(change, new), |json, field| self.put_field(json, field, true, eval))?;
        }
        if change.action != RowAction::Insert {
            json.key("identity").array(identity(change), |json, field| self.put_field(json, field, false, eval))?;
        }
        if self.0.include.primary_key {
            let key = table.columns.iter().filter(|column| column.is_primary_key);
            json.key("pk").array(key, |json, column| {
                self.open_column(json, column)?;
                json.close('}');
                Ok(())
            })?;
        }
        send(json, context)
    }

    fn open_column(&self, json: &mut Json, column: &ColumnDescription) -> Result<()> {
        json.open('{');
        json.key("name").string(&column.name)?;
        if self.0.include.types {
            put_type(json.key("type"), column, &self.0)?;
        }
        if self.0.include.type_oids {
            json.key("typeoid").plain(column.type_oid())?;
        }
        Ok(())
    }

    fn put_field(&self, json: &mut Json, field: Field<'_>, is_new: bool, eval: &EvalContext) -> Result<()> {
        let column = field.0;
        let include = &self.0.include;
        self.open_column(json, column)?;
        put_value(json.key("value"), field, &self.0, eval)?;
        if is_new && include.not_null {
            json.key("optional").plain(!column.not_null)?;
        }
        if is_new && include.positions {
            json.key("position").plain(column.number)?;
        }
        if is_new && include.default {
            put_default(json.key("default"), column)?;
        }
        json.close('}');
        Ok(())
    }
}

fn send(mut json: Json, context: &mut Context<'_>) -> Result<()> {
    json.close('}');
    context.write(json.text.as_bytes())
}

impl Plugin for ByChange {
    fn begin(&mut self, context: &mut Context<'_>) -> Result<()> {
        self.boundary("B", context)
    }

    fn change(&mut self, change: &Change, context: &mut Context<'_>) -> Result<()> {
        match change {
            Change::Row(row) => self.row(row, context),
            Change::Truncate { tables, .. } => {
                let mut shown = tables.iter().filter(|described| self.0.shows("truncate", &described.table));
                shown.try_for_each(|described| send(self.open_table("T", &described.table, context)?, context))
            }
            Change::Message { prefix, .. } if !self.0.shows_message(prefix) => Ok(()),
            Change::Message { prefix, content } => {
                let mut json = self.open("M", context.lsn, context)?;
                put_message(&mut json, context.commit.is_transactional, prefix, content)?;
                send(json, context)
            }
        }
    }

    fn commit(&mut self, context: &mut Context<'_>) -> Result<()> {
        self.boundary("C", context)
    }
}
