//! The plan cache: one for all sessions of a server.
//!
//! **Key:** the statement's text, the types that its client gave for the parameters, and the environment of the session
//! ([`PlanEnvironment`]: database, role, search path, settings that planning reads).
//!
//! **Statements with literals** are first looked up as they are written, and then by their shape ([`Shape`]). The entry of a
//! shape holds [`Templates`], whose plans serve statements with other literals.
//!
//! **Invalidation:** an entry records every relation that it was planned with, by OID and version (`PlanDependencies`). It is
//! used only if all of them are the same in the catalog of the session that asks; another table's DDL does not touch
//! it.
//!
//! **Admission:** an entry is made when its statement is seen a second time, so one-off statements take no room.
//!
//! **Concurrency:** a lookup takes no lock. A new entry copies the table of its shard.
//!
//! **Memory:** a short text can have a large plan, and a cached plan outlives the session that it was counted for. The plans together
//! may take an eighth of the memory; beyond it the largest go.
//!
//! **Choice of plan:** see `sql/session/src/runner/variants.rs`.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use alluvium_base::read_mostly::ReadMostly;
use alluvium_planner::dependencies::PlanEnvironment;
use alluvium_syntax::Shape;
use hashbrown::HashTable;

use super::prepared::Prepared;
use super::templates::{MAX_ENTRY_BYTES, Templates};

/// The number of shards. An update copies only one shard.
const SHARDS: usize = 16;
/// The maximum number of statements in a shard. `MAX_BYTES` limits the size of their text. Beyond either limit, the
/// least recently used statements are evicted.
const MAX_STATEMENTS: usize = 256;
const MAX_BYTES: usize = 256 << 10;
const _: () = assert!(MAX_ENTRY_BYTES <= MAX_BYTES);
/// The maximum length of a statement that is cached as it is written, in bytes.
pub(crate) const MAX_TEXT_BYTES: usize = 16 << 10;
/// The number of slots for the hashes of statements that have been seen once. As many slots for shapes follow them.
const SEEN: usize = 16 << 10;

/// The borrowed key of a statement in the plan cache.
#[derive(Clone, Copy)]
pub(crate) struct KeyRef<'a> {
    pub text: &'a str,
    pub types: &'a [u32],
    /// Whether the server generated the statement, so that privileges are not checked.
    pub internal: bool,
    pub environment: &'a Arc<PlanEnvironment>,
}

impl<'a> KeyRef<'a> {
    /// Returns the key of a shape, which differs from the key of every statement.
    pub fn of_shape(shape: &'a Shape<'_>, types: &'a [u32], environment: &'a Arc<PlanEnvironment>) -> Self {
        Self { text: shape.key(), types, internal: false, environment }
    }
}

#[derive(Clone)]
enum Cached {
    Statement(Arc<Prepared>),
    Shape(Arc<Templates>),
}

impl Cached {
    /// Returns the length of the texts whose syntax trees and literals are kept besides the key.
    fn text_bytes(&self) -> usize {
        match self {
            Self::Statement(_) => 0,
            Self::Shape(templates) => templates.list.iter().map(|template| template.text_bytes).sum(),
        }
    }

    fn plan_bytes(&self) -> usize {
        match self {
            Self::Statement(prepared) => prepared.plan_bytes(),
            Self::Shape(templates) => templates.list.iter().map(|template| template.prepared.plan_bytes()).sum(),
        }
    }
}

struct Entry {
    hash: u64,
    text: Box<str>,
    types: Box<[u32]>,
    internal: bool,
    environment: Arc<PlanEnvironment>,
    cached: Cached,
    /// The value of `Shard::insertions` when the entry was last used.
    used_at: AtomicU64,
}

impl Entry {
    fn text_bytes(&self) -> usize {
        self.text.len() + self.cached.text_bytes()
    }

    fn has(&self, key: KeyRef<'_>) -> bool {
        *self.text == *key.text
            && *self.types == *key.types
            && self.internal == key.internal
            && (Arc::ptr_eq(&self.environment, key.environment) || self.environment == *key.environment)
    }
}

