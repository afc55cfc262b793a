//! Functions of transaction numbers: `pg_current_xact_id`, `pg_current_snapshot`, `pg_xact_status` and their older forms.

use alluvium_base::error::{Result, SqlError};
use alluvium_types::Datum;
use alluvium_types::extension::snapshot::{PG_SNAPSHOT, TXID_SNAPSHOT, number_of, stored, xid8};
use alluvium_types::functions::{EvalContext, SessionFunction as F};

use crate::SessionContext;

impl SessionContext {
    pub(crate) fn transaction_information(&self, function: F, args: &[Datum], context: &EvalContext) -> Result<Datum> {
        let bigint = |number: u64| Datum::Int8(number.cast_signed());
        let (store, numbers) = (&*self.server.store, self.server.catalogs.transactions());
        match (function, args) {
            (F::TxidCurrent, _) => self.assign_transaction_number().map(bigint),
            (F::PgCurrentXactId, _) => self.assign_transaction_number().map(xid8),
            (F::TxidCurrentIfAssigned, _) => Ok(self.transaction_number().map_or(Datum::Null, bigint)),
            (F::PgCurrentXactIdIfAssigned, _) => Ok(self.transaction_number().map_or(Datum::Null, xid8)),
            _ if store.is_standby() => Err(SqlError::unsupported(format!("{function}() on a read replica"))),
            (_, [number]) => Ok(numbers
                .status(number_of(number)?, store, self.catalog()?.counters())?
                .map_or(Datum::Null, Datum::text)),
            _ => {
                let statement = context
                    .statement
                    .as_ref()
                    .ok_or_else(|| SqlError::unsupported(format!("{function}() outside a query")))?;
                let snapshot = numbers.snapshot(
                    statement.snapshot_lsn()?,
                    self.transaction_number(),
                    store,
                    self.catalog()?.counters(),
                )?;
                let bytes = stored(snapshot)
                    .ok_or_else(|| SqlError::internal("the transaction IDs of a snapshot are out of order"))?;
                Ok(if function == F::PgCurrentSnapshot { &PG_SNAPSHOT } else { &TXID_SNAPSHOT }.datum(bytes))
            }
        }
    }
}
