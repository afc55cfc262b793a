//! A local directory as an object store whose acknowledged writes survive a power cut.
//!
//! `object_store`'s own implementation neither syncs nor knows conditional updates. This one stages every object in a
//! synced file beside its destination, moves it there, and syncs the directory. Updates are compared and moved under
//! an exclusive lock on a file of the store, which the kernel gives up when a process dies.
//!
//! A sync that fails after an object was moved ends the store: the object would be read back and taken for written, and a
//! second sync proves nothing about the first. So all reads and writes fail until the store is opened anew.
//!
//! An object's bytes are durable before it gets its name, so no process can read bytes whose sync has failed. Its name may be left
//! unsynced by a process that dies. Opening the store therefore syncs every directory, and so does a creation that finds its object. A
//! journaling file system that has failed to sync a directory refuses all later syncs.
//!
//! A directory that is moved away or unmounted is a store that does not answer, not an empty one: nothing is made anew in its
//! place, and what is there instead is not read.
//!
//! An object's ETag is made of inode, modification time in microseconds, and size. An update therefore gets a later time
//! than what it replaces: otherwise a reused inode could make an old ETag valid again.

use std::collections::HashSet;
use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path as FsPath, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetRange, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};
use parking_lot::Mutex;

use crate::file_range::append_range;

/// Directories that are remembered as durable.
const MAX_KNOWN_DIRECTORIES: usize = 4096;

/// The file that is locked during updates. It cannot collide with an object, because our object names never begin with
/// a dot.
const LOCK_FILE: &str = ".swap-lock";

/// An extension of a request for a range. It says that the request has no conditions, and that its sender needs no ETag.
#[derive(Clone, Copy)]
pub(super) struct ContentOnly;

/// A directory of objects, durable on acknowledgement.
#[derive(Debug)]
pub struct DurableLocal {
    files: Arc<LocalFileSystem>,
    root: Arc<Root>,
    /// Directories already known to be durable themselves.
    directories: Arc<Mutex<HashSet<PathBuf>>>,
    syncs: Arc<Syncs>,
    /// Lets one task at a time wait for [`LOCK_FILE`]. That wait occupies a blocking thread, and the lock's holder needs one to go on.
    lock_queue: Arc<tokio::sync::Mutex<()>>,
}

/// Makes a file or a directory durable.
pub(super) type Sync = fn(&File) -> std::io::Result<()>;

/// The sync function, and its first failure on a file or directory that was already in place.
#[derive(Debug)]
struct Syncs {
    sync: Sync,
    failed: OnceLock<String>,
}

impl Syncs {
    /// Syncs a staged file, which is not yet visible as an object. A failure only means that the object is not created.
    fn staged(&self, file: &File) -> std::io::Result<()> {
        (self.sync)(file)
    }

    /// Syncs a file or directory that is already in place. A failure is recorded, and makes the store unusable.
    fn placed(&self, path: &FsPath) -> std::io::Result<()> {
        let file = File::open(path)?;
        (self.sync)(&file).inspect_err(|error| {
            let _ = self.failed.set(format!("syncing {} has failed: {error}", path.display()));
        })
    }

    /// Refuses everything once a sync has failed.
    fn check(&self) -> Result<()> {
        match self.failed.get() {
            None => Ok(()),
            Some(reason) => {
                let source = format!("{reason}; the store rejects all reads and writes until it is reopened").into();
                Err(Error::NotSupported { source })
            }
        }
    }
}

/// The directory that was opened.
#[derive(Debug)]
struct Root {
    path: PathBuf,
    /// Device and inode.
    identity: (u64, u64),
}

impl Root {
    fn open(path: PathBuf) -> std::io::Result<Root> {
        let found = std::fs::metadata(&path)?;
        Ok(Root { path, identity: (found.dev(), found.ino()) })
    }

