//! Hedged writes. Object stores leave a few requests unanswered, and their timeout is longer than the archive may lag.

use std::time::Duration;

use tokio::sync::Semaphore;

use super::ArchiveConfig;

/// The divisor of [`ArchiveConfig::max_lag`] that gives the delay before a write is hedged.
const HEDGES_IN_MAX_LAG: u32 = 5;
/// The minimum delay before a request is hedged, so that ordinary requests are not duplicated however short the allowed
/// lag is.
const LEAST_PATIENCE: Duration = Duration::from_millis(500);

/// Sends a request, and sends it again if the response is late. Returns the first response. Conditional writes of the
/// same bytes may safely overlap: one takes effect, and the other finds its own bytes when it reads the object back.
pub(super) async fn hedged<F: Future>(config: &ArchiveConfig, request: impl Fn() -> F) -> F::Output {
    hedged_in_turn(config, &Semaphore::new(1), request).await
}

/// Sends a request like [`hedged`]. The second request waits for a permit of `turn`, which concurrent callers share.
pub(super) async fn hedged_in_turn<F: Future>(
    config: &ArchiveConfig,
    turn: &Semaphore,
    request: impl Fn() -> F,
) -> F::Output {
    let mut first = std::pin::pin!(request());
    let patience = (config.max_lag / HEDGES_IN_MAX_LAG).max(LEAST_PATIENCE);
    if let Ok(answer) = tokio::time::timeout(patience, &mut first).await {
        return answer;
    }
    let second = async move {
        let _turn = turn.acquire().await;
        request().await
    };
    tokio::select! {
        biased;
        answer = first => answer,
        answer = second => answer,
    }
}
