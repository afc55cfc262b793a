//! The contexts of bodies that reach the catalog or the snapshot, and the ways from an [`EvalContext`] to the parts of its session.

use std::ops::Deref;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::functions::system::service::ServiceRequest;
use alluvium_types::functions::{EvalContext, FunctionRows, Reach, ValueContext};
use alluvium_types::{Datum, RowType};

use super::dispatch::session_of;
use super::{CatalogAccess, SessionAccess, SnapshotAccess};
use crate::Oid;

/// A context that has a role. [`ValueContext`] must never implement this trait.
pub trait ReachesCatalog {
    /// Returns the catalog, the roles and the settings of the caller. Fails with 0A000 without a session.
    fn caller(&self) -> Result<&dyn CatalogAccess>;
}

/// The context of a whole statement. Each method fails with 0A000 if the statement lacks the part that it needs.
pub trait ReachesSession {
    /// Returns the part of the session that runs queries and routines.
    fn reader(&self) -> Result<&dyn SnapshotAccess>;

    /// Returns the whole session.
    fn session(&self) -> Result<&Arc<dyn SessionAccess>>;

    /// Passes a request to its service. `args` are the arguments of the SQL function, unless the request itself holds them.
    fn ask_service<R: ServiceRequest>(&self, request: R, args: &[Datum]) -> Result<R::Answer>;

    /// Returns the OID of the extension whose script is running, if any. Only a whole session runs scripts.
    fn scripted_extension(&self) -> Option<Oid>;
}

impl ReachesCatalog for EvalContext {
    #[inline]
    fn caller(&self) -> Result<&dyn CatalogAccess> {
        Ok(&**session_of(self, Reach::Catalog)?)
    }
}

impl ReachesSession for EvalContext {
    fn reader(&self) -> Result<&dyn SnapshotAccess> {
        Ok(&**session_of(self, Reach::Snapshot)?)
    }

    #[inline]
    fn session(&self) -> Result<&Arc<dyn SessionAccess>> {
        session_of(self, Reach::Session)
    }

    fn ask_service<R: ServiceRequest>(&self, request: R, args: &[Datum]) -> Result<R::Answer> {
        match self.session()?.clone().pass_request(&request, args, self)? {
            Some(answer) => Ok(*answer.downcast().expect("a handler returns the answer type of its request")),
            None => R::without_service(),
        }
    }

    fn scripted_extension(&self) -> Option<Oid> {
        self.session().ok()?.scripted_extension()
    }
}

/// The context of a function that reads the catalog, the roles or the settings.
pub struct CatalogContext<'a> {
    pub(super) values: &'a ValueContext,
    pub(super) caller: &'a dyn CatalogAccess,
}

impl Deref for CatalogContext<'_> {
    type Target = ValueContext;

    fn deref(&self) -> &ValueContext {
        self.values
    }
}

impl ReachesCatalog for CatalogContext<'_> {
    fn caller(&self) -> Result<&dyn CatalogAccess> {
        Ok(self.caller)
    }
}

/// The context of a function that also runs queries. They run with the privileges of the caller, and cannot write.
pub struct SnapshotContext<'a> {
    pub(super) eval: &'a EvalContext,
    pub(super) session: &'a Arc<dyn SessionAccess>,
}

impl Deref for SnapshotContext<'_> {
    type Target = ValueContext;

    fn deref(&self) -> &ValueContext {
        self.eval
    }
}

impl ReachesCatalog for SnapshotContext<'_> {
    fn caller(&self) -> Result<&dyn CatalogAccess> {
        Ok(&**self.session)
    }
}

impl SnapshotContext<'_> {
    /// Starts a query at the snapshot of the calling statement. Returns its columns and its rows.
    pub fn open_query(&self, sql: &str) -> Result<(RowType, FunctionRows)> {
        self.session.clone().open_query(sql, self.eval)
    }

    /// Returns `work_mem` in bytes, and the space for temporary files beyond it.
    pub fn sort_space(&self) -> Result<(usize, Arc<SpillSpace>)> {
        self.session.sort_space()
    }
}
