//! Points of the unit sphere, and the arcs of great circles between them.

use std::ops::{Add, Mul, Sub};

use crate::Vertex;
use crate::extent::Extent;

/// The distance on the unit sphere below which two points are the same. It is about 0.3 µm on the earth.
pub(super) const TOLERANCE: f64 = 5e-14;

/// A vector from the centre of the sphere. The third axis points to the north pole.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Vector(pub [f64; 3]);

impl Vector {
    /// Returns the unit vector for a longitude and a latitude in degrees.
    ///
    /// The keys of every index on a geography derive from this vector, so it must not depend on the system's library.
    pub fn of(vertex: Vertex) -> Self {
        let (sin_longitude, cos_longitude) = libm::sincos(vertex.x.to_radians());
        let (sin_latitude, cos_latitude) = libm::sincos(vertex.y.to_radians());
        Self([cos_latitude * cos_longitude, cos_latitude * sin_longitude, sin_latitude])
    }

    /// Returns the six points where the axes pierce the sphere.
    pub fn axes() -> impl Iterator<Item = Self> {
        let positive = [[1.0, 0.0, 0.0], [0.0, 1.0, 0.0], [0.0, 0.0, 1.0]];
        positive.into_iter().flat_map(|axis| [Self(axis), Self(axis) * -1.0])
    }

    pub fn vertex(self) -> Vertex {
        let [x, y, z] = self.0;
        Vertex::new(y.atan2(x).to_degrees(), z.atan2(x.hypot(y)).to_degrees())
    }

    pub fn dot(self, other: Self) -> f64 {
        self.0[0] * other.0[0] + self.0[1] * other.0[1] + self.0[2] * other.0[2]
    }

    pub fn cross(self, other: Self) -> Self {
        let a = self.0;
        let b = other.0;
        Self([a[1] * b[2] - a[2] * b[1], a[2] * b[0] - a[0] * b[2], a[0] * b[1] - a[1] * b[0]])
    }

    pub fn length(self) -> f64 {
        self.dot(self).sqrt()
    }

    /// Returns the unit vector in this direction, or `None` if rounding errors decide the direction.
    pub fn unit(self) -> Option<Self> {
        let length = self.length();
        (length > 1e-15).then(|| self * length.recip())
    }

    /// Returns the angle between two unit vectors, in radians.
    pub fn angle(self, other: Self) -> f64 {
        2.0 * (self - other).length().atan2((self + other).length())
    }
}

impl Add for Vector {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self([self.0[0] + other.0[0], self.0[1] + other.0[1], self.0[2] + other.0[2]])
    }
}

impl Sub for Vector {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self([self.0[0] - other.0[0], self.0[1] - other.0[1], self.0[2] - other.0[2]])
    }
}

impl Mul<f64> for Vector {
    type Output = Self;

    fn mul(self, factor: f64) -> Self {
        Self([self.0[0] * factor, self.0[1] * factor, self.0[2] * factor])
    }
}

/// The shorter arc of the great circle through two points. A single point is an arc whose ends are equal.
#[derive(Clone, Copy)]
pub(super) struct Arc {
    pub start: Vector,
    pub end: Vector,
    /// The unit normal of the circle's plane, or `None` if the ends are equal or antipodal.
    pub normal: Option<Vector>,
}

impl Arc {
    pub fn new(start: Vector, end: Vector) -> Self {
        // The product of the ends themselves would lose most digits for a short arc.
        Self { start, end, normal: (start + end).cross(end - start).unit() }
    }

    /// Returns whether a point lies between the meridians through the ends, if the circle is taken as the equator.
    fn spans(&self, normal: Vector, point: Vector) -> bool {
        (point - self.start).dot(normal.cross(self.start)) >= 0.0
            && (point - self.end).dot(normal.cross(self.end)) <= 0.0
    }

    /// Returns the point of the arc that is nearest to `point`.
    pub fn nearest(&self, point: Vector) -> Vector {
        let normal = self.normal.filter(|normal| self.spans(*normal, point));
        let foot = normal.and_then(|normal| (point - normal * normal.dot(point)).unit());
        foot.unwrap_or(if (point - self.start).length() <= (point - self.end).length() { self.start } else { self.end })
    }

    pub fn contains(&self, point: Vector) -> bool {
        (self.nearest(point) - point).length() <= TOLERANCE
    }

    /// Returns the point where `other` passes from one side of this arc to the other.
    pub fn crossing(&self, other: &Self) -> Option<Vector> {
        let normal = self.normal?;
        let [first, second] = [other.start, other.end].map(|end| normal.dot(end));
        let share = (first * second < 0.0).then(|| first / (first - second))?;
        (other.start + (other.end - other.start) * share).unit().filter(|point| self.spans(normal, *point))
    }

    /// Returns the nearest points of two arcs.
    pub fn nearest_pair(&self, other: &Self) -> [Vector; 2] {
        if let Some(point) = self.crossing(other) {
            return [point; 2];
        }
        let chord = |pair: &[Vector; 2]| (pair[0] - pair[1]).length();
        let own = [self.start, self.end].map(|end| [end, other.nearest(end)]);
        let others = [other.start, other.end].map(|end| [self.nearest(end), end]);
        own.into_iter().chain(others).fold(own[0], |best, pair| if chord(&pair) < chord(&best) { pair } else { best })
    }

    /// Returns the box around the arc. On each axis the arc reaches furthest where it is nearest to the axis.
    pub fn extent(&self) -> Extent {
        let ends = Extent::at(self.start.0).union(Extent::at(self.end.0));
        if self.normal.is_none() {
            return ends;
        }
        Vector::axes().map(|axis| Extent::at(self.nearest(axis).0)).fold(ends, Extent::union)
    }
}
