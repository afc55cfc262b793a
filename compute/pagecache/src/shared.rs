//! [`SharedCache`]: one branch's pages on the cache nodes, as a compute uses them: hedged reads, offers and renewals.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use alluvium_pageserver_api::client::{GetPage, PageError, PageImage};
use alluvium_storage::{Lsn, PageNo};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::client::{CacheUnavailable, MAX_PAGES_PER_PUT, Renewal};
use crate::entry::{CachedPage, Keyspace, Validity, mix};
use crate::pool::{CachePool, Link};

/// Addition to the latency target for each page of a read: its transfer at about 200 MB/s.
const TIME_PER_PAGE: Duration = Duration::from_micros(40);
/// Offered pages that wait to be sent: 16 MiB. More are dropped.
const QUEUE_PAGES: usize = 2048;
/// Time for which offers gather before they are sent.
const GATHER_FOR: Duration = Duration::from_millis(5);
/// The timeout for offering pages to a node, or for querying its state.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a renewal, which visits every entry of the node.
const RENEW_TIMEOUT: Duration = Duration::from_secs(5);

/// The answer to a request for a page.
pub type Answer = Result<PageImage, PageError>;

/// A compute's client for one branch's pages on the cache nodes. It makes hedged reads, offers pages and renews
/// entries.
pub struct SharedCache {
    pool: Arc<CachePool>,
    space: Keyspace,
    queue: Mutex<Vec<CachedPage>>,
    queued: Notify,
    /// Fingerprints of versions that were read from a node or sent to one, by page. An error here costs one transfer or one miss.
    known: Box<[AtomicU32]>,
}

/// A call within a time limit. A failure opens the node's circuit breaker.
async fn call<T>(link: &Link, limit: Duration, call: impl Future<Output = Result<T, CacheUnavailable>>) -> Option<T> {
    let outcome = timeout(limit, call).await.unwrap_or_else(|_| Err(CacheUnavailable("no answer".to_owned())));
    outcome.inspect_err(|error| link.failed(error)).ok()
}

impl SharedCache {
    /// Creates the client for a compute that has room for `memory_pages` in its own memory.
    pub fn new(pool: Arc<CachePool>, space: Keyspace, memory_pages: usize) -> SharedCache {
        let known = (0..4 * memory_pages.max(1)).map(|_| AtomicU32::new(0)).collect();
        SharedCache { pool, space, queue: Mutex::default(), queued: Notify::new(), known }
    }

    /// Whether there is no node to use.
    pub fn is_unused(&self) -> bool {
        self.pool.is_empty()
    }

    fn fingerprint(&self, page: PageNo, page_lsn: Lsn) -> (&AtomicU32, u32) {
        let hash = mix(page.0);
        (&self.known[(hash % self.known.len() as u64) as usize], mix(hash ^ page_lsn.0) as u32 | 1)
    }

    fn note_known(&self, page: PageNo, page_lsn: Lsn) {
        let (cell, fingerprint) = self.fingerprint(page, page_lsn);
        cell.store(fingerprint, Ordering::Relaxed);
    }

    /// Reads pages from their nodes, and through `page_servers` those that a node lacks or is late with. One answer for each
    /// request, in order, and whether a node gave it.
    pub async fn read<F: Future<Output = Vec<Answer>>>(
        &self,
        requests: &[GetPage],
        page_servers: impl Fn(Vec<GetPage>) -> F,
    ) -> Vec<(Answer, bool)> {
        let members = self.pool.members();
        let mut parts: BTreeMap<Option<usize>, Vec<usize>> = BTreeMap::new();
        for (number, request) in requests.iter().enumerate() {
            let holder =
                members.holder(self.space, request.page).filter(|holder| members.link(*holder).breaker.is_closed());
            parts.entry(holder).or_default().push(number);
        }
        let members = &members;
        let page_servers = &page_servers;
        let reads = parts.iter().map(|(holder, numbers)| async move {
            let part: Vec<GetPage> = numbers.iter().map(|number| requests[*number]).collect();
            match holder {
                Some(holder) => self.read_from(members.link(*holder), part, page_servers).await,
                None => page_servers(part).await.into_iter().map(|answer| (answer, false)).collect(),
            }
        });
        let mut answers = vec![(Err(too_few()), false); requests.len()];
        for (numbers, part) in parts.values().zip(join_all(reads).await) {
            numbers.iter().zip(part).for_each(|(number, answer)| answers[*number] = answer);
        }
        answers
    }