/// The server's plan cache.
pub(crate) struct PlanCache {
    hasher: foldhash::quality::RandomState,
    shards: [ReadMostly<Shard>; SHARDS],
    seen: Box<[AtomicU64]>,
    /// The memory of the plans that have been made since the cache's shards were last trimmed.
    made_bytes: AtomicUsize,
    /// The number of calls of [`PlanCache::note_plan`].
    #[cfg(test)]
    pub plans_made: AtomicUsize,
}

#[derive(Clone, Default)]
struct Shard {
    entries: HashTable<Arc<Entry>>,
    insertions: u64,
}

impl Default for PlanCache {
    fn default() -> Self {
        let seen = (0..2 * SEEN).map(|_| AtomicU64::new(0)).collect();
        Self {
            hasher: Default::default(),
            shards: Default::default(),
            seen,
            made_bytes: AtomicUsize::new(0),
            #[cfg(test)]
            plans_made: AtomicUsize::new(0),
        }
    }
}

impl PlanCache {
    /// Returns the statement if it is cached. The caller must check that its dependencies are still valid.
    pub fn get(&self, key: KeyRef<'_>) -> Option<Arc<Prepared>> {
        if let Cached::Statement(prepared) = self.find(key)? { Some(prepared) } else { None }
    }

    /// Returns the templates of a shape. The caller must check that their dependencies are still valid.
    pub fn templates(&self, key: KeyRef<'_>) -> Option<Arc<Templates>> {
        if let Cached::Shape(templates) = self.find(key)? { Some(templates) } else { None }
    }

    fn find(&self, key: KeyRef<'_>) -> Option<Cached> {
        let hash = self.hash(key);
        self.shard(hash).read(|shard| {
            let entry = shard.entries.find(hash, |entry| entry.has(key))?;
            // A store would take the cache line from the other readers.
            if entry.used_at.load(Ordering::Relaxed) != shard.insertions {
                entry.used_at.store(shard.insertions, Ordering::Relaxed);
            }
            Some(entry.cached.clone())
        })
    }

    /// Records that a statement has been seen. Returns whether it was seen before, and so is worth caching.
    pub fn comes_again(&self, key: KeyRef<'_>) -> bool {
        if key.text.len() > MAX_TEXT_BYTES {
            return false;
        }
        let hash = self.hash(key);
        self.seen[hash as usize % SEEN].swap(hash, Ordering::Relaxed) == hash
    }

    /// Records that a shape has been seen with these fixed literals. Returns true at every second time, so that a
    /// template which becomes invalid at once is not made for each statement.
    pub fn shape_comes_again(&self, key: KeyRef<'_>, fixed: &[&str]) -> bool {
        let hash = self.hasher.hash_one((self.hash(key), fixed));
        let slot = &self.seen[SEEN + hash as usize % SEEN];
        let was_seen = slot.load(Ordering::Relaxed) == hash;
        slot.store(if was_seen { 0 } else { hash }, Ordering::Relaxed);
        was_seen
    }

    /// Caches a statement, replacing any statement with the same key.
    pub fn insert(&self, key: KeyRef<'_>, prepared: Arc<Prepared>) {
        self.put(key, Cached::Statement(prepared));
    }

    /// Replaces the templates of a shape.
    pub fn insert_templates(&self, key: KeyRef<'_>, templates: Templates) {
        self.put(key, Cached::Shape(Arc::new(templates)));
    }

    fn put(&self, key: KeyRef<'_>, cached: Cached) {
        let hash = self.hash(key);
        self.shard(hash).update(|shard| {
            shard.entries.retain(|entry| entry.hash != hash || !entry.has(key));
            shard.make_room(key.text.len() + cached.text_bytes());
            let entry = Entry {
                hash,
                text: key.text.into(),
                types: key.types.into(),
                internal: key.internal,
                environment: key.environment.clone(),
                cached,
                used_at: AtomicU64::new(shard.insertions),
            };
            shard.entries.insert_unique(hash, Arc::new(entry), |entry| entry.hash);
            shard.insertions += 1;
        });
    }

