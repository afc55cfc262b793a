//! Cache misses. Concurrent requests for a page share one fetch.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_base::page_reads::Tier;
use alluvium_base::supervision::check_interrupt;
use alluvium_base::system::priority::has_low_priority;
use alluvium_pagecache::disk::Demand;
use alluvium_pageserver_api::client::{GetPage, PageError, PageImage, Priority, own_thread};
use alluvium_storage::page::{Page, PageDamage};
use alluvium_storage::{Lsn, PageNo};
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use parking_lot::{Condvar, Mutex};
use smallvec::SmallVec;
use tokio::time::Instant;

use super::lower::Route;
use super::pool::Frame;
use super::{CacheError, PageCache, PinnedPage, statistics};
use crate::blocking::{INTERRUPT_POLL, block_on, blocking};
use crate::cache::reclamation;
use crate::threads;

/// How long a page server may be away, or make no progress through the log, before a statement fails.
pub(super) const FETCH_DEADLINE: Duration = Duration::from_secs(30);
const FIRST_RETRY: Duration = Duration::from_millis(2);
const LAST_RETRY: Duration = Duration::from_millis(250);
/// The time that a cache miss waits for memory, which is freed when commits become durable or pins are released.
const ROOM_DEADLINE: Duration = Duration::from_secs(30);

/// A page or the reason for its absence, and the tier that gave it.
pub(super) type Answer = (Result<PageImage, PageError>, Tier);

/// Fetches under way.
#[derive(Default)]
pub(super) struct Flights {
    pages: Mutex<HashMap<PageNo, Arc<PendingFetch>>>,
}

#[derive(Default)]
struct PendingFetch {
    landed: Mutex<bool>,
    wake: Condvar,
}

/// The right to fetch some pages. Dropping it wakes the threads that wait for them, whatever the outcome.
pub(super) struct FetchGuard {
    cache: Arc<PageCache>,
    pub(super) pages: SmallVec<PageNo, 1>,
    flight: Arc<PendingFetch>,
}

impl Drop for FetchGuard {
    fn drop(&mut self) {
        let mut flights = self.cache.flights.pages.lock();
        self.pages.iter().for_each(|page| drop(flights.remove(page)));
        drop(flights);
        *self.flight.landed.lock() = true;
        self.flight.wake.notify_all();
    }
}

impl PageCache {
    /// Returns the pinned page version that is valid at `at`, and fetches it if it is not in memory. Must not be called
    /// under an epoch guard, because freeing frames requires the epoch to advance.
    pub(crate) fn load(self: &Arc<Self>, page: PageNo, at: Lsn) -> Result<PinnedPage, CacheError> {
        self.load_into(page, at, Self::take_frame)
    }

    fn load_into(
        self: &Arc<Self>,
        page: PageNo,
        at: Lsn,
        take: impl Fn(&Self) -> Result<Frame, CacheError>,
    ) -> Result<PinnedPage, CacheError> {
        debug_assert!(!reclamation::is_pinned(), "fetching page {page} under an epoch guard");
        loop {
            if let Some(found) = self.pin_version(page, at) {
                return Ok(found);
            }
            self.wait_until_fetchable(page, at)?;
            if let Some(found) = self.load_from_disk(page, at, &take)? {
                return Ok(found);
            }
            let Some(claim) = self.claim(&[page]) else {
                self.wait_for_fetch(page)?;
                continue;
            };
            // It may have landed between the two looks.
            if let Some(found) = self.pin_version(page, at) {
                return Ok(found);
            }
            let (frame, tier) = self.fetch(page, at, claim, &take)?;
            self.counters.reads.fetched(tier, 1);
            statistics::charge(tier, 1);
            return Ok(PinnedPage::new(self, frame));
        }
    }

    /// Pins and returns the page version that is valid at `at`, if it is in memory.
    pub(super) fn pin_version(&self, page: PageNo, at: Lsn) -> Option<PinnedPage> {
        let guard = reclamation::pin();
        let frame = self.find(page, at, &guard)?;
        self.pool.pin(frame);
        self.count_read(frame);
        Some(PinnedPage::new(self, frame))
    }

    /// Counts the read of a page that is in memory. The first read of a prefetched page counts for the tier that supplied it.
    pub(super) fn count_read(&self, frame: Frame) {
        let prefetched_from = &self.pool.header(frame).prefetched_from;
        match prefetched_from.load(Ordering::Relaxed) {
            0 => self.counters.reads.hit(),
            _ => statistics::charge(Tier::ALL[usize::from(prefetched_from.swap(0, Ordering::Relaxed))], 1),
        }
    }

