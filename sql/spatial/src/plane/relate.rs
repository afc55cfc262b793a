//! The intersection matrix of two shapes, which `geo` computes. This module keeps from it what it gets wrong or takes too long for.

use std::fmt;
use std::panic::catch_unwind;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory;
use alluvium_base::supervision::announce_long_work;
use geo::coordinate_position::CoordPos;
use geo::dimensions::Dimensions;
use geo::{Geometry, LineString, MultiLineString, MultiPoint, MultiPolygon, Point, Polygon, Relate};

use super::edges::{Edge, Outline};
use super::noding::vertices_to_insert;
use crate::box_tree::BoxTree;
use crate::errors::invalid;
use crate::shape::{Part, is_closed};
use crate::{Kind, Vertex};

/// The greatest number of edges in both shapes.
const MAX_EDGES: usize = 1_000_000;

/// The greatest number of pairs of edges whose boxes overlap.
pub(super) const MAX_CANDIDATES: usize = 20_000_000;

/// The greatest number of pairs of edges that meet, apart from neighbours in a path. Each becomes a node of the graph.
const MAX_CROSSINGS: usize = 1_000_000;

/// The greatest number of steps for locating the nodes of each shape in the other shape.
const MAX_LOCATION_STEPS: usize = 1_000_000_000;

/// An estimate of the memory that `geo` takes for an edge or a crossing.
const ITEM_BYTES: usize = 512;

/// The dimensions in which the interior, boundary and exterior of one shape meet those of another. `None` means that they do not.
pub(super) struct Matrix([Option<u8>; 9]);

impl Matrix {
    pub fn of(a: &Part, b: &Part) -> Result<Self> {
        Self::within(a, b, MAX_CANDIDATES)
    }

    /// Relates two shapes, unless more than `max_pairs` pairs of the pieces of their edges have boxes that overlap.
    fn within(a: &Part, b: &Part, max_pairs: usize) -> Result<Self> {
        let outlines = [Outline::new(a)?, Outline::new(b)?];
        let items = estimate(&outlines[0], &outlines[1])?;
        let _reserved = memory::reserve(items * ITEM_BYTES)?;
        if items > 1000 {
            announce_long_work();
        }
        let inserted = vertices_to_insert(&outlines[0], &outlines[1])?;
        let _reserved_pieces = memory::reserve(estimate_pieces(&outlines, &inserted, max_pairs)? * ITEM_BYTES)?;
        let (into_a, into_b) = inserted.split_at(inserted.len().min(outlines[0].edges.len()));
        let a = convert(a, into_a)?;
        let b = convert(b, into_b)?;
        // `geo` asserts properties of the topology that an invalid shape can lack.
        let matrix = catch_unwind(|| a.relate(&b)).map_err(|_| invalid("TopologyException: side location conflict"))?;
        let places = [CoordPos::Inside, CoordPos::OnBoundary, CoordPos::Outside];
        Ok(Self(std::array::from_fn(|cell| match matrix.get(places[cell / 3], places[cell % 3]) {
            Dimensions::Empty => None,
            Dimensions::ZeroDimensional => Some(0),
            Dimensions::OneDimensional => Some(1),
            Dimensions::TwoDimensional => Some(2),
        })))
    }

    /// Returns the dimensions of the two shapes.
    pub fn dimensions(&self) -> [Option<u8>; 2] {
        [[0, 1, 2], [0, 3, 6]].map(|cells| cells.into_iter().filter_map(|cell| self.0[cell]).max())
    }

    pub fn matches(&self, pattern: &str) -> bool {
        self.0.iter().zip(pattern.bytes()).all(|(cell, wanted)| match wanted {
            b'*' => true,
            b'T' | b't' => cell.is_some(),
            b'F' | b'f' => cell.is_none(),
            _ => cell.is_some_and(|dimension| b'0' + dimension == wanted),
        })
    }
}

impl fmt::Display for Matrix {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|cell| write!(out, "{}", cell.map_or('F', |dimension| char::from(b'0' + dimension))))
    }
}

/// Returns the number of edges and crossings, or 54000 if `geo` would take more than a few seconds.
fn estimate(a: &Outline, b: &Outline) -> Result<usize> {
    let edges = a.edges.len() + b.edges.len();
    let mut candidates = 0;
    let mut crossings = 0;
    for (first, second) in [(a, b), (a, a), (b, b)] {
        let is_same = std::ptr::eq(first, second);
        let before = crossings;
        let is_too_much = edges > MAX_EDGES
            || first.tree.any_pair(&second.tree, 0.0, &mut |own, other| {
                candidates += 1;
                crossings += usize::from((!is_same || own + 1 < other) && first.edges[own].meets(second.edges[other]));
                Ok(candidates > MAX_CANDIDATES || crossings > MAX_CROSSINGS)
            })?;
        // The ends of each path, and the crossings of a shape with itself, are located by a walk over the other shape.
        let paths: usize = first.part.leaves().iter().map(|leaf| leaf.paths.len()).sum();
        let nodes = if is_same { 2 * paths + crossings - before } else { 0 };
        if is_too_much || nodes * (edges - first.edges.len()) > MAX_LOCATION_STEPS {
            return Err(too_complex());
        }
    }
    Ok(edges + crossings)
}

