//! Functions of transaction numbers: `pg_current_xact_id`, `pg_current_snapshot`, `pg_xact_status` and their older forms.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::persistence::transaction_number::{FIRST, NumberSource, TransactionNumbers};
use alluvium_types::Datum;
use alluvium_types::extension::snapshot::{PG_SNAPSHOT, TXID_SNAPSHOT, number_of, stored, xid8};
use alluvium_types::functions::{EvalContext, SessionFunction as F};

use crate::SessionContext;

impl SessionContext {
    /// Calls `work` with the server's numbers, and the running transaction's means to reserve more.
    pub(crate) fn with_numbers<T>(
        &self,
        work: impl FnOnce(&TransactionNumbers, NumberSource<'_>) -> Result<T>,
    ) -> Result<T> {
        let outside = || SqlError::unsupported("a transaction ID outside of a transaction");
        let transaction = self.transaction().ok_or_else(outside)?;
        let counters = || self.catalog().map(|catalog| catalog.counters());
        let source = NumberSource { transaction: &*transaction, store: &*self.server.store, counters: &counters };
        work(self.server.catalogs.transactions(), source)
    }

    pub(crate) fn transaction_information(&self, function: F, args: &[Datum], context: &EvalContext) -> Result<Datum> {
        let bigint = |number: u64| Datum::Int8(number.cast_signed());
        match (function, args) {
            (F::TxidCurrent, _) => self.assign_transaction_number().map(bigint),
            (F::PgCurrentXactId, _) => self.assign_transaction_number().map(xid8),
            (F::TxidCurrentIfAssigned, _) => Ok(self.transaction_number().map_or(Datum::Null, bigint)),
            (F::PgCurrentXactIdIfAssigned, _) => Ok(self.transaction_number().map_or(Datum::Null, xid8)),
            // The catalogs give such a number as their frozen one, and no wraparound approaches.
            (F::Age, [Datum::Oid(xid)]) if u64::from(*xid) < FIRST => Ok(Datum::Int4(0)),
            _ if self.server.store.is_standby() => {
                Err(SqlError::unsupported(format!("{function}() on a read replica")))
            }
            (F::Age, [Datum::Oid(xid)]) => {
                let next = || self.with_numbers(TransactionNumbers::next_number);
                let now = self.transaction_number().map_or_else(next, Ok)?;
                Ok(Datum::Int4((now as u32).wrapping_sub(*xid).cast_signed()))
            }
            (_, [number]) => Ok(self
                .with_numbers(|numbers, source| numbers.status(number_of(number)?, source))?
                .map_or(Datum::Null, Datum::text)),
            _ => {
                let statement = context
                    .statement
                    .as_ref()
                    .ok_or_else(|| SqlError::unsupported(format!("{function}() outside a query")))?;
                let (at, own) = (statement.snapshot_lsn()?, self.transaction_number());
                let snapshot = self.with_numbers(|numbers, source| numbers.snapshot(at, own, source))?;
                let bytes = stored(snapshot)
                    .ok_or_else(|| SqlError::internal("the transaction IDs of a snapshot are out of order"))?;
                Ok(if function == F::PgCurrentSnapshot { &PG_SNAPSHOT } else { &TXID_SNAPSHOT }.datum(bytes))
            }
        }
    }
}
