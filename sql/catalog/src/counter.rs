//! Allocation of OIDs and transaction numbers. They come from blocks that are reserved in the counters tree before use.

use bytes::Bytes;
use parking_lot::Mutex;
use storage::TreeId;

use super::{FIRST_USER_OID, Oid};
use crate::error::{Result, SqlError, SqlState};
use crate::store::Store;

/// Key of the next OID not yet reserved, in the counters tree.
const OID_KEY: &[u8] = b"oid";
/// OIDs reserved at once. A crash loses at most these.
const BLOCK: Oid = 64;

/// The OID counter of a store.
pub(super) struct OidAllocator {
    /// Reserved and not yet handed out.
    block: Mutex<std::ops::Range<Oid>>,
}

impl OidAllocator {
    pub fn new() -> Self {
        Self { block: Mutex::new(0..0) }
    }

    /// The next OID. It is never given out twice: the reservation is written before, and whatever uses the
    /// OID commits after it in the log.
    pub fn allocate(&self, store: &dyn Store, counters: TreeId) -> Result<Oid> {
        let mut block = self.block.lock();
        if let Some(oid) = block.next() {
            return Ok(oid);
        }
        let first = match store.get_newest(counters, OID_KEY)? {
            None => FIRST_USER_OID,
            Some(value) => {
                let bytes = value[..].try_into();
                let damaged = |_| SqlError::new(SqlState::DATA_CORRUPTED, "OID counter is damaged");
                Oid::from_be_bytes(bytes.map_err(damaged)?)
            }
        };
        let end = first.checked_add(BLOCK).ok_or_else(|| {
            SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "all object identifiers (OIDs) have been used")
        })?;
        store.put_immediate(counters, OID_KEY, Bytes::copy_from_slice(&end.to_be_bytes()))?;
        *block = first + 1..end;
        Ok(first)
    }
}

/// Key of the next transaction number not yet reserved.
const TRANSACTION_KEY: &[u8] = b"transaction";
/// As in PostgreSQL, where lower ones have a meaning of their own.
const FIRST_TRANSACTION: i64 = 3;
/// Transaction numbers reserved at once.
const TRANSACTIONS: i64 = 1024;

/// Numbers of transactions, for those that ask (`txid_current()`). Nothing else knows them.
#[derive(Default)]
pub struct TransactionNumbers {
    block: Mutex<std::ops::Range<i64>>,
}

impl TransactionNumbers {
    /// The next number. It is never given out twice.
    pub fn allocate(&self, store: &dyn Store, counters: TreeId) -> Result<i64> {
        let mut block = self.block.lock();
        if let Some(number) = block.next() {
            return Ok(number);
        }
        let damaged = |_| SqlError::new(SqlState::DATA_CORRUPTED, "transaction counter is damaged");
        let first = match store.get_newest(counters, TRANSACTION_KEY)? {
            None => FIRST_TRANSACTION,
            Some(value) => i64::from_be_bytes(value[..].try_into().map_err(damaged)?),
        };
        let end = first + TRANSACTIONS;
        let lsn = store.put_immediate(counters, TRANSACTION_KEY, Bytes::copy_from_slice(&end.to_be_bytes()))?;
        // A client may keep the number although its transaction writes nothing.
        store.block_until_durable(lsn)?;
        *block = first + 1..end;
        Ok(first)
    }
}
