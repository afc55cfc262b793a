//! Facts about PostgreSQL's settings that do not concern their values. `tests/sql/surface/settings.rs` compares them with a running
//! PostgreSQL.

use std::sync::LazyLock;

use alluvium_base::name_groups::NameGroups;
use hashbrown::HashMap;

use crate::Definition;

/// The settings of PostgreSQL that do not exist here, grouped by the reason.
pub(crate) const ABSENT: NameGroups = NameGroups(include_str!("absent.txt"));
const CATEGORIES: NameGroups = NameGroups(include_str!("categories.txt"));
const FLAGS: NameGroups = NameGroups(include_str!("flags.txt"));

/// The settings that only superusers and members of `pg_read_all_settings` may read.
const CONFIDENTIAL: &[&str] = &[
    "config_file",
    "data_directory",
    "hba_file",
    "ident_file",
    "log_directory",
    "log_filename",
    "primary_conninfo",
    "session_preload_libraries",
    "shared_preload_libraries",
    "ssl_max_protocol_version",
    "ssl_min_protocol_version",
    "unix_socket_directories",
];

impl Definition {
    /// Returns `pg_settings.category`.
    pub(crate) fn category(&self) -> &'static str {
        static BY_NAME: LazyLock<HashMap<&str, &str>> = LazyLock::new(|| CATEGORIES.entries().collect());
        BY_NAME.get(self.name).copied().unwrap_or("Customized Options")
    }

    /// Returns the result of `pg_settings_get_flags`.
    pub fn flags(&self) -> &'static [&'static str] {
        static BY_NAME: LazyLock<HashMap<&str, Vec<&str>>> = LazyLock::new(|| {
            let mut by_name: HashMap<_, Vec<_>> = HashMap::new();
            FLAGS.entries().for_each(|(name, flag)| by_name.entry(name).or_default().push(flag));
            by_name
        });
        BY_NAME.get(self.name).map_or(&[], Vec::as_slice)
    }

    /// Returns whether reading the setting needs the privileges of `pg_read_all_settings`.
    pub fn is_confidential(&self) -> bool {
        CONFIDENTIAL.contains(&self.name)
    }

    /// Returns whether `pg_settings` and SHOW ALL list the setting, for a role that has those privileges or not.
    pub(crate) fn is_listed(&self, reads_all: bool) -> bool {
        !self.flags().contains(&"NO_SHOW_ALL") && (reads_all || !self.is_confidential())
    }
}
