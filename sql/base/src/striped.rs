//! [`Striped`]: state that each session changes under a mutex that few others use. Rare readers visit all stripes.

use parking_lot::{Mutex, MutexGuard};

/// The number of stripes. Sessions whose process numbers differ by a multiple of this number share a stripe.
const STRIPES: usize = 128;

/// One stripe of a lock-striped value, aligned so that it shares no cache line with other stripes.
#[repr(align(128))]
struct Stripe<T>(Mutex<T>);

/// State that is divided into stripes, so that each session changes it under a mutex that few other sessions use.
/// Readers are rare and visit all stripes.
pub struct Striped<T>(Box<[Stripe<T>]>);

impl<T: Default> Default for Striped<T> {
    fn default() -> Self {
        Self((0..STRIPES).map(|_| Stripe(Mutex::default())).collect())
    }
}

impl<T> Striped<T> {
    /// Locks the stripe of a session, given its process number.
    #[inline]
    pub fn lock(&self, process: u32) -> MutexGuard<'_, T> {
        self.0[process as usize % STRIPES].0.lock()
    }

    /// Locks one stripe after the other. The order is always the same, so the guards may be kept.
    pub fn lock_each(&self) -> impl Iterator<Item = MutexGuard<'_, T>> {
        self.0.iter().map(|stripe| stripe.0.lock())
    }
}
