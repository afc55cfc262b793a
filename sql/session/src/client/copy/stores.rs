//! The meaning of `store://…`, and the privilege that it needs. If the first part is the name of a store, the rest is a path in that
//! store. Otherwise all of it is a path in the server's own.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid, Privilege, READ_SERVER_FILES_OID, denied};
use alluvium_executor::engine::StorePath;
use alluvium_storage::object::StoreHandle;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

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
    /// Fails with 42501 on a branch if `main` has the current role, or else the session's, and does not let it use a store.
    fn require_in_main(&self, may_use: impl Fn(&Catalog, Oid) -> bool) -> Result<()> {
        let role = self.context.role();
        // That role cannot be demoted.
        let stores = self.context.server.host.stores.as_ref().filter(|_| role != BOOTSTRAP_ROLE_OID);
        let Some(main) = stores.map_or(Ok(None), |stores| stores.limiting_catalog())? else { return Ok(()) };
        let own = self.context.catalog()?;
        let is_shared =
            |oid: &Oid| own.role(*oid).zip(main.role(*oid)).is_some_and(|(one, other)| one.name == other.name);
        if [role, self.context.login_role.oid].into_iter().find(is_shared).is_none_or(|role| may_use(&main, role)) {
            return Ok(());
        }
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied for the store in branch \"main\"")
            .with_detail("A store holds current data, so a role needs its privilege both in the branch and in main."))
    }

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
            self.require_in_main(|main, role| main.may_use_store(role, &entry, needed))?;
            return Ok(StoreUrl { store: Some(store), root: &url[..url.len() - path.len()], path });
        }
        let permitted = if is_export {
            self.require_export_privilege()
        } else if catalog.acts_as(role, READ_SERVER_FILES_OID) {
            self.require_in_main(|main, role| main.acts_as(role, READ_SERVER_FILES_OID))?;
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
