//! Circles.

use std::f64::consts::{PI, SQRT_2, TAU};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, supervision};

use super::number::{Checked, Fuzzy, not_negative};
use super::point::Point;
use super::polygon::Polygon;
use super::rectangle::Rectangle;

/// The most vertices that PostgreSQL's size field of a polygon can count.
const MAX_VERTICES: i32 = 134_217_725;

#[derive(Clone, Copy)]
pub(super) struct Circle {
    pub center: Point,
    pub radius: f64,
}

impl Circle {
    pub fn area(self) -> Result<f64> {
        self.radius.times(self.radius)?.times(PI)
    }

    pub fn left(self) -> Result<f64> {
        self.center.x.minus(self.radius)
    }

    pub fn right(self) -> Result<f64> {
        self.center.x.plus(self.radius)
    }

    pub fn bottom(self) -> Result<f64> {
        self.center.y.minus(self.radius)
    }

    pub fn top(self) -> Result<f64> {
        self.center.y.plus(self.radius)
    }

    pub fn is_same(self, other: Self) -> bool {
        (self.radius.near(other.radius) || self.radius.is_nan() && other.radius.is_nan())
            && self.center.is_same(other.center)
    }

    pub fn contains(self, other: Self) -> Result<bool> {
        Ok(self.center.distance(other.center)?.at_most(self.radius.minus(other.radius)?))
    }

    /// Returns whether the circle contains a point. The test is exact, without a tolerance.
    pub fn contains_point(self, point: Point) -> Result<bool> {
        Ok(self.center.distance(point)? <= self.radius)
    }

    /// Returns the distance between the circle and a shape that is `from_center` away from its center.
    pub fn gap(self, from_center: f64) -> Result<f64> {
        from_center.minus(self.radius).map(not_negative)
    }

    /// The inscribed square.
    pub fn square(self) -> Result<Rectangle> {
        let half = self.radius.over(SQRT_2)?;
        let diagonal = Point { x: half, y: half };
        Ok(Rectangle { high: self.center.plus(diagonal)?, low: self.center.minus(diagonal)? })
    }

    /// The inscribed regular polygon, clockwise from the leftmost point.
    pub fn polygon(self, vertices: i32) -> Result<Polygon> {
        let refusal = match vertices {
            _ if self.radius.near_zero() => {
                Some((SqlState::FEATURE_NOT_SUPPORTED, "cannot convert circle with radius zero to polygon"))
            }
            ..2 => Some((SqlState::INVALID_PARAMETER_VALUE, "must request at least 2 points")),
            2..=MAX_VERTICES => None,
            _ => Some((SqlState::PROGRAM_LIMIT_EXCEEDED, "too many points requested")),
        };
        if let Some((state, message)) = refusal {
            return Err(SqlError::new(state, message));
        }
        let _reserved = memory::reserve_value(vertices as usize * size_of::<Point>())?;
        let step = TAU / f64::from(vertices);
        let vertex = |number: i32| {
            supervision::poll()?;
            let angle = step * f64::from(number);
            let x = self.center.x.minus(self.radius.times(angle.cos())?)?;
            Ok(Point { x, y: self.center.y.plus(self.radius.times(angle.sin())?)? })
        };
        (0..vertices).map(vertex).collect::<Result<_>>().map(Polygon)
    }
}
