//! Functions of transaction numbers: `pg_current_xact_id`, `pg_current_snapshot`, `pg_xact_status` and their older forms.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::persistence::transaction_number::{FIRST, TransactionNumbers};
use alluvium_types::Datum;
use alluvium_types::extension::snapshot::{PG_SNAPSHOT, TXID_SNAPSHOT, number_of, stored, xid8};
use alluvium_types::functions::{EvalContext, SessionFunction as F};

use crate::context::SessionContext;

pub(crate) fn transaction_information(
    context: &SessionContext,
    function: F,
    args: &[Datum],
    eval: &EvalContext,
) -> Result<Datum> {
    let bigint = |number: u64| Datum::Int8(number.cast_signed());
    let is_standby = context.server.store.is_standby();
    match (function, args) {
        (F::TxidCurrent, _) => context.assign_transaction_number().map(bigint),
        (F::PgCurrentXactId, _) => context.assign_transaction_number().map(xid8),
        (F::TxidCurrentIfAssigned, _) => Ok(context.transaction_number().map_or(Datum::Null, bigint)),
        (F::PgCurrentXactIdIfAssigned, _) => Ok(context.transaction_number().map_or(Datum::Null, xid8)),
        // The catalogs give such a number as their frozen one, and no wraparound approaches.
        (F::Age, [Datum::Oid(xid)]) if u64::from(*xid) < FIRST => Ok(Datum::Int4(0)),
        (F::Age, [Datum::Oid(xid)]) => {
            let now = match context.transaction_number() {
                Some(own) => own,
                None if is_standby => context.transaction_report(None, eval)?.next,
                None => context.with_numbers(TransactionNumbers::next_number)?,
            };
            Ok(Datum::Int4((now as u32).wrapping_sub(*xid).cast_signed()))
        }
        (_, [number]) if is_standby => {
            let report = context.server.ask_primary(context.server.store.visible_lsn(), Some(number_of(number)?))?;
            Ok(report.status.map_or(Datum::Null, Datum::text))
        }
        (_, [number]) => Ok(context
            .with_numbers(|numbers, source| numbers.status(number_of(number)?, source))?
            .map_or(Datum::Null, Datum::text)),
        _ => {
            let outside = || SqlError::unsupported(format!("{function}() outside a query"));
            let at = eval.statement().ok_or_else(outside)?.snapshot_lsn()?;
            let own = context.transaction_number();
            let snapshot = if is_standby {
                context.transaction_report(Some(at), eval)?.snapshot.clone()
            } else {
                context.with_numbers(|numbers, source| numbers.snapshot(at, own, source))?
            };
            let bytes = stored(snapshot)
                .ok_or_else(|| SqlError::internal("the transaction IDs of a snapshot are out of order"))?;
            Ok(if function == F::PgCurrentSnapshot { &PG_SNAPSHOT } else { &TXID_SNAPSHOT }.datum(bytes))
        }
    }
}

/// Runs `alluvium_advance_transaction_ids`, which makes all later IDs greater than `last` and returns the next one.
pub(crate) fn advance_transaction_ids(context: &SessionContext, last: &Datum) -> Result<Datum> {
    let function = F::AlluviumAdvanceTransactionIds;
    context.catalog()?.require_built_in_call(context.role(), &function.to_string(), 1)?;
    context.require_writable(&format!("{function}()"))?;
    let last = number_of(last)?;
    context.with_numbers(|numbers, source| numbers.advance(last, source)).map(xid8)
}