/// Returns the number of edges after the vertices are inserted, or 54000 if `geo` would take too long for them. Edges that overlap
/// are all divided at each crossing, so their pieces can have far more pairs than [`estimate`] has counted.
fn estimate_pieces(outlines: &[Outline; 2], inserted: &[Vec<[f64; 2]>], max_pairs: usize) -> Result<usize> {
    if inserted.is_empty() {
        return Ok(0);
    }
    let mut pieces = Vec::new();
    for (edge, inner) in outlines.iter().flat_map(|outline| &outline.edges).zip(inserted) {
        let mut start = edge.start;
        for end in inner.iter().copied().chain([edge.end]) {
            pieces.push(Edge { start, end });
            start = end;
        }
        if pieces.len() > MAX_EDGES {
            return Err(too_complex());
        }
    }
    let tree = BoxTree::new(pieces.iter().map(Edge::extent))?;
    let mut candidates = 0;
    let is_too_much = tree.any_pair(&tree, 0.0, &mut |_, _| {
        candidates += 1;
        Ok(candidates > max_pairs)
    })?;
    if pieces.len() > 1000 {
        announce_long_work();
    }
    if is_too_much { Err(too_complex()) } else { Ok(pieces.len()) }
}

pub(super) fn too_complex() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "geometries are too complex to relate")
        .with_hint("ST_Intersects, ST_DWithin and tests of a point in a polygon have no such limit.")
}

/// Converts a part to the form of `geo`. `inserted` is empty, or has further vertices for each edge of the part's outline.
fn convert(part: &Part, inserted: &[Vec<[f64; 2]>]) -> Result<Geometry> {
    let leaves = part.leaves();
    let kind = leaves.first().map_or(Kind::Point, |leaf| leaf.kind);
    if leaves.iter().any(|leaf| leaf.kind != kind) {
        return Err(SqlError::unsupported("this predicate on a GeometryCollection of mixed dimensions"));
    }
    if kind == Kind::Polygon && leaves.len() > 1 && part.kind == Kind::GeometryCollection {
        return Err(SqlError::unsupported("this predicate on a GeometryCollection with several polygons"));
    }
    let mut inserted = inserted.iter();
    let mut line = |path: &Vec<Vertex>| {
        let mut points = Vec::with_capacity(path.len());
        for (at, vertex) in path.iter().enumerate() {
            // A path of one vertex counts as one edge.
            if at > 0 || path.len() == 1 {
                points.extend(inserted.next().into_iter().flatten().copied());
            }
            points.push(vertex.xy());
        }
        points.into_iter().collect::<LineString>()
    };
    let mut paths = leaves.iter().flat_map(|leaf| &leaf.paths);
    Ok(match kind {
        Kind::Point => MultiPoint(paths.map(|path| Point::from(path[0].xy())).collect()).into(),
        Kind::LineString => MultiLineString(paths.map(line).collect()).into(),
        _ if !paths.all(|ring| ring.len() >= 4 && is_closed(ring)) => {
            return Err(invalid("Points of LinearRing do not form a closed linestring"));
        }
        _ => {
            let polygon =
                |leaf: &&Part| Polygon::new(line(&leaf.paths[0]), leaf.paths[1..].iter().map(&mut line).collect());
            MultiPolygon(leaves.iter().map(polygon).collect()).into()
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::Shape;

    #[test]
    fn too_many_pieces_of_overlapping_edges_are_refused() {
        let part = |text: &str| Shape::load(&crate::formats::input(text).unwrap()).unwrap().part;
        // The 41 edges have fewer than 1,700 pairs, whereas their pieces have more than 25,000.
        let lines: Vec<_> = (1..=20).map(|x| format!("(0 0,1000 0),({x} -1,{x} 1)")).collect();
        let comb = part(&format!("MULTILINESTRING({})", lines.join(",")));
        let line = part("LINESTRING(0 0,1000 0)");
        assert!(Matrix::within(&comb, &line, 10_000).is_err_and(|error| error.code() == "54000"));
        assert!(Matrix::within(&comb, &line, 100_000).is_ok());
    }
}
