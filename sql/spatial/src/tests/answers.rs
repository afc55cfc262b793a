//! Answers of PostGIS 3.6.3. Each line of `answers.txt` has an operation, its arguments and the answer, with `|` between them.

use alluvium_base::error::Result;

use crate::boxes::{self, Box3d, Operator};
use crate::formats::wkb::{ByteOrder, Flavor};
use crate::formats::{self, geohash, geojson, wkb, wkt};
use crate::geography::{self, Surface};
use crate::parts::{self, Dumped};
use crate::plane::{self, Predicate};
use crate::{Vertex, construct, modifier, systems};

#[test]
fn answers_are_those_of_postgis() {
    for line in include_str!("answers.txt").lines().filter(|line| !line.is_empty()) {
        let fields: Vec<&str> = line.split('|').map(str::trim).collect();
        let (expected, call) = fields.split_last().unwrap();
        let answer = answer(call[0], &call[1..]).unwrap_or_else(|error| {
            assert!(["22P02", "22023"].contains(&error.code()), "{line}: {error:?}");
            format!("error: {}", error.message())
        });
        let is_inexact = ["measures", "metres", "azimuth", "distance", "centroid", "transform"];
        let is_inexact = is_inexact.iter().any(|ending| call[0].ends_with(ending));
        assert!(answer == *expected || (is_inexact && are_close(&answer, expected)), "{line}\ngave {answer}");
    }
}

/// Returns whether two texts differ only in the last digits of their numbers.
fn are_close(a: &str, b: &str) -> bool {
    let [a, b] = [a, b].map(|text| text.split([' ', '(', ')', ',']).collect::<Vec<_>>());
    let is_close = |a: &str, b: &str| match (a.parse::<f64>(), b.parse::<f64>()) {
        (Ok(a), Ok(b)) => (a - b).abs() <= 1e-9 * b.abs(),
        _ => a == b,
    };
    a.len() == b.len() && a.iter().zip(&b).all(|(a, b)| is_close(a, b))
}

