//! `pg_logical_emit_message`: messages to the consumers of the change feed.

use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::NewChange;
use alluvium_catalog::changes::{MessageSizes, encode_message};
use alluvium_session::{Effect, SessionContext};
use alluvium_types::Datum;

/// A message may be as large as the maximum value size divided by this number. Any role can emit a message, and JSON
/// may make it six times as long. A consumer cannot get past a message that it fails to decode.
const VALUE_SHARE: usize = 8;

/// Emits a logical decoding message, and returns its LSN. A transactional message has no LSN before its commit, so a
/// lower LSN is returned.
#[expect(clippy::disallowed_methods, reason = "it passes as `Effect::Message`")]
pub(crate) fn emit_message(
    context: &SessionContext,
    is_transactional: bool,
    prefix: &Datum,
    content: &Datum,
) -> Result<Datum> {
    let store = &context.server.store;
    if store.is_standby() {
        let message = "cannot execute pg_logical_emit_message() during recovery";
        return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
    }
    let content = match content {
        Datum::Bytea(bytes) => &bytes[..],
        text => text.as_str().unwrap_or_default().as_bytes(),
    };
    let prefix = prefix.as_str().unwrap_or_default();
    let limit_bytes = alluvium_base::memory::max_value_bytes() / VALUE_SHARE;
    if prefix.len() + content.len() > limit_bytes {
        let message = format!("logical decoding message exceeds the limit of {limit_bytes} bytes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let _reserved = alluvium_base::memory::reserve(2 * content.len())?;
    let bytes = encode_message(prefix, content);
    let message_bytes = MessageSizes::of_message(&bytes);
    let change = NewChange { database: context.database, xid: 0, descriptions: &[], bytes: &bytes, message_bytes };
    if !is_transactional {
        context.interrupt.await_budget(Need::Log)?;
        context.before_effect(Effect::Message)?;
        // After a failover, an undurable position would belong to another change.
        let position = store.change_feed().append(change)?;
        return store.block_until_durable(position).map(|()| Datum::PgLsn(position.0));
    }
    let xid = context.assign_transaction_number()? as u32;
    let transaction = context.transaction().ok_or_else(|| SqlError::internal("a message has no transaction"))?;
    context.note_work(true, false);
    transaction.capture(NewChange { xid, ..change })?;
    Ok(Datum::PgLsn(store.visible_lsn().0))
}
