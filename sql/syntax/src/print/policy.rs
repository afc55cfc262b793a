//! CREATE POLICY and ALTER POLICY.

use super::{Print, Printer};
use crate::ast::{AlterPolicy, CreatePolicy, PolicyClauses, PolicyCommand};

impl Print for CreatePolicy {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE POLICY ").node(&self.name).text(" ON ").node(&self.table);
        out.text_if(self.restrictive, " AS RESTRICTIVE").text(match self.command {
            PolicyCommand::All => "",
            PolicyCommand::Select => " FOR SELECT",
            PolicyCommand::Insert => " FOR INSERT",
            PolicyCommand::Update => " FOR UPDATE",
            PolicyCommand::Delete => " FOR DELETE",
        });
        clauses(&self.clauses, out);
    }
}

impl Print for AlterPolicy {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER POLICY ").node(&self.name).text(" ON ").node(&self.table);
        clauses(&self.clauses, out);
    }
}

fn clauses(clauses: &PolicyClauses, out: &mut Printer) {
    out.clause(" TO ", &clauses.roles).parenthesized_clause(" USING ", clauses.using.as_slice());
    out.parenthesized_clause(" WITH CHECK ", clauses.check.as_slice());
}
