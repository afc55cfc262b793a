//! Deduplication of concurrent requests: callers that want the same key share one computation and its result.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// The computations that are under way, by key. It has an entry only while a caller waits for it.
#[derive(Debug)]
pub(super) struct SingleFlight<K, V> {
    flights: Mutex<HashMap<K, Arc<OnceCell<V>>>>,
}

/// A guard for one caller that waits on a shared computation. Dropping the last guard removes the computation's entry.
struct Passenger<'a, K: Eq + Hash, V> {
    flights: &'a Mutex<HashMap<K, Arc<OnceCell<V>>>>,
    key: K,
    cell: Option<Arc<OnceCell<V>>>,
}

impl<K: Eq + Hash, V> Drop for Passenger<'_, K, V> {
    fn drop(&mut self) {
        let (mut flights, Some(cell)) = (self.flights.lock(), self.cell.take()) else { return };
        let is_listed = flights.get(&self.key).is_some_and(|listed| Arc::ptr_eq(listed, &cell));
        // A result is not handed to later callers: it may be an error that has passed.
        if is_listed && (cell.initialized() || Arc::strong_count(&cell) == 2) {
            flights.remove(&self.key);
        }
        drop(cell);
    }
}

impl<K, V> Default for SingleFlight<K, V> {
    fn default() -> Self {
        SingleFlight { flights: Mutex::default() }
    }
}

impl<K: Clone + Eq + Hash, V: Clone> SingleFlight<K, V> {
    /// The result of `work`, or of the work for the same key that is under way. If that is cancelled, a waiter runs its own.
    pub async fn run(&self, key: K, work: impl Future<Output = V>) -> V {
        let cell = self.flights.lock().entry(key.clone()).or_default().clone();
        let passenger = Passenger { flights: &self.flights, key, cell: Some(cell) };
        passenger.cell.as_ref().expect("taken only when dropped").get_or_init(|| work).await.clone()
    }
}
