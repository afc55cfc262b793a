//! Zones of page servers, and the placement of secondaries.
//!
//! Each shard gets a secondary on a server outside its owner's zone, chosen by rendezvous hashing: all servers that see the same
//! directory choose the same one. A server lists a secondary in its [`ZoneRecord`] once that has caught up with the log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use alluvium_storage::Lsn;
use alluvium_storage::layout::ShardLayout;
use futures::future::join_all;
use tokio::time::timeout;

use super::directory::{Directory, DirectoryError, Snapshot};
use super::plan::ShardKey;
use super::record::{Identity, MAX_SECONDARIES, ZoneRecord};
use crate::host::PageHost;
use crate::metrics as names;
use crate::shard::secondary::Secondary;

/// The timeout for starting a secondary. The start is then retried in the next round, so that the agent can do other
/// work.
const START_WITHIN: Duration = Duration::from_secs(2);

impl Snapshot {
    /// The record of a server's zone, if its running process has published one.
    pub fn zone_of(&self, server: &str) -> Option<&ZoneRecord> {
        let incarnation = self.servers.get(server)?.incarnation;
        self.zones.get(server).filter(|record| record.incarnation == incarnation)
    }

    /// The servers that have a secondary of a shard, ready for reads.
    pub fn secondaries_of(&self, key: ShardKey) -> impl Iterator<Item = &String> {
        let has = move |id: &&String| self.zone_of(id).is_some_and(|zone| zone.secondaries.contains(&key));
        self.zones.keys().filter(has)
    }

    /// For each shard with a secondary on a live server, that server.
    pub(super) fn live_secondaries(&self, alive: &BTreeSet<String>) -> BTreeMap<ShardKey, String> {
        let zones = alive.iter().filter_map(|id| Some((id, self.zone_of(id)?)));
        zones.flat_map(|(id, zone)| zone.secondaries.iter().map(move |key| (*key, id.clone()))).collect()
    }

    /// The server that should have a shard's secondary; none without a live server in another zone than the owner's.
    pub fn chosen_secondary<'a>(&self, key: ShardKey, owner: &str, alive: &'a BTreeSet<String>) -> Option<&'a String> {
        let owner_zone = &self.zone_of(owner)?.zone;
        let is_apart = |zone: &ZoneRecord| zone.takes_secondaries && zone.zone != *owner_zone;
        let score = |id: &&String| {
            // CRC is linear: without the multiplication, the order of two servers would hardly depend on the shard.
            let mixed = u64::from(crc32fast::hash(id.as_bytes())) << 32 ^ key.0.0 << 8 ^ key.1.0;
            let mixed = mixed.wrapping_mul(0x9E37_79B9_7F4A_7C15);
            (mixed ^ mixed >> 32).wrapping_mul(0xBF58_476D_1CE4_E5B9)
        };
        alive.iter().filter(|id| self.zone_of(id).is_some_and(is_apart)).max_by_key(score)
    }
}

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
            metrics::counter!(names::BACKGROUND_FAILURES, "work" => "secondary").increment(1);
            tracing::warn!(
                branch = %key.0, shard = %key.1, %error,
                "cannot start a read-only copy of a storage shard; retrying"
            );
            None
        }
    }
}
