//! A file-backed log with an adjustable end.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use alluvium_logstore_api::client::{BranchStatus, EpochGrant, LogChunk, LogClient, LogError};
use alluvium_storage::{BranchId, Epoch, Lsn};
use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::watch;

/// Written once, read by any number of subscribers.
pub struct FileLog {
    path: PathBuf,
    file: File,
    /// Ends of the chunks.
    ends: Mutex<Vec<Lsn>>,
    end: watch::Sender<Lsn>,
}

impl FileLog {
    pub fn create(path: &Path) -> FileLog {
        std::fs::create_dir_all(path.parent().expect("in a directory")).expect("the directory can be made");
        let file = File::options().create(true).truncate(true).read(true).write(true).open(path);
        FileLog {
            path: path.to_owned(),
            file: file.expect("the file can be made"),
            ends: Mutex::default(),
            end: watch::Sender::new(Lsn::ZERO),
        }
    }

    pub fn push(&self, start_lsn: Lsn, bytes: &[u8]) {
        self.file.write_all_at(bytes, start_lsn.0).expect("room on the disk");
        self.ends.lock().expect("nobody panics here").push(start_lsn.advance(bytes.len() as u64));
    }

    /// Gives out whole chunks up to here.
    pub fn end_at(&self, lsn: Lsn) {
        let ends = self.ends.lock().expect("nobody panics here");
        let end = ends[..ends.partition_point(|end| *end <= lsn)].last().copied().unwrap_or_default();
        self.end.send_replace(end);
    }

    /// The end of what is given out.
    pub fn end(&self) -> Lsn {
        *self.end.borrow()
    }

    fn chunk(&self, from: Lsn) -> (LogChunk, Lsn) {
        let ends = self.ends.lock().expect("nobody panics here");
        let end = ends[ends.partition_point(|end| *end <= from)];
        // Not zeroed before: that would cost more than reading.
        let mut bytes = Vec::with_capacity(usize::try_from(end.since(from)).expect("chunks are small"));
        let mut reader = &self.file;
        reader.seek(SeekFrom::Start(from.0)).expect("a file can be read from anywhere");
        reader.take(end.since(from)).read_to_end(&mut bytes).expect("it was written");
        assert_eq!(bytes.len() as u64, end.since(from), "the log ends at {end}");
        (LogChunk { start_lsn: from, epoch: Epoch(1), bytes: Bytes::from(bytes) }, end)
    }
}

/// Shared by the stream it gives.
#[async_trait]
impl LogClient for FileLog {
    async fn acquire_epoch(&self, _: BranchId) -> Result<EpochGrant, LogError> {
        Err(LogError::Unavailable { reason: "this log is read-only".to_owned() })
    }

    async fn append(&self, _: BranchId, _: Epoch, _: Lsn, _: Bytes) -> Result<Lsn, LogError> {
        Err(LogError::Unavailable { reason: "this log is read-only".to_owned() })
    }

    async fn subscribe(
        &self,
        _: BranchId,
        from_lsn: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        let reader = FileLog {
            path: self.path.clone(),
            // A clone would share its place with the others.
            file: File::open(&self.path).expect("it was written"),
            ends: Mutex::new(self.ends.lock().expect("nobody panics here").clone()),
            end: watch::Sender::new(Lsn::ZERO),
        };
        let end = self.end.subscribe();
        let next = move |(reader, mut end, from): (FileLog, watch::Receiver<Lsn>, Lsn)| async move {
            end.wait_for(|end| *end > from).await.ok()?;
            let (chunk, next) = reader.chunk(from);
            Some((Ok(chunk), (reader, end, next)))
        };
        Ok(futures::stream::unfold((reader, end, from_lsn), next).boxed())
    }

    async fn status(&self, _: BranchId) -> Result<BranchStatus, LogError> {
        let epoch = Epoch(1);
        let first_lsn = Lsn::ZERO;
        Ok(BranchStatus { epoch, first_lsn, durable_lsn: self.end(), ..BranchStatus::default() })
    }

    async fn report_consumer(&self, _: BranchId, _: &str, _: Lsn) -> Result<(), LogError> {
        Ok(())
    }

    async fn stream_lengths(&self) -> Result<alluvium_logstore_api::client::StreamLengths, LogError> {
        Err(LogError::Invalid { reason: "this log has one stream, whose branch it does not know".to_owned() })
    }

    async fn drop_branch(&self, branch: BranchId) -> Result<(), LogError> {
        Err(LogError::Invalid { reason: format!("this log has one stream, and cannot drop branch {branch}") })
    }
}
