//! DDL statements as changes. Each is an insertion into `alluvium.ddl`, a table that exists only to give them a name and columns.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::{DataType, Datum, Row};

use crate::{Catalog, Oid, Table};

/// A replicated DDL statement, represented as a row of `alluvium.ddl`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DdlRow {
    /// The `current_user` of the statement.
    pub role: String,
    /// Whether the statement's role is a superuser at the publisher, or can become one. It is sent as `superuser` among
    /// the settings.
    pub is_superuser: bool,
    /// Values of [`DdlRow::SETTINGS`]. The column holds them as a JSON object.
    pub settings: BTreeMap<String, String>,
    pub statement: String,
    /// The meaning of `'now'`, in microseconds since 2000. Only PostgreSQL sends it, as `transaction_time` among the settings.
    pub transaction_time_us: Option<i64>,
}

impl DdlRow {
    /// The table's schema.
    pub const SCHEMA: &str = "alluvium";
    /// The table's name.
    pub const TABLE: &str = "ddl";
    /// The table's columns, all of type `text`.
    pub const COLUMNS: [&str; 3] = ["role", "settings", "statement"];
    /// The settings that decide the meaning of names and constants. A row can set no others.
    pub const SETTINGS: [&str; 10] = [
        "search_path",
        "DateStyle",
        "IntervalStyle",
        "TimeZone",
        "array_nulls",
        "bytea_output",
        "default_text_search_config",
        "extra_float_digits",
        "standard_conforming_strings",
        "transform_null_equals",
    ];

    /// Returns the values of the row's columns.
    pub fn encode(&self) -> Row {
        let mut settings = self.settings.clone();
        settings.insert("superuser".to_owned(), self.is_superuser.to_string());
        let settings = serde_json::json!(settings).to_string();
        [&self.role, &settings, &self.statement].into_iter().map(Datum::text).collect()
    }

    /// Reads the texts of the columns. Fails with 08P01 for malformed or unknown settings.
    pub fn decode([role, settings, statement]: [&str; 3]) -> Result<Self> {
        const MAX_SETTINGS_BYTES: usize = 1 << 20;
        /// The limit on a transaction time, which is about a thousand years in microseconds.
        const MAX_TIME_US: i64 = 1 << 55;
        let invalid = || SqlError::new(SqlState::PROTOCOL_VIOLATION, "invalid settings of a replicated statement");
        let mut settings = (settings.len() <= MAX_SETTINGS_BYTES)
            .then(|| serde_json::from_str::<BTreeMap<String, String>>(settings).ok())
            .flatten()
            .ok_or_else(invalid)?;
        let transaction_time_us = settings
            .remove("transaction_time")
            .map(|text| text.parse::<i64>().ok().filter(|time| (0..MAX_TIME_US).contains(time)).ok_or_else(invalid))
            .transpose()?;
        let is_superuser = settings.remove("superuser").is_some_and(|text| text == "true");
        if !settings.keys().all(|name| Self::SETTINGS.contains(&name.as_str())) {
            return Err(invalid());
        }
        Ok(Self { role: role.to_owned(), is_superuser, settings, statement: statement.to_owned(), transaction_time_us })
    }
}

impl Catalog {
    /// Whether a role is a superuser or a member of one.
    pub fn can_become_superuser(&self, role: Oid) -> bool {
        self.roles().any(|other| other.superuser && self.is_member(role, other.oid))
    }

    /// Whether a publication of the database has the option `ddl`.
    pub fn publishes_ddl(&self) -> bool {
        self.publications().any(|publication| publication.ddl)
    }

    /// Returns whether a table has the reserved name `alluvium.ddl`. Writes to it are never captured: subscribers would
    /// execute them.
    pub fn is_ddl_table(&self, table: &Table) -> bool {
        table.name == DdlRow::TABLE && self.schema_name(table.schema) == Some(DdlRow::SCHEMA)
    }

    /// Returns the table `alluvium.ddl`. Fails with 55000 unless the table has the expected columns, and superusers own
    /// both the table and its schema.
    pub fn ddl_table(&self) -> Result<&Arc<Table>> {
        let is_sound = |table: &&Arc<Table>| {
            let columns = table.columns.iter().map(|column| (column.name.as_str(), column.data_type, column.dropped));
            columns.eq(DdlRow::COLUMNS.map(|name| (name, DataType::TEXT, false)))
                && table.is_publishable()
                && !table.is_partitioned()
                && self.is_superuser(table.owner)
                && self.schema(table.schema).is_some_and(|schema| self.is_superuser(schema.owner))
        };
        let found = self.relation(Some(DdlRow::SCHEMA), DdlRow::TABLE, &[]);
        found.and_then(|found| self.table(found.oid())).filter(is_sound).ok_or_else(|| {
            let message = "publications with the option \"ddl\" require the table alluvium.ddl";
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(
                "It must have the text columns role, settings and statement, and superusers must own it and its schema.",
            )
        })
    }
}
