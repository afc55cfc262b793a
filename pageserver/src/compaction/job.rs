//! Execution of a compaction job, streamed with bounded memory.

use std::ops::RangeInclusive;

use alluvium_blocking::runs_alone;
use alluvium_layers::layer::format::LayerIdentity;
use alluvium_layers::layer::{
    Hole, LayerDescriptor, LayerError, LayerKind, LayerReader, LayerScan, PageEntries, RunSettings, RunWriter,
};
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::compaction::JobKind;
use alluvium_storage::page::{PAGE_SIZE_BYTES, image_entry};
use alluvium_storage::{BranchId, LayerName, Lsn, PageNo, ShardId};
use bytes::Bytes;

use super::holes::{ImageHoles, needed};
use super::{Job, Throttle};
use crate::read::replay::{Replay, ReplayError, initializes_page};

/// The LSNs of the layers of a run. Both fields have the meaning that they have in a [`LayerIdentity`].
#[derive(Clone, Copy)]
pub(crate) struct LsnRange {
    pub(crate) start_lsn: Lsn,
    pub(crate) end_lsn: Lsn,
}

pub struct JobContext<'a> {
    /// The object store to which new layers are written.
    pub store: &'a ObjectStore,
    /// The local disk cache that new layers are written through to.
    pub disk: Option<&'a alluvium_layers::layer::DiskCache>,
    /// The reader of the input layers.
    pub reader: &'a LayerReader,
    pub branch: BranchId,
    pub shard: ShardId,
    /// The target size of a layer. A layer is closed at the first page boundary after this size.
    pub layer_target_bytes: u64,
    /// A function that returns a layer name that was never used before.
    pub next_name: &'a (dyn Fn() -> LayerName + Send + Sync),
    /// A function that returns whether the job should be abandoned. It is called between pages.
    pub stopped: &'a (dyn Fn() -> bool + Send + Sync),
    /// The job's throttle. `None` lets the job run at full speed.
    pub throttle: Option<&'a Throttle>,
}

/// The reason why a compaction job failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JobError {
    /// A layer could not be read or written. Retry the job, unless a layer is damaged.
    #[error(transparent)]
    Layer(#[from] LayerError),
    /// XX001: records and pages do not fit each other.
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// A broken invariant, already printed. Repeating the job may give the same.
    #[error("data file compaction panicked: {0}")]
    Panicked(String),
    /// The server stops.
    #[error("data file compaction stopped because the server is shutting down")]
    Stopped,
}

impl JobContext<'_> {
    /// Returns a writer for a run of output layers.
    pub(crate) fn writer(
        &self,
        kind: LayerKind,
        level: u8,
        lsns: LsnRange,
        pages: RangeInclusive<PageNo>,
        layer_target_bytes: u64,
    ) -> RunWriter<impl FnMut() -> LayerName> {
        let LsnRange { start_lsn, end_lsn } = lsns;
        let identity = LayerIdentity { branch: self.branch, kind, start_lsn, end_lsn };
        let settings = RunSettings { shard: self.shard, identity, level, pages, layer_target_bytes };
        RunWriter::new(self.store, settings, self.next_name).with_disk_cache(self.disk.cloned())
    }

    /// An error if the work is to be given up.
    pub(crate) fn check_stopped(&self) -> Result<(), JobError> {
        if (self.stopped)() { Err(JobError::Stopped) } else { Ok(()) }
    }

    /// Pauses as the throttle requires, and then fails if the job should be abandoned. Called between two pages of a
    /// rewrite.
    pub(super) async fn between_pages(&self) -> Result<(), JobError> {
        if let Some(throttle) = self.throttle {
            throttle.pace().await;
        }
        self.check_stopped()
    }
}

/// A sequential scan over the layers of one run, limited to the wanted pages of each layer.
pub(super) struct RunScan<'a> {
    reader: &'a LayerReader,
    layers: std::vec::IntoIter<(&'a LayerDescriptor, RangeInclusive<PageNo>)>,
    scan: Option<LayerScan>,
    /// The branch that wrote the layer being read.
    branch: BranchId,
    /// The holes that the scan has passed and the caller has not yet taken.
    holes: Vec<Hole>,
}

