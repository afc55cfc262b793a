//! Holes: the parts of page history that were lost with a damaged object.
//!
//! A reader finds a hole at a damaged block, index or object. A rewrite stores the holes of its inputs in its outputs, so a page
//! stays damaged and never gets another content. A record that initializes a page after a hole's end makes the page readable again.

use std::ops::RangeInclusive;

use alluvium_storage::{BranchId, Generation, LayerName, Lsn, PageNo, ShardId};
use bytes::Buf;

use super::{LayerDescriptor, LayerKind};

/// The encoded size of a `Hole`, which describes lost page history in fifteen numbers.
pub const HOLE_BYTES: usize = 15 * 8;

/// A range of pages whose records with `start_lsn < LSN ≤ end_lsn` may have been lost. For an image layer, `start_lsn`
/// is zero.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hole {
    pub first_page: PageNo,
    /// Last of the pages, inclusive.
    pub last_page: PageNo,
    /// The exclusive lower bound of the missing records' LSNs.
    pub start_lsn: Lsn,
    /// The inclusive upper bound of the missing records' LSNs.
    pub end_lsn: Lsn,
    /// The layer in which the corruption was found. An intact copy of that layer contains the missing data.
    pub source: LayerDescriptor,
}

impl Hole {
    /// Describes the history that is missing after `pages` of a layer are lost.
    pub fn of(layer: &LayerDescriptor, pages: RangeInclusive<PageNo>) -> Hole {
        Hole {
            first_page: *pages.start(),
            last_page: *pages.end(),
            start_lsn: if layer.kind == LayerKind::Image { Lsn::ZERO } else { layer.start_lsn },
            end_lsn: layer.visible_lsn,
            source: layer.clone(),
        }
    }

    pub fn pages(&self) -> RangeInclusive<PageNo> {
        self.first_page..=self.last_page
    }

    /// Returns the part of the hole that lies within a range of pages.
    pub fn within(&self, pages: &RangeInclusive<PageNo>) -> Option<Hole> {
        let first_page = self.first_page.max(*pages.start());
        let last_page = self.last_page.min(*pages.end());
        (first_page <= last_page).then(|| Hole { first_page, last_page, ..self.clone() })
    }

    /// Returns the part of the hole that lies before `page`.
    pub fn before(&self, page: PageNo) -> Option<Hole> {
        self.within(&(PageNo(0)..=PageNo(page.0.checked_sub(1)?)))
    }

    /// Returns the part of the hole that lies after `page`.
    pub fn after(&self, page: PageNo) -> Option<Hole> {
        self.within(&(PageNo(page.0.checked_add(1)?)..=PageNo(u64::MAX)))
    }

    /// Returns the part of the hole that is visible in `layer`, which stores it. [`LayerDescriptor::visible_lsn`]
    /// limits that part.
    pub(super) fn seen_through(&self, layer: &LayerDescriptor) -> Option<Hole> {
        let end_lsn = self.end_lsn.min(layer.visible_lsn);
        (self.start_lsn < end_lsn).then(|| Hole { end_lsn, ..self.clone() })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let Hole { first_page, last_page, start_lsn, end_lsn, source } = self;
        let numbers: [u64; HOLE_BYTES / 8] = [
            first_page.0,
            last_page.0,
            start_lsn.0,
            end_lsn.0,
            source.branch.0,
            source.shard.0,
            source.name.generation.0,
            source.name.sequence,
            u64::from(source.level) << 8 | u64::from(source.kind == LayerKind::Image),
            source.first_page.0,
            source.last_page.0,
            source.start_lsn.0,
            source.end_lsn.0,
            source.size_bytes,
            source.entries,
        ];
        out.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
    }

    pub(super) fn decode(bytes: &[u8; HOLE_BYTES]) -> Hole {
        let mut bytes = &bytes[..];
        let mut next = || bytes.get_u64_le();
        let first_page = PageNo(next());
        let last_page = PageNo(next());
        let start_lsn = Lsn(next());
        let end_lsn = Lsn(next());
        let branch = BranchId(next());
        let shard = ShardId(next());
        let name = LayerName { generation: Generation(next()), sequence: next() };
        let [is_image, level, ..] = next().to_le_bytes();
        let pages = (PageNo(next()), PageNo(next()));
        let lsns = (Lsn(next()), Lsn(next()));
        let source = LayerDescriptor {
            branch,
            shard,
            name,
            kind: if is_image == 0 { LayerKind::Delta } else { LayerKind::Image },
            level,
            first_page: pages.0,
            last_page: pages.1,
            start_lsn: lsns.0,
            end_lsn: lsns.1,
            visible_lsn: lsns.1,
            size_bytes: next(),
            entries: next(),
        };
        Hole { first_page, last_page, start_lsn, end_lsn, source }
    }
}
