//! Functions that make a shape from numbers or from other shapes.

use alluvium_base::error::Result;

use crate::boxes::Box3d;
use crate::errors::{invalid, same_srid};
use crate::shape::{Part, Shape, is_closed};
use crate::systems::normal_srid;
use crate::{Dimensions, Kind, Vertex};

/// Gives every NaN the same bits. The sign of a computed NaN depends on the processor, and shapes are compared by their bytes.
pub(crate) fn with_one_nan(vertex: Vertex) -> Vertex {
    let nan = f64::from_bits(0x7ff8 << 48);
    let [x, y, z, m] = [vertex.x, vertex.y, vertex.z, vertex.m].map(|value| if value.is_nan() { nan } else { value });
    Vertex { x, y, z, m }
}

/// Makes a point (Point, MakePoint).
pub fn point(vertex: Vertex, dimensions: Dimensions, srid: i32) -> Result<Vec<u8>> {
    Shape { srid: normal_srid(srid), dimensions, part: Part::path(Kind::Point, vec![with_one_nan(vertex)]) }.store()
}

/// Makes a line from the vertices of a built-in `path`.
pub fn line(vertices: Vec<Vertex>) -> Result<Vec<u8>> {
    Shape::flat(0, Part::path(Kind::LineString, vertices.into_iter().map(with_one_nan).collect())).store()
}

/// Makes a polygon from the vertices of a built-in `polygon`, and closes its ring.
pub fn polygon(mut vertices: Vec<Vertex>) -> Result<Vec<u8>> {
    vertices.iter_mut().for_each(|vertex| *vertex = with_one_nan(*vertex));
    if !is_closed(&vertices) {
        vertices.push(vertices[0]);
    }
    Shape::flat(0, Part::path(Kind::Polygon, vertices)).store()
}

/// Makes a rectangle from its least and its greatest X and Y (MakeEnvelope).
pub fn make_envelope(low: [f64; 2], high: [f64; 2], srid: i32) -> Result<Vec<u8>> {
    Shape::flat(normal_srid(srid), rectangle(Vertex::new(low[0], low[1]), Vertex::new(high[0], high[1]))).store()
}

fn rectangle(low: Vertex, high: Vertex) -> Part {
    let [low, high] = [low, high].map(with_one_nan);
    Part::path(Kind::Polygon, vec![low, Vertex { y: high.y, ..low }, high, Vertex { y: low.y, ..high }, low])
}

/// Joins two points or lines (MakeLine with two arguments).
pub fn make_line_of_two(a: &[u8], b: &[u8]) -> Result<Vec<u8>> {
    let shapes = load_all("LWGEOM_makeline", &[a, b])?;
    if !shapes.iter().all(|shape| matches!(shape.part.kind, Kind::Point | Kind::LineString)) {
        return Err(invalid("Input geometries must be points or lines"));
    }
    join(&shapes)
}

/// Joins points and lines, and ignores other shapes (MakeLine of an array, and the aggregate). The caller leaves out NULLs.
pub fn make_line(shapes: &[&[u8]]) -> Result<Option<Vec<u8>>> {
    let mut shapes = load_all("LWGEOM_makeline_garray", shapes)?;
    shapes.retain(|shape| matches!(shape.part.kind, Kind::Point | Kind::LineString | Kind::MultiPoint));
    if shapes.is_empty() { Ok(None) } else { join(&shapes).map(Some) }
}

fn join(shapes: &[Shape]) -> Result<Vec<u8>> {
    let dimensions = all_dimensions(shapes);
    let is_lesser_line =
        |shape: &Shape| shape.part.kind == Kind::LineString && !shape.part.is_empty() && shape.dimensions != dimensions;
    if shapes.iter().any(is_lesser_line) {
        return Err(invalid("ptarray_append_ptarray: appending mixed dimensionality is not allowed"));
    }
    let mut vertices: Vec<Vertex> = Vec::new();
    for leaf in shapes.iter().flat_map(|shape| shape.part.leaves()) {
        let path = &leaf.paths[0];
        let repeats = leaf.kind == Kind::LineString && vertices.last().is_some_and(|last| last.xy() == path[0].xy());
        vertices.extend(&path[usize::from(repeats)..]);
    }
    Shape { srid: shapes[0].srid, dimensions, part: Part::path(Kind::LineString, vertices) }.store()
}

/// Makes a polygon from closed lines (MakePolygon).
pub fn make_polygon(shell: &[u8], holes: &[&[u8]]) -> Result<Vec<u8>> {
    let lines = [&[shell], holes].concat().into_iter().map(Shape::load).collect::<Result<Vec<_>>>()?;
    let mut rings = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let ring = line.part.paths.first().cloned().unwrap_or_default();
        let name = if index == 0 { "shell" } else { "holes" };
        let message = match line.part.kind {
            Kind::LineString if line.srid != lines[0].srid => "lwpoly_from_lwlines: mixed SRIDs in input lines".into(),
            Kind::LineString if ring.len() < 4 => format!("lwpoly_from_lwlines: {name} must have at least 4 points"),
            Kind::LineString if !is_closed(&ring) => format!("lwpoly_from_lwlines: {name} must be closed"),
            Kind::LineString if line.dimensions != lines[0].dimensions => {
                "lwpoly_construct: mixed dimensioned rings".into()
            }
            Kind::LineString => {
                rings.push(ring);
                continue;
            }
            _ if index == 0 => "Shell is not a line".into(),
            _ => format!("Hole {} is not a line", index - 1),
        };
        return Err(invalid(message));
    }
    lines[0].store_part(Part::polygon(rings))
}

