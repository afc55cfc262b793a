//! [`Openings`]: the bound on the connections of a port that have not authenticated.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The maximum number of connections in start-up. A further connection displaces the oldest, so that a flood of silent
/// connections cannot lock out real clients.
pub const OPENING_CONNECTIONS: usize = 500;

/// Connections that are being opened, oldest first.
#[derive(Clone, Default)]
pub struct Openings {
    queue: Arc<Mutex<VecDeque<Arc<Notify>>>>,
}

/// A slot among the connections in start-up. Dropping it frees the slot.
pub struct Opened {
    openings: Openings,
    displaced: Arc<Notify>,
}

impl Openings {
    /// Takes a free slot, or else that of the oldest connection.
    pub fn take(&self) -> Opened {
        let displaced = Arc::new(Notify::new());
        let mut queue = self.queue.lock();
        if queue.len() >= OPENING_CONNECTIONS
            && let Some(oldest) = queue.pop_front()
        {
            oldest.notify_one();
        }
        queue.push_back(displaced.clone());
        Opened { openings: self.clone(), displaced }
    }
}

impl Opened {
    /// Resolves when the slot has been given to a newer connection. The caller must then close its own connection.
    pub async fn displaced(&self) {
        self.displaced.notified().await;
    }

    /// Frees the slot before it is dropped.
    pub fn release(&self) {
        self.openings.queue.lock().retain(|other| !Arc::ptr_eq(other, &self.displaced));
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        self.release();
    }
}
