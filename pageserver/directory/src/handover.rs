//! Waiting for a shard that one page server has released and the next has not attached yet.

use std::time::Duration;

use alluvium_pageserver_api::client::PageError;
use tokio::time::{Instant, sleep};

/// The time for which a request waits for a shard that is between two page servers.
const SHARD_MOVES_WITHIN: Duration = Duration::from_secs(3);
/// The pause between two requests to such a shard.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Sends an operator's request, and repeats it while its error is transient. Returns the last error after three seconds.
pub async fn across_handover<T, Response>(request: impl Fn() -> Response) -> Result<T, PageError>
where
    Response: Future<Output = Result<T, PageError>>,
{
    let deadline = Instant::now() + SHARD_MOVES_WITHIN;
    loop {
        match request().await {
            Err(error) if error.is_transient() && Instant::now() < deadline => {}
            response => return response,
        }
        sleep(RETRY_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes a request to a shard that is served after `delay`.
    async fn request_served_after(delay: Duration) -> Result<(), PageError> {
        let served_at = Instant::now() + delay;
        let unavailable = || PageError::Unavailable { reason: "the shard is moving".to_owned() };
        across_handover(|| async { (Instant::now() >= served_at).then_some(()).ok_or_else(unavailable) }).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_for_a_handover_but_not_for_an_outage() {
        assert!(request_served_after(SHARD_MOVES_WITHIN / 2).await.is_ok());
        assert!(request_served_after(SHARD_MOVES_WITHIN * 2).await.is_err());
    }
}
