//! The reload of the values of ALTER SYSTEM by running sessions. They are in the catalog, so a replica gets them with the log.

use alluvium_base::error::Result;

use super::Session;
use super::portal::SchedulingClass;
use crate::format::Severity;

impl Session {
    /// Returns the scheduling class in which `Session::reload_settings` must run before the client's next message, or
    /// `None` if no reload is due. Settings are not reloaded within a transaction.
    #[inline]
    pub fn due_reload(&self) -> Option<SchedulingClass> {
        if !self.block.is_idle() {
            return None;
        }
        let store = &self.context.server.store;
        let version = store.schema_version();
        // A statement that needs no catalog must not wait for the log.
        let is_due =
            version > self.settings_version && version <= store.durable_lsn().0 && self.context.settings().is_settled();
        is_due.then(|| SchedulingClass::of(self.context.is_catalog_at_hand()))
    }

    /// Applies the committed values of ALTER SYSTEM. After an error the settings are unchanged, and the reload stays
    /// due. Fails with 57P04 on a replica if the database has been dropped.
    pub fn reload_settings(&mut self) -> Result<()> {
        let context = &self.context;
        let version = context.server.store.schema_version();
        let catalog = context.server.catalogs.committed(context.database)?;
        context.require_database(&catalog)?;
        let invalid = context.settings().follow_system(&catalog.system_settings().values);
        invalid.into_iter().for_each(|error| context.notify(Severity::Log, error));
        context.follow_budget(&catalog);
        context.settings_changed();
        self.settings_version = version;
        Ok(())
    }
}
