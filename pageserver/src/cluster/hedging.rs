//! Hedged reads of a shard that has an owner and a secondary. Both make the same pages, so the first answer counts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_pageserver_api::client::breaker::CircuitBreaker;
use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, PageImage, is_long_scan};
use alluvium_pageserver_api::metrics::HEDGED_READS;
use alluvium_storage::BranchId;
use tokio::time::{Instant, timeout};

/// A read is hedged after this multiple of the server's usual latency, within the limits below.
const USUAL_TIMES: u32 = 3;
const SOONEST: Duration = Duration::from_millis(5);
const LATEST: Duration = Duration::from_millis(60);
/// The time added to the hedging delay for each page of the read.
const TIME_PER_PAGE: Duration = Duration::from_micros(100);
/// The hedging delay of a long scan's read. Such a read waits behind the scan's other reads and often for the object store, so a
/// shorter delay would have both servers make all pages.
const LONG_SCAN_DELAY: Duration = Duration::from_secs(1);

type Answers = Vec<Result<PageImage, PageError>>;

/// A client of one page server, with what it has observed.
pub(super) struct Connection {
    pub client: Arc<dyn PageClient>,
    breaker: CircuitBreaker,
    /// The moving average of the server's read latency.
    usual_us: AtomicU64,
}

/// Returns whether a response is final, because the shard's other server would give the same response.
fn is_final(answer: &Result<PageImage, PageError>) -> bool {
    matches!(answer, Ok(_) | Err(PageError::NotFound { .. } | PageError::BelowHorizon { .. }))
}

fn is_of_long_scan(requests: &[GetPage]) -> bool {
    requests.first().is_some_and(|first| is_long_scan(first.priority, requests.len()))
}

impl Connection {
    pub fn new(client: Arc<dyn PageClient>) -> Connection {
        Connection { client, breaker: CircuitBreaker::default(), usual_us: AtomicU64::new(0) }
    }

    fn hedge_after(&self, requests: &[GetPage]) -> Duration {
        if is_of_long_scan(requests) {
            return LONG_SCAN_DELAY;
        }
        let usual = Duration::from_micros(self.usual_us.load(Ordering::Relaxed));
        (usual * USUAL_TIMES).clamp(SOONEST, LATEST) + TIME_PER_PAGE * requests.len() as u32
    }

    async fn read(&self, branch: BranchId, requests: &[GetPage]) -> Answers {
        let began = Instant::now();
        let answers = self.client.get_pages(branch, requests).await;
        let is_away = |answer: &Result<PageImage, PageError>| {
            matches!(answer, Err(PageError::Unavailable { .. } | PageError::NotServed { .. }))
        };
        if answers.iter().any(is_away) {
            self.breaker.failed();
        } else if is_of_long_scan(requests) {
            // Its latency must not delay the hedging of other reads.
            self.breaker.answered();
        } else {
            self.breaker.answered();
            let took_us = began.elapsed().min(LATEST).as_micros() as u64;
            self.usual_us.store((7 * self.usual_us.load(Ordering::Relaxed) + took_us) / 8, Ordering::Relaxed);
        }
        answers
    }
}

/// Reads from the preferred server, and from the other one if that fails or is late. Where neither has a page, the error is the
/// owner's.
pub(super) async fn read(
    owner: &Connection,
    secondary: &Connection,
    prefers_secondary: bool,
    branch: BranchId,
    requests: &[GetPage],
) -> Answers {
    let secondary_first = match (owner.breaker.is_closed(), secondary.breaker.is_closed()) {
        (true, false) => false,
        (false, true) => true,
        _ => prefers_secondary,
    };
    let (first, second) = if secondary_first { (secondary, owner) } else { (owner, secondary) };
    let mut asked = std::pin::pin!(first.read(branch, requests));
    let mut hedge = std::pin::pin!(second.read(branch, requests));
    let (of_first, of_second) = match timeout(first.hedge_after(requests), &mut asked).await {
        Ok(answers) if answers.iter().all(is_final) => return answers,
        Ok(answers) => (answers, hedge.await),
        Err(_) => {
            metrics::counter!(HEDGED_READS, "tier" => "page_server").increment(1);
            tokio::select! {
                biased;
                answers = &mut asked => match answers.iter().all(is_final) {
                    true => return answers,
                    false => (answers, hedge.await),
                },
                answers = &mut hedge => match answers.iter().all(is_final) {
                    true => {
                        first.breaker.was_late();
                        return answers;
                    }
                    false => (asked.await, answers),
                },
            }
        }
    };
    let (of_owner, of_secondary) = if secondary_first { (of_second, of_first) } else { (of_first, of_second) };
    let better = |(of_owner, of_secondary): (Result<PageImage, PageError>, _)| {
        if of_owner.is_err() && is_final(&of_secondary) { of_secondary } else { of_owner }
    };
    of_owner.into_iter().zip(of_secondary).map(better).collect()
}
