//! The two sizes of a test that would exceed its budget of CPU time in the gate.
//!
//! `tests/long` finds the tests that call this function, and runs them at the full size.

/// Returns `full` if `ALLUVIUM_FULL_SIZE` is set, and otherwise `in_gate`.
pub fn size<T>(in_gate: T, full: T) -> T {
    if std::env::var_os("ALLUVIUM_FULL_SIZE").is_some() { full } else { in_gate }
}
