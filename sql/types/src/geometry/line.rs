//! Infinite lines.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::number::{Checked, Fuzzy, equal_with_nan, norm};
use super::point::{Approach, Point};
use super::segment::Segment;

/// An infinite line: the points for which `a·x + b·y + c` is zero.
#[derive(Clone, Copy)]
pub(super) struct Line {
    pub a: f64,
    pub b: f64,
    pub c: f64,
}

impl Line {
    /// Returns the line through a point with the given slope. A vertical line has an infinite slope.
    pub fn through(point: Point, slope: f64) -> Result<Self> {
        Ok(match slope {
            _ if slope.is_infinite() => Self { a: -1.0, b: 0.0, c: point.x },
            0.0 => Self { a: 0.0, b: -1.0, c: point.y },
            // Adding zero removes the sign of a negative zero.
            _ => Self { a: slope, b: -1.0, c: point.y.minus(slope.times(point.x)?)? + 0.0 },
        })
    }

    /// The line through two points; an error of `state` if they are the same.
    pub fn between(from: Point, to: Point, state: SqlState) -> Result<Self> {
        if from.is_same(to) {
            return Err(SqlError::new(state, "invalid line specification: must be two distinct points"));
        }
        Segment(from, to).line()
    }

    pub fn is_horizontal(self) -> bool {
        self.a.near_zero()
    }

    pub fn is_vertical(self) -> bool {
        self.b.near_zero()
    }

    pub fn slope(self) -> Result<f64> {
        match (self.is_horizontal(), self.is_vertical()) {
            (true, _) => Ok(0.0),
            (_, true) => Ok(f64::INFINITY),
            _ => self.a.over(-self.b),
        }
    }

    fn normal_slope(self) -> Result<f64> {
        if self.is_horizontal() { Ok(f64::INFINITY) } else { Self { a: self.b, b: -self.a, ..self }.slope() }
    }

    pub fn is_perpendicular(self, other: Self) -> Result<bool> {
        if [self.a, self.b, other.a, other.b].into_iter().any(f64::near_zero) {
            return Ok(self.is_horizontal() && other.is_vertical() || self.is_vertical() && other.is_horizontal());
        }
        Ok(self.a.times(other.a)?.over(self.b.times(other.b)?)?.near(-1.0))
    }

    /// Whether the coefficients are proportional.
    pub fn is_same(self, other: Self) -> Result<bool> {
        if let Some(is_equal) = equal_with_nan([self.a, self.b, self.c], [other.a, other.b, other.c]) {
            return Ok(is_equal);
        }
        let pairs = [(self.a, other.a), (self.b, other.b), (self.c, other.c)];
        let ratio = pairs.iter().find(|pair| !pair.1.near_zero()).map_or(Ok(1.0), |pair| pair.0.over(pair.1))?;
        super::number::any(pairs, |(own, other)| Ok(!own.near(ratio.times(other)?))).map(|differs| !differs)
    }

    pub fn contains(self, point: Point) -> Result<bool> {
        Ok(self.a.times(point.x)?.plus(self.b.times(point.y)?)?.plus(self.c)?.near_zero())
    }

    /// The common point; `None` for parallel lines, also for the same one.
    pub fn intersection(self, other: Self) -> Result<Option<Point>> {
        // The first one gives y for an x, so it must not be vertical.
        let (first, second) = if self.is_vertical() { (other, self) } else { (self, other) };
        if first.is_vertical() || second.a.near(first.a.times(second.b.over(first.b)?)?) {
            return Ok(None);
        }
        let cross = |p: f64, q: f64, r: f64, s: f64| p.times(q)?.minus(r.times(s)?);
        let x = cross(first.b, second.c, second.b, first.c)?.over(cross(first.a, second.b, second.a, first.b)?)?;
        let y = (-first.a.times(x)?.plus(first.c)?).over(first.b)?;
        Ok(Some(Point { x: x + 0.0, y: y + 0.0 }))
    }

    pub fn distance(self, other: Self) -> Result<f64> {
        if self.intersection(other)?.is_some() {
            return Ok(0.0);
        }
        let is_usable = |number: f64| !number.near_zero() && !number.is_nan();
        let pair = [(self.a, other.a), (self.b, other.b)].into_iter().find(|(p, q)| is_usable(*p) && is_usable(*q));
        let ratio = pair.map_or(Ok(1.0), |(own, other)| own.over(other))?;
        self.c.minus(ratio.times(other.c)?)?.abs().over(norm(self.a, self.b)?)
    }

    /// The foot of the perpendicular from a point.
    pub fn approach(self, point: Point) -> Result<Approach> {
        Ok(match Self::through(point, self.normal_slope()?)?.intersection(self)? {
            Some(foot) => Approach { point: foot, distance: foot.distance(point)? },
            None => Approach { point, distance: f64::NAN },
        })
    }
}
