//! Statements, and the short utility statements.

use std::fmt;

use alluvium_base::store::TableLockMode;

use super::{Print, Printer};
use crate::ast::{DeclareCursor, Execute, Fetch, FetchDirection, Ident, LockTable, Statement};

impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_sql())
    }
}

impl Print for Statement {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Dml(dml) => out.node(dml),
            Self::Ddl(ddl) => out.node(ddl),
            Self::Transaction(control) => out.node(control),
            Self::Set(set) => out.node(set),
            Self::Reset(name) => out.text("RESET ").setting_or_all(name.as_deref()),
            Self::Show(name) => out.text("SHOW ").setting_or_all(name.as_deref()),
            Self::SetConstraints { names, deferred } => {
                out.text("SET CONSTRAINTS ").text_if(names.is_empty(), "ALL").list(names);
                out.text(if *deferred { " DEFERRED" } else { " IMMEDIATE" })
            }
            Self::Copy(copy) => out.node(copy),
            Self::Declare(declare) => out.node(declare),
            Self::Fetch(fetch) => out.node(fetch),
            Self::Close(name) => out.text("CLOSE ").ident_or(name.as_ref(), "ALL"),
            Self::Prepare(prepare) => {
                out.text("PREPARE ").node(&prepare.name).parenthesized_clause(" ", &prepare.types);
                out.text(" AS ").node(&prepare.body)
            }
            Self::Execute(execute) => out.node(execute),
            Self::Deallocate(name) => out.text("DEALLOCATE ").ident_or(name.as_ref(), "ALL"),
            Self::Explain(explain) => {
                out.text("EXPLAIN").parenthesized_clause(" ", &explain.options).text(" ").node(&explain.statement)
            }
            Self::Listen(channel) => out.text("LISTEN ").node(channel),
            Self::Unlisten(channel) => out.text("UNLISTEN ").ident_or(channel.as_ref(), "*"),
            Self::Notify { channel, payload } if payload.is_empty() => out.text("NOTIFY ").node(channel),
            Self::Notify { channel, payload } => out.text("NOTIFY ").node(channel).text(", ").string(payload),
            Self::Lock(lock) => out.node(lock),
            Self::Discard(target) => out.text(target.command()),
            Self::Checkpoint => out.text("CHECKPOINT"),
            Self::Call(call) => out.text("CALL ").node(call),
            Self::Do(code) => match &code.language {
                Some(language) => out.text("DO LANGUAGE ").string(language).text(" ").string(&code.body),
                None => out.text("DO ").string(&code.body),
            },
            Self::Unsupported(statement) => out.node(statement),
        };
    }
}

impl Printer {
    fn ident_or(&mut self, name: Option<&Ident>, all: &str) -> &mut Self {
        match name {
            Some(name) => self.node(name),
            None => self.text(all),
        }
    }
}

impl Print for Execute {
    fn print(&self, out: &mut Printer) {
        out.text("EXECUTE ").node(&self.name).parenthesized_clause("", &self.arguments);
    }
}

impl Print for DeclareCursor {
    fn print(&self, out: &mut Printer) {
        out.text("DECLARE ").node(&self.name).text_if(self.binary, " BINARY").text_if(self.insensitive, " INSENSITIVE");
        out.text_if(self.scroll == Some(false), " NO").text_if(self.scroll.is_some(), " SCROLL");
        out.text(" CURSOR").text_if(self.hold, " WITH HOLD").text(" FOR ").node(&self.query);
    }
}

impl Print for Fetch {
    fn print(&self, out: &mut Printer) {
        out.text(if self.moves { "MOVE " } else { "FETCH " });
        match self.direction {
            FetchDirection::Forward(count) => out.text("FORWARD ").number(count),
            FetchDirection::Backward(count) => out.text("BACKWARD ").number(count),
            FetchDirection::ForwardAll => out.text("FORWARD ALL"),
            FetchDirection::BackwardAll => out.text("BACKWARD ALL"),
            FetchDirection::Absolute(row) => out.text("ABSOLUTE ").number(row),
            FetchDirection::Relative(distance) => out.text("RELATIVE ").number(distance),
        };
        out.text(" FROM ").node(&self.cursor);
    }
}

impl Print for LockTable {
    fn print(&self, out: &mut Printer) {
        let mode = match self.mode {
            TableLockMode::AccessShare => "ACCESS SHARE",
            TableLockMode::RowShare => "ROW SHARE",
            TableLockMode::RowExclusive => "ROW EXCLUSIVE",
            TableLockMode::ShareUpdateExclusive => "SHARE UPDATE EXCLUSIVE",
            TableLockMode::Share => "SHARE",
            TableLockMode::ShareRowExclusive => "SHARE ROW EXCLUSIVE",
            TableLockMode::Exclusive => "EXCLUSIVE",
            TableLockMode::AccessExclusive => "ACCESS EXCLUSIVE",
        };
        out.text("LOCK TABLE ")
            .list(&self.tables)
            .text(" IN ")
            .text(mode)
            .text(" MODE")
            .text_if(self.nowait, " NOWAIT");
    }
}
