//! The answers of a session that the input and output of values need.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Catalog, HeldCatalog};
use alluvium_planner::dependencies::find_relation;
use alluvium_plpgsql::AddedFields;
use alluvium_types::functions::{HeldTypes, Lookups, ValueSetting, VectorSettings};
use alluvium_types::{BaseType, Datum, Record, TypeLookup};

use crate::context::SessionContext;
use crate::format::Severity;
use crate::plans::forwarding::READS_CLOCK;

impl SessionContext {
    /// Returns the catalog if the running transaction has changed it. Returns `None` while the changes are locked, because a value can be
    /// printed by the code that holds that lock.
    fn changed_catalog(&self) -> Result<Option<Arc<Catalog>>> {
        let changes = self.connection.changes.try_lock().filter(|changes| !changes.is_empty());
        changes.map(|mut changes| self.server.catalogs.catalog(self.database, &mut changes)).transpose()
    }

    fn catalog_for_types(&self) -> Option<HeldCatalog> {
        self.statement.note_read(|reads| reads.types = true);
        // A type may be named while the changes are being read.
        let mut changes = self.connection.changes.try_lock()?;
        self.server.catalogs.held_catalog(self.database, &mut changes).ok()
    }
}

impl Lookups for SessionContext {
    fn may_have_changed_catalog(&self) -> bool {
        // The changes are locked while they are being read or made.
        self.connection.changes.try_lock().is_none_or(|changes| !changes.is_empty())
    }

    fn restored_row(&self, first: Option<&dyn TypeLookup>, row: &Record) -> Result<Option<Arc<Record>>> {
        let Some(now) = self.changed_catalog()? else { return Ok(None) };
        let caller = first.and_then(Catalog::behind).unwrap_or(&now);
        match (AddedFields { caller, now: &now }).restored(row)? {
            Some(Datum::Record(restored)) => Ok(Some(restored)),
            _ => Ok(None),
        }
    }

    fn shortened_row(&self, first: &dyn TypeLookup, row: Datum) -> Result<Datum> {
        match Catalog::behind(first).zip(self.changed_catalog()?) {
            Some((caller, now)) => AddedFields { caller, now: &now }.omit_from(row),
            None => Ok(row),
        }
    }

    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        Some(Arc::<Catalog>::clone(&*self.catalog_for_types()?))
    }

    fn held_types(&self) -> Option<HeldTypes> {
        self.catalog_for_types().map(HeldTypes::from)
    }

    fn search_path(&self) -> Vec<String> {
        SessionContext::search_path(self)
    }

    fn relation_oid(&self, name: &str) -> Result<Option<u32>> {
        let catalog = self.server.catalogs.catalog(self.database, &mut self.connection.changes.lock())?;
        let found = find_relation(&catalog, name, &self.search_path())?;
        self.statement.note_read(|reads| reads.names.push((Box::from(name), found)));
        Ok(found)
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        let catalog = self.catalog().ok()?;
        catalog.relation_name(oid, &self.search_path())
    }

    fn object_oid(&self, kind: BaseType, name: &str) -> Result<Option<u32>> {
        let catalog = self.catalog()?;
        Ok(match kind {
            BaseType::Regnamespace => catalog.schema_oid(name),
            BaseType::Regrole => catalog.role_by_name(name).map(|role| role.oid),
            _ => None,
        })
    }

    fn object_name(&self, kind: BaseType, oid: u32) -> Option<String> {
        let catalog = self.catalog().ok()?;
        let name = match kind {
            BaseType::Regnamespace => catalog.schema_name(oid)?,
            BaseType::Regrole => &catalog.role(oid)?.name,
            _ => return None,
        };
        Some(alluvium_types::text::quote_identifier(name))
    }

    fn require_schema_usage(&self, name: &str) -> Result<()> {
        self.catalog()?.require_usage_of_name(self.role(), name)
    }

    fn require_usage(&self, relation_name: &str) -> Result<()> {
        let catalog = self.server.catalogs.catalog(self.database, &mut self.connection.changes.lock())?;
        catalog.require_usage_of_name(self.role(), relation_name)
    }

    fn vector_settings(&self) -> VectorSettings {
        let settings = self.settings();
        let number = |name: &str| settings.raw(name).parse::<u32>().expect("the setting has been checked");
        let build_bytes = number("maintenance_work_mem") as usize * 1024;
        VectorSettings { ef_search: number("hnsw.ef_search"), probes: number("ivfflat.probes"), build_bytes }
    }

    fn generator(&self) -> Option<&alluvium_types::functions::Generator> {
        Some(&self.connection.generator)
    }

    fn tid_aliases(&self) -> Option<&alluvium_types::TidAliases> {
        let new =
            || alluvium_types::TidAliases::new(self.server.tid_aliases.clone(), self.database, self.login_role.oid);
        Some(self.connection.tid_aliases.get_or_init(new))
    }

    fn loads_foreign_data(&self) -> bool {
        let settings = self.settings();
        // Every script of pg_dump begins by turning the first setting off.
        settings.raw("check_function_bodies") != "on" || settings.raw("session_replication_role") == "replica"
    }

    fn interrupt(&self) -> Option<&alluvium_base::interrupt::Interrupt> {
        Some(&self.interrupt)
    }

    fn notice(&self, notice: SqlError) {
        self.notify(Severity::Notice, notice);
    }

    fn functions_were_read(&self, name: &str) {
        self.statement.note_read(|reads| reads.functions.push(name.into()));
    }

    fn clock_was_read(&self) {
        SessionContext::decline(self, READS_CLOCK);
        self.statement.note_read(|reads| reads.clock = true);
        self.statement.clock_reads.fetch_add(1, Ordering::Relaxed);
    }

    fn clock_reads(&self) -> u64 {
        self.statement.clock_reads.load(Ordering::Relaxed)
    }

    fn value_setting(&self, setting: ValueSetting) -> Result<String> {
        self.show_setting(setting.name())
    }

    fn compares_foreign_tids(&self) -> bool {
        self.statement.frames.is_apply()
    }

    fn decline(&self, reason: &str) {
        SessionContext::decline(self, reason);
    }
}
