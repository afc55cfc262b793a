//! The second half of verifying a backup: a database is started from it, in a scratch directory, and checked.
//!
//! The steps are those of a restore, but layers are read where they are. The backup is not written.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alluvium_backup::{BackupStore, Progress, Restore, Source, Stores};
use alluvium_base::error::SqlError;
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_failover::{Branch, Clients};
use alluvium_logstore::archive::begin_alone;
use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_pageserver::PageServerConfig;
use alluvium_pageserver::client::PageError;
use alluvium_pageserver::cluster::directory::Directory;
use alluvium_pageserver::cluster::record::MAIN_BRANCH;
use alluvium_planner::plan::OutputColumn;
use alluvium_process::shell::renewal;
use alluvium_process::{CommandError, Context, command_error, local_pages, shell};
use alluvium_services::{ServiceOptions, with_services};
use alluvium_session::{ConnectionRequest, Format, RowSink, Server};
use alluvium_storage::encryption::local;
use alluvium_storage::object::ObjectStore;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;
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
/// A backup is intact even if the application has stored rows that violate a constraint.
const CHECK: &str = "SET alluvium.check_constraints = off;
    SELECT concat_ws(', ', database, relation, 'page ' || page, problem) FROM alluvium_check()";

/// The counts from a successful inspection of a backup.
pub struct Inspection {
    /// Branches whose log was replayed, and whose tables and indexes were checked.
    pub branches: usize,
    /// The number of pages that were reconstructed from layers and checked.
    pub pages: u64,
}

/// A directory that is removed with this value.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, "cannot remove {}", self.0.display());
        }
    }
}

/// Opens a backup below `temporary`, and checks every page, table and index of every branch.
pub async fn inspect(backups: &BackupStore, id: u64, temporary: &Path) -> Result<Inspection, CommandError> {
    let renewal = renewal();
    let path = std::path::absolute(temporary.join(format!("alluvium-verify-{}", renewal.identity)))?;
    std::fs::create_dir_all(path.join("tmp"))
        .map_err(|error| command_error!("cannot create {}: {error}; see --temp-dir", path.display()))?;
    let scratch = Scratch(path);
    let objects = ObjectStore::open(&format!("file://{}/objects", scratch.0.display()), shell::retry_policy());
    let objects = objects?.with_data_keys(local::new_keys()).with_fallback(backups.objects().clone());
    let restore = Restore::plan(Stores::single(objects.clone()), Source::View(backups.clone(), Some(id))).await;
    restore?.run(renewal, &Progress::default()).await?;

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
        checked = check_branches(&clients, &scratch.0) => checked,
        // A shard whose log cannot be read would be waited for without end.
        problem = first_problem(&pages) => Err(CommandError::new(problem)),
    };
    placing.abort();
    pages.shutdown().await;
    block_in_place(|| log.shutdown());
    checked.with_context(|| format!("backup {id} failed verification"))
}

async fn first_problem(pages: &alluvium_pageserver::PageHost) -> String {
    loop {
        sleep(Duration::from_secs(1)).await;
        if let Some(problem) = pages.problems().into_iter().next() {
            return problem.to_string();
        }
    }
}

async fn check_branches(clients: &Clients, scratch: &Path) -> Result<Inspection, CommandError> {
    let snapshot = Directory::new(clients.metadata.clone()).load().await?;
    let mut inspection = Inspection { branches: 0, pages: 0 };
    let shards: u32 = snapshot.branches.values().map(|record| record.layout.shards()).sum();
    let patience = ATTACHED_WITHIN + ATTACH_TIME_PER_SHARD * shards;
    for record in snapshot.branches.values().filter(|record| record.is_live()) {
        let of_branch = format!("branch {}", record.name);
        for shard in record.layout.ids() {
            let deadline = Instant::now() + patience;
            let report = loop {
                match clients.pages.scrub(record.branch, shard, u64::MAX).await {
                    // The shard has not been attached yet, or it has become dormant while other branches were checked.
                    Err(PageError::NotServed { .. } | PageError::Unavailable { .. }) if Instant::now() < deadline => {
                        sleep(Duration::from_millis(50)).await;
                    }
                    report => break report.context(&of_branch)?,
                }
            };
            if report.damages > 0 {
                return Err(CommandError::caused(
                    of_branch,
                    report.damaged[..report.damaged.len().min(MAX_PROBLEMS)].join("; "),
                ));
            }
            inspection.pages += report.pages;
        }
        let branch = Branch::find(&record.branch.to_string(), clients).await.context(&of_branch)?;
        let config = ComputeConfig::new(branch.id, MEMORY_BYTES as usize);
        let compute = Compute::start(config, branch.log.clone(), clients.pages.clone()).await;
        let compute = compute.context(&of_branch)?;
        let problems = block_in_place(|| check_tables(compute.clone(), scratch.join("tmp")));
        compute.shutdown().await.context(&of_branch)?;
        let problems = problems.context(&of_branch)?;
        if !problems.is_empty() {
            return Err(CommandError::caused(of_branch, problems.join("; ")));
        }
        inspection.branches += 1;
    }
    Ok(inspection)
}

struct Problems(Vec<String>);

impl RowSink for Problems {
    fn row(&mut self, row: &[Datum], _: &[OutputColumn], _: &[Format], _: &EvalContext) -> Result<bool, SqlError> {
        if self.0.len() < MAX_PROBLEMS {
            self.0.push(match row {
                [Datum::Text(problem)] => problem.to_string(),
                other => format!("{other:?}"),
            });
        }
        Ok(true)
    }
}

/// The rows of `alluvium_check()`.
fn check_tables(compute: Arc<Compute>, temporary: PathBuf) -> Result<Vec<String>, SqlError> {
    let server = Server::open(compute, temporary, Arc::new(shell::clock))?;
    let server = Arc::new(with_services(server, ServiceOptions::default()));
    let user = "postgres".to_owned();
    let database = "postgres".to_owned();
    let mut session = server.connect(ConnectionRequest { user, database, ..ConnectionRequest::default() })?;
    let mut problems = Problems(Vec::new());
    for parsed in session.parse_script(CHECK)? {
        session.run_statement(parsed)?;
        session.fetch_simple(&mut problems)?;
    }
    session.end_statement_group()?;
    Ok(problems.0)
}