    /// Fails if the root has been replaced by another directory of the same name.
    fn check(&self) -> Result<()> {
        let reason = match std::fs::metadata(&self.path) {
            Ok(found) if (found.dev(), found.ino()) == self.identity => return Ok(()),
            Ok(_) => "another directory is in its place; put it back, or restart to use this one".to_owned(),
            Err(error) => error.to_string(),
        };
        let source = format!("the store's directory {} is gone: {reason}", self.path.display()).into();
        Err(Error::Generic { store: "DurableLocal", source })
    }

    /// Creates the missing directories down to `directory`, so that they survive a power cut.
    fn create_below(&self, directory: &FsPath, known: &Mutex<HashSet<PathBuf>>, syncs: &Syncs) -> std::io::Result<()> {
        if known.lock().contains(directory) {
            return Ok(());
        }
        let mut chain: Vec<&FsPath> = directory.ancestors().take_while(|ancestor| *ancestor != self.path).collect();
        chain.reverse();
        for missing in &chain {
            match std::fs::create_dir(missing) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                outcome => outcome?,
            }
        }
        chain.into_iter().rev().chain([&*self.path]).try_for_each(|made| syncs.placed(made))?;
        let mut known = known.lock();
        // Each branch has directories of its own. One that is forgotten is only synced again.
        if known.len() >= MAX_KNOWN_DIRECTORIES {
            known.clear();
        }
        known.insert(directory.to_owned());
        Ok(())
    }
}

impl fmt::Display for DurableLocal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DurableLocal({})", self.root.path.display())
    }
}

fn failed(error: std::io::Error) -> Error {
    Error::Generic { store: "DurableLocal", source: error.into() }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    // UNSUPERVISED: the work is a bounded operation on a file.
    tokio::task::spawn_blocking(work).await.map_err(|source| Error::JoinError { source })?
}

/// Reads a range of the object in a file. The result has no ETag.
fn read_range(path: &FsPath, location: Path, range: &GetRange) -> std::io::Result<GetResult> {
    let file = File::open(path)?;
    let found = file.metadata()?;
    if found.is_dir() {
        return Err(ErrorKind::NotFound.into());
    }
    let range = range.as_range(found.len()).map_err(std::io::Error::other)?;
    let mut bytes = Vec::new();
    append_range(file, range.clone(), &mut bytes)?;
    let meta =
        ObjectMeta { location, last_modified: found.modified()?.into(), size: found.len(), e_tag: None, version: None };
    let payload = GetResultPayload::Stream(stream::iter([Ok(bytes.into())]).boxed());
    Ok(GetResult { payload, meta, range, attributes: Default::default(), extensions: Default::default() })
}

/// Creates `directory` and its missing ancestors so that they survive a power cut.
fn create_directories(directory: &FsPath, syncs: &Syncs) -> std::io::Result<()> {
    std::fs::create_dir_all(directory)?;
    for ancestor in directory.ancestors().filter(|a| !a.as_os_str().is_empty()) {
        match syncs.placed(ancestor) {
            // Directories that we may not open were not made by us.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => break,
            outcome => outcome?,
        }
    }
    Ok(())
}

/// A file beside an object's place. It is removed when this is dropped, unless it has been moved there.
#[derive(Debug)]
struct Staged {
    file: File,
    path: PathBuf,
}

impl Staged {
    /// Creates an empty file beside `destination`. The `#digits` suffix keeps it out of listings.
    fn create(destination: &FsPath) -> std::io::Result<Staged> {
        static COUNTER: AtomicU64 = AtomicU64::new(0);
        loop {
            let number = u64::from(std::process::id()) * 1_000_000_000 + COUNTER.fetch_add(1, Ordering::Relaxed);
            let mut name = destination.as_os_str().to_owned();
            name.push(format!("#{number}"));
            let path = PathBuf::from(name);
            match OpenOptions::new().write(true).create_new(true).open(&path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                outcome => return outcome.map(|file| Staged { file, path }),
            }
        }
    }

