//! Answering page@LSN, one page or many at a time.
//!
//! Many pages are made together: each waits for the log once, and each block of a layer is looked at once however many of
//! the pages lie in it. That is what makes scans cheap; a single page is a batch of one.
//!
//! The pages of a long scan are made in larger batches, and neither they nor their blocks are cached. Nor is a page that the local disk
//! has whole.

pub mod caches;
pub(crate) mod meters;
pub(crate) mod page_cache;
pub mod replay;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use alluvium_layers::layer::{Hole, LayerDescriptor, LayerEntry, LayerError, LayerId, LayerKind, LayerReader, Wanted};
use alluvium_pageserver_api::client::{GetPage, PageError, PageImage, Priority, is_long_scan};
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Lsn, PageNo};
use bytes::Bytes;
use futures::StreamExt;
use futures::future::try_join_all;

use self::page_cache::CachedPage;
use self::replay::{Replay, initializes_page};
use crate::ingest::buffer::RecordBuffer;
use crate::ingest::spill::is_gone;
use crate::shard::Shard;
use crate::shard::version::ShardVersion;

/// The maximum number of attempts at a read. A read restarts with the current layers if its layers are replaced and
/// deleted meanwhile.
const READ_TRIALS: usize = 4;
/// The number of pages that are reconstructed together, equal to the size of a stripe. Their blocks are in memory at
/// the same time.
const PAGES_TOGETHER: usize = 64;
/// The maximum number of layers that are read at a time for one group of pages. More are needed only while merges lag.
const LAYERS_TOGETHER: usize = 40;
/// The number of a long scan's pages that are reconstructed together. A shard's stripes are adjacent in its layers, so they share
/// requests to the object store.
const SCAN_PAGES_TOGETHER: usize = 256;
/// The number of records from which a page of a long scan is cached all the same, because its redo costs more than caching it.
const COSTLY_RECORDS: usize = 16;

type Answer = Result<PageImage, PageError>;

/// The version of a page to which records are applied.
enum Base {
    /// A version from the page cache.
    Cached(PageImage),
    /// The entry of an image layer, which this branch or an ancestor has sealed.
    Stored { sealed_by: BranchId, bytes: Bytes },
}

/// A page that is being reconstructed: the data collected so far, and the data still to be read from layers.
struct Making {
    /// The index of the page's response.
    number: usize,
    page: PageNo,
    at: Lsn,
    /// The LSN up to which the reconstructed page is valid.
    known_until: Lsn,
    base: Option<Base>,
    /// The records from in-memory and spilled buffers. All are newer than the records from layers.
    records: Vec<(Lsn, Bytes)>,
    /// The records from layers.
    older: Vec<(Lsn, Bytes)>,
    /// The LSN up to which records are already included in the base page.
    from: Option<Lsn>,
    /// The ranges of lost records that the page may need.
    holes: Vec<Hole>,
    layers: usize,
}

impl Shard {
    /// Returns the requested page versions with their checksums, in order. Each request has its own result.
    pub async fn get_pages(&self, requests: &[GetPage]) -> Vec<Answer> {
        // By page, so that neighbours share blocks; and the urgent do not wait with others.
        let mut order: Vec<usize> = (0..requests.len()).collect();
        order.sort_by_key(|&number| (requests[number].priority, requests[number].page, requests[number].at));
        let same = |a: &usize, b: &usize| requests[*a].priority == requests[*b].priority;
        let together = |part: &[usize]| if is_scanning(requests, part) { SCAN_PAGES_TOGETHER } else { PAGES_TOGETHER };
        let parts = order.chunk_by(same).flat_map(|same| same.chunks(together(same)));
        let parts: Vec<_> = parts.map(|part| self.admitted_part(requests, part)).collect();
        let mut answers: Vec<Option<Answer>> = vec![None; requests.len()];
        let mut done = futures::stream::iter(parts).buffer_unordered(self.config.read_concurrency.max(1));
        while let Some(part) = done.next().await {
            part.into_iter().for_each(|(number, answer)| answers[number] = Some(answer));
        }
        answers.into_iter().map(|answer| answer.expect("every request is of one part")).collect()
    }

