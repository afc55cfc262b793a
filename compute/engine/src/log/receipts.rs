//! [`ReceiptReader`]: finds in the log whether the commits of a lost connection have happened.
//!
//! After a failover, many sessions ask at once. Their requests gather while one read of the log runs, and the next read answers all
//! of them. Nothing is kept between two reads.
//!
//! The absence of a receipt makes a gateway repeat a request, so it must be final. Earlier primaries are fenced, and this primary's
//! commits are durable before the read. The log confirms that no later primary exists.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::FoundReceipts;
use alluvium_logstore_api::client::LogError;
use alluvium_storage::Lsn;
use alluvium_storage::batch::{BatchDecoder, MAX_BATCH_BYTES};
use futures::StreamExt;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::log::shipper::{Destination, Shipper};
use crate::positions::Positions;

/// The maximum length of log that one read covers. A request that reaches further back is answered as if the log were trimmed.
pub(crate) const READ_LIMIT_BYTES: u64 = MAX_BATCH_BYTES;
/// The timeout of each response of the log.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The reader of the receipts in a primary's log.
pub(crate) struct ReceiptReader {
    source: Destination,
    shipper: Arc<Shipper>,
    positions: Arc<Positions>,
    read_limit_bytes: u64,
    /// The requests for the next read.
    waiting: Mutex<Vec<Request>>,
    /// The lock of the caller that reads the log for all others.
    reading: tokio::sync::Mutex<()>,
}

struct Request {
    attachment: u64,
    since: Lsn,
    answer: oneshot::Sender<Result<FoundReceipts>>,
}

/// The receipts of each requested attachment, with the end LSNs of their commits.
type Collected = BTreeMap<u64, Vec<(Lsn, Vec<u8>)>>;

/// The reason why a read has not reached the end of the log.
enum ReadError {
    /// The log begins at this LSN. Requests for later positions can still be answered.
    BeginsAt(Lsn),
    /// The callers must ask again later.
    Failed(SqlError),
}

impl From<LogError> for ReadError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Trimmed { first_lsn, .. } => Self::BeginsAt(first_lsn),
            other => Self::Failed(cannot_read(other)),
        }
    }
}

impl From<SqlError> for ReadError {
    fn from(error: SqlError) -> Self {
        Self::Failed(error)
    }
}

impl ReceiptReader {
    pub(crate) fn new(
        source: Destination,
        shipper: Arc<Shipper>,
        positions: Arc<Positions>,
        read_limit_bytes: u64,
    ) -> Self {
        Self { source, shipper, positions, read_limit_bytes, waiting: Mutex::default(), reading: Default::default() }
    }

    /// The epoch of the primary.
    pub(crate) fn epoch(&self) -> u64 {
        self.source.epoch.0
    }

    /// Implements [`Receipts::receipts`](alluvium_base::store::Receipts::receipts). The future may be dropped at any time.
    pub(crate) async fn find(&self, attachment: u64, since: Lsn) -> Result<FoundReceipts> {
        loop {
            let (answer, mut answered) = oneshot::channel();
            {
                let mut waiting = self.waiting.lock();
                waiting.retain(|request| !request.answer.is_closed());
                waiting.push(Request { attachment, since, answer });
            }
            let answer = tokio::select! {
                biased;
                answer = &mut answered => answer,
                _reading = self.reading.lock() => {
                    self.answer_waiting().await;
                    answered.await
                }
            };
            // There is no answer if the caller that was reading has been dropped.
            if let Ok(answer) = answer {
                return answer;
            }
        }
    }

    async fn answer_waiting(&self) {
        let requests = std::mem::take(&mut *self.waiting.lock());
        let outcome = self.collect(&requests).await;
        for Request { attachment, since, answer } in requests {
            let found = outcome.as_ref().map_err(SqlError::clone).map(|(covered, collected)| {
                let later = collected.get(&attachment).into_iter().flatten().filter(|(end_lsn, _)| *end_lsn > since);
                covered.contains(&since).then(|| later.map(|(_, bytes)| bytes.clone()).collect())
            });
            // The caller may have given up.
            let _ = answer.send(found);
        }
    }

    /// Returns the positions for which requests can be answered, and the receipts of these requests.
    async fn collect(&self, requests: &[Request]) -> Result<(std::ops::RangeInclusive<Lsn>, Collected)> {
        let end = self.final_end().await?;
        let mut first = Lsn(end.0.saturating_sub(self.read_limit_bytes));
        loop {
            let from = requests.iter().map(|request| request.since).filter(|since| (first..end).contains(since)).min();
            let Some(from) = from else { return Ok((end..=end, Collected::new())) };
            match self.read(requests, from, end).await {
                Ok(collected) => return Ok((from..=end, collected)),
                Err(ReadError::BeginsAt(lsn)) => first = lsn.max(from.advance(1)),
                Err(ReadError::Failed(error)) => return Err(error),
            }
        }
    }

    /// Returns a durable LSN that includes every commit that any primary has applied so far and that is not lost.
    async fn final_end(&self) -> Result<Lsn> {
        self.shipper.failure().map_or(Ok(()), Err)?;
        let end = self.positions.applied();
        if end > self.positions.durable() {
            self.shipper.wait_durable(end).await.map_err(cannot_read)?;
        }
        let Destination { log, branch, epoch } = &self.source;
        let status = in_time(log.status(*branch)).await?.map_err(cannot_read)?;
        if status.epoch == *epoch { Ok(end) } else { Err(cannot_read("this compute is no longer the primary")) }
    }

    /// Reads the log between two LSNs. A batch that an earlier primary has left unfinished yields no receipt.
    async fn read(&self, requests: &[Request], from: Lsn, end: Lsn) -> Result<Collected, ReadError> {
        let mut collected: Collected = requests.iter().map(|request| (request.attachment, Vec::new())).collect();
        let mut chunks = in_time(self.source.log.subscribe(self.source.branch, from)).await??;
        let mut decoder = BatchDecoder::new(from);
        while decoder.fed_lsn() < end {
            let chunk = in_time(chunks.next()).await?.ok_or_else(|| cannot_read("the stream has ended"))??;
            if chunk.start_lsn > decoder.fed_lsn() {
                // The position lies before the point at which the branch has left its parent.
                return Err(ReadError::BeginsAt(chunk.start_lsn));
            }
            decoder.feed(chunk.start_lsn, chunk.epoch, chunk.bytes).map_err(cannot_read)?;
            while let Some(batch) = decoder.next_batch() {
                if let Some(receipt) = batch.receipt
                    && let Some(found) = collected.get_mut(&receipt.attachment)
                {
                    found.push((batch.end_lsn, receipt.bytes));
                }
            }
        }
        Ok(collected)
    }
}

async fn in_time<T>(response: impl Future<Output = T>) -> Result<T> {
    timeout(ANSWER_WITHIN, response).await.map_err(|_| cannot_read("the log service does not answer"))
}

/// The error after which a gateway asks again, possibly at another compute.
pub(crate) fn cannot_read(reason: impl Display) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("cannot look up the outcome of a commit now: {reason}"))
}
