//! The conversion of a point between two systems. `tests/spatial/list-systems` compiles this file alone, so it uses only `proj4rs`.

use proj4rs::Proj;

/// The shift from NAD83(HARN) to WGS 84 in the contiguous United States, which is the transformation 1901 of the EPSG.
/// Its rotations are converted to those of a position vector, in seconds of arc. PostGIS applies it, although the definitions have none.
const HARN_SHIFT: &str = "+towgs84=-0.991,1.9072,0.5129,0.0257899075,0.009650099,0.0116599432,0";

/// The systems on NAD83(HARN) for islands in the Pacific and the Caribbean, where [`HARN_SHIFT`] does not apply.
const HARN_ISLANDS: [i32; 12] = [2156, 2195, 2782, 2783, 2784, 2785, 2786, 2866, 3750, 3751, 3760, 4414];

/// The datums that PostGIS does not convert to some of their neighbours by way of WGS 84, as `proj4rs` does. The results would differ by
/// up to hundreds of metres. `tests/clients/postgis/run systems` finds such datums.
const SEPARATE_DATUMS: [&str; 6] = [
    "Geocentric Datum of Australia 2020",
    "Luxembourg 1930",
    "Oman National Geodetic Datum 2014",
    "Popular Visualisation Datum",
    "Reseau Geodesique des Antilles Francaises 2009",
    "Turkish National Reference Frame",
];

/// The datums that [`Projection::reaches`] tells apart.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Datum {
    Wgs84,
    ShiftedHarn,
    /// One of [`SEPARATE_DATUMS`].
    Separate(&'static str),
    Other,
}

/// A system that is prepared for conversions.
pub(super) struct Projection {
    prepared: Proj,
    datum: Datum,
}

impl Projection {
    /// Prepares a system from its definitions as WKT and in the notation of PROJ.4. One that names a file with a grid is refused.
    pub fn new(srid: i32, wkt: &str, definition: &str) -> Option<Self> {
        if definition.split(' ').any(|word| word.contains("grids=") && word != "+nadgrids=@null") {
            return None;
        }
        let mut definition = definition.to_owned();
        let datum = if wkt.contains(r#"AUTHORITY["EPSG","6152"]"#) && !HARN_ISLANDS.contains(&srid) {
            definition = definition.replace("+towgs84=0,0,0,0,0,0,0", HARN_SHIFT);
            Datum::ShiftedHarn
        } else if wkt.contains(r#"AUTHORITY["EPSG","6326"]"#) {
            Datum::Wgs84
        } else {
            // The two versions of WKT separate the words of a name differently.
            let spaced = wkt.replace('_', " ");
            let separate = SEPARATE_DATUMS.into_iter().find(|name| spaced.contains(&format!(r#"DATUM["{name}""#)));
            separate.map_or(Datum::Other, Datum::Separate)
        };
        Some(Self { prepared: Proj::from_proj_string(&definition).ok()?, datum })
    }

    /// Returns whether the conversions between two systems are those of PostGIS. PostGIS omits [`HARN_SHIFT`] towards most other datums.
    pub fn reaches(&self, other: &Self) -> bool {
        self.datum == other.datum || self.datum == Datum::Wgs84 || other.datum == Datum::Wgs84
    }

    /// Converts X and Y to the system `target`. Angles are in degrees.
    pub fn convert(&self, target: &Self, point: [f64; 2]) -> Option<[f64; 2]> {
        if !point.iter().all(|value| value.is_finite()) || (self.prepared.is_latlong() && point[1].abs() > 90.0) {
            return None;
        }
        let [x, y] = if self.prepared.is_latlong() { point.map(f64::to_radians) } else { point };
        let converted: [f64; 2] = proj4rs::adaptors::transform_xy(&self.prepared, &target.prepared, x, y).ok()?.into();
        let converted = if target.prepared.is_latlong() { converted.map(f64::to_degrees) } else { converted };
        converted.iter().all(|value| value.is_finite()).then_some(converted)
    }
}
