//! Polygons. A point is inside if it lies on an edge, or the edges wind around it.

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;

use super::circle::Circle;
use super::number::{Checked, Fuzzy, any};
use super::path::{distance_from, least_distance, segments};
use super::point::Point;
use super::rectangle::Rectangle;
use super::segment::Segment;

/// A polygon, given by its vertices. It has at least one vertex.
pub(crate) struct Polygon(pub Vec<Point>);

/// Whether a ring of vertices passes through a point or winds around it.
pub(super) fn encloses(ring: &[Point], point: Point) -> Result<bool> {
    let mut winding = 0_i64;
    for Segment(from, to) in segments(ring, true) {
        poll()?;
        match half_turns(from.minus(point)?, to.minus(point)?)? {
            Some(turns) => winding += turns,
            None => return Ok(true),
        }
    }
    Ok(winding != 0)
}

/// The sign of a coordinate, 0 within the tolerance. NaN counts as negative.
fn side(coordinate: f64) -> i64 {
    if coordinate.near_zero() { 0 } else { 2 * i64::from(coordinate > 0.0) - 1 }
}

/// The crossing of the positive x axis by an edge: 2 upwards, -2 downwards, and half of that if the edge begins or ends on the axis.
/// `None` if the edge passes through the origin.
fn half_turns(from: Point, to: Point) -> Result<Option<i64>> {
    let end = side(to.y);
    // As in PostgreSQL, an edge that begins at NaN comes from the other side of the axis, or from above.
    let start = if from.y.is_nan() { 1 - 2 * end.max(0) } else { side(from.y) };
    let rise = end - start;
    let is_right = match (start, end) {
        (_, 0) if to.x.near_zero() => return Ok(None),
        (0, 0) => {
            let is_aside = if to.x.above(0.0) { from.x.above(0.0) } else { from.x.below(0.0) };
            return Ok(is_aside.then_some(0));
        }
        _ if rise == 0 => false,
        (_, 0) => to.x.above(0.0),
        (0, _) => !from.x.below(0.0),
        _ if to.x.at_least(0.0) && from.x.above(0.0) => true,
        _ if to.x.below(0.0) && from.x.at_most(0.0) => false,
        _ => {
            let step = to.minus(from)?;
            let cross = step.x.times(to.y)?.minus(step.y.times(to.x)?)?;
            if cross.near_zero() {
                return Ok(None);
            }
            cross.is_nan() || side(cross) != end
        }
    };
    Ok(Some(if is_right { rise } else { 0 }))
}

impl Polygon {
    pub fn bounds(&self) -> Rectangle {
        Rectangle::around(&self.0)
    }

    fn edges(&self) -> impl Iterator<Item = Segment> + Clone + '_ {
        segments(&self.0, true)
    }

    /// The circle around the mean of the vertices, at their mean distance.
    pub(super) fn circle(&self) -> Result<Circle> {
        let count = self.0.len() as f64;
        let center = self.0.iter().try_fold(Point { x: 0.0, y: 0.0 }, |sum, own| sum.plus(*own))?.shrunk(count)?;
        let radius = self.0.iter().try_fold(0.0, |sum: f64, own| sum.plus(own.distance(center)?))?.over(count)?;
        Ok(Circle { center, radius })
    }

    /// Whether both have the same ring of vertices, from any start and in either direction.
    pub fn is_same(&self, other: &Self) -> Result<bool> {
        let count = self.0.len();
        let agrees =
            |place: &dyn Fn(usize) -> usize| (0..count).all(|at| self.0[at].is_same(other.0[place(at) % count]));
        Ok(count == other.0.len()
            && any(0..count, |start| Ok(agrees(&|at| start + at) || agrees(&|at| start + count - at)))?)
    }

    pub fn overlaps(&self, other: &Self) -> Result<bool> {
        Ok(self.bounds().overlaps(other.bounds())
            && (any(self.edges(), |own| any(other.edges(), |other| own.intersects(other)))?
                || encloses(&other.0, self.0[0])?
                || encloses(&self.0, other.0[0])?))
    }

    pub fn contains(&self, other: &Self) -> Result<bool> {
        Ok(self.bounds().contains(other.bounds()) && !any(other.edges(), |edge| self.is_left_by(edge))?)
    }

    /// Returns whether any part of a segment is outside the polygon. Between two points where the segment meets the
    /// boundary, it is entirely inside or entirely outside.
    fn is_left_by(&self, segment: Segment) -> Result<bool> {
        let is_outside =
            |point: Point| Ok(!encloses(&self.0, point)? && !any(self.edges(), |edge| edge.contains(point))?);
        if is_outside(segment.0)? || is_outside(segment.1)? {
            return Ok(true);
        }
        let mut cuts = vec![(0.0, segment.0), (segment.length()?, segment.1)];
        for edge in self.edges() {
            poll()?;
            let vertex = segment.contains(edge.0)?.then_some(edge.0);
            for cut in segment.intersection(edge)?.into_iter().chain(vertex) {
                cuts.push((segment.0.distance(cut)?, cut));
            }
        }
        cuts.sort_by(|a, b| a.0.total_cmp(&b.0));
        any(cuts.windows(2), |pair| is_outside(pair[0].1.midpoint(pair[1].1)?))
    }

    pub fn point_distance(&self, point: Point) -> Result<f64> {
        let Segment(last, first) = self.edges().next().expect("a ring has a closing edge");
        // The direction of an edge decides the last digit.
        let edges = std::iter::once(Segment(first, last)).chain(segments(&self.0, false));
        if encloses(&self.0, point)? { Ok(0.0) } else { distance_from(edges, point) }
    }

    pub fn distance(&self, other: &Self) -> Result<Option<f64>> {
        if self.overlaps(other)? { Ok(Some(0.0)) } else { least_distance(self.edges(), other.edges()) }
    }
}
