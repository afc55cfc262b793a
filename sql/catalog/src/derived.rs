//! [`Derived`]: a cache in a descriptor for what a higher crate computes from it.

use std::any::Any;
use std::sync::OnceLock;

use crate::error::{Result, SqlError};

/// A value that is computed from a descriptor on first use, such as its bound expressions.
///
/// A clone is empty, because descriptors are cloned in order to change them.
#[derive(Debug, Default)]
pub struct Derived(OnceLock<Box<dyn Any + Send + Sync>>);

impl Derived {
    /// The value, computed if this is its first use. Errors are not cached. All callers must ask for the same type.
    pub fn get_or_compute<T: Any + Send + Sync>(&self, compute: impl FnOnce() -> Result<T>) -> Result<&T> {
        let value = match self.0.get() {
            Some(value) => value,
            None => {
                let computed = Box::new(compute()?);
                self.0.get_or_init(|| computed)
            }
        };
        value.downcast_ref().ok_or_else(|| SqlError::internal("a descriptor caches a value of another type"))
    }
}

impl Clone for Derived {
    fn clone(&self) -> Self {
        Self::default()
    }
}