    /// Claims the pages that are not being fetched yet; `None` if all are.
    pub(super) fn claim(self: &Arc<Self>, pages: &[PageNo]) -> Option<FetchGuard> {
        let flight = Arc::<PendingFetch>::default();
        let mut claimed = SmallVec::new();
        let mut flights = self.flights.pages.lock();
        for page in pages {
            if let Entry::Vacant(vacant) = flights.entry(*page) {
                vacant.insert(flight.clone());
                claimed.push(*page);
            }
        }
        drop(flights);
        (!claimed.is_empty()).then(|| FetchGuard { cache: self.clone(), pages: claimed, flight })
    }

    /// Waits for the fetch of a page that is under way, if there still is one.
    fn wait_for_fetch(&self, page: PageNo) -> Result<(), CacheError> {
        let Some(flight) = self.flights.pages.lock().get(&page).cloned() else { return Ok(()) };
        let began = Instant::now();
        let _wait = crate::blocking::waiting(alluvium_base::interrupt::Wait::PageRead);
        let outcome = blocking(|| {
            let mut landed = flight.landed.lock();
            while !*landed {
                check_interrupt().map_err(CacheError::Interrupted)?;
                threads::wait_for(&flight.wake, &mut landed, INTERRUPT_POLL);
            }
            Ok(())
        });
        self.counters.reads.waited(1, began.elapsed());
        outcome
    }

    /// Fetches a claimed page over the network, and returns its frame, pinned. A damaged copy in a cache is a miss.
    fn fetch(
        &self,
        page: PageNo,
        at: Lsn,
        claim: FetchGuard,
        take: impl Fn(&Self) -> Result<Frame, CacheError>,
    ) -> Result<(Frame, Tier), CacheError> {
        let mut claim = Some(claim);
        let mut frame = || match self.frame_at_hand() {
            Some(frame) => Ok(frame),
            None => {
                // The claim ends before a wait for a frame. A commit that waits for this page may hold the pins that fill the cache.
                drop(claim.take());
                take(self)
            }
        };
        let from = |route| {
            let answer = self.round_trip(1, self.request_one(page, at, Priority::Foreground, route))?;
            Ok::<_, CacheError>((answer.0?, answer.1))
        };
        let (image, tier) = from(Route::AnyTier)?;
        match self.accept(page, at, frame()?, &image) {
            Err(_) if tier != Tier::PageServer => {
                let (image, tier) = from(Route::PageServers)?;
                Ok((self.accept(page, at, frame()?, &image)?, tier))
            }
            accepted => Ok((accepted?, tier)),
        }
    }

    /// Waits for the requests for so many pages over the network, and counts the wait.
    pub(super) fn round_trip<T: Send>(
        &self,
        pages: usize,
        requests: impl Future<Output = T> + Send,
    ) -> Result<T, CacheError> {
        let began = Instant::now();
        let _wait = crate::blocking::waiting(alluvium_base::interrupt::Wait::PageRead);
        // A blocked request would hold up the others of a batch. The requests of a thread of low priority are polled by a worker.
        let answer = block_on(&self.runtime, own_thread::scope(pages == 1 && !has_low_priority(), requests));
        let waited = began.elapsed();
        self.counters.reads.waited(1, waited);
        self.counters.fetch_latency_us.record(waited.as_micros() as f64);
        answer.map_err(CacheError::Interrupted)
    }

    /// Requests pages once, without retries. Returns one response for each page.
    pub(super) async fn ask(&self, pages: &[PageNo], at: Lsn, priority: Priority, route: Route) -> Vec<Answer> {
        let requests: SmallVec<GetPage, 1> = pages.iter().map(|page| self.request_for(*page, at, priority)).collect();
        let mut answers = self.lower.get_pages(&requests, route).await;
        let missing = || (Err(PageError::Unavailable { reason: "empty response".into() }), Tier::PageServer);
        answers.resize_with(pages.len(), missing);
        answers
    }

