//! The meaning of `store://…`, and the privilege that it needs. If the first part is the name of a store, the rest is a path in that
//! store. Otherwise all of it is a path in the server's own.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Privilege, READ_SERVER_FILES_OID, denied};
use alluvium_executor::engine::StorePath;
use alluvium_storage::object::StoreHandle;

use crate::client::Session;
use crate::format::Severity;

/// The prefix of names in object stores.
pub(super) const STORE_SCHEME: &str = "store://";

/// A `store://` URL that the current role may use.
pub(super) struct StoreUrl<'a> {
    store: Option<StoreHandle>,
    /// The text before the path.
    pub root: &'a str,
    path: &'a str,
}

impl StoreUrl<'_> {
    pub fn path(&self) -> StorePath<'_> {
        StorePath { store: self.store.as_ref(), path: self.path }
    }
}

impl Session {
    /// Resolves a URL that begins with [`STORE_SCHEME`]. Fails with 42501 without the privilege.
    pub(super) fn store_url<'a>(&self, url: &'a str, is_export: bool) -> Result<StoreUrl<'a>> {
        let rest = &url[STORE_SCHEME.len()..];
        let (name, path) = rest.split_once('/').unwrap_or((rest, ""));
        let stores = self.context.server.host.stores.as_ref();
        let named = stores.map_or(Ok(None), |stores| stores.open(name, is_export))?;
        let catalog = self.context.catalog()?;
        let role = self.context.role();
        let needed = if is_export { Privilege::Insert } else { Privilege::Select };
        if let Some((entry, store)) = named {
            if !catalog.may_use_store(role, &entry, needed) {
                return Err(denied("store", name));
            }
            return Ok(StoreUrl { store: Some(store), root: &url[..url.len() - path.len()], path });
        }
        let permitted = if is_export {
            self.require_export_privilege()
        } else if catalog.acts_as(role, READ_SERVER_FILES_OID) {
            Ok(())
        } else {
            let message = "must be superuser or have privileges of the pg_read_server_files role to COPY from a file";
            Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                .with_hint("COPY FROM STDIN and psql's \\copy need no such privilege."))
        };
        if let Err(error) = permitted {
            // A role that may use named stores has probably mistyped one.
            let all = stores.map_or(Ok(Vec::new()), |stores| stores.list())?;
            let usable = all.iter().filter(|entry| catalog.may_use_store(role, entry, needed));
            let usable = usable.map(|entry| entry.name.as_str()).collect::<Vec<_>>().join(", ");
            let hint = format!("No store is named \"{name}\". You may use: {usable}.");
            return Err(if usable.is_empty() { error } else { error.with_hint(hint) });
        }
        if is_export && let Some(directory) = stores.and_then(|stores| stores.separate_exports()) {
            let message = format!("this branch writes below exports/{directory}/, which no other branch reads");
            self.context.notify(Severity::Notice, SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        Ok(StoreUrl { store: None, root: STORE_SCHEME, path: rest })
    }
}
