//! `test_decoding`: a line of text for each change.

use alluvium_base::error::Result;
use alluvium_base::memory;
use alluvium_catalog::changes::{Change, RowAction, RowChange, TableDescription, Value};
use alluvium_types::functions::EvalContext;
use alluvium_types::text::quote_identifier;

use super::text::{Literal, TypeNames};
use super::{Context, Plugin, PluginOption};

#[derive(Default)]
pub(super) struct TestDecoding {
    includes_xids: bool,
    includes_timestamp: bool,
    is_only_local: bool,
    type_names: TypeNames,
}

impl TestDecoding {
    pub fn new(options: &[PluginOption], eval: &EvalContext) -> Result<Self> {
        let mut plugin = Self { includes_xids: true, type_names: TypeNames::of(eval), ..Self::default() };
        for option in options {
            match option.name.as_str() {
                "include-xids" => plugin.includes_xids = option.flag()?,
                "include-timestamp" => plugin.includes_timestamp = option.flag()?,
                "only-local" => plugin.is_only_local = option.flag()?,
                // The feed has no empty transaction, and none that is still in progress.
                "skip-empty-xacts" | "stream-changes" => _ = option.flag()?,
                "force-binary" | "include-rewrites" => option.require_off()?,
                _ => return Err(option.unknown()),
            }
        }
        Ok(plugin)
    }

    fn boundary(&self, word: &str, context: &Context<'_>) -> String {
        if self.includes_xids { format!("{word} {}", context.commit.xid) } else { word.to_owned() }
    }

    fn row(&self, change: &RowChange, eval: &EvalContext) -> Result<String> {
        let table = &change.description.table;
        let action = match change.action {
            RowAction::Insert => "INSERT",
            RowAction::Update => "UPDATE",
            RowAction::Delete => "DELETE",
        };
        let mut line = format!("table {}: {action}:", qualified(table));
        match (&change.old, &change.new) {
            (None, None) => line.push_str(" (no-tuple-data)"),
            (None, Some(new)) => self.put_row(&mut line, table, new, true, eval)?,
            (Some(old), None) => self.put_row(&mut line, table, old, false, eval)?,
            (Some(old), Some(new)) => {
                line.push_str(" old-key:");
                self.put_row(&mut line, table, old, false, eval)?;
                line.push_str(" new-tuple:");
                self.put_row(&mut line, table, new, true, eval)?;
            }
        }
        Ok(line)
    }

    fn put_row(
        &self,
        line: &mut String,
        table: &TableDescription,
        row: &[Value],
        shows_nulls: bool,
        eval: &EvalContext,
    ) -> Result<()> {
        for (column, value) in table.columns.iter().zip(row) {
            let value = column.shown(value);
            let (opening, text, closing) = match value {
                Value::Null if !shows_nulls => continue,
                Value::Null => ("null", String::new(), ""),
                Value::Unchanged => ("unchanged-toast-datum", String::new(), ""),
                Value::Datum(value) => match Literal::of(value, column, eval)? {
                    (Literal::Number | Literal::Boolean, text) => ("", text, ""),
                    (Literal::Bits, text) => ("B'", text, "'"),
                    (Literal::Bytes | Literal::String, text) => ("'", text, "'"),
                },
            };
            let name = quote_identifier(&column.name);
            let schema = self.type_names.qualifier(column);
            line.extend([" ", name.as_str(), "[", schema, column.type_name.as_str(), "]:", opening]);
            let _reserved = memory::grow_escaped(line, text.as_bytes(), |byte| 1 + usize::from(byte == b'\''))?;
            for piece in text.split_inclusive('\'') {
                line.extend([piece, if piece.ends_with('\'') { "'" } else { "" }]);
            }
            line.push_str(closing);
        }
        Ok(())
    }
}

fn qualified(table: &TableDescription) -> String {
    format!("{}.{}", quote_identifier(&table.schema), quote_identifier(&table.name))
}

impl Plugin for TestDecoding {
    fn begin(&mut self, context: &mut Context<'_>) -> Result<()> {
        let line = self.boundary("BEGIN", context);
        context.write(line.as_bytes())
    }

    fn change(&mut self, change: &Change, context: &mut Context<'_>) -> Result<()> {
        let line = match change {
            Change::Row(row) => self.row(row, context.eval)?.into_bytes(),
            Change::Truncate { tables, cascade, restart_identity } => {
                let names: Vec<String> = tables.iter().map(|described| qualified(&described.table)).collect();
                let flags = match (*restart_identity, *cascade) {
                    (true, true) => "restart_seqs cascade",
                    (true, false) => "restart_seqs",
                    (false, true) => "cascade",
                    (false, false) => "(no-flags)",
                };
                format!("table {}: TRUNCATE: {flags}", names.join(", ")).into_bytes()
            }
            Change::Message { prefix, content } => {
                let transactional = u8::from(context.commit.is_transactional);
                let size = content.len();
                let head = format!("message: transactional: {transactional} prefix: {prefix}, sz: {size} content:");
                [head.as_bytes(), &content[..]].concat()
            }
        };
        context.write(&line)
    }

    fn commit(&mut self, context: &mut Context<'_>) -> Result<()> {
        let mut line = self.boundary("COMMIT", context);
        if self.includes_timestamp {
            line.extend([" (at ", context.commit_time()?.as_str(), ")"]);
        }
        context.write(line.as_bytes())
    }

    fn is_only_local(&self) -> bool {
        self.is_only_local
    }
}