    async fn admitted_part(&self, requests: &[GetPage], part: &[usize]) -> Vec<(usize, Answer)> {
        #[expect(clippy::disallowed_methods, reason = "a duration for metrics")]
        let started = Instant::now();
        let priority = part.first().map_or(Priority::Foreground, |&number| requests[number].priority);
        let answers = match self.admission.enter(priority) {
            Ok(waiting) => {
                self.wait_for_log(requests, part).await;
                let _pages = match is_scanning(requests, part) {
                    true => Some(self.admission.reserve_scan_pages(part.len()).await),
                    false => None,
                };
                let _working = waiting.begin().await;
                self.make_pages(requests, part).await
            }
            Err(refused) => {
                let refused = PageError::Overloaded { reason: refused.to_string() };
                part.iter().map(|&number| (number, Err(refused.clone()))).collect()
            }
        };
        self.meters.seconds.record_many(started.elapsed().as_secs_f64(), part.len());
        answers
    }

    /// Reads a page for the server's own use. The read bypasses admission control and is not counted as a request.
    pub async fn own_page(&self, request: GetPage) -> Answer {
        self.wait_for_log(&[request], &[0]).await;
        self.make_pages(&[request], &[0]).await.pop().expect("one answer for one request").1
    }

    /// Returns a version of a page from the start of `buffer` or later, and the LSN up to which it is valid. Returns
    /// `None` if the page cannot be reconstructed.
    pub async fn page_before(&self, page: PageNo, buffer: &RecordBuffer) -> Option<(PageImage, Lsn)> {
        let at = buffer.start_lsn();
        let cached = self.pages.get(self.config.branch, page, buffer.end_lsn());
        if let Some(cached) = cached.filter(|cached| cached.known_until >= at) {
            return Some((cached.image, cached.known_until));
        }
        let before = GetPage { page, at, not_modified_since: at, priority: Priority::Background };
        Some((self.own_page(before).await.ok()?, at))
    }

    /// Caches a page that was reconstructed as of `at`.
    pub fn keep_page_at(&self, page: PageNo, at: Lsn, image: PageImage) {
        self.pages.keep(self.config.branch, page, CachedPage { image, known_until: at });
    }

    /// Waits, up to a timeout, until the log that the requests need has been ingested.
    async fn wait_for_log(&self, requests: &[GetPage], part: &[usize]) {
        let held = part.iter().map(|&number| &requests[number]).filter(|request| self.holds(request.page));
        let Some(needed) = held.map(needed_log).max().filter(|needed| self.ingested() < *needed) else { return };
        self.log_wanted.store(true, std::sync::atomic::Ordering::Relaxed);
        self.awaited.send_modify(|awaited| *awaited = needed.max(*awaited));
        let mut ingested = self.watch_ingested();
        tokio::select! {
            _ = tokio::time::timeout(self.config.wait_timeout, ingested.wait_for(|reached| *reached >= needed)) => {}
            () = self.stopped() => {}
        }
    }

    async fn make_pages(&self, requests: &[GetPage], part: &[usize]) -> Vec<(usize, Answer)> {
        let mut trial = 1;
        loop {
            // Before the buffers are looked at: everything up to here is in them.
            let ingested = self.ingested();
            let view = self.view();
            match self.make_with(&view, ingested, requests, part).await {
                Ok(answers) => return answers,
                Err(LayerError::Object(ObjectError::NotFound { .. })) if trial < READ_TRIALS => {
                    self.manifest_due.notify_one();
                    trial += 1;
                }
                // Whose layer it is shows when each is made by itself. A long scan would wait for a failing store once for each
                // page, and hold up other scans meanwhile. Its compute asks again for the pages that it really needs.
                Err(error)
                    if part.len() > 1 && !(is_scanning(requests, part) && matches!(error, LayerError::Object(_))) =>
                {
                    let mut answers = Vec::with_capacity(part.len());
                    for number in part {
                        let alone = Box::pin(self.make_pages(requests, std::slice::from_ref(number)));
                        answers.append(&mut alone.await);
                    }
                    return answers;
                }
                Err(error) => {
                    let answer = |&number: &usize| (number, Err(layer_failure(requests[number].page, &error)));
                    return part.iter().map(answer).collect();
                }
            }
        }
    }