    /// Creates a synced file with the payload beside `destination`.
    fn with_payload(destination: &FsPath, payload: &PutPayload, syncs: &Syncs) -> std::io::Result<Staged> {
        let staged = Staged::create(destination)?;
        staged.write_at(0, payload)?;
        syncs.staged(&staged.file).map(|()| staged)
    }

    fn write_at(&self, mut offset: u64, payload: &PutPayload) -> std::io::Result<()> {
        for part in payload {
            self.file.write_all_at(part, offset)?;
            offset += part.len() as u64;
        }
        Ok(())
    }

    /// Moves the file, which must be synced, to `destination`, and makes that name durable.
    fn replace(&self, destination: &FsPath, syncs: &Syncs) -> std::io::Result<()> {
        std::fs::rename(&self.path, destination)?;
        syncs.placed(destination.parent().expect("an object's path lies below the root"))
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // The name is never used again. A file that stays is removed when the store is next opened.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Removes the staged files that a crashed process left behind, and makes the names that it has created durable. A concurrent write of
/// a running process then fails and is retried.
fn recover(directory: &FsPath, syncs: &Syncs) -> std::io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        // At the root of a volume, this directory is the file system's, and only root may read it.
        if entry.file_name() == "lost+found" {
            continue;
        }
        if entry.file_type()?.is_dir() {
            match recover(&entry.path(), syncs) {
                // Another process has just removed the directories of a deleted branch.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                outcome => outcome?,
            }
            continue;
        }
        let name = entry.file_name();
        let suffix = name.to_str().and_then(|name| name.rsplit_once('#')).map_or("", |(_, suffix)| suffix);
        if !suffix.is_empty() && suffix.bytes().all(|byte| byte.is_ascii_digit()) {
            match std::fs::remove_file(entry.path()) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                outcome => outcome?,
            }
        }
    }
    syncs.placed(directory)
}

/// Removes a directory and those below it, as far as they hold no file.
fn remove_empty(directory: &FsPath, known: &Mutex<HashSet<PathBuf>>) -> std::io::Result<()> {
    let remove = || -> std::io::Result<()> {
        for entry in std::fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                remove_empty(&entry.path(), known)?;
            }
        }
        known.lock().remove(directory);
        std::fs::remove_dir(directory)
    };
    match remove() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::DirectoryNotEmpty) => Ok(()),
        outcome => outcome,
    }
}

impl DurableLocal {
    /// Opens a directory, creating it if missing, and removes what writers that died left half done.
    pub fn open(root: &FsPath) -> Result<DurableLocal> {
        DurableLocal::open_with(root, File::sync_all)
    }

    /// Opens a directory like `open`, but uses `sync` in place of [`File::sync_all`].
    pub(super) fn open_with(root: &FsPath, sync: Sync) -> Result<DurableLocal> {
        let syncs = Arc::new(Syncs { sync, failed: OnceLock::new() });
        create_directories(root, &syncs).map_err(failed)?;
        crate::private_directory::make_store_private(root).map_err(failed)?;
        let root = Root::open(root.canonicalize().map_err(failed)?).map_err(failed)?;
        recover(&root.path, &syncs).map_err(failed)?;
        let files = Arc::new(LocalFileSystem::new_with_prefix(&root.path)?);
        Ok(DurableLocal { files, root: Arc::new(root), directories: Arc::default(), syncs, lock_queue: Arc::default() })
    }

    /// Removes the empty directories at and below a prefix. A concurrent write there may fail, and its retry creates them again.
    pub(super) async fn remove_directories(&self, prefix: &Path) -> Result<()> {
        let directory = self.files.path_to_filesystem(prefix)?;
        let root = self.root.clone();
        let known = self.directories.clone();
        blocking(move || root.check().and_then(|()| remove_empty(&directory, &known).map_err(failed))).await
    }

    /// Checks that the store may still be used. The file system may block, so the check runs off the async runtime.
    fn check(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        let syncs = self.syncs.clone();
        let root = self.root.clone();
        async move {
            syncs.check()?;
            blocking(move || root.check()).await
        }
    }

