//! [`Pacing`]: pauses in the reading of a log that grows by many small commits.
//!
//! A log in the same process wakes its readers for every group of commits, although no commit waits for a page server. A shard
//! that has caught up with such a log pauses, and then reads all that has been appended meanwhile. A request that needs more log
//! ends the pause. A log in another process merges its messages by itself, so they are too few to cause a pause.

use std::time::Duration;

use alluvium_logstore_api::client::LogError;
use alluvium_logstore_api::client::filter::{Pieces, StreamPiece};
use alluvium_storage::Lsn;
use futures::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The length of a pause, and of the period in which pieces are counted.
const PERIOD: Duration = Duration::from_millis(20);
/// The number of pieces in a period from which a pause saves more than its timer costs.
const MIN_PIECES: u32 = 6;
/// The amount of log in a period from which the shard does not pause, because it follows a load or is catching up.
const MAX_BYTES: u64 = 256 << 10;
/// The time without pauses after a pause in which few pieces have gathered. A source that fetches each piece on demand makes no
/// progress during a pause, and loses only a tenth of its time this way.
const BACKOFF: Duration = Duration::from_millis(200);

/// A subscription to the log that is read with pauses.
pub(super) struct Pacing {
    pieces: Pieces,
    /// The highest LSN for which a request has waited. It is subscribed to only during a pause, on which [`end_pauses`] relies.
    awaited: watch::Sender<Lsn>,
    /// The end of the last piece.
    position: Lsn,
    period: Period,
    paused_until: Option<Instant>,
    /// Whether the pieces that have gathered during a pause are being read.
    is_draining: bool,
    /// The earliest beginning of a period that may end in a pause.
    next_pause: Instant,
}

/// The reading since a recent moment.
struct Period {
    began: Instant,
    start_lsn: Lsn,
    pieces: u32,
}

impl Period {
    fn begin(start_lsn: Lsn) -> Self {
        Self { began: Instant::now(), start_lsn, pieces: 0 }
    }
}

impl Pacing {
    /// Wraps a subscription that begins at `position`.
    pub(super) fn new(pieces: Pieces, position: Lsn, awaited: watch::Sender<Lsn>) -> Self {
        let period = Period::begin(position);
        Self { pieces, awaited, position, next_pause: period.began, period, paused_until: None, is_draining: false }
    }

    /// Returns the next item of the subscription. A call that is cancelled loses no item, and does not prolong a pause.
    pub(super) async fn next(&mut self) -> Option<Result<StreamPiece, LogError>> {
        let item = self.receive().await;
        if let Some(Ok(piece)) = &item {
            if self.period.began.elapsed() >= PERIOD {
                self.period = Period::begin(self.position);
            }
            self.period.pieces += 1;
            self.position = self.position.max(piece.end_lsn());
        }
        item
    }

    async fn receive(&mut self) -> Option<Result<StreamPiece, LogError>> {
        loop {
            if let Some(until) = self.paused_until {
                let position = self.position;
                _ = timeout_at(until, self.awaited.subscribe().wait_for(|awaited| *awaited > position)).await;
                self.paused_until = None;
                self.is_draining = true;
                self.period = Period::begin(position);
            }
            let is_trickle = self.period.pieces >= MIN_PIECES && self.position.since(self.period.start_lsn) < MAX_BYTES;
            let may_pause = is_trickle && self.period.began >= self.next_pause;
            if !may_pause && !self.is_draining {
                break;
            }
            // This poll does not leave the task's waker with the log.
            if let Some(item) = self.pieces.next().now_or_never() {
                return item;
            }
            self.is_draining = false;
            if !may_pause {
                // The last pause has saved few wake-ups, or has held up a load.
                self.next_pause = Instant::now() + BACKOFF;
                break;
            }
            self.paused_until = Some(Instant::now() + PERIOD);
        }
        self.pieces.next().await
    }
}

/// Ends all pauses for good, and waits until the reader has resumed. A shard's last flush then includes the latest commits.
pub(crate) async fn end_pauses(awaited: &watch::Sender<Lsn>) {
    awaited.send_replace(Lsn::MAX);
    awaited.closed().await;
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use alluvium_logstore_api::client::LogChunk;
    use alluvium_storage::Epoch;

    use super::*;

    const COMMITS: u64 = 46;

    /// Reads a log that grows by `bytes` every `interval_ms`, and returns the number of moments at which pieces were read.
    async fn wake_ups(interval_ms: u64, bytes: u64, is_awaited: bool) -> u64 {
        let began = Instant::now();
        let due = move |number: u64| began + Duration::from_millis(number * interval_ms);
        let (sender, receiver) = tokio::sync::mpsc::channel(COMMITS as usize);
        let awaited = watch::Sender::new(Lsn::ZERO);
        let write = async {
            for number in 0..COMMITS {
                tokio::time::sleep_until(due(number)).await;
                let start_lsn = Lsn(number * bytes);
                let chunk = LogChunk { start_lsn, epoch: Epoch(1), bytes: vec![0; bytes as usize].into() };
                assert!(sender.try_send(Ok(StreamPiece::Whole(chunk))).is_ok());
                if is_awaited {
                    awaited.send_replace(start_lsn.advance(bytes));
                }
            }
        };
        let pieces = tokio_stream::wrappers::ReceiverStream::new(receiver).boxed();
        let mut pacing = Pacing::new(pieces, Lsn::ZERO, awaited.clone());
        let mut moments = BTreeSet::new();
        let read = async {
            for number in 0..COMMITS {
                assert_eq!(pacing.next().await.unwrap().unwrap().end_lsn(), Lsn((number + 1) * bytes));
                assert!(due(number).elapsed() < 2 * PERIOD);
                moments.insert(Instant::now());
            }
        };
        tokio::join!(write, read);
        moments.len() as u64
    }

    #[tokio::test(start_paused = true)]
    async fn only_frequent_small_commits_are_read_together() {
        assert!(wake_ups(2, 100, false).await <= 11);
        assert_eq!(wake_ups(2, 100, true).await, COMMITS, "a request ends a pause");
        assert_eq!(wake_ups(10, 100, false).await, COMMITS, "rare commits need no timer");
        assert_eq!(wake_ups(2, MAX_BYTES / 4, false).await, COMMITS, "a load is read at once");
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_that_fetches_on_demand_is_rarely_paused() {
        let fetch = async |number| {
            tokio::time::sleep(Duration::from_millis(1)).await;
            Ok(StreamPiece::Whole(LogChunk { start_lsn: Lsn(number), epoch: Epoch(1), bytes: vec![0].into() }))
        };
        let pieces = futures::stream::iter(0..1000).then(fetch).boxed();
        let mut pacing = Pacing::new(pieces, Lsn::ZERO, watch::Sender::new(Lsn::ZERO));
        let began = Instant::now();
        while pacing.next().await.is_some() {}
        assert!(began.elapsed() < Duration::from_millis(1150), "{:?}", began.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopping_shard_resumes_its_reader_first() {
        let awaited = watch::Sender::new(Lsn::ZERO);
        let mut pacing = Pacing::new(futures::stream::empty().boxed(), Lsn::ZERO, awaited.clone());
        let until = Instant::now() + PERIOD;
        pacing.paused_until = Some(until);
        let reader = tokio::spawn(async move { pacing.next().await });
        tokio::time::sleep(PERIOD / 4).await;
        assert!(!reader.is_finished());
        end_pauses(&awaited).await;
        assert!(reader.is_finished() && Instant::now() < until);
    }
}
