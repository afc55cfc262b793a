//! Line segments: `lseg`, and the edges of boxes, paths and polygons.

use alluvium_base::error::Result;

use super::line::Line;
use super::number::{Checked, Fuzzy};
use super::point::{Approach, Point};

#[derive(Clone, Copy)]
pub(super) struct Segment(pub Point, pub Point);

impl Segment {
    pub fn length(self) -> Result<f64> {
        self.0.distance(self.1)
    }

    pub fn center(self) -> Result<Point> {
        self.0.midpoint(self.1)
    }

    pub fn is_horizontal(self) -> bool {
        self.0.y.near(self.1.y)
    }

    pub fn is_vertical(self) -> bool {
        self.0.x.near(self.1.x)
    }

    pub fn is_same(self, other: Self) -> bool {
        self.0.is_same(other.0) && self.1.is_same(other.1)
    }

    /// Returns the segment's slope. The slope is infinite if the segment is a single point.
    pub fn slope(self) -> Result<f64> {
        match (self.is_vertical(), self.is_horizontal()) {
            (true, _) => Ok(f64::INFINITY),
            (_, true) => Ok(0.0),
            _ => self.0.y.minus(self.1.y)?.over(self.0.x.minus(self.1.x)?),
        }
    }

    fn normal_slope(self) -> Result<f64> {
        let turned = |point: Point| Point { x: -point.y, y: point.x };
        if self.is_vertical() { Ok(0.0) } else { Self(turned(self.0), turned(self.1)).slope() }
    }

    pub fn is_parallel(self, other: Self) -> Result<bool> {
        Ok(self.slope()?.near(other.slope()?))
    }

    pub fn is_perpendicular(self, other: Self) -> Result<bool> {
        Ok(self.slope()?.near(other.normal_slope()?))
    }

    pub fn line(self) -> Result<Line> {
        Line::through(self.0, self.slope()?)
    }

    /// Returns whether a point lies on the segment, that is, whether its distances to both ends add up to the segment's
    /// length.
    pub fn contains(self, point: Point) -> Result<bool> {
        Ok((point.distance(self.0)? + point.distance(self.1)?).near(self.length()?))
    }

    /// Returns the point at which a line crosses the segment. A crossing near an endpoint is snapped to that endpoint.
    pub fn crossing(self, line: Line) -> Result<Option<Point>> {
        Ok(match self.line()?.intersection(line)? {
            Some(point) if self.contains(point)? => {
                Some([self.0, self.1].into_iter().find(|end| end.is_same(point)).unwrap_or(point))
            }
            _ => None,
        })
    }

    /// The common point; `None` for parallel segments, even if they overlap.
    pub fn intersection(self, other: Self) -> Result<Option<Point>> {
        Ok(match self.crossing(other.line()?)? {
            Some(point) if other.contains(point)? => Some(point),
            _ => None,
        })
    }

    pub fn intersects(self, other: Self) -> Result<bool> {
        Ok(self.intersection(other)?.is_some())
    }

    pub fn approach_line(self, line: Line) -> Result<Approach> {
        if let Some(point) = self.crossing(line)? {
            return Ok(Approach::touching(point));
        }
        let of_end = |point| line.approach(point).map(|foot| Approach { point, ..foot });
        let first = of_end(self.0)?;
        let second = of_end(self.1)?;
        Ok(if first.distance < second.distance { first } else { second })
    }

    pub fn approach_point(self, target: Point) -> Result<Approach> {
        let Approach { point, .. } = self.approach_line(Line::through(target, self.normal_slope()?)?)?;
        Ok(Approach { point, distance: point.distance(target)? })
    }

    /// Returns the closest approach between two segments. Segments that do not cross are nearest at one of their four
    /// endpoints.
    pub fn approach(self, other: Self) -> Result<Approach> {
        if let Some(point) = self.intersection(other)? {
            return Ok(Approach::touching(point));
        }
        let of_end = |point| other.approach_point(point).map(|found| Approach { point, ..found });
        Approach::best([self.approach_point(other.0), self.approach_point(other.1), of_end(self.0), of_end(self.1)])
    }
}
