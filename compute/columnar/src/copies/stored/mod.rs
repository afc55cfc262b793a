//! Copies of tables in the object store, so that after a start or a failover, and on a new replica, queries need not wait until the rows
//! have been read again.
//!
//! ```text
//!   branches/<branch>/columns/manifest           names each table's newest state; changes by compare-and-swap
//!   branches/<branch>/columns/<writer>-<number>  a state: names segments, and has what changed since they were read · or a segment
//! ```
//!
//! A state shows the table as of one LSN and lists its leaves at that LSN, unless they are many. A compute that loads it reads from the log which pages have
//! changed since, and then the rows of those leaves. One compute stores a table at a time: another takes over when the state is
//! [`ABANDONED_BYTES`] behind the log. Objects that are missing or damaged cost time only, as the rows can be read again.

mod format;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::handoff::Supervisor;
use alluvium_base::store::Leaf;
use alluvium_objects::stored_columns::{MANIFEST, discarded, is_damaged};
use alluvium_objects::{ObjectStore, SwapError, Versioned};
use alluvium_storage::object::ObjectError;
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use format::{FormatError, Reader, Writer};
pub(crate) use format::{decode_column, encode_column, unshared};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::columns::id::{ColumnId, ColumnType};
use crate::copies::copy::TableCopy;
use crate::copies::layout::Layout;
use crate::copies::segment::Segment;
use crate::execution::pool::Pool;

/// The lag behind the log at which a stored copy is written again. The log retains several times as much.
pub(crate) const STORE_EVERY_BYTES: u64 = 64 << 20;
/// The lag behind the log at which another compute's stored copy counts as no longer maintained.
const ABANDONED_BYTES: u64 = 3 * STORE_EVERY_BYTES;
/// The number of objects that are written or read concurrently.
const TOGETHER: usize = 4;
/// The number of recent writers that may still be active. Their unreferenced objects are not deleted.
const LIVE_WRITERS: u64 = 4;
/// The timeout for loading one object. After it, the row engine answers the query, and the copy is rebuilt from the
/// rows.
const LOADED_WITHIN: Duration = Duration::from_secs(30);
/// The maximum number of attempts to change the manifest while other computes change it too.
const SWAPS: usize = 5;

/// The columnar copies in the object store. They spare queries the wait for a rebuild after a start or a failover, and
/// on a new replica.
pub(crate) struct StoredCopies {
    objects: ObjectStore,
    prefix: String,
    /// The limit on the total size of the copies once loaded. Beyond it, the oldest copies are removed.
    limit_bytes: usize,
    /// The random number from which this writer numbers its objects. Writer numbers repeat after the loss of a
    /// manifest. A repeated object name would replace one table's segment with another's, under a valid checksum.
    base_number: u64,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    manifest: Manifest,
    /// The state for generating unique object names: this process's writer number and the next sequence number.
    names: Option<(u64, u64)>,
    /// The names of the stored copies that could not be loaded.
    unusable: HashSet<String>,
}

