//! The measures of shapes, and the predicates of two shapes.

use alluvium_spatial::formats::input;
use alluvium_spatial::geography::{self, Surface};
use alluvium_spatial::plane::{self, Predicate};
use alluvium_spatial::spheroid::Spheroid;

use super::values::{Geography, Geometry};
use crate::functions::ScalarFunction;
use crate::geometry::signature::signatures;

/// The signatures with texts in place of shapes make untyped literals geometries.
pub(super) static FUNCTIONS: &[ScalarFunction] = signatures! {
    "st_distance" (a: Geometry, b: Geometry) -> Option<f64> = plane::distance(&a, &b)?;
    "st_distance" (a: String, b: String) -> Option<f64> = plane::distance(&input(&a)?, &input(&b)?)?;
    "st_distance" (a: Geography, b: Geography) -> Option<f64> = geography::distance(&a, &b, Surface::Spheroid)?;
    "st_distance" (a: Geography, b: Geography, exact: bool) -> Option<f64> = geography::distance(&a, &b, surface(exact))?;
    "st_distancesphere" (a: Geometry, b: Geometry) -> Option<f64> =
        geography::distance(&Geography::of(&a)?, &Geography::of(&b)?, Surface::Sphere)?;
    "st_distancespheroid" (a: Geometry, b: Geometry) -> Option<f64> = geography::distance(&a, &b, Surface::Given(Spheroid::WGS_84))?;
    "st_distancespheroid" (a: Geometry, b: Geometry, on: Spheroid) -> Option<f64> = geography::distance(&a, &b, Surface::Given(on))?;
    "st_dwithin" (a: Geometry, b: Geometry, limit: f64) -> bool = plane::is_within_distance(&a, &b, limit)?;
    "st_dwithin" (a: String, b: String, limit: f64) -> bool = plane::is_within_distance(&input(&a)?, &input(&b)?, limit)?;
    "st_dwithin" (a: Geography, b: Geography, limit: f64) -> bool = geography::is_within_distance(&a, &b, limit, Surface::Spheroid)?;
    "st_dwithin" (a: Geography, b: Geography, limit: f64, exact: bool) -> bool =
        geography::is_within_distance(&a, &b, limit, surface(exact))?;

    "st_length" (a: Geometry) -> f64 = plane::length(&a)?;
    "st_length" (a: String) -> f64 = plane::length(&input(&a)?)?;
    "st_length" (a: Geography) -> f64 = geography::length(&a, Surface::Spheroid)?;
    "st_length" (a: Geography, exact: bool) -> f64 = geography::length(&a, surface(exact))?;
    "st_lengthspheroid" (a: Geometry, on: Spheroid) -> f64 = geography::length(&a, Surface::Given(on))?;
    "st_perimeter" (a: Geometry) -> f64 = plane::perimeter(&a)?;
    "st_perimeter" (a: Geography) -> f64 = geography::perimeter(&a, Surface::Spheroid)?;
    "st_perimeter" (a: Geography, exact: bool) -> f64 = geography::perimeter(&a, surface(exact))?;
    "st_area" (a: Geometry) -> f64 = plane::area(&a)?;
    "st_area" (a: String) -> f64 = plane::area(&input(&a)?)?;
    "st_area" (a: Geography) -> f64 = geography::area(&a, Surface::Spheroid)?;
    "st_area" (a: Geography, exact: bool) -> f64 = geography::area(&a, surface(exact))?;
    "st_azimuth" (a: Geometry, b: Geometry) -> Option<f64> = plane::azimuth(&a, &b)?;
    "st_azimuth" (a: Geography, b: Geography) -> Option<f64> = geography::azimuth(&a, &b)?;

    "st_intersects" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::Intersects, &a, &b)?;
    "st_intersects" (a: String, b: String) -> bool = plane::test(Predicate::Intersects, &input(&a)?, &input(&b)?)?;
    "st_intersects" (a: Geography, b: Geography) -> bool = geography::intersects(&a, &b)?;
    "st_covers" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::Covers, &a, &b)?;
    "st_covers" (a: String, b: String) -> bool = plane::test(Predicate::Covers, &input(&a)?, &input(&b)?)?;
    "st_covers" (a: Geography, b: Geography) -> bool = geography::covers(&a, &b)?;
    "st_coveredby" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::CoveredBy, &a, &b)?;
    "st_coveredby" (a: String, b: String) -> bool = plane::test(Predicate::CoveredBy, &input(&a)?, &input(&b)?)?;
    "st_coveredby" (a: Geography, b: Geography) -> bool = geography::covers(&b, &a)?;
    "st_disjoint" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::Disjoint, &a, &b)?;
    "st_contains" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::Contains, &a, &b)?;
    "st_containsproperly" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::ContainsProperly, &a, &b)?;
    "st_within" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::Within, &a, &b)?;
    "st_touches" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::Touches, &a, &b)?;
    "st_crosses" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::Crosses, &a, &b)?;
    "st_overlaps" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::Overlaps, &a, &b)?;
    "st_equals" (a: Geometry, b: Geometry) -> bool = plane::test(Predicate::Equals, &a, &b)?;
    "st_relate" (a: Geometry, b: Geometry) -> String = plane::relate(&a, &b)?;
    "st_relate" (a: Geometry, b: Geometry, pattern: String) -> bool = plane::relate_matches(&a, &b, &pattern)?;
};

/// Returns the surface that the argument `use_spheroid` selects.
fn surface(uses_spheroid: bool) -> Surface {
    if uses_spheroid { Surface::Spheroid } else { Surface::Sphere }
}
