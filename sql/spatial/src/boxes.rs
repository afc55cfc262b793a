//! The types `box2d` and `box3d`, and the operators that compare the boxes of two geometries.

use alluvium_base::error::{Result, SqlError};

use crate::errors::malformed;
use crate::formats::number::{self, DEFAULT_DECIMALS};
use crate::shape::{Part, Shape};
use crate::{Dimensions, Kind, Vertex, stored};

/// A value of `box3d`, or of `box2d` if both Z are 0. XMin to ZMax are its fields.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Box3d {
    /// The least X, Y and Z.
    pub low: [f64; 3],
    /// The greatest X, Y and Z.
    pub high: [f64; 3],
    /// The SRID of the shape that the box was made from. Only a `box3d` keeps it.
    pub srid: i32,
}

impl Box3d {
    /// Returns the exact box of a shape, or `None` if it is empty.
    pub fn of(shape: &[u8]) -> Result<Option<Self>> {
        let shape = Shape::load(shape)?;
        Ok(Self::around(&shape.part).map(|bounds| Self { srid: shape.srid, ..bounds }))
    }

    pub(crate) fn around(part: &Part) -> Option<Self> {
        let corners = part.vertices().map(|vertex| [vertex.x, vertex.y, vertex.z]);
        corners.map(|corner| Self { low: corner, high: corner, srid: 0 }).reduce(Self::union)
    }

    /// Returns the box around two boxes, which is the step of the aggregate Extent. A NaN is kept.
    #[must_use]
    pub fn union(mut self, other: Self) -> Self {
        for axis in 0..3 {
            if other.low[axis] < self.low[axis] || other.low[axis].is_nan() {
                self.low[axis] = other.low[axis];
            }
            if other.high[axis] > self.high[axis] || other.high[axis].is_nan() {
                self.high[axis] = other.high[axis];
            }
        }
        self
    }

    /// Returns the box as a `box2d`: without Z and the SRID.
    #[must_use]
    pub fn flattened(self) -> Self {
        Self { low: [self.low[0], self.low[1], 0.0], high: [self.high[0], self.high[1], 0.0], srid: 0 }
    }

    /// Returns the box with both sides of each axis moved outwards (Expand).
    #[must_use]
    pub fn expanded(self, by: [f64; 3]) -> Self {
        let low = [0, 1, 2].map(|axis| self.low[axis] - by[axis]);
        Self { low, high: [0, 1, 2].map(|axis| self.high[axis] + by[axis]), srid: self.srid }
    }

    /// The input function of `box2d`.
    pub fn parse_2d(text: &str) -> Result<Self> {
        let corners = text.split_at_checked(4).filter(|split| split.0.eq_ignore_ascii_case("BOX("));
        let error = || malformed("box2d parser - couldn't parse.  It should look like: BOX(xmin ymin,xmax ymax)");
        corners.and_then(|split| Self::parse_corners(split.1, 2)).ok_or_else(error)
    }

    /// The input function of `box3d`.
    pub fn parse_3d(text: &str) -> Result<Self> {
        let corners =
            text.strip_prefix("BOX3D(").ok_or_else(|| malformed("BOX3D parser - doesn't start with BOX3D("))?;
        Self::parse_corners(corners, 3).or_else(|| Self::parse_corners(corners, 2)).ok_or_else(|| {
            let forms = "BOX3D(xmin ymin zmin,xmax ymax zmax) or BOX3D(xmin ymin,xmax ymax)";
            malformed(format!("BOX3D parser - couldn't parse.  It should look like: {forms}"))
        })
    }

    fn parse_corners(text: &str, axes: usize) -> Option<Self> {
        let corner = |text: &str| {
            let mut numbers = text.split_ascii_whitespace();
            let mut corner = [0.0; 3];
            for coordinate in &mut corner[..axes] {
                *coordinate = numbers.next()?.parse().ok()?;
            }
            numbers.next().is_none().then_some(Self { low: corner, high: corner, srid: 0 })
        };
        let (first, second) = text.trim_ascii_end().strip_suffix(')')?.split_once(',')?;
        Some(corner(first)?.union(corner(second)?))
    }

    /// The output function of `box2d`.
    pub fn print_2d(&self) -> String {
        self.print("BOX(", 2)
    }

    /// The output function of `box3d`.
    pub fn print_3d(&self) -> String {
        self.print("BOX3D(", 3)
    }

    fn print(&self, start: &str, axes: usize) -> String {
        let mut out = start.to_owned();
        for (corner, end) in [(self.low, ','), (self.high, ')')] {
            number::put_all(corner.into_iter().take(axes), ' ', DEFAULT_DECIMALS, &mut out);
            out.push(end);
        }
        out
    }

