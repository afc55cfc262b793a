//! Transform, between the systems for which `proj4rs` agrees with PostGIS.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use parking_lot::RwLock;

use super::projection::Projection;
use super::{find, unknown};
use crate::errors::invalid;
use crate::shape::Shape;

/// The SRIDs whose conversions from and to 4326 are within 1 cm of those of PostGIS. `tests/spatial/list-systems` writes the file.
const VERIFIED: &str = include_str!("verified.txt");

/// The number of prepared systems that the process keeps.
const CACHED_SYSTEMS: usize = 64;

/// The prepared systems with their SRIDs, the newest first.
static PREPARED: RwLock<Vec<(i32, Arc<Projection>)>> = RwLock::new(Vec::new());

/// Converts the X and Y of a shape to another system (Transform). A system that is not verified gives 0A000.
pub fn transform(stored: &[u8], srid: i32) -> Result<Vec<u8>> {
    let mut shape = Shape::load(stored)?;
    if srid == 0 {
        return Err(invalid("ST_Transform: 0 is an invalid target SRID"));
    }
    if shape.srid == 0 {
        return Err(invalid("ST_Transform: Input geometry has unknown (0) SRID"));
    }
    if shape.srid == srid {
        return Ok(stored.to_vec());
    }
    let source = prepared(shape.srid)?;
    let target = prepared(srid)?;
    shape.part.change_vertices(&mut |vertex| {
        let converted = source.convert(&target, vertex.xy());
        [vertex.x, vertex.y] = converted.ok_or_else(|| invalid("transform: Invalid coordinate (2049)"))?;
        Ok(())
    })?;
    Shape { srid, ..shape }.store()
}

fn prepared(srid: i32) -> Result<Arc<Projection>> {
    if let Some(entry) = PREPARED.read().iter().find(|entry| entry.0 == srid) {
        return Ok(Arc::clone(&entry.1));
    }
    let system = find(srid)?.ok_or_else(|| unknown(srid))?;
    let is_verified = VERIFIED.split_ascii_whitespace().any(|word| word.parse() == Ok(srid));
    let projection = is_verified.then(|| Projection::new(&system.proj4text)).flatten().map(Arc::new);
    let projection = projection.ok_or_else(|| SqlError::unsupported(format_args!("ST_Transform with SRID {srid}")))?;
    let mut cache = PREPARED.write();
    cache.truncate(CACHED_SYSTEMS - 1);
    cache.insert(0, (srid, Arc::clone(&projection)));
    Ok(projection)
}
