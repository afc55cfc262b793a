//! The boxes by which an index finds shapes.
//!
//! | condition on a row | what its extent does |
//! |---|---|
//! | an operator of [`crate::boxes`], or `&&` of geographies | satisfies the operator within the [`Extent::tolerance`] of the other |
//! | a predicate other than Disjoint and Relate | the same, for `&&` |
//! | DWithin | overlaps [`Extent::within_distance`] or [`Extent::within_metres`] of the other |
//! | `<->` | is no further away than the result: see [`Extent::gap`] and [`metres_at_least`] |
//!
//! An empty shape has no extent, nor has one with NaN or infinity. An index must return such rows for every search.

use alluvium_base::error::Result;

use crate::geography::figure::Figure;
use crate::geography::vector::Vector;
use crate::shape::Shape;
use crate::spheroid::Spheroid;
use crate::stored;

/// A box with finite bounds. That of a geometry has two axes, and is 0 on the third.
/// That of a geography has three axes, and lies around its part of the unit sphere.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Extent {
    pub low: [f64; 3],
    pub high: [f64; 3],
}

impl Extent {
    /// Returns the extent of a geometry, in constant time. That of a point is a point.
    pub fn of_geometry(shape: &[u8]) -> Result<Option<Self>> {
        let widen = |corner: [f32; 2]| [f64::from(corner[0]), f64::from(corner[1]), 0.0];
        let Some(bounds) = stored::float_box(shape)? else { return Ok(None) };
        let rounded = Self { low: widen(bounds.low), high: widen(bounds.high) }.if_finite();
        Ok(rounded.map(|rounded| stored::point(shape).map_or(rounded, |point| Self::at([point.x, point.y, 0.0]))))
    }

    /// Returns the extent of a geography, with the bulge of its edges and of its interior. That of a point is a point.
    pub fn of_geography(shape: &[u8]) -> Result<Option<Self>> {
        if let Some(point) = stored::point(shape) {
            return Ok(Self::at(Vector::of(point).0).if_finite());
        }
        let part = Shape::load(shape)?.part;
        if part.is_finite() { Figure::new(&part)?.extent() } else { Ok(None) }
    }

    /// Returns the extent that a search for geometries within `distance` of this one must overlap.
    pub fn within_distance(shape: &[u8], distance: f64) -> Result<Option<Self>> {
        let Some(extent) = Self::of_geometry(shape)? else { return Ok(None) };
        let Self { low, high } = extent.widened(distance.max(0.0) * (1.0 + 1e-9) + extent.tolerance());
        Ok(Self { low: [low[0], low[1], 0.0], high: [high[0], high[1], 0.0] }
            .if_finite()
            .filter(|_| !distance.is_nan()))
    }

    /// Returns the extent that a search for geographies within `metres` of this one must overlap, on the sphere or the spheroid.
    pub fn within_metres(shape: &[u8], metres: f64) -> Result<Option<Self>> {
        let angle = metres / Spheroid::of_system(stored::header(shape)?.srid)?.least_radius();
        // A chord is shorter than its arc, and no longer than the diameter.
        let chord = if angle < 2.0 { angle.max(0.0) } else { 2.0 };
        Ok(Self::of_geography(shape)?.map(|extent| extent.widened(chord + 1e-11)))
    }

    /// Returns the distance by which another extent may miss this one, and still satisfy an operator in single precision.
    pub fn tolerance(&self) -> f64 {
        let magnitude = self.low.iter().chain(&self.high).fold(0.0, |most: f64, bound| most.max(bound.abs()));
        2.0 * f64::from(f32::EPSILON) * magnitude + f64::from(f32::MIN_POSITIVE)
    }

    /// Returns the Euclidean distance between two extents. For geometries it is a lower bound of `<->`, apart from rounding.
    pub fn gap(&self, other: &Self) -> f64 {
        let [x, y, z] =
            [0, 1, 2].map(|axis| (self.low[axis] - other.high[axis]).max(other.low[axis] - self.high[axis]).max(0.0));
        (x * x + y * y + z * z).sqrt()
    }

    pub(crate) fn at(point: [f64; 3]) -> Self {
        Self { low: point, high: point }
    }

    pub(crate) fn union(self, other: Self) -> Self {
        let low = [0, 1, 2].map(|axis| self.low[axis].min(other.low[axis]));
        Self { low, high: [0, 1, 2].map(|axis| self.high[axis].max(other.high[axis])) }
    }

    pub(crate) fn widened(self, by: f64) -> Self {
        Self { low: self.low.map(|bound| bound - by), high: self.high.map(|bound| bound + by) }
    }

    fn if_finite(self) -> Option<Self> {
        self.low.iter().chain(&self.high).all(|bound| bound.is_finite()).then_some(self)
    }
}

/// Returns a lower bound of `<->` between geographies of the system `srid`, whose extents have a [`Extent::gap`] of at least `gap`.
pub fn metres_at_least(srid: i32, gap: f64) -> Result<f64> {
    let angle = 2.0 * ((gap - 1e-11).clamp(0.0, 2.0) / 2.0).asin();
    Ok(angle * Spheroid::of_system(srid)?.mean_radius())
}