    /// Starts to reconstruct a page. Returns the response if no layer is needed, and otherwise the state of the
    /// reconstruction.
    fn begin_page(
        &self,
        view: &ShardVersion,
        ingested: Lsn,
        number: usize,
        request: &GetPage,
    ) -> Result<Making, Answer> {
        let GetPage { page, at, .. } = *request;
        if !self.holds(page) {
            let branch = self.config.branch;
            let shard = self.config.layout.shard_of(page);
            return Err(Err(PageError::NotServed { branch, shard }));
        }
        if ingested < needed_log(request) {
            // A shard that has stopped, for example at a split, will never reach the LSN. The caller must ask its successor.
            if self.is_lost() || self.stopping() {
                let branch = self.config.branch;
                let shard = self.config.shard;
                return Err(Err(PageError::NotServed { branch, shard }));
            }
            if self.is_stranded() {
                let reason = format!(
                    "the WAL from {ingested} on has been trimmed (removed), and no data file holds its changes"
                );
                return Err(Err(PageError::Damaged { page, reason }));
            }
            return Err(Err(PageError::Behind { page, at, reached: ingested }));
        }
        let horizon = view.layers().horizon();
        if at < horizon {
            return Err(Err(PageError::BelowHorizon { page, at, horizon }));
        }
        let cached = self.pages.get(self.config.branch, page, at);
        if let Some(cached) = cached.as_ref().filter(|cached| at <= cached.known_until) {
            self.meters.hits.increment(1);
            return Err(Ok(cached.image.clone()));
        }
        self.meters.misses.increment(1);
        let known = cached.as_ref().map(|cached| cached.known_until);
        let mut records = view.buffered(page, known, at);
        let from_buffers = drop_before_initializing(&mut records);
        let cached = cached.filter(|_| !from_buffers);
        Ok(Making {
            number,
            page,
            at,
            known_until: at.min(ingested),
            base: cached.map(|cached| Base::Cached(cached.image)),
            records,
            older: Vec::new(),
            // Nothing below is needed when the buffers hold a record that sets the page up.
            from: if from_buffers { Some(Lsn::MAX) } else { known },
            holes: Vec::new(),
            layers: 0,
        })
    }

    /// Reconstructs the pages of some requests from `view`. An outer error concerns the view's layers, and each
    /// response has its own status.
    async fn make_with(
        &self,
        view: &ShardVersion,
        ingested: Lsn,
        requests: &[GetPage],
        part: &[usize],
    ) -> Result<Vec<(usize, Answer)>, LayerError> {
        let mut answers = Vec::with_capacity(part.len());
        let mut making = Vec::new();
        for &number in part {
            match self.begin_page(view, ingested, number, &requests[number]) {
                Ok(page) => making.push(page),
                Err(answer) => answers.push((number, answer)),
            }
        }
        self.read_spilled(view, &mut making).await?;
        let is_scan = is_scanning(requests, part);
        let scan_reader = is_scan.then(|| self.reader.for_long_scan());
        self.read_layers(scan_reader.as_ref().unwrap_or(&self.reader), view, &mut making).await?;
        for page in making {
            self.meters.layers.record(page.layers as f64);
            answers.push((page.number, self.finish_page(page, is_scan)));
        }
        Ok(answers)
    }

    /// Reads records from the spilled buffers, newest first. A page that one of them initializes needs no older data,
    /// which may be unavailable.
    async fn read_spilled(&self, view: &ShardVersion, making: &mut [Making]) -> Result<(), LayerError> {
        let Some(spill) = &self.spill else { return Ok(()) };
        let buffers = view.spilled().iter().rev();
        let layers: Vec<_> =
            buffers.flat_map(|buffer| buffer.layers().iter().map(move |layer| (buffer, layer))).collect();
        for (buffer, layer) in layers {
            let needs = |page: &Making| buffer.concerns(page.from, page.at) && layer.covers(page.page);
            let asked: Vec<usize> = (0..making.len()).filter(|&page| needs(&making[page])).collect();
            if asked.is_empty() {
                continue;
            }
            let wanted: Vec<Wanted> = asked.iter().map(|&page| (making[page].page, making[page].at)).collect();
            let found = spill.reader.pages(layer, &wanted, |entry| initializes_page(&entry.bytes)).await;
            let found = found.map_err(|error| self.unreadable_spill(layer, error))?;
            for (page, entries) in asked.into_iter().zip(found) {
                making[page].take_spilled(entries);
            }
        }
        Ok(())
    }

