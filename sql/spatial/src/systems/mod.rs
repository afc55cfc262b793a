//! The spatial reference systems of the EPSG: the rows of `spatial_ref_sys`, and Transform.
//!
//! `build.rs` compresses the definitions in blocks, and writes these tables:
//!
//! - `CODES` has the SRIDs in ascending order.
//! - `OFFSETS` has the start of each block of `BLOCK_ROWS` systems. A block has two texts for each system, each ended by a zero byte.
//! - `SPHEROIDS` has the semi-major axis and the inverse flattening of each system of longitudes and latitudes.

mod projection;
mod transform;

use std::io::Read;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision::poll;
use flate2::bufread::DeflateDecoder;

pub use self::transform::transform;
use crate::errors::invalid;
use crate::spheroid::Spheroid;

include!(concat!(env!("OUT_DIR"), "/systems.rs"));

static BLOCKS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/systems.deflate"));

/// The SRID of longitudes and latitudes on WGS 84, which is the default of a geography.
pub const WGS_84: i32 = 4326;

/// The greatest SRID.
pub const MAX_SRID: i32 = 999_999;

/// A row of `spatial_ref_sys`. Its `auth_name` is that of [`authority`], and its `auth_srid` is the SRID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct System {
    pub srid: i32,
    /// The definition as WKT.
    pub srtext: String,
    /// The definition in the notation of PROJ.4.
    pub proj4text: String,
}

/// Returns whether a system is built in.
pub fn exists(srid: i32) -> bool {
    position(srid).is_some()
}

/// Returns the name of the organization that has numbered a built-in system.
pub fn authority(srid: i32) -> &'static str {
    if srid == 900_913 { "spatialreferencing.org" } else { "EPSG" }
}

/// Returns one system. This decompresses about 50 KB.
pub fn find(srid: i32) -> Result<Option<System>> {
    position(srid).map(|index| Ok(block(index / BLOCK_ROWS)?.swap_remove(index % BLOCK_ROWS))).transpose()
}

/// Returns all systems in the order of their SRIDs. They take about 5 MB.
pub fn all() -> Result<Vec<System>> {
    let mut systems = Vec::with_capacity(CODES.len());
    for number in 0..OFFSETS.len() - 1 {
        systems.extend(block(number)?);
    }
    Ok(systems)
}

/// Maps any number to an SRID as PostGIS does: a negative one to 0, and one that is too large into the last thousand.
pub fn normal_srid(srid: i32) -> i32 {
    if srid > MAX_SRID { 999_000 + srid % 999 } else { srid.max(0) }
}

pub(crate) fn spheroid(srid: i32) -> Result<Spheroid> {
    let Ok(index) = SPHEROIDS.binary_search_by_key(&srid, |entry| i32::from(entry.0)) else {
        let projected = || invalid("Only lon/lat coordinate systems are supported in geography.");
        return Err(if exists(srid) { projected() } else { unknown(srid) });
    };
    let [semi_major_axis, inverse] = SPHEROIDS[index].1;
    Ok(Spheroid { semi_major_axis, inverse_flattening: if inverse == 0.0 { f64::INFINITY } else { inverse } })
}

fn position(srid: i32) -> Option<usize> {
    CODES.binary_search(&srid).ok()
}

fn block(number: usize) -> Result<Vec<System>> {
    poll()?;
    let mut text = String::new();
    let decoded = DeflateDecoder::new(&BLOCKS[OFFSETS[number]..OFFSETS[number + 1]]).read_to_string(&mut text);
    decoded
        .map_err(|error| SqlError::internal(format!("the built-in spatial reference systems are damaged: {error}")))?;
    let texts: Vec<&str> = text.split_terminator('\0').collect();
    let system =
        |srid: i32, texts: &[&str]| System { srid, srtext: texts[0].to_owned(), proj4text: texts[1].to_owned() };
    Ok(CODES[number * BLOCK_ROWS..].iter().zip(texts.chunks(2)).map(|(code, texts)| system(*code, texts)).collect())
}

#[cold]
fn unknown(srid: i32) -> SqlError {
    invalid(format!("Cannot find SRID ({srid}) in spatial_ref_sys"))
}
