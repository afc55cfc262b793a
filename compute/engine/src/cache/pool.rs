//! [`FramePool`]: the page cache's memory, as one contiguous region.
//!
//! A *frame* is a page and, in an array of its own, a header of one cache line. Frames are named by their
//! index, so that the addresses of both follow from one number and the processor can fetch them side by
//! side. The address space is reserved at once; memory is touched (pre-faulted) a chunk at a time, by the eviction
//! thread ahead of use, because a page fault in the sequencer costs more than the commit.
//!
//! ```text
//!   free ──take──► held by one thread ──published in a chain──► shared ──unlinked──► waits for an epoch
//!    ▲                                                                                      │
//!    └───────────────── release, or the last unpin if it is pinned ◄───────────────────────┘
//! ```

use std::ptr::NonNull;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use alluvium_base::system;
use alluvium_storage::page::prefetch::{prefetch, prefetch_at};
use alluvium_storage::page::{PAGE_SIZE_BYTES, PREFETCH_BYTES, Page};
use alluvium_storage::{Lsn, PageNo};
use crossbeam_utils::CachePadded;
use smallvec::SmallVec;

use super::region::Region;
use super::surplus::Surplus;
use crate::sync::{AtomicU32, AtomicU64, Mutex, MutexGuard};
use crate::threads::{self, STRIPES};

/// A frame's index; never zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Frame(pub(super) u32);

/// The placeholder LSN of a page version whose log batch is still being built.
pub(super) const PENDING: u64 = u64::MAX;
/// The placeholder end LSN of a page version that has not been superseded.
pub(super) const CURRENT: u64 = u64::MAX;
/// The flag in the pin count of an unlinked frame that the last unpin must free.
const ORPHAN: u32 = 1 << 31;
/// The number of frames that are pre-faulted at a time (2 MiB).
const CHUNK_FRAMES: u32 = 256;
/// The most free frames that are kept pre-faulted while untouched frames remain (16 MiB). A load that fills the
/// cache uses a few of them during each pause of the eviction thread.
const AHEAD_FRAMES: usize = 2048;
/// The number of frames that a thread takes at once for the copies of its commits.
pub(super) const STOCK_FRAMES: usize = 8;
/// The limit from which threads keep stocks (128 MiB). All stocks together then have at most a sixteenth of the frames.
pub(super) const MIN_STOCKED_LIMIT: u32 = (16 * STRIPES * STOCK_FRAMES) as u32;

/// The frames that one thread has taken in advance. They count as in use.
type Stock = parking_lot::Mutex<SmallVec<Frame, STOCK_FRAMES>>;

/// Metadata of a frame's page. All atomics: readers walk chains while others change them.
#[repr(align(64))]
pub(super) struct FrameHeader {
    /// Version's first LSN; [`PENDING`] while its batch is open.
    pub(super) lsn: AtomicU64,
    /// First LSN at which the version no longer holds, or [`CURRENT`].
    pub(super) end: AtomicU64,
    /// The number of the page in the frame.
    pub(super) page: AtomicU64,
    /// A fetched page is exempt from eviction until the cache's count of fetched and evicted pages reaches this value.
    pub(super) spared_until: AtomicU64,
    /// The next frame in the chain of the page's bucket, or zero.
    pub(super) next: AtomicU32,
    pins: AtomicU32,
    /// Whether the frame has been read since the clock sweep last passed it.
    pub(super) referenced: AtomicBool,
    /// Whether the frame has been read since the last sweep of the working set.
    pub(super) used: AtomicBool,
    /// The tier from which the page was prefetched, until a statement is charged for it. Otherwise 0.
    pub(super) prefetched_from: AtomicU8,
    /// The number of the [`Demand`](alluvium_pagecache::disk::Demand) for which the page came into memory.
    pub(super) demand: AtomicU8,
    /// Whether the frame is in a version chain, so that the clock sweep may examine it.
    pub(super) linked: AtomicBool,
}

impl FrameHeader {
    pub(super) fn lsn(&self) -> Lsn {
        Lsn(self.lsn.load(Ordering::Acquire))
    }

    pub(super) fn end(&self) -> Lsn {
        Lsn(self.end.load(Ordering::Acquire))
    }

    pub(super) fn is_current(&self) -> bool {
        self.end.load(Ordering::Acquire) == CURRENT
    }

    pub(super) fn page(&self) -> PageNo {
        PageNo(self.page.load(Ordering::Relaxed))
    }

    pub(super) fn is_pinned(&self) -> bool {
        self.pins.load(Ordering::Relaxed) != 0
    }

    /// Marks the frame as used. It writes only if a flag changes, because all threads read hot pages.
    #[inline]
    pub(super) fn touch(&self) {
        if !self.referenced.load(Ordering::Relaxed) {
            self.referenced.store(true, Ordering::Relaxed);
        }
        if !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Relaxed);
        }
    }
}

