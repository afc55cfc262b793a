//! The writes of a disk cache: from the queues to the file in the order of the pages, with one write for adjacent slots.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_storage::PageNo;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use bytes::Bytes;
use parking_lot::MutexGuard;
use tokio::time::Instant;

use super::checks::Sealer;
use super::partition::{Entry, State};
use super::saved::SavedIndex;
use super::{DiskCache, PAGE_BYTES};
use crate::entry::Validity;

/// Time after a failed write for which the cache stays smaller than configured.
const GROW_AGAIN_AFTER: Duration = Duration::from_secs(600);
/// Pages written before their writeback is started: 512 KiB, like PostgreSQL's `bgwriter_flush_after`.
const WRITEBACK_PAGES: usize = 64;
/// The most pages that get their slots together (256 KiB).
const BATCH_PAGES: usize = 32;
/// A batch displaces at most this part (1/n) of a partition, which is less than its entries on probation.
const BATCH_SHARE: usize = 16;

/// The state of the writes. Its lock is held during each of them, because an adoption or a change of size must not overlap one.
#[derive(Default)]
pub(super) struct Writer {
    /// The index of the earlier compute, until it is adopted.
    pub earlier: Option<SavedIndex>,
    /// The partition and the page number at which the sweep over the queues goes on.
    partition: usize,
    next_page: u64,
    sealer: Sealer,
    buffer: Vec<u8>,
    /// Pages written since writeback was last started.
    dirty_pages: usize,
    /// Time of the last failed write, while the capacity is reduced.
    failed_at: Option<Instant>,
}

impl DiskCache {
    /// Writes some of the queued pages; false if there are none.
    pub fn write_next(&self, now: Instant) -> bool {
        let mut writer = self.writer.lock();
        if writer.failed_at.take_if(|failed_at| now >= *failed_at + GROW_AGAIN_AFTER).is_some() {
            self.resize(&mut writer, self.config.capacity_bytes / PAGE_BYTES);
        }
        let has_pages = self.queued_pages.load(Ordering::Relaxed) > 0;
        if has_pages {
            let written = self.write_batch(&mut writer);
            self.count_used_slots();
            if written.is_err() {
                writer.failed_at = Some(now);
                // Sorts and large transactions may need the same disk, and for them a full disk is an error.
                self.resize(&mut writer, self.used_slots.load(Ordering::Relaxed) * 3 / 4);
                self.check("write", written);
            }
        } else if writer.dirty_pages >= WRITEBACK_PAGES {
            // Only when the queue is empty: a busy device can block this call, and a full queue drops pages.
            writer.dirty_pages = 0;
            self.file.start_writeback();
        }
        // The writer returns at once while its queue has pages, so a waiting adoption must get the lock first.
        MutexGuard::unlock_fair(writer);
        has_pages
    }

    /// Writes the next pages of the sweep, or moves the sweep to the next partition. The pages leave the queue even after a failure.
    fn write_batch(&self, writer: &mut Writer) -> io::Result<()> {
        let number = writer.partition;
        let mut partition = self.partitions[number].lock();
        let batch_pages = (partition.capacity as usize / BATCH_SHARE).clamp(1, BATCH_PAGES);
        let queued = partition.unwritten.range(PageNo(writer.next_page)..).take(batch_pages);
        let batch: Vec<_> = queued.map(|(page, (validity, bytes))| (*page, *validity, bytes.clone())).collect();
        let Some((last, ..)) = batch.last() else {
            writer.partition = (number + 1) % self.partitions.len();
            writer.next_page = 0;
            return Ok(());
        };
        writer.next_page = last.0 + 1;
        let used_positions = partition.entries.positions();
        let positions = if partition.capacity > 0 { partition.assign_slots(&batch) } else { Vec::new() };
        let new_positions = partition.entries.positions() - used_positions;
        drop(partition);

        let mut placed: Vec<_> = positions.into_iter().zip(&batch).collect();
        placed.sort_unstable_by_key(|(position, _)| *position);
        let slot = |position| self.layout.slot(number, position);
        let mut runs = placed.chunk_by(|(one, _), (next, _)| slot(*one) + 1 == slot(*next));
        let written = self.file.grow(u64::from(new_positions) * PAGE_BYTES);
        let written = written.and_then(|()| runs.try_for_each(|run| self.write_run(writer, run)));

        let mut partition = self.partitions[number].lock();
        for (page, validity, _) in &batch {
            // The version may have been extended or replaced meanwhile.
            let queued = partition.unwritten[page].0;
            if queued.page_lsn == validity.page_lsn {
                partition.entries.peek(page).map(|entry| entry.validity.merge(queued));
                partition.unwritten.remove(page);
                self.queued_pages.fetch_sub(1, Ordering::Relaxed);
            }
        }
        written
    }

    /// Writes pages to adjacent slots of the sweep's partition.
    fn write_run(&self, writer: &mut Writer, run: &[(u32, &(PageNo, Validity, Bytes))]) -> io::Result<()> {
        writer.buffer.clear();
        let mut checks = Vec::with_capacity(run.len());
        for (_, (_, _, bytes)) in run {
            writer.buffer.extend_from_slice(bytes);
            let slot = writer.buffer.last_chunk_mut::<PAGE_SIZE_BYTES>().expect("a page has been added");
            checks.push(writer.sealer.seal(self.keys.as_ref(), slot));
        }
        self.file.write(self.layout.slot(writer.partition, run[0].0) * PAGE_BYTES, &writer.buffer)?;
        writer.dirty_pages += run.len();
        self.writes.fetch_add(run.len() as u64, Ordering::Relaxed);
        let mut partition = self.partitions[writer.partition].lock();
        for ((position, (page, validity, _)), (check, tag)) in run.iter().zip(checks) {
            partition.set_tag(*position, tag);
            let entered = partition.entries.insert(*page, Entry { validity: *validity, check, state: State::Written });
            assert_eq!(entered, *position, "only the writer moves page {page}");
        }
        Ok(())
    }

    /// Changes the number of slots, drops the entries beyond it, and frees the space behind the last entry.
    pub(super) fn resize(&self, _: &mut Writer, slots: u64) {
        let mut end_slot = 0;
        for (number, partition) in self.partitions.iter().enumerate() {
            let capacity = self.layout.positions_below(number, slots);
            let mut partition = partition.lock();
            partition.capacity = capacity;
            partition.entries.retain(|position, _, entry| position < capacity && entry.state != State::Empty);
            let last = partition.entries.positions().checked_sub(1);
            end_slot = end_slot.max(last.map_or(0, |last| self.layout.slot(number, last) + 1));
        }
        self.capacity_slots.store(slots, Ordering::Relaxed);
        self.count_used_slots();
        self.check("resize", self.file.truncate(end_slot * PAGE_BYTES));
    }

    fn count_used_slots(&self) {
        let mut used_slots = 0;
        let mut is_full = false;
        for partition in &self.partitions {
            let partition = partition.lock();
            used_slots += partition.entries.count() as u64;
            is_full |= partition.is_full();
        }
        self.used_slots.store(used_slots, Ordering::Relaxed);
        self.has_full_partition.store(is_full, Ordering::Relaxed);
    }
}
