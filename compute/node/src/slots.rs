//! Replication slots of a compute: their limits, their store in the log service, and the task that maintains them.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Interrupt, InterruptReason, Store};
use alluvium_cluster::branches::effects::OuterEffect;
use alluvium_cluster::branches::replication_slots::{heartbeat, key};
use alluvium_cluster::origin::restore_of;
use alluvium_compute::blocking::block_on;
use alluvium_decoding::slots::{SlotConfig, SlotStore, Slots, Timeline};
use alluvium_directory::Directory;
use alluvium_failover::Clients;
use alluvium_logstore_api::client::SwapOutcome;
use alluvium_session::Server;
use alluvium_storage::BranchId;
use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::environment::{Environment, Task};
use crate::{JoinedTimeline, Node, environment};

/// The pause between two rounds of maintenance.
const PAUSE: Duration = Duration::from_secs(1);
/// The time that the log service has for an answer. It covers an election.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The limits of the replication slots of one branch.
#[derive(Clone, Copy)]
pub struct SlotLimits {
    /// The maximum number of slots.
    pub max_slots: u16,
    /// The size of the changes that a slot may retain. A slot that falls further behind is lost.
    pub max_retained_bytes: u64,
}

/// The slots of the branch that `store` serves. To be called within a tokio runtime.
pub fn open(node: &Node, store: &dyn Store, branch: BranchId) -> Result<Arc<Slots>> {
    let inherited = node.timeline.inherited_origin().map(|origin| (origin.timeline, origin.restore));
    let (log_timeline, restored_us) = inherited.unwrap_or_else(|| restore_of(node.timeline.lineage()));
    const { assert!(OuterEffect::Slots.is_never_inherited(), "slots belong to one branch of one timeline") };
    // A restore in place changes the branch, and a disaster recovery the log's timeline. Clients read 31 bits.
    let number = (log_timeline << 20).wrapping_add(branch.0 as u32) & 0x7FFF_FFFF;
    let config = SlotConfig {
        compute: node.environment.random(),
        is_primary: !store.is_standby(),
        timeline: Timeline { number, restored_us },
        max_slots: node.settings.slots.max_slots.into(),
        max_retained_bytes: node.settings.slots.max_retained_bytes,
    };
    let stored = InLogService {
        clients: node.clients.clone(),
        timeline: node.timeline.clone(),
        branch,
        runtime: Handle::current(),
    };
    Ok(Slots::new(Box::new(stored), store.change_feed(), config))
}

struct InLogService {
    clients: Clients,
    timeline: JoinedTimeline,
    branch: BranchId,
    runtime: Handle,
}

fn unavailable(reason: impl Display) -> SqlError {
    SqlError::new(
        SqlState::CONNECTION_FAILURE,
        format!("cannot reach the replication slots in the log service: {reason}"),
    )
}

impl InLogService {
    fn ask<T: Send, E: Display + Send>(&self, request: impl Future<Output = Result<T, E>> + Send) -> Result<T> {
        let answer = block_on(&self.runtime, async { timeout(ANSWER_WITHIN, request).await })?;
        answer.map_err(unavailable)?.map_err(unavailable)
    }

    /// Returns whether this compute is a regional standby, which has no replication slots. The slots in the backups
    /// belong to the first region, and the standby cannot store its own.
    fn is_regional_standby(&self) -> bool {
        self.clients.log.backup_age(self.branch).is_some()
    }

    fn directory(&self) -> Directory {
        Directory::new(self.clients.metadata.clone())
    }
}

impl SlotStore for InLogService {
    fn load(&self) -> Result<Option<(u64, Bytes)>> {
        if self.is_regional_standby() {
            return Ok(None);
        }
        Ok(self.ask(self.clients.metadata.get(&key(self.branch)))?.map(|value| (value.version, value.bytes)))
    }

    fn swap(&self, version: Option<u64>, value: Bytes) -> Result<bool> {
        // A compute outlives its branch for a moment, and must not bring the value back.
        if version.is_none()
            && !self.ask(self.directory().load())?.branches.get(&self.branch).is_some_and(|record| record.is_live())
        {
            return Err(unavailable("the branch has been deleted"));
        }
        if self.is_regional_standby() {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "replication slots are not supported on a regional standby",
            ));
        }
        let outcome = self.ask(self.clients.metadata.compare_and_swap(&key(self.branch), version, Some(value)))?;
        Ok(matches!(outcome, SwapOutcome::Swapped { .. }))
    }

    fn epoch(&self) -> Result<u64> {
        Ok(self.ask(self.clients.log.status(self.branch))?.epoch.0)
    }

    fn heartbeat(&self, compute: u64) -> Result<Vec<u64>> {
        self.ask(heartbeat(&*self.clients.log, compute))
    }

    fn system_identifier(&self) -> Result<i64> {
        let identity =
            self.ask(self.directory().load())?.store.ok_or_else(|| unavailable("the log has no identity"))?;
        let hash = Sha256::digest(self.timeline.origin_of_store(identity))
            .iter()
            .take(8)
            .fold(0_u64, |hash, byte| (hash << 8) | u64::from(*byte));
        Ok((hash >> 1).cast_signed())
    }
}

/// Maintains a server's slots until it is dropped.
pub struct SlotTask {
    interrupt: Arc<Interrupt>,
    _task: Task,
}

impl SlotTask {
    /// Starts the task for one server.
    pub fn start(environment: &Arc<dyn Environment>, server: &Arc<Server>) -> Self {
        let interrupt = Arc::<Interrupt>::default();
        // UNSUPERVISED: the task keeps the slots of the whole primary.
        let _task = Task::spawn(&**environment, run(environment.clone(), server.clone(), interrupt.clone()));
        Self { interrupt, _task }
    }
}

impl Drop for SlotTask {
    fn drop(&mut self) {
        self.interrupt.raise(InterruptReason::Shutdown);
    }
}

async fn run(environment: Arc<dyn Environment>, server: Arc<Server>, interrupt: Arc<Interrupt>) {
    let mut was_failing = false;
    loop {
        sleep(PAUSE).await;
        let server = server.clone();
        let interrupt = interrupt.clone();
        // UNSUPERVISED: the round belongs to no statement, and has an interrupt for its waits.
        let round = environment::spawn_round(&*environment, move || {
            let _scope = alluvium_base::supervision::interruptible(&interrupt);
            alluvium_replication::maintain_slots(&server, &interrupt)
        });
        let outcome = round.await.flatten();
        if let (Err(error), false) = (&outcome, was_failing) {
            tracing::warn!(%error, "cannot maintain the replication slots; retrying");
        }
        was_failing = outcome.is_err();
    }
}
