//! Input that is damaged, degenerate or too large gives an error, and neither a panic nor unbounded work.

use alluvium_base::error::Result;

use super::answers::answer;
use super::shape;
use crate::formats::{self, geojson, wkb};
use crate::plane::{self, Predicate};
use crate::{construct, stored, systems};

fn code<T>(result: Result<T>) -> String {
    result.err().map(|error| error.code().to_owned()).unwrap_or_default()
}

#[test]
fn nesting_is_limited() {
    let nested = |levels: usize| format!("{}POINT(1 2){}", "GEOMETRYCOLLECTION(".repeat(levels), ")".repeat(levels));
    assert_eq!(code(construct::collect(&[&shape(&nested(199))])), "54000");
    assert_eq!(code(formats::input(&nested(100_000))), "54000");
    assert_eq!(code(formats::input(&"010700000001000000".repeat(100_000))), "54000");
    assert_eq!(code(geojson::parse(&"[".repeat(100_000))), "22P02");
}

#[test]
fn counts_are_checked_before_allocating() {
    for kind in 2..=7 {
        assert_eq!(code(wkb::parse(&[1, kind, 0, 0, 0, 255, 255, 255, 255])), "22P02");
    }
}

#[test]
fn damaged_input_is_refused() {
    let text = "SRID=4326;GEOMETRYCOLLECTION Z (MULTIPOINT(1 2 3),POLYGON((0 0 0,1 0 0,1 1e1 0,0 0 0)))";
    for end in 0..text.len() {
        assert_eq!(code(formats::input(&text[..end])), "22P02");
        assert_eq!(code(formats::input(&format!("{}é{}", &text[..end], &text[end..]))), "22P02");
    }
    let whole = shape(text);
    let bytes = stored::ewkb(&whole);
    for index in 0..bytes.len() {
        assert_eq!(code(wkb::parse(&bytes[..index])), "22P02");
        assert_eq!(code(plane::area(&whole[..index])), "XX001");
        for byte in [0, 1, 7, 9, 0x7f, 0xff] {
            let mut changed = bytes.to_vec();
            changed[index] = byte;
            assert!(["", "22P02", "0A000"].contains(&code(wkb::parse(&changed)).as_str()));
        }
    }
}

#[test]
fn degenerate_shapes_give_an_answer_or_an_error() {
    let shapes = [
        "POINT(NaN 1)",
        "POINT(1e308 -1e308)",
        "LINESTRING(0 0,1e999 1)",
        "LINESTRING(1 1,1 1)",
        "LINESTRING(0 0,180 0)",
        "LINESTRING(0 1e-320,1e-170 0)",
        "POLYGON((0 0,0 0,0 0,0 0))",
        "POLYGON((0 0,2 2,2 0,0 2,0 0),(5 5,6 5,6 6,5 5))",
        "POLYGON((-1e99 0,1e99 0,0 1e99,-1e99 0))",
        "MULTIPOLYGON(EMPTY,((0 0,2 0,2 2,0 0)),((0 0,2 0,2 2,0 0)))",
        r#"{"type":"Polygon","coordinates":[[[1,1]]]}"#,
        r#"{"type":"LineString","coordinates":[[1,1]]}"#,
    ];
    let operations = "relate predicates distance metres geography_covers geography_overlaps geography_measures valid \
        centroid measures envelope ewkt";
    for operation in operations.split(' ') {
        for a in shapes {
            for b in shapes {
                assert!(["", "22023"].contains(&code(answer(operation, &[a, b])).as_str()), "{operation} {a} {b}");
            }
        }
    }
}

#[test]
fn coordinates_that_could_overflow_are_refused() {
    let square = "POLYGON((0 0,2 0,2 2,0 2,0 0))";
    for operation in ["relate", "predicates", "distance", "valid", "centroid"] {
        let outcome = |x: &str| answer(operation, &[&format!("POLYGON((1 1,{x} 1,1 3,1 1))"), square]);
        for x in ["1e100", "-1e100"] {
            assert_eq!(code(outcome(x)), "", "{operation} {x}");
        }
        for x in ["1.0000000000000002e100", "-1.0000000000000002e100", "1e308"] {
            let error = outcome(x).expect_err(operation);
            assert_eq!((error.code(), error.message()), ("22023", "Geometry contains coordinates that are too large"));
        }
    }
}

#[test]
fn the_sign_of_a_computed_nan_is_not_stored() {
    let point = |x| crate::construct::point(crate::Vertex::new(x, 1.0), crate::Dimensions::default(), 0).unwrap();
    assert_eq!(point(f64::NAN), point(-f64::NAN));
    assert_eq!(answer("geography", &["POINT(1e999 1)"]).unwrap(), answer("geography", &["POINT(NaN 1)"]).unwrap());
}

#[test]
fn too_many_crossings_are_refused() {
    let zigzag = |vertex: fn(i32) -> String| {
        shape(&format!("LINESTRING({})", (0..1100).map(vertex).collect::<Vec<_>>().join(",")))
    };
    let upright = zigzag(|index| format!("{index} {}", index % 2 * 1100));
    let level = zigzag(|index| format!("{} {index}", index % 2 * 1100));
    assert_eq!(code(plane::relate(&upright, &level)), "54000");
    assert!(plane::test(Predicate::Intersects, &upright, &level).unwrap());
}

#[test]
fn unsupported_features_are_named() {
    let point = shape("SRID=4326;POINT(15 50)");
    let polygons = shape("SRID=4326;GEOMETRYCOLLECTION(POLYGON((0 0,1 0,1 1,0 0)),POLYGON((0 0,1 1,0 1,0 0)))");
    for (error, feature) in [
        (formats::input("CIRCULARSTRING(0 0,1 1,2 0)").unwrap_err(), "CircularString"),
        (formats::input("011100000000000000").unwrap_err(), "Triangle"),
        (systems::transform(&shape("SRID=4326;POINT(-157.8 21.3)"), 4269).unwrap_err(), "Hawaii"),
        (systems::transform(&point, 5514).unwrap_err(), "SRID 5514"),
        (systems::transform(&point, 900_913).unwrap_err(), "SRID 900913"),
        (
            systems::transform(&shape("SRID=2774;POINT(992386 481454)"), 3501).unwrap_err(),
            "from SRID 2774 to SRID 3501",
        ),
        (systems::transform(&shape("SRID=28992;POINT(155000 463000)"), 3785).unwrap_err(), "to SRID 3785"),
        (systems::transform(&shape("SRID=7843;POINT(145 -37 0)"), 4283).unwrap_err(), "from SRID 7843"),
        (plane::relate(&polygons, &point).unwrap_err(), "several polygons"),
    ] {
        assert!(error.code() == "0A000" && error.message().contains(feature), "{error:?}");
    }
}
