//! The settings of automatic ANALYZE, and the options by which a table overrides them.

use alluvium_catalog::Table;
use alluvium_settings::Settings;
use alluvium_types::text::parse_bool;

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
    /// Makes a session show them.
    pub(crate) fn show_in(&self, settings: &mut Settings) {
        settings.overwrite("autovacuum", if self.is_enabled { "on" } else { "off" });
        settings.overwrite("autovacuum_analyze_threshold", &self.threshold_rows.to_string());
        settings.overwrite("autovacuum_analyze_scale_factor", &self.scale_factor.to_string());
        settings.overwrite("autovacuum_naptime", &self.naptime_seconds.to_string());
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
