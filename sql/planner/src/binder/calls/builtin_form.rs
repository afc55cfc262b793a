//! Built-in functions that the binder implements itself. They have no entry among the overloads, so a call is given its tag
//! here, and only if the built-in functions are visible to it.

use alluvium_types::DataType;
use alluvium_types::functions::Overloads;
use alluvium_types::functions::aggregates::ordered_set::ORDERED_SET;

use crate::plan::WindowFunction;

/// Identifies a built-in function that the binder implements itself.
pub(crate) enum BuiltinForm {
    /// A window function that is no aggregate, with its result type unless that is the type of its argument.
    Window(WindowFunction, Option<DataType>),
    /// An aggregate with WITHIN GROUP.
    OrderedSet,
    /// `json_to_record` and the like, whose columns the query defines.
    ToRecord,
    /// `json_populate_record` and the like, whose columns the query may define.
    PopulateRecord,
    /// A function that gives the rows of this system view.
    View(&'static str),
}

/// The functions that underlie PostgreSQL's system views, each paired with the view that provides the same information
/// here.
const VIEW_FUNCTIONS: &[(&str, &str)] = &[
    ("pg_show_all_settings", "pg_settings"),
    ("pg_lock_status", "pg_locks"),
    ("pg_cursor", "pg_cursors"),
    ("pg_prepared_statement", "pg_prepared_statements"),
    ("pg_timezone_names", "pg_timezone_names"),
    ("pg_hba_file_rules", "pg_hba_file_rules"),
    ("pg_ident_file_mappings", "pg_ident_file_mappings"),
    ("pg_show_all_file_settings", "pg_file_settings"),
    ("pg_show_replication_origin_status", "pg_replication_origin_status"),
    ("pg_stat_get_archiver", "pg_stat_archiver"),
    ("pg_stat_get_io", "pg_stat_io"),
    ("pg_stat_get_recovery_prefetch", "pg_stat_recovery_prefetch"),
    ("pg_get_wait_events", "pg_wait_events"),
    ("pg_stat_get_slru", "pg_stat_slru"),
    ("pg_stat_get_wal", "pg_stat_wal"),
    ("pg_available_extensions", "pg_available_extensions"),
    ("pg_available_extension_versions", "pg_available_extension_versions"),
];

/// Returns the column that a system view has in addition to the columns of its [`BuiltinForm::View`] function.
pub(crate) fn added_column(view: &str) -> Option<&'static str> {
    match view {
        "pg_available_extensions" => Some("installed_version"),
        "pg_available_extension_versions" => Some("installed"),
        _ => None,
    }
}

impl BuiltinForm {
    /// Returns the built-in form that a call of this name can refer to. A user-defined function that matches the
    /// arguments takes precedence.
    pub fn of(name: &str, overloads: &Overloads<'_>) -> Option<Self> {
        if !overloads.has_builtins() {
            return None;
        }
        match name.strip_prefix("jsonb_").or_else(|| name.strip_prefix("json_")) {
            Some("to_record" | "to_recordset") => Some(Self::ToRecord),
            Some("populate_record" | "populate_recordset") => Some(Self::PopulateRecord),
            _ if ORDERED_SET.contains(&name) => Some(Self::OrderedSet),
            _ if let Some((function, result)) = plain_function(name) => Some(Self::Window(function, result)),
            _ => VIEW_FUNCTIONS.iter().find(|(function, _)| *function == name).map(|(_, view)| Self::View(view)),
        }
    }
}

/// Looks up a non-aggregate window function and its result type. A result type of `None` means the type of the first
/// argument.
fn plain_function(name: &str) -> Option<(WindowFunction, Option<DataType>)> {
    Some(match name {
        "row_number" => (WindowFunction::RowNumber, Some(DataType::INT8)),
        "rank" => (WindowFunction::Rank, Some(DataType::INT8)),
        "dense_rank" => (WindowFunction::DenseRank, Some(DataType::INT8)),
        "percent_rank" => (WindowFunction::PercentRank, Some(DataType::FLOAT8)),
        "cume_dist" => (WindowFunction::CumeDist, Some(DataType::FLOAT8)),
        "ntile" => (WindowFunction::Ntile, Some(DataType::INT4)),
        "lag" => (WindowFunction::Lag, None),
        "lead" => (WindowFunction::Lead, None),
        "first_value" => (WindowFunction::FirstValue, None),
        "last_value" => (WindowFunction::LastValue, None),
        "nth_value" => (WindowFunction::NthValue, None),
        _ => return None,
    })
}
