//! Transaction control statements and transaction modes.

use alluvium_base::store::IsolationLevel;

use super::{Print, Printer};
use crate::ast::{TransactionControl, TransactionModes};

impl Print for TransactionControl {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Begin { modes, start } => {
                out.text(if *start { "START TRANSACTION" } else { "BEGIN" });
                out.text_if(*modes != TransactionModes::default(), " ").node(modes)
            }
            Self::Commit { chain } => out.text("COMMIT").text_if(*chain, " AND CHAIN"),
            Self::Rollback { chain } => out.text("ROLLBACK").text_if(*chain, " AND CHAIN"),
            Self::Savepoint(name) => out.text("SAVEPOINT ").node(name),
            Self::Release(name) => out.text("RELEASE SAVEPOINT ").node(name),
            Self::RollbackTo(name) => out.text("ROLLBACK TO SAVEPOINT ").node(name),
        };
    }
}

impl Print for TransactionModes {
    fn print(&self, out: &mut Printer) {
        let isolation = self.isolation.map(|level| match level {
            IsolationLevel::ReadUncommitted => "ISOLATION LEVEL READ UNCOMMITTED",
            IsolationLevel::ReadCommitted => "ISOLATION LEVEL READ COMMITTED",
            IsolationLevel::RepeatableRead => "ISOLATION LEVEL REPEATABLE READ",
            IsolationLevel::Serializable => "ISOLATION LEVEL SERIALIZABLE",
        });
        let access = self.read_only.map(|read_only| if read_only { "READ ONLY" } else { "READ WRITE" });
        let deferral = self.deferrable.map(|deferrable| if deferrable { "DEFERRABLE" } else { "NOT DEFERRABLE" });
        out.text(&[isolation, access, deferral].into_iter().flatten().collect::<Vec<_>>().join(", "));
    }
}
