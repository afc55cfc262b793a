//! The external formats of shapes.

pub mod geohash;
pub mod geojson;
pub(crate) mod number;
pub mod wkb;
pub mod wkt;

use alluvium_base::error::Result;

use self::wkb::{Checks, Reader};
use crate::stored;

/// The input function of `geometry`. It reads hexadecimal EWKB, EWKT and GeoJSON.
pub fn input(text: &str) -> Result<Vec<u8>> {
    let (srid, rest) = wkt::split_srid(text);
    let mut shape = match rest.as_bytes().first() {
        Some(b'0') => Reader::new(&wkb::from_hex(rest)?, Checks::None).shape()?,
        Some(b'{') => geojson::read(rest, 0)?,
        _ => wkt::read(text)?,
    };
    shape.srid = srid.unwrap_or(shape.srid);
    shape.store()
}

/// The output function of both types. It appends hexadecimal EWKB.
pub fn output(shape: &[u8], out: &mut String) -> Result<()> {
    wkb::put_hex(stored::ewkb(shape), out)
}
