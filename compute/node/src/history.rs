//! The history of a compute's branch, for `alluvium.as_of` and `pg_create_restore_point`.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_cluster::{Refusal, RefusalKind, Storage};
use alluvium_compute::blocking::block_on;
use alluvium_directory::branches::BranchPoint;
use alluvium_session::History;
use alluvium_storage::{BranchId, Lsn};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::{Environment, Node, since_1970};

/// PostgreSQL's SQLSTATE `snapshot_too_old`.
const SNAPSHOT_TOO_OLD: SqlState = SqlState::new("72000");

/// The history of a compute's branch, for `alluvium.as_of` and `pg_create_restore_point`.
pub struct BranchHistory {
    storage: Arc<Storage>,
    /// The branch's number, which a restore in place does not change.
    branch: String,
    runtime: Handle,
    environment: Arc<dyn Environment>,
}

impl BranchHistory {
    /// Creates a handle to the history of `branch`. Must be called within a tokio runtime.
    pub fn new(node: &Node, branch: BranchId) -> BranchHistory {
        BranchHistory {
            storage: Arc::new(node.storage()),
            branch: branch.to_string(),
            runtime: Handle::current(),
            environment: node.environment.clone(),
        }
    }

    /// Returns the error for a time at which no state can be read. It is 72000 if the time lies before the retention
    /// window.
    async fn explain(&self, time_us: u64, refusal: Refusal) -> SqlError {
        let Ok(branch) = self.storage.branch(&self.branch).await else { return failed(refusal) };
        let earliest_us = self.storage.earliest_time_us(&branch).await.filter(|earliest_us| time_us < *earliest_us);
        let earliest = earliest_us.and_then(|us| jiff::Timestamp::from_microsecond(us.try_into().ok()?).ok());
        match earliest {
            Some(earliest) => {
                too_old().with_detail(format!("The history of branch \"{}\" begins at {earliest}.", branch.name))
            }
            None => failed(refusal),
        }
    }
}

fn too_old() -> SqlError {
    SqlError::new(SNAPSHOT_TOO_OLD, "alluvium.as_of is before the history that is kept")
}

fn failed(refusal: Refusal) -> SqlError {
    let state = match refusal.kind {
        RefusalKind::AlreadyExists => SqlState::DUPLICATE_OBJECT,
        RefusalKind::InvalidArgument => SqlState::INVALID_PARAMETER_VALUE,
        _ => SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
    };
    SqlError::new(state, refusal.message)
}

impl History for BranchHistory {
    fn lsn_at(&self, time_us: i64) -> Result<Lsn> {
        let time_us = since_1970(time_us);
        block_on(&self.runtime, async {
            match self.storage.state_at(&self.branch, time_us).await {
                Ok(state) => Ok(state.lsn),
                Err(refusal) => Err(self.explain(time_us, refusal).await),
            }
        })?
    }

    fn require_readable(&self, lsn: Lsn) -> Result<()> {
        let readable = block_on(&self.runtime, self.storage.readable_lsns(&self.branch))?.map_err(failed)?;
        if lsn < *readable.start() {
            return Err(too_old().with_detail(format!("The history of the branch begins at {}.", readable.start())));
        }
        if lsn > *readable.end() {
            let message = format!("alluvium.as_of is in the future: \"{lsn}\"");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_detail(format!("The durable log of the branch ends at {}.", readable.end())));
        }
        Ok(())
    }

    fn create_restore_point(&self, name: &str) -> Result<Lsn> {
        let storage = self.storage.clone();
        let branch = self.branch.clone();
        let name = name.to_owned();
        // A task of its own: a cancelled statement must not leave a restore point that holds no history.
        let (sender, creating) = oneshot::channel();
        // UNSUPERVISED: the task only writes one record of metadata.
        self.environment.spawn(Box::pin(async move {
            let _ = sender.send(storage.create_restore_point(&name, &branch, BranchPoint::Now, None).await);
        }));
        let created = block_on(&self.runtime, creating)?.map_err(|error| SqlError::internal(error.to_string()))?;
        created.map(|point| point.position()).map_err(failed)
    }
}
