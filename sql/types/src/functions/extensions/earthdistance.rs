//! The extension `earthdistance`: distances on a spherical Earth. Its domain `earth` and the functions over it are stored objects,
//! which `sql/ddl/src/databases/earthdistance.sql` creates.

use std::f64::consts::{PI, TAU};

use super::{AvailableExtension, Oids, Script};
use crate::functions::ScalarFunction;
use crate::geometry::Point;
use crate::geometry::signature::signatures;

/// The radius that `<@>` assumes, in statute miles.
const RADIUS_MILES: f64 = 3_958.747_716;

static OPERATORS: &[ScalarFunction] = signatures! {
    "<@>" (a: Point, b: Point) -> f64 = miles_between(a, b);
};

/// The extension `earthdistance`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    requires: &[&super::cube::EXTENSION],
    functions: &[OPERATORS],
    oids: Oids { operators: "<@> 15560/15561:geo_distance(point,point)", ..Oids::NONE },
    script: Some(Script::Earth),
    ..AvailableExtension::new("earthdistance", "1.2", "calculate great-circle distances on the surface of the Earth")
};

/// The haversine formula, for points of longitude and latitude in degrees.
fn miles_between(a: Point, b: Point) -> f64 {
    let radians = |degrees: f64| degrees / 360.0 * TAU;
    let across = (radians(a.x) - radians(b.x)).abs();
    let along = (radians(a.y) - radians(b.y)).abs();
    let across = if across > PI { TAU - across } else { across };
    let [across, along] = [across, along].map(|angle| (angle / 2.0).sin());
    let half_chord = (along * along + radians(a.y).cos() * radians(b.y).cos() * across * across).sqrt();
    2.0 * RADIUS_MILES * half_chord.clamp(0.0, 1.0).asin()
}
