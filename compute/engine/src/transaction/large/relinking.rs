//! The end of a commit whose changes of inner pages are too many for the sequencer.
//!
//! The inner pages are then [built outside](alluvium_storage::bulk::relink) too, while other commits to the same trees are paused. The
//! commit's batch replaces the roots, and hands the old pages to the reclaimer. Neither the cache nor the longest batch limits its size.
//!
//! The old pages stay unchanged until they are freed. Code that remembers a leaf must therefore validate its path from the root.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

use alluvium_base::error::Result;
use alluvium_storage::Lsn;
use alluvium_storage::bulk::{Discarded, relink};
use alluvium_storage::page::pending_frees::PendingFree;

use super::{FEW_LEAVES, Obstacle, Work};
use crate::cache::SnapshotReader;
use crate::engine::CommitPause;
use crate::sequencer::{Commit, RebuiltLeaf, RelinkedTrees};
use crate::transaction::sink::LoadError;

impl<'a> Work<'a> {
    /// Commits by relinking the rebuilt trees, and returns like [`Work::attach`]. `pause` is the pause that has begun, if any.
    pub(super) fn attach_by_relinking(
        &mut self,
        commit: &Commit,
        mut pause: Option<CommitPause<'a>>,
    ) -> Result<Option<Lsn>> {
        self.engine.relinked_commits.fetch_add(1, Ordering::Relaxed);
        // No write can be applied to a leaf inside the sequencer, because the leaf's parent may be a new page.
        let mut found = self.late.take().map(|late| late.superseded).unwrap_or_default();
        let mut stale_before = usize::MAX;
        loop {
            self.interrupt.check()?;
            let stale = if found.is_empty() { self.stale_leaves() } else { std::mem::take(&mut found) };
            if pause.is_none() && (stale.len() <= FEW_LEAVES || stale.len() > stale_before / 4 * 3) {
                pause = Some(self.pause_trees(commit)?);
            }
            if pause.is_some() {
                self.sink.note_commit_pause();
            }
            if !stale.is_empty() {
                stale_before = stale.len();
                self.redo(&stale)?;
                continue;
            }
            let first = self.sink.allocated();
            let (relinked, misplaced) = self.relink_trees()?;
            let attempt = match misplaced.is_empty() {
                true => self.try_attach(commit, &mut Vec::new(), Some(&relinked))?,
                false => ControlFlow::Continue(Obstacle::Stale(misplaced)),
            };
            found = match attempt {
                ControlFlow::Break(lsn) => {
                    self.engine.reclaim_later(lsn.map(|_| PendingFree::Dropped { tree: relinked.discarded }));
                    return Ok(lsn);
                }
                ControlFlow::Continue(Obstacle::Stale(stale)) => stale,
                ControlFlow::Continue(Obstacle::TooLarge(error)) => return Err(error),
            };
            // A commit that had passed before the pause began has changed one of the trees.
            self.unused.extend(self.sink.numbers(first, self.sink.allocated()));
            self.count_attempt()?;
        }
    }

    /// Writes the new inner pages of all rebuilt trees. Also returns the replacements (tree, position) that must be rebuilt first.
    fn relink_trees(&mut self) -> Result<(RelinkedTrees, Vec<(usize, usize)>)> {
        let engine = self.engine;
        engine.block_durable(engine.positions.applied())?;
        let at = engine.positions.durable();
        let _protected = engine.cache.protect(at);
        let reader = SnapshotReader::new(engine.cache.clone(), at);
        let mut discarded = Discarded::new(&mut self.sink)?;
        self.unused.iter().try_for_each(|page| discarded.push(&mut self.sink, *page))?;
        let mut roots = Vec::new();
        let mut read = Vec::new();
        let mut misplaced = Vec::new();
        for (number, tree) in self.rebuilt.iter().enumerate() {
            let replacements = tree.iter().map(|(position, RebuiltLeaf { replacement, at, .. })| {
                read.push((replacement.leaf, at));
                (position, replacement)
            });
            let relinked = relink::<_, _, LoadError>(&reader, &mut self.sink, tree.tree, replacements, &mut discarded)?;
            read.extend(relinked.copied.iter().map(|page| (*page, at)));
            misplaced.extend(relinked.misplaced.iter().map(|position| (number, *position)));
            roots.push((tree.tree, relinked.root));
        }
        let discarded = discarded.finish(&mut self.sink)?;
        self.sink.flush()?;
        Ok((RelinkedTrees { roots, read, discarded }, misplaced))
    }
}
