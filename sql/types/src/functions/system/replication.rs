//! Signatures of the functions of replication slots, and the rows of their views.

use alluvium_base::error::{Result, SqlError};

use self::ReplicationFunction as F;
use crate::functions::system::service::ServiceRequest;
use crate::functions::{FunctionRows, SessionTable, TableBody, TableFunction};
use crate::{BaseType, DataType as T};

/// A function with a row type that the replication service answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationFunction {
    /// A call of `pg_create_logical_replication_slot`.
    CreateSlot,
    /// A call of `pg_replication_slot_advance`.
    AdvanceSlot,
    /// `pg_logical_slot_get_changes` and its three variants.
    Changes { consumes: bool, is_binary: bool },
    /// A call of `pg_control_system`.
    ControlSystem,
    /// A call of `pg_control_checkpoint`.
    ControlCheckpoint,
}

impl ServiceRequest for ReplicationFunction {
    type Answer = FunctionRows;

    fn without_service() -> Result<Self::Answer> {
        Err(SqlError::unsupported("logical decoding without its service"))
    }
}

/// The request for the replication slots of the branch.
pub struct ListSlots;

impl ServiceRequest for ListSlots {
    type Answer = Vec<SlotEntry>;

    fn without_service() -> Result<Self::Answer> {
        Ok(Vec::new())
    }
}

/// The request for the replication origins, other than those of subscriptions.
pub struct ListOrigins;

impl ServiceRequest for ListOrigins {
    type Answer = Vec<OriginEntry>;

    fn without_service() -> Result<Self::Answer> {
        Ok(Vec::new())
    }
}

const PUBLICATION_TABLES: &str = "pg_get_publication_tables";
const CREATED: &[(&str, T)] = &[("slot_name", T::NAME), ("lsn", T::PG_LSN)];
const ADVANCED: &[(&str, T)] = &[("slot_name", T::NAME), ("end_lsn", T::PG_LSN)];
/// The argument types of `pg_logical_slot_get_changes` and its variants. The last argument is variadic.
const READING: &[T] = &[T::NAME, T::PG_LSN, T::INT4, T::TEXT];
/// The argument types of `pg_logical_slot_get_changes` and its variants in a call with `VARIADIC array`. `pg_proc`
/// shows this form.
const PACKED: &[T] = &[T::NAME, T::PG_LSN, T::INT4, T::array_of(BaseType::Text)];
const TEXTUAL: &[(&str, T)] = &[("lsn", T::PG_LSN), ("xid", T::XID), ("data", T::TEXT)];
const BINARY: &[(&str, T)] = &[("lsn", T::PG_LSN), ("xid", T::XID), ("data", T::BYTEA)];
const SYSTEM: &[(&str, T)] = &[
    ("pg_control_version", T::INT4),
    ("catalog_version_no", T::INT4),
    ("system_identifier", T::INT8),
    ("pg_control_last_modified", T::TIMESTAMPTZ),
];

/// The result of `pg_control_checkpoint`.
pub const CHECKPOINT_COLUMNS: &[(&str, T)] = &[
    ("checkpoint_lsn", T::PG_LSN),
    ("redo_lsn", T::PG_LSN),
    ("redo_wal_file", T::TEXT),
    ("timeline_id", T::INT4),
    ("prev_timeline_id", T::INT4),
    ("full_page_writes", T::BOOL),
    ("next_xid", T::TEXT),
    ("next_oid", T::OID),
    ("next_multixact_id", T::XID),
    ("next_multi_offset", T::XID),
    ("oldest_xid", T::XID),
    ("oldest_xid_dbid", T::OID),
    ("oldest_active_xid", T::XID),
    ("oldest_multi_xid", T::XID),
    ("oldest_multi_dbid", T::OID),
    ("oldest_commit_ts_xid", T::XID),
    ("newest_commit_ts_xid", T::XID),
    ("checkpoint_time", T::TIMESTAMPTZ),
];

macro_rules! answered {
    ($name:literal, $args:expr, $columns:expr, $function:expr) => {
        TableFunction {
            name: $name,
            args: $args,
            columns: $columns,
            body: TableBody::Session(SessionTable::Replication($function)),
        }
    };
}

const fn physical(args: &'static [T]) -> TableFunction {
    let name = "pg_create_physical_replication_slot";
    TableFunction {
        name,
        args,
        columns: CREATED,
        body: TableBody::Plain(|_, _| Err(SqlError::unsupported("physical replication"))),
    }
}

/// Returns `pg_get_publication_tables` for a list of names, or for an array of names.
pub(super) const fn publication_tables(args: &'static [T]) -> TableFunction {
    const COLUMNS: &[(&str, T)] = &[
        ("pubid", T::OID),
        ("relid", T::OID),
        ("attrs", T::new(BaseType::Int2Vector)),
        ("qual", T::new(BaseType::PgNodeTree)),
    ];
    TableFunction {
        name: PUBLICATION_TABLES,
        args,
        columns: COLUMNS,
        body: TableBody::Session(SessionTable::PgGetPublicationTables),
    }
}

