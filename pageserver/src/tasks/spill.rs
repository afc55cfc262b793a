//! Spilling buffers to local disk while the object store refuses writes.

use std::sync::Arc;
use std::time::Duration;

use super::after_failure;
use super::write_buffer::write_buffer;
use crate::commit_times::StoredTimes;
use crate::compaction::JobError;
use crate::ingest::buffer::RecordBuffer;
use crate::ingest::spill::{Room, Spill};
use crate::shard::Shard;

/// The time limit for reading the versions of hot pages from before a buffer. Most are available locally, and the
/// others may be unreachable.
const IMAGES_TIME: Duration = Duration::from_secs(2);
/// The interval between checks for free spill space, which other shards may release too.
const ROOM_CHECK: Duration = Duration::from_secs(1);
/// The factor on the retry pause after a failure of the local disk, which is likely to stay full for a while.
const DISK_PAUSES: u32 = 10;

/// Spills the oldest in-memory buffers when the object store is failing and there are too many. Later buffers are
/// spilled too until all are in the object store, because they cannot be flushed before the older buffers.
pub(crate) async fn spill(shard: Arc<Shard>) {
    let Some(spill) = &shard.spill else { return };
    let mut changes = shard.watch_changes();
    while !shard.stopping() && !shard.is_lost() {
        changes.borrow_and_update();
        let Some(buffer) = due(&shard) else {
            tokio::select! {
                () = shard.spill_due.notified() => {}
                _ = changes.changed() => {}
                () = shard.stopped() => {}
            }
            continue;
        };
        // What is written is shorter: of what a record is charged with, an entry has less.
        let Some(room) = spill.space.reserve(buffer.bytes() as u64) else {
            shard.note_full_spill();
            tokio::select! {
                () = shard.pause(ROOM_CHECK) => {}
                _ = changes.changed() => {}
            }
            continue;
        };
        match set_aside(&shard, spill, &buffer, room).await {
            Ok(()) => {}
            Err(JobError::Stopped) => return,
            Err(error) => {
                after_failure(&shard, "spill", &error).await;
                shard.pause(shard.config.retry_pause * DISK_PAUSES).await;
            }
        }
    }
}

/// Returns the buffer that should be spilled now.
fn due(shard: &Shard) -> Option<Arc<RecordBuffer>> {
    let view = shard.view();
    let goes_on = shard.store_fails() || !view.spilled().is_empty();
    let is_due = goes_on && view.frozen_bytes() > shard.buffers.limits().frozen_bytes / 2;
    view.oldest_frozen().filter(|_| is_due).cloned()
}

async fn set_aside(shard: &Shard, spill: &Spill, buffer: &RecordBuffer, room: Room) -> Result<(), JobError> {
    let next_name = || shard.next_name();
    let stopped = || shard.stopping() || shard.is_lost();
    let context = shard.job_context(&spill.reader, &spill.store, &next_name, &stopped);
    let layers = write_buffer(shard, &context, buffer, Some(IMAGES_TIME), None).await?;
    let times = StoredTimes::write(&context, buffer.commits(), shard.config.recent_commits).await;
    let times = times.inspect_err(|_| spill.remove(&layers))?;
    shard.show_spilled(spill.spilled(buffer, layers, times, room));
    Ok(())
}