/// The page cache's frames, in one contiguous region of memory.
pub(crate) struct FramePool {
    pages: Region,
    headers: Region,
    /// The number of frames that may be in use, not counting the reserve.
    limit: AtomicU32,
    /// The highest limit that can be set.
    most: u32,
    /// Frames there is address space for: the highest limit and its reserve.
    capacity: u32,
    /// One stock for each stripe of threads, or none if the pool can never be large enough. The lock of a stock precedes `free`.
    stocks: Box<[CachePadded<Stock>]>,
    /// Padded, like the next fields, because commits write it and every reader needs the fields above.
    free: CachePadded<Mutex<FreeFrames>>,
    /// The number of available frames, readable without the lock. It is `free.frames.len()` plus the never-used frames
    /// below the limit.
    available: CachePadded<AtomicU32>,
    /// A copy of `free.in_use` that is readable without the lock.
    in_use: CachePadded<std::sync::atomic::AtomicU32>,
}

struct FreeFrames {
    frames: Vec<u32>,
    /// Lowest index never touched.
    untouched: u32,
    /// Frames taken and not yet released.
    in_use: u32,
    /// Free frames that were set aside after the limit was lowered.
    surplus: Surplus,
    /// More frames have memory than the lowered limit allows.
    has_surplus: bool,
}

/// Returns the number of frames in `bytes`, and at least 16.
pub(super) fn frames_of(bytes: usize) -> u32 {
    u32::try_from(bytes / PAGE_SIZE_BYTES).unwrap_or(u32::MAX / 2).clamp(16, u32::MAX / 2)
}

/// Returns `limit` plus the sequencer's reserve. The reserve is only address space until a commit needs it, because the
/// bounds on a commit's needs are several times its actual needs.
fn with_reserve(limit: u32) -> u32 {
    limit.saturating_mul(4).saturating_add(4096).min(u32::MAX / 2)
}

impl FramePool {
    /// A pool of `limit_bytes` of pages (at least 16 of them), which can grow to `most_bytes`.
    pub(crate) fn new(limit_bytes: usize, most_bytes: usize) -> Self {
        Self::with_system_pages(limit_bytes, most_bytes, system::memory::page_bytes())
    }

    /// A pool that returns memory in units of `system_page_bytes`, which must be a multiple of the system's page size.
    pub(super) fn with_system_pages(limit_bytes: usize, most_bytes: usize, system_page_bytes: usize) -> Self {
        let limit = frames_of(limit_bytes);
        let most = frames_of(most_bytes.max(limit_bytes));
        let capacity = with_reserve(most);
        let frames = capacity as usize + 1;
        let pages = Region::new(frames * PAGE_SIZE_BYTES);
        let headers = Region::new(frames * size_of::<FrameHeader>());
        pages.advise_huge_pages(limit as usize * PAGE_SIZE_BYTES);
        let free = Mutex::new(FreeFrames {
            frames: Vec::new(),
            untouched: 1,
            in_use: 0,
            surplus: Surplus::new(system_page_bytes),
            has_surplus: false,
        });
        let stocks = if most >= MIN_STOCKED_LIMIT { STRIPES } else { 0 };
        Self {
            pages,
            headers,
            limit: AtomicU32::new(limit),
            most,
            capacity,
            stocks: (0..stocks).map(|_| CachePadded::new(Stock::new(SmallVec::new()))).collect(),
            free: CachePadded::new(free),
            available: CachePadded::new(AtomicU32::new(limit)),
            in_use: CachePadded::default(),
        }
    }

    /// Returns the number of frames that may be in use, not counting the reserve.
    pub(crate) fn limit(&self) -> u32 {
        self.limit.load(Ordering::Relaxed)
    }

    /// Changes the frame limit, and with it the reserve. Must not be called while a batch that relies on the reserve is
    /// open.
    pub(super) fn set_limit(&self, limit: u32) {
        let mut free = self.free.lock();
        let limit = limit.min(self.most);
        if limit < self.limit() {
            if !std::mem::replace(&mut free.has_surplus, true) {
                self.pages.forbid_huge_pages();
            }
        } else if limit + CHUNK_FRAMES >= free.untouched {
            self.pages.advise_huge_pages(limit as usize * PAGE_SIZE_BYTES);
        }
        self.limit.store(limit, Ordering::Relaxed);
        self.publish(&free);
        drop(free);
        if limit < MIN_STOCKED_LIMIT {
            for stock in &self.stocks {
                self.release(&std::mem::take(&mut *stock.lock()));
            }
        }
    }

    /// Updates the counts that are read without the lock.
    fn publish(&self, free: &FreeFrames) {
        self.in_use.store(free.in_use, Ordering::Relaxed);
        self.available.store(self.limit().saturating_sub(free.in_use), Ordering::Relaxed);
    }

