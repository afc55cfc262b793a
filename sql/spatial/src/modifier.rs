//! The type modifiers of `geometry` and `geography`, such as `(PointZ,4326)`. Clients see the number, so it is that of PostGIS.
//!
//! ```text
//!   bits 8 to 28: SRID · bits 2 to 7: kind, or 0 for any · bit 1: Z · bit 0: M        −1 is no modifier
//! ```

use alluvium_base::error::Result;

use crate::errors::{invalid, malformed};
use crate::shape::{KIND_NAMES, Part, Shape};
use crate::spheroid::Spheroid;
use crate::systems::{WGS_84, normal_srid};
use crate::{Dimensions, Kind, construct, parts, stored};

/// Returns the modifier of `geometry` for the words in its parentheses: a kind, and optionally an SRID.
pub fn parse_geometry(words: &[&str]) -> Result<i32> {
    let name = words.first().ok_or_else(|| invalid("typmod array must not be empty"))?;
    let named = KIND_NAMES.iter().enumerate().find_map(|(number, kind)| {
        let (start, suffix) = name.trim_ascii().split_at_checked(kind.len())?;
        Some((number, Dimensions::of_suffix(suffix).filter(|_| start.eq_ignore_ascii_case(kind))?))
    });
    let (number, dimensions) = named.ok_or_else(|| invalid(format!("Invalid geometry type modifier: {name}")))?;
    if number > 0 {
        Kind::numbered(number)?;
    }
    let word = words.get(1).unwrap_or(&"0");
    let srid = word.trim_ascii().parse();
    let srid = srid.map_err(|_| malformed(format!("invalid input syntax for type integer: \"{word}\"")))?;
    Ok(normal_srid(srid) << 8 | (number as i32) << 2 | i32::from(dimensions.z) << 1 | i32::from(dimensions.m))
}

/// Returns the modifier of `geography`. Its SRID is 4326 by default, and must be a system of longitudes and latitudes.
pub fn parse_geography(words: &[&str]) -> Result<i32> {
    let modifier = parse_geometry(words)?;
    Spheroid::of_system(srid(modifier))?;
    Ok(if srid(modifier) == 0 { modifier | WGS_84 << 8 } else { modifier })
}

/// Returns the text that follows the type's name, with its parentheses. It is empty if the modifier demands nothing.
pub fn print(modifier: i32) -> String {
    match srid(modifier) {
        _ if modifier <= 0 => String::new(),
        0 => format!("({})", type_name(modifier)),
        srid => format!("({},{srid})", type_name(modifier)),
    }
}

/// Returns the SRID of a modifier, or 0 (`postgis_typmod_srid`).
pub fn srid(modifier: i32) -> i32 {
    (modifier.max(0) >> 8) & 0x1f_ffff
}

/// Returns the kind with the suffix of its dimensions, such as `PointZ` or `Geometry` (`postgis_typmod_type`).
pub fn type_name(modifier: i32) -> String {
    let name = KIND_NAMES.get(kind_number(modifier)).unwrap_or(&"Invalid type");
    format!("{name}{}", dimensions(modifier).unwrap_or_default().suffix())
}

/// Returns the dimensions of a modifier. Their count is `postgis_typmod_dims`.
pub fn dimensions(modifier: i32) -> Option<Dimensions> {
    (modifier >= 0).then_some(Dimensions { z: modifier & 2 != 0, m: modifier & 1 != 0 })
}

fn kind_number(modifier: i32) -> usize {
    (modifier.max(0) as usize >> 2) & 63
}

/// Checks a shape of either type against a modifier. Returns `None` if it fits as it is, or else the shape that is made to fit:
/// it gets the SRID if it has none, and becomes a collection of one member if the modifier asks for that.
pub fn enforce(shape: &[u8], modifier: i32) -> Result<Option<Vec<u8>>> {
    let Some(wanted) = dimensions(modifier) else { return Ok(None) };
    let header = stored::header(shape)?;
    let srid = srid(modifier);
    if srid != 0 && header.srid != 0 && header.srid != srid {
        return Err(invalid(format!("Geometry SRID ({}) does not match column SRID ({srid})", header.srid)));
    }
    let mut changed = if srid != 0 && header.srid == 0 { Some(construct::set_srid(shape, srid)?) } else { None };
    let kind = kind_number(modifier);
    if kind != 0 && kind != header.kind as usize {
        let shape = changed.as_deref().unwrap_or(shape);
        changed = Some(if !header.kind.has_members() && header.kind.collection() as usize == kind {
            construct::multi(shape)?
        } else if kind == Kind::Point as usize && header.kind == Kind::MultiPoint && parts::is_empty(shape)? {
            Shape::load(shape)?.store_part(Part::empty(Kind::Point))?
        } else {
            let column = KIND_NAMES.get(kind).unwrap_or(&"Invalid type");
            let own = header.kind.name();
            return Err(invalid(format!("Geometry type ({own}) does not match column type ({column})")));
        });
    }
    for (name, in_column, in_shape) in [("Z", wanted.z, header.dimensions.z), ("M", wanted.m, header.dimensions.m)] {
        if in_column && !in_shape {
            return Err(invalid(format!("Column has {name} dimension but geometry does not")));
        }
        if in_shape && !in_column {
            return Err(invalid(format!("Geometry has {name} dimension but column does not")));
        }
    }
    Ok(changed)
}
