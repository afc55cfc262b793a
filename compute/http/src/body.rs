//! [`RequestBody`]: the body of a request, within its limits of size and time.

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use tokio::time::{Instant, timeout_at};

use crate::failure::{Failure, violation};
use crate::limits::REQUEST_BYTES;
use crate::memory::Memory;

/// The part of a body that has not been read.
pub struct RequestBody {
    incoming: Incoming,
    timeout: Duration,
    /// The end of the timeout. It begins with the first read, because a slow login is not the client's fault.
    deadline: Option<Instant>,
    read_bytes: usize,
}

impl RequestBody {
    /// A body that must arrive within `timeout`.
    pub fn new(incoming: Incoming, timeout: Duration) -> RequestBody {
        RequestBody { incoming, timeout, deadline: None, read_bytes: 0 }
    }

    /// Reads the whole body. It takes memory as it arrives, and not as it is announced.
    pub async fn read(&mut self, memory: &Memory) -> Result<Vec<u8>, Failure> {
        let mut body = Vec::new();
        while let Some(piece) = self.next_piece().await? {
            if self.incoming.size_hint().lower().saturating_add(self.read_bytes as u64) > REQUEST_BYTES as u64 {
                return Err(Failure::too_large(StatusCode::PAYLOAD_TOO_LARGE, "request", REQUEST_BYTES));
            }
            memory.append(&mut body, &piece)?;
        }
        Ok(body)
    }

    /// Skips the rest of the body. A socket that is closed with unread input is reset, and the client would then not see its error.
    pub async fn discard(mut self) {
        while self.read_bytes <= 2 * REQUEST_BYTES && matches!(self.next_piece().await, Ok(Some(_))) {}
    }

    async fn next_piece(&mut self) -> Result<Option<Bytes>, Failure> {
        if self.incoming.is_end_stream() {
            return Ok(None);
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + self.timeout);
        let late = |_| Failure::new(StatusCode::REQUEST_TIMEOUT, &violation("the request did not arrive in time"));
        let Some(frame) = timeout_at(deadline, self.incoming.frame()).await.map_err(late)? else { return Ok(None) };
        let frame = frame.map_err(|error| violation(format!("cannot read the request: {error}")))?;
        // A frame without data holds trailers, which have no meaning here.
        let piece = frame.into_data().unwrap_or_default();
        self.read_bytes += piece.len();
        Ok(Some(piece))
    }
}