    /// Rechecks the directory: "not found" means nothing if the store has disappeared.
    async fn settled<T>(&self, outcome: Result<T>) -> Result<T> {
        if let Err(Error::NotFound { .. }) = &outcome {
            self.check().await?;
        }
        outcome
    }

    /// Checks the directory, opens an object and reads a range of it, all in one visit to a blocking thread. For a block of a
    /// layer, a visit for each step would cost more than the read.
    async fn get_content(&self, location: Path, range: GetRange) -> Result<GetResult> {
        self.syncs.check()?;
        let root = self.root.clone();
        let path = self.files.path_to_filesystem(&location)?;
        let read = move || {
            root.check()?;
            read_range(&path, location, &range).map_err(|error| match error.kind() {
                ErrorKind::NotFound => Error::NotFound { path: path.display().to_string(), source: error.into() },
                _ => failed(error),
            })
        };
        self.settled(blocking(read).await).await
    }

    /// Moves staged bytes to `destination`. An existing file is replaced only if `overwrite` is set.
    async fn place(&self, destination: PathBuf, payload: PutPayload, overwrite: bool) -> Result<()> {
        let root = self.root.clone();
        let known = self.directories.clone();
        let syncs = self.syncs.clone();
        blocking(move || {
            let directory = destination.parent().expect("an object's path lies below the root").to_owned();
            root.create_below(&directory, &known, &syncs).map_err(failed)?;
            let staged = match Staged::with_payload(&destination, &payload, &syncs) {
                // The directory went away behind our back: forget that it was there, so that a retry makes it.
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    known.lock().clear();
                    return Err(failed(error));
                }
                outcome => outcome.map_err(failed)?,
            };
            if overwrite {
                return staged.replace(&destination, &syncs).map_err(failed);
            }
            let linked = std::fs::hard_link(&staged.path, &destination);
            drop(staged);
            // The caller also relies on an object that is there already, and its writer may have died before this sync.
            syncs.placed(&directory).map_err(failed)?;
            linked.map_err(|error| match error.kind() {
                ErrorKind::AlreadyExists => {
                    Error::AlreadyExists { path: destination.display().to_string(), source: error.into() }
                }
                _ => failed(error),
            })
        })
        .await
    }

    /// Acquires the lock that serializes compare-and-swap across processes and tasks.
    async fn lock(&self) -> Result<File> {
        let lock_path = self.root.path.join(LOCK_FILE);
        let turn = self.lock_queue.clone().lock_owned().await;
        blocking(move || {
            // The thread keeps the turn, because it goes on waiting when this future is dropped.
            let _turn = turn;
            let lock = OpenOptions::new().create(true).truncate(false).write(true).open(lock_path).map_err(failed)?;
            lock.lock().map_err(failed)?;
            Ok(lock)
        })
        .await
    }

    /// Replaces an object if its ETag is still `expected`. Gives the lock back: it is held until the new contents are
    /// in place, also when this future is dropped meanwhile.
    async fn update(&self, lock: File, location: &Path, payload: PutPayload, expected: Option<String>) -> Result<File> {
        let destination = self.files.path_to_filesystem(location)?;
        let current = match self.files.head(location).await {
            Ok(meta) => meta.e_tag,
            Err(Error::NotFound { .. }) => None,
            Err(error) => return Err(error),
        };
        if current.is_none() || current != expected {
            let path = location.to_string();
            return Err(Error::Precondition { path, source: "precondition failed: the object has changed".into() });
        }
        let syncs = self.syncs.clone();
        blocking(move || {
            let place = || -> std::io::Result<()> {
                let staged = Staged::with_payload(&destination, &payload, &syncs)?;
                let least = std::fs::metadata(&destination)?.modified()? + Duration::from_micros(1);
                if staged.file.metadata()?.modified()? < least {
                    staged.file.set_modified(least)?;
                    syncs.staged(&staged.file)?;
                }
                staged.replace(&destination, &syncs)
            };
            place().map(|()| lock).map_err(failed)
        })
        .await
    }

    /// The ETag of what was just put, read before another writer can replace it.
    async fn put_result(&self, location: &Path, lock: File) -> Result<PutResult> {
        let e_tag = self.files.head(location).await?.e_tag;
        drop(lock);
        Ok(PutResult { e_tag, version: None, extensions: Default::default() })
    }
}

