//! Page reconstruction: applies redo records to an earlier version. Pure.

use alluvium_pageserver_api::client::PageImage;
use alluvium_storage::page::Page;
use alluvium_storage::record::redo::redo;
use alluvium_storage::record::{Record, RedoOp};
use alluvium_storage::{BranchId, Lsn, PageNo};
use bytes::Bytes;

/// The reason why a page cannot be reconstructed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot reconstruct page {page}: {reason}")]
pub struct ReplayError {
    pub page: PageNo,
    pub reason: String,
}

/// Returns a full-page image record for a checksummed page, or `None` if no such record reproduces its bytes.
pub fn image_record(branch: BranchId, page_no: PageNo, sealed: &[u8]) -> Option<Bytes> {
    let page = Page::open(sealed, branch, page_no).ok()?;
    let op = RedoOp::image_of(&page);
    let mut restored = Page::unused();
    redo(&mut restored, &op).ok()?;
    restored.set_lsn(page.lsn());
    if restored.bytes() != page.bytes() {
        return None;
    }
    let mut bytes = Vec::new();
    Record { page: page_no, op }.encode(&mut bytes);
    Some(Bytes::from(bytes))
}

/// Whether the page's earlier state does not matter once this record is known.
pub fn initializes_page(record: &[u8]) -> bool {
    Record::bytes_initialize_page(record)
}

/// A page to which redo records are being applied.
pub struct Replay {
    branch: BranchId,
    page_no: PageNo,
    page: Box<Page>,
}

impl Replay {
    /// Starts from `base`, if given. The base page is checksummed for the given branch, which is this branch or an
    /// ancestor.
    pub fn new(branch: BranchId, page_no: PageNo, base: Option<(BranchId, &[u8])>) -> Result<Replay, ReplayError> {
        let page = match base {
            Some((sealed_by, bytes)) => Page::open_image_entry(bytes, sealed_by, page_no)
                .map_err(|damage| ReplayError { page: page_no, reason: damage.to_string() })?,
            None => Page::unused(),
        };
        Ok(Replay { branch, page_no, page })
    }

    /// Starts from the result of an earlier replay for this branch.
    pub fn resume(branch: BranchId, page_no: PageNo, base: &PageImage) -> Result<Replay, ReplayError> {
        let mut page = Page::unused();
        page.load_sealed(&base.bytes, base.seal, branch, page_no)
            .map_err(|damage| ReplayError { page: page_no, reason: damage.to_string() })?;
        Ok(Replay { branch, page_no, page })
    }

    /// Applies the next record.
    pub fn apply(&mut self, lsn: Lsn, record: &[u8]) -> Result<(), ReplayError> {
        let failed =
            |reason: String| ReplayError { page: self.page_no, reason: format!("WAL record at {lsn}: {reason}") };
        let record = Record::decode_exact(record).map_err(|error| failed(error.to_string()))?;
        if record.page != self.page_no {
            return Err(failed(format!("belongs to page {}", record.page)));
        }
        redo(&mut self.page, &record.op).map_err(|error| failed(error.to_string()))?;
        self.page.set_lsn(lsn);
        Ok(())
    }

    /// Returns the page with its checksum, and the LSN of its last record.
    pub fn finish(self) -> PageImage {
        let page_lsn = self.page.lsn();
        let (bytes, seal) = self.page.into_sealed(self.branch, self.page_no);
        PageImage { bytes, page_lsn, seal: Some(seal) }
    }

    /// Applies records, oldest first, and returns the page.
    pub fn finish_with(mut self, records: &[(Lsn, Bytes)]) -> Result<PageImage, ReplayError> {
        records.iter().try_for_each(|(lsn, record)| self.apply(*lsn, record))?;
        Ok(self.finish())
    }
}

/// A page to which successive records are being applied. The page may already contain the first records, and any record
/// may initialize it again.
pub struct CatchUp {
    branch: BranchId,
    page_no: PageNo,
    /// The page being replayed. `None` while its contents are unknown.
    replay: Option<Replay>,
    /// The LSN up to which the page already contains its records.
    known_until: Lsn,
}

impl CatchUp {
    /// Starts from `base`, if given: a page that is checksummed for the branch, and the LSN up to which it is valid.
    pub fn new(branch: BranchId, page_no: PageNo, base: Option<(PageImage, Lsn)>) -> CatchUp {
        let replay = base.as_ref().and_then(|(image, _)| Replay::resume(branch, page_no, image).ok());
        CatchUp { branch, page_no, replay, known_until: base.map_or(Lsn::ZERO, |(_, known_until)| known_until) }
    }

    /// Applies the next record.
    pub fn apply(&mut self, lsn: Lsn, record: &[u8]) {
        if self.replay.is_none() && initializes_page(record) {
            self.replay = Replay::new(self.branch, self.page_no, None).ok();
            self.known_until = Lsn::ZERO;
        }
        if lsn > self.known_until && self.replay.as_mut().is_some_and(|replay| replay.apply(lsn, record).is_err()) {
            self.replay = None;
        }
    }

    /// Returns the page with its checksum and the LSN of its last record, or `None` if its contents are unknown.
    pub fn finish(self) -> Option<PageImage> {
        self.replay.map(Replay::finish)
    }
}
