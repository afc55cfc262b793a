//! [`HeldTypes`]: the reference through which a context keeps a catalog alive.

use std::ops::Deref;
use std::sync::Arc;

use crate::TypeLookup;

/// A reference to a catalog, for looking up user-defined types.
#[derive(Clone)]
pub enum HeldTypes {
    /// The catalog's own reference count, which all its users change.
    Shared(Arc<dyn TypeLookup>),
    /// A handle whose reference count only one session changes.
    Session(Arc<dyn AsRef<dyn TypeLookup> + Send + Sync>),
}

impl<T: TypeLookup> From<Arc<T>> for HeldTypes {
    fn from(catalog: Arc<T>) -> Self {
        Self::Shared(catalog)
    }
}

impl Deref for HeldTypes {
    type Target = dyn TypeLookup;

    #[inline]
    fn deref(&self) -> &Self::Target {
        match self {
            Self::Shared(catalog) => &**catalog,
            Self::Session(handle) => (**handle).as_ref(),
        }
    }
}
