//! The commands of a replication connection.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{IsolationLevel, TransactionOptions};
use alluvium_decoding::OutputPlugin;
use alluvium_decoding::command::{Command, SnapshotAction};
use alluvium_planner::plan::OutputColumn;
use alluvium_storage::Lsn;
use alluvium_types::functions::system::replication::SenderProgress;
use alluvium_types::{DataType, Datum, Row};

use super::Sender;
use crate::{Session, TransactionStatus};

/// The outcome of a replication command.
pub enum ReplicationReply {
    /// A command tag, after one row unless there are no columns.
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

impl Session {
    /// Makes it the session of a `replication=database` connection. 42501 without the REPLICATION attribute.
    pub fn begin_replication(&self) -> Result<()> {
        self.context.require_replication_role(self.context.login_role.oid, "start walsender")?;
        self.context.activity.now.lock().sender = Some(SenderProgress::default());
        Ok(())
    }

    /// Whether [`Session::begin_replication`] has been called.
    pub fn is_replication(&self) -> bool {
        self.context.activity.now.lock().sender.is_some()
    }

    /// Runs a Query message of such a session; `None` if it is SQL.
    pub fn run_replication_command(&mut self, text: &str) -> Result<Option<ReplicationReply>> {
        self.context.end_slot_export();
        let Some(command) = Command::parse(text)? else { return Ok(None) };
        self.check_not_failed()?;
        self.context.require_replication_role(self.context.login_role.oid, "use replication slots")?;
        Ok(Some(match command {
            Command::IdentifySystem => self.identify_system()?,
            Command::TimelineHistory(timeline) => self.timeline_history(timeline)?,
            Command::CreateSlot { name, plugin, is_temporary, snapshot } => {
                let (point, exported) = self.create_slot_with(&name, plugin, is_temporary, snapshot)?;
                let values = [
                    ("slot_name", Datum::text(name)),
                    ("consistent_point", Datum::text(point.to_string())),
                    ("snapshot_name", exported),
                    ("output_plugin", Datum::text(plugin.name())),
                ];
                complete("CREATE_REPLICATION_SLOT", values)
            }
            Command::DropSlot { name, waits } => {
                self.context.drop_slot(&name, waits)?;
                complete("DROP_REPLICATION_SLOT", [])
            }
            Command::Start { .. } if !self.block.is_idle() => {
                let message = "START_REPLICATION cannot run inside a transaction block";
                return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
            }
            Command::Start { slot, from, options } => {
                ReplicationReply::Stream(Box::new(Sender::start(&self.context, &slot, from, &options)?))
            }
        }))
    }

    fn identify_system(&self) -> Result<ReplicationReply> {
        let slots = self.context.server.slots()?;
        let values = [
            ("systemid", Datum::text(slots.system_identifier()?.to_string())),
            ("timeline", Datum::Int4(slots.config().timeline.number.cast_signed())),
            ("xlogpos", Datum::text(self.context.server.store.durable_lsn().to_string())),
            ("dbname", Datum::text(&self.context.activity.database)),
        ];
        Ok(complete("IDENTIFY_SYSTEM", values))
    }

    /// The history that consumers ask for after a restore. It lists no earlier timeline, because no slot can read one.
    fn timeline_history(&self, timeline: u32) -> Result<ReplicationReply> {
        if !(2..=self.context.server.slots()?.config().timeline.number).contains(&timeline) {
            return Err(SqlError::new(SqlState::UNDEFINED_FILE, format!("timeline {timeline} has no history")));
        }
        let values = [
            ("filename", Datum::text(format!("{timeline:08X}.history"))),
            ("content", Datum::text("# The changes of earlier timelines cannot be read.\n")),
        ];
        Ok(complete("TIMELINE_HISTORY", values))
    }

    /// Returns the consistent point, and the name of the snapshot if that is exported.
    fn create_slot_with(
        &mut self,
        name: &str,
        plugin: OutputPlugin,
        is_temporary: bool,
        snapshot: SnapshotAction,
    ) -> Result<(Lsn, Datum)> {
        let context = Arc::clone(&self.context);
        let isolation = IsolationLevel::RepeatableRead;
        match snapshot {
            SnapshotAction::Nothing => Ok((context.create_slot(name, plugin, is_temporary, None)?, Datum::Null)),
            SnapshotAction::Export if !self.block.is_idle() => {
                Err(misplaced("export", "not be called inside a transaction"))
            }
            SnapshotAction::Export => {
                let exporter =
                    context.server.store.begin(TransactionOptions { isolation, read_only: true }, Arc::default())?;
                let point = context.create_slot(name, plugin, is_temporary, Some(&exporter))?;
                let exported = context.register_export(point, exporter.options())?;
                context.slots.lock().exporter = Some(exporter);
                Ok((point, exported))
            }
            SnapshotAction::Use if self.transaction_status() == TransactionStatus::Idle => {
                Err(misplaced("use", "be called inside a transaction"))
            }
            SnapshotAction::Use if self.block.has_started() => Err(misplaced("use", "be called before any query")),
            SnapshotAction::Use if self.block.savepoints() > 0 => {
                Err(misplaced("use", "not be called in a subtransaction"))
            }
            SnapshotAction::Use => {
                let reader = Arc::clone(self.transaction()?);
                if reader.options().isolation != isolation {
                    return Err(misplaced("use", "be called in REPEATABLE READ isolation mode transaction"));
                }
                if reader.reads_history() {
                    return Err(misplaced("use", "not be called while alluvium.as_of is set"));
                }
                let point = context.create_slot(name, plugin, is_temporary, Some(&reader))?;
                context.pin_catalog(&reader)?;
                Ok((point, Datum::Null))
            }
        }
    }
}