    /// Accounts for a new plan, which may enter the cache. Whenever new plans add up to half of the memory budget, the
    /// shards are trimmed to the other half.
    pub fn note_plan(&self, bytes: usize) {
        #[cfg(test)]
        self.plans_made.fetch_add(1, Ordering::Relaxed);
        let half_bytes = (alluvium_base::memory::limit_bytes() / 16).min(256 << 20);
        if bytes > 0 && self.made_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > half_bytes {
            self.made_bytes.store(0, Ordering::Relaxed);
            self.shards.iter().for_each(|shard| shard.update(|shard| shard.trim(half_bytes / SHARDS)));
        }
    }

    /// Hashes a key. Tenants differ in role or search path, so both are hashed to spread their plans for one text over
    /// the shards.
    fn hash(&self, KeyRef { text, types, environment, .. }: KeyRef<'_>) -> u64 {
        self.hasher.hash_one((text, types, environment.database, environment.role, &environment.search_path))
    }

    /// Selects a shard by the middle bits of a hash, because the hash tables use the lowest and the highest bits.
    fn shard(&self, hash: u64) -> &ReadMostly<Shard> {
        &self.shards[(hash >> 32) as usize % SHARDS]
    }
}

impl Shard {
    /// Evicts the statements with the largest plans until the rest take at most `most_bytes`.
    fn trim(&mut self, most_bytes: usize) {
        let mut sizes: Vec<usize> = self.entries.iter().map(|entry| entry.cached.plan_bytes()).collect();
        sizes.sort_unstable();
        let mut sum = 0;
        let overflows = |bytes: &usize| {
            sum += bytes;
            sum > most_bytes
        };
        if let Some(too_large) = sizes.into_iter().find(overflows) {
            self.entries.retain(|entry| entry.cached.plan_bytes() < too_large);
        }
    }

    /// Evicts statements until there is room for one more with a text of `text_bytes`.
    fn make_room(&mut self, text_bytes: usize) {
        let mut bytes = text_bytes + self.entries.iter().map(|entry| entry.text_bytes()).sum::<usize>();
        while self.entries.len() >= MAX_STATEMENTS || bytes > MAX_BYTES {
            let oldest = self.entries.iter().min_by_key(|entry| entry.used_at.load(Ordering::Relaxed));
            let Some(oldest) = oldest.cloned() else { return };
            bytes -= oldest.text_bytes();
            self.entries.retain(|entry| !Arc::ptr_eq(entry, &oldest));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Inserts the same text for each tenant while the first tenant keeps using it. Returns the number of entries that
    /// remain cached.
    fn kept(text: &str, tenants: usize, environment: fn(u32) -> PlanEnvironment) -> usize {
        let cache = PlanCache::default();
        let prepared = Arc::new(Prepared::new(None));
        let environments: Vec<_> = (0..tenants as u32).map(environment).map(Arc::new).collect();
        let key = |tenant: usize| KeyRef { text, types: &[], internal: false, environment: &environments[tenant] };
        for tenant in 0..tenants {
            cache.insert(key(tenant), prepared.clone());
            assert!(cache.get(key(0)).is_some(), "evicted by tenant {tenant}");
        }
        (0..tenants).filter(|tenant| cache.get(key(*tenant)).is_some()).count()
    }

    #[test]
    fn tenants_use_all_shards_up_to_their_bounds() {
        let by_role = |role: u32| PlanEnvironment { role, ..Default::default() };
        let by_path = |tenant: u32| PlanEnvironment { search_path: vec![format!("s{tenant}")], ..Default::default() };
        assert_eq!(kept("SELECT", 1000, by_path), 1000);
        assert_eq!(kept("SELECT", 2 * SHARDS * MAX_STATEMENTS, by_role), SHARDS * MAX_STATEMENTS);
        assert_eq!(kept(&"x".repeat(MAX_TEXT_BYTES), 1000, by_role), SHARDS * MAX_BYTES / MAX_TEXT_BYTES);
    }
}
