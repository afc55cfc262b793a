//! What a spatial index and the planner need to know of shapes.

use alluvium_base::error::Result;
use alluvium_spatial::boxes::Box3d;
use alluvium_spatial::extent::Extent as Bounds;
use alluvium_spatial::spheroid::Spheroid;
use alluvium_spatial::stored;

use super::{GEODETIC, GEOGRAPHY, GEOMETRY, PLANAR};
use crate::functions::framework::define::{float8, scalar};
use crate::functions::{FunctionRef, ScalarFunction};
use crate::geometry::Extent;
use crate::geometry::signature::{Argument, Output};
use crate::{BaseType, DataType, Datum};

static AROUND_GEOMETRY: ScalarFunction = scalar("search_box", &[PLANAR, DataType::FLOAT8], Box3d::TYPE, |_, args| {
    Bounds::within_distance(GEOMETRY.bytes(&args[0])?, float8(&args[1])?).map(search_box)
});

static AROUND_GEOGRAPHY: ScalarFunction =
    scalar("search_box", &[GEODETIC, DataType::FLOAT8], Box3d::TYPE, |_, args| {
        Bounds::within_metres(GEOGRAPHY.bytes(&args[0])?, float8(&args[1])?).map(search_box)
    });

/// Returns the function of a shape and a distance whose `box3d` overlaps the extent of every shape within that distance. SQL cannot
/// call it. Returns `None` unless the type is `geometry` or `geography`.
pub fn box_around(of: DataType) -> Option<FunctionRef> {
    let functions = [&AROUND_GEOMETRY, &AROUND_GEOGRAPHY];
    functions.into_iter().find(|function| function.args[0].same_type(of)).map(FunctionRef::builtin)
}

/// Converts bounds to a `box3d`. A shape without bounds must be compared with all rows.
fn search_box(bounds: Option<Bounds>) -> Datum {
    let Bounds { low, high } = bounds.unwrap_or(Bounds { low: [f64::NEG_INFINITY; 3], high: [f64::INFINITY; 3] });
    Box3d { low, high, srid: 0 }.into_datum()
}

/// Returns the extent of a geometry, a geography or a `box3d`. That of a geography lies around its part of the unit sphere.
pub(crate) fn extent(value: &Datum, base: BaseType) -> Result<Option<Extent>> {
    let (bounds, axes) = match base {
        BaseType::Geometry => (Bounds::of_geometry(GEOMETRY.bytes(value)?)?, 2),
        BaseType::Geography => (Bounds::of_geography(GEOGRAPHY.bytes(value)?)?, 3),
        _ => {
            let Box3d { low, high, .. } = Box3d::from_datum(value)?;
            return Ok(Extent::new(low.into_iter().zip(high), 0.0));
        }
    };
    Ok(bounds.and_then(|own| Extent::new(own.low.into_iter().zip(own.high).take(axes), own.tolerance())))
}

/// Returns the radius in metres of the sphere on which `<->` measures a geography, and `None` for any other value.
pub fn sphere_radius(value: &Datum) -> Result<Option<f64>> {
    match value {
        Datum::Extension(shape) if shape.of.info.base == BaseType::Geography => {
            Ok(Some(Spheroid::of_system(stored::header(&shape.bytes)?.srid)?.sphere().semi_major_axis))
        }
        _ => Ok(None),
    }
}
