//! TRUNCATE, REFRESH, VACUUM, ANALYZE, REINDEX and CLUSTER.

use crate::ast::{Cluster, Refresh, Reindex, Truncate, Vacuum};
use crate::print::{Print, Printer};

impl Print for Truncate {
    fn print(&self, out: &mut Printer) {
        out.text("TRUNCATE ")
            .list(&self.tables)
            .text_if(self.restart_identity, " RESTART IDENTITY")
            .cascade(self.cascade);
    }
}

impl Print for Refresh {
    fn print(&self, out: &mut Printer) {
        out.text("REFRESH MATERIALIZED VIEW ").text_if(self.concurrently, "CONCURRENTLY ");
        out.node(&self.name).text_if(!self.with_data, " WITH NO DATA");
    }
}

impl Print for Vacuum {
    fn print(&self, out: &mut Printer) {
        out.either(self.analyze_only, "ANALYZE", "VACUUM").parenthesized_clause(" ", &self.options);
        out.text_if(!self.relations.is_empty(), " ").separated(", ", &self.relations, |out, (relation, columns)| {
            out.node(relation).parenthesized_clause(" ", columns);
        });
    }
}

impl Print for Reindex {
    fn print(&self, out: &mut Printer) {
        out.text("REINDEX").parenthesized_clause(" ", &self.options);
        out.text(" ").text(self.scope.sql()).optional(" ", &self.name);
    }
}

impl Print for Cluster {
    fn print(&self, out: &mut Printer) {
        out.text("CLUSTER").parenthesized_clause(" ", &self.options);
        out.optional(" ", &self.table).optional(" USING ", &self.index);
    }
}
