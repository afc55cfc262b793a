//! Priority inheritance: the groups that wait for each holder of a lock, directly or through other waiters.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::store::AwaitedLock;

/// Returns for each process the greatest group, other than its own, that waits for it.
pub(crate) fn blocked_groups<G: Copy + Ord>(locks: &[AwaitedLock], group_of: impl Fn(u32) -> G) -> BTreeMap<u32, G> {
    let mut lock_of = BTreeMap::new();
    let mut awaited_by = BTreeMap::<G, BTreeSet<usize>>::new();
    for (at, lock) in locks.iter().enumerate() {
        for waiter in &lock.waiters {
            lock_of.insert(*waiter, at);
            awaited_by.entry(group_of(*waiter)).or_default().insert(at);
        }
    }
    let mut blocked = BTreeMap::new();
    for (group, mut reached) in awaited_by {
        let mut pending: Vec<usize> = reached.iter().copied().collect();
        while let Some(at) = pending.pop() {
            for holder in &locks[at].holders {
                if group_of(*holder) != group {
                    blocked.insert(*holder, group);
                }
                pending.extend(lock_of.get(holder).filter(|next| reached.insert(**next)));
            }
        }
    }
    blocked
}
