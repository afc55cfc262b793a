//! The stored form, the order of shapes, and the values that are not shapes.

use super::shape;
use crate::boxes::Box3d;
use crate::formats::wkb::Flavor;
use crate::formats::{geojson, wkt};
use crate::spheroid::Spheroid;
use crate::{modifier, stored, systems};

#[test]
fn the_stored_form_does_not_change() {
    let hex = |text: &str| shape(text).iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    assert_eq!(hex("SRID=4326;POINT(1 2)"), "0101000020e6100000000000000000f03f0000000000000040");
    assert_eq!(hex("LINESTRING EMPTY"), "010200000000000000");
    assert_eq!(
        hex("MULTIPOINT(0.1 2)"),
        "02cccccc3d00000040cdcccc3d0000004001040000000100000001010000009a9999999999b93f0000000000000040"
    );
    assert_eq!(stored::sort_prefix(&shape("POINT(2 -2)")), 0xa555_5555_5555_5555);
}

#[test]
fn the_order_agrees_with_equality() {
    let ascending =
        ["POINT EMPTY", "POINT(-1 -1)", "POINT(1 1)", "SRID=1;POINT(1 1)", "LINESTRING(0 0,2 2)", "POINT(9 9)"];
    for (first, a) in ascending.map(shape).iter().enumerate() {
        for (second, b) in ascending.map(shape).iter().enumerate() {
            assert_eq!(stored::compare(a, b), first.cmp(&second));
        }
    }
}

#[test]
fn boxes_and_spheroids_have_the_text_of_postgis() {
    assert_eq!(Box3d::parse_2d("box(3.123456789123456789 4, 1 2)").unwrap().print_2d(), "BOX(1 2,3.123456789123457 4)");
    assert_eq!(Box3d::parse_3d("BOX3D(3 4,1 2)").unwrap().print_3d(), "BOX3D(1 2 0,3 4 0)");
    assert!(Box3d::parse_2d("box(1 2)").is_err());
    let wall = Box3d::parse_3d("BOX3D(1 2 3,4 2 6)").unwrap().to_shape_3d().unwrap();
    assert_eq!(wkt::print(&wall, Flavor::Extended, 15).unwrap(), "POLYGON((1 2 3,4 2 3,4 2 6,1 2 6,1 2 3))");

    let text = Spheroid::normalize(r#"SPHEROID["WGS 84",6378137,298.257223563]"#).unwrap();
    assert_eq!(text, r#"SPHEROID("WGS 84",6378137,298.257223563)"#);
    assert_eq!(Spheroid::parse(&text).unwrap(), Spheroid::WGS_84);
    assert!(Spheroid::parse(r#"SPHEROID["WGS 84"]"#).is_err());
}

#[test]
fn a_geography_has_longitudes_and_latitudes() {
    assert_eq!(modifier::parse_geography(&["point"]).unwrap(), 1_107_460);
    assert_eq!(modifier::print(modifier::parse_geography(&["PointZ", "4269"]).unwrap()), "(PointZ,4269)");
    assert_eq!(modifier::parse_geography(&["point", "3857"]).unwrap_err().code(), "22023");
}

#[test]
fn geojson_names_the_authority_of_a_system() {
    let point = shape("SRID=900913;POINT(1 2)");
    let text = geojson::print(&point, 9, geojson::SHORT_SYSTEM).unwrap();
    assert!(text.contains(r#""spatialreferencing.org:900913""#), "{text}");
    assert_eq!(geojson::parse(&text).unwrap(), point);
    assert_eq!(geojson::parse(&text.replace("spatialreferencing.org", "EPSG")).unwrap(), shape("POINT(1 2)"));
}

#[test]
fn all_systems_can_be_read() {
    let all = systems::all().unwrap();
    assert!(all.len() > 6000 && all.is_sorted_by_key(|system| system.srid));
    assert_eq!(systems::find(4326).unwrap().unwrap().proj4text, "+proj=longlat +datum=WGS84 +no_defs");
    assert_eq!(systems::find(all[all.len() - 1].srid).unwrap().as_ref(), all.last());
    assert_eq!(systems::find(1).unwrap(), None);
    for system in all.iter().filter(|system| system.proj4text.starts_with("+proj=longlat")) {
        assert!(Spheroid::of_system(system.srid).unwrap().semi_major_axis > 6e6, "{system:?}");
    }
}
