//! A shape on the unit sphere. Its edges are arcs of great circles, and the inside of a ring is the smaller of its two sides.

use std::f64::consts::PI;

use alluvium_base::error::Result;
use alluvium_base::memory;
use alluvium_base::supervision::poll;

use super::vector::{Arc, TOLERANCE, Vector};
use crate::Kind;
use crate::box_tree::BoxTree;
use crate::errors::{invalid, not_finite};
use crate::extent::Extent;
use crate::shape::Part;

/// The distance from an edge at which the areas beside it are probed. It is about 0.1 mm on the earth.
const PROBE: f64 = 2e-11;

/// A shape that is prepared for searches.
pub(crate) struct Figure {
    arcs: Vec<Arc>,
    tree: BoxTree,
    /// The first point of each point, line and polygon.
    starts: Vec<Vector>,
    /// The rings of each polygon, as ranges of `arcs`.
    polygons: Vec<Vec<std::ops::Range<usize>>>,
}

impl Figure {
    /// Fails for an edge whose ends are opposite each other, because it can take any course. Such a shape thus gets into no index.
    pub fn new(part: &Part) -> Result<Self> {
        if !part.is_finite() {
            return Err(not_finite());
        }
        let count = part.vertices().count();
        let _reserved = memory::reserve(count * size_of::<Arc>())?;
        let mut arcs = Vec::with_capacity(count);
        let mut starts = Vec::new();
        let mut polygons = Vec::new();
        for leaf in part.leaves() {
            let mut rings = Vec::new();
            for path in &leaf.paths {
                let first = arcs.len();
                let mut start = Vector::of(path[0]);
                for vertex in &path[usize::from(path.len() > 1)..] {
                    poll()?;
                    let end = Vector::of(*vertex);
                    if (start + end).length() <= TOLERANCE {
                        return Err(invalid("Antipodal (180 degrees long) edge detected!"));
                    }
                    arcs.push(Arc::new(start, end));
                    start = end;
                }
                rings.push(first..arcs.len());
            }
            starts.push(Vector::of(leaf.paths[0][0]));
            if leaf.kind == Kind::Polygon {
                polygons.push(rings);
            }
        }
        Ok(Self { tree: BoxTree::new(arcs.iter().map(Arc::extent))?, arcs, starts, polygons })
    }

    /// Returns the box around the shape. An area reaches beyond the box of its edges only where an axis pierces it.
    pub fn extent(&self) -> Result<Option<Extent>> {
        let Some(mut extent) = self.tree.extent() else { return Ok(None) };
        for axis in Vector::axes() {
            if self.encloses(axis)? {
                extent = extent.union(Extent::at(axis.0));
            }
        }
        Ok(Some(extent.widened(TOLERANCE)))
    }

    /// Returns the nearest points of two shapes that are not empty, or `None` if the shapes intersect.
    pub fn nearest_pair(&self, other: &Self) -> Result<Option<[Vector; 2]>> {
        for (outer, inner) in [(self, other), (other, self)] {
            for start in &inner.starts {
                if outer.encloses(*start)? {
                    return Ok(None);
                }
            }
        }
        let mut least = f64::INFINITY;
        let mut best = None;
        self.tree.pairs(&other.tree, least, &mut |a, b| {
            let pair = self.arcs[a].nearest_pair(&other.arcs[b]);
            let chord = (pair[0] - pair[1]).length();
            if chord < least {
                least = chord;
                best = (chord > TOLERANCE).then_some(pair);
            }
            Ok(if best.is_some() { least } else { -1.0 })
        })?;
        Ok(best)
    }

    /// Returns whether every point of `other` belongs to this shape.
    pub fn covers(&self, other: &Self) -> Result<bool> {
        for arc in &other.arcs {
            for point in self.samples(arc)? {
                if !self.encloses(point)? && !self.touches(point)? {
                    return Ok(false);
                }
            }
        }
        if other.polygons.is_empty() {
            return Ok(true);
        }
        // The outline is covered. Any area that is not covered lies beside an edge of one of the shapes.
        for arc in self.arcs.iter().chain(other.polygons.iter().map(|rings| &other.arcs[rings[0].start])) {
            let Some((normal, middle)) = arc.normal.zip((arc.start + arc.end).unit()) else { continue };
            for probe in [middle + normal * PROBE, middle - normal * PROBE] {
                if other.encloses(probe)? && !self.encloses(probe)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Cuts an arc wherever it meets an edge of this shape, and returns its ends and the middle of each piece.
    fn samples(&self, arc: &Arc) -> Result<Vec<Vector>> {
        if arc.normal.is_none() {
            return Ok(vec![arc.start, arc.end]);
        }
        let mut cuts = vec![arc.start, arc.end];
        self.tree.pairs(&BoxTree::new([arc.extent()].into_iter())?, TOLERANCE, &mut |index, _| {
            let edge = &self.arcs[index];
            cuts.extend([edge.start, edge.end].into_iter().filter(|end| arc.contains(*end)).chain(edge.crossing(arc)));
            Ok(TOLERANCE)
        })?;
        cuts.sort_by(|a, b| (*a - arc.start).length().total_cmp(&(*b - arc.start).length()));
        Ok(cuts.windows(2).filter_map(|piece| (piece[0] + piece[1]).unit()).chain([arc.start, arc.end]).collect())
    }

    /// Returns whether a point lies on an edge.
    fn touches(&self, point: Vector) -> Result<bool> {
        let single = BoxTree::new([Extent::at(point.0)].into_iter())?;
        self.tree.any_pair(&single, TOLERANCE, &mut |index, _| Ok(self.arcs[index].contains(point)))
    }

    /// Returns whether a point lies inside a polygon. For a point on an edge, either answer is possible.
    fn encloses(&self, point: Vector) -> Result<bool> {
        for rings in &self.polygons {
            poll()?;
            let mut insides = rings.iter().map(|ring| ring_encloses(&self.arcs[ring.clone()], point));
            if insides.next() == Some(true) && !insides.any(|is_inside| is_inside) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns whether a point lies on the smaller side of a ring.
///
/// The signed areas of the triangles between the point's antipode and each edge add up to the area of the side that lacks the point.
/// So the point is on the smaller side if that sum exceeds a hemisphere. This needs no reference point outside the ring.
fn ring_encloses(ring: &[Arc], point: Vector) -> bool {
    let mut half_area = 0.0;
    for arc in ring {
        let a = arc.start - point;
        let b = arc.end - point;
        // At a vertex the triangles have no direction.
        if a.dot(a) <= TOLERANCE * TOLERANCE {
            return false;
        }
        half_area += libm::atan2(point.dot(a.cross(b)), a.dot(b));
    }
    half_area.abs() > PI
}
