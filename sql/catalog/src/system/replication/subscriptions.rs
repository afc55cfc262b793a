//! Replication origins, and the progress of subscriptions. Each subscription has one origin, whose number is the subscription's OID.

use alluvium_base::error::Result;
use alluvium_storage::Lsn;
use alluvium_types::functions::system::replication::ListOrigins;
use alluvium_types::functions::system::subscription_status::{ListSubscriptions, SubscriptionStatus, TableState};
use alluvium_types::{Datum, Interval};

use crate::Subscription;
use crate::reach::ReachesSession;
use crate::system::SystemContext;
use crate::system::rows::{Rows, row, system_views};

system_views! {
    pg_replication_origin,
    pg_replication_origin_status,
    pg_stat_subscription,
    pg_stat_subscription_stats,
    pg_subscription_rel,
    alluvium_subscriptions,
    alluvium_subscription_tables,
}

fn lsn(position: Lsn) -> Datum {
    Datum::PgLsn(position.0)
}

fn of_database(context: &SystemContext<'_>) -> Result<Vec<SubscriptionStatus>> {
    let mut all = context.eval.ask_service(ListSubscriptions, &[])?;
    all.retain(|status| status.database == context.catalog.database_oid());
    Ok(all)
}

fn pg_replication_origin(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for origin in context.eval.ask_service(ListOrigins, &[])? {
        row!(rows, roident: origin.id, roname: origin.name);
    }
    for subscription in context.catalog.subscriptions() {
        row!(rows, roident: subscription.oid, roname: Subscription::origin_name(subscription.oid));
    }
    Ok(())
}

fn pg_replication_origin_status(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for origin in context.eval.ask_service(ListOrigins, &[])?.into_iter().filter(|origin| origin.remote_lsn > 0) {
        row!(rows, local_id: origin.id, external_id: origin.name, remote_lsn: Datum::PgLsn(origin.remote_lsn),
            local_lsn: Datum::PgLsn(origin.local_lsn));
    }
    for status in context.eval.ask_service(ListSubscriptions, &[])? {
        let Some(applied) = status.applied_lsn else { continue };
        row!(rows, local_id: status.oid, external_id: Subscription::origin_name(status.oid), remote_lsn: lsn(applied),
            local_lsn: lsn(status.worker.local_lsn));
    }
    Ok(())
}

fn pg_stat_subscription(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for SubscriptionStatus { oid, name, worker, tables, .. } in context.eval.ask_service(ListSubscriptions, &[])? {
        match worker.process.zip(worker.received) {
            Some((process, last)) => {
                row!(rows, subid: oid, subname: &name, worker_type: "apply", pid: process.cast_signed(),
                received_lsn: lsn(last.lsn), last_msg_send_time: Datum::Timestamptz(last.sent_us),
                last_msg_receipt_time: Datum::Timestamptz(last.received_us), latest_end_lsn: lsn(last.lsn),
                latest_end_time: Datum::Timestamptz(last.sent_us))
            }
            None => row!(rows, subid: oid, subname: &name, worker_type: worker.process.map(|_| "apply"),
                pid: worker.process.map(u32::cast_signed)),
        }
        for table in tables {
            if let TableState::Copying(process) = table.state {
                row!(rows, subid: oid, subname: &name, worker_type: "table synchronization", pid: process.cast_signed(),
                    relid: table.oid);
            }
        }
    }
    Ok(())
}

fn pg_stat_subscription_stats(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for SubscriptionStatus { oid, name, worker, .. } in context.eval.ask_service(ListSubscriptions, &[])? {
        row!(rows, subid: oid, subname: name, apply_error_count: worker.apply_errors.cast_signed(),
            sync_error_count: worker.copy_errors.cast_signed());
    }
    Ok(())
}

fn pg_subscription_rel(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for status in of_database(context)? {
        for table in &status.tables {
            let (state, snapshot) = match table.state {
                TableState::Waiting => ("i", None),
                TableState::Copying(_) => ("d", None),
                TableState::Ready(snapshot) => ("r", (snapshot != Lsn::ZERO).then_some(snapshot)),
            };
            row!(rows, srsubid: status.oid, srrelid: table.oid, srsubstate: state, srsublsn: snapshot.map(lsn));
        }
    }
    Ok(())
}

fn alluvium_subscriptions(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let is_superuser = context.catalog.is_superuser(context.information().current_role());
    for SubscriptionStatus { oid, name, state, applied_lsn, lag_us, worker, .. } in of_database(context)? {
        let defined = context.catalog.subscription(oid);
        let ddl_role = defined.and_then(|defined| context.catalog.role(defined.ddl_role?));
        let (last, error_us) = worker.last_error.unzip();
        let shown = last.as_ref().filter(|_| is_superuser);
        let last = last.as_ref();
        row!(rows, subid: oid, subname: name, state: state.as_str(),
            received_lsn: worker.received.map(|receipt| lsn(receipt.lsn)), applied_lsn: applied_lsn.map(lsn),
            lag: lag_us.map(|microseconds| Datum::Interval(Interval { months: 0, days: 0, microseconds })),
            transactions: worker.transactions.cast_signed(), missing_rows: worker.missing_rows.cast_signed(),
            errors: (worker.apply_errors + worker.copy_errors).cast_signed(),
            error_time: error_us.map(Datum::Timestamptz), error_code: last.map(|last| last.error.code()),
            error_message: shown.map(|last| last.error.message()),
            error_detail: shown.and_then(|last| last.error.fields().detail.as_ref()),
            error_table: last.and_then(|last| last.table.as_ref()), error_key: shown.and_then(|last| last.key.as_ref()),
            error_lsn: last.and_then(|last| last.lsn).map(lsn),
            origin: defined.map(|defined| if defined.local_origin_only { "none" } else { "any" }),
            copy_jobs: defined.map(|defined| i32::from(defined.copy_jobs)), ddl_role: ddl_role.map(|role| &role.name));
    }
    Ok(())
}

fn alluvium_subscription_tables(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for status in of_database(context)? {
        for table in &status.tables {
            let state = match table.state {
                TableState::Waiting => "waiting",
                TableState::Copying(_) => "copying",
                TableState::Ready(_) => "ready",
            };
            row!(rows, subid: status.oid, subname: &status.name, relid: table.oid, schemaname: &table.schema,
                tablename: &table.name, state: state, copied_rows: table.copied_rows.cast_signed(),
                copied_bytes: table.copied_bytes.cast_signed());
        }
    }
    Ok(())
}
