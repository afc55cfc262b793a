//! The primitives of code that is checked by loom.
//!
//! In the program they are the usual ones. In this crate's unit tests they are wrappers, which act on loom's primitives during a model and on
//! the usual ones otherwise. So the models run the real source in the ordinary test build.

#[cfg(test)]
mod checked;
#[cfg(test)]
mod epochs;
#[cfg(test)]
pub(crate) mod model;
pub(crate) mod striped;

#[cfg(not(test))]
pub(crate) use {
    crossbeam_epoch::Guard,
    parking_lot::{Condvar, Mutex, MutexGuard},
    std::sync::atomic::{AtomicU32, AtomicU64},
};

#[cfg(test)]
pub(crate) use self::{
    checked::{AtomicU32, AtomicU64, Condvar, Mutex, MutexGuard},
    epochs::{Guard, pin_with},
};

/// Returns the epoch guard from `pin`. Loom models use their own version of this function.
#[cfg(not(test))]
#[inline(always)]
pub(crate) fn pin_with(pin: impl FnOnce() -> Guard) -> Guard {
    pin()
}
