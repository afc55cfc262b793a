//! Statements that define extended statistics.

use crate::ast::CreateStatistics;
use crate::print::{Print, Printer};

impl Print for CreateStatistics {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE STATISTICS").text_if(self.if_not_exists, " IF NOT EXISTS").optional(" ", &self.name);
        out.parenthesized_clause(" ", &self.kinds).text(" ON ");
        out.separated(", ", &self.keys, |out, key| _ = out.index_key(key)).text(" FROM ").node(&self.table);
    }
}
