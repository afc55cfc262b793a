//! Geographies: shapes whose X and Y are longitude and latitude in degrees. Lengths are in metres.
//!
//! Edges are arcs of great circles. The nearest points of two shapes are found on the sphere, and then measured on the surface that
//! the caller asks for.

pub(crate) mod figure;
pub(crate) mod vector;

use std::f64::consts::TAU;

use alluvium_base::error::Result;

use self::figure::Figure;
use self::vector::{TOLERANCE, Vector};
use crate::boxes::{round_down, round_up};
use crate::construct::with_one_nan;
use crate::errors::{invalid, not_finite, same_srid};
use crate::extent::Extent;
use crate::shape::{Part, Shape};
use crate::spheroid::Spheroid;
use crate::systems::WGS_84;
use crate::{Kind, Vertex, stored};

/// The notice for a [`Geography`] that was coerced.
pub const COERCION_NOTICE: &str = "Coordinate values were coerced into range [-180 -90, 180 90] for GEOGRAPHY";

/// The result of the cast to `geography`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Geography {
    pub shape: Vec<u8>,
    /// Whether a coordinate was out of range. The caller then sends [`COERCION_NOTICE`].
    pub was_coerced: bool,
}

/// The surface on which something is measured.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Surface {
    /// The spheroid of the shape's system: `use_spheroid` is true, which is the default.
    Spheroid,
    /// The sphere with the mean radius of that spheroid: `use_spheroid` is false, and also `<->` and DistanceSphere.
    Sphere,
    /// The argument of DistanceSpheroid or LengthSpheroid. These functions take geometries.
    Given(Spheroid),
}

impl Surface {
    fn spheroid(self, srid: i32) -> Result<Spheroid> {
        match self {
            Self::Spheroid => Spheroid::of_system(srid),
            Self::Sphere => Spheroid::of_system(srid).map(Spheroid::sphere),
            Self::Given(spheroid) => Ok(spheroid),
        }
    }
}

/// The cast from `geometry`, and the last step of every input of a geography. A shape without an SRID gets 4326.
pub fn from_geometry(shape: &[u8]) -> Result<Geography> {
    let mut shape = Shape::load(shape)?;
    Spheroid::of_system(shape.srid)?;
    if shape.srid == 0 {
        shape.srid = WGS_84;
    }
    let was_coerced = coerce(&mut shape.part)?;
    Ok(Geography { shape: shape.store()?, was_coerced })
}

/// Moves all coordinates into their range, and returns whether one was out of it.
fn coerce(part: &mut Part) -> Result<bool> {
    let mut was_coerced = false;
    part.change_vertices(&mut |vertex| {
        for (value, limit) in [(&mut vertex.x, 180.0), (&mut vertex.y, 90.0)] {
            // Such a small excess is a rounding error.
            if value.abs() > limit && value.abs() - limit <= 1e-10 {
                *value = limit.copysign(*value);
            }
        }
        if vertex.x.abs() > 180.0 || vertex.y.abs() > 90.0 {
            was_coerced = true;
            *vertex = in_range(*vertex);
        }
        Ok(())
    })?;
    Ok(was_coerced)
}

/// Wraps the longitude, and reflects the latitude at the poles.
fn in_range(vertex: Vertex) -> Vertex {
    let wrap = |degrees: f64| match degrees % 360.0 {
        rest if rest > 180.0 => rest - 360.0,
        rest if rest <= -180.0 => rest + 360.0,
        rest => rest,
    };
    let y = wrap(vertex.y);
    let y = if y.abs() > 90.0 { 180.0_f64.copysign(y) - y } else { y };
    with_one_nan(Vertex { x: wrap(vertex.x), y, ..vertex })
}