#[async_trait]
impl ObjectStore for DurableLocal {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.check().await?;
        let destination = self.files.path_to_filesystem(location)?;
        match options.mode {
            PutMode::Overwrite => {
                self.place(destination, payload, true).await?;
                Ok(PutResult { e_tag: None, version: None, extensions: Default::default() })
            }
            PutMode::Create => {
                let lock = self.lock().await?;
                self.place(destination, payload, false).await?;
                self.put_result(location, lock).await
            }
            PutMode::Update(version) => {
                let lock = self.lock().await?;
                let lock = self.update(lock, location, payload, version.e_tag).await?;
                self.put_result(location, lock).await
            }
        }
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        _options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.check().await?;
        let path = self.files.path_to_filesystem(location)?;
        let directory = path.parent().expect("an object's path lies below the root").to_owned();
        let root = self.root.clone();
        let known = self.directories.clone();
        let syncs = self.syncs.clone();
        blocking(move || {
            root.create_below(&directory, &known, &syncs).map_err(failed)?;
            let staged = Some(Arc::new(Staged::create(&path).map_err(failed)?));
            Ok(Box::new(DurableUpload { staged, length_bytes: 0, path, syncs }) as Box<dyn MultipartUpload>)
        })
        .await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        if let (Some(range), Some(ContentOnly)) = (&options.range, options.extensions.get()) {
            return self.get_content(location.clone(), range.clone()).await;
        }
        self.check().await?;
        self.settled(self.files.get_opts(location, options).await).await
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.check().await?;
        self.settled(self.files.get_ranges(location, ranges).await).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let check = self.check();
        let files = self.files.clone();
        stream::once(async move { check.await.map(|()| files.delete_stream(locations)) }).try_flatten().boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let check = self.check();
        let files = self.files.clone();
        let prefix = prefix.cloned();
        stream::once(async move { check.await.map(|()| files.list(prefix.as_ref())) }).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.check().await?;
        self.files.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, _from: &Path, _to: &Path, _options: CopyOptions) -> Result<()> {
        let operation = "copy (it would not be durable)".to_owned();
        Err(Error::NotImplemented { operation, implementer: self.to_string() })
    }
}

/// An upload whose parts go into one staged file.
#[derive(Debug)]
struct DurableUpload {
    /// `None` after the first attempt to complete the upload: a second sync would not write what the first has lost.
    staged: Option<Arc<Staged>>,
    length_bytes: u64,
    path: PathBuf,
    syncs: Arc<Syncs>,
}

fn upload_has_ended() -> Error {
    failed(std::io::Error::other("the upload has ended"))
}

#[async_trait]
impl MultipartUpload for DurableUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let staged = self.staged.clone();
        let offset = self.length_bytes;
        self.length_bytes += data.content_length() as u64;
        Box::pin(blocking(move || staged.ok_or_else(upload_has_ended)?.write_at(offset, &data).map_err(failed)))
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.syncs.check()?;
        let staged = self.staged.take().ok_or_else(upload_has_ended)?;
        let path = self.path.clone();
        let syncs = self.syncs.clone();
        blocking(move || syncs.staged(&staged.file).and_then(|()| staged.replace(&path, &syncs)).map_err(failed))
            .await?;
        Ok(PutResult { e_tag: None, version: None, extensions: Default::default() })
    }

    async fn abort(&mut self) -> Result<()> {
        let staged = self.staged.take();
        // Freeing a large file takes long.
        blocking(move || {
            drop(staged);
            Ok(())
        })
        .await
    }
}
