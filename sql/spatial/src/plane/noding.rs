//! Vertices that keep the common edges of two shapes identical where a line crosses itself.
//!
//! `geo` bends a line at the rounded point at which the line crosses itself. An edge of the other shape that runs along the line is
//! not bent, and so no longer has a part in common with it. This module gives both shapes the same vertices beforehand.

use alluvium_base::error::Result;
use geo::Line;
use geo::line_intersection::{LineIntersection, line_intersection};

use super::edges::{Edge, Outline, Point, point_distance};
use super::relate::{MAX_CANDIDATES, too_complex};
use crate::Kind;
use crate::box_tree::BoxTree;

/// Returns the vertices to insert into each edge of `a` and then of `b`, in the direction of the edge. The list is empty if the
/// shapes need none.
pub(super) fn vertices_to_insert(a: &Outline, b: &Outline) -> Result<Vec<Vec<Point>>> {
    if !crosses_itself_along(a, b)? && !crosses_itself_along(b, a)? {
        return Ok(Vec::new());
    }
    // Each edge is first divided at the vertices that lie on it. This is exact, and makes overlapping pieces identical.
    let edges = [a.edges.as_slice(), b.edges.as_slice()].concat();
    let contacts = find_on_edges(&edges, |own, other| own.contacts(other).collect())?;
    let mut pieces = Vec::new();
    let mut owners = Vec::new();
    for (owner, (edge, inner)) in edges.iter().zip(contacts).enumerate() {
        let mut start = edge.start;
        for end in inner.into_iter().chain([edge.end]) {
            pieces.push(Edge { start, end });
            owners.push(owner);
            start = end;
        }
    }
    let crossings = find_on_edges(&pieces, |own, other| crossing(own, other).into_iter().collect())?;
    let mut vertices = vec![Vec::new(); edges.len()];
    for ((piece, owner), inner) in pieces.iter().zip(owners).zip(crossings) {
        vertices[owner].extend(inner);
        if piece.end != edges[owner].end {
            vertices[owner].push(piece.end);
        }
    }
    Ok(vertices)
}

/// Returns whether `lines` crosses itself on an edge that overlaps an edge of `other`.
fn crosses_itself_along(lines: &Outline, other: &Outline) -> Result<bool> {
    if lines.part.leaves_of(Kind::LineString).next().is_none() {
        return Ok(false);
    }
    let mut is_crossed = vec![false; lines.edges.len()];
    lines.tree.any_pair(&lines.tree, 0.0, &mut |first, second| {
        is_crossed[first] |= lines.edges[first].crosses(lines.edges[second]);
        Ok(false)
    })?;
    lines.tree.any_pair(&other.tree, 0.0, &mut |own, theirs| {
        if !is_crossed[own] {
            return Ok(false);
        }
        let mut contacts = lines.edges[own].contacts(other.edges[theirs]);
        Ok(contacts.next().is_some_and(|first| contacts.any(|point| point != first)))
    })
}

/// Returns for each edge the points that `find` gives for it and any other edge, in the direction of the edge and without its ends.
fn find_on_edges(edges: &[Edge], find: impl Fn(Edge, Edge) -> Vec<Point>) -> Result<Vec<Vec<Point>>> {
    let tree = BoxTree::new(edges.iter().map(Edge::extent))?;
    let mut points: Vec<Vec<Point>> = vec![Vec::new(); edges.len()];
    let mut candidates = 0;
    let is_too_much = tree.any_pair(&tree, 0.0, &mut |own, other| {
        let edge = edges[own];
        points[own]
            .extend(find(edge, edges[other]).into_iter().filter(|point| ![edge.start, edge.end].contains(point)));
        candidates += 1;
        Ok(candidates > MAX_CANDIDATES)
    })?;
    if is_too_much {
        return Err(too_complex());
    }
    for (edge, inner) in edges.iter().zip(&mut points) {
        // The order of two rounded points must not depend on the direction of the edge.
        let origin = ascending(*edge)[0];
        inner.sort_by(|a, b| {
            let by_distance = point_distance(origin, *a).total_cmp(&point_distance(origin, *b));
            by_distance.then(a[0].total_cmp(&b[0])).then(a[1].total_cmp(&b[1]))
        });
        inner.dedup();
        if origin != edge.start {
            inner.reverse();
        }
    }
    Ok(points)
}

/// Returns the rounded point at which two edges cross. It depends neither on their order nor on their directions.
fn crossing(a: Edge, b: Edge) -> Option<Point> {
    let mut ends = [ascending(a), ascending(b)];
    if ends[1] < ends[0] {
        ends.reverse();
    }
    let [first, second] = ends.map(|[start, end]| Line::new(start, end));
    match line_intersection(first, second)? {
        LineIntersection::SinglePoint { intersection, is_proper: true } => Some(intersection.into()),
        _ => None,
    }
}

/// Returns the ends of an edge in the order of their coordinates.
fn ascending(edge: Edge) -> [Point; 2] {
    if edge.start <= edge.end { [edge.start, edge.end] } else { [edge.end, edge.start] }
}
