//! [`Storage`]: branches, and the page servers that serve them.

use std::collections::HashMap;
use std::sync::Arc;

use logstore::client::{LogClient, MetadataClient};
use pageserver::client::PageClient;
use pageserver::cluster::agent::DEAD_AFTER;
use pageserver::cluster::branches::{Branches, NewBranch};
use pageserver::cluster::directory::{Directory, DirectoryError, Snapshot};
use pageserver::cluster::record::BranchRecord;
use parking_lot::Mutex;
use storage::Lsn;
use tokio::time::Instant;

pub use pageserver::cluster::branches::BranchPoint;

use crate::metadata::{INSTANCES, decode};
use crate::operation::{Refusal, RefusalKind};
use crate::record::Instance;

/// A branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BranchStatus {
    /// Its number.
    pub number: u64,
    /// Its name.
    pub name: String,
    /// The name of the branch that it comes from, and the LSN at which it leaves that.
    pub parent: Option<(String, Lsn)>,
    /// Wall clock when it was made, in microseconds since 1970 UTC; 0 of the first one.
    pub created_us: u64,
    /// It is being deleted.
    pub deleting: bool,
}

/// A page server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageServerStatus {
    /// Its id.
    pub id: String,
    /// Where it answers computes: host:port.
    pub address: String,
    /// Shards that it serves, of all branches.
    pub shards: usize,
    /// Whether it has shown itself of late. Known of those that have been looked at for some seconds.
    pub is_present: bool,
}

/// What a cluster keeps, and where.
pub struct Storage {
    directory: Directory,
    metadata: Arc<dyn MetadataClient>,
    branches: Branches,
    /// Microseconds since 1970 UTC.
    clock: fn() -> u64,
    /// The last beat of each page server, and when it was first seen.
    beats: Mutex<HashMap<String, (u64, Instant)>>,
}

impl From<DirectoryError> for Refusal {
    fn from(error: DirectoryError) -> Refusal {
        let kind = match &error {
            DirectoryError::Refused(_) | DirectoryError::Mismatch(_) => RefusalKind::FailedPrecondition,
            DirectoryError::Busy(_) => RefusalKind::Aborted,
            DirectoryError::Record(_) => RefusalKind::Internal,
            DirectoryError::Log(_) | DirectoryError::Store(_) => RefusalKind::Unavailable,
        };
        Refusal::new(kind, error.to_string())
    }
}

fn shown(found: &Snapshot, record: &BranchRecord) -> BranchStatus {
    let name_of = |branch| found.branches.get(&branch).map_or_else(String::new, |record| record.name.clone());
    BranchStatus {
        number: record.branch.0,
        name: record.name.clone(),
        parent: record.parent.map(|(parent, at)| (name_of(parent), at)),
        created_us: record.created_us,
        deleting: record.deleting,
    }
}

impl Storage {
    /// Of the cluster that a log service belongs to.
    pub fn new(
        log: Arc<dyn LogClient>,
        metadata: Arc<dyn MetadataClient>,
        pages: Arc<dyn PageClient>,
        clock: fn() -> u64,
    ) -> Storage {
        let directory = Directory::new(metadata.clone());
        Storage {
            branches: Branches::new(directory.clone(), log, pages),
            directory,
            metadata,
            clock,
            beats: Mutex::default(),
        }
    }

    /// All branches by number, and all page servers by id.
    pub async fn load(&self) -> Result<(Vec<BranchStatus>, Vec<PageServerStatus>), Refusal> {
        let found = self.directory.load().await?;
        let owners = || found.branches.values().flat_map(BranchRecord::shards).map(|(_, placement)| &placement.owner);
        let servers = found.servers.iter().map(|(id, server)| PageServerStatus {
            id: id.clone(),
            address: server.address.clone(),
            shards: owners().filter(|owner| *owner == id).count(),
            is_present: self.is_present(id, server.beat),
        });
        Ok((found.branches.values().map(|record| shown(&found, record)).collect(), servers.collect()))
    }

    fn is_present(&self, id: &str, beat: u64) -> bool {
        let now = Instant::now();
        let mut beats = self.beats.lock();
        let seen = beats.entry(id.to_owned()).or_insert((beat, now));
        if seen.0 != beat {
            *seen = (beat, now);
        }
        now.duration_since(seen.1) < DEAD_AFTER
    }

    /// One branch, by its name or number.
    pub async fn branch(&self, name: &str) -> Result<BranchStatus, Refusal> {
        let found = self.directory.load().await?;
        let deleting = || found.branches.values().find(|record| record.name == name);
        match found.branch(name).or_else(deleting) {
            Some(record) => Ok(shown(&found, record)),
            None => Err(Refusal::new(RefusalKind::NotFound, format!("there is no branch {name:?}"))),
        }
    }

    /// Makes a branch of another one. Nothing is copied.
    pub async fn create(&self, name: &str, parent: &str, point: BranchPoint) -> Result<BranchStatus, Refusal> {
        if self.directory.load().await?.branches.values().any(|record| record.name == name) {
            return Err(Refusal::new(RefusalKind::AlreadyExists, format!("there is a branch {name:?}")));
        }
        self.branches.create(&NewBranch { name, parent, point, now_us: (self.clock)() }).await?;
        self.branch(name).await
    }

    /// Deletes a branch that no other comes from.
    pub async fn delete(&self, name: &str) -> Result<(), Refusal> {
        let branch = self.branch(name).await?;
        for (key, value) in self.metadata.list(INSTANCES).await? {
            let instance: Instance = decode(&key, &value)?;
            if instance.branch == branch.number.to_string() || instance.branch == branch.name {
                let id = key.trim_start_matches(INSTANCES);
                let message = format!("instance {id} serves branch {:?}: delete that first", branch.name);
                return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
            }
        }
        Ok(self.branches.delete(name).await?)
    }
}
