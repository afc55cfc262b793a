//! Geohashes: the names of the cells that arise from halving the longitudes and the latitudes in turn.

use alluvium_base::error::Result;
use alluvium_base::memory;
use alluvium_base::supervision::poll;

use crate::boxes::Box3d;
use crate::errors::invalid;

const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";

/// The lowest and the highest longitude, and the same for the latitude.
const WORLD: [[f64; 2]; 2] = [[-180.0, 180.0], [-90.0, 90.0]];

/// The default length for a single point.
const POINT_CHARACTERS: usize = 20;

/// Returns the geohash of the centre of a shape's box (GeoHash), or `None` if the shape is empty.
/// Unless `characters` is positive, the hash names a cell that holds the whole box.
pub fn print(shape: &[u8], characters: i32) -> Result<Option<String>> {
    let Some(Box3d { low, high, .. }) = Box3d::of(shape)? else { return Ok(None) };
    if !(0..2).all(|axis| low[axis] >= WORLD[axis][0] && high[axis] <= WORLD[axis][1]) {
        let [xmin, ymin, xmax, ymax] = [low[0], low[1], high[0], high[1]].map(|bound| bound as f32);
        let corners = format!("{xmin} {ymin}, {xmax} {ymax}");
        return Err(invalid(format!("Geohash requires inputs in decimal degrees, got ({corners}).")));
    }
    let length = if characters > 0 { characters as usize } else { fitting_length(low, high) };
    let _reserved = memory::reserve_value(length)?;
    let mut cell = WORLD;
    let mut hash = String::with_capacity(length);
    for character in 0..length {
        poll()?;
        let mut code = 0;
        for axis in (0..5).map(|bit| (character + bit) % 2) {
            let middle = (cell[axis][0] + cell[axis][1]) / 2.0;
            let is_above = low[axis] + (high[axis] - low[axis]) / 2.0 >= middle;
            cell[axis][usize::from(!is_above)] = middle;
            code = code << 1 | usize::from(is_above);
        }
        hash.push(char::from(ALPHABET[code]));
    }
    Ok(Some(hash))
}

/// Returns the length of the hash of a small cell that has a box in its interior.
fn fitting_length(low: [f64; 3], high: [f64; 3]) -> usize {
    let halvings = |axis: usize| {
        let mut range = WORLD[axis];
        for count in 0..64 {
            match (range[0] + range[1]) / 2.0 {
                middle if low[axis] > middle => range[0] = middle,
                middle if high[axis] < middle => range[1] = middle,
                _ => return count,
            }
        }
        64
    };
    if low[..2] == high[..2] { POINT_CHARACTERS } else { (2 * halvings(0)).min(2 * halvings(1) + 1) / 5 }
}
