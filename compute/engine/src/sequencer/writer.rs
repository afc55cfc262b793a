//! The latest pages: [`BatchWriter`], as trees change them within one batch, and [`NewestReader`], as
//! the holder of the sequencer reads them.

use alluvium_base::error::SqlError;
use alluvium_storage::batch::BatchEncoder;
use alluvium_storage::btree::{LeafRecords, PageReader, PageWriter, TreeError};
use alluvium_storage::page::{Page, meta};
use alluvium_storage::record::RedoOp;
use alluvium_storage::{PageNo, TreeId};

use super::SequencerError;
use crate::cache::reclamation::Guard;
use crate::cache::{Change, CopiedPage, PageCache};

/// The sequencer's lists of the pages that a batch changes.
pub(super) struct ChangedPages<'a> {
    pub(super) changes: &'a mut Vec<Change>,
    /// Pages that are freed without a new version in memory.
    pub(super) freed: &'a mut Vec<PageNo>,
    /// Leaves whose records are logged without a new version in memory.
    pub(super) unapplied: &'a mut Vec<PageNo>,
}

/// The page writer of one batch. It may exist only while its creator holds the sequencer lock.
pub(super) struct BatchWriter<'a> {
    cache: &'a PageCache,
    encoder: &'a mut BatchEncoder,
    changes: &'a mut Vec<Change>,
    /// Pages that are freed without a new version in memory.
    freed: &'a mut Vec<PageNo>,
    unapplied: &'a mut Vec<PageNo>,
    applying: &'a mut bool,
    /// The leaves that were copied in advance, sorted by page number.
    copies: &'a mut [CopiedPage],
    guard: &'a Guard,
    /// The pages that the change feed may need after the commit's own writes.
    pub(super) feed_pages: usize,
    /// The segment of the change feed that the rest of the batch writes to.
    pub(super) segment: Option<TreeId>,
    /// The number of redo records in the batch so far.
    pub(super) records: u64,
    /// A key of each leaf that the batch has left nearly empty, with its tree.
    pub(super) sparse_leaves: Vec<(TreeId, Vec<u8>)>,
}

impl<'a> BatchWriter<'a> {
    /// Creates a writer from the sequencer's state. The caller must hold the sequencer lock for the writer's lifetime.
    pub(super) fn new(
        cache: &'a PageCache,
        encoder: &'a mut BatchEncoder,
        pages: ChangedPages<'a>,
        applying: &'a mut bool,
        copies: &'a mut [CopiedPage],
        guard: &'a Guard,
    ) -> Self {
        let ChangedPages { changes, freed, unapplied } = pages;
        Self {
            cache,
            encoder,
            changes,
            freed,
            unapplied,
            applying,
            copies,
            guard,
            feed_pages: 0,
            segment: None,
            records: 0,
            sparse_leaves: Vec::new(),
        }
    }

    /// Reserves buffer space for `bytes` of records.
    pub(super) fn reserve(&mut self, bytes: usize) {
        self.encoder.reserve(bytes);
    }

    /// Makes the batch enter the log although it has no record, by giving it a receipt that belongs to no session.
    pub(super) fn keep_if_empty(&mut self) {
        self.encoder.add_receipt(&alluvium_storage::batch::Receipt { attachment: 0, bytes: Vec::new() });
    }

    /// Pads the batch to at least `bytes`, in order to advance the LSN. No record may follow.
    pub(super) fn pad(&mut self, bytes: usize) {
        self.encoder.pad(bytes);
    }

    /// Logs records that were made for the current version of a leaf. They are also applied if the leaf is in memory and a frame
    /// can be spared. Otherwise its next reader fetches the leaf. The rest of the batch must not read or change the leaf.
    pub(super) fn log_records(&mut self, leaf: PageNo, records: &LeafRecords) -> Result<(), SequencerError> {
        assert!(!self.cache.changes_in_place(leaf, self.guard), "leaf {leaf} has changed since its records were made");
        if self.cache.spare_frames() > self.feed_pages && self.resident(leaf).is_some() {
            return records.iter().try_for_each(|record| self.apply(leaf, &record.op));
        }
        // There are no records if the commit only deletes keys that the leaf does not have.
        if records.count > 0 {
            *self.applying = true;
            self.encoder.push_encoded(&records.encoded, records.count);
            self.records += u64::from(records.count);
            self.unapplied.push(leaf);
        }
        Ok(())
    }

