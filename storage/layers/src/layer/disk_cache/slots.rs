//! [`Slots`]: the index of the cached pieces, and the order in which they are evicted. Pure.
//!
//! The first victims are the objects that no shard lists, then those that only reads of history need. They go one object after the
//! other. The pieces of the present layers go last, by a clock that passes over indexes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::Range;

use hashbrown::HashMap;

use super::frames::ObjectId;

/// The clock passes over the indexes of layers in at most one of this many slots.
const INDEX_SHARE: u32 = 16;
/// In a cache that has been short of room, copies that cannot all stay leave one of this many slots to new layers. The next merge would
/// otherwise evict what has just been fetched.
const HEADROOM_SHARE: u32 = 8;

/// One piece of one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Piece {
    pub object: ObjectId,
    /// The piece's position in the object, from zero.
    pub number: u32,
}

/// The value of an object to the cache, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// No attached shard has the object. It has been replaced, or its shard is dormant or has moved.
    Unlisted,
    /// Only reads of older states need the object.
    History,
    /// Reads of the newest state need the object, or it has just been written.
    Present,
}

/// The pieces that a write may displace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Eviction {
    Never,
    /// The pieces of objects below [`Rank::Present`].
    OfHistory,
    /// History first, then the present pieces that have not been read for the longest time.
    OfAny,
}

/// A slot that belongs to one writer until it is filled or freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reserved {
    pub slot: u32,
    /// Whether the table on disk still names an evicted piece in this slot.
    pub was_filled: bool,
}

#[derive(Clone, Copy, Debug)]
struct Filled {
    piece: Piece,
    /// Whether the piece has been read since the clock passed it.
    is_used: bool,
    is_index: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Object {
    cached_pieces: u32,
    /// The length of the object in pieces, as of its last claim.
    all_pieces: u32,
    present_claims: u32,
    history_claims: u32,
    /// Whether the object was written here and has not been claimed yet.
    is_new: bool,
}

impl Object {
    fn rank(self) -> Rank {
        match self {
            Object { present_claims: 1.., .. } | Object { is_new: true, .. } => Rank::Present,
            Object { history_claims: 1.., .. } => Rank::History,
            _ => Rank::Unlisted,
        }
    }

    fn spare_pieces(self) -> u32 {
        if self.rank() < Rank::Present { self.cached_pieces } else { 0 }
    }

    fn needed_pieces(self) -> u64 {
        if self.present_claims > 0 { self.all_pieces.into() } else { 0 }
    }
}

/// The content of each slot of the file of pieces. A slot is filled, free, or reserved.
#[derive(Debug, Default)]
pub(super) struct Slots {
    capacity: u32,
    /// The slots that have ever been used. All later ones are free.
    slots: Vec<Option<Filled>>,
    /// The free slots among `slots`. The lowest is taken first, so that the pieces of an object are mostly adjacent.
    free: BinaryHeap<Reverse<u32>>,
    places: BTreeMap<Piece, u32>,
    /// The objects that have pieces or claims.
    objects: HashMap<ObjectId, Object>,
    /// The objects below [`Rank::Present`] that have pieces, in the order of their eviction.
    spare: BTreeSet<(Rank, ObjectId)>,
    spare_pieces: u32,
    /// The total length of the objects that are claimed as present, whether they are cached or not.
    needed_pieces: u64,
    index_pieces: u32,
    hand: usize,
    is_tight: bool,
    /// Whether the disk has no space for more pieces. Free slots are holes in the file, so none of them is taken then.
    pub is_disk_full: bool,
}

impl Slots {
    pub fn new(capacity: u32) -> Slots {
        Slots { capacity, ..Slots::default() }
    }

    /// Adds a piece of an earlier run. Slots must ascend. Returns false, and leaves the slot free, if the piece is known already.
    pub fn load(&mut self, slot: u32, piece: Piece) -> bool {
        assert!((self.slots.len() as u32..self.capacity).contains(&slot), "slot {slot} after {}", self.slots.len());
        self.free.extend((self.slots.len() as u32..slot).map(Reverse));
        self.slots.resize(slot as usize + 1, None);
        let is_filled = self.fill(slot, piece);
        self.free.extend((!is_filled).then_some(Reverse(slot)));
        is_filled
    }

