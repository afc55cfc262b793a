//! [`Mirror`]: a decoded copy of the directory, which is brought up to date with the keys that have changed.
//!
//! Most reads find no change, or only new heartbeats. They cost the same with any number of branches.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_logstore_api::client::{MetadataChanges, MetadataValue};
use alluvium_storage::{BranchId, LogPosition, ShardId};

use super::directory::{
    DAMAGE, DORMANT, HORIZONS, INHERITED, LEASES, NAMES, NEXT_BRANCH, POLICY, SERVERS, SHARING, ZONES, text,
};
use super::dormancy::DormantShard;
use super::policy::HistoryPolicy;
use super::record::{
    BranchRecord, HorizonRecord, LeaseRecord, RecordError, ServerRecord, ZoneRecord, decode_names, decode_number,
};
use super::sharing::SharingRecord;
use crate::record::ShardKey;
use crate::{BRANCHES, REFUSAL, STORE, Snapshot};

/// The directory at one position of the log. A clone is cheap.
#[derive(Clone, Default)]
pub(crate) struct Mirror {
    /// The log position of this copy. `None` before the first read.
    pub cursor: Option<LogPosition>,
    pub snapshot: Snapshot,
    /// The records of the branches as they are stored. Those of the snapshot have `names` applied.
    stored_branches: Arc<BTreeMap<BranchId, BranchRecord>>,
    /// The names that restores in place have given.
    names: Arc<BTreeMap<BranchId, String>>,
}

fn parse_branch(number: &str) -> Option<BranchId> {
    number.parse().ok().map(BranchId)
}

/// Reads `<branch>/<shard>`, the end of a key.
fn parse_shard(name: &str) -> Option<ShardKey> {
    let (branch, shard) = name.split_once('/')?;
    Some((parse_branch(branch)?, ShardId(shard.parse().ok()?)))
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

impl Mirror {
    /// Applies the answer to a request with this mirror's cursor. After an error the mirror must be dropped.
    pub fn apply(&mut self, changes: MetadataChanges) -> Result<(), RecordError> {
        if !changes.is_incremental {
            *self = Mirror::default();
        }
        self.cursor = changes.cursor;
        let written = changes.values.iter().map(|(key, value)| (key, Some(value)));
        let removed = changes.removed.iter().map(|key| (key, None));
        let mut has_branches = false;
        let mut has_dormant = false;
        for (key, value) in written.chain(removed) {
            has_branches |= key.starts_with(BRANCHES) || key == NAMES;
            has_dormant |= key.starts_with(DORMANT);
            self.set(key, value)?;
        }
        if has_branches {
            self.name_branches();
        }
        if has_branches || has_dormant {
            self.snapshot.active = Arc::new(self.snapshot.find_active());
        }
        Ok(())
    }

    fn name_branches(&mut self) {
        self.snapshot.branches = self.stored_branches.clone();
        for (branch, name) in self.names.iter() {
            let stored = self.stored_branches.get(branch);
            if let Some(record) = stored.filter(|record| !record.is_unnamed() && record.name != *name) {
                let renamed = BranchRecord { name: name.clone(), ..record.clone() };
                Arc::make_mut(&mut self.snapshot.branches).insert(*branch, renamed);
            }
        }
    }

    /// Sets or removes the record under one key.
    fn set(&mut self, key: &str, value: Option<&MetadataValue>) -> Result<(), RecordError> {
        let snapshot = &mut self.snapshot;
        let bytes = value.map(|value| &value.bytes[..]);
        let as_text = || value.map(|value| text(&value.bytes));
        if let Some(id) = key.strip_prefix(SERVERS) {
            set(&mut snapshot.servers, id.to_owned(), bytes.map(ServerRecord::decode).transpose()?);
            set(&mut snapshot.heartbeat_versions, id.to_owned(), value.map(|value| value.version));
        } else if let Some(id) = key.strip_prefix(ZONES) {
            set(&mut snapshot.zones, id.to_owned(), bytes.map(ZoneRecord::decode).transpose()?);
        } else if let Some(branch) = key.strip_prefix(BRANCHES).and_then(parse_branch) {
            set(Arc::make_mut(&mut self.stored_branches), branch, bytes.map(BranchRecord::decode).transpose()?);
        } else if let Some((branch, name)) = key.strip_prefix(LEASES).and_then(|rest| rest.split_once('/'))
            && let Some(branch) = parse_branch(branch)
        {
            let lease = bytes.map(LeaseRecord::decode).transpose()?;
            set(Arc::make_mut(&mut snapshot.leases), (branch, name.to_owned()), lease);
        } else if let Some(shard) = key.strip_prefix(HORIZONS).and_then(parse_shard) {
            set(Arc::make_mut(&mut snapshot.horizons), shard, bytes.map(HorizonRecord::decode).transpose()?);
        } else if let Some(shard) = key.strip_prefix(INHERITED).and_then(parse_shard) {
            let layers = bytes.map(decode_number).transpose()?.map(|number| number.0);
            set(Arc::make_mut(&mut snapshot.inherited), shard, layers);
        } else if let Some(shard) = key.strip_prefix(SHARING).and_then(parse_shard) {
            set(Arc::make_mut(&mut snapshot.sharing), shard, bytes.map(SharingRecord::decode).transpose()?);
        } else if let Some(shard) = key.strip_prefix(DAMAGE).and_then(parse_shard) {
            set(Arc::make_mut(&mut snapshot.damage), shard, as_text());
        } else if let Some(shard) = key.strip_prefix(DORMANT).and_then(parse_shard) {
            set(Arc::make_mut(&mut snapshot.dormant), shard, bytes.map(DormantShard::decode).transpose()?);
        } else if key == POLICY {
            snapshot.policy = bytes.map(HistoryPolicy::decode).transpose()?;
        } else if key == STORE {
            snapshot.store = as_text();
        } else if key == REFUSAL {
            snapshot.refusal = as_text();
        } else if key == NEXT_BRANCH {
            snapshot.next_branch = bytes.map(decode_number).transpose()?.unwrap_or_default();
        } else if key == NAMES {
            self.names = Arc::new(bytes.map(decode_names).transpose()?.unwrap_or_default());
        }
        Ok(())
    }
}
