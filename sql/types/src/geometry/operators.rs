//! The operators of the geometric types, by what they compute.

use super::circle::Circle;
use super::line::Line;
use super::number::{Checked, Fuzzy, norm, not_negative};
use super::path::{Path, distance_from, least_distance};
use super::point::Point;
use super::polygon::{Polygon, encloses};
use super::rectangle::Rectangle;
use super::segment::Segment;
use super::signature::signatures;
use crate::functions::ScalarFunction;

/// The geometric operators for translation, and scaling with rotation.
pub(super) const TRANSFORMATIONS: &[ScalarFunction] = signatures! {
    "+" (a: Point, by: Point) -> Point = a.plus(by)?;
    "-" (a: Point, by: Point) -> Point = a.minus(by)?;
    "*" (a: Point, by: Point) -> Point = a.times(by)?;
    "/" (a: Point, by: Point) -> Point = a.over(by)?;
    "+" (a: Rectangle, by: Point) -> Rectangle = Rectangle { high: a.high.plus(by)?, low: a.low.plus(by)? };
    "-" (a: Rectangle, by: Point) -> Rectangle = Rectangle { high: a.high.minus(by)?, low: a.low.minus(by)? };
    "*" (a: Rectangle, by: Point) -> Rectangle = Rectangle::spanning(a.high.times(by)?, a.low.times(by)?);
    "/" (a: Rectangle, by: Point) -> Rectangle = Rectangle::spanning(a.high.over(by)?, a.low.over(by)?);
    "+" (a: Path, by: Point) -> Path = a.moved(by, Point::plus)?;
    "-" (a: Path, by: Point) -> Path = a.moved(by, Point::minus)?;
    "*" (a: Path, by: Point) -> Path = a.moved(by, Point::times)?;
    "/" (a: Path, by: Point) -> Path = a.moved(by, Point::over)?;
    "+" (a: Path, b: Path) -> Option<Path> = a.joined(&b)?;
    "+" (a: Circle, by: Point) -> Circle = Circle { center: a.center.plus(by)?, ..a };
    "-" (a: Circle, by: Point) -> Circle = Circle { center: a.center.minus(by)?, ..a };
    "*" (a: Circle, by: Point) -> Circle =
        Circle { center: a.center.times(by)?, radius: a.radius.times(norm(by.x, by.y)?)? };
    "/" (a: Circle, by: Point) -> Circle =
        Circle { center: a.center.over(by)?, radius: a.radius.over(norm(by.x, by.y)?)? };
};

/// The geometric operators for distances, and the points at which shapes are nearest or meet.
pub(super) const DISTANCES: &[ScalarFunction] = signatures! {
    "<->" (a: Point, b: Point) -> f64 = a.distance(b)?;
    "<->" (point: Point, a: Segment) -> f64 = a.approach_point(point)?.distance;
    "<->" (a: Segment, point: Point) -> f64 = a.approach_point(point)?.distance;
    "<->" (point: Point, a: Line) -> f64 = a.approach(point)?.distance;
    "<->" (a: Line, point: Point) -> f64 = a.approach(point)?.distance;
    "<->" (point: Point, a: Rectangle) -> f64 = a.approach_point(point)?.distance;
    "<->" (a: Rectangle, point: Point) -> f64 = a.approach_point(point)?.distance;
    "<->" (point: Point, a: Path) -> f64 = distance_from(a.segments(), point)?;
    "<->" (a: Path, point: Point) -> f64 = distance_from(a.segments(), point)?;
    "<->" (point: Point, a: Polygon) -> f64 = a.point_distance(point)?;
    "<->" (a: Polygon, point: Point) -> f64 = a.point_distance(point)?;
    "<->" (point: Point, a: Circle) -> f64 = a.gap(a.center.distance(point)?)?;
    "<->" (a: Circle, point: Point) -> f64 = a.gap(a.center.distance(point)?)?;
    "<->" (a: Segment, b: Segment) -> f64 = a.approach(b)?.distance;
    "<->" (a: Segment, line: Line) -> f64 = a.approach_line(line)?.distance;
    "<->" (line: Line, a: Segment) -> f64 = a.approach_line(line)?.distance;
    "<->" (segment: Segment, a: Rectangle) -> f64 = a.segment_distance(segment)?;
    "<->" (a: Rectangle, segment: Segment) -> f64 = a.segment_distance(segment)?;
    "<->" (a: Line, b: Line) -> f64 = a.distance(b)?;
    "<->" (a: Rectangle, b: Rectangle) -> f64 = a.center()?.distance(b.center()?)?;
    "<->" (a: Path, b: Path) -> Option<f64> = least_distance(a.segments(), b.segments())?;
    "<->" (a: Polygon, b: Polygon) -> Option<f64> = a.distance(&b)?;
    "<->" (a: Polygon, circle: Circle) -> f64 = circle.gap(a.point_distance(circle.center)?)?;
    "<->" (circle: Circle, a: Polygon) -> f64 = circle.gap(a.point_distance(circle.center)?)?;
    "<->" (a: Circle, b: Circle) -> f64 = not_negative(a.center.distance(b.center)?.minus(a.radius.plus(b.radius)?)?);

    "##" (point: Point, on: Segment) -> Option<Point> = on.approach_point(point)?.defined();
    "##" (point: Point, on: Line) -> Option<Point> = on.approach(point)?.defined();
    "##" (point: Point, on: Rectangle) -> Option<Point> = on.approach_point(point)?.defined();
    "##" (a: Segment, on: Rectangle) -> Option<Point> = on.approach_segment(a)?.defined();
    "##" (a: Segment, on: Segment) -> Option<Point> =
        if a.slope()? == on.slope()? { None } else { on.approach(a)?.defined() };
    "##" (a: Line, on: Segment) -> Option<Point> =
        if on.slope()? == a.slope()? { None } else { on.approach_line(a)?.defined() };

    "#" (a: Segment, b: Segment) -> Option<Point> = a.intersection(b)?;
    "#" (a: Line, b: Line) -> Option<Point> = a.intersection(b)?;
    "#" (a: Rectangle, b: Rectangle) -> Option<Rectangle> = a.intersection(b);
};

