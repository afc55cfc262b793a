//! The second half of verifying a backup: a database is started from it, in a scratch directory, and checked.
//!
//! The steps are those of a restore, but layers are read where they are. The backup is not written.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alluvium_backup::{BackupStore, DamagedBranch, Progress, Restore, Source, Stores};
use alluvium_base::thread::Thread;
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_ctl::servers::{Extent, Inspection};
use alluvium_directory::Directory;
use alluvium_directory::record::{BranchRecord, MAIN_BRANCH, MAIN_NAME};
use alluvium_failover::{Branch, Clients};
use alluvium_logstore::archive::begin_alone;
use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_node::{ServiceOptions, with_services};
use alluvium_objects::ObjectStore;
use alluvium_objects::rotation::Rotation;
use alluvium_pageserver::{PageHost, PageServerConfig};
use alluvium_pageserver_api::client::{PageClient, PageError};
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_process::shell::renewal;
use alluvium_process::{CommandError, Context, command_error, local_pages, shell};
use alluvium_session::{CheckedTrees, Server};
use alluvium_storage::encryption::local;
use alluvium_storage::{Lsn, ShardId, TreeId};
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

/// The memory that the page server and the compute each get.
const MEMORY_BYTES: u64 = 96 << 20;
const SEGMENT_BYTES: u64 = 32 << 20;
/// The time that the page server has to attach a shard.
const ATTACHED_WITHIN: Duration = Duration::from_secs(60);
/// The further time for each shard of the backup. The page server attaches all shards side by side, so the first shard is ready
/// only when nearly all of them are.
const ATTACH_TIME_PER_SHARD: Duration = Duration::from_secs(1);
/// The maximum number of problems that an error lists.
const MAX_PROBLEMS: usize = 20;

/// A directory that is removed with this value.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, "cannot remove {}", self.0.display());
        }
    }
}

/// Opens a backup below `temporary`, and checks the pages, tables and indexes of its branches. A branch is checked only where it
/// differs from its parent.
pub async fn inspect(
    backups: &BackupStore,
    id: u64,
    temporary: &Path,
    extent: Extent,
) -> Result<Inspection, CommandError> {
    let renewal = renewal();
    let path = std::path::absolute(temporary.join(format!("alluvium-verify-{}", renewal.identity)))?;
    std::fs::create_dir_all(path.join("tmp"))
        .map_err(|error| command_error!("cannot create {}: {error}; see --temp-dir", path.display()))?;
    let scratch = Scratch(path);
    let rotation = match extent {
        Extent::Complete => Rotation::ALL,
        Extent::ForParent(rotation) => end_with_parent(scratch.0.clone()).map(|()| rotation)?,
    };
    let objects = ObjectStore::open(&format!("file://{}/objects", scratch.0.display()), shell::retry_policy());
    let objects = objects?.with_data_keys(local::new_keys()).with_fallback(backups.objects().clone());
    let restore = Restore::plan(Stores::single(objects.clone()), Source::View(backups.clone(), Some(id))).await;
    let restore = restore?;
    if let Some(DamagedBranch { name, reason, .. }) = restore.summary.damaged.first() {
        return Err(command_error!("backup {id} failed verification: branch {name}: {reason}"));
    }
    restore.run(renewal, &Progress::default()).await?;

    let config = LogStoreConfig {
        peers: Vec::new(),
        segment_bytes: SEGMENT_BYTES,
        keys: local::new_keys(),
        ..LogStoreConfig::new(scratch.0.join("log"))
    };
    let log = block_in_place(|| LogStore::open(config))?;
    begin_alone(&log, Some(&objects)).await?;
    log.set_archive(objects.clone());
    let config = PageServerConfig { repairs_damage: false, ..PageServerConfig::new(MAIN_BRANCH, MEMORY_BYTES) };
    let (pages, placing) = local_pages::start(config, &objects, &log).await?;
    let clients = Clients { log: log.client(), metadata: log.metadata(), pages: pages.clone() };
    let checked = tokio::select! {
        checked = check_branches(clients, &pages, &scratch.0, rotation) => checked,
        // A shard whose log cannot be read would be waited for without end.
        problem = first_problem(&pages) => Err(CommandError::new(problem)),
    };
    placing.abort();
    pages.shutdown().await;
    block_in_place(|| log.shutdown());
    checked.with_context(|| format!("backup {id} failed verification"))
}

async fn first_problem(pages: &PageHost) -> String {
    loop {
        sleep(Duration::from_secs(1)).await;
        if let Some(problem) = pages.problems().into_iter().next() {
            return problem.to_string();
        }
    }
}

/// Removes the scratch directory and ends this process as soon as its input closes.
fn end_with_parent(scratch: PathBuf) -> std::io::Result<()> {
    let watch = move || {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        // The tiers may still be writing, so a first attempt can find a directory that is not empty.
        let _ = std::fs::remove_dir_all(&scratch).or_else(|_| std::fs::remove_dir_all(&scratch));
        std::process::exit(1)
    };
    // UNSUPERVISED: the thread only waits for the end of the process.
    Thread::spawn(std::thread::Builder::new().name("parent".to_owned()), watch).map(drop)
}

