//! The log follower: replays the log on a read replica.
//!
//! ```text
//!   log ──chunks──► batches ──► pages in memory: redone · others: noted as changed ──► new snapshot
//! ```
//!
//! A replica begins with an empty cache at the end of what page servers have read, and reads pages as of an LSN as the
//! primary does. Whole batches are applied, and the end of the last one that has come becomes the newest snapshot. A page's
//! last change is noted before it can be read, so that a page that was fetched as of an earlier LSN never passes for current.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_storage::batch::{Batch, BatchDecoder};
use alluvium_storage::{BranchId, Lsn};
use futures::StreamExt;

use crate::engine::Engine;
use crate::standby::Standby;

/// The pause between two attempts to read the log.
const RETRY: Duration = Duration::from_millis(100);
/// The lag above which a standby stops writing new pages to its disk cache, because more lag would delay a failover.
const KEEPS_NEW_PAGES_WITHIN: Duration = Duration::from_millis(300);
/// The number of log batches that a replica applies before it makes them visible together. A larger number would save
/// page copies but delay readers.
const BATCHES_AT_A_TIME: usize = 64;

/// Replays the log from `from`, which must be the end of a batch, until this replica cannot continue. Returns the
/// reason.
pub(crate) async fn follow(engine: Arc<Engine>, log: Arc<dyn LogClient>, branch: BranchId, from: Lsn) -> SqlError {
    let mut decoder = BatchDecoder::new(from);
    let standby = engine.standby.as_ref().expect("only a replica follows");
    standby.note_read(from);
    let mut is_awaited = standby.current_reads.is_in_use.subscribe();
    loop {
        // A prompt stream costs a message for each group of commits, so it is used only while current reads wait for it.
        let is_prompt = *is_awaited.borrow_and_update();
        let resume_lsn = decoder.resume_lsn();
        let subscribed =
            if is_prompt { log.subscribe_promptly(branch, resume_lsn) } else { log.subscribe(branch, resume_lsn) };
        match subscribed.await {
            Ok(chunks) => {
                let mut chunks = std::pin::pin!(chunks.take_until(is_awaited.changed()));
                // What was fed of an unfinished batch comes again.
                decoder = BatchDecoder::new(resume_lsn);
                while let Some(chunk) = chunks.next().await {
                    let chunk = match chunk {
                        Ok(chunk) => chunk,
                        Err(error) => match ended(&error) {
                            Some(reason) => return reason,
                            None => break,
                        },
                    };
                    if let Err(error) = decoder.feed(chunk.start_lsn, chunk.epoch, chunk.bytes) {
                        return damaged(&error);
                    }
                    if let Err(reason) = apply_ready(&engine, &mut decoder) {
                        return reason;
                    }
                    standby.note_read(decoder.fed_lsn());
                }
            }
            Err(error) => {
                if let Some(reason) = ended(&error) {
                    return reason;
                }
            }
        }
        if is_prompt == *is_awaited.borrow() {
            tokio::time::sleep(RETRY).await;
        }
    }
}

fn apply_ready(engine: &Engine, decoder: &mut BatchDecoder) -> Result<(), SqlError> {
    loop {
        let batches: Vec<Batch> = std::iter::from_fn(|| decoder.next_batch()).take(BATCHES_AT_A_TIME).collect();
        let Some(last) = batches.last() else { return Ok(()) };
        for batch in &batches {
            engine.sequencer.redo_batch(batch)?;
        }
        if let Some(standby) = &engine.standby {
            standby.last_commit_us.fetch_max(last.commit_time_us, Ordering::AcqRel);
        }
        let changed = batches.iter().rfind(|batch| batch.changes_catalog).map(|batch| batch.end_lsn);
        let schema = batches.iter().rfind(|batch| batch.changes_schema).map(|batch| batch.end_lsn);
        let publish = || engine.sequencer.publish(last.end_lsn, changed, schema);
        match (&engine.standby, schema) {
            (Some(standby), Some(_)) => standby.catalog_latch.change(publish),
            _ => publish(),
        }
        let keeps_up = |standby: &Standby| standby.lag.age() < KEEPS_NEW_PAGES_WITHIN;
        if engine.config.tiers.is_standby && engine.standby.as_ref().is_some_and(keeps_up) {
            batches.iter().for_each(|batch| engine.cache.keep_new_pages(batch));
        }
    }
}

/// Returns the reason why a log error stops the replica, or `None` if the error may be transient.
fn ended(error: &LogError) -> Option<SqlError> {
    match error {
        LogError::Unavailable { .. } | LogError::NotLeader { .. } | LogError::NoSpace { .. } => {
            tracing::warn!(%error, "this replica is waiting for the log service");
            None
        }
        LogError::Trimmed { .. } => {
            let message = "this replica is too far behind: the WAL that it needs has been trimmed (removed)";
            Some(SqlError::new(SqlState::ADMIN_SHUTDOWN, message).with_detail(error.to_string()))
        }
        other => Some(SqlError::new(SqlState::ADMIN_SHUTDOWN, format!("this replica cannot read the WAL: {other}"))),
    }
}

fn damaged(error: &dyn std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("this replica cannot continue WAL replay: {error}"))
}
