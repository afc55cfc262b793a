//! The spatial reference systems that users have added to PostGIS. Alluvium has only built-in ones, so an import cannot carry them.

use alluvium_base::error::Result;

use crate::failure;
use crate::server::Server;

/// The explanation that follows the name of the table.
pub(crate) const REASON: &str = "has added reference systems, which Alluvium cannot store";

/// Returns the name of `spatial_ref_sys` if it has such rows. The extension's condition selects the rows that a dump would have.
pub(crate) fn table_with_additions(server: &mut Server) -> Result<Option<String>> {
    let mut tables = server.names(
        "SELECT extconfig[1]::regclass::text FROM pg_extension
         WHERE CASE WHEN extname = 'postgis' AND extconfig IS NOT NULL THEN
             query_to_xml(format('SELECT srid FROM %s %s LIMIT 1', extconfig[1]::regclass, extcondition[1]), false, true, '')::text <> '' END",
    )?;
    Ok(tables.pop_first())
}

/// Fails if a system has been added. The table is not replicated, so a cutover would lose that row.
pub(crate) fn require_no_additions(server: &mut Server) -> Result<()> {
    table_with_additions(server)?.map_or(Ok(()), |table| Err(failure(format!("{table} {REASON}"))))
}
