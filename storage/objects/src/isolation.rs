//! The switch that keeps a whole process away from buckets.
//!
//! It is checked where the clients of the providers are made. So it also covers callers that know nothing of it.

use std::sync::atomic::{AtomicBool, Ordering};

use super::BucketError;

static ARE_BUCKETS_FORBIDDEN: AtomicBool = AtomicBool::new(false);

/// Makes every later attempt of this process to open a bucket fail, whatever its credentials are. This cannot be undone.
pub fn forbid_buckets() {
    ARE_BUCKETS_FORBIDDEN.store(true, Ordering::SeqCst);
}

/// Fails if [`forbid_buckets`] has been called.
pub(super) fn check() -> Result<(), BucketError> {
    if ARE_BUCKETS_FORBIDDEN.load(Ordering::SeqCst) { Err(BucketError::Forbidden) } else { Ok(()) }
}
