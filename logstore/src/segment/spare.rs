//! Preallocation of the next segment: zero-filling is slow, and detects a full disk before anything is acknowledged.
//!
//! It is durable, and so is its name, before it is written to: a change of segments needs no sync of the directory.
//! A segment without a record of its own is one that was never begun.
//!
//! The files of removed segments are kept, as many as the last minute has needed, and are *recycled* as later segments without any
//! write. A log that is trimmed in bursts therefore writes no zeros. `leftovers.rs` explains why the old contents do no harm. Encryption is not affected, because
//! its nonces do not depend on the file or the offset.
//!
//! The same thread frees the space of removed segments, which can take as long.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::leftovers::end_of_records;
use super::{SEGMENT_ALIGNMENT_BYTES, StoreError, end_marks, file_name};
use crate::disk::{Disk, DiskFile};

/// Name of the file while it is made.
const SPARE_NAME: &str = "spare";
/// The beginning of the name of a file that waits to be recycled.
const KEPT_PREFIX: &str = "spare-";
/// The number of files that may wait to be recycled in a quiet log, and in the busiest one.
const MIN_KEPT_FILES: usize = 2;
const MAX_KEPT_FILES: usize = 16;
/// The period over which the need for segments is counted.
const NEED_PERIOD: Duration = Duration::from_secs(60);

/// Returns whether a file belongs to the preallocator. Such a file is not part of the log.
pub(super) fn is_spare_name(name: &str) -> bool {
    name == SPARE_NAME || name.starts_with(KEPT_PREFIX)
}

/// The file of a removed segment that waits to be recycled.
struct Kept {
    name: String,
    /// The handle that the segment's remaining readers share.
    file: Arc<dyn DiskFile>,
}

impl Kept {
    /// Returns whether the file may be overwritten as the segment `next`.
    fn suits(&self, next: Next) -> bool {
        // A file that cannot be read is not worth keeping, but it is no reason to stop the node.
        Arc::strong_count(&self.file) == 1
            && !self.file.has_other_names()
            && self.file.length_bytes().is_ok_and(|length_bytes| length_bytes == next.length_bytes)
            && matches!(end_of_records(&*self.file, next.sequence, 0..next.length_bytes), Ok(None))
    }
}

/// A segment file that is being preallocated, or is about to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Next {
    sequence: u64,
    length_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// No file is being preallocated.
    Absent,
    Wanted(Next),
    Making,
    Ready(Next),
}

struct Shared {
    state: State,
    /// [`Spare::serve`] has ended, apart from a file that may still be under way.
    closed: bool,
    /// A disk error other than lack of space. It is not retried, because a retry might only appear to succeed.
    failed: Option<String>,
    /// Whether the last attempt failed for lack of space. An exceeded quota cannot be detected in any other way.
    was_refused: bool,
    /// The files that wait to be recycled, oldest first.
    kept: VecDeque<Kept>,
    /// Removed segments whose space is not free yet, oldest first. No file is made while there are any, so the log's size bounds them.
    retired: Vec<Arc<dyn DiskFile>>,
    /// The space of segments taken from `retired` is being freed.
    is_releasing: bool,
    /// The numbers of files that [`Spare::serve`] has prepared in this period and in the one before.
    needed_files: [usize; 2],
}