pub(super) fn answer(operation: &str, arguments: &[&str]) -> Result<String> {
    let a = || formats::input(arguments[0]);
    let b = || formats::input(arguments[1]);
    let on_earth = |index: usize| Ok(geography::from_geometry(&formats::input(arguments[index])?)?.shape);
    let number = |index: usize| arguments[index].parse::<f64>().unwrap();
    Ok(match operation {
        "input" => hex(a()?),
        "geography" => hex(on_earth(0)?),
        "text" => wkt::print(&a()?, Flavor::Iso, number(1) as i32)?,
        "ewkt" => wkt::print(&a()?, Flavor::Extended, 15)?,
        "wkb" => wkb::print(&a()?, Flavor::Iso, ByteOrder::Big)?.iter().map(|byte| format!("{byte:02x}")).collect(),
        "from_wkb" => hex(wkb::parse(crate::stored::ewkb(&a()?))?),
        "geojson" => geojson::print(&a()?, number(1) as i32, number(2) as i32)?,
        "from_geojson" => hex(geojson::parse(arguments[0])?),
        "geohash" => or_null(geohash::print(&a()?, number(1) as i32)?),
        "modifier" => {
            let code = modifier::parse_geometry(&arguments[1].split(',').collect::<Vec<_>>())?;
            format!("{code}{}{}", modifier::print(code), hex(modifier::enforce(&a()?, code)?.unwrap_or(a()?)))
        }
        "box" => or_null(Box3d::of(&a()?)?.map(|bounds| bounds.print_2d() + &bounds.print_3d())),
        "operators" => {
            OPERATORS.iter().map(|own| boxes::test(*own, &a()?, &b()?).map(letter)).collect::<Result<_>>()?
        }
        "info" => {
            let counts = [parts::vertex_count(&a()?)?, parts::member_count(&a()?)?];
            format!("{} {} {} {}", parts::type_name(&a()?)?, counts[0], counts[1], letter(parts::is_empty(&a()?)?))
        }
        "member" => or_null(parts::member(&a()?, number(1) as i32)?.map(hex)),
        "start" => or_null(parts::start_point(&a()?)?.map(hex)),
        "dump" => rows(parts::dump(&a()?)?),
        "dump_points" => rows(parts::dump_points(&a()?)?),
        "multi" => hex(construct::multi(&a()?)?),
        "force_2d" => hex(construct::force_2d(&a()?)?),
        "envelope" => hex(construct::envelope(&a()?)?),
        "expand" => hex(construct::expand(&a()?, Vertex { x: number(1), y: number(1), z: number(1), m: number(1) })?),
        "snap" => hex(construct::snap_to_grid(&a()?, Vertex::default(), Vertex::new(number(1), number(1)))?),
        "make_line" => or_null(construct::make_line(&[&a()?, &b()?])?.map(hex)),
        "collect" => or_null(construct::collect(&[&a()?, &b()?])?.map(hex)),
        "centroid" => wkt::print(&plane::centroid(&a()?)?, Flavor::Iso, 15)?,
        "valid" => plane::invalidity(&a()?)?.is_none().to_string(),
        "measures" => format!("{} {} {}", plane::length(&a()?)?, plane::perimeter(&a()?)?, plane::area(&a()?)?),
        "distance" => or_null(plane::distance(&a()?, &b()?)?),
        "azimuth" => or_null(plane::azimuth(&a()?, &b()?)?),
        "relate" => plane::relate(&a()?, &b()?)?,
        "predicates" => {
            PREDICATES.iter().map(|own| plane::test(*own, &a()?, &b()?).map(letter)).collect::<Result<_>>()?
        }
        "metres" => or_null(geography::distance(&on_earth(0)?, &on_earth(1)?, Surface::Spheroid)?),
        "ordering_metres" => or_null(geography::ordering_distance(&on_earth(0)?, &on_earth(1)?)?),
        "within_metres" => {
            geography::is_within_distance(&on_earth(0)?, &on_earth(1)?, number(2), Surface::Spheroid)?.to_string()
        }
        "geography_intersects" => geography::intersects(&on_earth(0)?, &on_earth(1)?)?.to_string(),
        "geography_covers" => geography::covers(&on_earth(0)?, &on_earth(1)?)?.to_string(),
        "geography_overlaps" => geography::boxes_overlap(&on_earth(0)?, &on_earth(1)?)?.to_string(),
        "geography_azimuth" => or_null(geography::azimuth(&on_earth(0)?, &on_earth(1)?)?),
        "geography_measures" => {
            let measures = [geography::length, geography::perimeter, geography::area];
            let numbers = measures.iter().map(|measure| Ok(measure(&on_earth(0)?, Surface::Spheroid)?.to_string()));
            numbers.collect::<Result<Vec<_>>>()?.join(" ")
        }
        "transform" => wkt::print(&systems::transform(&a()?, number(1) as i32)?, Flavor::Extended, 15)?,
        _ => panic!("unknown operation {operation}"),
    })
}

const OPERATORS: [Operator; 12] = {
    use Operator::*;
    [Overlaps, Contains, ContainedBy, Same, Left, OverLeft, Right, OverRight, Below, OverBelow, Above, OverAbove]
};

const PREDICATES: [Predicate; 11] = {
    use Predicate::*;
    [Intersects, Disjoint, Contains, ContainsProperly, Within, Covers, CoveredBy, Touches, Crosses, Overlaps, Equals]
};

fn hex(shape: Vec<u8>) -> String {
    let mut text = String::new();
    formats::output(&shape, &mut text).unwrap();
    text
}

fn or_null(value: Option<impl ToString>) -> String {
    value.map_or("NULL".to_owned(), |value| value.to_string())
}

fn letter(value: bool) -> char {
    if value { 't' } else { 'f' }
}

fn rows(rows: Vec<Dumped>) -> String {
    let path = |row: &Dumped| row.path.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    rows.into_iter().map(|row| format!("{{{}}}{}", path(&row), hex(row.shape))).collect()
}
