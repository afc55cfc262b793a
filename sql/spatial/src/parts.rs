//! The accessors of a shape. SRID and NDims are in [`crate::stored::header`], and XMin to ZMax in [`crate::boxes::Box3d`].

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;

use crate::errors::invalid;
use crate::shape::{Part, Shape};
use crate::{Kind, Vertex, stored};

/// A coordinate of a vertex.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Axis {
    X,
    Y,
    Z,
    M,
}

/// Returns a coordinate of a point (X, Y, Z, M), or `None` if the point lacks it.
pub fn coordinate(shape: &[u8], axis: Axis) -> Result<Option<f64>> {
    let header = stored::header(shape)?;
    if header.kind != Kind::Point {
        return Err(invalid(format!("Argument to ST_{axis:?}() must have type POINT")));
    }
    Ok(stored::point(shape).and_then(|vertex| match axis {
        Axis::X => Some(vertex.x),
        Axis::Y => Some(vertex.y),
        Axis::Z => header.dimensions.z.then_some(vertex.z),
        Axis::M => header.dimensions.m.then_some(vertex.m),
    }))
}

/// Returns the result of `GeometryType`, such as `POINT` or `POINTM`. That of `ST_GeometryType` is `ST_` and [`Kind::name`].
pub fn type_name(shape: &[u8]) -> Result<String> {
    let header = stored::header(shape)?;
    let suffix = if header.dimensions.suffix() == "M" { "M" } else { "" };
    Ok(header.kind.name().to_ascii_uppercase() + suffix)
}

/// Returns whether a shape has no vertex (IsEmpty).
pub fn is_empty(shape: &[u8]) -> Result<bool> {
    Ok(stored::float_box(shape)?.is_none())
}

/// Returns the number of vertices (NPoints).
pub fn vertex_count(shape: &[u8]) -> Result<i32> {
    Ok(Shape::load(shape)?.part.vertices().count() as i32)
}

/// Returns the vertices of each point, line and ring, for the casts to the built-in shapes. A polygon's outer ring comes first.
pub fn paths(shape: &[u8]) -> Result<Vec<Vec<Vertex>>> {
    Ok(Shape::load(shape)?.part.leaves().into_iter().flat_map(|leaf| leaf.paths.clone()).collect())
}

/// Returns the number of members (NumGeometries). A point, line or polygon is its own member, and an empty shape has none.
pub fn member_count(shape: &[u8]) -> Result<i32> {
    Ok(members(&Shape::load(shape)?.part).len() as i32)
}

/// Returns a member by its number, which begins at 1 (GeometryN).
pub fn member(shape: &[u8], number: i32) -> Result<Option<Vec<u8>>> {
    let shape = Shape::load(shape)?;
    let member = usize::try_from(i64::from(number) - 1).ok().and_then(|index| members(&shape.part).get(index));
    member.map(|member| shape.store_part(member.clone())).transpose()
}

fn members(part: &Part) -> &[Part] {
    match part.kind {
        _ if part.is_empty() => &[],
        kind if kind.has_members() => &part.members,
        _ => std::slice::from_ref(part),
    }
}

/// Returns the first vertex of any shape (StartPoint).
pub fn start_point(shape: &[u8]) -> Result<Option<Vec<u8>>> {
    let shape = Shape::load(shape)?;
    let mut first = &shape.part;
    while let Some(member) = first.members.first() {
        first = member;
    }
    first.paths.first().map(|path| point_of(&shape, path[0])).transpose()
}

/// Returns the last vertex of a line (EndPoint), and `None` for other shapes.
pub fn end_point(shape: &[u8]) -> Result<Option<Vec<u8>>> {
    let shape = Shape::load(shape)?;
    let last = shape.part.paths.first().and_then(|path| path.last()).filter(|_| shape.part.kind == Kind::LineString);
    last.map(|vertex| point_of(&shape, *vertex)).transpose()
}

fn point_of(shape: &Shape, vertex: Vertex) -> Result<Vec<u8>> {
    shape.store_part(Part::path(Kind::Point, vec![vertex]))
}

/// A value of `geometry_dump`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dumped {
    /// The numbers of the members, the ring and the vertex that lead to the shape. They begin at 1.
    pub path: Vec<i32>,
    pub shape: Vec<u8>,
}

/// Returns the points, lines and polygons of a shape (Dump).
pub fn dump(shape: &[u8]) -> Result<Vec<Dumped>> {
    let shape = Shape::load(shape)?;
    let mut rows = Vec::new();
    if !shape.part.is_empty() {
        walk(&shape.part, &mut Vec::new(), &mut |part, path| {
            rows.push(Dumped { path: path.to_vec(), shape: shape.store_part(part.clone())? });
            Ok(())
        })?;
    }
    Ok(rows)
}

/// Returns the vertices of a shape as points (DumpPoints).
pub fn dump_points(shape: &[u8]) -> Result<Vec<Dumped>> {
    let shape = Shape::load(shape)?;
    let mut rows = Vec::new();
    walk(&shape.part, &mut Vec::new(), &mut |part, path| {
        for (ring, vertices) in (1..).zip(&part.paths) {
            for (number, vertex) in (1..).zip(vertices) {
                let numbers = if part.kind == Kind::Polygon { &[ring, number][..] } else { &[number] };
                rows.push(Dumped { path: [path, numbers].concat(), shape: point_of(&shape, *vertex)? });
            }
        }
        Ok(())
    })?;
    Ok(rows)
}

/// Calls `visit` for each point, line and polygon, with the numbers of the members that lead to it.
fn walk(part: &Part, path: &mut Vec<i32>, visit: &mut dyn FnMut(&Part, &[i32]) -> Result<()>) -> Result<()> {
    poll()?;
    if !part.kind.has_members() {
        return visit(part, path);
    }
    for (number, member) in (1..).zip(&part.members) {
        path.push(number);
        walk(member, path, visit)?;
        path.pop();
    }
    Ok(())
}
