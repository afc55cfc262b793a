//! [`StoredOrigins`]: the rows of replication origins. They are in the counters tree, so a position commits with the changes that
//! it stands for, and leaves the catalog's version alone.
//!
//! ```text
//! "origin" name   number, remote position, local position; each a big-endian u64
//! ```

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyRange, MAX_ORIGIN_BYTES, Statement, Transaction};
use alluvium_storage::TreeId;
use alluvium_types::functions::system::replication::OriginEntry;
use bytes::Bytes;

const PREFIX: &[u8] = b"origin";
/// The maximum number of replication origins in a branch. Their numbers are below the OID of any subscription.
const MAX_ORIGINS: u32 = 1024;

/// The origins as one transaction reads and writes them.
pub(crate) struct StoredOrigins {
    pub(super) transaction: Arc<dyn Transaction>,
    pub(super) tree: TreeId,
}

impl StoredOrigins {
    /// The origins in the transaction's snapshot.
    pub fn list(&self) -> Result<Vec<OriginEntry>> {
        let statement = self.transaction.begin_query()?;
        let origins = self.scan(&statement)?;
        statement.finish();
        Ok(origins)
    }

    /// The newest state of an origin. A tool that resumed at the position in an older snapshot would apply changes twice.
    pub(super) fn find(&self, name: &str) -> Result<Option<OriginEntry>> {
        let key = key(name)?;
        self.transaction.get_latest(self.tree, &key)?.map(|value| decode(&key, &value)).transpose()
    }

    /// Returns the newest state of an origin. Fails with 42704 if there is no such origin.
    pub(super) fn require(&self, name: &str) -> Result<OriginEntry> {
        let missing =
            || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("replication origin \"{name}\" does not exist"));
        self.find(name)?.ok_or_else(missing)
    }

    /// Locks the name of an origin until the transaction ends.
    pub(super) fn lock(&self, name: &str) -> Result<()> {
        self.transaction.lock_key(self.tree, &key(name)?)
    }

    /// Creates an origin with the lowest free number, and returns that.
    pub(super) fn create(&self, name: &str) -> Result<u32> {
        // No name has a zero byte. This lock keeps two transactions from choosing the same number.
        self.lock("\0")?;
        self.lock(name)?;
        if self.find(name)?.is_some() {
            let message = format!("replication origin \"{name}\" already exists");
            return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, message));
        }
        let statement = self.transaction.begin_statement_at_newest()?;
        let others = self.scan(&statement)?;
        statement.finish();
        let Some(id) = (1..=MAX_ORIGINS).find(|id| others.iter().all(|other| other.id != *id)) else {
            let message = format!("cannot have more than {MAX_ORIGINS} replication origins");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        };
        self.put(&OriginEntry { id, name: name.to_owned(), remote_lsn: 0, local_lsn: 0 })?;
        Ok(id)
    }

    /// Stores an origin, which must be locked.
    pub(super) fn put(&self, origin: &OriginEntry) -> Result<()> {
        let statement = self.transaction.begin_statement()?;
        statement.put(self.tree, &key(&origin.name)?, encode(origin))?;
        statement.finish();
        Ok(())
    }

    /// Removes an origin, which must be locked.
    pub(super) fn delete(&self, name: &str) -> Result<()> {
        let statement = self.transaction.begin_statement()?;
        statement.delete(self.tree, &key(name)?)?;
        statement.finish();
        Ok(())
    }

    fn scan(&self, statement: &Statement) -> Result<Vec<OriginEntry>> {
        let mut cursor = statement.scan(self.tree, KeyRange::prefix(Bytes::from_static(PREFIX)), Direction::Forward)?;
        let mut origins = Vec::new();
        while cursor.advance()? {
            origins.push(decode(cursor.key(), cursor.value())?);
        }
        Ok(origins)
    }
}

fn key(name: &str) -> Result<Vec<u8>> {
    if name.len() > MAX_ORIGIN_BYTES {
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "replication origin name is too long")
            .with_detail(format!("The name of a replication origin may have {MAX_ORIGIN_BYTES} bytes.")));
    }
    Ok([PREFIX, name.as_bytes()].concat())
}

fn encode(origin: &OriginEntry) -> Bytes {
    [origin.id.into(), origin.remote_lsn, origin.local_lsn].into_iter().flat_map(u64::to_be_bytes).collect()
}

fn decode(key: &[u8], value: &[u8]) -> Result<OriginEntry> {
    let damaged = || SqlError::new(SqlState::DATA_CORRUPTED, "a replication origin is damaged");
    let (&[id, remote_lsn, local_lsn], []) = value.as_chunks::<8>() else { return Err(damaged()) };
    Ok(OriginEntry {
        id: u32::try_from(u64::from_be_bytes(id)).map_err(|_| damaged())?,
        name: str::from_utf8(&key[PREFIX.len()..]).map_err(|_| damaged())?.to_owned(),
        remote_lsn: u64::from_be_bytes(remote_lsn),
        local_lsn: u64::from_be_bytes(local_lsn),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_read_back_and_damage_is_refused() {
        let origin = OriginEntry { id: 7, name: "tool".to_owned(), remote_lsn: u64::MAX, local_lsn: 9 };
        let value = encode(&origin);
        assert_eq!(decode(b"origintool", &value), Ok(origin));
        for length in 0..value.len() {
            assert_eq!(decode(b"origintool", &value[..length]).unwrap_err().code(), "XX001");
        }
    }
}
