//! [`LogEnd`]: asks for the end of the log when current reads wait for it.
//!
//! That end covers all acknowledged commits only while clients write to this branch. A restore in place gives the branch's name to
//! another one, and a deletion or a switchover takes the branch's epoch. The log's answer shows both kinds of change, and only after
//! one of them is the branch looked up again.

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::LogClient;
use alluvium_storage::Epoch;
use futures::future::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::engine::Engine;
use crate::standby::Answer;

/// The time after which a request is given up and sent again.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The pause after a request that has failed.
const RETRY: Duration = Duration::from_millis(20);
/// The time without a current read after which the replica receives the log in larger pieces again.
const UNUSED_AFTER: Duration = Duration::from_secs(10);

/// A linearizable check whether a replica's branch has been renamed or deleted, or its writes have moved to another region. An error
/// is the reason why that is unknown.
pub type IsClosed = Box<dyn Fn() -> BoxFuture<'static, Result<bool, String>> + Send + Sync>;

/// The state of the task that asks the log.
pub(crate) struct LogEnd {
    engine: Arc<Engine>,
    log: Arc<dyn LogClient>,
    is_closed: IsClosed,
    /// The epoch and the version of the branches' names after which the branch was last found open.
    open_at: Option<(Epoch, u64)>,
}

impl LogEnd {
    pub(crate) fn new(engine: Arc<Engine>, log: Arc<dyn LogClient>, is_closed: IsClosed) -> Self {
        Self { engine, log, is_closed, open_at: None }
    }

    /// Sends one request at a time, for as long as the replica runs.
    pub(crate) async fn run(mut self) {
        let engine = self.engine.clone();
        let reads = &engine.standby.as_ref().expect("only a replica asks").current_reads;
        loop {
            let mut request = Some(reads.begin_request().await);
            reads.is_in_use.send_replace(true);
            while let Some(number) = request {
                let answer = timeout(ANSWER_WITHIN, self.ask()).await;
                let answer = answer.unwrap_or_else(|_| Err("the request has timed out".to_owned()));
                let has_failed = answer.is_err();
                reads.end_request(number, answer.unwrap_or_else(Answer::Unknown));
                if has_failed {
                    sleep(RETRY).await;
                }
                request = timeout(UNUSED_AFTER, reads.begin_request()).await.ok();
            }
            reads.is_in_use.send_replace(false);
        }
    }

    async fn ask(&mut self) -> Result<Answer, String> {
        let applied = self.engine.positions.durable();
        let status = self.log.status(self.engine.config.branch).await.map_err(|error| error.to_string())?;
        // The branch's stream has been removed, or the whole log replaced.
        if status.durable_lsn < applied {
            return Ok(Answer::Closed);
        }
        let state = status.names_version.map(|version| (status.epoch, version));
        if state.is_none() || state != self.open_at {
            if (self.is_closed)().await? {
                return Ok(Answer::Closed);
            }
            self.open_at = state;
        }
        Ok(Answer::End(status.durable_lsn))
    }
}