    async fn read_from<F: Future<Output = Vec<Answer>>>(
        &self,
        link: &Link,
        part: Vec<GetPage>,
        page_servers: &impl Fn(Vec<GetPage>) -> F,
    ) -> Vec<(Answer, bool)> {
        let mut asked = link.client.get(self.space, &part);
        let target = self.pool.latency_target() + TIME_PER_PAGE * part.len() as u32;
        if let Ok(found) = timeout(target, &mut asked).await {
            let found = self.check(link, &part, found);
            let missed = part.iter().zip(&found).filter(|(_, found)| found.is_none()).map(|(request, _)| *request);
            let missed: Vec<GetPage> = missed.collect();
            let mut fetched = if missed.is_empty() { Vec::new() } else { page_servers(missed).await }.into_iter();
            let answer = |found: Option<PageImage>| match found {
                Some(image) => (Ok(image), true),
                None => (fetched.next().unwrap_or_else(|| Err(too_few())), false),
            };
            return found.into_iter().map(answer).collect();
        }
        metrics::counter!(alluvium_pageserver_api::metrics::HEDGED_READS, "tier" => "cache_node").increment(1);
        let mut hedge = pin!(page_servers(part.clone()));
        let found = tokio::select! {
            biased;
            found = &mut asked => self.check(link, &part, found),
            fetched = &mut hedge => {
                link.breaker.was_late();
                return fetched.into_iter().map(|answer| (answer, false)).collect();
            }
        };
        let mut fetched = if found.iter().all(Option::is_some) { Vec::new() } else { hedge.await }.into_iter();
        let answer = |found: Option<PageImage>| match (found, fetched.next()) {
            (Some(image), _) => (Ok(image), true),
            (None, fetched) => (fetched.unwrap_or_else(|| Err(too_few())), false),
        };
        found.into_iter().map(answer).collect()
    }

    /// Converts a cache node's response to one hit or miss per request.
    fn check(
        &self,
        link: &Link,
        part: &[GetPage],
        found: Result<Vec<Option<PageImage>>, CacheUnavailable>,
    ) -> Vec<Option<PageImage>> {
        let mut found = match found {
            Ok(found) => {
                link.breaker.answered();
                found
            }
            Err(error) => {
                link.failed(&error);
                Vec::new()
            }
        };
        found.resize(part.len(), None);
        for (request, image) in part.iter().zip(&found) {
            image.iter().for_each(|image| self.note_known(request.page, image.page_lsn));
        }
        found
    }

    /// Offers a version that leaves memory, unless it came from a node or was sent to one. `seal` is called only if it is sent.
    pub fn offer_evicted(&self, page: PageNo, validity: Validity, seal: impl FnOnce() -> Bytes) {
        let (cell, fingerprint) = self.fingerprint(page, validity.page_lsn);
        if cell.load(Ordering::Relaxed) != fingerprint && self.queue.lock().len() < QUEUE_PAGES {
            self.offer(CachedPage { page, validity, bytes: seal() });
        }
    }

    /// Offers a page version to the cache nodes without waiting.
    pub fn offer(&self, page: CachedPage) {
        let mut queue = self.queue.lock();
        if queue.len() < QUEUE_PAGES {
            self.note_known(page.page, page.validity.page_lsn);
            queue.push(page);
            if queue.len() == 1 {
                self.queued.notify_one();
            }
        }
    }

    /// Sends offered pages to their nodes, without end.
    pub async fn send_offers(&self) {
        loop {
            sleep(GATHER_FOR).await;
            let offered = std::mem::take(&mut *self.queue.lock());
            if offered.is_empty() {
                self.queued.notified().await;
                continue;
            }
            let members = self.pool.members();
            let mut parts: BTreeMap<usize, Vec<CachedPage>> = BTreeMap::new();
            for page in offered {
                if let Some(holder) = members.holder(self.space, page.page) {
                    parts.entry(holder).or_default().push(page);
                }
            }
            join_all(parts.iter().map(|(holder, pages)| self.send(members.link(*holder), pages))).await;
        }
    }

    async fn send(&self, link: &Link, pages: &[CachedPage]) {
        for some in pages.chunks(MAX_PAGES_PER_PUT) {
            if !link.breaker.is_closed()
                || call(link, CALL_TIMEOUT, link.client.put(self.space, some.to_vec())).await.is_none()
            {
                return;
            }
        }
    }

    /// Returns the lowest LSN to which a cache node last extended the validity of its pages, or `None` if no node has
    /// done so.
    pub async fn renewed_through(&self) -> Option<Lsn> {
        let members = self.pool.members();
        let asked = members.links().map(|link| call(link, CALL_TIMEOUT, link.client.renewed_through(self.space)));
        join_all(asked).await.into_iter().flatten().flatten().min()
    }

    /// Sends all nodes the changes of `(since, through]`, as [`Renewal`] describes them. False if a node has not received them.
    pub async fn renew(&self, since: Lsn, through: Lsn, changed: &[(PageNo, Lsn)]) -> bool {
        let members = self.pool.members();
        let renewals = Renewal::split(since, through, changed);
        join_all(members.links().map(|link| self.renew_at(link, &renewals))).await.into_iter().all(|done| done)
    }

    async fn renew_at(&self, link: &Link, renewals: &[Renewal]) -> bool {
        for renewal in renewals {
            if call(link, RENEW_TIMEOUT, link.client.renew(self.space, renewal.clone())).await.is_none() {
                return false;
            }
        }
        true
    }
}

fn too_few() -> PageError {
    PageError::Unavailable { reason: "the page server returned fewer pages than requested".to_owned() }
}