impl<'a> RunScan<'a> {
    /// Opens the scan, positioned at its first entry.
    pub(super) async fn new(
        reader: &'a LayerReader,
        layers: impl Iterator<Item = (&'a LayerDescriptor, RangeInclusive<PageNo>)>,
    ) -> Result<RunScan<'a>, LayerError> {
        let layers: Vec<_> = layers.collect();
        let mut run =
            RunScan { reader, layers: layers.into_iter(), scan: None, branch: BranchId::default(), holes: Vec::new() };
        run.advance().await?;
        Ok(run)
    }

    /// Returns the current entry, or `None` at the end.
    pub(super) fn head(&self) -> Option<(PageNo, Lsn, &[u8])> {
        self.scan.as_ref()?.head()
    }

    /// Advances to the next entry if that needs no waiting. Returns false otherwise.
    fn step(&mut self) -> Result<bool, LayerError> {
        self.scan.as_mut().map_or(Ok(false), LayerScan::step)
    }

    pub(super) async fn advance(&mut self) -> Result<(), LayerError> {
        loop {
            if let Some(scan) = &mut self.scan {
                scan.advance().await?;
                self.holes.extend(scan.take_holes());
                if scan.head().is_some() {
                    return Ok(());
                }
            }
            let Some((layer, pages)) = self.layers.next() else { return Ok(()) };
            self.scan = Some(self.reader.scan(layer, pages).await?);
            self.branch = layer.branch;
        }
    }
}

/// A merge of several runs of layers, ordered by page, then LSN, then position within the run. Records below the job's
/// floors are skipped. A run may have records on both sides of another run's records, which were not needed when it was
/// merged.
pub(super) struct MergedScan<'a> {
    /// The input scans. There are few, so a linear search finds the smallest entry.
    runs: Vec<RunScan<'a>>,
    job: &'a Job,
    /// The index of the run that holds the current entry.
    least: Option<usize>,
    /// The first entry of the other runs: as long as the least run stays below it, they need no comparison.
    next: Option<(PageNo, Lsn, usize)>,
    /// A page, and what of it is needed: records above an LSN, all, or nothing.
    wanted: (PageNo, Above),
}

#[derive(Clone, Copy, Debug)]
enum Above {
    Lsn(Lsn),
    All,
    Nothing,
}

