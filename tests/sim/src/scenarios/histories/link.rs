//! [`Link`]: a process's network connection to the log and the page server in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_logstore_api::client::{BranchStatus, EpochGrant, LogChunk, LogClient, LogError, StreamLengths};
use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_storage::{BranchId, Epoch, Lsn};
use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;

use super::Run;
use crate::pages::process::Process;

/// The interval at which a hanging message looks whether the stall has ended.
const STALL_POLL_MS: u64 = 5;

/// See the module. Messages are delayed and reordered, and those of an ended process are lost.
pub struct Link {
    pub run: Arc<Run>,
    pub process: Arc<Process>,
    /// While set, the log gets no appends and answers no questions.
    pub is_cut: AtomicBool,
    /// While set, appends and their acknowledgements hang. The compute gets no error, so it goes on applying commits.
    pub is_stalled: AtomicBool,
}

impl Link {
    /// A link that works.
    pub fn new(run: Arc<Run>, process: Arc<Process>) -> Self {
        Link { run, process, is_cut: false.into(), is_stalled: false.into() }
    }

    async fn delay(&self, least_ms: u64) {
        let delay_ms = self.run.sim.random(|random| least_ms + random.below(3));
        self.run.sim.sleep(delay_ms).await;
        self.process.gate().await;
    }

    /// One message to or from the log.
    async fn carry(&self) -> Result<(), LogError> {
        self.delay(self.run.latency_ms).await;
        if self.is_cut.load(Ordering::Relaxed) {
            return Err(LogError::Unavailable { reason: "the link is cut".to_owned() });
        }
        Ok(())
    }

    /// One append, or its acknowledgement.
    async fn carry_append(&self) -> Result<(), LogError> {
        self.carry().await?;
        while self.is_stalled.load(Ordering::Relaxed) {
            self.delay(STALL_POLL_MS).await;
        }
        Ok(())
    }
}

#[async_trait]
impl LogClient for Link {
    async fn acquire_epoch(&self, branch: BranchId) -> Result<EpochGrant, LogError> {
        self.carry().await?;
        self.run.log.acquire_epoch(branch).await
    }

    async fn append(&self, branch: BranchId, epoch: Epoch, start_lsn: Lsn, bytes: Bytes) -> Result<Lsn, LogError> {
        self.carry_append().await?;
        let outcome = self.run.log.append(branch, epoch, start_lsn, bytes).await;
        self.carry_append().await?;
        outcome
    }

    /// Gives one group at a time, so that a replica shows the states between them.
    async fn subscribe(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        let run = self.run.clone();
        let process = self.process.clone();
        let chunks = futures::stream::unfold(from_lsn, move |from_lsn| {
            let run = run.clone();
            let process = process.clone();
            async move {
                let chunk = next_chunk(&run, branch, from_lsn).await;
                process.gate().await;
                let end_lsn = chunk.start_lsn.advance(chunk.bytes.len() as u64);
                Some((Ok::<_, LogError>(chunk), end_lsn))
            }
        });
        Ok(Box::pin(chunks))
    }

    async fn status(&self, branch: BranchId) -> Result<BranchStatus, LogError> {
        self.carry().await?;
        self.run.log.status(branch).await
    }

    async fn stream_lengths(&self) -> Result<StreamLengths, LogError> {
        self.run.log.stream_lengths().await
    }

    async fn report_consumer(&self, branch: BranchId, consumer: &str, durable_lsn: Lsn) -> Result<(), LogError> {
        self.run.log.report_consumer(branch, consumer, durable_lsn).await
    }

    async fn drop_branch(&self, branch: BranchId) -> Result<(), LogError> {
        self.run.log.drop_branch(branch).await
    }
}

async fn next_chunk(run: &Run, branch: BranchId, from_lsn: Lsn) -> LogChunk {
    run.sim.sleep(1).await;
    // A subscription of the log in memory ends at the next append.
    loop {
        let mut chunks = run.log.subscribe(branch, from_lsn).await.expect("the log is in memory");
        if let Some(chunk) = chunks.next().await {
            return chunk.expect("the log is in memory");
        }
    }
}

#[async_trait]
impl PageClient for Link {
    async fn get_pages(&self, branch: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        self.delay(0).await;
        let answers = self.run.pages.get_pages(branch, requests).await;
        self.delay(0).await;
        answers
    }

    async fn status(&self, branch: BranchId) -> Result<PageServerStatus, PageError> {
        self.delay(0).await;
        self.run.pages.status(branch).await
    }
}
