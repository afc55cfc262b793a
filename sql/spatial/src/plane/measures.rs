//! Distances, lengths, areas, directions and centroids in the plane.

use std::f64::consts::TAU;

use alluvium_base::error::Result;

use super::edges::{Outline, check_range, point_distance};
use crate::errors::{invalid, same_srid};
use crate::shape::{Part, Shape};
use crate::{Kind, Vertex, parts, stored};

/// Returns the least distance between two shapes (Distance and `<->`), or `None` if one is empty or is not finite.
pub fn distance(a: &[u8], b: &[u8]) -> Result<Option<f64>> {
    same_srid("ST_Distance", stored::header(a)?, stored::header(b)?)?;
    distance_or_less(a, b, 0.0)
}

/// Returns whether two shapes are at most `limit` apart (DWithin).
pub fn is_within_distance(a: &[u8], b: &[u8], limit: f64) -> Result<bool> {
    if limit < 0.0 {
        return Err(invalid("Tolerance cannot be less than zero"));
    }
    // An index returns every empty shape, whatever its SRID is.
    if parts::is_empty(a)? || parts::is_empty(b)? {
        return Ok(false);
    }
    same_srid("LWGEOM_dwithin", stored::header(a)?, stored::header(b)?)?;
    Ok(distance_or_less(a, b, limit)?.is_some_and(|distance| distance <= limit))
}

fn distance_or_less(a: &[u8], b: &[u8], enough: f64) -> Result<Option<f64>> {
    if let Some((a, b)) = stored::point(a).zip(stored::point(b)) {
        return Ok((a.is_finite() && b.is_finite()).then(|| point_distance(a.xy(), b.xy())));
    }
    let a = Shape::load(a)?.part;
    let b = Shape::load(b)?.part;
    // An index returns such shapes for every search, which they must not make fail.
    if !(a.is_measurable() && b.is_measurable()) {
        return Ok(None);
    }
    Outline::new(&a)?.distance(&Outline::new(&b)?, enough).map(Some)
}

/// Returns the length of the lines of a shape (Length).
pub fn length(shape: &[u8]) -> Result<f64> {
    total_length(shape, Kind::LineString)
}

/// Returns the length of the rings of a shape (Perimeter).
pub fn perimeter(shape: &[u8]) -> Result<f64> {
    total_length(shape, Kind::Polygon)
}

fn total_length(shape: &[u8], kind: Kind) -> Result<f64> {
    let part = Shape::load(shape)?.part;
    Ok(part.leaves_of(kind).flat_map(|leaf| &leaf.paths).fold(0.0, |sum, path| sum + path_length(path)))
}

fn path_length(path: &[Vertex]) -> f64 {
    path.windows(2).fold(0.0, |sum, edge| sum + point_distance(edge[0].xy(), edge[1].xy()))
}

/// Returns the area of the polygons of a shape (Area).
pub fn area(shape: &[u8]) -> Result<f64> {
    let polygon_area = |polygon: &Part| {
        polygon.paths[1..]
            .iter()
            .fold(signed_area(&polygon.paths[0]).abs(), |area, hole| area - signed_area(hole).abs())
    };
    Ok(Shape::load(shape)?.part.leaves_of(Kind::Polygon).fold(0.0, |sum, polygon| sum + polygon_area(polygon)))
}

/// Returns the area of a ring, which is positive if the ring runs counter-clockwise.
fn signed_area(ring: &[Vertex]) -> f64 {
    // The origin is moved to the ring, so that a small ring far from it loses no digits.
    ring.windows(3).fold(0.0, |sum, three| sum + (three[1].x - ring[0].x) * (three[2].y - three[0].y)) / 2.0
}

/// Returns the direction from one point to another, in radians clockwise from north (Azimuth), or `None` if they are equal.
pub fn azimuth(a: &[u8], b: &[u8]) -> Result<Option<f64>> {
    let headers = [stored::header(a)?, stored::header(b)?];
    if headers.iter().any(|header| header.kind != Kind::Point) {
        return Err(invalid("Argument must be POINT geometries"));
    }
    if headers[0].srid != headers[1].srid {
        return Err(invalid("Operation on mixed SRID geometries"));
    }
    let (a, b) = stored::point(a).zip(stored::point(b)).ok_or_else(|| invalid("Error extracting point"))?;
    Ok((a.xy() != b.xy()).then(|| (TAU + (b.x - a.x).atan2(b.y - a.y)) % TAU))
}

/// Returns the centre of mass (Centroid): that of the areas if there are any, or else of the lines, or else of the points.
pub fn centroid(shape: &[u8]) -> Result<Vec<u8>> {
    let shape = Shape::load(shape)?;
    check_range(&shape.part)?;
    let [mut areas, mut lines, mut points] = [Mass::default(); 3];
    for leaf in shape.part.leaves() {
        for (index, path) in leaf.paths.iter().enumerate() {
            let sign = if (signed_area(path) < 0.0) == (index == 0) { -1.0 } else { 1.0 };
            for edge in path.windows(2) {
                let o = path[0];
                let a = edge[0];
                let b = edge[1];
                if leaf.kind == Kind::Polygon {
                    let weight = sign * ((a.x - o.x) * (b.y - o.y) - (b.x - o.x) * (a.y - o.y));
                    areas.add(weight, o.x + a.x + b.x, o.y + a.y + b.y);
                }
                lines.add(point_distance(a.xy(), b.xy()), a.x + b.x, a.y + b.y);
            }
            points.add(1.0, path[0].x, path[0].y);
        }
    }
    let centre = areas.centre(3.0).or(lines.centre(2.0)).or(points.centre(1.0));
    match centre {
        Some(centre) => Shape::flat(shape.srid, Part::path(Kind::Point, vec![centre])).store(),
        None => shape.store_part(Part::empty(Kind::Point)),
    }
}

/// A weighted sum of triangles, edges or points. Each is given by the sum of its corners.
#[derive(Clone, Copy, Default)]
struct Mass {
    weight: f64,
    x: f64,
    y: f64,
}

impl Mass {
    fn add(&mut self, weight: f64, x: f64, y: f64) {
        *self = Self { weight: self.weight + weight, x: self.x + weight * x, y: self.y + weight * y };
    }

    fn centre(self, corners: f64) -> Option<Vertex> {
        (self.weight != 0.0).then(|| Vertex::new(self.x / corners / self.weight, self.y / corners / self.weight))
    }
}
