//! The zones of page servers, and the secondaries that they have published.

use std::collections::{BTreeMap, BTreeSet};

use crate::Snapshot;
use crate::record::{ShardKey, ZoneRecord};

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
    pub fn live_secondaries(&self, alive: &BTreeSet<String>) -> BTreeMap<ShardKey, String> {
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