/// The geometric operators for containment, overlap and intersection.
pub(super) const RELATIONS: &[ScalarFunction] = signatures! {
    "<@" (point: Point, a: Segment) -> bool = a.contains(point)?;
    "<@" (point: Point, a: Line) -> bool = a.contains(point)?;
    "<@" (point: Point, a: Rectangle) -> bool = a.contains_point(point);
    "@>" (a: Rectangle, point: Point) -> bool = a.contains_point(point);
    "<@" (point: Point, a: Path) -> bool = a.contains(point)?;
    "@>" (a: Path, point: Point) -> bool = a.contains(point)?;
    "<@" (point: Point, a: Polygon) -> bool = encloses(&a.0, point)?;
    "@>" (a: Polygon, point: Point) -> bool = encloses(&a.0, point)?;
    "<@" (point: Point, a: Circle) -> bool = a.contains_point(point)?;
    "@>" (a: Circle, point: Point) -> bool = a.contains_point(point)?;
    "<@" (part: Segment, a: Line) -> bool = a.contains(part.0)? && a.contains(part.1)?;
    "<@" (part: Segment, a: Rectangle) -> bool = a.contains_point(part.0) && a.contains_point(part.1);
    "<@" (part: Rectangle, a: Rectangle) -> bool = a.contains(part);
    "@>" (a: Rectangle, part: Rectangle) -> bool = a.contains(part);
    "<@" (part: Polygon, a: Polygon) -> bool = a.contains(&part)?;
    "@>" (a: Polygon, part: Polygon) -> bool = a.contains(&part)?;
    "<@" (part: Circle, a: Circle) -> bool = a.contains(part)?;
    "@>" (a: Circle, part: Circle) -> bool = a.contains(part)?;

    "&&" | "?#" (a: Rectangle, b: Rectangle) -> bool = a.overlaps(b);
    "&&" (a: Polygon, b: Polygon) -> bool = a.overlaps(&b)?;
    "&&" (a: Circle, b: Circle) -> bool = a.center.distance(b.center)?.at_most(a.radius.plus(b.radius)?);
    "?#" (a: Segment, b: Segment) -> bool = a.intersects(b)?;
    "?#" (a: Segment, b: Line) -> bool = a.crossing(b)?.is_some();
    "?#" (a: Segment, b: Rectangle) -> bool = b.meets_segment(a)?;
    "?#" (a: Line, b: Line) -> bool = a.intersection(b)?.is_some();
    "?#" (a: Line, b: Rectangle) -> bool = b.meets_line(a)?;
    "?#" (a: Path, b: Path) -> bool = a.intersects(&b)?;

    "~=" (a: Point, b: Point) -> bool = a.is_same(b);
    "~=" (a: Rectangle, b: Rectangle) -> bool = a.high.is_same(b.high) && a.low.is_same(b.low);
    "~=" (a: Polygon, b: Polygon) -> bool = a.is_same(&b)?;
    "~=" (a: Circle, b: Circle) -> bool = a.is_same(b);
};

