//! Transform, between the systems for which `proj4rs` agrees with PostGIS.

use std::cell::RefCell;
use std::rc::Rc;

use alluvium_base::error::{Result, SqlError};

use super::projection::Projection;
use super::{find, unknown};
use crate::errors::invalid;
use crate::shape::Shape;

/// The SRIDs whose conversions from and to 4326 are within 1 cm of those of PostGIS. `tests/spatial/list-systems` writes the file.
const VERIFIED: &str = include_str!("verified.txt");

/// The number of prepared systems that a thread keeps.
const CACHED_SYSTEMS: usize = 16;

thread_local! {
    static PREPARED: RefCell<Vec<(i32, Rc<Projection>)>> = const { RefCell::new(Vec::new()) };
}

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

fn prepared(srid: i32) -> Result<Rc<Projection>> {
    PREPARED.with_borrow_mut(|cache| {
        if let Some(entry) = cache.iter().find(|entry| entry.0 == srid) {
            return Ok(Rc::clone(&entry.1));
        }
        let system = find(srid)?.ok_or_else(|| unknown(srid))?;
        let is_verified = VERIFIED.split_ascii_whitespace().any(|word| word.parse() == Ok(srid));
        let projection = is_verified.then(|| Projection::new(&system.proj4text)).flatten().map(Rc::new);
        let projection =
            projection.ok_or_else(|| SqlError::unsupported(format_args!("ST_Transform with SRID {srid}")))?;
        cache.truncate(CACHED_SYSTEMS - 1);
        cache.insert(0, (srid, Rc::clone(&projection)));
        Ok(projection)
    })
}
