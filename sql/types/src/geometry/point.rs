//! Points, which also translate, scale and rotate other shapes as complex numbers.

use alluvium_base::error::Result;

use super::number::{Checked, Fuzzy, equal_with_nan, nearest, norm};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Point {
    pub x: f64,
    pub y: f64,
}

/// The point of a shape that is nearest to another shape, and their distance.
#[derive(Clone, Copy)]
pub(super) struct Approach {
    pub point: Point,
    pub distance: f64,
}

impl Approach {
    pub fn touching(point: Point) -> Self {
        Self { point, distance: 0.0 }
    }

    /// Returns the candidate with the least distance. The first candidate wins a tie.
    pub fn best(candidates: [Result<Self>; 4]) -> Result<Self> {
        Ok(nearest(candidates, |own| own.distance)?.expect("there are four candidates"))
    }

    /// Returns the nearest point, unless the distance is NaN.
    pub fn defined(self) -> Option<Point> {
        (!self.distance.is_nan()).then_some(self.point)
    }
}

impl Point {
    pub(super) fn is_same(self, other: Self) -> bool {
        equal_with_nan([self.x, self.y], [other.x, other.y])
            .unwrap_or_else(|| self.x.near(other.x) && self.y.near(other.y))
    }

    pub(super) fn distance(self, other: Self) -> Result<f64> {
        let Self { x, y } = self.minus(other)?;
        norm(x, y)
    }

    pub(super) fn midpoint(self, other: Self) -> Result<Self> {
        self.plus(other)?.shrunk(2.0)
    }

    pub(super) fn shrunk(self, divisor: f64) -> Result<Self> {
        Ok(Self { x: self.x.over(divisor)?, y: self.y.over(divisor)? })
    }
}

impl Checked for Point {
    fn plus(self, other: Self) -> Result<Self> {
        Ok(Self { x: self.x.plus(other.x)?, y: self.y.plus(other.y)? })
    }

    fn minus(self, other: Self) -> Result<Self> {
        Ok(Self { x: self.x.minus(other.x)?, y: self.y.minus(other.y)? })
    }

    fn times(self, other: Self) -> Result<Self> {
        let x = self.x.times(other.x)?.minus(self.y.times(other.y)?)?;
        Ok(Self { x, y: self.x.times(other.y)?.plus(self.y.times(other.x)?)? })
    }

    fn over(self, other: Self) -> Result<Self> {
        let square = other.x.times(other.x)?.plus(other.y.times(other.y)?)?;
        self.times(Self { y: -other.y, ..other })?.shrunk(square)
    }
}