    /// The number of slots up to the last one that has been used.
    pub fn extent(&self) -> u32 {
        self.slots.len() as u32
    }

    /// Whether a piece has been evicted, or an object has been refused, since the start.
    pub fn is_tight(&self) -> bool {
        self.is_tight
    }

    /// The number of pieces of the present layers, and the number that the cache can hold now.
    pub fn demand(&self) -> (u64, u64) {
        (self.needed_pieces, if self.is_disk_full { self.places.len() as u64 } else { self.capacity.into() })
    }

    pub fn rank(&self, object: ObjectId) -> Rank {
        self.objects.get(&object).map_or(Rank::Unlisted, |found| found.rank())
    }

    /// Returns the slot of a piece. With `counts_use`, the clock spares the piece for one more round.
    pub fn find(&mut self, piece: Piece, counts_use: bool) -> Option<u32> {
        let slot = *self.places.get(&piece)?;
        self.filled(slot).is_used |= counts_use;
        Some(slot)
    }

    fn filled(&mut self, slot: u32) -> &mut Filled {
        self.slots[slot as usize].as_mut().expect("the slot of a piece is filled")
    }

    /// Returns the cached pieces among the `numbers` of an object, in ascending order.
    pub fn cached(&self, object: ObjectId, numbers: Range<u32>) -> impl DoubleEndedIterator<Item = Piece> {
        let range = Piece { object, number: numbers.start }..Piece { object, number: numbers.end };
        self.places.range(range).map(|(piece, _)| *piece)
    }

    /// Decides whether a copy of `pieces` more pieces of an object fits, and what it may evict. An object that no shard lists is
    /// about to be listed as present.
    pub fn admit(&mut self, object: ObjectId, pieces: u32) -> Option<Eviction> {
        let free = self.free_slots();
        let headroom = if self.is_tight { self.capacity / HEADROOM_SHARE } else { 0 };
        let admitted = match self.rank(object) {
            Rank::History => (pieces <= free.saturating_sub(headroom)).then_some(Eviction::Never),
            // The present layers do not fit in any case.
            Rank::Present if self.needed_pieces > self.capacity.into() => {
                (pieces + headroom <= free + self.spare_pieces).then_some(Eviction::OfHistory)
            }
            Rank::Unlisted | Rank::Present => (pieces <= free + self.spare_pieces).then_some(Eviction::OfHistory),
        };
        self.is_tight |= admitted.is_none();
        admitted
    }

    fn free_slots(&self) -> u32 {
        if self.is_disk_full { 0 } else { self.free.len() as u32 + self.capacity - self.extent() }
    }

    /// Decides whether the index of an object fits, if it lies in `pieces` pieces, and what it may evict.
    pub fn admit_index(&self, object: ObjectId, pieces: u32) -> Option<Eviction> {
        let is_within_share = self.index_pieces + pieces <= self.capacity / INDEX_SHARE;
        match self.rank(object) {
            Rank::Present => is_within_share.then_some(Eviction::OfAny),
            Rank::Unlisted | Rank::History => {
                (is_within_share && pieces <= self.free_slots()).then_some(Eviction::Never)
            }
        }
    }

    /// Protects a piece from the clock, if it is cached.
    pub fn mark_index(&mut self, piece: Piece) {
        if let Some(slot) = self.find(piece, false) {
            self.index_pieces += u32::from(!std::mem::replace(&mut self.filled(slot).is_index, true));
        }
    }

    pub fn is_index(&mut self, piece: Piece) -> bool {
        self.find(piece, false).is_some_and(|slot| self.filled(slot).is_index)
    }

