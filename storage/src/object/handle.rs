//! [`StoreHandle`]: an object store, for code that only passes it on.

use std::any::Any;
use std::sync::Arc;

/// An open object store that gives no access to its objects. The SQL engine and the transaction engine carry a store from their
/// host to the component that uses it, and so need no client of their own. The crate `objects` makes and opens handles.
#[derive(Clone, Debug)]
pub struct StoreHandle(pub Arc<dyn Any + Send + Sync>);
