//! COPY.

use super::{Print, Printer};
use crate::ast::{CopyEndpoint, CopyRelation, CopyStatement};

impl Print for CopyStatement {
    fn print(&self, out: &mut Printer) {
        match &self.relation {
            CopyRelation::Table { name, columns } => out.text("COPY ").node(name).parenthesized_clause(" ", columns),
            CopyRelation::Query(query) => out.text("COPY (").node(query).text(")"),
        };
        out.text(if self.from { " FROM " } else { " TO " });
        match &self.endpoint {
            CopyEndpoint::Client => out.text(if self.from { "STDIN" } else { "STDOUT" }),
            CopyEndpoint::File(path) => out.string(path),
            CopyEndpoint::Program(command) => out.text("PROGRAM ").string(command),
        };
        out.parenthesized_clause(" ", &self.options).optional(" WHERE ", &self.filter);
    }
}