impl Known {
    /// Returns the manifest entry of a table, if its stored copy may be loaded.
    fn usable(&self, tree: TreeId) -> Option<&Entry> {
        self.manifest.tables.get(&tree.0.0).filter(|entry| !self.unusable.contains(&entry.name))
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Manifest {
    /// Counts changes, so that no two manifests are the same.
    changes: u64,
    /// The number most recently assigned to a process that writes columnar copies.
    writer: u64,
    /// The entry of each table, by the root page of the table's tree.
    tables: BTreeMap<u64, Entry>,
}

/// The manifest entry for the newest stored state of a table's copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    name: String,
    /// The LSN of the stored state. Page servers read it too, in [`alluvium_objects::stored_columns::newest_lsn`].
    at: u64,
    /// The LSN of the first stored state with which this state shares segments. The state holds no row that was deleted
    /// before that LSN. Page servers delete the state when that LSN has left the history, in
    /// [`alluvium_objects::stored_columns::expire`].
    since: u64,
    /// The columns of the copy, in ascending order.
    columns: Vec<ColumnId>,
    /// Memory of the copy.
    bytes: usize,
    /// The limit on all copies of the compute that has stored this one. It is zero in the entries of version 0.4.0.
    #[serde(default)]
    limit_bytes: usize,
}

impl Entry {
    fn has(&self, columns: &[ColumnId]) -> bool {
        columns.iter().all(|column| self.columns.contains(column))
    }
}

/// The header of the object that describes one stored state of a copy.
#[derive(Debug, Serialize, Deserialize)]
struct State {
    /// The names of the segments in key order.
    segments: Vec<String>,
    /// The types of the columns. The table's types may have changed since then without a change of its rows.
    types: Vec<ColumnType>,
}

/// The version of a table that this process has stored or loaded.
#[derive(Clone, Debug)]
pub(crate) struct StoredAs {
    /// The name of the stored state. It is empty if another compute stores the table.
    name: String,
    pub(crate) at: Lsn,
    pub(crate) columns: Vec<ColumnId>,
    /// The segments of the stored state, with their object names.
    segments: Vec<(Weak<Segment>, String)>,
}

/// A columnar copy loaded from the object store.
pub(crate) struct Loaded {
    pub(crate) copy: TableCopy,
    /// The LSN that the loaded copy and its list of changed rows reflect.
    pub(crate) at: Lsn,
    /// The table's leaves at that LSN. The list is empty if they were too many.
    pub(crate) leaves: Vec<Leaf>,
    /// Keys of rows that had changed since their segment was read.
    pub(crate) changed: Vec<Bytes>,
    pub(crate) stored: StoredAs,
    /// Bytes that were read.
    pub(crate) read_bytes: usize,
}

/// Why copies cannot be stored or loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoredError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Swap(#[from] SwapError),
    #[error("cannot read columnar data from object {key}: {error}")]
    Format { key: String, error: FormatError },
    #[error(transparent)]
    Columns(#[from] SqlError),
    #[error("a table's columnar copy exceeds --columnar-disk")]
    TooLarge,
    #[error("the column types have changed since the table's columnar copy was saved")]
    OtherTypes,
    #[error("the object store timed out")]
    Slow,
    #[error("the server is shutting down")]
    Stopped,
}

type Result<T> = std::result::Result<T, StoredError>;

impl From<StoredError> for SqlError {
    fn from(error: StoredError) -> SqlError {
        match error {
            // The fault is that of the local cache, and not of the stored copy.
            StoredError::Format { error: FormatError::Cache(error), .. } => error,
            error => SqlError::new(SqlState::IO_ERROR, error.to_string()),
        }
    }
}

impl StoredCopies {
    pub(crate) fn new(objects: ObjectStore, prefix: String, limit_bytes: usize) -> StoredCopies {
        let base_number = RandomState::new().hash_one(()) >> 1;
        StoredCopies { objects, prefix, limit_bytes, base_number, known: Mutex::default() }
    }

    fn key(&self, name: &str) -> String {
        format!("{}/{name}", self.prefix)
    }

    /// Returns whether the object store is known to hold a columnar copy of the table with these columns.
    pub(crate) fn has(&self, tree: TreeId, columns: &[ColumnId]) -> bool {
        let known = self.known.lock();
        known.usable(tree).is_some_and(|entry| entry.has(columns))
    }

    /// Returns the LSN and the size in memory of a table's stored copy, if one is known.
    pub(crate) fn summary(&self, tree: TreeId) -> Option<(Lsn, usize)> {
        self.known.lock().usable(tree).map(|entry| (Lsn(entry.at), entry.bytes))
    }

    /// Reads the manifest again.
    pub(crate) async fn refresh(&self) -> Result<()> {
        self.manifest().await.map(drop)
    }

