//! The critical section of a large commit: attaching prebuilt leaves.
//!
//! The remaining work is a pointer or some records for each leaf, so the frames are bounded by the tree's inner pages and the time
//! by the number of leaves and the budget for records. A leaf that another commit changed meanwhile is reported:
//! its writes must be built into its current version, or be given as direct writes. A commit for which even the pointers are too many
//! brings new inner pages too ([`RelinkedTrees`]).

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::btree::{self, LeafRecords, PageWriter, Prepared, ReplacementNeeds};
use alluvium_storage::bulk::BulkTree;
use alluvium_storage::page::Page;
use alluvium_storage::record::RedoOp;
use alluvium_storage::{Lsn, PageNo, TreeId};

use super::commit::{BATCH_LIMIT_BYTES, refused};
use super::rebuilt::{RebuiltLeaf, RebuiltLeaves};
use super::writer::BatchWriter;
use super::{Commit, CommitTree, Sequencer, SequencerError};

/// A large commit whose new leaf pages have been built in advance.
pub(crate) struct LargeBatch<'a> {
    /// The commit, which lists the trees to make visible and to drop. Its writes are in the other fields.
    pub(crate) commit: &'a Commit,
    pub(crate) rebuilt: &'a [RebuiltLeaves],
    /// The replacements (tree, position) to leave out, in ascending order. Their writes are among `direct`.
    pub(crate) superseded: &'a [(usize, usize)],
    /// The new contents of trees that were empty.
    pub(crate) built: &'a [(TreeId, BulkTree)],
    /// The few in-memory writes that are applied as in a small commit.
    pub(crate) direct: &'a [CommitTree],
    /// Page numbers taken and not used.
    pub(crate) unused: &'a [PageNo],
    /// The new inner pages of all `rebuilt` trees, if they have been built in advance too.
    pub(crate) relinked: Option<&'a RelinkedTrees>,
}

/// Trees whose rebuilt leaves are already linked into new inner pages.
pub(crate) struct RelinkedTrees {
    /// The new contents of the roots.
    pub(crate) roots: Vec<(TreeId, BulkTree)>,
    /// The pages from which the new ones were built, each with the LSN at which it was read.
    pub(crate) read: Vec<(PageNo, Lsn)>,
    /// The tree that [lists the old pages](alluvium_storage::bulk::Discarded). The commit's direct writes record it as dropped.
    pub(crate) discarded: TreeId,
}

impl LargeBatch<'_> {
    /// Returns the replacements of one of the rebuilt trees that are not superseded, with their positions.
    fn replacements(&self, number: usize) -> impl Iterator<Item = (usize, RebuiltLeaf)> {
        let is_kept = move |position: usize| self.superseded.binary_search(&(number, position)).is_err();
        self.rebuilt[number].iter().filter(move |(position, _)| is_kept(*position))
    }

    /// Returns the replacements that change their leaves by records.
    fn edited(&self) -> impl Iterator<Item = (PageNo, LeafRecords)> {
        let trees = (0..self.rebuilt.len()).filter(|number| self.rebuilt[*number].edited_leaves() > 0);
        let leaves = trees.flat_map(|number| self.replacements(number));
        leaves.filter_map(|(_, leaf)| Some((leaf.replacement.leaf, leaf.replacement.records?)))
    }
}

/// A writer to which some leaves seem not to be in memory, because they still lack their records. A merge must neither read nor change
/// such a leaf.
struct WithoutLeaves<'a, 'w> {
    writer: &'a mut BatchWriter<'w>,
    /// The leaves, in ascending order.
    hidden: &'a [PageNo],
}

impl PageWriter for WithoutLeaves<'_, '_> {
    type Error = SequencerError;

    fn resident(&self, page: PageNo) -> Option<&Page> {
        self.writer.resident(page).filter(|_| self.hidden.binary_search(&page).is_err())
    }

    fn apply(&mut self, page: PageNo, op: &RedoOp<'_>) -> Result<(), SequencerError> {
        self.writer.apply(page, op)
    }

    fn allocate(&mut self) -> Result<PageNo, SequencerError> {
        self.writer.allocate()
    }

    fn note_sparse_leaf(&mut self, tree: TreeId, key: Vec<u8>) {
        self.writer.note_sparse_leaf(tree, key);
    }
}

pub(crate) enum Attached {
    /// The commit was applied, and its batch ends at this LSN.
    Done(Lsn),
    /// Nothing was applied, because these leaves (tree, position) have changed since their replacements were built. The list is empty
    /// for relinked trees, of which any page may have changed.
    Stale(Vec<(usize, usize)>),
    /// Nothing was applied: a tree that was built whole is no longer empty.
    NotEmpty,
    /// Nothing was applied: bring the page to memory.
    NotResident(PageNo),
    /// Nothing was applied: make room for so many pages.
    NoRoom(usize),
    /// Nothing was applied, because the changes of the inner pages would exceed the longest batch.
    TooLarge(SqlError),
}

