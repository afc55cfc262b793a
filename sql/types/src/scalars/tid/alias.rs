//! Aliases: the values of 48 bits that clients see in place of wider tids, in text and in binary.
//!
//! An alias is a hash of 43 bits, so a tid is always shown in the same way. The server remembers the tids that it has shown, to read
//! their aliases back. An alias that is not remembered, or that two remembered tids share, is an error.

use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use bytes::Bytes;
use hashbrown::HashMap;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::{NARROW_BYTES, block_and_offset, from_block_and_offset};
use crate::functions::ValueContext;

/// The offsets that are reserved for aliases. They are positive as 16-bit integers, and 32767 remains an ordinary bound.
const OFFSETS: Range<u16> = 0x6000..0x7000;
/// The blocks of aliases are below this number, so they are positive as 32-bit integers.
const BLOCKS: u32 = 1 << 31;
/// The memory of one generation of a session's aliases.
const SESSION_BYTES: usize = 8 << 20;
/// The memory of one generation of the aliases that all sessions share.
const SHARED_BYTES: usize = 32 << 20;
/// The memory of an alias beside the bytes of its tid.
const ENTRY_BYTES: usize = 96;

type Alias = [u8; NARROW_BYTES];
/// A database and a login role. If roles shared aliases, one could test whether a key that it guesses has been shown to another.
type Audience = (u32, u32);

/// The recently shown tids of all sessions of a server.
#[derive(Clone, Default)]
pub struct SharedTidAliases(Arc<Mutex<Recent>>);

/// The aliases that a session can read: those of all sessions of its login role in its database.
pub struct TidAliases {
    audience: Audience,
    /// A copy of the session's own aliases, which a large scan in another session cannot evict.
    own: Mutex<Recent>,
    shared: SharedTidAliases,
}

/// Recently shown tids by audience and alias, in two generations. When the first generation is full, it replaces the second.
#[derive(Default)]
struct Recent {
    /// The value `None` marks an alias that several tids have.
    generations: [HashMap<(Audience, Alias), Option<Arc<[u8]>>>; 2],
    first_bytes: usize,
}

impl Recent {
    fn get(&self, audience: Audience, alias: Alias) -> Option<&Option<Arc<[u8]>>> {
        self.generations.iter().find_map(|generation| generation.get(&(audience, alias)))
    }

    fn insert(&mut self, audience: Audience, alias: Alias, tid: &Arc<[u8]>, limit_bytes: usize) {
        let is_unique = self.get(audience, alias).is_none_or(|known| known.as_ref() == Some(tid));
        if self.generations[0].insert((audience, alias), is_unique.then(|| tid.clone())).is_none() {
            self.first_bytes += tid.len() + ENTRY_BYTES;
        }
        if self.first_bytes >= limit_bytes {
            self.generations[1] = std::mem::take(&mut self.generations[0]);
            self.first_bytes = 0;
        }
    }
}

impl TidAliases {
    /// Creates the aliases of a new session.
    pub fn new(shared: SharedTidAliases, database: u32, login_role: u32) -> Self {
        Self { audience: (database, login_role), own: Mutex::default(), shared }
    }

    /// Whether the session has shown an alias, which its client may send back.
    pub fn is_used(&self) -> bool {
        self.own.lock().generations.iter().any(|generation| !generation.is_empty())
    }

    fn remember(&self, alias: Alias, tid: &[u8]) {
        let tid = Arc::from(tid);
        self.own.lock().insert(self.audience, alias, &tid, SESSION_BYTES);
        self.shared.0.lock().insert(self.audience, alias, &tid, SHARED_BYTES);
    }

    /// Returns the tid of an alias, if exactly one is remembered.
    fn tid_of(&self, alias: Alias) -> Option<Arc<[u8]>> {
        let own = self.own.lock().get(self.audience, alias).cloned();
        let shared = self.shared.0.lock().get(self.audience, alias).cloned();
        match (own, shared) {
            (Some(own), Some(shared)) if own != shared => None,
            (own, shared) => own.or(shared).flatten(),
        }
    }
}

pub(super) fn is_alias(narrow: [u8; NARROW_BYTES]) -> bool {
    let (block, offset) = block_and_offset(narrow);
    block < BLOCKS && OFFSETS.contains(&offset)
}

/// Returns the alias of a wide tid, and remembers the tid.
pub(super) fn issue(tid: &[u8], context: &ValueContext) -> Alias {
    // With a weaker hash, a user could easily choose a key that has the alias of another row.
    let (block, offset) = block_and_offset(*Sha256::digest(tid).first_chunk().expect("a digest has 32 bytes"));
    let alias = from_block_and_offset(block % BLOCKS, OFFSETS.start + offset % (OFFSETS.end - OFFSETS.start));
    if let Some(aliases) = context.tid_aliases() {
        aliases.remember(alias, tid);
    }
    alias
}

/// Returns the tid that an alias stands for. Fails with 0A000 if that is not known.
pub(super) fn resolve(alias: Alias, context: &ValueContext) -> Result<Bytes> {
    // The result depends on what is remembered now, so a plan that contains it must not be cached.
    context.clock_was_read();
    match context.tid_aliases().and_then(|aliases| aliases.tid_of(alias)) {
        Some(tid) => Ok(Bytes::copy_from_slice(&tid)),
        // The value comes from another server. It is kept as data, and a comparison with a `ctid` fails.
        None if context.loads_foreign_data() => Ok(Bytes::copy_from_slice(&alias)),
        None => Err(expired(alias)),
    }
}

/// Fails with 0A000 if a stored tid is an unknown alias that was kept as data. A search for it would silently miss its row.
pub fn require_resolved_tid(tid: &[u8]) -> Result<()> {
    match Alias::try_from(tid) {
        Ok(alias) if is_alias(alias) => Err(expired(alias)),
        _ => Ok(()),
    }
}

fn expired(alias: Alias) -> SqlError {
    let (block, offset) = block_and_offset(alias);
    let message = format!("ctid \"({block},{offset})\" has expired or is ambiguous");
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_detail("The ctid of a row with a wide primary key is valid only while the server remembers it.")
        .with_hint("Read the ctid again, or address the row by its primary key.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_names_its_tid_or_fails() {
        let shared = SharedTidAliases::default();
        let [first, second, elsewhere, stranger] = [(1, 10), (1, 10), (2, 10), (1, 11)]
            .map(|(database, role)| TidAliases::new(shared.clone(), database, role));
        let alias = |number: usize| from_block_and_offset(number as u32, OFFSETS.start);
        first.remember(alias(0), b"a");
        assert_eq!(second.tid_of(alias(0)).as_deref(), Some(&b"a"[..]));
        assert_eq!(elsewhere.tid_of(alias(0)), None);
        assert_eq!(stranger.tid_of(alias(0)), None);

        let large = vec![0; SHARED_BYTES / 8];
        (1..=16).for_each(|number| second.remember(alias(number), &large));
        assert!(second.tid_of(alias(0)).is_none() && second.tid_of(alias(1)).is_none());
        assert!(first.tid_of(alias(0)).is_some() && first.tid_of(alias(9)).is_some());

        second.remember(alias(0), b"b");
        assert_eq!(first.tid_of(alias(0)), None);
        first.remember(alias(0), b"a");
        assert_eq!(second.tid_of(alias(0)), None);
    }
}
