//! [`PieceReader`]: reads the pieces of one branch in order, with several requests in flight.
//!
//! Only a piece tells where the next one starts, so the pieces ahead are taken from a listing. The listing is a guess: a piece that
//! was read ahead is used only if the chain arrives at its start. A wrong or stale listing therefore costs time and nothing else.

use std::collections::VecDeque;

use alluvium_logstore_api::archive::{ArchiveId, ArchivedRange};
use alluvium_objects::{ObjectStore, Transfers};
use alluvium_storage::{BranchId, Lsn};

use super::reader::{ReadError, find_piece, read_piece};
use super::{Piece, STRETCH_BITS, parse_piece_key, stretch_folder};

/// The number of consecutive pieces after which a reader lists and reads ahead. Most readers need only one or two.
const PIECES_BEFORE_LISTING: u32 = 2;

/// A reader of consecutive pieces.
#[derive(Debug)]
pub struct PieceReader {
    store: ObjectStore,
    branch: BranchId,
    /// The archive of the last piece, and the end of that piece.
    last: Option<(ArchiveId, Lsn)>,
    /// The number of consecutive pieces that have been read.
    consecutive: u32,
    /// The listed starts that have not been requested, in ascending order.
    listed: VecDeque<Lsn>,
    /// The position before which the archive has been listed.
    listed_until: Lsn,
    /// The start of each piece in `ahead`.
    requested: VecDeque<Lsn>,
    ahead: Transfers<Piece, ReadError>,
}

impl PieceReader {
    /// Creates a reader of a branch's pieces. It sends no request yet.
    pub fn new(store: &ObjectStore, branch: BranchId) -> PieceReader {
        PieceReader {
            store: store.clone(),
            branch,
            last: None,
            consecutive: 0,
            listed: VecDeque::new(),
            listed_until: Lsn::ZERO,
            requested: VecDeque::new(),
            ahead: store.downloads(),
        }
    }

    /// Reads the piece that contains `position`, with the arguments and the errors of [`find_piece`]. The pieces that follow it
    /// and start before `until` may be read ahead.
    pub async fn find(
        &mut self,
        range: &ArchivedRange,
        position: Lsn,
        hint: Option<Lsn>,
        until: Lsn,
    ) -> Result<Piece, ReadError> {
        if self.last.take() != Some((range.archive, position)) || position < range.begin {
            // The reader is new, has failed, or does not continue where it was.
            *self = PieceReader::new(&self.store, self.branch);
        }
        let piece = match self.take_ahead(position).await {
            Some(piece) => piece,
            None => find_piece(&self.store, self.branch, range, position, hint).await?,
        };
        self.consecutive = self.consecutive.saturating_add(1);
        self.read_ahead(range.archive, &piece, until.min(range.end)).await;
        self.last = Some((range.archive, piece.end_lsn()));
        Ok(piece)
    }

    /// Returns the piece that starts at `start`, if it was read ahead. A failed read is left for the caller to repeat, because the
    /// piece may have been repaired since.
    async fn take_ahead(&mut self, start: Lsn) -> Option<Piece> {
        while let Some(requested) = self.requested.pop_front_if(|requested| *requested <= start) {
            let read = self.ahead.next().await.expect("each request has an entry");
            if requested == start {
                return read.ok();
            }
        }
        None
    }

    /// Requests the pieces after `piece` that start before `until`, as far as the store's budget allows.
    async fn read_ahead(&mut self, archive: ArchiveId, piece: &Piece, until: Lsn) {
        let next = piece.end_lsn();
        let is_worth_listing = self.consecutive >= PIECES_BEFORE_LISTING
            && until.0.saturating_sub(next.0) > 2 * next.since(piece.start_lsn());
        if is_worth_listing && next >= self.listed_until {
            self.list(archive, next, until).await;
        }
        while let Some(&start) = self.listed.front() {
            let bytes = self.listed.get(1).unwrap_or(&self.listed_until).since(start);
            if !self.ahead.has_room(bytes) {
                return;
            }
            self.listed.pop_front();
            self.requested.push_back(start);
            let store = self.store.clone();
            let branch = self.branch;
            self.ahead.start(bytes, async move { read_piece(&store, archive, branch, start).await });
        }
    }

    /// Lists the starts from `from` on, up to `until` or the end of their folder.
    async fn list(&mut self, archive: ArchiveId, from: Lsn, until: Lsn) {
        let stretch = from.0 >> STRETCH_BITS;
        self.listed_until = until.min(Lsn((stretch + 1) << STRETCH_BITS));
        // If the store is away, the read of the next piece reports that.
        let keys = self.store.list(&stretch_folder(archive, self.branch, stretch)).await.unwrap_or_default();
        let starts = keys.iter().filter_map(|key| parse_piece_key(key));
        let mut starts: Vec<Lsn> = starts.filter(|start| (from..self.listed_until).contains(start)).collect();
        starts.sort_unstable();
        self.listed = starts.into();
    }
}