impl<'a> MergedScan<'a> {
    /// Opens the merged scan, positioned at its first entry.
    pub(super) async fn new(reader: &'a LayerReader, job: &'a Job) -> Result<MergedScan<'a>, LayerError> {
        let mut runs = Vec::with_capacity(job.runs.len());
        for layers in &job.runs {
            runs.push(RunScan::new(reader, layers.iter().map(|layer| (layer, job.pages.clone()))).await?);
        }
        let wanted = (PageNo(0), MergedScan::wanted(job, PageNo(0)));
        let mut merged = MergedScan { runs, job, least: None, next: None, wanted };
        merged.find_least();
        if !merged.is_needed() {
            merged.advance().await?;
        }
        Ok(merged)
    }

    fn wanted(job: &Job, page: PageNo) -> Above {
        let floor = job.floors.partition_point(|floor| floor.last_page < page);
        match job.floors.get(floor) {
            _ if !job.holds(page) => Above::Nothing,
            Some(floor) if floor.first_page <= page => Above::Lsn(floor.lsn),
            _ => Above::All,
        }
    }

    /// Returns whether the current entry is still needed. Returns true at the end of the scan.
    fn is_needed(&mut self) -> bool {
        let Some((page, lsn)) = self.head().map(|(page, lsn, _)| (page, lsn)) else { return true };
        if self.wanted.0 != page {
            self.wanted = (page, MergedScan::wanted(self.job, page));
        }
        match self.wanted.1 {
            Above::Lsn(floor) => lsn > floor,
            Above::All => true,
            Above::Nothing => false,
        }
    }

    fn place(&self, number: usize) -> Option<(PageNo, Lsn, usize)> {
        self.runs[number].head().map(|(page, lsn, _)| (page, lsn, number))
    }

    fn find_least(&mut self) {
        let mut least = None;
        let mut next = None;
        for place in (0..self.runs.len()).filter_map(|number| self.place(number)) {
            if least.is_none_or(|least| place < least) {
                (least, next) = (Some(place), least);
            } else if next.is_none_or(|next| place < next) {
                next = Some(place);
            }
        }
        self.least = least.map(|(.., number)| number);
        self.next = next;
    }

    /// Advances towards the next needed entry without waiting. Returns false if [`MergedScan::advance`] must complete
    /// the step.
    fn try_advance(&mut self) -> Result<bool, LayerError> {
        loop {
            let Some(least) = self.least else { return Ok(true) };
            if !self.runs[least].step()? {
                return Ok(false);
            }
            let ahead = self.place(least).is_some_and(|place| self.next.is_none_or(|next| place < next));
            if !ahead {
                self.find_least();
            }
            if self.is_needed() {
                return Ok(true);
            }
        }
    }

    /// Goes on to the next needed entry.
    pub(super) async fn advance(&mut self) -> Result<(), LayerError> {
        if self.try_advance()? { Ok(()) } else { self.advance_further().await }
    }

    /// Fetches more data for the current run, after [`MergedScan::try_advance`] had to stop.
    async fn advance_further(&mut self) -> Result<(), LayerError> {
        loop {
            if let Some(least) = self.least {
                self.runs[least].advance().await?;
                self.find_least();
            }
            if self.is_needed() || self.try_advance()? {
                return Ok(());
            }
        }
    }

    /// Returns the current entry, or `None` at the end.
    pub(super) fn head(&self) -> Option<(PageNo, Lsn, &[u8])> {
        self.runs[self.least?].head()
    }

    /// Consumes and returns the current entry, together with some following entries of the same page. Must be followed
    /// by [`MergedScan::advance`].
    fn piece(&mut self) -> Option<(PageNo, PageEntries<'_>)> {
        let least = self.least?;
        let page = self.head_page()?;
        let up_to = match self.next {
            Some((next_page, lsn, number)) if next_page == page => Lsn(lsn.0 - u64::from(number < least)),
            _ => Lsn::MAX,
        };
        Some((page, self.runs[least].scan.as_mut()?.piece(up_to)?))
    }

    /// Returns the holes passed since the last call. They include all holes that begin below the current page.
    fn take_holes(&mut self) -> Vec<Hole> {
        needed(self.job, self.runs.iter_mut().flat_map(|run| run.holes.drain(..)).collect())
    }

    fn head_page(&self) -> Option<PageNo> {
        self.head().map(|(page, ..)| page)
    }
}

/// Runs work on a separate thread. Compaction is mostly computation, so this leaves the runtime's threads to readers.
/// On a single-threaded runtime the work runs in place.
pub async fn apart<T, F>(work: impl FnOnce() -> F + Send + 'static) -> Result<T, JobError>
where
    F: Future<Output = Result<T, JobError>>,
    T: Send + 'static,
{
    if runs_alone() {
        return work().await;
    }
    let runtime = tokio::runtime::Handle::current();
    match tokio::task::spawn_blocking(move || runtime.block_on(work())).await {
        Ok(outcome) => outcome,
        Err(error) if error.is_panic() => Err(JobError::Panicked(error.to_string())),
        Err(_) => Err(JobError::Stopped),
    }
}

/// Runs a job. Its layers are durable afterwards and wait for a manifest to name them.
pub async fn run_job(context: &JobContext<'_>, job: &Job) -> Result<Vec<LayerDescriptor>, JobError> {
    match job.kind {
        JobKind::Merge => merge_runs(context, job).await,
        JobKind::Image => make_images(context, job).await,
    }
}

async fn merge_runs(context: &JobContext<'_>, job: &Job) -> Result<Vec<LayerDescriptor>, JobError> {
    let lsns = LsnRange { start_lsn: job.start_lsn, end_lsn: job.end_lsn };
    let mut writer = context.writer(LayerKind::Delta, job.level, lsns, job.pages.clone(), context.layer_target_bytes);
    let mut merged = MergedScan::new(context.reader, job).await?;
    let mut last = None;
    while let Some(page) = merged.head_page() {
        if last.replace(page) != Some(page) {
            context.between_pages().await?;
            writer.add_holes(merged.take_holes());
        }
        let (_, entries) = merged.piece().expect("there is an entry at hand");
        writer.push_entries(page, entries).await?;
        if !merged.try_advance()? {
            merged.advance_further().await?;
        }
    }
    writer.add_holes(merged.take_holes());
    Ok(writer.finish().await?)
}

/// An iterator over the pages of an image job, reconstructed as of the job's end LSN.
pub struct ReconstructedPages<'a> {
    branch: BranchId,
    job: &'a Job,
    records: MergedScan<'a>,
    images: RunScan<'a>,
    holes: ImageHoles,
}

