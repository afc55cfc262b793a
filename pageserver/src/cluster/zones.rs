//! Zones of page servers, and the placement of secondaries.
//!
//! Each shard gets a secondary on a server outside its owner's zone, chosen by rendezvous hashing: all servers that see the same
//! directory choose the same one. A server lists a secondary in its [`ZoneRecord`] once that has caught up with the log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use alluvium_directory::record::{Identity, MAX_SECONDARIES, ShardKey, ZoneRecord};
use alluvium_directory::{Directory, DirectoryError, Snapshot};
use alluvium_pageserver_api::metrics::BACKGROUND_FAILURES;
use alluvium_storage::Lsn;
use alluvium_storage::layout::ShardLayout;
use futures::future::join_all;
use tokio::time::timeout;

use crate::host::PageHost;
use crate::metrics as names;
use crate::shard::secondary::Secondary;

/// The timeout for starting a secondary. The start is then retried in the next round, so that the agent can do other
/// work.
const START_WITHIN: Duration = Duration::from_secs(2);

/// The part of an agent that deals with its zone.
pub(super) struct Zoning {
    pub zone: String,
    pub takes_secondaries: bool,
    /// For each secondary here, the LSN at which it has caught up.
    pub targets: BTreeMap<ShardKey, Lsn>,
}

impl Zoning {
    /// Starts and stops this server's secondaries, and publishes its record.
    pub async fn round(
        &mut self,
        identity: &Identity,
        directory: &Directory,
        host: &PageHost,
        snapshot: &Snapshot,
        alive: &BTreeSet<String>,
    ) -> Result<(), DirectoryError> {
        let running = host.secondaries().all();
        let mut wanted: BTreeMap<ShardKey, ShardLayout> = BTreeMap::new();
        for record in snapshot.active.values().filter(|record| record.is_served() && !snapshot.is_doomed(record.branch))
        {
            for (shard, placement) in
                record.shards().filter(|(shard, _)| snapshot.dormancy((record.branch, *shard)).is_none())
            {
                let key = (record.branch, shard);
                let owner = &placement.owner;
                // A secondary stays until another copy has replaced it: through a takeover, here or elsewhere.
                let is_needed = running.get(&key).is_some_and(|secondary| match *owner == identity.id {
                    true => host.ingested(key.0, key.1).is_none_or(|reached| reached < secondary.ingested()),
                    false => {
                        let successor = snapshot.chosen_secondary(key, owner, alive);
                        let is_ready = |next: &String| snapshot.secondaries_of(key).any(|id| id == next);
                        let is_starting = snapshot.zone_of(owner).is_none();
                        !alive.contains(owner) || is_starting || successor.is_some_and(|next| !is_ready(next))
                    }
                });
                let is_chosen = snapshot.chosen_secondary(key, owner, alive) == Some(&identity.id);
                if (is_chosen || is_needed) && wanted.len() < MAX_SECONDARIES {
                    wanted.insert(key, record.layout);
                }
            }
        }
        for (key, secondary) in &running {
            if secondary.is_lost() || wanted.get(key) != Some(&secondary.layout()) {
                tracing::info!(branch = %key.0, shard = %key.1, "stopping a read-only copy of a storage shard");
                host.secondaries().remove(*key);
                self.targets.remove(key);
            }
        }
        let missing = wanted.iter().filter(|(key, _)| !self.targets.contains_key(*key));
        let starts: Vec<_> = missing.map(|(key, layout)| start(host, snapshot, *key, *layout)).collect();
        self.targets.extend(join_all(starts).await.into_iter().flatten());

        let running = host.secondaries().all();
        metrics::gauge!(names::SECONDARY_SHARDS).set(running.len() as f64);
        let is_ready = |key: &ShardKey| running.get(key).is_some_and(|found| found.ingested() >= self.targets[key]);
        let record = ZoneRecord {
            incarnation: identity.incarnation,
            zone: self.zone.clone(),
            takes_secondaries: self.takes_secondaries,
            secondaries: self.targets.keys().copied().filter(is_ready).collect(),
        };
        if snapshot.zones.get(&identity.id) != Some(&record) {
            directory.change_zone(&identity.id, &|_| Ok(Some(record.clone()))).await?;
        }
        Ok(())
    }
}

/// Starts a secondary, and returns the LSN that it must reach.
async fn start(host: &PageHost, snapshot: &Snapshot, key: ShardKey, layout: ShardLayout) -> Option<(ShardKey, Lsn)> {
    let history = snapshot.branch_history(key.0)?;
    let started = timeout(START_WITHIN, async {
        let log = host.log_of(&history);
        let target = log.status(key.0).await.map_err(|error| error.to_string())?.durable_lsn;
        let config = host.shard_config(&history, key.1, layout);
        let started = Secondary::start(config, host.caches(), host.store().clone(), log).await;
        started.map(|secondary| secondary.map(|secondary| (secondary, target))).map_err(|error| error.to_string())
    });
    match started.await.unwrap_or_else(|_| Err("timed out".to_owned())) {
        Ok(started) => {
            let (secondary, target) = started?;
            tracing::info!(branch = %key.0, shard = %key.1, "started a read-only copy of a storage shard");
            host.secondaries().insert(key, secondary);
            Some((key, target))
        }
        Err(error) => {
            metrics::counter!(BACKGROUND_FAILURES, "work" => "secondary").increment(1);
            tracing::warn!(
                branch = %key.0, shard = %key.1, %error,
                "cannot start a read-only copy of a storage shard; retrying"
            );
            None
        }
    }
}
