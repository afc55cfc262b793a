//! Loans: room for pages that computes ask of cache nodes, when their working sets exceed their own memory.
//!
//! A compute only publishes its need. Each cache node adds its share of all needs to its size, as far as its limit allows.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{CacheRecord, MemoryDirectory};
use crate::instances::operation::Refusal;
use crate::instances::presence;
use crate::metadata::{change, decode};

const LOANS: &str = "volatile/loans/";
/// The time for which a compute must be absent before its request for cache node memory is removed. All computes
/// briefly appear absent to a new log leader.
const FORGET_AFTER: Duration = Duration::from_secs(30);

/// The cache memory that one compute requests from cache nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    /// The compute's zone; empty: none.
    pub zone: String,
    pub bytes: u64,
}

/// Returns the bytes that the cache node with the record `own` lends. Each loan is divided equally among the `nodes`
/// that can lend and that its compute uses. A compute uses the nodes of its zone, or all nodes if its zone has none.
pub fn share(loans: &[Loan], nodes: &[&CacheRecord], own: &CacheRecord) -> u64 {
    let lenders = || nodes.iter().filter(|node| node.max_memory_bytes > 0);
    let of_loan = |loan: &Loan| match lenders().filter(|node| !loan.zone.is_empty() && node.zone == loan.zone).count() {
        0 => loan.bytes / lenders().count().max(1) as u64,
        near if own.zone == loan.zone => loan.bytes / near as u64,
        _ => 0,
    };
    loans.iter().map(of_loan).fold(0, u64::saturating_add)
}

/// For each absent compute that has requested cache node memory, the time at which this cache node first saw it absent.
#[derive(Default)]
pub struct Absences(BTreeMap<String, Instant>);

impl MemoryDirectory {
    /// Publishes the cache memory that a compute borrows. A loan of zero bytes is removed.
    pub async fn set_loan(&self, name: &str, loan: &Loan) -> Result<(), Refusal> {
        change(&*self.metadata, &format!("{LOANS}{name}"), |_| (loan.bytes > 0).then(|| loan.clone())).await
    }

    /// Returns the computes' requests for cache node memory as of `now`. Removes the requests of computes that are
    /// gone.
    pub async fn loans(&self, absences: &mut Absences, now: Instant) -> Result<Vec<Loan>, Refusal> {
        let stored = self.metadata.list(LOANS).await?;
        let mut loans = Vec::new();
        let mut absent = BTreeMap::new();
        if !stored.is_empty() {
            let present = presence::present(&*self.log).await?;
            for (key, value) in &stored {
                let name = &key[LOANS.len()..];
                if !present.contains(name) {
                    let since = absences.0.get(name).copied().unwrap_or(now);
                    if now - since >= FORGET_AFTER {
                        self.metadata.compare_and_swap(key, Some(value.version), None).await?;
                        continue;
                    }
                    absent.insert(name.to_owned(), since);
                }
                loans.push(decode(key, value)?);
            }
        }
        absences.0 = absent;
        Ok(loans)
    }
}
