//! Fuzz targets for the three readers of shapes.

use alluvium_spatial::formats::wkb::{ByteOrder, Flavor};
use alluvium_spatial::formats::{geojson, wkb, wkt};
use alluvium_spatial::stored;

use super::{accepted, client_text};

/// The number of decimals with which no coordinate is rounded.
const ALL_DECIMALS: i32 = 40;

/// A shape as EWKT. Its printed form is read to a shape that prints the same.
pub fn ewkt(input: &[u8]) -> bool {
    let Some(shape) = client_text(input).and_then(|text| accepted(wkt::parse(text))) else { return false };
    check_binary_forms(&shape);
    for flavor in [Flavor::Iso, Flavor::Extended] {
        let print = |shape: &[u8]| wkt::print(shape, flavor, ALL_DECIMALS).expect("a shape can be printed");
        let printed = print(&shape);
        // PostGIS cannot read these texts either: a number that has overflowed, and an empty member without its Z.
        let is_unreadable = printed.contains("Infinity") || (flavor == Flavor::Extended && printed.contains("EMPTY"));
        if !is_unreadable {
            assert_eq!(print(&wkt::parse(&printed).unwrap_or_else(|error| panic!("{printed}: {error}"))), printed);
        }
    }
    true
}

/// A shape as EWKB, for the lenient and for the strict reader.
pub fn ewkb(input: &[u8]) -> bool {
    let shape = accepted(wkb::receive(input));
    if let Some(checked) = accepted(wkb::parse(input)) {
        assert_eq!(Some(checked), shape, "the two readers disagree");
    }
    shape.inspect(|shape| check_binary_forms(shape)).is_some()
}

/// Turns a valid input of [`ewkt`] into inputs of [`ewkb`], in both flavors and both orders of bytes.
pub fn ewkb_forms(input: &[u8]) -> Option<[Vec<u8>; 2]> {
    let shape = wkt::parse(client_text(input)?).ok()?;
    let extended = wkb::print(&shape, Flavor::Extended, ByteOrder::Little).ok()?;
    Some([extended, wkb::print(&shape, Flavor::Iso, ByteOrder::Big).ok()?])
}

/// A shape as GeoJSON. Its printed form is read to a shape that prints the same.
pub fn geojson(input: &[u8]) -> bool {
    let Some(shape) = client_text(input).and_then(|text| accepted(geojson::parse(text))) else { return false };
    check_binary_forms(&shape);
    let print = |shape: &[u8]| geojson::print(shape, ALL_DECIMALS, geojson::SHORT_SYSTEM_UNLESS_4326);
    // A collection in a collection cannot be printed.
    if let Some(printed) = accepted(print(&shape)) {
        let again = geojson::parse(&printed).unwrap_or_else(|error| panic!("{printed}: {error}"));
        assert_eq!(print(&again).expect("the shape can be printed again"), printed);
    }
    true
}

/// Checks that EWKB in either order of bytes gives the same stored bytes again. Otherwise a dump would change the shape.
fn check_binary_forms(shape: &[u8]) {
    let big_endian = wkb::print(shape, Flavor::Extended, ByteOrder::Big).expect("a shape can be printed");
    for bytes in [stored::ewkb(shape), &big_endian] {
        assert_eq!(wkb::receive(bytes).expect("the output is valid input"), shape);
    }
}
