//! The rows of `spatial_ref_sys` that users have added, changed or deleted. Alluvium has only built-in ones, so an import cannot carry them.

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use crate::server::Server;
use crate::{Finding, Level, failure};

const POSTGIS: &str = "FROM pg_extension WHERE extname = 'postgis'";

/// The greatest number of SRIDs that a finding names.
const NAMED_SYSTEMS: usize = 10;

/// Returns an error if the source has added a system, or lacks one in the form in which the target has it.
pub(crate) fn compare(source: &mut Server, target: &mut Server) -> Result<Option<Finding>> {
    let query = format!("SELECT extconfig[1]::regclass::text, extcondition[1] {POSTGIS} AND extconfig IS NOT NULL");
    let Some(extension) = source.rows(&query)?.pop() else { return Ok(None) };
    let table = extension.text(0)?;
    let finding = |message: &str| Ok(Some(Finding::new(Level::Error, &format!("TABLE {table}"), message)));
    // The extension's condition selects the rows that a dump would have.
    if source.exists(&format!("SELECT srid FROM {table} {} LIMIT 1", extension.text(1)?))? {
        return finding("has added reference systems, which Alluvium cannot store");
    }
    // The target lacks the extension if the user has left it out.
    if !target.exists(&format!("SELECT 1 {POSTGIS}"))? {
        return Ok(None);
    }
    let changed = &digests(target, table)? - &digests(source, table)?;
    if changed.is_empty() {
        return Ok(None);
    }
    let named = Vec::from_iter(changed.iter().take(NAMED_SYSTEMS).map(|system| system.0.to_string())).join(", ");
    let more = if changed.len() > NAMED_SYSTEMS { " and more" } else { "" };
    finding(&format!("has changed or deleted reference systems ({named}{more}), which Alluvium cannot store"))
}

/// Fails if [`compare`] finds a difference. The table is not replicated, so a cutover would lose that change.
pub(crate) fn require_unchanged(source: &mut Server, target: &mut Server) -> Result<()> {
    compare(source, target)?.map_or(Ok(()), |found| Err(failure(format!("{} {}", found.object, found.message))))
}

/// Returns the SRID and a hash of each system of the EPSG. Alluvium transforms no others.
fn digests(server: &mut Server, table: &str) -> Result<BTreeSet<(i32, String)>> {
    let rows = server.rows(&format!(
        "SELECT srid, encode(sha256(convert_to(format('%s|%s|%s', auth_srid, srtext, btrim(proj4text)), 'UTF8')), 'hex')
         FROM {table} WHERE auth_name = 'EPSG'"
    ))?;
    rows.iter().map(|row| Ok((row.parse(0)?, row.parse(1)?))).collect()
}
