//! The commands of a replication connection.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{IsolationLevel, TransactionOptions};
use alluvium_decoding::command::{Command, NewSlot, SnapshotAction};
use alluvium_planner::plan::OutputColumn;
use alluvium_session::{Session, TransactionStatus};
use alluvium_storage::Lsn;
use alluvium_types::functions::system::replication::SenderProgress;
use alluvium_types::{DataType, Datum, Row};

use super::sender::Sender;
use super::server::slots_of;
use super::slots::{ReplicationAction, SessionSlots, alter_slot, create_slot, drop_slot, require_replication_role};

/// The outcome of a replication command.
pub enum ReplicationReply {
    /// The command has finished. One row precedes the command tag, unless there are no columns.
    Complete { tag: &'static str, columns: Vec<OutputColumn>, row: Row },
    /// A stream of changes begins.
    Stream(Box<Sender>),
}

fn complete<const N: usize>(tag: &'static str, values: [(&str, Datum); N]) -> ReplicationReply {
    let described = values.into_iter().map(|(name, value)| {
        let data_type = if matches!(value, Datum::Int4(_)) { DataType::INT4 } else { DataType::TEXT };
        (OutputColumn::new(name, data_type), value)
    });
    let (columns, row) = described.unzip();
    ReplicationReply::Complete { tag, columns, row }
}

fn misplaced(snapshot: &str, rule: &str) -> SqlError {
    let message = format!("CREATE_REPLICATION_SLOT ... (SNAPSHOT '{snapshot}') must {rule}");
    SqlError::new(SqlState::INVALID_TRANSACTION_STATE, message)
}

/// Makes a session that of a `replication=database` connection. 42501 without the REPLICATION attribute.
pub fn begin_replication(session: &Session) -> Result<()> {
    require_replication_role(session.context(), session.context().login_role.oid, ReplicationAction::StartSender)?;
    session.context().activity.now.lock().sender = Some(SenderProgress::default());
    Ok(())
}

/// Whether [`begin_replication`] has been called.
pub fn is_replication(session: &Session) -> bool {
    session.context().activity.now.lock().sender.is_some()
}

/// Runs a Query message of a replication connection. Returns `None` if the text is ordinary SQL.
pub fn run_replication_command(session: &mut Session, text: &str) -> Result<Option<ReplicationReply>> {
    session.context().extension::<SessionSlots>().end_export();
    let Some(command) = Command::parse(text)? else { return Ok(None) };
    session.check_not_failed()?;
    require_replication_role(session.context(), session.context().login_role.oid, ReplicationAction::UseSlots)?;
    Ok(Some(match command {
        Command::IdentifySystem => identify_system(session)?,
        Command::TimelineHistory(timeline) => timeline_history(session, timeline)?,
        Command::CreateSlot { slot, snapshot } => {
            let (point, exported) = create_slot_with(session, &slot, snapshot)?;
            let values = [
                ("slot_name", Datum::text(slot.name)),
                ("consistent_point", Datum::text(point.to_string())),
                ("snapshot_name", exported),
                ("output_plugin", Datum::text(slot.plugin.name())),
            ];
            complete("CREATE_REPLICATION_SLOT", values)
        }
        Command::AlterSlot { name, failover } => {
            alter_slot(session.context(), &name, failover)?;
            complete("ALTER_REPLICATION_SLOT", [])
        }
        Command::DropSlot { name, waits } => {
            drop_slot(session.context(), &name, waits)?;
            complete("DROP_REPLICATION_SLOT", [])
        }
        Command::Start { .. } if !session.is_idle() => {
            let message = "START_REPLICATION cannot run inside a transaction block";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        Command::Start { slot, from, options } => {
            ReplicationReply::Stream(Box::new(Sender::start(session.context(), &slot, from, &options)?))
        }
    }))
}

fn identify_system(session: &Session) -> Result<ReplicationReply> {
    let slots = slots_of(&session.context().server)?;
    let values = [
        ("systemid", Datum::text(slots.system_identifier()?.to_string())),
        ("timeline", Datum::Int4(slots.config().timeline.number.cast_signed())),
        ("xlogpos", Datum::text(session.context().server.store.durable_lsn().to_string())),
        ("dbname", Datum::text(&session.context().activity.database)),
    ];
    Ok(complete("IDENTIFY_SYSTEM", values))
}

/// The history that consumers ask for after a restore. It lists no earlier timeline, because no slot can read one.
fn timeline_history(session: &Session, timeline: u32) -> Result<ReplicationReply> {
    if !(2..=slots_of(&session.context().server)?.config().timeline.number).contains(&timeline) {
        return Err(SqlError::new(SqlState::UNDEFINED_FILE, format!("timeline {timeline} has no history")));
    }
    let values = [
        ("filename", Datum::text(format!("{timeline:08X}.history"))),
        ("content", Datum::text("# The changes of earlier timelines cannot be read.\n")),
    ];
    Ok(complete("TIMELINE_HISTORY", values))
}

/// Creates a slot. Returns its consistent point, and the name of the snapshot if one is exported.
fn create_slot_with(session: &mut Session, slot: &NewSlot, snapshot: SnapshotAction) -> Result<(Lsn, Datum)> {
    let context = Arc::clone(session.context());
    let isolation = IsolationLevel::RepeatableRead;
    match snapshot {
        SnapshotAction::Nothing => Ok((create_slot(&context, slot, None)?, Datum::Null)),
        SnapshotAction::Export if !session.is_idle() => Err(misplaced("export", "not be called inside a transaction")),
        SnapshotAction::Export => {
            let exporter =
                context.server.store.begin(TransactionOptions { isolation, read_only: true }, Arc::default())?;
            let point = create_slot(&context, slot, Some(&exporter))?;
            let exports = context.server.begin_exports(context.database);
            let exported = Datum::text(exports.add(point, exporter.options())?);
            context.extension::<SessionSlots>().keep_export(exports, exporter);
            Ok((point, exported))
        }
        SnapshotAction::Use if session.transaction_status() == TransactionStatus::Idle => {
            Err(misplaced("use", "be called inside a transaction"))
        }
        SnapshotAction::Use if session.has_run_statement() => Err(misplaced("use", "be called before any query")),
        SnapshotAction::Use if session.is_in_subtransaction() => {
            Err(misplaced("use", "not be called in a subtransaction"))
        }
        SnapshotAction::Use => {
            let reader = Arc::clone(session.transaction()?);
            if reader.options().isolation != isolation {
                return Err(misplaced("use", "be called in REPEATABLE READ isolation mode transaction"));
            }
            if reader.reads_history() {
                return Err(misplaced("use", "not be called while alluvium.as_of is set"));
            }
            let point = create_slot(&context, slot, Some(&reader))?;
            context.pin_catalog(&reader)?;
            Ok((point, Datum::Null))
        }
    }
}