impl Shared {
    /// Returns the number of files that may wait to be recycled.
    fn kept_limit(&self) -> usize {
        self.needed_files[0].max(self.needed_files[1]).clamp(MIN_KEPT_FILES, MAX_KEPT_FILES)
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The preallocator of segment files. It holds at most one prepared file.
pub struct Spare {
    disk: Arc<dyn Disk>,
    /// The length of the log's first segment. Each further segment is twice as long, up to `length_bytes`.
    first_bytes: u64,
    length_bytes: u64,
    /// Whether the files of removed segments are recycled.
    recycles: bool,
    shared: Mutex<Shared>,
    changed: Condvar,
}

impl Spare {
    /// Creates a preallocator for files of `length_bytes`, or longer files if a write needs them. With `background`, a
    /// thread must run [`Spare::serve`]. Otherwise the writer creates the files itself.
    pub fn new(disk: Arc<dyn Disk>, length_bytes: u64, background: bool) -> Arc<Spare> {
        Spare::growing(disk, length_bytes, length_bytes, background, true)
    }

    /// Creates a preallocator like [`Spare::new`], but the log's first segment has only `first_bytes`, and each further segment is
    /// twice as long until `length_bytes` is reached. A log that stays small then costs little time and space.
    ///
    /// `recycles` must be false if users can choose the stored bytes. A write that is torn inside a record's header leaves old bytes
    /// in the rest of the record, and a user could have stored a value that completes it with valid checksums.
    pub fn growing(
        disk: Arc<dyn Disk>,
        first_bytes: u64,
        length_bytes: u64,
        background: bool,
        recycles: bool,
    ) -> Arc<Spare> {
        let shared = Mutex::new(Shared {
            state: State::Absent,
            closed: !background,
            failed: None,
            was_refused: false,
            kept: VecDeque::new(),
            retired: Vec::new(),
            is_releasing: false,
            needed_files: [0; 2],
        });
        Arc::new(Spare { disk, first_bytes, length_bytes, recycles, shared, changed: Condvar::new() })
    }

    /// Chooses the length of the segment `sequence`, which must have room for `needed_bytes`.
    fn plan(&self, sequence: u64, needed_bytes: u64) -> Next {
        let least_bytes = end_marks::length_with_room(needed_bytes);
        let grown_bytes = self.first_bytes.saturating_mul(1 << sequence.saturating_sub(1).min(63));
        // The need grows with each append of a group. Rounding it up avoids making the file again for each of them.
        let usual_bytes = grown_bytes.max(least_bytes.next_power_of_two()).min(self.length_bytes);
        Next { sequence, length_bytes: usual_bytes.max(least_bytes).next_multiple_of(SEGMENT_ALIGNMENT_BYTES) }
    }

    /// Prepares the file of a segment, by recycling `kept` if possible.
    fn make(&self, next: Next, kept: Option<Kept>) -> io::Result<()> {
        if let Some(kept) = kept {
            if kept.suits(next) {
                // The new name is durable before the first write. So a crash never brings the old segment back with other contents.
                self.disk.rename(&kept.name, &file_name(next.sequence))?;
                return self.disk.sync_directory();
            }
            // Usually a slow subscriber is still reading the old segment, or an oversized segment is needed.
            self.discard(kept)?;
        }
        let file = self.disk.create(SPARE_NAME, next.length_bytes)?;
        // The space of a file that is given up must count as free again.
        file.sync().inspect_err(|error| {
            if is_full(error) {
                let _ = self.disk.remove(SPARE_NAME);
            }
        })?;
        self.disk.rename(SPARE_NAME, &file_name(next.sequence))?;
        self.disk.sync_directory()
    }

    /// Frees the space of a file that will not be recycled.
    fn discard(&self, kept: Kept) -> io::Result<()> {
        self.disk.remove(&kept.name)?;
        self.release(vec![kept.file])
    }

    fn release(&self, files: Vec<Arc<dyn DiskFile>>) -> io::Result<()> {
        // A segment that came back after a crash, cut short, would count as damaged.
        self.disk.sync_directory()?;
        // One that is still being read is freed by its last reader.
        files.into_iter().filter(|file| Arc::strong_count(file) == 1).for_each(|file| file.release());
        Ok(())
    }

    /// Takes the file of a segment that has left the log. The file is kept for recycling, unless enough files are kept, its length is
    /// unusual, or the disk is short of space.
    pub(super) fn recycle_or_remove(&self, sequence: u64, file: Arc<dyn DiskFile>) -> io::Result<()> {
        let mut shared = self.shared.lock();
        let has_space = !shared.was_refused && self.disk.free_bytes().is_none_or(|free| free >= self.length_bytes);
        if self.recycles
            && has_space
            && shared.kept.len() < shared.kept_limit()
            && file.length_bytes()? == self.length_bytes
        {
            let name = format!("{KEPT_PREFIX}{sequence:016x}");
            match self.disk.rename(&file_name(sequence), &name) {
                // A quota leaves no room for the new name.
                Err(error) if is_full(&error) => {}
                renamed => return renamed.map(|()| shared.kept.push_back(Kept { name, file })),
            }
        }
        drop(shared);
        // While the file is open, removing it frees no blocks and is quick.
        self.disk.remove(&file_name(sequence))?;
        self.retire(file);
        Ok(())
    }

    /// Takes the file of a removed segment, to free its space in the background.
    fn retire(&self, file: Arc<dyn DiskFile>) {
        let mut shared = self.shared.lock();
        if !shared.closed {
            shared.retired.push(file);
            self.changed.notify_all();
        }
    }

    /// Begins the next period of counting, and retires the kept files that the last two periods have not needed.
    fn begin_period(&self, shared: &mut Shared) {
        shared.needed_files = [0, shared.needed_files[0]];
        while shared.kept.len() > shared.kept_limit()
            && let Some(kept) = shared.kept.pop_back()
        {
            match self.disk.remove(&kept.name) {
                Ok(()) => shared.retired.push(kept.file),
                Err(error) if is_full(&error) => {}
                Err(error) => shared.failed = Some(error.to_string()),
            }
        }
    }

    /// Makes files when they are asked for and frees retired ones, until [`Spare::close`].
    #[expect(clippy::disallowed_methods, reason = "only a node with real threads runs this")]
    pub fn serve(&self) {
        let mut period_end = Instant::now() + NEED_PERIOD;
        let mut shared = self.shared.lock();
        while !shared.closed {
            if Instant::now() >= period_end {
                period_end = Instant::now() + NEED_PERIOD;
                self.begin_period(&mut shared);
            }
            if !shared.retired.is_empty() {
                let files = std::mem::take(&mut shared.retired);
                shared.is_releasing = true;
                let released = MutexGuard::unlocked(&mut shared, || self.release(files));
                shared.is_releasing = false;
                if let Some(error) = released.err().filter(|error| !is_full(error)) {
                    shared.failed = Some(error.to_string());
                }
                self.changed.notify_all();
                continue;
            }
            let State::Wanted(next) = shared.state else {
                self.changed.wait_until(&mut shared, period_end);
                continue;
            };
            shared.state = State::Making;
            shared.needed_files[0] += 1;
            let kept = shared.kept.pop_front();
            drop(shared);
            let made = self.make(next, kept);
            shared = self.shared.lock();
            shared.state = if made.is_ok() { State::Ready(next) } else { State::Absent };
            shared.was_refused = made.as_ref().is_err_and(is_full);
            // A full disk is met again, and reported, by the write that needs the room.
            if let Some(error) = made.err().filter(|error| !is_full(error)) {
                shared.failed = Some(error.to_string());
            }
            self.changed.notify_all();
        }
    }

    /// Asks for the file of this segment to be made in the background.
    pub(super) fn request(&self, sequence: u64) {
        let mut shared = self.shared.lock();
        if !shared.closed && shared.failed.is_none() && shared.state == State::Absent {
            shared.state = State::Wanted(self.plan(sequence, 0));
            self.changed.notify_all();
        }
    }

    /// Returns whether the disk has no space for the next segment file, or almost none in addition to it. The files that wait to be
    /// recycled are given up before the disk counts as full.
    pub(super) fn disk_is_full(&self) -> bool {
        let mut shared = self.shared.lock();
        while self.lacks_space(&shared)
            && let Some(kept) = shared.kept.pop_back()
        {
            if let Some(error) = self.discard(kept).err().filter(|error| !is_full(error)) {
                shared.failed = Some(error.to_string());
            }
        }
        self.lacks_space(&shared)
    }

    fn lacks_space(&self, shared: &Shared) -> bool {
        let needs_file = shared.state == State::Absent && shared.kept.is_empty();
        let needed_bytes = if needs_file { self.length_bytes } else { self.length_bytes / 64 };
        shared.was_refused || self.disk.free_bytes().is_some_and(|free| free < needed_bytes)
    }

    /// Ends [`Spare::serve`]. From now on the writer makes the file itself.
    pub fn close(&self) {
        let mut shared = self.shared.lock();
        shared.closed = true;
        shared.retired.clear();
        if matches!(shared.state, State::Wanted(_)) {
            shared.state = State::Absent;
        }
        self.changed.notify_all();
    }

    fn check(&self, shared: &Shared) -> Result<(), StoreError> {
        let Some(reason) = &shared.failed else { return Ok(()) };
        Err(StoreError::io(&*self.disk, "preparing a segment")(io::Error::other(reason.clone())))
    }

    /// Ensures that the file of segment `sequence` exists with room for `needed_bytes`, and returns its length. Creates
    /// the file now, unless that is already in progress.
    pub(super) fn ensure(&self, sequence: u64, needed_bytes: u64) -> Result<u64, StoreError> {
        let mut shared = self.shared.lock();
        // Also after the end: two threads that fill one file with zeros would destroy what the first of them to be done writes.
        while matches!(shared.state, State::Wanted(_) | State::Making) {
            self.changed.wait(&mut shared);
        }
        self.check(&shared)?;
        if let State::Ready(ready) = shared.state
            && ready.sequence == sequence
            && end_marks::room(ready.length_bytes) >= needed_bytes
        {
            return Ok(ready.length_bytes);
        }
        // The new file may need their space.
        while shared.is_releasing || !shared.retired.is_empty() {
            self.changed.wait(&mut shared);
        }
        self.check(&shared)?;
        let next = self.plan(sequence, needed_bytes);
        // One that is too short stays until the longer one takes its name.
        let mut made = self.make(next, shared.kept.pop_front());
        // The disk is full, but another kept file can be recycled or can make room.
        while made.as_ref().is_err_and(is_full) && !shared.kept.is_empty() {
            made = self.make(next, shared.kept.pop_front());
        }
        made.map_err(|source| match is_full(&source) {
            true => StoreError::NoSpace { location: self.disk.location(), source },
            false => StoreError::io(&*self.disk, "preparing a segment")(source),
        })?;
        shared.state = State::Ready(next);
        shared.was_refused = false;
        Ok(next.length_bytes)
    }

    /// Hands the prepared file over to the caller, and returns its length.
    pub(super) fn take(&self, sequence: u64, needed_bytes: u64) -> Result<u64, StoreError> {
        let length_bytes = self.ensure(sequence, needed_bytes)?;
        self.shared.lock().state = State::Absent;
        Ok(length_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::local::LocalDisk;

    #[test]
    fn no_file_is_kept_without_recycling() {
        for recycles in [false, true] {
            let disk = Arc::new(crate::disk::simulated::SimulatedDisk::new());
            let file = disk.create(&file_name(1), 16 << 10).unwrap();
            Spare::growing(disk.clone(), 16 << 10, 16 << 10, false, recycles).recycle_or_remove(1, file).unwrap();
            assert_eq!(disk.list().unwrap().len(), usize::from(recycles));
        }
    }

    #[test]
    fn as_many_files_are_kept_as_were_needed_lately() {
        const LENGTH: u64 = 16 << 10;
        for (needed_files, kept_files) in [(0, MIN_KEPT_FILES), (5, 5), (100, MAX_KEPT_FILES)] {
            let disk = Arc::new(crate::disk::simulated::SimulatedDisk::new());
            let spare = Spare::new(disk.clone(), LENGTH, false);
            spare.shared.lock().needed_files[0] = needed_files;
            for sequence in 1..=20 {
                spare.recycle_or_remove(sequence, disk.create(&file_name(sequence), LENGTH).unwrap()).unwrap();
            }
            for expected in [kept_files, kept_files, MIN_KEPT_FILES] {
                assert_eq!(disk.list().unwrap().len(), expected, "after {needed_files} were needed");
                spare.begin_period(&mut spare.shared.lock());
            }
        }
    }

    #[test]
    fn kept_files_are_released_when_the_disk_fills() {
        const LENGTH: u64 = 64 << 10;
        let on_full_disk = || {
            let disk = Arc::new(crate::disk::simulated::SimulatedDisk::new());
            let spare = Spare::new(disk.clone(), LENGTH, false);
            for sequence in [1, 2] {
                spare.recycle_or_remove(sequence, disk.create(&file_name(sequence), LENGTH).unwrap()).unwrap();
            }
            disk.set_capacity_bytes(Some(2 * LENGTH));
            assert_eq!(disk.free_bytes(), Some(0));
            spare
        };
        assert!(!on_full_disk().disk_is_full());
        on_full_disk().ensure(3, LENGTH).expect("an oversized segment takes the space of both files");
    }

    #[test]
    fn segments_double_up_to_the_usual_length_and_hold_what_is_needed() {
        let spare =
            Spare::growing(Arc::new(crate::disk::simulated::SimulatedDisk::new()), 1 << 20, 48 << 20, false, true);
        let mebibytes = |sequence, needed_bytes| spare.plan(sequence, needed_bytes).length_bytes >> 20;
        assert_eq!([1, 2, 6, 7, u64::MAX].map(|sequence| mebibytes(sequence, 0)), [1, 2, 32, 48, 48]);
        assert_eq!([5 << 20, 6 << 20, 40 << 20, 60 << 20].map(|bytes| mebibytes(2, bytes)), [8, 8, 48, 61]);
    }

    #[test]
    fn retired_segments_are_freed_before_a_new_one_is_made_unless_they_are_read() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let disk: Arc<dyn Disk> = Arc::new(LocalDisk::open(directory.path()).expect("opens"));
        let spare = Spare::new(disk.clone(), 64 << 10, true);
        let [(unread, observer), (read, _)] = ["unread", "read"].map(|name| {
            let files = (disk.create(name, 4096).expect("there is room"), disk.open(name).expect("it is there"));
            disk.remove(name).expect("it is there");
            files
        });
        spare.retire(unread);
        spare.retire(read.clone());
        let lengths = || [&observer, &read].map(|file| file.length_bytes().expect("it is open"));
        assert_eq!(lengths(), [4096, 4096], "the writer's thread frees nothing");
        let after = std::thread::scope(|scope| {
            scope.spawn(|| spare.serve());
            let after = spare.ensure(1, 0).map(|_| lengths());
            spare.close();
            after
        });
        assert_eq!(after.expect("there is room"), [0, 4096]);
    }
}
