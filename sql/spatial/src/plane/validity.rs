//! The validity of a shape by the rules of the OGC. The check of `geo` takes quadratic time, cannot be cancelled, and accepts a
//! polygon whose holes cut it in two.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::Result;
use alluvium_base::memory;

use super::edges::{Edge, Place, Point, check_range, place_in_ring, side};
use crate::box_tree::BoxTree;
use crate::extent::Extent;
use crate::shape::{Part, Shape, is_closed};
use crate::{Kind, Vertex};

type Reason = Option<&'static str>;

const TOO_FEW: Reason = Some("Too few points in geometry component");
const CROSSING: Reason = Some("Self-intersection");

/// Returns why a shape is invalid, or `None` if it is valid (IsValid). PostGIS gives the reason as a notice.
pub fn invalidity(shape: &[u8]) -> Result<Option<&'static str>> {
    let part = Shape::load(shape)?.part;
    if !part.is_finite() {
        return Ok(Some("Invalid Coordinate"));
    }
    check_range(&part)?;
    check(&part)
}

fn check(part: &Part) -> Result<Reason> {
    match part.kind {
        Kind::Polygon | Kind::MultiPolygon => check_polygons(&part.leaves()),
        Kind::LineString if part.paths.iter().any(|path| path.iter().all(|vertex| vertex.xy() == path[0].xy())) => {
            Ok(TOO_FEW)
        }
        _ => part.members.iter().find_map(|member| check(member).transpose()).transpose(),
    }
}

/// A closed ring without repeated vertices.
struct Ring {
    vertices: Vec<Vertex>,
    /// The index of the outer ring of the same polygon.
    shell: usize,
}

impl Ring {
    fn edge_count(&self) -> usize {
        self.vertices.len() - 1
    }

    fn edge(&self, index: usize) -> Edge {
        let index = index % self.edge_count();
        Edge { start: self.vertices[index].xy(), end: self.vertices[index + 1].xy() }
    }

    fn edges(&self) -> impl Iterator<Item = Edge> {
        (0..self.edge_count()).map(|index| self.edge(index))
    }

    /// Returns the vertices before and after a point of an edge.
    fn around(&self, index: usize, point: Point) -> [Point; 2] {
        let Edge { start, end } = self.edge(index);
        let before = if point == start { self.edge(index + self.edge_count() - 1).start } else { start };
        [before, if point == end { self.edge(index + 1).end } else { end }]
    }

    /// Returns whether this ring lies in another, which it does not cross.
    fn is_in(&self, other: &Self) -> Result<bool> {
        let middles = self.edges().map(|edge| [0, 1].map(|axis| edge.start[axis].midpoint(edge.end[axis])));
        for point in self.edges().map(|edge| edge.start).chain(middles) {
            match place_in_ring(point, &other.vertices)? {
                Place::Boundary => {}
                place => return Ok(place == Place::Inside),
            }
        }
        Ok(false)
    }
}

fn check_polygons(polygons: &[&Part]) -> Result<Reason> {
    let mut rings = Vec::new();
    for polygon in polygons {
        let shell = rings.len();
        for path in &polygon.paths {
            let mut vertices = path.clone();
            vertices.dedup_by_key(|vertex| vertex.xy());
            if !is_closed(&vertices) {
                return Ok(Some("Ring is not closed"));
            }
            if vertices.len() < 4 {
                return Ok(TOO_FEW);
            }
            rings.push(Ring { vertices, shell });
        }
    }
    check_edges(&rings)?.map_or_else(|| check_nesting(&rings), |reason| Ok(Some(reason)))
}

/// Checks that rings only touch, each other and not themselves, and that they do not cut the interior of a polygon apart.
fn check_edges(rings: &[Ring]) -> Result<Reason> {
    let _reserved = memory::reserve(rings.iter().map(Ring::edge_count).sum::<usize>() * size_of::<[usize; 2]>())?;
    let edges: Vec<[usize; 2]> =
        (0..rings.len()).flat_map(|ring| (0..rings[ring].edge_count()).map(move |index| [ring, index])).collect();
    let tree = BoxTree::new(edges.iter().map(|edge| rings[edge[0]].edge(edge[1]).extent()))?;
    let mut touches = Touches::new(rings.len());
    let mut reason = None;
    tree.any_pair(&tree, 0.0, &mut |a, b| {
        reason = if a < b { check_pair(rings, edges[a], edges[b], &mut touches) } else { None };
        Ok(reason.is_some())
    })?;
    Ok(reason.or(touches.has_cycle.then_some("Interior is disconnected")))
}

