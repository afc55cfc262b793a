//! The casts of the extension, and the functions that are named after their target types.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_spatial::boxes::Box3d;
use alluvium_spatial::formats::{self, wkb};
use alluvium_spatial::parts::{self, Axis};
use alluvium_spatial::{Dimensions, Kind, Vertex, construct, stored};

use super::formats::json_of;
use super::values::{Box2d, Bytea, Geography, Geometry};
use crate::cast::CastContext::{Assignment, Explicit, Implicit};
use crate::extension::Cast;
use crate::functions::ScalarFunction;
use crate::geometry::signature::{Argument, Output, signatures};
use crate::geometry::{Path, Point, Polygon, Rectangle};
use crate::{BaseType, Datum, json};

/// Defines casts. A line is `context (value: Type) -> Type = expression;`, as in [`signatures!`].
macro_rules! casts {
    ($($context:ident ($value:ident: $from:ty) -> $to:ty = $body:expr;)*) => {
        [$(Cast {
            from: <$from as Output>::TYPE.base,
            to: <$to as Output>::TYPE.base,
            context: $context,
            convert: |value| {
                let $value = <$from as Argument>::from_datum(value)?;
                let result: $to = $body;
                Ok(result.into_datum())
            },
        }),*]
    };
}

pub(super) const OF_GEOMETRY: &[Cast] = &casts! {
    Implicit (text: String) -> Geometry = formats::input(&text)?.into();
    Implicit (shape: Geometry) -> String = hex(&shape)?;
    Implicit (bytes: Bytea) -> Geometry = wkb::parse(&bytes.0)?.into();
    Implicit (shape: Geometry) -> Bytea = ewkb(&shape);
    Implicit (bounds: Box2d) -> Geometry = bounds.0.to_shape_2d()?.into();
    Implicit (shape: Geometry) -> Option<Box2d> = Box3d::of(&shape)?.map(Box2d);
    Implicit (bounds: Box3d) -> Geometry = bounds.to_shape_3d()?.into();
    Implicit (shape: Geometry) -> Option<Box3d> = Box3d::of(&shape)?;
    Assignment (shape: Geometry) -> Option<Rectangle> = Box3d::of(&shape)?.map(rectangle);
    Explicit (point: Point) -> Geometry = construct::point(vertex(&point), Dimensions::default(), 0)?.into();
    Explicit (shape: Geometry) -> Option<Point> = to_point(&shape)?;
    Explicit (path: Path) -> Geometry = construct::line(path.points.iter().map(vertex).collect())?.into();
    Explicit (shape: Geometry) -> Option<Path> = to_path(&shape)?;
    Explicit (ring: Polygon) -> Geometry = construct::polygon(ring.0.iter().map(vertex).collect())?.into();
    Explicit (shape: Geometry) -> Option<Polygon> = to_polygon(&shape)?;
    Explicit (shape: Geometry) -> AsJson = AsJson(json_of(&shape)?);
    Explicit (shape: Geometry) -> json::Jsonb = json::parse_jsonb(&json_of(&shape)?)?;
};

pub(super) const OF_GEOGRAPHY: &[Cast] = &casts! {
    Implicit (shape: Geometry) -> Geography = Geography::of(&shape)?;
    Explicit (shape: Geography) -> Geometry = Geometry(shape.0);
    Implicit (bytes: Bytea) -> Geography = Geography::of(&wkb::parse(&bytes.0)?)?;
    Implicit (shape: Geography) -> Bytea = ewkb(&shape);
};

pub(super) const OF_BOX_3D: &[Cast] = &casts! {
    Implicit (bounds: Box2d) -> Box3d = bounds.0;
    Implicit (bounds: Box3d) -> Box2d = Box2d(bounds);
    Implicit (bounds: Box3d) -> Rectangle = rectangle(bounds);
};

/// The casts as functions. Without the two identities, a call would convert its argument to another type and back.
pub(super) static FUNCTIONS: &[ScalarFunction] = signatures! {
    "geometry" (shape: Geometry) -> Geometry = shape;
    "geometry" (shape: Geography) -> Geometry = Geometry(shape.0);
    "geometry" (text: String) -> Geometry = formats::input(&text)?.into();
    "geometry" (bytes: Bytea) -> Geometry = wkb::parse(&bytes.0)?.into();
    "geography" (shape: Geography) -> Geography = shape;
    "geography" (shape: Geometry) -> Geography = Geography::of(&shape)?;
    "geography" (bytes: Bytea) -> Geography = Geography::of(&wkb::parse(&bytes.0)?)?;
    "box2d" (shape: Geometry) -> Option<Box2d> = Box3d::of(&shape)?.map(Box2d);
    "box3d" (shape: Geometry) -> Option<Box3d> = Box3d::of(&shape)?;
};

/// The text of a result of type `json`.
struct AsJson(String);

impl Output for AsJson {
    const TYPE: crate::DataType = crate::DataType::new(BaseType::Json);

    fn into_datum(self) -> Datum {
        Datum::Json(self.0.into())
    }
}

impl Output for json::Jsonb {
    const TYPE: crate::DataType = crate::DataType::new(BaseType::Jsonb);

    fn into_datum(self) -> Datum {
        Datum::Jsonb(self)
    }
}

fn hex(shape: &[u8]) -> Result<String> {
    let mut text = String::new();
    formats::output(shape, &mut text).map(|()| text)
}

fn ewkb(shape: &[u8]) -> Bytea {
    stored::ewkb(shape).to_vec().into()
}

fn vertex(point: &Point) -> Vertex {
    Vertex::new(point.x, point.y)
}

fn rectangle(bounds: Box3d) -> Rectangle {
    let [low, high] = [bounds.low, bounds.high].map(|corner| Point { x: corner[0], y: corner[1] });
    Rectangle::spanning(low, high)
}

fn require_kind(shape: &[u8], kind: Kind, target: &str) -> Result<()> {
    if stored::header(shape)?.kind == kind {
        return Ok(());
    }
    let message = format!("geometry_to_{target} only accepts {}s", kind.name());
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
}

/// Returns the vertices of a line, or of a polygon's outer ring. An empty shape has none.
fn first_path(shape: &[u8]) -> Result<Option<Vec<Point>>> {
    let first = parts::paths(shape)?.into_iter().next().filter(|path| !path.is_empty());
    Ok(first.map(|path| path.iter().map(|own| Point { x: own.x, y: own.y }).collect()))
}

fn to_point(shape: &[u8]) -> Result<Option<Point>> {
    require_kind(shape, Kind::Point, "point")?;
    Ok(parts::coordinate(shape, Axis::X)?.zip(parts::coordinate(shape, Axis::Y)?).map(|(x, y)| Point { x, y }))
}

fn to_path(shape: &[u8]) -> Result<Option<Path>> {
    require_kind(shape, Kind::LineString, "path")?;
    Ok(first_path(shape)?.map(|points| Path { points, is_closed: false }))
}

fn to_polygon(shape: &[u8]) -> Result<Option<Polygon>> {
    require_kind(shape, Kind::Polygon, "polygon")?;
    Ok(first_path(shape)?.map(Polygon))
}
