//! `pg_control_system` and `pg_control_checkpoint`, from which consumers read the identity and the timeline. Fields that have no
//! counterpart are NULL.

use alluvium_base::error::Result;
use alluvium_session::SessionContext;
use alluvium_types::functions::system::replication::CHECKPOINT_COLUMNS;
use alluvium_types::{Datum, Row};

use super::server::slots_of;

/// `pg_control_version` and `catalog_version_no` of PostgreSQL 18.
const VERSIONS: (i32, i32) = (1800, 202_506_291);

pub(super) fn control_system(context: &SessionContext) -> Result<Row> {
    let identifier = Datum::Int8(slots_of(&context.server)?.system_identifier()?);
    Ok(vec![
        Datum::Int4(VERSIONS.0),
        Datum::Int4(VERSIONS.1),
        identifier,
        Datum::Timestamptz(context.server.started_us),
    ])
}

/// Returns the row of `pg_control_checkpoint`. There is no crash recovery, so the durable LSN stands for the
/// checkpoint.
pub(super) fn control_checkpoint(context: &SessionContext) -> Result<Row> {
    let timeline = slots_of(&context.server)?.config().timeline.number;
    let durable = context.server.store.durable_lsn();
    let values = CHECKPOINT_COLUMNS.iter().map(|(name, _)| match *name {
        "checkpoint_lsn" | "redo_lsn" => Datum::PgLsn(durable.0),
        "timeline_id" | "prev_timeline_id" => Datum::Int4(timeline.cast_signed()),
        "full_page_writes" => Datum::Bool(false),
        "checkpoint_time" => Datum::Timestamptz((context.server.clock)()),
        _ => Datum::Null,
    });
    Ok(values.collect())
}
