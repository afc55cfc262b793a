//! The SQL functions of replication slots.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_decoding::command::NewSlot;
use alluvium_decoding::slots::Totals;
use alluvium_decoding::{OutputPlugin, PluginOption, Record, Sink, Step};
use alluvium_executor::Spool;
use alluvium_session::{SessionContext, Severity};
use alluvium_storage::Lsn;
use alluvium_types::functions::framework::define::{int4, string};
use alluvium_types::functions::system::replication::ReplicationFunction as F;
use alluvium_types::functions::{EvalContext, FunctionRows};
use alluvium_types::{Datum, Row};

use super::consumed::consume;
use super::control::{control_checkpoint, control_system};
use super::slots::{ReplicationAction, acquire_slot, create_slot, drop_slot, open_decoder, require_replication_role};

/// The result of a function that reads changes. It spills beyond `work_mem`.
struct ChangeRows<'a> {
    context: &'a SessionContext,
    is_binary: bool,
    rows: Spool,
    count: i64,
    totals: Totals,
}

impl Sink for ChangeRows<'_> {
    fn write(&mut self, record: Record<'_>) -> Result<()> {
        let _reserved = alluvium_base::memory::reserve_value(record.data.len())?;
        let data = if self.is_binary {
            Datum::Bytea(record.data.to_vec().into())
        } else {
            // Any role can emit a message that is not text, and that must not stop the consumer.
            Datum::text(String::from_utf8_lossy(record.data.split(|byte| *byte == 0).next().unwrap_or_default()))
        };
        self.count += 1;
        self.totals.bytes += record.data.len() as u64;
        self.rows.push(vec![Datum::PgLsn(record.lsn.0), Datum::Oid(record.xid), data])
    }

    fn warn(&mut self, warning: SqlError) {
        self.context.notify(Severity::Warning, warning);
    }
}

fn plugin_options(words: &[Datum]) -> Result<Vec<PluginOption>> {
    let words = match words {
        [Datum::Array(array)] => &array.elements[..],
        [Datum::Null] => return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "options array must not be null")),
        words => words,
    };
    let problem = match words.as_chunks::<2>() {
        _ if words.iter().any(Datum::is_null) => "array must not contain nulls",
        (pairs, []) => {
            let option = |[name, value]: &[Datum; 2]| -> Result<PluginOption> {
                Ok(PluginOption { name: string(name)?.to_owned(), value: Some(string(value)?.to_owned()) })
            };
            return pairs.iter().map(option).collect();
        }
        _ => "array must have even number of elements",
    };
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, problem))
}

pub(crate) fn call_replication(
    context: &SessionContext,
    function: F,
    args: &[Datum],
    eval: &EvalContext,
) -> Result<FunctionRows> {
    if !matches!(function, F::ControlSystem | F::ControlCheckpoint) {
        require_replication_role(context, context.role(), ReplicationAction::UseSlots)?;
    }
    let is_set = |at: usize| matches!(args.get(at), Some(Datum::Bool(true)));
    let row: Row = match function {
        F::ControlSystem => control_system(context)?,
        F::ControlCheckpoint => control_checkpoint(context)?,
        F::Changes { consumes, is_binary } => return changes_of_slot(context, args, consumes, is_binary, eval),
        _ if args.iter().any(Datum::is_null) => vec![Datum::Null; 2],
        F::CreateSlot if is_set(3) => return Err(SqlError::unsupported("decoding of prepared transactions")),
        F::CreateSlot => {
            let plugin = OutputPlugin::named(string(&args[1])?)?;
            let slot =
                NewSlot { name: string(&args[0])?.to_owned(), plugin, is_temporary: is_set(2), failover: is_set(4) };
            vec![args[0].clone(), Datum::PgLsn(create_slot(context, &slot, None)?.0)]
        }
        F::AdvanceSlot => vec![args[0].clone(), Datum::PgLsn(advance_slot(context, string(&args[0])?, &args[1])?.0)],
    };
    Ok(Box::new(std::iter::once(Ok(row))))
}

/// Implements `pg_drop_replication_slot`.
pub(crate) fn drop_replication_slot(context: &SessionContext, name: &str) -> Result<Datum> {
    require_replication_role(context, context.role(), ReplicationAction::UseSlots)?;
    drop_slot(context, name, false).map(|()| Datum::text(""))
}

/// The argument `upto_lsn`, or the durable end of all commits that have been acknowledged if that is lower.
fn end_of_decoding(context: &SessionContext, upto: &Datum) -> Result<Lsn> {
    let visible = context.server.store.visible_lsn();
    context.server.store.block_until_durable(visible)?;
    Ok(if let Datum::PgLsn(upto @ 1..) = *upto { visible.min(Lsn(upto)) } else { visible })
}

fn advance_slot(context: &SessionContext, name: &str, upto: &Datum) -> Result<Lsn> {
    if matches!(upto, Datum::PgLsn(0)) {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid target WAL LSN"));
    }
    let slot = acquire_slot(context, name)?;
    let confirmed = Lsn(slot.readable()?.confirmed);
    let target = end_of_decoding(context, upto)?;
    if target < confirmed {
        let message = format!("cannot advance replication slot to {target}, minimum is {confirmed}");
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    consume(context, &slot, confirmed..target).map(|()| target)
}

fn changes_of_slot(
    context: &SessionContext,
    args: &[Datum],
    consumes: bool,
    is_binary: bool,
    eval: &EvalContext,
) -> Result<FunctionRows> {
    if args[0].is_null() {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "slot name must not be null"));
    }
    let max_rows = if args[2].is_null() { 0 } else { i64::from(int4(&args[2])?) };
    let options = plugin_options(&args[3..])?;
    let slot = acquire_slot(context, string(&args[0])?)?;
    // The decoder may begin earlier if an advance is withdrawn meanwhile, but never later.
    let start = Lsn(slot.readable()?.confirmed);
    let mut decoder = open_decoder(context, &slot, Lsn::ZERO..end_of_decoding(context, &args[1])?, &options, eval)?;
    if !is_binary && slot.readable()?.plugin == OutputPlugin::Pgoutput {
        let message = "logical decoding output plugin \"pgoutput\" produces binary output";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint("Use pg_logical_slot_peek_binary_changes or pg_logical_slot_get_binary_changes."));
    }
    let (work_mem_bytes, space) = context.work_space();
    let rows = Spool::new(work_mem_bytes, &space);
    let mut result = ChangeRows { context, is_binary, rows, count: 0, totals: Totals::default() };
    loop {
        let step = decoder.step(eval, &mut result)?;
        result.totals.transactions += u64::from(step == Step::Committed);
        if step == Step::CaughtUp || (step == Step::Committed && max_rows != 0 && result.count >= max_rows) {
            break;
        }
    }
    slot.count(result.totals);
    if consumes {
        consume(context, &slot, start..decoder.position())?;
    }
    Ok(Box::new(result.rows))
}