    fn unreadable_spill(&self, layer: &LayerDescriptor, error: LayerError) -> LayerError {
        let reason = error.to_string();
        if is_gone(&error.into()) {
            self.lose_spill(&reason);
        }
        // The next owner reads the log again.
        ObjectError::Transient { key: layer.key(), reason }.into()
    }

    /// Asks each layer once for all pages that need it.
    async fn read_layers(
        &self,
        reader: &LayerReader,
        view: &ShardVersion,
        making: &mut [Making],
    ) -> Result<(), LayerError> {
        let mut asked: BTreeMap<LayerId, (Arc<LayerDescriptor>, Vec<usize>)> = BTreeMap::new();
        for (index, page) in making.iter_mut().enumerate().filter(|(_, page)| page.from != Some(Lsn::MAX)) {
            let plan = view.layers().plan(page.page, page.at, page.from);
            page.layers += plan.deltas.len() + usize::from(plan.image.is_some());
            if !plan.from_known {
                page.base = None;
                page.from = plan.image.as_ref().map(|image| image.end_lsn);
            }
            for layer in plan.image.into_iter().chain(plan.deltas) {
                asked.entry(layer.id()).or_insert_with(|| (layer, Vec::new())).1.push(index);
            }
        }
        let asked: Vec<_> = asked.into_values().collect();
        for asked in asked.chunks(LAYERS_TOGETHER) {
            let reads = asked.iter().map(|(layer, pages)| {
                let up_to = |page: &Making| if layer.kind == LayerKind::Image { Lsn::MAX } else { page.at };
                let wanted: Vec<Wanted> = pages.iter().map(|&page| (making[page].page, up_to(&making[page]))).collect();
                async move { self.read_layer(reader, layer, &wanted).await }
            });
            let found = try_join_all(reads).await?;
            for ((layer, pages), (found, holes)) in asked.iter().zip(found) {
                for (&page, entries) in pages.iter().zip(found) {
                    making[page].take(layer, entries, &holes);
                }
            }
        }
        Ok(())
    }

    async fn read_layer(
        &self,
        reader: &LayerReader,
        layer: &LayerDescriptor,
        wanted: &[Wanted],
    ) -> Result<(Vec<Vec<LayerEntry>>, Vec<Hole>), LayerError> {
        let enough = |entry: &LayerEntry| initializes_page(&entry.bytes);
        let found = reader.pages_and_holes(layer, wanted, enough).await;
        if !matches!(found, Err(LayerError::Object(ObjectError::NotFound { .. }))) {
            return found;
        }
        // Only the owner knows that a missing layer is lost, and was not replaced.
        Box::pin(async {
            if self.names(layer.id()).await && self.is_owner().await {
                return self.reader.with_missing_as_lost().pages_and_holes(layer, wanted, enough).await;
            }
            found
        })
        .await
    }

