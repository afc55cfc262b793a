//! Lists that an advisory lock guards.
//!
//! The holders of an exclusive lock follow each other in time. A writer that appended before a guarded read began has therefore ended
//! its transaction, and the read must show its commit. The commit need not have been acknowledged by then. A client that misses it
//! writes back a list without the append, which is a lost update.

use std::collections::BTreeMap;

use crate::lists::{Appended, appends, finding};
use crate::{Anomaly, Finding, History, Operation, Outcome};

/// Finds the guarded reads that lack a commit of an earlier holder of their lock.
pub(crate) fn find_lost_updates(history: &History) -> Vec<Finding> {
    let committed = committed_appends(history);
    let mut findings = Vec::new();
    for (number, reader) in history.transactions.iter().enumerate() {
        for statement in &reader.statements {
            for operation in &statement.operations {
                let Operation::ReadGuarded { key, list } = operation else { continue };
                // Locks do not outlive their primary, so holders on different primaries may overlap.
                for (value, append) in committed.get(&(reader.primary, *key)).into_iter().flatten() {
                    let appended_at = history.transactions[append.transaction].statements[append.statement].ended;
                    if appended_at < statement.begun && !list.contains(value) {
                        let text = format!("key {key} is read as {list:?}, after an earlier holder appended {value}");
                        findings.push(finding(Anomaly::UnseenLockHolder, [append.transaction, number], text));
                    }
                }
            }
        }
    }
    findings
}

/// The values that acknowledged commits have appended, by primary and key.
fn committed_appends(history: &History) -> BTreeMap<(u64, u64), Vec<(u64, Appended)>> {
    let mut committed = BTreeMap::<_, Vec<_>>::new();
    for ((key, value), append) in appends(history) {
        let writer = &history.transactions[append.transaction];
        if !append.undone && matches!(writer.outcome, Outcome::Committed(_)) {
            committed.entry((writer.primary, key)).or_default().push((value, append));
        }
    }
    committed
}
