//! The functions that make shapes, and that read their parts.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_spatial::boxes::Box3d;
use alluvium_spatial::formats::input;
use alluvium_spatial::parts::{self, Axis};
use alluvium_spatial::{Dimensions, Vertex, construct, plane, stored, systems};

use super::values::{Box2d, Geography, Geometries, Geometry};
use super::{GEOMETRY, PLANAR, unsupported};
use crate::functions::ScalarFunction;
use crate::functions::framework::define::scalar;
use crate::geometry::signature::signatures;
use crate::{DataType, Datum};

pub(super) static FUNCTIONS: &[ScalarFunction] = signatures! {
    "st_point" | "st_makepoint" (x: f64, y: f64) -> Geometry = point(x, y, None, None, 0)?;
    "st_point" (x: f64, y: f64, srid: i32) -> Geometry = point(x, y, None, None, srid)?;
    "st_makepoint" | "st_pointz" (x: f64, y: f64, z: f64) -> Geometry = point(x, y, Some(z), None, 0)?;
    "st_pointz" (x: f64, y: f64, z: f64, srid: i32) -> Geometry = point(x, y, Some(z), None, srid)?;
    "st_makepointm" (x: f64, y: f64, m: f64) -> Geometry = point(x, y, None, Some(m), 0)?;
    "st_makepoint" (x: f64, y: f64, z: f64, m: f64) -> Geometry = point(x, y, Some(z), Some(m), 0)?;
    "st_makeline" (a: Geometry, b: Geometry) -> Geometry = construct::make_line_of_two(&a, &b)?.into();
    "st_makeline" (all: Geometries) -> Option<Geometry> = construct::make_line(&all.slices())?.map(Geometry::from);
    "st_makepolygon" (shell: Geometry) -> Geometry = construct::make_polygon(&shell, &[])?.into();
    "st_makepolygon" (shell: Geometry, holes: Geometries) -> Geometry = construct::make_polygon(&shell, &holes.slices())?.into();
    "st_makeenvelope" (left: f64, bottom: f64, right: f64, top: f64) -> Geometry =
        construct::make_envelope([left, bottom], [right, top], 0)?.into();
    "st_makeenvelope" (left: f64, bottom: f64, right: f64, top: f64, srid: i32) -> Geometry =
        construct::make_envelope([left, bottom], [right, top], srid)?.into();
    "st_collect" (all: Geometries) -> Option<Geometry> = construct::collect(&all.slices())?.map(Geometry::from);
    "st_multi" (a: Geometry) -> Geometry = construct::multi(&a)?.into();
    "st_force2d" (a: Geometry) -> Geometry = construct::force_2d(&a)?.into();
    "st_setsrid" (a: Geometry, srid: i32) -> Geometry = construct::set_srid(&a, srid)?.into();
    "st_setsrid" (a: Geography, srid: i32) -> Geography = Geography::of(&construct::set_srid(&a, srid)?)?;
    "st_transform" (a: Geometry, srid: i32) -> Geometry = systems::transform(&a, srid)?.into();
    "st_transform" (_a: Geometry, _to: String) -> Geometry = unsupported("ST_Transform with the definition of a system")?;

    "st_srid" (a: Geometry) -> i32 = stored::header(&a)?.srid;
    "st_srid" (a: Geography) -> i32 = stored::header(&a)?.srid;
    "st_x" (a: Geometry) -> Option<f64> = parts::coordinate(&a, Axis::X)?;
    "st_y" (a: Geometry) -> Option<f64> = parts::coordinate(&a, Axis::Y)?;
    "st_z" (a: Geometry) -> Option<f64> = parts::coordinate(&a, Axis::Z)?;
    "st_m" (a: Geometry) -> Option<f64> = parts::coordinate(&a, Axis::M)?;
    "st_xmin" (a: Box3d) -> f64 = a.low[0].min(a.high[0]);
    "st_ymin" (a: Box3d) -> f64 = a.low[1].min(a.high[1]);
    "st_zmin" (a: Box3d) -> f64 = a.low[2].min(a.high[2]);
    "st_xmax" (a: Box3d) -> f64 = a.low[0].max(a.high[0]);
    "st_ymax" (a: Box3d) -> f64 = a.low[1].max(a.high[1]);
    "st_zmax" (a: Box3d) -> f64 = a.low[2].max(a.high[2]);
    "geometrytype" (a: Geometry) -> String = parts::type_name(&a)?;
    "geometrytype" (a: Geography) -> String = parts::type_name(&a)?;
    "st_geometrytype" (a: Geometry) -> String = format!("ST_{}", stored::header(&a)?.kind.name());
    "st_ndims" (a: Geometry) -> i16 = stored::header(&a)?.dimensions.count() as i16;
    "st_npoints" (a: Geometry) -> i32 = parts::vertex_count(&a)?;
    "st_numgeometries" (a: Geometry) -> i32 = parts::member_count(&a)?;
    "st_geometryn" (a: Geometry, number: i32) -> Option<Geometry> = parts::member(&a, number)?.map(Geometry::from);
    "st_startpoint" (a: Geometry) -> Option<Geometry> = parts::start_point(&a)?.map(Geometry::from);
    "st_endpoint" (a: Geometry) -> Option<Geometry> = parts::end_point(&a)?.map(Geometry::from);
    "st_isempty" (a: Geometry) -> bool = parts::is_empty(&a)?;

    "st_envelope" (a: Geometry) -> Geometry = construct::envelope(&a)?.into();
    "st_expand" (a: Geometry, by: f64) -> Geometry = expand(&a, [by; 4])?;
    "st_expand" (a: Geometry, x: f64, y: f64) -> Geometry = expand(&a, [x, y, 0.0, 0.0])?;
    "st_expand" (a: Geometry, x: f64, y: f64, z: f64) -> Geometry = expand(&a, [x, y, z, 0.0])?;
    "st_expand" (a: Geometry, x: f64, y: f64, z: f64, m: f64) -> Geometry = expand(&a, [x, y, z, m])?;
    "st_expand" (a: Box2d, by: f64) -> Box2d = Box2d(a.0.expanded([by; 3]));
    "st_expand" (a: Box2d, x: f64, y: f64) -> Box2d = Box2d(a.0.expanded([x, y, 0.0]));
    "st_expand" (a: Box3d, by: f64) -> Box3d = a.expanded([by; 3]);
    "st_expand" (a: Box3d, x: f64, y: f64) -> Box3d = a.expanded([x, y, 0.0]);
    "st_expand" (a: Box3d, x: f64, y: f64, z: f64) -> Box3d = a.expanded([x, y, z]);
    "st_centroid" (a: Geometry) -> Geometry = plane::centroid(&a)?.into();
    "st_centroid" (a: String) -> Geometry = plane::centroid(&input(&a)?)?.into();
    "st_centroid" (_a: Geography) -> Geography = unsupported("ST_Centroid of a geography")?;
    "st_snaptogrid" (a: Geometry, size: f64) -> Geometry = snap(&a, [0.0; 2], [size; 2])?;
    "st_snaptogrid" (a: Geometry, width: f64, height: f64) -> Geometry = snap(&a, [0.0; 2], [width, height])?;
    "st_snaptogrid" (a: Geometry, x: f64, y: f64, width: f64, height: f64) -> Geometry = snap(&a, [x, y], [width, height])?;
};

