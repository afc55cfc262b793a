//! The plan cache: one for all sessions of a server.
//!
//! **Key:** the statement's text, the types that its client gave for the parameters, and the environment of the session
//! ([`PlanEnvironment`]: database, role, search path, settings that planning reads).
//!
//! **Plain statements** (simple protocol) are looked up as they are written, literals included. Only where literals are
//! mere values of point work (`… WHERE id = 5`, `INSERT … VALUES (1, 'a')`) may the next statement differ in them: they
//! become parameters, with the types that the literals have (`alluvium_syntax::shape`).
//!
//! **Invalidation:** an entry records every relation that it was planned with, by OID and version ([`PlanDependencies`]). It is
//! used only if all of them are the same in the catalog of the session that asks; another table's DDL does not touch
//! it.
//!
//! **Admission:** an entry is made when its statement is seen a second time, so one-off statements take no room.
//!
//! **Memory:** a short text can have a large plan, and a cached plan outlives the session that it was counted for. The plans together
//! may take an eighth of the memory; beyond it the largest go.
//!
//! **Choice of plan:** see `sql/session/src/statements/prepared/variants.rs`.

use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hashbrown::{Equivalent, HashMap};
use parking_lot::Mutex;

use super::plan_dependencies::PlanEnvironment;
use crate::Prepared;

/// Parts with locks of their own, so that sessions rarely wait for each other.
const SHARDS: usize = 16;
/// The capacity of half a shard, in statements and in bytes of their text. Beyond it the half that was used longest ago
/// goes.
const MAX_STATEMENTS: usize = 128;
const MAX_BYTES: usize = 128 << 10;
/// Longest text kept, bytes.
pub(crate) const MAX_TEXT_BYTES: usize = 16 << 10;
/// Hashes of statements that have come once.
const SEEN: usize = 1024;

pub(crate) struct Key {
    text: Box<str>,
    types: Box<[u32]>,
    /// The system's own statement: no privileges are asked for.
    internal: bool,
    environment: Arc<PlanEnvironment>,
}

/// [`Key`], borrowed.
#[derive(Clone, Copy)]
pub(crate) struct KeyRef<'a> {
    pub text: &'a str,
    pub types: &'a [u32],
    pub internal: bool,
    pub environment: &'a Arc<PlanEnvironment>,
}

impl Key {
    fn as_ref(&self) -> KeyRef<'_> {
        KeyRef { text: &self.text, types: &self.types, internal: self.internal, environment: &self.environment }
    }
}

impl Hash for KeyRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // Environments differ rarely: they are compared, not hashed.
        (self.text, self.types, self.environment.database).hash(state);
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_ref().hash(state);
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        other.as_ref().equivalent(self)
    }
}

impl Eq for Key {}

impl Equivalent<Key> for KeyRef<'_> {
    fn equivalent(&self, key: &Key) -> bool {
        *self.text == *key.text
            && *self.types == *key.types
            && self.internal == key.internal
            && (Arc::ptr_eq(self.environment, &key.environment) || **self.environment == *key.environment)
    }
}

/// The server's plan cache.
#[derive(Default)]
pub(crate) struct PlanCache {
    hasher: hashbrown::DefaultHashBuilder,
    shards: [Mutex<Shard>; SHARDS],
    /// The memory of the plans that have been made since the shards were last trimmed.
    made_bytes: AtomicUsize,
}

/// Statements in two halves: a full young half becomes the old one, and what is used there moves to the young one.
#[derive(Default)]
struct Shard {
    young: HashMap<Key, Arc<Prepared>>,
    young_bytes: usize,
    old: HashMap<Key, Arc<Prepared>>,
    seen: Vec<u64>,
}

impl PlanCache {
    /// The statement, if it is kept. Whether what it was made from still holds is the caller's to ask.
    pub fn get(&self, key: KeyRef<'_>) -> Option<Arc<Prepared>> {
        let mut shard = self.shard(self.hasher.hash_one(key));
        if let Some(found) = shard.young.get(&key) {
            return Some(found.clone());
        }
        let (key, found) = shard.old.remove_entry(&key)?;
        shard.insert(key, found.clone());
        Some(found)
    }

    /// Whether a statement has come before and is worth keeping now; notes that it has come.
    pub fn comes_again(&self, key: KeyRef<'_>) -> bool {
        if key.text.len() > MAX_TEXT_BYTES {
            return false;
        }
        let hash = self.hasher.hash_one(key);
        let mut shard = self.shard(hash);
        if shard.seen.is_empty() {
            shard.seen.resize(SEEN, 0);
        }
        let place = &mut shard.seen[(hash >> 32) as usize % SEEN];
        std::mem::replace(place, hash) == hash
    }

    /// Keeps a statement in place of one with the same key.
    pub fn insert(&self, key: KeyRef<'_>, prepared: Arc<Prepared>) {
        let mut shard = self.shard(self.hasher.hash_one(key));
        shard.old.remove(&key);
        let KeyRef { text, types, internal, environment } = key;
        shard.insert(
            Key { text: text.into(), types: types.into(), internal, environment: environment.clone() },
            prepared,
        );
    }

    /// Counts a new plan, which may enter the cache. The shards are trimmed to half of the budget whenever the other half has been made.
    pub fn note_plan(&self, bytes: usize) {
        let half_bytes = (alluvium_base::memory::limit_bytes() / 16).min(256 << 20);
        if bytes > 0 && self.made_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > half_bytes {
            self.made_bytes.store(0, Ordering::Relaxed);
            self.shards.iter().for_each(|shard| shard.lock().trim(half_bytes / SHARDS));
        }
    }

    fn shard(&self, hash: u64) -> parking_lot::MutexGuard<'_, Shard> {
        self.shards[hash as usize % SHARDS].lock()
    }
}

impl Shard {
    /// Removes the statements with the largest plans until the rest take at most so many bytes.
    fn trim(&mut self, most_bytes: usize) {
        let mut sizes: Vec<usize> =
            self.young.values().chain(self.old.values()).map(|kept| kept.plan_bytes()).collect();
        sizes.sort_unstable();
        let mut sum = 0;
        let overflows = |bytes: &usize| {
            sum += bytes;
            sum > most_bytes
        };
        if let Some(too_large) = sizes.into_iter().find(overflows) {
            [&mut self.young, &mut self.old]
                .into_iter()
                .for_each(|half| half.retain(|_, kept| kept.plan_bytes() < too_large));
        }
    }

    fn insert(&mut self, key: Key, prepared: Arc<Prepared>) {
        if self.young.len() >= MAX_STATEMENTS || self.young_bytes >= MAX_BYTES {
            self.old = std::mem::take(&mut self.young);
            self.young_bytes = 0;
        }
        self.young_bytes += key.text.len();
        self.young.insert(key, prepared);
    }
}
