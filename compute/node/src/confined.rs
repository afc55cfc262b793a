//! [`Confined`]: the surroundings of a masked branch's server, in which nothing outside the branch can be reached.
//!
//! A superuser of such a branch is not trusted. Stores hold exports of other branches, and `main` may trust connections that come from a
//! compute.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_protocol::client::{Client, ConnectionString, Network};
use alluvium_session::{History, NamedStores};
use alluvium_storage::Lsn;
use alluvium_storage::object::StoreHandle;
use alluvium_types::functions::system::ingest::StoreEntry;

use crate::history::BranchHistory;

/// A network and a set of stores that refuse every use.
pub(crate) struct Confined;

/// The history of a masked branch. A restore point would keep the branch from expiring, and take a name of the whole cluster.
pub(crate) struct ConfinedHistory(pub(crate) BranchHistory);

fn refused(action: &str) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("a masked branch cannot {action}"))
}

impl Network for Confined {
    fn connect(&self, _: &ConnectionString, _: &[(&str, &str)], _: &Arc<Interrupt>) -> Result<Client> {
        Err(refused("connect to other servers"))
    }
}

impl NamedStores for Confined {
    fn list(&self) -> Result<Vec<StoreEntry>> {
        Ok(Vec::new())
    }

    fn open(&self, _: &str) -> Result<Option<(StoreEntry, StoreHandle)>> {
        Err(refused("use object stores"))
    }
}

impl History for ConfinedHistory {
    fn lsn_at(&self, time_us: i64) -> Result<Lsn> {
        self.0.lsn_at(time_us)
    }

    fn require_readable(&self, lsn: Lsn) -> Result<()> {
        self.0.require_readable(lsn)
    }

    fn create_restore_point(&self, _: &str) -> Result<Lsn> {
        Err(refused("create restore points"))
    }
}
