//! The critical section of a large commit: attaching prebuilt leaves.
//!
//! The remaining work is a pointer or some records for each leaf, so the frames are bounded by the tree's inner pages and the time
//! by the number of leaves and the budget for records. A leaf that another commit changed meanwhile is reported:
//! its writes must be built into its current version.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::btree::{self, PageWriter, ReplacementNeeds};
use alluvium_storage::bulk::BulkTree;
use alluvium_storage::{Lsn, PageNo, TreeId};

use super::commit::{BATCH_LIMIT_BYTES, refused};
use super::rebuilt::RebuiltLeaves;
use super::{Commit, CommitTree, Sequencer, SequencerError};

/// A large commit whose new leaf pages have been built in advance.
pub(crate) struct LargeBatch<'a> {
    /// The commit, which lists the trees to make visible and to drop. Its writes are in the other fields.
    pub(crate) commit: &'a Commit,
    pub(crate) rebuilt: &'a [RebuiltLeaves],
    /// The new contents of trees that were empty.
    pub(crate) built: &'a [(TreeId, BulkTree)],
    /// The few in-memory writes that are applied as in a small commit. None of them is to a rebuilt tree.
    pub(crate) direct: &'a [CommitTree],
    /// Page numbers taken and not used.
    pub(crate) unused: &'a [PageNo],
}

pub(crate) enum Attached {
    /// The commit was applied, and its batch ends at this LSN.
    Done(Lsn),
    /// Nothing was applied, because these leaves (tree, position) have changed since their replacements were built.
    Stale(Vec<(usize, usize)>),
    /// Nothing was applied: a tree that was built whole is no longer empty.
    NotEmpty,
    /// Nothing was applied: bring the page to memory.
    NotResident(PageNo),
    /// Nothing was applied: make room for so many pages.
    NoRoom(usize),
}

impl Sequencer {
    /// Makes one attempt to attach the rebuilt leaves. The caller must have loaded and pinned the inner pages.
    pub(crate) fn attach_rebuilt(&self, batch: &LargeBatch<'_>) -> Result<Attached> {
        let mut stale = Vec::new();
        let mut has_rows = false;
        let outcome = {
            let mut inner = self.enter()?;
            let outcome = self.validate(&inner, batch.commit).and_then(|()| {
                self.batch(&mut inner, Some(batch.commit), &mut [], |writer| {
                    // The meta page lists the freed leaves, so it must be in memory before the first change.
                    writer.latest(alluvium_storage::page::meta::META_PAGE)?;
                    for (tree, _) in batch.built {
                        let root = writer.latest(tree.0)?;
                        has_rows |= root.slot_count() > 0;
                    }
                    let mut needs = vec![ReplacementNeeds::default(); batch.rebuilt.len()];
                    for (number, tree) in batch.rebuilt.iter().enumerate() {
                        for (position, leaf) in tree.iter() {
                            let is_current = (self.cache.last_change(leaf.replacement.leaf) <= leaf.at)
                                && btree::measure_replacement(writer, tree.tree, &leaf.replacement, &mut needs[number])
                                    .map_err(refused)?;
                            if !is_current {
                                stale.push((number, position));
                            }
                        }
                    }
                    if has_rows || !stale.is_empty() {
                        // Another transaction has committed to these trees while the new leaves were being built.
                        return Err(SequencerError::Stale);
                    }
                    let log_bytes: usize = needs.iter().map(ReplacementNeeds::log_bytes_bound).sum();
                    if log_bytes > BATCH_LIMIT_BYTES {
                        // The pointers to the new leaves must fit into one batch, because only a batch is atomic.
                        return Err(SequencerError::Refused(too_large(log_bytes)));
                    }
                    let prepared = batch
                        .direct
                        .iter()
                        .map(|tree| btree::prepare(writer, tree.tree, tree.pairs()).map_err(refused))
                        .collect::<Result<Vec<_>, _>>()?;
                    let freed = batch.unused.len() / alluvium_storage::page::meta::META_CAPACITY + 1;
                    let rebuilt: usize = needs.iter().map(ReplacementNeeds::pages_bound).sum();
                    self.check_room_with(&prepared, true, rebuilt + batch.built.len() + freed + writer.feed_pages)?;
                    for (tree, built) in batch.built {
                        writer.apply(tree.0, &built.attach_op())?;
                    }
                    for tree in batch.rebuilt {
                        tree.iter()
                            .try_for_each(|(_, leaf)| btree::replace_leaf(writer, tree.tree, &leaf.replacement))?;
                        if tree.edited_leaves() == 0 {
                            btree::finish_replacing(writer, tree.tree)?;
                        }
                    }
                    for (tree, prepared) in batch.direct.iter().zip(&prepared) {
                        btree::apply_sorted_afresh(writer, prepared, tree.pairs())?;
                    }
                    alluvium_storage::page::meta::free(writer, batch.unused)?;
                    // The records come last, because their leaves may take only the frames that are left over.
                    let edited = batch.rebuilt.iter().filter(|tree| tree.edited_leaves() > 0);
                    for (_, leaf) in edited.flat_map(RebuiltLeaves::iter) {
                        if let Some(records) = &leaf.replacement.records {
                            writer.log_records(leaf.replacement.leaf, records)?;
                        }
                    }
                    Ok(())
                })
            });
            self.leave(inner);
            outcome
        };
        match outcome {
            Ok(lsn) => {
                self.commits.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                Ok(Attached::Done(lsn))
            }
            // In the next four cases no page has changed. The caller removes the obstacle outside the sequencer, and tries again.
            Err(SequencerError::Stale) if has_rows => Ok(Attached::NotEmpty),
            Err(SequencerError::Stale) => Ok(Attached::Stale(stale)),
            Err(SequencerError::NotResident(page)) => Ok(Attached::NotResident(page)),
            Err(SequencerError::NoRoom(pages)) => Ok(Attached::NoRoom(pages)),
            Err(error) => Err(error.into()),
        }
    }
}

fn too_large(bytes: usize) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "transaction is too large")
        .with_detail(format!(
            "Its commit would take about {bytes} bytes of WAL at once; {BATCH_LIMIT_BYTES} are allowed."
        ))
        .with_hint("Split it into several transactions, or create and load the table in one transaction.")
}
