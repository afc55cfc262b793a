//! Hedged writes. Object stores leave a few requests unanswered, and their timeout is longer than the archive may lag.

use std::time::Duration;

use super::ArchiveConfig;

/// A write is sent again after this share of [`ArchiveConfig::max_lag`].
const HEDGES_IN_MAX_LAG: u32 = 5;
/// Ordinary requests are not doubled, however short the allowed lag is.
const LEAST_PATIENCE: Duration = Duration::from_millis(500);

/// Makes a request, and the same once more if it is late. The first answer counts.
///
/// Conditional writes of the same bytes may overlap: one takes effect, and the other finds its bytes when it reads them back.
pub(super) async fn hedged<F: Future>(config: &ArchiveConfig, request: impl Fn() -> F) -> F::Output {
    let mut first = std::pin::pin!(request());
    let patience = (config.max_lag / HEDGES_IN_MAX_LAG).max(LEAST_PATIENCE);
    if let Ok(answer) = tokio::time::timeout(patience, &mut first).await {
        return answer;
    }
    tokio::select! {
        biased;
        answer = first => answer,
        answer = request() => answer,
    }
}