/// Checks two edges, each of which is given by the index of its ring and its index there.
fn check_pair(rings: &[Ring], a: [usize; 2], b: [usize; 2], touches: &mut Touches) -> Reason {
    let [own, other] = [a, b].map(|edge| rings[edge[0]].edge(edge[1]));
    if own.crosses(other) {
        return CROSSING;
    }
    let mut contacts = own.contacts(other);
    let point = contacts.next()?;
    if contacts.any(|further| further != point) {
        return CROSSING;
    }
    if a[0] == b[0] {
        let are_neighbours = [1, rings[a[0]].edge_count() - 1].contains(&(b[1] - a[1]));
        return (!are_neighbours).then_some("Ring Self-intersection");
    }
    let [before, after] = rings[a[0]].around(a[1], point);
    let is_left = |vertex: Point| {
        let lefts = [side(before, point, vertex) > 0, side(point, after, vertex) > 0];
        if side(before, point, after) > 0 { lefts[0] && lefts[1] } else { lefts[0] || lefts[1] }
    };
    let sides = rings[b[0]].around(b[1], point).map(is_left);
    if sides[0] != sides[1] {
        return CROSSING;
    }
    if rings[a[0]].shell == rings[b[0]].shell {
        [a[0], b[0]].into_iter().for_each(|ring| touches.add(rings[ring].shell, ring, point));
    }
    None
}

/// The graph that connects each ring with the points where it touches another ring of its polygon. A cycle encloses a part of
/// the interior.
struct Touches {
    /// A union-find forest. Its first nodes are the rings, and the others are points.
    parents: Vec<usize>,
    /// The node of each point, by the shell of its polygon and the bits of its coordinates.
    points: BTreeMap<(usize, [u64; 2]), usize>,
    links: BTreeSet<[usize; 2]>,
    has_cycle: bool,
}

impl Touches {
    fn new(rings: usize) -> Self {
        Self { parents: (0..rings).collect(), points: BTreeMap::new(), links: BTreeSet::new(), has_cycle: false }
    }

    fn add(&mut self, shell: usize, ring: usize, point: Point) {
        let node = *self.points.entry((shell, point.map(|value| (value + 0.0).to_bits()))).or_insert_with(|| {
            self.parents.push(self.parents.len());
            self.parents.len() - 1
        });
        if self.links.insert([ring, node]) {
            let [first, second] = [ring, node].map(|node| self.root(node));
            self.has_cycle |= first == second;
            self.parents[second] = first;
        }
    }

    fn root(&mut self, mut node: usize) -> usize {
        while self.parents[node] != node {
            self.parents[node] = self.parents[self.parents[node]];
            node = self.parents[node];
        }
        node
    }
}

/// Checks that each hole lies in its shell and in no other hole, and that no polygon lies in the interior of another.
fn check_nesting(rings: &[Ring]) -> Result<Reason> {
    for (index, ring) in rings.iter().enumerate() {
        if ring.shell != index && !ring.is_in(&rings[ring.shell])? {
            return Ok(Some("Hole lies outside shell"));
        }
    }
    let extent = |ring: &Ring| ring.edges().map(|edge| edge.extent()).fold(ring.edge(0).extent(), Extent::union);
    let extents: Vec<Extent> = rings.iter().map(extent).collect();
    let tree = BoxTree::new(extents.iter().copied())?;
    // For each shell, the number of shells around it less the number of holes around it.
    let mut depths = vec![0; rings.len()];
    let has_nested_holes = tree.any_pair(&tree, 0.0, &mut |inner, outer| {
        let [is_hole, is_in_hole] = [inner, outer].map(|index| rings[index].shell != index);
        let matters = if is_hole { is_in_hole && rings[inner].shell == rings[outer].shell } else { true };
        let may_be_in = inner != outer && extents[outer].union(extents[inner]) == extents[outer];
        if !(matters && may_be_in && rings[inner].is_in(&rings[outer])?) {
            return Ok(false);
        }
        depths[inner] += if is_in_hole { -1 } else { 1 };
        Ok(is_hole)
    })?;
    if has_nested_holes {
        return Ok(Some("Holes are nested"));
    }
    Ok(depths.iter().any(|depth| *depth > 0).then_some("Nested shells"))
}