/// Makes a collection (Collect of two shapes, of an array, and the aggregate). The caller leaves out NULLs.
/// With two arguments of which one is NULL, the result of Collect is the other argument.
pub fn collect(shapes: &[&[u8]]) -> Result<Option<Vec<u8>>> {
    let shapes = load_all("LWGEOM_collect", shapes)?;
    let Some(first) = shapes.first().map(Shape::header) else { return Ok(None) };
    if shapes.iter().any(|shape| shape.dimensions != first.dimensions) {
        return Err(invalid("Cannot ST_Collect geometries with differing dimensionality."));
    }
    let is_uniform = shapes.iter().all(|shape| shape.part.kind == first.kind);
    let kind = if is_uniform { first.kind.collection() } else { Kind::GeometryCollection };
    let part = Part::collection(kind, shapes.into_iter().map(|shape| shape.part).collect());
    Shape { srid: first.srid, dimensions: first.dimensions, part }.store().map(Some)
}

/// Decodes the arguments of `function`, which must have one SRID.
fn load_all(function: &str, shapes: &[&[u8]]) -> Result<Vec<Shape>> {
    let shapes = shapes.iter().map(|shape| Shape::load(shape)).collect::<Result<Vec<_>>>()?;
    shapes.iter().try_for_each(|shape| same_srid(function, shapes[0].header(), shape.header()))?;
    Ok(shapes)
}

fn all_dimensions(shapes: &[Shape]) -> Dimensions {
    Dimensions { z: shapes.iter().any(|shape| shape.dimensions.z), m: shapes.iter().any(|shape| shape.dimensions.m) }
}

/// Makes a point, line or polygon the only member of a collection (Multi).
pub fn multi(shape: &[u8]) -> Result<Vec<u8>> {
    let mut shape = Shape::load(shape)?;
    if !shape.part.kind.has_members() {
        let kind = shape.part.kind.collection();
        shape.part = Part::collection(kind, if shape.part.is_empty() { Vec::new() } else { vec![shape.part] });
    }
    shape.store()
}

/// Removes Z and M (Force2D).
pub fn force_2d(shape: &[u8]) -> Result<Vec<u8>> {
    let shape = Shape::load(shape)?;
    if shape.dimensions == Dimensions::default() {
        return shape.store();
    }
    Shape::flat(shape.srid, if shape.part.is_empty() { Part::empty(shape.part.kind) } else { shape.part }).store()
}

/// Replaces the SRID, and keeps the coordinates (SetSRID).
pub fn set_srid(shape: &[u8], srid: i32) -> Result<Vec<u8>> {
    Shape { srid: normal_srid(srid), ..Shape::load(shape)? }.store()
}

/// Returns the box of a shape as a point or a polygon (Envelope).
pub fn envelope(shape: &[u8]) -> Result<Vec<u8>> {
    match Box3d::of(shape)? {
        Some(bounds) => bounds.to_shape_2d(),
        None => Ok(shape.to_vec()),
    }
}

/// Returns the box of a shape as a polygon, with both sides of each axis moved outwards (Expand).
pub fn expand(stored: &[u8], by: Vertex) -> Result<Vec<u8>> {
    let shape = Shape::load(stored)?;
    let Some(bounds) = Box3d::around(&shape.part) else { return Ok(stored.to_vec()) };
    let Box3d { low, high, .. } = bounds.expanded([by.x, by.y, by.z]);
    let measures = || shape.part.vertices().map(|vertex| vertex.m);
    let low = Vertex { x: low[0], y: low[1], z: low[2], m: measures().fold(f64::NAN, f64::min) - by.m };
    let high = Vertex { x: high[0], y: high[1], z: high[2], m: measures().fold(f64::NAN, f64::max) + by.m };
    shape.store_part(rectangle(low, high))
}

/// Moves each vertex to the nearest point of a grid, and removes repeated vertices and collapsed parts (SnapToGrid).
/// An axis whose `size` is 0 is not changed.
pub fn snap_to_grid(stored: &[u8], origin: Vertex, size: Vertex) -> Result<Vec<u8>> {
    let mut shape = Shape::load(stored)?;
    if shape.part.is_empty() || size == Vertex::default() {
        return Ok(stored.to_vec());
    }
    let Dimensions { z, m } = shape.dimensions;
    let snap = |value: &mut f64, origin: f64, size: f64| {
        if size > 0.0 && size < 1.0 {
            // The inverse of a size such as 0.1 is exact, so the result is the nearest number to a short decimal.
            *value = ((*value - origin) * size.recip()).round_ties_even() / size.recip() + origin;
        } else if size > 0.0 {
            *value = ((*value - origin) / size).round_ties_even() * size + origin;
        }
    };
    shape.part.change_vertices(&mut |vertex| {
        snap(&mut vertex.x, origin.x, size.x);
        snap(&mut vertex.y, origin.y, size.y);
        snap(&mut vertex.z, origin.z, if z { size.z } else { 0.0 });
        snap(&mut vertex.m, origin.m, if m { size.m } else { 0.0 });
        *vertex = with_one_nan(*vertex);
        Ok(())
    })?;
    remove_collapsed(&mut shape.part);
    shape.store()
}

fn remove_collapsed(part: &mut Part) {
    let least = match part.kind {
        Kind::Polygon => 4,
        Kind::LineString => 2,
        _ => 1,
    };
    part.paths.iter_mut().for_each(Vec::dedup);
    let remains = part.paths.first().is_some_and(|path| path.len() >= least);
    part.paths.retain(|path| remains && path.len() >= least);
    part.members.iter_mut().for_each(remove_collapsed);
    part.members.retain(|member| !member.is_empty());
}
