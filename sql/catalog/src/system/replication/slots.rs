//! The views of replication slots and of their consumers.

use alluvium_base::error::Result;
use alluvium_types::functions::system::replication::{ListSlots, SenderState};
use alluvium_types::{Datum, Interval};

use crate::READ_ALL_STATS_OID;
use crate::reach::ReachesSession;
use crate::system::SystemContext;
use crate::system::rows::{Rows, row, system_views};

system_views! {
    pg_replication_slots,
    pg_stat_replication_slots,
}

fn pg_replication_slots(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for slot in context.eval.ask_service(ListSlots, &[])? {
        let database = context.catalog.database(slot.database).map(|database| database.name.clone());
        row!(rows,
            slot_name: slot.name, plugin: slot.plugin, slot_type: "logical", datoid: slot.database, database: database,
            temporary: slot.is_temporary, active: slot.process.is_some(),
            active_pid: slot.process.map(u32::cast_signed),
            restart_lsn: (!slot.is_lost).then_some(Datum::PgLsn(slot.restart_lsn)),
            confirmed_flush_lsn: Datum::PgLsn(slot.confirmed_lsn),
            wal_status: if slot.is_lost { "lost" } else { "reserved" },
            safe_wal_size: (!slot.is_lost).then_some(slot.safe_bytes.cast_signed()), two_phase: false,
            conflicting: false, invalidation_reason: slot.is_lost.then_some("wal_removed"), failover: slot.failover,
            synced: false);
    }
    Ok(())
}

fn pg_stat_replication_slots(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for slot in context.eval.ask_service(ListSlots, &[])? {
        row!(rows,
            slot_name: slot.name, total_txns: slot.total_transactions.cast_signed(),
            total_bytes: slot.total_bytes.cast_signed(), stats_reset: context.started());
    }
    Ok(())
}

/// Adds this compute's replication connections to `pg_stat_replication`.
pub(in crate::system) fn add_senders(context: &SystemContext<'_>, rows: &mut Rows<'_>) {
    let position = |lsn: u64| (lsn > 0).then_some(Datum::PgLsn(lsn));
    let interval = |microseconds: i64| Datum::Interval(Interval { microseconds, ..Interval::default() });
    for session in context.information().activity() {
        let Some(sender) = session.sender else { continue };
        let user = context.role_name(session.role);
        if !context.catalog.acts_as(context.information().current_role(), READ_ALL_STATS_OID) {
            row!(rows,
                pid: session.pid, usesysid: session.role, usename: user, application_name: session.application_name);
            continue;
        }
        let state = match sender.state {
            SenderState::Startup => "startup",
            SenderState::Catchup => "catchup",
            SenderState::Streaming => "streaming",
        };
        let [written, flushed, applied] = sender.reported_lsns.map(position);
        let [write_lag, flush_lag, replay_lag] = sender.lags_us.map(|lag_us| lag_us.map(interval));
        row!(rows,
            pid: session.pid, usesysid: session.role, usename: user, application_name: session.application_name,
            client_addr: session.client_address.map(Datum::Inet), client_port: session.client_port,
            backend_start: Datum::Timestamptz(session.backend_start_us), state: state,
            sent_lsn: position(sender.sent_lsn), write_lsn: written, flush_lsn: flushed, replay_lsn: applied,
            write_lag: write_lag, flush_lag: flush_lag, replay_lag: replay_lag, sync_priority: 0i32,
            sync_state: "async", reply_time: sender.reply_us.map(Datum::Timestamptz));
    }
}
