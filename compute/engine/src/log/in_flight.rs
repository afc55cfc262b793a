//! [`InFlight`]: a few futures that one task awaits together, without waking itself.
//!
//! `FuturesUnordered` yields whenever it has polled all its futures in vain, which happens each time that a single append begins.
//! Tokio answers a yield by waking another worker, so every group of commits would wake a thread that has nothing to do.

use std::pin::Pin;
use std::task::Poll;

/// Unfinished futures, oldest first. Each wake-up polls all of them, so the caller must keep their number small.
pub(super) struct InFlight<F>(Vec<Pin<Box<F>>>);

impl<F: Future> InFlight<F> {
    pub(super) fn new() -> Self {
        Self(Vec::new())
    }

    /// Adds a future. Futures are first polled in the order in which they were added.
    pub(super) fn push(&mut self, future: F) {
        self.0.push(Box::pin(future));
    }

    /// Removes the oldest future that is ready, and returns its output. It never resolves while there is no future.
    pub(super) async fn next(&mut self) -> F::Output {
        std::future::poll_fn(|task| {
            for position in 0..self.0.len() {
                if let Poll::Ready(output) = self.0[position].as_mut().poll(task) {
                    self.0.remove(position);
                    return Poll::Ready(output);
                }
            }
            Poll::Pending
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Poll, Wake, Waker};

    use tokio::sync::oneshot;

    use super::InFlight;

    #[derive(Default)]
    struct WakeUps(AtomicUsize);

    impl Wake for WakeUps {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_an_answer_wakes_the_task() {
        let wake_ups = Arc::new(WakeUps::default());
        let waker = Waker::from(wake_ups.clone());
        let mut task = Context::from_waker(&waker);
        let mut in_flight = InFlight::new();
        let mut senders = Vec::new();
        for _ in 0..3 {
            let (sender, answer) = oneshot::channel();
            senders.push(sender);
            in_flight.push(answer);
            assert!(pin!(in_flight.next()).poll(&mut task).is_pending());
        }
        // The newest future is answered first, and need not wait for the others.
        for (answered, sender) in senders.into_iter().rev().enumerate() {
            assert_eq!(wake_ups.0.load(Ordering::Relaxed), answered);
            sender.send(answered).unwrap();
            assert_eq!(pin!(in_flight.next()).poll(&mut task), Poll::Ready(Ok(answered)));
            assert!(pin!(in_flight.next()).poll(&mut task).is_pending());
        }
    }
}
