//! [`DirectReads`]: a compute's pool of connections to one page server.

use std::collections::VecDeque;
use std::io::{Error, Result};
use std::sync::Arc;
use std::time::Duration;

use alluvium_pageserver_api::client::GetPage;
use alluvium_proto::pageserver::{DirectHello, DirectWelcome, GetPagesRequest, GetPagesResponse, PageAnswer};
use alluvium_storage::BranchId;
use alluvium_transport::frames::{self, CONNECT_TIMEOUT, FrameKind, HELLO_TIMEOUT, decode, put_message};
use alluvium_transport::secret::Secret;
use alluvium_transport::tls::BlockingFirst;
use alluvium_transport::versions::SERVICE_VERSIONS;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::{FrameReader, Kind, PREFACE};
use crate::grpc::asked;

/// The most connections to one page server. Each takes about 50 KiB on either side.
pub(super) const MAX_CONNECTIONS: usize = 32;
/// The time for which a read blocks its thread. It is below the shortest delay of a hedged read.
const PATIENCE: Duration = Duration::from_millis(3);
/// The time for which the connection of an abandoned read awaits its answer, so that it can be used again.
const ABANDONED_FOR: Duration = Duration::from_secs(1);
/// The time without use after which a connection is closed, when another one returns to the pool.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// The connections for direct reads from one page server.
pub(crate) struct DirectReads {
    address: String,
    secret: Secret,
    /// One permit for each connection that is not idle.
    permits: Arc<Semaphore>,
    /// The connections that owe no answer, with the times of their last use. The newest is last.
    idle: Mutex<VecDeque<(Link, Instant)>>,
}

struct Link {
    frames: FrameReader<BlockingFirst>,
    /// The number of the last request. An answer with another number ends the connection.
    request_id: u64,
}

/// The right to use one connection.
pub(crate) struct Loan {
    pool: Arc<DirectReads>,
    permit: Option<OwnedSemaphorePermit>,
    /// The connection, while it owes an answer.
    waiting: Option<Link>,
}

impl DirectReads {
    pub fn new(address: &str, secret: &Secret) -> DirectReads {
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        DirectReads { address: address.to_owned(), secret: secret.clone(), permits, idle: Mutex::default() }
    }

    /// Returns the right to use a connection, or `None` if all are in use.
    pub fn borrow(self: &Arc<Self>) -> Option<Loan> {
        let permit = self.permits.clone().try_acquire_owned().ok()?;
        Some(Loan { pool: self.clone(), permit: Some(permit), waiting: None })
    }

    async fn connect(&self) -> Result<Link> {
        let mut stream = BlockingFirst::new(frames::open(&self.address, &self.secret).await?, PATIENCE)?;
        let token = self.secret.text().to_string();
        let hello = DirectHello { token, version: SERVICE_VERSIONS.newest, lowest_version: SERVICE_VERSIONS.lowest };
        let mut greeting = PREFACE.to_vec();
        put_message(&mut greeting, Kind::Hello, &hello);
        stream.send(&greeting)?;
        let mut frames = FrameReader::new(stream, Kind::MAX_PAYLOAD_BYTES);
        let Ok(Some((Kind::Welcome, payload))) = frames.next().await else {
            let address = &self.address;
            return Err(Error::other(format!(
                "no handshake response from {address}: if it is older, upgrade it first"
            )));
        };
        let DirectWelcome { refusal } = decode(payload)?;
        if refusal.is_empty() { Ok(Link { frames, request_id: 0 }) } else { Err(Error::other(refusal)) }
    }

    fn give_back(&self, link: Link) {
        let now = Instant::now();
        let mut idle = self.idle.lock();
        let unused = idle.pop_front_if(|(_, used_at)| now > *used_at + IDLE_LIMIT);
        idle.push_back((link, now));
        drop(idle);
        drop(unused);
    }
}

impl Link {
    fn send(&mut self, branch: BranchId, request: &GetPage) -> Result<()> {
        self.request_id += 1;
        let request = GetPagesRequest { request_id: self.request_id, branch: branch.0, pages: vec![asked(request)] };
        let mut frame = Vec::new();
        put_message(&mut frame, Kind::Request, &request);
        self.frames.stream().send(&frame)
    }

    /// Reads the answer to the last request. This method is cancel safe.
    async fn receive(&mut self) -> Result<PageAnswer> {
        let Some((Kind::Answer, payload)) = self.frames.next().await? else {
            return Err(Error::other("the page server has closed the connection"));
        };
        let GetPagesResponse { request_id, mut answers } = decode(payload)?;
        let answer = answers.pop().filter(|_| request_id == self.request_id && answers.is_empty());
        answer.ok_or_else(|| Error::other("the page server has answered another request"))
    }
}

impl Loan {
    /// Reads a page. The first poll may block the thread for a few milliseconds.
    pub async fn read(mut self, branch: BranchId, request: &GetPage) -> Result<PageAnswer> {
        let idle = self.pool.idle.lock().pop_back();
        if let Some((link, _)) = idle {
            match self.exchange(link, branch, request).await {
                Ok(answer) => return Ok(answer),
                // The server may have restarted, which has ended the other idle connections too.
                Err(_) => self.pool.idle.lock().clear(),
            }
        }
        let link = Box::pin(timeout(CONNECT_TIMEOUT + HELLO_TIMEOUT, self.pool.connect())).await??;
        self.exchange(link, branch, request).await
    }

    async fn exchange(&mut self, mut link: Link, branch: BranchId, request: &GetPage) -> Result<PageAnswer> {
        link.send(branch, request)?;
        let answer = self.waiting.insert(link).receive().await;
        let link = self.waiting.take().expect("it has just answered");
        answer.inspect(|_| self.pool.give_back(link))
    }
}

impl Drop for Loan {
    /// Saves the connection of a read that was hedged or cancelled. A handshake for each would add to the load of a slow server.
    fn drop(&mut self) {
        let (Some(mut link), Ok(runtime)) = (self.waiting.take(), Handle::try_current()) else { return };
        let pool = self.pool.clone();
        let permit = self.permit.take();
        runtime.spawn(async move {
            if let Ok(Ok(_)) = timeout(ABANDONED_FOR, link.receive()).await {
                pool.give_back(link);
            }
            drop(permit);
        });
    }
}