impl Sequencer {
    /// Makes one attempt to attach the rebuilt leaves. The caller must have loaded and pinned the inner pages.
    pub(crate) fn attach_rebuilt(&self, batch: &LargeBatch<'_>) -> Result<Attached> {
        let mut stale = Vec::new();
        let mut has_rows = false;
        let mut log_bytes = 0;
        let edited: Vec<(PageNo, LeafRecords)> = batch.edited().collect();
        // Only the writes of superseded replacements share a tree with edited leaves.
        let mut hidden: Vec<PageNo> =
            if batch.superseded.is_empty() { Vec::new() } else { edited.iter().map(|(leaf, _)| *leaf).collect() };
        assert!(batch.relinked.is_none() || batch.superseded.is_empty(), "a relinked tree gets no direct writes");
        let (replaced, roots, read) = match batch.relinked {
            Some(relinked) => (&[][..], &relinked.roots[..], &relinked.read[..]),
            None => (batch.rebuilt, &[][..], &[][..]),
        };
        hidden.sort_unstable();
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
                    if read.iter().any(|(page, at)| self.cache.last_change(*page) > *at) {
                        return Err(SequencerError::Stale);
                    }
                    roots.iter().try_for_each(|(tree, _)| writer.latest(tree.0).map(drop))?;
                    let prepared = batch
                        .direct
                        .iter()
                        .map(|tree| btree::prepare(writer, tree.tree, tree.pairs()).map_err(refused))
                        .collect::<Result<Vec<_>, _>>()?;
                    let mut written: Vec<PageNo> = prepared.iter().flat_map(Prepared::leaf_pages).collect();
                    written.sort_unstable();
                    let mut needs = vec![ReplacementNeeds::default(); replaced.len()];
                    for (number, tree) in replaced.iter().enumerate() {
                        for (position, leaf) in batch.replacements(number) {
                            // An unchanged leaf gets direct writes if it has taken over the keys of a removed neighbour.
                            let is_current = (self.cache.last_change(leaf.replacement.leaf) <= leaf.at)
                                && written.binary_search(&leaf.replacement.leaf).is_err()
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
                    log_bytes = needs.iter().map(ReplacementNeeds::log_bytes_bound).sum();
                    if log_bytes > BATCH_LIMIT_BYTES {
                        // The pointers to the new leaves must fit into one batch, because only a batch is atomic.
                        return Err(SequencerError::Refused(too_large(log_bytes)));
                    }
                    let freed = batch.unused.len() / alluvium_storage::page::meta::META_CAPACITY + 1;
                    let rebuilt: usize = needs.iter().map(ReplacementNeeds::pages_bound).sum();
                    self.check_room_with(
                        &prepared,
                        true,
                        rebuilt + batch.built.len() + roots.len() + freed + writer.feed_pages,
                    )?;
                    for (tree, built) in batch.built.iter().chain(roots) {
                        writer.apply(tree.0, &built.attach_op())?;
                    }
                    for (number, tree) in replaced.iter().enumerate() {
                        batch
                            .replacements(number)
                            .try_for_each(|(_, leaf)| btree::replace_leaf(writer, tree.tree, &leaf.replacement))?;
                        if tree.edited_leaves() == 0 {
                            btree::finish_replacing(writer, tree.tree)?;
                        }
                    }
                    for (tree, prepared) in batch.direct.iter().zip(&prepared) {
                        btree::apply_sorted_afresh(
                            &mut WithoutLeaves { writer, hidden: &hidden },
                            prepared,
                            tree.pairs(),
                        )?;
                    }
                    alluvium_storage::page::meta::free(writer, batch.unused)?;
                    // The records come last, because their leaves may take only the frames that are left over.
                    edited.iter().try_for_each(|(leaf, records)| writer.log_records(*leaf, records))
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
            // In the next five cases no page has changed. The caller removes the obstacle outside the sequencer, and tries again.
            Err(SequencerError::Stale) if has_rows => Ok(Attached::NotEmpty),
            Err(SequencerError::Stale) => Ok(Attached::Stale(stale)),
            Err(SequencerError::NotResident(page)) => Ok(Attached::NotResident(page)),
            Err(SequencerError::NoRoom(pages)) => Ok(Attached::NoRoom(pages)),
            Err(SequencerError::Refused(error)) if log_bytes > BATCH_LIMIT_BYTES => Ok(Attached::TooLarge(error)),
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