    async fn manifest(&self) -> Result<(Option<Versioned>, Manifest)> {
        let key = self.key(MANIFEST);
        let found = self.objects.read_versioned(&key).await?;
        let manifest = match &found {
            None => Manifest::default(),
            Some(found) => match Reader::open(&key, found.bytes.clone()) {
                Ok((manifest, _)) => manifest,
                // Its tables are stored anew.
                Err(error) => {
                    tracing::warn!(key, %error, "cannot read the list of columnar table copies in the object store");
                    Manifest::default()
                }
            },
        };
        self.known.lock().manifest = manifest.clone();
        Ok((found, manifest))
    }

    /// Changes the manifest, and returns it as it was before and after the change.
    async fn change(&self, change: impl Fn(&mut Manifest)) -> Result<(Manifest, Manifest)> {
        let key = self.key(MANIFEST);
        let mut trials = 0;
        loop {
            let (found, before) = self.manifest().await?;
            let mut after = before.clone();
            change(&mut after);
            after.changes += 1;
            let bytes =
                Writer::new(&after).map_err(|error| StoredError::Format { key: key.clone(), error })?.finish(&key);
            trials += 1;
            match self.objects.swap(&key, found.as_ref(), bytes).await {
                Ok(_) => {
                    if found.is_some_and(|found| is_damaged(&key, &found.bytes)) {
                        self.objects.report(discarded(&key));
                    }
                    self.known.lock().manifest = after.clone();
                    return Ok((before, after));
                }
                Err(SwapError::Conflict { .. }) if trials < SWAPS => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Generates an object name that has never been used.
    async fn name(&self) -> Result<String> {
        let next = |known: &mut Known| {
            let (writer, number) = known.names.as_mut()?;
            *number += 1;
            Some(format!("{writer}-{number}"))
        };
        if let Some(name) = next(&mut self.known.lock()) {
            return Ok(name);
        }
        let (_, manifest) = self.change(|manifest| manifest.writer += 1).await?;
        if let Err(error) = self.sweep(&manifest).await {
            tracing::debug!(%error, "cannot delete unused columnar data files from the object store");
        }
        let mut known = self.known.lock();
        known.names.get_or_insert((manifest.writer, self.base_number));
        Ok(next(&mut known).expect("there are names now"))
    }

    /// Deletes the unreferenced objects of old writers, which ended before their stored state was complete.
    async fn sweep(&self, manifest: &Manifest) -> Result<()> {
        let mut named = HashSet::new();
        for entry in manifest.tables.values() {
            named.extend(self.state(entry).await?.0.segments);
            named.insert(entry.name.clone());
        }
        for key in self.objects.list(&self.prefix).await? {
            let name = key.rsplit('/').next().unwrap_or_default();
            let writer = name.split_once('-').and_then(|(writer, _)| writer.parse::<u64>().ok());
            if writer.is_some_and(|writer| writer + LIVE_WRITERS < manifest.writer) && !named.contains(name) {
                self.objects.delete(&key).await?;
            }
        }
        Ok(())
    }

    /// Stores a copy, unless another compute does. `copy` and `leaves` are as of `at`, which is durable. `before` is
    /// the version that this process has stored or loaded earlier. The first stored state holds no dead rows, so the
    /// copy is rebuilt for it. The rebuilt copy is returned, and should replace `copy`.
    pub(crate) async fn save(
        &self,
        tree: TreeId,
        copy: &TableCopy,
        at: Lsn,
        leaves: &[Leaf],
        before: Option<&StoredAs>,
    ) -> Result<(StoredAs, Option<TableCopy>)> {
        let (_, manifest) = self.manifest().await?;
        let entry = manifest.tables.get(&tree.0.0);
        let columns = copy.layout.columns.clone();
        let own = before.filter(|before| entry.is_some_and(|entry| entry.name == before.name));
        if let Some(entry) = entry.filter(|_| own.is_none()) {
            // The log grows while a large copy is uploaded, so its first state is behind when it appears.
            let is_kept = at.0 < entry.at + ABANDONED_BYTES.max(2 * entry.bytes as u64)
                && self.known.lock().usable(tree).is_some();
            if is_kept && entry.has(&columns) {
                return Ok((StoredAs { name: String::new(), at, columns, segments: Vec::new() }, None));
            }
        }
        let since = entry.filter(|_| own.is_some()).map_or(at.0, |entry| entry.since);
        let rebuilt = own.is_none().then(|| copy.without_dead_rows()).transpose()?;
        let copy = rebuilt.as_ref().unwrap_or(copy);
        let name = self.name().await?;
        // A weak reference keeps its address from being reused.
        let stored = own.iter().flat_map(|own| &own.segments);
        let known: &HashMap<usize, &String> = &stored.map(|(segment, name)| (segment.as_ptr().addr(), name)).collect();
        let segments: Vec<_> = stream::iter(copy.segments.iter().map(|masked| masked.segment.clone()))
            .map(|segment| async move {
                let name = match known.get(&Arc::as_ptr(&segment).addr()) {
                    Some(name) => (*name).clone(),
                    None => self.save_segment(&segment).await?,
                };
                Ok::<_, StoredError>((Arc::downgrade(&segment), name))
            })
            .buffered(TOGETHER)
            .try_collect()
            .await?;
        let key = self.key(&name);
        let state = State {
            segments: segments.iter().map(|(_, name)| name.clone()).collect(),
            types: copy.layout.types.clone(),
        };
        let written = Writer::new(&state).and_then(|mut writer| {
            format::write_changes(&mut writer, leaves, copy.changed_keys()?.iter().map(|key| &**key))?;
            Ok(writer.finish(&key))
        });
        self.objects.put(&key, written.map_err(|error| StoredError::Format { key: key.clone(), error })?).await?;
        let entry = Entry {
            name: name.clone(),
            at: at.0,
            since,
            columns: columns.clone(),
            bytes: copy.bytes(),
            limit_bytes: self.limit_bytes,
        };
        let change = move |manifest: &mut Manifest| {
            manifest.tables.insert(tree.0.0, entry.clone());
            manifest.evict();
        };
        let (before, after) = self.change(change).await?;
        for (_, gone) in before.tables.iter().filter(|(tree, entry)| after.tables.get(tree) != Some(entry)) {
            if let Err(error) = self.delete(gone, &state.segments).await {
                tracing::debug!(%error, "cannot delete an old version of a table's columnar copy");
            }
        }
        Ok((StoredAs { name, at, columns, segments }, rebuilt))
    }

    async fn save_segment(&self, segment: &Segment) -> Result<String> {
        let name = self.name().await?;
        let key = self.key(&name);
        let written = Writer::new(&()).and_then(|mut writer| {
            format::write_segment(&mut writer, segment)?;
            Ok(writer.finish(&key))
        });
        self.objects.put(&key, written.map_err(|error| StoredError::Format { key: key.clone(), error })?).await?;
        Ok(name)
    }

    /// Deletes a stored state and its segments, except for the segments in `kept`.
    async fn delete(&self, entry: &Entry, kept: &[String]) -> Result<()> {
        let (state, ..) = self.state(entry).await?;
        let kept: HashSet<&String> = kept.iter().collect();
        for name in state.segments.iter().filter(|name| !kept.contains(name)) {
            self.objects.delete(&self.key(name)).await?;
        }
        Ok(self.objects.delete(&self.key(&entry.name)).await?)
    }

    /// Reads a stored state. Returns its header, a reader for the rest, and the length of the object.
    async fn state(&self, entry: &Entry) -> Result<(State, Reader, usize)> {
        let key = self.key(&entry.name);
        let bytes = get(&self.objects, &key).await?;
        let length = bytes.len();
        let opened = Reader::open(&key, bytes).map_err(|error| StoredError::Format { key, error })?;
        Ok((opened.0, opened.1, length))
    }

    /// Loads a table's columnar copy from the object store. `layout` receives the stored column list. The segments are
    /// decoded on `pool`.
    pub(crate) async fn load(
        &self,
        tree: TreeId,
        layout: impl FnOnce(Vec<ColumnId>) -> alluvium_base::error::Result<Layout>,
        pool: &Pool,
        supervisor: &Supervisor,
    ) -> Result<Option<Loaded>> {
        let Some(entry) = self.known.lock().usable(tree).cloned() else { return Ok(None) };
        if entry.bytes > self.limit_bytes {
            return Err(StoredError::TooLarge);
        }
        let loaded = self.load_state(&entry, layout(entry.columns.clone())?, pool, supervisor).await;
        if let Err(StoredError::Format { key, error: FormatError::Damaged }) = &loaded {
            self.objects.report(discarded(key));
        }
        loaded.map(Some)
    }

    /// Marks a table's stored copy as unusable, so that the next query does not wait for it again and it is stored anew.
    pub(crate) fn give_up(&self, tree: TreeId) {
        let Known { manifest, unusable, .. } = &mut *self.known.lock();
        unusable.extend(manifest.tables.get(&tree.0.0).map(|entry| entry.name.clone()));
    }

    async fn load_state(&self, entry: &Entry, layout: Layout, pool: &Pool, supervisor: &Supervisor) -> Result<Loaded> {
        let at = Lsn(entry.at);
        let (state, mut reader, state_bytes) = self.state(entry).await?;
        if state.types != layout.types {
            return Err(StoredError::OtherTypes);
        }
        let changes = format::read_changes(&mut reader, at);
        let (leaves, changed) = changes.map_err(|error| StoredError::Format { key: self.key(&entry.name), error })?;
        let layout = Arc::new(layout);
        let segments: Vec<(Arc<Segment>, String, usize)> = stream::iter(state.segments)
            .map(|name| {
                let objects = self.objects.clone();
                let key = self.key(&name);
                let layout = layout.clone();
                // A task of its own: unpacking takes longer than reading.
                let task = pool.hand_off(supervisor, async move {
                    let bytes = get(&objects, &key).await?;
                    let length = bytes.len();
                    let read = Reader::open::<()>(&key, bytes);
                    let segment = read.and_then(|((), mut reader)| format::read_segment(&mut reader, &layout));
                    let segment = segment.map_err(|error| StoredError::Format { key, error })?;
                    Ok::<_, StoredError>((segment, name, length))
                });
                async move { task.await.unwrap_or(Err(StoredError::Stopped)) }
            })
            .buffered(TOGETHER)
            .try_collect()
            .await?;
        let read_bytes = state_bytes + segments.iter().map(|(.., length)| length).sum::<usize>();
        let stored = StoredAs {
            name: entry.name.clone(),
            at,
            columns: entry.columns.clone(),
            segments: segments.iter().map(|(segment, name, _)| (Arc::downgrade(segment), name.clone())).collect(),
        };
        let segments = segments.into_iter().map(|(segment, ..)| segment).collect();
        let copy = TableCopy::new(layout, segments);
        Ok(Loaded { copy, at, leaves, changed, stored, read_bytes })
    }
}

async fn get(objects: &ObjectStore, key: &str) -> Result<Bytes> {
    Ok(timeout(LOADED_WITHIN, objects.get(key)).await.map_err(|_| StoredError::Slow)??)
}

impl Manifest {
    /// Evicts the least recently stored tables, which include dropped tables, until the others fit.
    fn evict(&mut self) {
        // A compute with a small disk must not remove the copies of one with a large disk.
        let limit_bytes = self.tables.values().map(|entry| entry.limit_bytes).max().unwrap_or(0);
        while self.tables.len() > 1 && self.tables.values().map(|entry| entry.bytes).sum::<usize>() > limit_bytes {
            let oldest = self.tables.iter().min_by_key(|(_, entry)| entry.at).map(|(tree, _)| *tree);
            oldest.map(|tree| self.tables.remove(&tree));
        }
    }
}
