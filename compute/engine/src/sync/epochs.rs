//! The contract of epoch-based reclamation, for models: deferred work runs as soon as the guards that preceded it have ended.
//!
//! `crossbeam_epoch` runs it later, which would hide a missing guard, and its atomics are not visible to loom.

use super::model;

/// The epoch guards and the deferred work of one loom execution.
#[derive(Default)]
pub(super) struct Epochs {
    last: u64,
    /// The numbers of the active guards, in ascending order.
    open: Vec<u64>,
    /// The deferred functions, each with the number of the last guard that preceded it.
    deferred: Vec<(u64, Box<dyn FnOnce()>)>,
}

/// An epoch guard.
pub(crate) enum Guard {
    Real(crossbeam_epoch::Guard),
    Modelled(u64),
}

/// Returns the epoch state of the running loom model, or `None` outside a race.
fn epochs() -> Option<loom::sync::MutexGuard<'static, Epochs>> {
    Some(model::current()?.epochs.lock().expect("a panic ends the model"))
}

/// Returns a modelled epoch guard while running under loom, and otherwise the guard from `pin`.
pub(crate) fn pin_with(pin: impl FnOnce() -> crossbeam_epoch::Guard) -> Guard {
    let Some(mut epochs) = epochs() else { return Guard::Real(pin()) };
    epochs.last += 1;
    let number = epochs.last;
    epochs.open.push(number);
    Guard::Modelled(number)
}

impl Guard {
    pub(crate) fn defer(&self, work: impl FnOnce() + Send + 'static) {
        match self {
            Guard::Real(guard) => guard.defer(work),
            Guard::Modelled(_) => {
                let mut epochs = epochs().expect("a guard ends within its race");
                let last = epochs.last;
                epochs.deferred.push((last, Box::new(work)));
            }
        }
    }

    pub(crate) fn flush(&self) {
        if let Guard::Real(guard) = self {
            guard.flush();
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let Guard::Modelled(number) = *self else { return };
        let Some(mut epochs) = epochs() else { return };
        epochs.open.retain(|open| *open != number);
        let oldest = epochs.open.first().copied().unwrap_or(u64::MAX);
        let due: Vec<_> = epochs.deferred.extract_if(.., |(last, _)| *last < oldest).collect();
        drop(epochs);
        due.into_iter().for_each(|(_, work)| work());
    }
}
