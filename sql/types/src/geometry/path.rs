//! Open and closed paths.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::number::{Checked, any, nearest};
use super::point::Point;
use super::polygon::{Polygon, encloses};
use super::rectangle::Rectangle;
use super::segment::Segment;

pub(crate) struct Path {
    /// The points of the path, of which there is at least one.
    pub points: Vec<Point>,
    pub is_closed: bool,
}

/// Returns the segments between adjacent points. For a closed path, the closing segment comes first.
pub(super) fn segments(points: &[Point], is_closed: bool) -> impl Iterator<Item = Segment> + Clone + '_ {
    let closing = is_closed.then(|| Segment(points[points.len() - 1], points[0]));
    closing.into_iter().chain(points.windows(2).map(|pair| Segment(pair[0], pair[1])))
}

/// The least distance between any two segments of two lists; `None` if one is empty.
pub(super) fn least_distance(
    left: impl Iterator<Item = Segment>,
    right: impl Iterator<Item = Segment> + Clone,
) -> Result<Option<f64>> {
    let pairs = left.flat_map(|own| right.clone().map(move |other| own.approach(other)));
    Ok(nearest(pairs, |found| found.distance)?.map(|found| found.distance))
}

/// The least distance of a point from any segment; 0 without segments.
pub(super) fn distance_from(segments: impl Iterator<Item = Segment>, point: Point) -> Result<f64> {
    let found = nearest(segments.map(|segment| segment.approach_point(point)), |found| found.distance)?;
    Ok(found.map_or(0.0, |found| found.distance))
}

impl Path {
    pub(super) fn segments(&self) -> impl Iterator<Item = Segment> + Clone + '_ {
        segments(&self.points, self.is_closed)
    }

    pub fn length(&self) -> Result<f64> {
        self.segments().try_fold(0.0, |sum: f64, segment| sum.plus(segment.length()?))
    }

    /// The enclosed area, by the shoelace formula; `None` for an open path.
    pub fn area(&self) -> Result<Option<f64>> {
        if !self.is_closed {
            return Ok(None);
        }
        let mut sides = self.points.iter().zip(self.points.iter().cycle().skip(1));
        let doubled = sides.try_fold(0.0, |sum: f64, (a, b)| sum.plus(a.x.times(b.y)?)?.minus(a.y.times(b.x)?))?;
        doubled.abs().over(2.0).map(Some)
    }

    /// Returns whether the path contains a point. A closed path also contains the points that it encloses.
    pub fn contains(&self, point: Point) -> Result<bool> {
        if self.is_closed { encloses(&self.points, point) } else { any(self.segments(), |own| own.contains(point)) }
    }

    pub fn intersects(&self, other: &Self) -> Result<bool> {
        Ok(Rectangle::around(&self.points).overlaps(Rectangle::around(&other.points))
            && any(self.segments(), |own| any(other.segments(), |other| own.intersects(other)))?)
    }

    /// Appends the points of `other` to this path. Returns `None` if either path is closed.
    pub fn joined(mut self, other: &Self) -> Result<Option<Self>> {
        if self.is_closed || other.is_closed {
            return Ok(None);
        }
        let bytes = (self.points.len() + other.points.len()) * size_of::<Point>();
        let _reserved = alluvium_base::memory::reserve_value(bytes)?;
        self.points.extend_from_slice(&other.points);
        Ok(Some(self))
    }

    pub fn moved(mut self, by: Point, operation: fn(Point, Point) -> Result<Point>) -> Result<Self> {
        for point in &mut self.points {
            *point = operation(*point, by)?;
        }
        Ok(self)
    }

    pub fn polygon(self) -> Result<Polygon> {
        if !self.is_closed {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "open path cannot be converted to polygon"));
        }
        Ok(Polygon(self.points))
    }
}