    /// Returns the memory of free frames to the system while more frames have memory than a lowered limit allows.
    pub(super) fn release_surplus(&self) {
        // The lock is taken for each frame, so that commits go on.
        loop {
            let mut free = self.free.lock();
            free.has_surplus &= free.untouched - 1 - free.surplus.released_frames() > self.limit();
            let Some(index) = free.has_surplus.then(|| free.frames.pop()).flatten() else { return };
            // SAFETY: the run consists of whole system pages. Its frames are free, and the lock keeps them so.
            free.surplus.add(index, |run| unsafe {
                self.pages.release(run.start as usize * PAGE_SIZE_BYTES, run.len() * PAGE_SIZE_BYTES)
            });
            MutexGuard::unlock_fair(free);
        }
    }

    /// Frames that could be taken now.
    pub(crate) fn available(&self) -> u32 {
        self.available.load(Ordering::Relaxed)
    }

    /// Returns the number of frames that are in use beyond the limit.
    pub(super) fn excess(&self) -> u32 {
        self.free.lock().in_use.saturating_sub(self.limit())
    }

    /// Frames that [`FramePool::take_reserved`] could give now.
    pub(crate) fn available_reserved(&self) -> u32 {
        with_reserve(self.limit()).saturating_sub(self.in_use.load(Ordering::Relaxed))
    }

    /// Takes a frame for the caller's exclusive use. Its contents are unspecified. Returns `None` if the pool is at its
    /// limit, in which case the caller must evict pages first.
    pub(crate) fn take(&self) -> Option<Frame> {
        self.take_below(self.limit())
    }

    /// Allocates a frame for the sequencer, beyond the limit if necessary. A commit cannot stop once it has begun to
    /// apply its changes.
    pub(crate) fn take_reserved(&self) -> Option<Frame> {
        self.take_below(with_reserve(self.limit()))
    }

    /// Returns the calling thread's stock, unless the pool is too small for stocks.
    fn stock(&self) -> Option<&Stock> {
        (self.limit() >= MIN_STOCKED_LIMIT).then(|| &*self.stocks[threads::stripe()])
    }

    /// Takes a frame like [`FramePool::take`], but from the thread's stock, so that few commits take the pool's lock.
    pub(super) fn take_stocked(&self) -> Option<Frame> {
        let Some(stock) = self.stock() else { return self.take() };
        let mut stock = stock.lock();
        if stock.is_empty() {
            let mut free = self.free.lock();
            stock.extend((0..STOCK_FRAMES).map_while(|_| self.take_from(&mut free, self.limit())));
        }
        stock.pop()
    }

    /// Frees a frame like [`FramePool::give_back`], but into the thread's stock if that has room.
    pub(super) fn restock(&self, frame: Frame) {
        match self.stock().map(|stock| stock.lock()).filter(|stock| stock.len() < STOCK_FRAMES) {
            Some(mut stock) => stock.push(frame),
            None => self.give_back(frame),
        }
    }

    fn take_below(&self, limit: u32) -> Option<Frame> {
        self.take_from(&mut self.free.lock(), limit)
    }

    fn take_from(&self, free: &mut FreeFrames, limit: u32) -> Option<Frame> {
        if free.in_use >= limit {
            return None;
        }
        if free.frames.is_empty() {
            let FreeFrames { frames, surplus, .. } = &mut *free;
            surplus.take_run(frames);
        }
        if free.frames.is_empty() {
            let from = free.untouched;
            // `in_use < limit ≤ capacity` and nothing on the list: some index was never touched.
            let to = from.saturating_add(CHUNK_FRAMES).min(self.capacity + 1);
            debug_assert!(from < to, "{} frames in use, {from} touched, none free", free.in_use);
            for index in from..to {
                self.prefault(index);
            }
            free.untouched = to;
            free.frames.extend((from..to).rev());
        }
        let frame = free.frames.pop()?;
        free.in_use += 1;
        self.publish(free);
        Some(Frame(frame))
    }

    /// Pre-faults memory that will be needed next, so that taking a frame does not. Never past the limit: the
    /// reserve is touched when a commit takes it.
    pub(super) fn prefault_ahead(&self) {
        loop {
            let (from, to) = {
                let mut free = self.free.lock();
                // The compute of a short-lived branch uses a few dozen frames, and must not pay for megabytes.
                let ahead = AHEAD_FRAMES.min(self.limit() as usize / 8).min(free.in_use as usize);
                let from = free.untouched;
                let to = free.untouched.saturating_add(CHUNK_FRAMES);
                if free.frames.len() >= ahead || to > self.limit() || !free.surplus.is_empty() {
                    return;
                }
                free.untouched = to;
                (from, to)
            };
            for index in from..to {
                self.prefault(index);
            }
            // Below those that were used before, which are warmer.
            self.free.lock().frames.splice(0..0, (from..to).rev());
        }
    }

