//! Rectangles with sides along the axes: `box`.

use alluvium_base::error::Result;

use super::line::Line;
use super::number::{Checked, Fuzzy, any, ascending, greater, lesser};
use super::point::{Approach, Point};
use super::segment::Segment;

/// An axis-aligned rectangle, the value of a `box`. Only an assignment to a subscript can put `high` below or left of
/// `low`.
#[derive(Clone, Copy)]
pub(crate) struct Rectangle {
    pub high: Point,
    pub low: Point,
}

impl Rectangle {
    /// The rectangle with two opposite corners.
    pub fn spanning(a: Point, b: Point) -> Self {
        let [left, right] = ascending(a.x, b.x);
        let [bottom, top] = ascending(a.y, b.y);
        Self { high: Point { x: right, y: top }, low: Point { x: left, y: bottom } }
    }

    pub fn at(point: Point) -> Self {
        Self { high: point, low: point }
    }

    /// The bounding box of at least one point.
    pub fn around(points: &[Point]) -> Self {
        points.iter().fold(Self::at(points[0]), |bounds, point| Self::at(*point).union(bounds))
    }

    pub fn union(self, other: Self) -> Self {
        Self { high: each(self.high, other.high, greater), low: each(self.low, other.low, lesser) }
    }

    pub fn intersection(self, other: Self) -> Option<Self> {
        self.overlaps(other)
            .then(|| Self { high: each(self.high, other.high, lesser), low: each(self.low, other.low, greater) })
    }

    pub fn width(self) -> Result<f64> {
        self.high.x.minus(self.low.x)
    }

    pub fn height(self) -> Result<f64> {
        self.high.y.minus(self.low.y)
    }

    pub fn area(self) -> Result<f64> {
        self.width()?.times(self.height()?)
    }

    pub fn center(self) -> Result<Point> {
        self.high.midpoint(self.low)
    }

    /// The corners, clockwise from the lower left one.
    pub fn corners(self) -> [Point; 4] {
        [self.low, Point { x: self.low.x, y: self.high.y }, self.high, Point { x: self.high.x, y: self.low.y }]
    }

    /// The left, top, bottom and right edges. Of several that are equally near to a shape, the first counts.
    fn edges(self) -> [Segment; 4] {
        let [low, top_left, high, bottom_right] = self.corners();
        [Segment(low, top_left), Segment(high, top_left), Segment(low, bottom_right), Segment(high, bottom_right)]
    }

    pub fn overlaps(self, other: Self) -> bool {
        is_at_most(self.low, other.high) && is_at_most(other.low, self.high)
    }

    pub fn contains(self, other: Self) -> bool {
        is_at_most(self.low, other.low) && is_at_most(other.high, self.high)
    }

    /// Returns whether the rectangle contains a point. The test is exact, without a tolerance.
    pub fn contains_point(self, point: Point) -> bool {
        (self.low.x..=self.high.x).contains(&point.x) && (self.low.y..=self.high.y).contains(&point.y)
    }

    pub(super) fn meets_line(self, line: Line) -> Result<bool> {
        any(self.edges(), |edge| Ok(edge.crossing(line)?.is_some()))
    }

    pub(super) fn meets_segment(self, segment: Segment) -> Result<bool> {
        Ok(self.overlaps(Self::spanning(segment.0, segment.1))
            && (self.contains_point(segment.0)
                || self.contains_point(segment.1)
                || any(self.edges(), |edge| edge.intersects(segment))?))
    }

    pub(super) fn approach_point(self, point: Point) -> Result<Approach> {
        if self.contains_point(point) {
            return Ok(Approach::touching(point));
        }
        Approach::best(self.edges().map(|edge| edge.approach_point(point)))
    }

    /// Returns the closest approach between the rectangle and a segment. If they intersect, the result is the segment's
    /// point nearest to the rectangle's center.
    pub(super) fn approach_segment(self, segment: Segment) -> Result<Approach> {
        if self.meets_segment(segment)? {
            return Ok(Approach::touching(segment.approach_point(self.center()?)?.point));
        }
        Approach::best(self.edges().map(|edge| edge.approach(segment)))
    }

    pub(super) fn segment_distance(self, segment: Segment) -> Result<f64> {
        if self.meets_segment(segment)? { Ok(0.0) } else { Ok(self.approach_segment(segment)?.distance) }
    }
}

fn each(a: Point, b: Point, pick: fn(f64, f64) -> f64) -> Point {
    Point { x: pick(a.x, b.x), y: pick(a.y, b.y) }
}

fn is_at_most(a: Point, b: Point) -> bool {
    a.x.at_most(b.x) && a.y.at_most(b.y)
}