/// Returns the least distance between two shapes (Distance, DistanceSphere, DistanceSpheroid), or `None` if one is empty.
pub fn distance(a: &[u8], b: &[u8], surface: Surface) -> Result<Option<f64>> {
    if matches!(surface, Surface::Given(_)) {
        return exact_distance(&coerced(a)?, &coerced(b)?, surface);
    }
    // PostGIS rounds to ten nanometres, unless the spheroid is given.
    Ok(exact_distance(a, b, surface)?.map(|metres| (metres * 1e8).round() / 1e8))
}

/// Returns a geometry with its coordinates in range, for a measure on [`Surface::Given`].
fn coerced(shape: &[u8]) -> Result<Vec<u8>> {
    let mut shape = Shape::load(shape)?;
    coerce(&mut shape.part)?;
    shape.store()
}

/// Returns the result of `<->`: the distance on the sphere, without rounding.
pub fn ordering_distance(a: &[u8], b: &[u8]) -> Result<Option<f64>> {
    exact_distance(a, b, Surface::Sphere)
}

/// Returns whether two shapes are at most `metres` apart (DWithin).
pub fn is_within_distance(a: &[u8], b: &[u8], metres: f64, surface: Surface) -> Result<bool> {
    if let Some((first, second)) = stored::point(a).zip(stored::point(b)) {
        // A geodesic takes ten times as long as an angle, and the angle decides all but the pairs near the limit.
        let spheroid = surface.spheroid(common_srid(a, b)?)?;
        let angle = Vector::of(first).angle(Vector::of(second));
        let ratio = spheroid.semi_major_axis / spheroid.least_radius();
        if (angle - 1e-12) * spheroid.least_radius() > metres {
            return Ok(false);
        }
        if (angle + 1e-12) * spheroid.semi_major_axis * ratio < metres {
            return Ok(true);
        }
    }
    Ok(exact_distance(a, b, surface)?.is_some_and(|distance| distance <= metres))
}

fn exact_distance(a: &[u8], b: &[u8], surface: Surface) -> Result<Option<f64>> {
    let spheroid = surface.spheroid(common_srid(a, b)?)?;
    let points = stored::point(a).zip(stored::point(b)).map(<[Vertex; 2]>::from);
    let pair = match points {
        Some(points) => points.map(Vector::of),
        None => {
            let Some([a, b]) = figures(a, b)? else { return Ok(None) };
            let Some(pair) = a.nearest_pair(&b)? else { return Ok(Some(0.0)) };
            pair
        }
    };
    let angle = pair[0].angle(pair[1]);
    if angle <= TOLERANCE {
        return Ok(Some(0.0));
    }
    if spheroid.is_sphere() || angle.is_nan() {
        return Ok(Some(angle * spheroid.mean_radius()));
    }
    let [first, second] = points.unwrap_or_else(|| pair.map(Vector::vertex));
    Ok(Some(spheroid.geodesics()?.distance(first, second)))
}

/// Returns whether two geographies have a point in common (Intersects).
pub fn intersects(a: &[u8], b: &[u8]) -> Result<bool> {
    Ok(exact_distance(a, b, Surface::Sphere)? == Some(0.0))
}

/// Returns whether every point of `b` belongs to `a` (Covers, and CoveredBy with the arguments exchanged).
pub fn covers(a: &[u8], b: &[u8]) -> Result<bool> {
    common_srid(a, b)?;
    figures(a, b)?.map_or(Ok(false), |[a, b]| a.covers(&b))
}

/// Returns whether the extents of two geographies overlap in single precision (`&&`).
pub fn boxes_overlap(a: &[u8], b: &[u8]) -> Result<bool> {
    let Some((a, b)) = Extent::of_geography(a)?.zip(Extent::of_geography(b)?) else { return Ok(false) };
    // Rounding errors separate the two names of a point on a pole or on the date line.
    let reaches = |low: f64, high: f64| round_down(low) <= round_up(high + TOLERANCE);
    Ok((0..3).all(|axis| reaches(a.low[axis], b.high[axis]) && reaches(b.low[axis], a.high[axis])))
}

