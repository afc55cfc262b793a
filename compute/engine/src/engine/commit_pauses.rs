//! [`CommitPauses`]: pauses the commits to some trees, so that a large commit finds their leaves as it has read them.
//!
//! A pause serves progress, not safety: a commit that has already passed costs the large one another round. A commit that has
//! begun a pause waits for no lock and for no other pause, so these waits are in no deadlock.

use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::Result;
use alluvium_base::interrupt::Wait;
use alluvium_base::supervision::check_interrupt;
use alluvium_storage::TreeId;
use parking_lot::{Condvar, Mutex};

use crate::blocking::{INTERRUPT_POLL, blocking, waiting};
use crate::sequencer::Commit;
use crate::threads;

/// The trees whose commits are paused.
#[derive(Default)]
pub(crate) struct CommitPauses {
    /// Whether commits to any tree are paused. This is almost always false, and commits can check it without the mutex.
    has_paused: AtomicBool,
    paused: Mutex<Vec<TreeId>>,
    resumed: Condvar,
}

/// Pauses the commits to some trees until it is dropped.
pub(crate) struct CommitPause<'a> {
    pauses: &'a CommitPauses,
    trees: Vec<TreeId>,
}

impl CommitPauses {
    /// Waits until none of the trees of a commit is paused.
    #[inline]
    pub(crate) fn pass(&self, commit: &Commit) -> Result<()> {
        if self.has_paused.load(Ordering::Relaxed) { self.wait(|tree| writes_to(commit, tree), |_| ()) } else { Ok(()) }
    }

    /// Waits until a tree is not paused.
    pub(crate) fn pass_tree(&self, tree: TreeId) -> Result<()> {
        if self.is_paused(tree) { self.wait(|paused| paused == tree, |_| ()) } else { Ok(()) }
    }

    /// Returns whether the commits to a tree are paused.
    pub(crate) fn is_paused(&self, tree: TreeId) -> bool {
        self.has_paused.load(Ordering::Relaxed) && self.paused.lock().contains(&tree)
    }

    /// Waits until none of the commit's trees is paused, as [`CommitPauses::pass`] does. Then pauses other commits to
    /// `trees`, a subset of those trees.
    pub(crate) fn begin(&self, commit: &Commit, trees: Vec<TreeId>) -> Result<CommitPause<'_>> {
        self.wait(
            |tree| writes_to(commit, tree),
            |paused| {
                paused.extend(&trees);
                self.has_paused.store(true, Ordering::Relaxed);
            },
        )?;
        Ok(CommitPause { pauses: self, trees })
    }

    #[cold]
    fn wait(&self, is_needed: impl Fn(TreeId) -> bool, then: impl FnOnce(&mut Vec<TreeId>)) -> Result<()> {
        let _wait = waiting(Wait::Log);
        blocking(|| {
            let mut paused = self.paused.lock();
            while paused.iter().any(|tree| is_needed(*tree)) {
                check_interrupt()?;
                threads::wait_for(&self.resumed, &mut paused, INTERRUPT_POLL);
            }
            then(&mut paused);
            Ok(())
        })
    }
}

fn writes_to(commit: &Commit, tree: TreeId) -> bool {
    commit.trees.binary_search_by_key(&tree, |written| written.tree).is_ok()
}

impl Drop for CommitPause<'_> {
    fn drop(&mut self) {
        let mut paused = self.pauses.paused.lock();
        paused.retain(|tree| !self.trees.contains(tree));
        self.pauses.has_paused.store(!paused.is_empty(), Ordering::Relaxed);
        self.pauses.resumed.notify_all();
    }
}