/// The signatures of the replication functions. Unlike other set-returning functions, these are volatile.
pub(crate) static TABLE_FUNCTIONS: &[TableFunction] = &[
    answered!("pg_create_logical_replication_slot", &[T::NAME, T::NAME], CREATED, F::CreateSlot),
    answered!("pg_create_logical_replication_slot", &[T::NAME, T::NAME, T::BOOL], CREATED, F::CreateSlot),
    answered!("pg_create_logical_replication_slot", &[T::NAME, T::NAME, T::BOOL, T::BOOL], CREATED, F::CreateSlot),
    answered!(
        "pg_create_logical_replication_slot",
        &[T::NAME, T::NAME, T::BOOL, T::BOOL, T::BOOL],
        CREATED,
        F::CreateSlot
    ),
    physical(&[T::NAME]),
    physical(&[T::NAME, T::BOOL]),
    physical(&[T::NAME, T::BOOL, T::BOOL]),
    answered!("pg_replication_slot_advance", &[T::NAME, T::PG_LSN], ADVANCED, F::AdvanceSlot),
    answered!("pg_logical_slot_get_changes", READING, TEXTUAL, F::Changes { consumes: true, is_binary: false }),
    answered!("pg_logical_slot_peek_changes", READING, TEXTUAL, F::Changes { consumes: false, is_binary: false }),
    answered!("pg_logical_slot_get_binary_changes", READING, BINARY, F::Changes { consumes: true, is_binary: true }),
    answered!("pg_logical_slot_peek_binary_changes", READING, BINARY, F::Changes { consumes: false, is_binary: true }),
    answered!("pg_logical_slot_get_changes", PACKED, TEXTUAL, F::Changes { consumes: true, is_binary: false }),
    answered!("pg_logical_slot_peek_changes", PACKED, TEXTUAL, F::Changes { consumes: false, is_binary: false }),
    answered!("pg_logical_slot_get_binary_changes", PACKED, BINARY, F::Changes { consumes: true, is_binary: true }),
    answered!("pg_logical_slot_peek_binary_changes", PACKED, BINARY, F::Changes { consumes: false, is_binary: true }),
    answered!("pg_control_system", &[], SYSTEM, F::ControlSystem),
    answered!("pg_control_checkpoint", &[], CHECKPOINT_COLUMNS, F::ControlCheckpoint),
];

/// Whether the function of this name returns exactly one row. In PostgreSQL it then returns a record, and not a set.
pub fn returns_one_row(name: &str) -> bool {
    TABLE_FUNCTIONS.iter().any(|function| function.name == name) && !takes_variadic_array(name, PACKED.len())
}

/// Returns whether a set-returning function of this name takes `arguments` arguments, of which the last is a VARIADIC
/// array.
pub fn takes_variadic_array(name: &str, arguments: usize) -> bool {
    if name == PUBLICATION_TABLES {
        return arguments == 1;
    }
    arguments == PACKED.len() && TABLE_FUNCTIONS.iter().any(|function| function.name == name && function.args == PACKED)
}

impl TableFunction {
    /// Whether a call may change something.
    pub fn is_volatile(&self) -> bool {
        TABLE_FUNCTIONS
            .iter()
            .chain(super::index_advice::HYPOPG.table_functions)
            .any(|function| function.name == self.name)
    }

    pub(crate) fn is_variadic(&self) -> bool {
        self.args == READING && self.is_volatile() || self.args == [T::TEXT] && self.name == PUBLICATION_TABLES
    }
}

/// A slot, as `pg_replication_slots` and `pg_stat_replication_slots` show it.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct SlotEntry {
    pub name: String,
    pub plugin: &'static str,
    pub database: u32,
    pub is_temporary: bool,
    pub is_lost: bool,
    pub failover: bool,
    /// The session that is using the slot, possibly on another compute.
    pub process: Option<u32>,
    pub restart_lsn: u64,
    pub confirmed_lsn: u64,
    pub safe_bytes: u64,
    pub total_transactions: u64,
    pub total_bytes: u64,
}

/// A replication origin that `pg_replication_origin_create` has made. A position of 0 is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OriginEntry {
    /// `roident`
    pub id: u32,
    /// `roname`
    pub name: String,
    /// The position in the log of the other server up to which changes have been applied.
    pub remote_lsn: u64,
    /// The end of the local log just before the commit that stored `remote_lsn`.
    pub local_lsn: u64,
}

/// A replication connection, as `pg_stat_replication` shows it. A position of 0 is unknown.
#[derive(Clone, Copy, Debug, Default)]
pub struct SenderProgress {
    pub state: SenderState,
    /// The position below which all commits have been sent.
    pub sent_lsn: u64,
    /// The positions that the consumer has written, flushed and applied.
    pub reported_lsns: [u64; 3],
    /// The write, flush and apply lag: the time from sending a recent commit until the consumer reported each stage.
    pub lags_us: [Option<i64>; 3],
    /// The time of the consumer's last status report.
    pub reply_us: Option<i64>,
}

/// `pg_stat_replication.state`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SenderState {
    /// No stream is open.
    #[default]
    Startup,
    /// The stream has not reached the end of the change feed yet.
    Catchup,
    /// The stream has reached the end of the change feed at least once.
    Streaming,
}
