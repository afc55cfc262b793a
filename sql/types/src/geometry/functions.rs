//! The functions of the geometric types, with the operators that are other names for them, and their casts.

use alluvium_base::error::{Result, SqlState};

use super::circle::Circle;
use super::line::Line;
use super::number::Checked;
use super::path::Path;
use super::point::Point;
use super::polygon::Polygon;
use super::rectangle::Rectangle;
use super::segment::Segment;
use super::signature::{Argument, Output, signatures};
use crate::Datum;
use crate::cast::CastContext;
use crate::extension::Cast;
use crate::functions::ScalarFunction;

/// The number of vertices of a circle that is cast to a polygon.
const DEFAULT_VERTICES: i32 = 12;

pub(super) const PROPERTIES: &[ScalarFunction] = signatures! {
    "area" (a: Rectangle) -> f64 = a.area()?;
    "area" (a: Path) -> Option<f64> = a.area()?;
    "area" (a: Circle) -> f64 = a.area()?;
    "center" | "@@" (a: Rectangle) -> Point = a.center()?;
    "center" | "@@" (a: Circle) -> Point = a.center;
    "@@" (a: Segment) -> Point = a.center()?;
    "@@" (a: Polygon) -> Point = a.circle()?.center;
    "diagonal" (a: Rectangle) -> Segment = Segment(a.high, a.low);
    "diameter" (a: Circle) -> f64 = a.radius.times(2.0)?;
    "radius" (a: Circle) -> f64 = a.radius;
    "height" (a: Rectangle) -> f64 = a.height()?;
    "width" (a: Rectangle) -> f64 = a.width()?;
    "length" | "@-@" (a: Segment) -> f64 = a.length()?;
    "length" | "@-@" (a: Path) -> f64 = a.length()?;
    "npoints" | "#" (a: Path) -> i32 = a.points.len() as i32;
    "npoints" | "#" (a: Polygon) -> i32 = a.0.len() as i32;
    "isclosed" (a: Path) -> bool = a.is_closed;
    "isopen" (a: Path) -> bool = !a.is_closed;
    "slope" (a: Point, b: Point) -> f64 = Segment(a, b).slope()?;
    "ishorizontal" | "?-" (a: Point, b: Point) -> bool = Segment(a, b).is_horizontal();
    "ishorizontal" | "?-" (a: Segment) -> bool = a.is_horizontal();
    "ishorizontal" | "?-" (a: Line) -> bool = a.is_horizontal();
    "isvertical" | "?|" (a: Point, b: Point) -> bool = Segment(a, b).is_vertical();
    "isvertical" | "?|" (a: Segment) -> bool = a.is_vertical();
    "isvertical" | "?|" (a: Line) -> bool = a.is_vertical();
    "isparallel" | "?||" (a: Segment, b: Segment) -> bool = a.is_parallel(b)?;
    "isparallel" | "?||" (a: Line, b: Line) -> bool = a.intersection(b)?.is_none();
    "isperp" | "?-|" (a: Segment, b: Segment) -> bool = a.is_perpendicular(b)?;
    "isperp" | "?-|" (a: Line, b: Line) -> bool = a.is_perpendicular(b)?;
};

pub(super) const CONSTRUCTORS: &[ScalarFunction] = signatures! {
    "point" (x: f64, y: f64) -> Point = Point { x, y };
    "lseg" (a: Point, b: Point) -> Segment = Segment(a, b);
    "line" (a: Point, b: Point) -> Line = Line::between(a, b, SqlState::INVALID_PARAMETER_VALUE)?;
    "box" (a: Point, b: Point) -> Rectangle = Rectangle::spanning(a, b);
    "bound_box" (a: Rectangle, b: Rectangle) -> Rectangle = a.union(b);
    "circle" (center: Point, radius: f64) -> Circle = Circle { center, radius };
    "polygon" (vertices: i32, a: Circle) -> Polygon = a.polygon(vertices)?;
    "pclose" (a: Path) -> Path = Path { is_closed: true, ..a };
    "popen" (a: Path) -> Path = Path { is_closed: false, ..a };
};

/// Defines conversions between geometric types. Each is both a cast and a function that is named after its result type.
macro_rules! conversions {
    ($($context:ident $name:literal ($value:ident: $from:ty) -> $to:ty = $body:expr;)*) => {
        pub(super) const CONVERSIONS: &[ScalarFunction] = signatures! { $($name ($value: $from) -> $to = $body;)* };

        /// The casts between the geometric types.
        pub(super) const CASTS: &[Cast] = &[$(Cast {
            from: <$from>::TYPE.base,
            to: <$to>::TYPE.base,
            context: CastContext::$context,
            convert: |value| -> Result<Datum> {
                let $value = <$from>::from_datum(value)?;
                let result: $to = $body;
                Ok(result.into_datum())
            },
        },)*];
    };
}

conversions! {
    Explicit "point" (a: Segment) -> Point = a.center()?;
    Explicit "point" (a: Rectangle) -> Point = a.center()?;
    Explicit "point" (a: Polygon) -> Point = a.circle()?.center;
    Explicit "point" (a: Circle) -> Point = a.center;
    Explicit "lseg" (a: Rectangle) -> Segment = Segment(a.high, a.low);
    Assignment "box" (a: Point) -> Rectangle = Rectangle::at(a);
    Explicit "box" (a: Polygon) -> Rectangle = a.bounds();
    Explicit "box" (a: Circle) -> Rectangle = a.square()?;
    Assignment "path" (a: Polygon) -> Path = Path { points: a.0, is_closed: true };
    Assignment "polygon" (a: Path) -> Polygon = a.polygon()?;
    Assignment "polygon" (a: Rectangle) -> Polygon = Polygon(a.corners().into());
    Explicit "polygon" (a: Circle) -> Polygon = a.polygon(DEFAULT_VERTICES)?;
    Explicit "circle" (a: Rectangle) -> Circle = Circle { center: a.center()?, radius: a.center()?.distance(a.high)? };
    Explicit "circle" (a: Polygon) -> Circle = a.circle()?;
}