impl<'a> ReconstructedPages<'a> {
    /// Opens the iterator, positioned before the first page.
    pub async fn new(
        reader: &'a LayerReader,
        branch: BranchId,
        job: &'a Job,
    ) -> Result<ReconstructedPages<'a>, LayerError> {
        let records = MergedScan::new(reader, job).await?;
        let tiles = job.base.iter().filter_map(|tile| Some((tile.image.as_ref()?, tile.first_page..=tile.last_page)));
        Ok(ReconstructedPages {
            branch,
            job,
            records,
            images: RunScan::new(reader, tiles).await?,
            holes: ImageHoles::default(),
        })
    }

    /// Returns the next page with its LSN, checksummed for the branch, or `None` at the end. Pages in holes are
    /// skipped.
    pub async fn next(&mut self) -> Result<Option<(PageNo, Lsn, Bytes)>, JobError> {
        loop {
            while self.images.head().is_some_and(|(page, ..)| !self.job.holds(page)) {
                self.images.advance().await?;
            }
            let old_page = self.images.head().map(|(page, ..)| page);
            let Some(page) = old_page.into_iter().chain(self.records.head_page()).min() else {
                self.collect_holes();
                self.holes.finish();
                return Ok(None);
            };
            let (made, initialized) = self.replay(page).await?;
            if old_page == Some(page) {
                self.images.advance().await?;
            }
            self.collect_holes();
            // After a hole, records are not expected to fit.
            if self.holes.settle(page, initialized) {
                let (bytes, lsn) = made?;
                return Ok(Some((page, lsn, bytes)));
            }
        }
    }

    /// Takes the ranges lost to corruption that precede the last returned page. After the last page, takes all
    /// remaining ranges.
    fn take_holes(&mut self) -> Vec<Hole> {
        self.holes.take(self.job)
    }

    fn collect_holes(&mut self) {
        self.holes.add(self.records.take_holes());
        self.holes.add(std::mem::take(&mut self.images.holes));
    }

    /// Applies all records of the current page. Also returns the LSN of the last record that initializes the page.
    async fn replay(&mut self, page: PageNo) -> Result<(Result<(Bytes, Lsn), ReplayError>, Option<Lsn>), LayerError> {
        let base = self.images.head().filter(|(old, ..)| *old == page);
        // As it is, unless an ancestor sealed it or it is the header of a free page.
        if let Some((_, lsn, bytes)) = base
            && self.records.head_page() != Some(page)
            && self.images.branch == self.branch
            && bytes.len() == PAGE_SIZE_BYTES
        {
            return Ok((Ok((Bytes::copy_from_slice(bytes), lsn)), None));
        }
        let mut replay = Replay::new(self.branch, page, base.map(|(.., bytes)| (self.images.branch, bytes)));
        let mut initialized = None;
        // One record at a time: a hot page may have more of them than fit memory.
        while let Some((_, lsn, record)) = self.records.head().filter(|(next, ..)| *next == page) {
            if initializes_page(record) {
                initialized = Some(lsn);
                replay = replay.or_else(|_| Replay::new(self.branch, page, None));
            }
            if let Ok(Err(error)) = replay.as_mut().map(|replay| replay.apply(lsn, record)) {
                replay = Err(error);
            }
            if !self.records.try_advance()? {
                self.records.advance_further().await?;
            }
        }
        Ok((replay.map(Replay::finish).map(|image| (image.bytes, image.page_lsn)), initialized))
    }
}

async fn make_images(context: &JobContext<'_>, job: &Job) -> Result<Vec<LayerDescriptor>, JobError> {
    let lsns = LsnRange { start_lsn: job.end_lsn, end_lsn: job.end_lsn };
    let mut writer = context.writer(LayerKind::Image, job.level, lsns, job.pages.clone(), context.layer_target_bytes);
    let mut pages = ReconstructedPages::new(context.reader, context.branch, job).await?;
    while let Some((page, lsn, bytes)) = pages.next().await? {
        context.between_pages().await?;
        writer.add_holes(pages.take_holes());
        writer.push(page, lsn, image_entry(&bytes)).await?;
    }
    writer.add_holes(pages.take_holes());
    Ok(writer.finish().await?)
}
