//! The reload of the values of ALTER SYSTEM by running sessions. They are in the catalog, so a replica gets them with the log.

use alluvium_base::error::Result;
use alluvium_types::Datum;

use crate::{SchedulingClass, Session, SessionContext, Severity};

impl Session {
    /// How [`Session::reload_settings`] must be run before the client's next message; `None` if it need not be. Settings stay as they
    /// are within a transaction.
    #[inline]
    pub fn due_reload(&self) -> Option<SchedulingClass> {
        if !self.block.is_idle() {
            return None;
        }
        let store = &self.context.server.store;
        let version = store.schema_version();
        // A statement that needs no catalog must not wait for the log.
        let is_due = version > self.settings_version
            && version <= store.durable_lsn().0
            && self.context.settings.lock().is_settled();
        is_due.then(|| SchedulingClass::of(self.context.is_catalog_at_hand()))
    }

    /// Applies the committed values of ALTER SYSTEM. After an error the settings are unchanged, and the reload stays due.
    /// 57P04 on a replica if the database has been dropped.
    pub fn reload_settings(&mut self) -> Result<()> {
        let context = &self.context;
        let version = context.server.store.schema_version();
        let catalog = context.server.catalogs.committed(context.database)?;
        context.require_database(&catalog)?;
        let invalid = context.settings.lock().follow_system(&catalog.system_settings().values);
        invalid.into_iter().for_each(|error| context.notify(Severity::Log, error));
        context.settings_changed();
        self.settings_version = version;
        Ok(())
    }
}

impl SessionContext {
    /// `pg_reload_conf()`. Reading the catalog waits until all changes are durable, so every session's next transaction has them.
    /// This compute also reloads its access rules.
    pub(crate) fn reload_configuration(&self) -> Result<Datum> {
        self.catalog()?.require_built_in_call(self.role(), "pg_reload_conf", 0)?;
        if let Some(Err(error)) = self.server.access_file.as_ref().map(|file| file.reload()) {
            self.notify(Severity::Warning, error);
        }
        Ok(Datum::Bool(true))
    }

    /// `pg_conf_load_time()`: the last ALTER SYSTEM, or the server's start if that is later.
    pub(crate) fn configuration_time(&self) -> Result<Datum> {
        let (changed_us, started_us) = (self.catalog()?.system_settings().changed_us, self.server.started_us);
        Ok(Datum::Timestamptz(changed_us.map_or(started_us, |changed_us| changed_us.max(started_us))))
    }
}