/// The functions that take NULLs or send notices.
pub(super) static IRREGULAR: &[ScalarFunction] = &[
    scalar("st_collect", &[PLANAR, PLANAR], PLANAR, |_, args| collect_two(&args[0], &args[1])).nullable(),
    scalar("st_isvalid", &[PLANAR], DataType::BOOL, |context, args| {
        let reason = plane::invalidity(GEOMETRY.bytes(&args[0])?)?;
        if let Some(reason) = reason {
            context.notice(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, reason));
        }
        Ok(Datum::Bool(reason.is_none()))
    }),
];

fn point(x: f64, y: f64, z: Option<f64>, m: Option<f64>, srid: i32) -> Result<Geometry> {
    let vertex = Vertex { x, y, z: z.unwrap_or_default(), m: m.unwrap_or_default() };
    construct::point(vertex, Dimensions { z: z.is_some(), m: m.is_some() }, srid).map(Geometry::from)
}

fn expand(shape: &[u8], by: [f64; 4]) -> Result<Geometry> {
    let [x, y, z, m] = by;
    construct::expand(shape, Vertex { x, y, z, m }).map(Geometry::from)
}

fn snap(shape: &[u8], origin: [f64; 2], size: [f64; 2]) -> Result<Geometry> {
    let [origin, size] = [origin, size].map(|pair| Vertex::new(pair[0], pair[1]));
    construct::snap_to_grid(shape, origin, size).map(Geometry::from)
}

fn collect_two(a: &Datum, b: &Datum) -> Result<Datum> {
    match (a, b) {
        (Datum::Null, other) | (other, Datum::Null) => Ok(other.clone()),
        _ => {
            let both = construct::collect(&[GEOMETRY.bytes(a)?, GEOMETRY.bytes(b)?])?;
            Ok(both.map_or(Datum::Null, |shape| GEOMETRY.datum(shape)))
        }
    }
}
