//! The rows that break a valid foreign key. They are sought at the source, because only that has all the referenced rows.

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use super::with_untrusted;
use crate::reading::Queries;
use crate::schema::is_transient;
use crate::server::Server;
use crate::{Finding, Level, StartOptions};

/// Reports each foreign key between `readable` tables that a sampled row violates.
pub(super) fn find(
    reader: &mut Server,
    queries: &Queries,
    readable: &BTreeSet<String>,
    options: &StartOptions,
) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for key in reader.rows(&with_untrusted(include_str!("foreign_keys.sql"), &options.trusted_roles))? {
        if !readable.contains(key.text(1)?) || !readable.contains(key.text(2)?) {
            continue;
        }
        let columns = key.text(6)?;
        let query = format!(
            "SELECT left(concat(ROW({columns})), 200) FROM (SELECT {columns} FROM {child} {sample}) c
             WHERE {needs_match} AND NOT EXISTS (SELECT FROM {parent} p WHERE {matches}) LIMIT 1",
            child = key.text(3)?,
            parent = key.text(4)?,
            sample = options.sample.clauses(key.parse(5)?),
            needs_match = key.text(7)?,
            matches = key.text(8)?,
        );
        let orphans = queries.rows(reader, &[key.text(1)?, key.text(2)?], &query, 1);
        let (level, message) = match orphans.map(|mut orphans| orphans.pop()) {
            Ok(None) => continue,
            Ok(Some(orphan)) => {
                let values = orphan.text(0)?;
                (Level::Violation, format!("key ({columns})={values} is not present in {}", key.text(2)?))
            }
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => (Level::Warning, format!("is not tried; {}", error.message())),
        };
        findings.push(Finding::new(level, key.text(0)?, &message));
    }
    Ok(findings)
}
