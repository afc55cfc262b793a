//! The surroundings of a server whose branch is [refused](alluvium_cluster::branches::effects::Fate::Refused) an effect.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_protocol::client::{Client, ConnectionString, Network};
use alluvium_session::History;
use alluvium_storage::Lsn;

use crate::history::BranchHistory;

/// A network that refuses every connection.
pub(crate) struct Confined;

/// The history of a branch that cannot have restore points.
pub(crate) struct ConfinedHistory(pub(crate) BranchHistory);

pub(crate) fn refused(action: &str) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("a masked branch cannot {action}"))
}

impl Network for Confined {
    fn connect(&self, _: &ConnectionString, _: &[(&str, &str)], _: &Arc<Interrupt>) -> Result<Client> {
        Err(refused("connect to other servers"))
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
