//! Conversion between an [`ObjectStore`] and the [`StoreHandle`] that lower crates carry.

use std::sync::Arc;

use alluvium_storage::object::StoreHandle;

use crate::ObjectStore;

impl ObjectStore {
    /// Wraps the store for code that only passes it on.
    pub fn into_handle(self) -> StoreHandle {
        StoreHandle(Arc::new(self))
    }

    /// Returns the store that [`ObjectStore::into_handle`] has wrapped.
    pub fn from_handle(handle: &StoreHandle) -> ObjectStore {
        handle.0.downcast_ref::<ObjectStore>().expect("only `into_handle` makes handles").clone()
    }
}