/// The geometric operators for left and right, below and above. Polygons have no tolerance here.
pub(super) const POSITIONS: &[ScalarFunction] = signatures! {
    "<<" (a: Point, b: Point) -> bool = a.x.below(b.x);
    ">>" (a: Point, b: Point) -> bool = a.x.above(b.x);
    "<<|" | "<^" (a: Point, b: Point) -> bool = a.y.below(b.y);
    "|>>" | ">^" (a: Point, b: Point) -> bool = a.y.above(b.y);

    "<<" (a: Rectangle, b: Rectangle) -> bool = a.high.x.below(b.low.x);
    ">>" (a: Rectangle, b: Rectangle) -> bool = a.low.x.above(b.high.x);
    "&<" (a: Rectangle, b: Rectangle) -> bool = a.high.x.at_most(b.high.x);
    "&>" (a: Rectangle, b: Rectangle) -> bool = a.low.x.at_least(b.low.x);
    "<<|" (a: Rectangle, b: Rectangle) -> bool = a.high.y.below(b.low.y);
    "|>>" (a: Rectangle, b: Rectangle) -> bool = a.low.y.above(b.high.y);
    "&<|" (a: Rectangle, b: Rectangle) -> bool = a.high.y.at_most(b.high.y);
    "|&>" (a: Rectangle, b: Rectangle) -> bool = a.low.y.at_least(b.low.y);
    "<^" (a: Rectangle, b: Rectangle) -> bool = a.high.y.at_most(b.low.y);
    ">^" (a: Rectangle, b: Rectangle) -> bool = a.low.y.at_least(b.high.y);

    "<<" (a: Polygon, b: Polygon) -> bool = a.bounds().high.x < b.bounds().low.x;
    ">>" (a: Polygon, b: Polygon) -> bool = a.bounds().low.x > b.bounds().high.x;
    "&<" (a: Polygon, b: Polygon) -> bool = a.bounds().high.x <= b.bounds().high.x;
    "&>" (a: Polygon, b: Polygon) -> bool = a.bounds().low.x >= b.bounds().low.x;
    "<<|" (a: Polygon, b: Polygon) -> bool = a.bounds().high.y < b.bounds().low.y;
    "|>>" (a: Polygon, b: Polygon) -> bool = a.bounds().low.y > b.bounds().high.y;
    "&<|" (a: Polygon, b: Polygon) -> bool = a.bounds().high.y <= b.bounds().high.y;
    "|&>" (a: Polygon, b: Polygon) -> bool = a.bounds().low.y >= b.bounds().low.y;

    "<<" (a: Circle, b: Circle) -> bool = a.right()?.below(b.left()?);
    ">>" (a: Circle, b: Circle) -> bool = a.left()?.above(b.right()?);
    "&<" (a: Circle, b: Circle) -> bool = a.right()?.at_most(b.right()?);
    "&>" (a: Circle, b: Circle) -> bool = a.left()?.at_least(b.left()?);
    "<<|" (a: Circle, b: Circle) -> bool = a.top()?.below(b.bottom()?);
    "|>>" (a: Circle, b: Circle) -> bool = a.bottom()?.above(b.top()?);
    "&<|" (a: Circle, b: Circle) -> bool = a.top()?.at_most(b.top()?);
    "|&>" (a: Circle, b: Circle) -> bool = a.bottom()?.at_least(b.bottom()?);
};

/// The operators that compare lengths, areas and numbers of points. None of them defines an order or an equality of the
/// values themselves.
pub(super) const COMPARISONS: &[ScalarFunction] = signatures! {
    "<>" (a: Point, b: Point) -> bool = !a.is_same(b);
    "=" (a: Line, b: Line) -> bool = a.is_same(b)?;

    "=" (a: Segment, b: Segment) -> bool = a.is_same(b);
    "<>" (a: Segment, b: Segment) -> bool = !a.is_same(b);
    "<" (a: Segment, b: Segment) -> bool = a.length()?.below(b.length()?);
    "<=" (a: Segment, b: Segment) -> bool = a.length()?.at_most(b.length()?);
    ">" (a: Segment, b: Segment) -> bool = a.length()?.above(b.length()?);
    ">=" (a: Segment, b: Segment) -> bool = a.length()?.at_least(b.length()?);

    "=" (a: Rectangle, b: Rectangle) -> bool = a.area()?.near(b.area()?);
    "<" (a: Rectangle, b: Rectangle) -> bool = a.area()?.below(b.area()?);
    "<=" (a: Rectangle, b: Rectangle) -> bool = a.area()?.at_most(b.area()?);
    ">" (a: Rectangle, b: Rectangle) -> bool = a.area()?.above(b.area()?);
    ">=" (a: Rectangle, b: Rectangle) -> bool = a.area()?.at_least(b.area()?);

    "=" (a: Path, b: Path) -> bool = a.points.len() == b.points.len();
    "<" (a: Path, b: Path) -> bool = a.points.len() < b.points.len();
    "<=" (a: Path, b: Path) -> bool = a.points.len() <= b.points.len();
    ">" (a: Path, b: Path) -> bool = a.points.len() > b.points.len();
    ">=" (a: Path, b: Path) -> bool = a.points.len() >= b.points.len();

    "=" (a: Circle, b: Circle) -> bool = a.area()?.near(b.area()?);
    "<>" (a: Circle, b: Circle) -> bool = (a.area()? - b.area()?).abs() > super::TOLERANCE;
    "<" (a: Circle, b: Circle) -> bool = a.area()?.below(b.area()?);
    "<=" (a: Circle, b: Circle) -> bool = a.area()?.at_most(b.area()?);
    ">" (a: Circle, b: Circle) -> bool = a.area()?.above(b.area()?);
    ">=" (a: Circle, b: Circle) -> bool = a.area()?.at_least(b.area()?);
};