/// The tiers that serve the backup.
struct Opened<'a> {
    clients: Clients,
    pages: &'a PageHost,
    scratch: &'a Path,
    /// The time within which a shard must be attached.
    patience: Duration,
}

/// Checks the branches one after another. Damage in one does not keep the others from being checked.
async fn check_branches(
    clients: Clients,
    pages: &PageHost,
    scratch: &Path,
    rotation: Rotation,
) -> Result<Inspection, CommandError> {
    let snapshot = Directory::new(clients.metadata.clone()).load().await?;
    let shards: u32 = snapshot.branches.values().map(|record| record.layout.shards()).sum();
    let opened = Opened { clients, pages, scratch, patience: ATTACHED_WITHIN + ATTACH_TIME_PER_SHARD * shards };
    let mut inspection = Inspection { branches: 0, pages: 0 };
    let mut failures = Vec::new();
    for record in snapshot.branches.values().filter(|record| record.is_live()) {
        let parent = record.parent.and_then(|(parent, _)| snapshot.branches.get(&parent));
        // The parent's check covers what the two share.
        let is_sharing = record.name != MAIN_NAME && !record.spliced && parent.is_some_and(BranchRecord::is_live);
        let checked = match is_sharing {
            true if !rotation.includes(record.branch.0.to_le_bytes()) => continue,
            true => opened.check_changes(record).await,
            false => opened.check_whole(record, rotation).await,
        };
        match checked {
            Ok(pages) => {
                inspection.branches += 1;
                inspection.pages += pages;
            }
            Err(error) => failures.push(format!("branch {}: {error}", record.name)),
        }
    }
    if failures.is_empty() {
        return Ok(inspection);
    }
    failures.truncate(MAX_PROBLEMS);
    failures.extend((inspection.branches > 0).then(|| format!("{} other branch(es) are intact", inspection.branches)));
    Err(CommandError::new(failures.join("; ")))
}

impl Opened<'_> {
    /// Checks a branch by itself, and returns the number of stored pages that were compared.
    async fn check_whole(&self, record: &BranchRecord, rotation: Rotation) -> Result<u64, CommandError> {
        if !rotation.is_complete() {
            let is_due = move |tree: TreeId| rotation.includes(tree.0.0.to_le_bytes());
            // A probe waits until the shards are attached.
            self.scrub(record, |shard| async move {
                self.pages.probe(record.branch, shard).await.map(|_| ScrubReport::default())
            })
            .await?;
            return self.check_tables(record, CheckedTrees::Chosen(Box::new(is_due))).await.map(|()| 0);
        }
        let report = self.scrub(record, |shard| self.pages.scrub(record.branch, shard, u64::MAX)).await?;
        self.check_tables(record, CheckedTrees::All).await.map(|()| report.pages)
    }

    /// Checks the pages that a branch has changed, and the tables that have such pages. Returns the number of pages.
    async fn check_changes(&self, record: &BranchRecord) -> Result<u64, CommandError> {
        let log_bytes = self.clients.log.status(record.branch).await?.durable_lsn.0;
        if log_bytes == 0 {
            return Ok(0);
        }
        let end_lsn = record.parent.map_or(Lsn::ZERO, |(_, branch_point)| branch_point).advance(log_bytes);
        let ScrubReport { pages, trees, .. } =
            self.scrub(record, |shard| self.pages.scrub_changes(record.branch, shard, end_lsn)).await?;
        self.check_tables(record, CheckedTrees::Chosen(Box::new(move |tree| trees.contains(&tree))))
            .await
            .map(|()| pages)
    }

    /// Runs a check on each shard of a branch, and fails if one finds damage.
    async fn scrub<F>(&self, record: &BranchRecord, check: impl Fn(ShardId) -> F) -> Result<ScrubReport, CommandError>
    where
        F: Future<Output = Result<ScrubReport, PageError>>,
    {
        let mut all = ScrubReport::default();
        for shard in record.layout.ids() {
            let deadline = Instant::now() + self.patience;
            all.add(loop {
                match check(shard).await {
                    // The shard has not been attached yet, or it has become dormant while other branches were checked.
                    Err(PageError::NotServed { .. } | PageError::Unavailable { .. }) if Instant::now() < deadline => {
                        sleep(Duration::from_millis(50)).await;
                    }
                    report => break report?,
                }
            });
        }
        all.damaged.truncate(MAX_PROBLEMS);
        if all.damages > 0 { Err(CommandError::new(all.damaged.join("; "))) } else { Ok(all) }
    }

    async fn check_tables(&self, record: &BranchRecord, trees: CheckedTrees) -> Result<(), CommandError> {
        let branch = Branch::find(&record.branch.to_string(), &self.clients).await?;
        let config = ComputeConfig::new(branch.id, MEMORY_BYTES as usize);
        let compute = Compute::start(config, branch.log.clone(), self.clients.pages.clone()).await?;
        let problems = block_in_place(|| {
            let server = Server::open(compute.clone(), self.scratch.join("tmp"), Arc::new(shell::clock))?;
            Arc::new(with_services(server, ServiceOptions::default())).verify(trees)
        });
        compute.shutdown().await?;
        let mut problems = problems?;
        problems.truncate(MAX_PROBLEMS);
        if problems.is_empty() { Ok(()) } else { Err(CommandError::new(problems.join("; "))) }
    }
}
