//! The settings of automatic ANALYZE, and the options by which a table overrides them.

use alluvium_catalog::{Catalog, Table};
use alluvium_session::Server;
use alluvium_settings::{Definition, assignment};
use alluvium_types::text::parse_bool;

use crate::service::MaintenanceService;

/// The values of PostgreSQL's settings for one server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AutoAnalyzeSettings {
    /// `autovacuum`
    pub is_enabled: bool,
    /// `autovacuum_analyze_threshold`
    pub threshold_rows: u32,
    /// `autovacuum_analyze_scale_factor`
    pub scale_factor: f64,
    /// `autovacuum_naptime`
    pub naptime_seconds: u32,
}

impl Default for AutoAnalyzeSettings {
    fn default() -> Self {
        Self { is_enabled: true, threshold_rows: 50, scale_factor: 0.1, naptime_seconds: 60 }
    }
}

impl AutoAnalyzeSettings {
    /// Returns the names and values of the settings, as a session shows them.
    pub(crate) fn as_settings(&self) -> [(String, String); 4] {
        [
            ("autovacuum", self.is_enabled.to_string()),
            ("autovacuum_analyze_threshold", self.threshold_rows.to_string()),
            ("autovacuum_analyze_scale_factor", self.scale_factor.to_string()),
            ("autovacuum_naptime", self.naptime_seconds.to_string()),
        ]
        .map(|(name, value)| (name.to_owned(), value))
    }

    /// Returns these settings, overridden by the values of ALTER SYSTEM.
    pub(super) fn under(self, catalog: &Catalog) -> Self {
        let stored = |name: &str| {
            let (_, value) = catalog.system_settings().values.iter().find(|(known, _)| known == name)?;
            assignment::normalise(Definition::find(name)?, value).ok()
        };
        let whole = |name: &str| stored(name)?.parse::<u32>().ok();
        let scale_factor = stored("autovacuum_analyze_scale_factor").and_then(|value| value.parse().ok());
        Self {
            is_enabled: stored("autovacuum").map_or(self.is_enabled, |value| value == "on"),
            threshold_rows: whole("autovacuum_analyze_threshold").unwrap_or(self.threshold_rows),
            scale_factor: scale_factor.unwrap_or(self.scale_factor),
            naptime_seconds: whole("autovacuum_naptime").unwrap_or(self.naptime_seconds),
        }
    }

    /// Returns the settings in force on a server, according to the newest catalog that it has loaded. No page is read.
    pub(crate) fn of(server: &Server) -> Self {
        let read = server.catalogs.databases_in_use().into_iter().filter_map(|oid| server.catalogs.last_read(oid));
        read.max_by_key(|catalog| catalog.version()).map_or(MaintenanceService::of(server).auto_analyze, |newest| {
            MaintenanceService::of(server).auto_analyze.under(&newest)
        })
    }

    /// The changed rows beyond which a table is analyzed; `None` if it never is.
    pub(super) fn threshold_of(&self, table: &Table) -> Option<f64> {
        if option(table, "autovacuum_enabled").is_some_and(|value| matches!(parse_bool(value), Ok(false))) {
            return None;
        }
        let number = |name: &str| option(table, name)?.trim().parse::<f64>().ok();
        let base = number("autovacuum_analyze_threshold").unwrap_or(f64::from(self.threshold_rows));
        let factor = number("autovacuum_analyze_scale_factor").unwrap_or(self.scale_factor);
        Some(base + factor * table.statistics.as_ref().map_or(0.0, |statistics| statistics.rows))
    }
}

fn option<'t>(table: &'t Table, name: &str) -> Option<&'t str> {
    table.options.iter().find_map(|option| option.strip_prefix(name)?.strip_prefix('='))
}
