//! The known differences from PostgreSQL. A schedule that meets one ends there, and is counted under its name.
//!
//! An entry needs a reason why the difference is intended, and a condition that other differences do not meet.

use tokio_postgres::error::SqlState;

use crate::difference::{Difference, Kind};
use crate::schedule::Step;
use crate::server::Outcome;

/// A difference that does not fail a search.
pub(crate) struct Known {
    pub(crate) name: &'static str,
    pub(crate) reason: &'static str,
    matches: fn(&Difference) -> bool,
}

pub(crate) const KNOWN: &[Known] = &[
    Known {
        name: "PostgreSQL waits in spite of NOWAIT or SKIP LOCKED",
        reason: "FOR KEY SHARE also locks the newer versions of a row that an open transaction has updated. PostgreSQL \
                 ignores the wait policy for those versions.",
        matches: |difference| {
            let statement = &difference.step.statement;
            difference.kind() == Kind::MissingWait
                && difference.awaited_lock_type == "transactionid"
                && (statement.contains("FOR KEY SHARE NOWAIT") || statement.contains("FOR KEY SHARE SKIP LOCKED"))
        },
    },
    Known {
        name: "PostgreSQL waits behind another waiter for a row",
        reason: "The first waiter for a row holds its tuple lock. A later waiter stays behind that lock even when no \
                 holder of the row conflicts with it any longer. Alluvium grants the row at that moment.",
        matches: |difference| match &difference.expected {
            Outcome::Waits => {
                difference.kind() == Kind::MissingWait
                    && difference.awaited_lock_type == "tuple"
                    && !difference.is_of_latest_step()
            }
            Outcome::Error { message, .. } => {
                difference.kind() == Kind::MissingDeadlock && message.contains("Lock on tuple")
            }
            Outcome::Answer(_) => false,
        },
    },
    Known {
        name: "PostgreSQL skips or waits for a row that is only awaited",
        reason: "A row's header keeps the strength of a locker that has ended. A weaker request then needs the tuple lock, \
                 which the row's first waiter holds, although no holder of the row conflicts with that request.",
        matches: |difference| {
            let statement = &difference.step.statement;
            let skips = difference.locks_fewer_rows()
                && difference.further_rows() <= difference.queued_rows
                && statement.ends_with("SHARE SKIP LOCKED");
            let waits = difference.kind() == Kind::MissingWait
                && difference.awaited_lock_type == "tuple"
                && statement.ends_with("SHARE");
            skips || waits
        },
    },
    Known {
        name: "PostgreSQL's MERGE takes the strongest lock after a wait",
        reason: "It locks the newer version of a row by the columns that it assigns. Alluvium keeps the weaker lock if a key \
                 is assigned its own value, as both do without a wait.",
        matches: |difference| {
            let assigns_key = |step: &Step| step.statement.starts_with("MERGE") && step.statement.contains("SET id =");
            difference.locks_fewer_rows()
                && difference.further_rows() == 1
                && difference.step.statement.ends_with("FOR KEY SHARE SKIP LOCKED")
                && difference.history.iter().any(assigns_key)
        },
    },
    Known {
        name: "PostgreSQL finds the same deadlock later",
        reason: "PostgreSQL waits for the holders of a shared row lock one at a time, and sees a cycle only when it has \
                 come to the holder that is part of it. Alluvium waits for all of them at once.",
        matches: |difference| difference.kind() == Kind::Deadlock && difference.deadlocks_later,
    },
    Known {
        name: "REPEATABLE READ cannot reuse a key that was freed since its snapshot",
        reason: "The new row would hide a row of the snapshot, so Alluvium answers 40001. PostgreSQL shows two rows with \
                 one key. See docs/reference/differences.md.",
        matches: |difference| {
            matches!(&difference.found, Outcome::Error { state, message }
                if *state == SqlState::T_R_SERIALIZATION_FAILURE
                    && message.ends_with("snapshot has another row with the same unique key."))
                && difference.follows_removal_of_key()
        },
    },
];

/// The index in [`KNOWN`] of the entry that describes a difference.
pub(crate) fn find(difference: &Difference) -> Option<usize> {
    KNOWN.iter().position(|known| (known.matches)(difference))
}