fn common_srid(a: &[u8], b: &[u8]) -> Result<i32> {
    let header = stored::header(a)?;
    same_srid("geography", header, stored::header(b)?)?;
    Ok(header.srid)
}

/// Prepares two shapes, unless one is empty or has NaN. An index returns such shapes for every search, which they must not make fail.
fn figures(a: &[u8], b: &[u8]) -> Result<Option<[Figure; 2]>> {
    let a = Shape::load(a)?.part;
    let b = Shape::load(b)?.part;
    if !(a.is_measurable() && b.is_measurable()) {
        return Ok(None);
    }
    Ok(Some([Figure::new(&a)?, Figure::new(&b)?]))
}

/// Returns the length of the lines of a shape (Length). On a given spheroid, rings count too (LengthSpheroid).
pub fn length(shape: &[u8], surface: Surface) -> Result<f64> {
    match surface {
        Surface::Given(_) => total_length(&coerced(shape)?, surface, &[Kind::LineString, Kind::Polygon]),
        _ => total_length(shape, surface, &[Kind::LineString]),
    }
}

/// Returns the length of the rings of a shape (Perimeter).
pub fn perimeter(shape: &[u8], surface: Surface) -> Result<f64> {
    total_length(shape, surface, &[Kind::Polygon])
}

fn total_length(shape: &[u8], surface: Surface, kinds: &[Kind]) -> Result<f64> {
    let shape = load_finite(shape)?;
    let geodesics = surface.spheroid(shape.srid)?.geodesics()?;
    // In a collection, PostGIS counts lines and rings for both measures.
    let kinds = if shape.part.kind == Kind::GeometryCollection { &[Kind::LineString, Kind::Polygon] } else { kinds };
    let mut paths =
        shape.part.leaves().into_iter().filter(|leaf| kinds.contains(&leaf.kind)).flat_map(|leaf| &leaf.paths);
    paths.try_fold(0.0, |sum, path| Ok(sum + geodesics.length(path)?))
}

/// Returns the area of the polygons of a shape, in square metres (Area).
pub fn area(shape: &[u8], surface: Surface) -> Result<f64> {
    let shape = load_finite(shape)?;
    let mut spheroid = surface.spheroid(shape.srid)?;
    if surface == Surface::Sphere {
        // For areas, PostGIS takes the radius of the sphere but keeps the flattening.
        spheroid.inverse_flattening = Spheroid::of_system(shape.srid)?.inverse_flattening;
    }
    let geodesics = spheroid.geodesics()?;
    let mut rings = shape.part.leaves_of(Kind::Polygon).flat_map(|polygon| polygon.paths.iter().enumerate());
    rings.try_fold(0.0, |sum, (index, ring)| Ok(sum + geodesics.area(ring)? * if index == 0 { 1.0 } else { -1.0 }))
}

/// Returns the direction from one point to another, in radians clockwise from north (Azimuth), or `None` if they are equal.
pub fn azimuth(a: &[u8], b: &[u8]) -> Result<Option<f64>> {
    let first = load_finite(a)?;
    let second = load_finite(b)?;
    if first.part.kind != Kind::Point || second.part.kind != Kind::Point {
        return Err(invalid("ST_Azimuth(geography, geography) is only valid for point inputs"));
    }
    let geodesics = Spheroid::of_system(common_srid(a, b)?)?.geodesics()?;
    let points = stored::point(a).zip(stored::point(b));
    let (a, b) = points.ok_or_else(|| invalid("ST_Azimuth(geography, geography) cannot work with empty points"))?;
    Ok((a.xy() != b.xy()).then(|| geodesics.azimuth(a, b).to_radians().rem_euclid(TAU)))
}

fn load_finite(shape: &[u8]) -> Result<Shape> {
    Some(Shape::load(shape)?).filter(|shape| shape.part.is_finite()).ok_or_else(not_finite)
}
