//! [`HeldCatalog`]: a reference to a catalog that a statement can take without a write to memory that all sessions share.
//!
//! Cloning an `Arc<Catalog>` moves the cache line of its count to the cloning core, which limits the statements of all cores together.
//! So each session has a *handle* with a count of its own. The manager owns the handles, and drops those of a catalog that it replaces.
//! An idle session therefore keeps no dropped definitions in memory.

use std::ops::Deref;
use std::sync::{Arc, Weak};

use alluvium_base::supervision::unsupervised;
use alluvium_types::TypeLookup;
use alluvium_types::functions::HeldTypes;
use parking_lot::Mutex;

use crate::Catalog;

/// A reference that keeps a catalog alive while a statement uses it.
#[derive(Clone)]
pub struct HeldCatalog(Holder);

#[derive(Clone)]
enum Holder {
    Shared(Arc<Catalog>),
    Session(Arc<Handle>),
}

struct Handle(Arc<Catalog>);

impl AsRef<dyn TypeLookup> for Handle {
    #[inline]
    fn as_ref(&self) -> &dyn TypeLookup {
        &*self.0
    }
}

impl From<Arc<Catalog>> for HeldCatalog {
    fn from(catalog: Arc<Catalog>) -> Self {
        Self(Holder::Shared(catalog))
    }
}

impl From<HeldCatalog> for HeldTypes {
    #[inline]
    fn from(held: HeldCatalog) -> Self {
        match held.0 {
            Holder::Shared(catalog) => Self::Shared(catalog),
            Holder::Session(handle) => Self::Session(handle),
        }
    }
}

impl Deref for HeldCatalog {
    type Target = Arc<Catalog>;

    #[inline]
    fn deref(&self) -> &Arc<Catalog> {
        match &self.0 {
            Holder::Shared(catalog) => catalog,
            Holder::Session(handle) => &handle.0,
        }
    }
}

/// A session's way to its handle.
#[derive(Default)]
pub(crate) struct SessionHandle(Weak<Handle>);

impl SessionHandle {
    /// Returns the catalog of the handle, unless it has been replaced and no statement uses it any more.
    #[inline]
    pub fn catalog(&self) -> Option<HeldCatalog> {
        self.0.upgrade().map(|handle| HeldCatalog(Holder::Session(handle)))
    }
}

/// The handles of all sessions.
#[derive(Default)]
pub(crate) struct Handles(Mutex<Vec<Arc<Handle>>>);

impl Handles {
    /// Makes a handle for a catalog. `is_newest` must return false from before the call of [`Handles::retain`] that replaces it.
    pub fn add(&self, catalog: &Arc<Catalog>, is_newest: impl FnOnce(&Arc<Catalog>) -> bool) -> SessionHandle {
        // The list and its entries outlive the statement.
        unsupervised(|| {
            let mut handles = self.0.lock();
            if !is_newest(catalog) {
                return SessionHandle::default();
            }
            if handles.len() == handles.capacity() {
                // A handle without a weak reference belongs to a session that has ended.
                handles.retain(|handle| Arc::weak_count(handle) > 0);
                let live = handles.len();
                handles.reserve(live);
            }
            let handle = Arc::new(Handle(Arc::clone(catalog)));
            let own = SessionHandle(Arc::downgrade(&handle));
            handles.push(handle);
            own
        })
    }

    /// Drops the handles of the catalogs that have been replaced.
    pub fn retain(&self, is_newest: impl Fn(&Arc<Catalog>) -> bool) {
        let replaced: Vec<_> = self.0.lock().extract_if(.., |handle| !is_newest(&handle.0)).collect();
        // A catalog may take long to drop, so the mutex is not held meanwhile.
        drop(replaced);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_end_with_their_catalog_or_their_session() {
        let handles = Handles::default();
        let catalog = Arc::new(Catalog::default());
        let own = handles.add(&catalog, |_| true);
        (0..1000).for_each(|_| drop(handles.add(&catalog, |_| true)));
        assert!(Arc::strong_count(&catalog) <= 8, "{} references", Arc::strong_count(&catalog));
        assert!(own.catalog().is_some_and(|held| Arc::ptr_eq(&held, &catalog)));
        handles.retain(|_| false);
        let late = handles.add(&catalog, |_| false);
        assert!(own.catalog().is_none() && late.catalog().is_none());
        assert_eq!(Arc::strong_count(&catalog), 1);
    }
}