    /// Makes a copy of a page's current version the new one, and logs the records that were applied to it.
    pub(super) fn install(&mut self, copy: &mut CopiedPage, records: &LeafRecords) {
        if records.count == 0 {
            // The commit only deletes keys that the leaf does not have. A page gets no new LSN without a record.
            return;
        }
        let page = copy.page;
        *self.applying = true;
        assert!(copy.is_of_current(self.cache, self.guard), "page {page} has changed since it was copied");
        self.encoder.push_encoded(&records.encoded, records.count);
        self.records += u64::from(records.count);
        // SAFETY: the maker holds the sequencer, and the exclusive borrow has ended all references to pages.
        unsafe { self.cache.change(page, false, |source, lsn| copy.of(source, lsn), self.changes, self.guard) };
    }
}

impl PageWriter for BatchWriter<'_> {
    type Error = SequencerError;

    #[inline]
    fn resident(&self, page: PageNo) -> Option<&Page> {
        // SAFETY: the maker holds the sequencer; pages are changed by `apply` only, which borrows the
        // writer exclusively and keeps no reference.
        unsafe { self.cache.newest_page(page, self.guard) }
    }

    fn allocate(&mut self) -> Result<PageNo, SequencerError> {
        let page = meta::allocate(self)?;
        if let Some(tree) = self.segment {
            self.cache.note_feed_page(tree, page);
        }
        Ok(page)
    }

    fn note_sparse_leaf(&mut self, tree: TreeId, key: Vec<u8>) {
        self.sparse_leaves.push((tree, key));
    }

    fn apply(&mut self, page: PageNo, op: &RedoOp<'_>) -> Result<(), SequencerError> {
        if page.0 >= crate::cache::MAX_PAGES {
            let damaged = TreeError::Damaged { tree: Default::default(), page, reason: "page number is too large" };
            return Err(SequencerError::Broken(damaged));
        }
        *self.applying = true;
        self.encoder.push(page, op);
        self.records += 1;
        // A batch may free more pages than there are frames.
        if matches!(op, RedoOp::Free) && !self.cache.changes_in_place(page, self.guard) {
            self.freed.push(page);
            return Ok(());
        }
        let copies = &mut *self.copies;
        let copied = |source, lsn| {
            let at = copies.binary_search_by_key(&page, |copy| copy.page).ok()?;
            copies[at].of(source, lsn)
        };
        // SAFETY: as in `resident`; references given out by it have ended.
        let target = unsafe { self.cache.change(page, op.initializes_page(), copied, self.changes, self.guard) };
        let Some(target) = target else {
            return Err(SequencerError::Refused(SqlError::internal(format!(
                "page {page} was not in memory, or no memory was left, while a commit was applied"
            ))));
        };
        alluvium_storage::record::redo::redo(target, op)
            .map_err(|error| SequencerError::Broken(TreeError::Damaged { tree: target.tree(), page, reason: error.0 }))
    }
}

/// A reader of the newest page versions. It may exist only while its creator holds the sequencer lock and changes
/// nothing.
pub(super) struct NewestReader<'a> {
    cache: &'a PageCache,
    guard: &'a Guard,
}

impl<'a> NewestReader<'a> {
    pub(super) fn new(cache: &'a PageCache, guard: &'a Guard) -> Self {
        Self { cache, guard }
    }
}

impl<'g> PageReader for NewestReader<'g> {
    type Error = SequencerError;
    type Ref<'a>
        = &'g Page
    where
        Self: 'a;
    type Owned = &'g Page;

    fn page(&self, page: PageNo) -> Result<&'g Page, SequencerError> {
        // SAFETY: the maker holds the sequencer and changes nothing while the reader exists.
        unsafe { self.cache.newest_page(page, self.guard) }.ok_or(SequencerError::NotResident(page))
    }

    fn page_owned(&self, page: PageNo) -> Result<&'g Page, SequencerError> {
        self.page(page)
    }
}