    fn finish_page(&self, making: Making, is_scan: bool) -> Answer {
        let Making { page, at, known_until, mut base, mut records, mut older, holes, .. } = making;
        // Layers come in no order, and merged ones may have records on both sides of another's.
        older.sort_by_key(|(lsn, _)| *lsn);
        older.append(&mut records);
        records = older;
        let initialized = drop_before_initializing(&mut records).then(|| records[0].0);
        if initialized.is_some() {
            base = None;
        }
        if let Some(hole) = holes.iter().find(|hole| initialized.is_none_or(|lsn| lsn <= hole.end_lsn)) {
            let reason = format!("object {} has no intact copy of it; run `alluvium ctl repair`", hole.source.key());
            return Err(PageError::Damaged { page, reason });
        }
        let is_stored_whole = records.len() == usize::from(base.is_none()) && !matches!(base, Some(Base::Cached(_)));
        let is_worth_caching = match is_scan {
            true => records.len() >= COSTLY_RECORDS,
            // The local disk or the cache of blocks has such a page.
            false => !(is_stored_whole && self.disk.is_some()),
        };
        let own = self.config.branch;
        let finish = |replay: Replay| replay.finish_with(&records);
        let made = match base {
            None if records.is_empty() => return Err(PageError::NotFound { page, at }),
            None => Replay::new(own, page, None).and_then(finish),
            // Bytes that nothing was applied to are checked by the receiver, and were when they were made.
            Some(Base::Cached(image)) if records.is_empty() => Ok(image),
            Some(Base::Cached(image)) => Replay::resume(own, page, &image).and_then(finish),
            Some(Base::Stored { sealed_by, bytes }) => {
                Replay::new(own, page, Some((sealed_by, &bytes))).and_then(finish)
            }
        };
        let image = made.map_err(|error| PageError::Damaged { page, reason: error.reason })?;
        if is_worth_caching {
            let known_until = known_until.max(image.page_lsn);
            self.pages.keep(own, page, CachedPage { image: image.clone(), known_until });
        }
        Ok(image)
    }
}

impl Making {
    /// Adds the page's entries from a spilled buffer. They must be older than all entries added before.
    fn take_spilled(&mut self, entries: Vec<LayerEntry>) {
        self.layers += 1;
        let from = self.from;
        let entries = entries.into_iter().filter(|entry| from.is_none_or(|from| entry.lsn > from));
        let mut records: Vec<_> = entries.map(|entry| (entry.lsn, entry.bytes)).collect();
        records.append(&mut self.records);
        self.records = records;
        if drop_before_initializing(&mut self.records) {
            self.base = None;
            self.from = Some(Lsn::MAX);
        }
    }

    /// Adds the page's entries from a layer.
    fn take(&mut self, layer: &LayerDescriptor, entries: Vec<LayerEntry>, holes: &[Hole]) {
        let is_in_base =
            |hole: &Hole| layer.kind == LayerKind::Delta && self.from.is_some_and(|from| hole.end_lsn <= from);
        let matters = |hole: &&Hole| hole.pages().contains(&self.page) && hole.start_lsn < self.at && !is_in_base(hole);
        let holes: Vec<Hole> = holes.iter().filter(matters).cloned().collect();
        self.holes.extend(holes);
        match layer.kind {
            LayerKind::Image => {
                self.base = entries
                    .into_iter()
                    .next_back()
                    .map(|entry| Base::Stored { sealed_by: layer.branch, bytes: entry.bytes })
            }
            LayerKind::Times => unreachable!("the layer map has no time layers"),
            LayerKind::Delta => {
                let from = self.from;
                let newer = entries.into_iter().filter(|entry| from.is_none_or(|from| entry.lsn > from));
                self.older.extend(newer.map(|entry| (entry.lsn, entry.bytes)));
            }
        }
    }
}

/// Returns whether some requests of one priority belong to a long scan.
fn is_scanning(requests: &[GetPage], part: &[usize]) -> bool {
    part.first().is_some_and(|&number| is_long_scan(requests[number].priority, part.len()))
}

/// How far the log must have been read for a request.
fn needed_log(request: &GetPage) -> Lsn {
    request.not_modified_since.min(request.at)
}

fn layer_failure(page: PageNo, error: &LayerError) -> PageError {
    match error {
        LayerError::Object(error) => PageError::Unavailable { reason: error.to_string() },
        error => PageError::Damaged { page, reason: error.to_string() },
    }
}

/// Drops the records before the last record that initializes the page. Returns whether there is such a record.
fn drop_before_initializing(records: &mut Vec<(Lsn, Bytes)>) -> bool {
    let last = records.iter().rposition(|(_, bytes)| initializes_page(bytes));
    if let Some(last) = last {
        records.drain(..last);
    }
    last.is_some()
}
