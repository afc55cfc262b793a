//! The topological predicates. The boxes are tested first. Intersection and points in polygons need no matrix.

use alluvium_base::error::Result;

use super::edges::{Outline, Place, check_range, place_in_polygons};
use super::relate::Matrix;
use crate::boxes::{self, Operator};
use crate::errors::{invalid, same_srid};
use crate::shape::Shape;
use crate::{Kind, Vertex, parts, stored};

/// A predicate on two geometries. All but `Disjoint` imply `&&`, except that two empty shapes are `Equals`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Predicate {
    Intersects,
    Disjoint,
    Contains,
    ContainsProperly,
    Within,
    Covers,
    CoveredBy,
    Touches,
    Crosses,
    Overlaps,
    Equals,
}

/// Tests a predicate. Only `Intersects` and `Disjoint` accept every collection: see [`relate`].
pub fn test(predicate: Predicate, a: &[u8], b: &[u8]) -> Result<bool> {
    use Predicate::*;
    let headers = [stored::header(a)?, stored::header(b)?];
    if headers[0].srid != headers[1].srid {
        // An index returns every empty shape, where that of PostGIS returns none. Their SRIDs must not make the search fail.
        if !matches!(predicate, Disjoint | Equals) && (parts::is_empty(a)? || parts::is_empty(b)?) {
            return Ok(false);
        }
        same_srid(&format!("ST_{predicate:?}"), headers[0], headers[1])?;
    }
    let operator = match predicate {
        Disjoint => return Ok(!test(Intersects, a, b)?),
        Within => return test(Contains, b, a),
        CoveredBy => return test(Covers, b, a),
        Contains | ContainsProperly | Covers => Operator::Contains,
        Equals => Operator::Same,
        Intersects | Touches | Crosses | Overlaps => Operator::Overlaps,
    };
    if !boxes::test(operator, a, b)? {
        return Ok(false);
    }
    if predicate == Equals && (a == b || parts::is_empty(a)?) {
        return Ok(true);
    }
    let is_areal = headers.map(|header| matches!(header.kind, Kind::Polygon | Kind::MultiPolygon));
    match (predicate, stored::point(a), stored::point(b)) {
        (Intersects, Some(point), _) if is_areal[1] => return Ok(place(point, b)? != Place::Outside),
        (Intersects | Covers, _, Some(point)) if is_areal[0] => return Ok(place(point, a)? != Place::Outside),
        (Contains | ContainsProperly, _, Some(point)) if is_areal[0] => return Ok(place(point, a)? == Place::Inside),
        _ => {}
    }
    let a = Shape::load(a)?.part;
    let b = Shape::load(b)?.part;
    if predicate == Intersects {
        return Outline::new(&a)?.intersects(&Outline::new(&b)?);
    }
    let matrix = Matrix::of(&a, &b)?;
    let [own, other] = matrix.dimensions();
    let patterns: &[&str] = match predicate {
        Contains => &["T*****FF*"],
        ContainsProperly => &["T**FF*FF*"],
        Covers => &["T*****FF*", "*T****FF*", "***T**FF*", "****T*FF*"],
        Touches => &["FT*******", "F**T*****", "F***T****"],
        Equals => &["T*F**FFF*"],
        Crosses if own < other => &["T*T******"],
        Crosses if own > other => &["T*****T**"],
        Crosses if own == Some(1) => &["0********"],
        Overlaps if own == other && own == Some(1) => &["1*T***T**"],
        Overlaps if own == other => &["T*T***T**"],
        _ => &[],
    };
    Ok(patterns.iter().any(|pattern| matrix.matches(pattern)))
}

fn place(point: Vertex, polygons: &[u8]) -> Result<Place> {
    let part = Shape::load(polygons)?.part;
    check_range(&part)?;
    place_in_polygons(point.xy(), &part.leaves())
}

/// Returns the intersection matrix (DE-9IM) of two geometries, as nine characters (Relate).
///
/// # Errors
/// 0A000 for a collection that has several polygons or members of several dimensions, and 54000 for shapes that would take too long.
pub fn relate(a: &[u8], b: &[u8]) -> Result<String> {
    Ok(matrix(a, b)?.to_string())
}

/// Returns whether the intersection matrix matches a pattern (Relate with three arguments).
pub fn relate_matches(a: &[u8], b: &[u8], pattern: &str) -> Result<bool> {
    if pattern.len() != 9 {
        return Err(invalid(format!("Should be length 9, is [{pattern}] instead")));
    }
    if let Some(symbol) = pattern.chars().find(|symbol| !"*TtFf012".contains(*symbol)) {
        return Err(invalid(format!("Unknown dimension symbol: {symbol}")));
    }
    Ok(matrix(a, b)?.matches(pattern))
}

fn matrix(a: &[u8], b: &[u8]) -> Result<Matrix> {
    same_srid("ST_Relate", stored::header(a)?, stored::header(b)?)?;
    Matrix::of(&Shape::load(a)?.part, &Shape::load(b)?.part)
}