    /// The cast from `box2d` to `geometry`. It gives a point, a line or a polygon.
    pub fn to_shape_2d(&self) -> Result<Vec<u8>> {
        Shape::flat(self.srid, self.flattened().outline()?).store()
    }

    /// The cast from `box3d` to `geometry`. A box with a volume gives 0A000, because it would be a polyhedral surface.
    pub fn to_shape_3d(&self) -> Result<Vec<u8>> {
        Shape { srid: self.srid, dimensions: Dimensions { z: true, m: false }, part: self.outline()? }.store()
    }

    fn outline(&self) -> Result<Part> {
        const X: u8 = 1;
        const Y: u8 = 2;
        const Z: u8 = 4;
        // A corner is named by the set of the axes on which it is high.
        let corner = |axes: &u8| {
            let [x, y, z] = [0, 1, 2].map(|axis| if axes >> axis & 1 == 0 { self.low[axis] } else { self.high[axis] });
            Vertex { x, y, z, m: 0.0 }
        };
        let ring = |first: u8, second: u8| (Kind::Polygon, vec![0, first, first | second, second, 0]);
        let (kind, corners) = match [0, 1, 2].map(|axis| self.low[axis] != self.high[axis]) {
            [false, false, false] => (Kind::Point, vec![0]),
            [true, true, false] => ring(Y, X),
            [true, false, true] => ring(X, Z),
            [false, true, true] => ring(Y, Z),
            [true, true, true] => return Err(SqlError::unsupported("the geometry type PolyhedralSurface")),
            _ => (Kind::LineString, vec![0, X | Y | Z]),
        };
        Ok(Part::path(kind, corners.iter().map(corner).collect()))
    }
}

/// An operator on the boxes of two geometries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// `&&`
    Overlaps,
    /// `~`
    Contains,
    /// `@`
    ContainedBy,
    /// `~=`
    Same,
    /// `<<`
    Left,
    /// `&<`
    OverLeft,
    /// `>>`
    Right,
    /// `&>`
    OverRight,
    /// `<<|`
    Below,
    /// `&<|`
    OverBelow,
    /// `|>>`
    Above,
    /// `|&>`
    OverAbove,
}

/// Applies an operator to the boxes of two geometries, which are rounded outwards to single precision. SRIDs are ignored.
/// With an empty shape the result is false, except that two empty shapes are the same.
pub fn test(operator: Operator, a: &[u8], b: &[u8]) -> Result<bool> {
    let (a, b) = match [stored::float_box(a)?, stored::float_box(b)?] {
        [Some(a), Some(b)] => (a, b),
        [a, b] => return Ok(operator == Operator::Same && a.is_none() && b.is_none()),
    };
    Ok(match operator {
        Operator::Overlaps => (0..2).all(|axis| a.low[axis] <= b.high[axis] && b.low[axis] <= a.high[axis]),
        Operator::Contains => a.contains(&b),
        Operator::ContainedBy => b.contains(&a),
        Operator::Same => a == b,
        Operator::Left => a.high[0] < b.low[0],
        Operator::OverLeft => a.high[0] <= b.high[0],
        Operator::Right => a.low[0] > b.high[0],
        Operator::OverRight => a.low[0] >= b.low[0],
        Operator::Below => a.high[1] < b.low[1],
        Operator::OverBelow => a.high[1] <= b.high[1],
        Operator::Above => a.low[1] > b.high[1],
        Operator::OverAbove => a.low[1] >= b.low[1],
    })
}

/// A box in single precision.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct FloatBox {
    pub low: [f32; 2],
    pub high: [f32; 2],
}

impl FloatBox {
    pub fn around(low: [f64; 2], high: [f64; 2]) -> Self {
        if low.iter().any(|bound| bound.is_nan()) {
            let nan = f32::from_bits(0x7fc0 << 16);
            return Self { low: [nan; 2], high: [nan; 2] };
        }
        Self { low: low.map(round_down), high: high.map(round_up) }
    }

    fn contains(&self, other: &Self) -> bool {
        (0..2).all(|axis| self.low[axis] <= other.low[axis] && other.high[axis] <= self.high[axis])
    }
}

pub(crate) fn round_down(value: f64) -> f32 {
    let nearest = value as f32;
    if f64::from(nearest) > value { nearest.next_down() } else { nearest }
}

pub(crate) fn round_up(value: f64) -> f32 {
    -round_down(-value)
}