    /// Takes a free slot, or else the slot of a victim.
    pub fn reserve(&mut self, eviction: Eviction) -> Option<Reserved> {
        if self.free_slots() > 0 {
            let slot = self.free.pop().map_or(self.extent(), |Reverse(slot)| slot);
            self.slots.resize(self.slots.len().max(slot as usize + 1), None);
            return Some(Reserved { slot, was_filled: false });
        }
        self.is_tight = true;
        let victim = match (eviction, self.spare.first()) {
            (Eviction::Never, _) | (Eviction::OfHistory, None) => None,
            (_, Some((_, object))) => self.cached(*object, 0..u32::MAX).next(),
            (Eviction::OfAny, None) => self.turn_clock(),
        };
        Some(Reserved { slot: self.take(victim?)?, was_filled: true })
    }

    fn turn_clock(&mut self) -> Option<Piece> {
        for _ in 0..2 * self.slots.len() {
            self.hand = (self.hand + 1) % self.slots.len();
            if let Some(filled) = &mut self.slots[self.hand]
                && !filled.is_index
                && !std::mem::take(&mut filled.is_used)
            {
                return Some(filled.piece);
            }
        }
        None
    }

    /// Puts a piece into a reserved slot. Returns false, and leaves the slot reserved, if another writer has been faster.
    pub fn fill(&mut self, slot: u32, piece: Piece) -> bool {
        assert!(self.slots[slot as usize].is_none(), "slot {slot} is filled twice");
        if *self.places.entry(piece).or_insert(slot) != slot {
            return false;
        }
        self.slots[slot as usize] = Some(Filled { piece, is_used: false, is_index: false });
        self.update(piece.object, |object| object.cached_pieces += 1);
        true
    }

    /// Removes a piece, and returns its slot, which is reserved for the caller.
    pub fn take(&mut self, piece: Piece) -> Option<u32> {
        let slot = self.places.remove(&piece)?;
        let filled = self.slots[slot as usize].take().expect("the slot of a piece is filled");
        self.index_pieces -= u32::from(filled.is_index);
        self.update(piece.object, |object| object.cached_pieces -= 1);
        Some(slot)
    }

    /// Frees a reserved slot.
    pub fn free(&mut self, slot: u32) {
        assert!(self.slots[slot as usize].is_none(), "slot {slot} is freed while it is filled");
        self.free.push(Reverse(slot));
    }

    /// Ranks an unlisted object that has pieces as present, until its first claim.
    pub fn mark_new(&mut self, object: ObjectId) {
        self.update(object, |object| object.is_new |= object.rank() == Rank::Unlisted);
    }

    /// Records that a shard lists an object of `all_pieces`.
    pub fn claim(&mut self, object: ObjectId, all_pieces: u32, is_present: bool) {
        self.update(object, |object| {
            object.is_new = false;
            object.all_pieces = all_pieces;
            object.present_claims += u32::from(is_present);
            object.history_claims += u32::from(!is_present);
        });
    }

    /// Ends one [`Slots::claim`].
    pub fn unclaim(&mut self, object: ObjectId, is_present: bool) {
        self.update(object, |object| {
            object.present_claims -= u32::from(is_present);
            object.history_claims -= u32::from(!is_present);
        });
    }

    /// Changes an object, and with it the totals and the order of eviction.
    fn update(&mut self, id: ObjectId, change: impl FnOnce(&mut Object)) {
        let object = self.objects.entry(id).or_default();
        let before = *object;
        change(object);
        object.is_new &= object.cached_pieces > 0;
        let after = *object;
        if after.cached_pieces == 0 && after.rank() == Rank::Unlisted {
            self.objects.remove(&id);
        }
        self.spare_pieces = self.spare_pieces - before.spare_pieces() + after.spare_pieces();
        self.needed_pieces = self.needed_pieces - before.needed_pieces() + after.needed_pieces();
        let place = |object: Object| (object.spare_pieces() > 0).then_some((object.rank(), id));
        if place(before) != place(after) {
            if let Some(old) = place(before) {
                self.spare.remove(&old);
            }
            self.spare.extend(place(after));
        }
    }
}
