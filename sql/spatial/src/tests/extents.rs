//! An index must find every row that satisfies a condition. These tests check the promises of [`crate::extent`].

use super::shape;
use crate::boxes::{self, Operator};
use crate::extent::{Extent, metres_at_least};
use crate::geography::{self, Surface};
use crate::plane;

const PLACES: [&str; 12] = [
    "POINT(0 90)",
    "POINT(33 -90)",
    "POINT(180 0)",
    "POINT(-179.9999 0.0001)",
    "POINT(0 0)",
    "POINT(0 0.001)",
    "POINT(0 67)",
    "LINESTRING(-60 50,60 50)",
    "LINESTRING(170 -10,-170 10)",
    "POLYGON((0 80,120 80,-120 80,0 80))",
    "POLYGON((0 -80,120 -80,-120 -80,0 -80))",
    "POLYGON((-20 -20,20 -20,20 20,-20 20,-20 -20))",
];

#[test]
fn extents_bound_the_distances() {
    for first in PLACES {
        for second in PLACES {
            let [a, b] = [first, second].map(shape);
            let [own, other] = [&a, &b].map(|shape| Extent::of_geography(shape).unwrap().unwrap());
            let ordering = geography::ordering_distance(&a, &b).unwrap().unwrap();
            assert!(metres_at_least(4326, own.gap(&other)).unwrap() <= ordering, "{first} {second}");
            assert!(ordering > 0.0 || geography::boxes_overlap(&a, &b).unwrap(), "{first} {second}");
            for surface in [Surface::Sphere, Surface::Spheroid] {
                let metres = geography::distance(&a, &b, surface).unwrap().unwrap();
                assert_eq!(Extent::within_metres(&a, metres).unwrap().unwrap().gap(&other), 0.0, "{first} {second}");
                assert!(geography::is_within_distance(&a, &b, metres + 1e-6, surface).unwrap(), "{first} {second}");
                assert!(!geography::is_within_distance(&a, &b, metres - 1e-6, surface).unwrap(), "{first} {second}");
            }

            let [own, other] = [&a, &b].map(|shape| Extent::of_geometry(shape).unwrap().unwrap());
            let distance = plane::distance(&a, &b).unwrap().unwrap();
            assert!(own.gap(&other) <= distance, "{first} {second}");
            assert_eq!(Extent::within_distance(&a, distance).unwrap().unwrap().gap(&other), 0.0, "{first} {second}");
        }
    }
}

#[test]
fn the_tolerance_covers_single_precision() {
    let points: Vec<_> = (-30..30).map(|step| shape(&format!("POINT({} 0)", 1.0 + f64::from(step) * 1.7e-8))).collect();
    for a in &points {
        for b in points.iter().filter(|b| boxes::test(Operator::Overlaps, a, b).unwrap()) {
            let [own, other] = [a, b].map(|shape| Extent::of_geometry(shape).unwrap().unwrap());
            assert!(own.gap(&other) <= own.tolerance());
        }
    }
}

#[test]
fn some_shapes_have_no_extent() {
    for text in ["POINT EMPTY", "MULTIPOINT(EMPTY)", "POINT(NaN 1)", "LINESTRING(0 0,1 NaN,2 2)", "POINT(1e999 0)"] {
        assert_eq!(Extent::of_geometry(&shape(text)).unwrap(), None, "{text}");
        assert_eq!(Extent::of_geography(&shape(text)).unwrap(), None, "{text}");
    }
}
