//! The rows of `spatial_ref_sys` that users have added or changed. Alluvium has only built-in ones, so an import cannot carry them.

use std::collections::BTreeMap;

use alluvium_base::error::Result;

use crate::server::Server;
use crate::{Finding, Level, failure};

const POSTGIS: &str = "FROM pg_extension WHERE extname = 'postgis'";

/// The greatest number of SRIDs that a finding names.
const NAMED_SYSTEMS: usize = 10;

/// The columns from which PostGIS takes a system's definition. It uses the texts only if these name no system that it knows.
const AUTHORITY: &str = "format('%s:%s', auth_name, auth_srid)";
/// The texts of a definition, which clients such as GDAL read. They also differ between versions of PostGIS.
const TEXTS: &str = "encode(sha256(convert_to(format('%s|%s', srtext, btrim(proj4text)), 'UTF8')), 'hex')";

/// Returns the first difference between the systems of the source and the built-in ones. It is an error if it can change an answer.
pub(crate) fn compare(source: &mut Server, target: &mut Server) -> Result<Option<Finding>> {
    let query = format!("SELECT extconfig[1]::regclass::text, extcondition[1] {POSTGIS} AND extconfig IS NOT NULL");
    let Some(extension) = source.rows(&query)?.pop() else { return Ok(None) };
    let table = extension.text(0)?;
    let finding = |level, message: String| Ok(Some(Finding::new(level, &format!("TABLE {table}"), &message)));
    // The extension's condition selects the rows that a dump would have.
    if source.exists(&format!("SELECT srid FROM {table} {} LIMIT 1", extension.text(1)?))? {
        return finding(Level::Error, "has added reference systems, which Alluvium cannot store".to_owned());
    }
    // The target lacks the extension if the user has left it out.
    if !target.exists(&format!("SELECT 1 {POSTGIS}"))? {
        return Ok(None);
    }
    let built_in = definitions(target, table)?;
    let own = definitions(source, table)?;
    if let Some(named) = name_differences(&built_in, &own, |definition| &definition.authority) {
        return finding(
            Level::Error,
            format!("has redefined reference systems ({named}), which Alluvium cannot store"),
        );
    }
    if let Some(named) = name_differences(&built_in, &own, |definition| &definition.digest) {
        return finding(
            Level::Warning,
            format!("has other texts for reference systems ({named}) than Alluvium will have"),
        );
    }
    Ok(None)
}

/// Fails if [`compare`] finds an error. The table is not replicated, so a cutover would lose that change.
pub(crate) fn require_unchanged(source: &mut Server, target: &mut Server) -> Result<()> {
    let error = compare(source, target)?.filter(|found| found.level == Level::Error);
    error.map_or(Ok(()), |found| Err(failure(format!("{} {}", found.object, found.message))))
}

/// The values of [`AUTHORITY`] and [`TEXTS`] for one system.
struct Definition {
    authority: String,
    digest: String,
}

/// The definitions of a server, by SRID.
type Definitions = BTreeMap<i32, Definition>;

fn definitions(server: &mut Server, table: &str) -> Result<Definitions> {
    let rows = server.rows(&format!("SELECT srid, {AUTHORITY}, {TEXTS} FROM {table}"))?;
    rows.iter().map(|row| Ok((row.parse(0)?, Definition { authority: row.parse(1)?, digest: row.parse(2)? }))).collect()
}

/// Lists the systems of the EPSG that both servers have, and that differ in a part. Alluvium transforms no other systems.
fn name_differences(built_in: &Definitions, own: &Definitions, part: fn(&Definition) -> &String) -> Option<String> {
    let mut differing = Vec::new();
    for (srid, definition) in built_in {
        if definition.authority.starts_with("EPSG:") && own.get(srid).is_some_and(|own| part(own) != part(definition)) {
            differing.push(srid.to_string());
        }
    }
    let more = if differing.len() > NAMED_SYSTEMS { " and more" } else { "" };
    differing.truncate(NAMED_SYSTEMS);
    (!differing.is_empty()).then(|| differing.join(", ") + more)
}