    /// Requests pages, and retries until each has a final response.
    pub(super) async fn request(&self, pages: &[PageNo], at: Lsn, priority: Priority, route: Route) -> Vec<Answer> {
        let mut deadline = Instant::now() + FETCH_DEADLINE;
        let mut furthest = Lsn::ZERO;
        let mut pause = FIRST_RETRY;
        let mut answers = self.ask(pages, at, priority, route).await;
        loop {
            let is_open = |number: &usize| answers[*number].0.as_ref().is_err_and(PageError::is_transient);
            let open: Vec<usize> = (0..pages.len()).filter(is_open).collect();
            for (answer, _) in &answers {
                if let Err(PageError::Behind { reached, .. }) = answer
                    && *reached > furthest
                {
                    // The page server makes progress, and the log that it lacks is finite.
                    furthest = *reached;
                    deadline = Instant::now() + FETCH_DEADLINE;
                }
            }
            if open.is_empty() || Instant::now() >= deadline {
                return answers;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LAST_RETRY);
            let again: Vec<PageNo> = open.iter().map(|number| pages[*number]).collect();
            for (number, answer) in open.into_iter().zip(self.ask(&again, at, priority, route).await) {
                answers[number] = answer;
            }
        }
    }

    async fn request_one(&self, page: PageNo, at: Lsn, priority: Priority, route: Route) -> Answer {
        self.request(&[page], at, priority, route).await.pop().expect("one answer for one page")
    }

    /// Reads pages at an LSN from the page servers, bypassing this cache.
    pub(crate) fn read_stored(&self, pages: &[PageNo], at: Lsn) -> Vec<Result<Box<Page>, CacheError>> {
        let priority = Priority::Background;
        let requests: Vec<GetPage> =
            pages.iter().map(|page| GetPage { page: *page, at, not_modified_since: at, priority }).collect();
        let _wait = crate::blocking::waiting(alluvium_base::interrupt::Wait::PageRead);
        let answers = match block_on(&self.runtime, self.lower.get_pages(&requests, Route::PageServers)) {
            Ok(answers) => answers,
            Err(error) => return pages.iter().map(|_| Err(CacheError::Interrupted(error.clone()))).collect(),
        };
        let mut answers = answers.into_iter().map(|(answer, _)| answer);
        let answer = |page: &PageNo| {
            let image = match answers.next() {
                // Alone, and with patience.
                Some(Err(error)) if !error.is_transient() => Err(error),
                Some(Ok(image)) => Ok(image),
                _ => {
                    block_on(&self.runtime, self.request_one(*page, at, priority, Route::PageServers))
                        .map_err(CacheError::Interrupted)?
                        .0
                }
            }?;
            let damaged = |_| CacheError::Damaged { page: *page, reason: "the page server returned a corrupt page" };
            Page::open(&image.bytes, self.branch, *page).map_err(damaged)
        };
        pages.iter().map(answer).collect()
    }

    /// Returns whether the cached page version at `at` equals `expected`, or `None` if that version is not in memory.
    pub(crate) fn resident_bytes_are(&self, page: PageNo, at: Lsn, expected: &Page) -> Option<bool> {
        debug_assert!(at <= self.positions.sealed());
        let guard = reclamation::pin();
        let frame = self.find(page, at, &guard)?;
        // SAFETY: it holds `at`, so it is sealed and never changes; the guard keeps the frame.
        Some(unsafe { self.pool.page(frame) }.bytes() == expected.bytes())
    }

    /// Returns a copy of the cached page version at `at`, which must not be above the sealed LSN.
    pub(crate) fn resident_copy(&self, page: PageNo, at: Lsn) -> Option<Box<Page>> {
        debug_assert!(at <= self.positions.sealed());
        let guard = reclamation::pin();
        let frame = self.find(page, at, &guard)?;
        // SAFETY: as in `resident_bytes_are`.
        Some(Box::new(unsafe { self.pool.page(frame) }.clone()))
    }

    /// Builds the request for a page version that is not in memory. Such a version is durable, so the request uses a
    /// durable LSN. No tier has a later LSN yet, and after a failover that LSN would refer to other records. Freeing a
    /// page is the only undurable change that leaves no version in memory, once [`PageCache::awaits_log`] is false.
    pub(super) fn request_for(&self, page: PageNo, at: Lsn, priority: Priority) -> GetPage {
        let absent_change = self.last_changes.get(page);
        let durable = self.positions.durable();
        let is_freed = durable < absent_change && absent_change <= at;
        let at = if is_freed { at } else { at.min(durable) };
        GetPage { page, at, not_modified_since: self.last_change(page).min(at), priority }
    }