    /// Writes to every 4 KiB of a frame that is not in use yet.
    fn prefault(&self, index: u32) {
        let start = self.page_pointer(Frame(index)).cast::<u8>();
        for offset in (0..PAGE_SIZE_BYTES).step_by(4096) {
            // SAFETY: within the frame, which lies within the region and which no one else has taken.
            unsafe { start.add(offset).write_volatile(0) };
        }
    }

    /// Frees a frame that is in no version chain and was never pinned.
    pub(crate) fn give_back(&self, frame: Frame) {
        self.release(&[frame]);
    }

    fn release(&self, frames: &[Frame]) {
        let mut free = self.free.lock();
        free.frames.extend(frames.iter().map(|frame| frame.0));
        free.in_use -= u32::try_from(frames.len()).expect("at most all frames");
        self.publish(&free);
    }

    /// Gives back frames that were unlinked at least one epoch ago; those still pinned follow later.
    pub(super) fn release_unlinked(&self, frames: &[Frame]) {
        let mut unpinned = Vec::with_capacity(frames.len());
        for &frame in frames {
            if self.header(frame).pins.fetch_or(ORPHAN, Ordering::AcqRel) == 0 {
                self.header(frame).pins.store(0, Ordering::Relaxed);
                unpinned.push(frame);
            }
        }
        // The sequencer takes the same lock, so each call must be short.
        unpinned.chunks(CHUNK_FRAMES as usize).for_each(|chunk| self.release(chunk));
    }

    /// Keeps a frame from being reused. Only while an epoch guard protects it, or it is pinned already.
    pub(super) fn pin(&self, frame: Frame) {
        let before = self.header(frame).pins.fetch_add(1, Ordering::AcqRel);
        assert!(before & !ORPHAN < ORPHAN - 1, "pin count overflow in frame {frame:?}");
    }

    /// Ends one [`FramePool::pin`].
    pub(super) fn unpin(&self, frame: Frame) {
        let before = self.header(frame).pins.fetch_sub(1, Ordering::AcqRel);
        debug_assert!(before & !ORPHAN > 0, "frame {frame:?} was not pinned");
        if before == ORPHAN | 1 {
            self.header(frame).pins.store(0, Ordering::Relaxed);
            self.give_back(frame);
        }
    }

    #[inline]
    pub(super) fn header(&self, frame: Frame) -> &FrameHeader {
        debug_assert!(frame.0 != 0 && frame.0 <= self.capacity);
        // SAFETY: frames are made by `take_from` only, with indexes up to `capacity`, for which the region has
        // room; zeroed memory is a valid header, whose fields are all atomics.
        unsafe { self.headers.base().cast::<FrameHeader>().add(frame.0 as usize).as_ref() }
    }

    #[inline]
    fn page_pointer(&self, frame: Frame) -> NonNull<Page> {
        // SAFETY: as in `header`.
        unsafe { self.pages.base().cast::<Page>().add(frame.0 as usize) }
    }

    /// Prefetches the header of a frame and the start of its page. The frame may have been reused meanwhile.
    #[inline]
    pub(super) fn prefetch(&self, frame: Frame) {
        prefetch(self.header(frame));
        prefetch_at(self.page_pointer(frame).as_ptr().cast(), PREFETCH_BYTES);
    }

    /// The frame's page.
    ///
    /// # Safety
    /// Until the end of `'a` the page is not changed and the frame not given back: the version is sealed or the
    /// caller holds the sequencer, and the frame is protected by an epoch guard, a pin, or its only owner.
    #[inline]
    pub(super) unsafe fn page<'a>(&self, frame: Frame) -> &'a Page {
        #[cfg(test)]
        crate::sync::model::note_read(self.page_pointer(frame).as_ptr().cast_const());
        // SAFETY: zeroed memory is a valid page; the rest is the caller's promise.
        unsafe { self.page_pointer(frame).as_ref() }
    }

    /// The frame's page, to be changed.
    ///
    /// # Safety
    /// As [`FramePool::page`], and there is no other reader of the page: it is not published yet, or it is the
    /// current version above the sealed boundary and the caller holds the sequencer.
    #[inline]
    #[allow(clippy::mut_from_ref)]
    pub(super) unsafe fn page_mut<'a>(&self, frame: Frame) -> &'a mut Page {
        #[cfg(test)]
        crate::sync::model::note_write(self.page_pointer(frame).as_ptr().cast_const());
        // SAFETY: as above.
        unsafe { self.page_pointer(frame).as_mut() }
    }

    /// Returns the number of frames that have ever been used, which is the range of the clock sweep.
    pub(super) fn touched_frames(&self) -> u32 {
        self.free.lock().untouched
    }
}
