//! Transform, between the systems for which `proj4rs` agrees with PostGIS.

use std::ops::RangeInclusive;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use parking_lot::RwLock;

use super::projection::Projection;
use super::{find, unknown};
use crate::errors::invalid;
use crate::shape::Shape;

/// The SRIDs whose conversions from and to 4326 are within 1 cm of those of PostGIS. `tests/spatial/list-systems` writes the file.
const VERIFIED: &str = include_str!("verified.txt");

/// The SRID of longitudes and latitudes on NAD83. It agrees with PostGIS only outside [`SHIFTED_AREAS`], so [`VERIFIED`] lacks it.
const NAD_83: i32 = 4269;

/// The longitudes and latitudes around Hawaii and the Aleutian Islands. There PostGIS shifts NAD83 against WGS 84 by most of a metre.
const SHIFTED_AREAS: [[RangeInclusive<f64>; 2]; 3] =
    [[-164.0..=-151.0, 15.0..=26.0], [-180.0..=-172.0, 51.0..=55.0], [172.0..=180.0, 51.0..=55.0]];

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
    let source_srid = shape.srid;
    if !source.reaches(&target) {
        return Err(SqlError::unsupported(format_args!("ST_Transform from SRID {source_srid} to SRID {srid}"))
            .with_hint("Transform the shape to SRID 4326 first."));
    }
    shape.part.change_vertices(&mut |vertex| {
        check_area(source_srid, vertex.xy())?;
        let converted = source.convert(&target, vertex.xy());
        [vertex.x, vertex.y] = converted.ok_or_else(|| invalid("transform: Invalid coordinate (2049)"))?;
        check_area(srid, vertex.xy())
    })?;
    Shape { srid, ..shape }.store()
}

/// Fails with 0A000 if a point of a system lies where its conversion would differ from that of PostGIS.
fn check_area(srid: i32, point: [f64; 2]) -> Result<()> {
    let is_in = |area: &[RangeInclusive<f64>; 2]| area[0].contains(&point[0]) && area[1].contains(&point[1]);
    if srid == NAD_83 && SHIFTED_AREAS.iter().any(is_in) {
        return Err(SqlError::unsupported("ST_Transform with SRID 4269 near Hawaii or the Aleutian Islands"));
    }
    Ok(())
}

fn prepared(srid: i32) -> Result<Arc<Projection>> {
    if let Some(entry) = PREPARED.read().iter().find(|entry| entry.0 == srid) {
        return Ok(Arc::clone(&entry.1));
    }
    let system = find(srid)?.ok_or_else(|| unknown(srid))?;
    let is_verified = srid == NAD_83 || VERIFIED.split_ascii_whitespace().any(|word| word.parse() == Ok(srid));
    let projection =
        is_verified.then(|| Projection::new(srid, &system.srtext, &system.proj4text)).flatten().map(Arc::new);
    let projection = projection.ok_or_else(|| SqlError::unsupported(format_args!("ST_Transform with SRID {srid}")))?;
    let mut cache = PREPARED.write();
    cache.truncate(CACHED_SYSTEMS - 1);
    cache.insert(0, (srid, Arc::clone(&projection)));
    Ok(projection)
}