    /// Checks an answer's bytes and publishes them. The frame is used or given back.
    pub(super) fn accept(&self, page: PageNo, at: Lsn, frame: Frame, image: &PageImage) -> Result<Frame, CacheError> {
        // SAFETY: taken by the caller and not published yet.
        let loaded = unsafe { self.pool.page_mut(frame) };
        let damaged = |damage: PageDamage| {
            tracing::error!(%page, %at, %damage, "a page server returned a damaged page");
            CacheError::Damaged { page, reason: "the page server returned a corrupt page" }
        };
        let checked = loaded.load_sealed(&image.bytes, image.seal, self.branch, page).map_err(damaged);
        let lsn = loaded.lsn();
        let checked = checked.and_then(|()| {
            if lsn == image.page_lsn && lsn <= at {
                Ok(())
            } else {
                Err(CacheError::Damaged { page, reason: "the page server returned a page with an unexpected LSN" })
            }
        });
        if let Err(error) = checked {
            self.pool.give_back(frame);
            return Err(error);
        }
        self.working_set.add(page);
        let frame = self.install(page, frame, lsn, at)?;
        self.pool.header(frame).demand.store(Demand::Lookup as u8, Ordering::Relaxed);
        Ok(frame)
    }

    /// Allocates a frame, and evicts pages if necessary.
    pub(crate) fn take_frame(&self) -> Result<Frame, CacheError> {
        // Evicting costs less than handing a runtime's worker to another thread.
        if let Some(frame) = self.frame_at_hand() {
            return Ok(frame);
        }
        blocking(|| {
            let deadline = Instant::now() + ROOM_DEADLINE;
            loop {
                if let Some(frame) = self.evict_for_frame() {
                    return Ok(frame);
                }
                check_interrupt().and_then(|()| self.positions.check()).map_err(CacheError::Interrupted)?;
                if Instant::now() >= deadline {
                    return Err(CacheError::NoRoom);
                }
                threads::sleep(Duration::from_micros(200));
            }
        })
    }

    /// A frame, if one is free or can be made free without waiting.
    pub(super) fn frame_at_hand(&self) -> Option<Frame> {
        self.pool.take().or_else(|| self.evict_for_frame())
    }

    /// Evicts some versions, and takes a frame if one becomes free without waiting.
    fn evict_for_frame(&self) -> Option<Frame> {
        self.wake_upkeep();
        self.evict_towards(self.free_target());
        // Frames come back an epoch or two after they were unlinked.
        (0..8).find_map(|_| {
            reclamation::pin().flush();
            self.pool.take()
        })
    }

    /// Takes a frame for a page that a commit needs, using the reserve if necessary. A commit that holds many pages
    /// must not wait for frames that only it can release.
    fn take_frame_for_commit(&self) -> Result<Frame, CacheError> {
        if let Some(frame) = self.pool.take() {
            return Ok(frame);
        }
        self.wake_upkeep();
        self.evict_towards(self.free_target());
        reclamation::pin().flush();
        self.pool.take().or_else(|| self.pool.take_reserved()).ok_or(CacheError::NoRoom)
    }

    /// Waits until so many frames are free, for a batch that makes that many pages.
    pub(crate) fn make_room_for(&self, pages: usize) -> Result<(), CacheError> {
        let wanted = u32::try_from(pages).unwrap_or(u32::MAX).min(self.pool.limit() / 2);
        let deadline = Instant::now() + ROOM_DEADLINE;
        while self.pool.available() < wanted {
            if Instant::now() >= deadline {
                return Err(CacheError::NoRoom);
            }
            check_interrupt().and_then(|()| self.positions.check()).map_err(CacheError::Interrupted)?;
            self.evict_towards(wanted);
            reclamation::pin().flush();
            if self.pool.available() < wanted {
                blocking(|| threads::sleep(Duration::from_micros(200)));
            }
        }
        Ok(())
    }

    /// Makes sure that the current version of a page is in memory, and pins it there for a commit. What is newer than the
    /// durable LSN is in memory, or is [waited for](super::unapplied); so a miss can be asked for at the durable LSN.
    ///
    /// The exception is a page that was freed meanwhile. Its last version is returned, and the commit's next attempt does not reach it.
    pub(crate) fn load_current(self: &Arc<Self>, page: PageNo) -> Result<PinnedPage, CacheError> {
        loop {
            {
                let guard = reclamation::pin();
                if let Some(frame) = self.current(page, &guard) {
                    self.pool.header(frame).touch();
                    self.pool.pin(frame);
                    return Ok(PinnedPage::new(self, frame));
                }
            }
            self.wait_until_fetchable(page, Lsn(u64::MAX))?;
            let loaded = self.load_into(page, self.positions.durable(), Self::take_frame_for_commit)?;
            let guard = reclamation::pin();
            if self.current(page, &guard).is_none() && self.last_change(page) > self.positions.durable() {
                return Ok(loaded);
            }
        }
    }
}
