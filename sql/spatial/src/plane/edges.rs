//! Edges in the plane: where they meet, how far apart they are, and on which side of a ring a point lies. The tests are exact.

use alluvium_base::error::Result;
use alluvium_base::memory;
use alluvium_base::supervision::poll;
use geo::Coord;
use geo::kernels::{Kernel, Orientation, RobustKernel};

use crate::box_tree::BoxTree;
use crate::errors::{invalid, not_finite};
use crate::extent::Extent;
use crate::shape::Part;
use crate::{Kind, Vertex};

/// The greatest magnitude of a coordinate. The product of three such numbers does not overflow.
const MAX_COORDINATE: f64 = 1e100;

pub(super) type Point = [f64; 2];

/// Fails unless the arithmetic of this module and of `geo` is sound for all coordinates of a part.
pub(super) fn check_range(part: &Part) -> Result<()> {
    if part.vertices().flat_map(Vertex::xy).all(|coordinate| coordinate.abs() <= MAX_COORDINATE) {
        return Ok(());
    }
    Err(if part.is_finite() { invalid("Geometry contains coordinates that are too large") } else { not_finite() })
}

/// Returns 1 if `c` is to the left of the line from `a` to `b`, −1 if it is to the right, and 0 if it is on the line.
pub(super) fn side(a: Point, b: Point, c: Point) -> i8 {
    match RobustKernel::orient2d(Coord::from(a), Coord::from(b), Coord::from(c)) {
        Orientation::CounterClockwise => 1,
        Orientation::Clockwise => -1,
        Orientation::Collinear => 0,
    }
}

pub(super) fn point_distance(a: Point, b: Point) -> f64 {
    let x = b[0] - a[0];
    let y = b[1] - a[1];
    (x * x + y * y).sqrt()
}

/// A straight edge. A single point is an edge whose ends are equal.
#[derive(Clone, Copy)]
pub(super) struct Edge {
    pub start: Point,
    pub end: Point,
}

impl Edge {
    pub fn extent(&self) -> Extent {
        let [start, end] = [self.start, self.end].map(|point| Extent::at([point[0], point[1], 0.0]));
        start.union(end)
    }

    pub fn contains(self, point: Point) -> bool {
        let is_between = |axis: usize| {
            self.start[axis].min(self.end[axis]) <= point[axis] && point[axis] <= self.start[axis].max(self.end[axis])
        };
        is_between(0) && is_between(1) && side(self.start, self.end, point) == 0
    }

    /// Returns whether two edges cross at a point that is an end of neither.
    pub fn crosses(self, other: Self) -> bool {
        let separates = |a: Self, b: Self| side(a.start, a.end, b.start) * side(a.start, a.end, b.end) < 0;
        separates(self, other) && separates(other, self)
    }

    /// Returns the ends of each edge that lie on the other edge.
    pub fn contacts(self, other: Self) -> impl Iterator<Item = Point> {
        let ends = [(self, other.start), (self, other.end), (other, self.start), (other, self.end)];
        ends.into_iter().filter(|(edge, point)| edge.contains(*point)).map(|(_, point)| point)
    }

    pub fn meets(self, other: Self) -> bool {
        self.crosses(other) || self.contacts(other).next().is_some()
    }

    fn distance(self, other: Self) -> f64 {
        if self.meets(other) {
            return 0.0;
        }
        let own = self.distance_to(other.start).min(self.distance_to(other.end));
        own.min(other.distance_to(self.start)).min(other.distance_to(self.end))
    }

    fn distance_to(self, point: Point) -> f64 {
        let Self { start, end } = self;
        let x = end[0] - start[0];
        let y = end[1] - start[1];
        let nearest = match ((point[0] - start[0]) * x + (point[1] - start[1]) * y) / (x * x + y * y) {
            share if share >= 1.0 => end,
            share if share > 0.0 => [start[0] + share * x, start[1] + share * y],
            _ => start,
        };
        point_distance(point, nearest)
    }
}

/// The place of a point relative to an area.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Outside,
    Boundary,
    Inside,
}

/// Locates a point by counting the edges that cross the ray to its right.
pub(super) fn place_in_ring(point: Point, ring: &[Vertex]) -> Result<Place> {
    poll()?;
    let mut is_inside = false;
    let mut start = ring[ring.len() - 1].xy();
    for end in ring.iter().map(|vertex| vertex.xy()) {
        if (Edge { start, end }).contains(point) {
            return Ok(Place::Boundary);
        }
        if (start[1] > point[1]) != (end[1] > point[1]) {
            is_inside ^= (side(start, end, point) > 0) == (end[1] > start[1]);
        }
        start = end;
    }
    Ok(if is_inside { Place::Inside } else { Place::Outside })
}

/// Locates a point in the first of the polygons that it is not outside of.
pub(super) fn place_in_polygons(point: Point, polygons: &[&Part]) -> Result<Place> {
    for polygon in polygons {
        let mut place = place_in_ring(point, &polygon.paths[0])?;
        for hole in &polygon.paths[1..] {
            if place != Place::Inside {
                break;
            }
            place = match place_in_ring(point, hole)? {
                Place::Outside => Place::Inside,
                Place::Boundary => Place::Boundary,
                Place::Inside => Place::Outside,
            };
        }
        if place != Place::Outside {
            return Ok(place);
        }
    }
    Ok(Place::Outside)
}

/// A shape with a hierarchy of boxes over its edges.
pub(super) struct Outline<'a> {
    pub part: &'a Part,
    pub edges: Vec<Edge>,
    pub tree: BoxTree,
}

impl<'a> Outline<'a> {
    pub fn new(part: &'a Part) -> Result<Self> {
        check_range(part)?;
        let count = part.vertices().count();
        let _reserved = memory::reserve(count * size_of::<Edge>())?;
        let mut edges = Vec::with_capacity(count);
        for path in part.leaves().into_iter().flat_map(|leaf| &leaf.paths) {
            let ends = path.windows(path.len().min(2));
            edges.extend(ends.map(|ends| Edge { start: ends[0].xy(), end: ends[ends.len() - 1].xy() }));
        }
        Ok(Self { part, tree: BoxTree::new(edges.iter().map(Edge::extent))?, edges })
    }

    pub fn intersects(&self, other: &Self) -> Result<bool> {
        Ok(self.covers_a_start(other)?
            || other.covers_a_start(self)?
            || self.tree.any_pair(&other.tree, 0.0, &mut |a, b| Ok(self.edges[a].meets(other.edges[b])))?)
    }

    /// Returns the distance between two shapes, or any distance between their points that is at most `enough`.
    pub fn distance(&self, other: &Self, enough: f64) -> Result<f64> {
        if self.covers_a_start(other)? || other.covers_a_start(self)? {
            return Ok(0.0);
        }
        let mut least = f64::INFINITY;
        self.tree.pairs(&other.tree, least, &mut |a, b| {
            least = least.min(self.edges[a].distance(other.edges[b]));
            Ok(if least <= enough { -1.0 } else { least })
        })?;
        Ok(least)
    }

    /// Returns whether a polygon covers the first vertex of a leaf of `other`. If shapes intersect and their edges do not, this
    /// holds in one direction.
    fn covers_a_start(&self, other: &Self) -> Result<bool> {
        let polygons: Vec<&Part> = self.part.leaves_of(Kind::Polygon).collect();
        for leaf in other.part.leaves() {
            if place_in_polygons(leaf.paths[0][0].xy(), &polygons)? != Place::Outside {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
