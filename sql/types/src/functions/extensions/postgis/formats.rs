//! The functions that read and write shapes as WKT, WKB, GeoJSON and geohashes.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_spatial::construct::set_srid;
use alluvium_spatial::formats::geojson::{SHORT_SYSTEM, SHORT_SYSTEM_UNLESS_4326};
use alluvium_spatial::formats::wkb::Flavor::{self, Extended, Iso};
use alluvium_spatial::formats::wkb::{self, ByteOrder};
use alluvium_spatial::formats::{geohash, geojson, input, wkt};
use alluvium_spatial::{stored, systems};

use super::types::to_geography;
use super::values::{Bytea, Geography, Geometry, Json, Jsonb};
use super::{GEODETIC, GEOGRAPHY, GEOMETRY};
use crate::functions::documents::json_build::write_json;
use crate::functions::framework::define::{boolean, bytea, int4, scalar, string, unexpected};
use crate::functions::{ScalarFunction, ValueContext};
use crate::geometry::signature::signatures;
use crate::{BaseType, DataType as T, Datum, json};

/// The default number of decimals in WKT.
const TEXT_DECIMALS: i32 = 15;
/// The default number of decimals in GeoJSON.
const JSON_DECIMALS: i32 = 9;

/// The signatures with a text in place of a shape make an untyped literal a geometry.
pub(super) static FUNCTIONS: &[ScalarFunction] = signatures! {
    "st_geomfromtext" | "st_geometryfromtext" (text: String) -> Geometry = wkt::parse(&text)?.into();
    // These also take hexadecimal EWKB, which GeoAlchemy2 passes to them.
    "st_geomfromewkt" | "geomfromewkt" (text: String) -> Geometry = input(&text)?.into();
    "st_geomfromtext" | "st_geometryfromtext" (text: String, srid: i32) -> Geometry = set_srid(&wkt::parse(&text)?, srid)?.into();
    "st_geomfromwkb" | "st_geomfromewkb" | "geomfromewkb" (bytes: Bytea) -> Geometry = wkb::parse(&bytes.0)?.into();
    "st_geomfromwkb" (bytes: Bytea, srid: i32) -> Geometry = set_srid(&wkb::parse(&bytes.0)?, srid)?.into();
    "st_geomfromgeojson" (text: String) -> Geometry = geojson::parse(&text)?.into();
    "st_geomfromgeojson" (document: Json) -> Geometry = geojson::parse(document.text())?.into();
    "st_geomfromgeojson" (document: Jsonb) -> Geometry = geojson::parse(document.text())?.into();

    "st_astext" (a: Geometry) -> String = wkt::print(&a, Iso, TEXT_DECIMALS)?;
    "st_astext" (a: Geography) -> String = wkt::print(&a, Iso, TEXT_DECIMALS)?;
    "st_astext" (a: String) -> String = wkt::print(&input(&a)?, Iso, TEXT_DECIMALS)?;
    "st_astext" (a: Geometry, decimals: i32) -> String = wkt::print(&a, Iso, decimals)?;
    "st_astext" (a: Geography, decimals: i32) -> String = wkt::print(&a, Iso, decimals)?;
    "st_asewkt" (a: Geometry) -> String = wkt::print(&a, Extended, TEXT_DECIMALS)?;
    "st_asewkt" (a: Geography) -> String = wkt::print(&a, Extended, TEXT_DECIMALS)?;
    "st_asewkt" (a: String) -> String = wkt::print(&input(&a)?, Extended, TEXT_DECIMALS)?;
    "st_asewkt" (a: Geometry, decimals: i32) -> String = wkt::print(&a, Extended, decimals)?;
    "st_asewkt" (a: Geography, decimals: i32) -> String = wkt::print(&a, Extended, decimals)?;

    "st_asbinary" (a: Geometry) -> Bytea = binary(&a, Iso, "NDR")?;
    "st_asbinary" (a: Geography) -> Bytea = binary(&a, Iso, "NDR")?;
    "st_asbinary" (a: Geometry, order: String) -> Bytea = binary(&a, Iso, &order)?;
    "st_asbinary" (a: Geography, order: String) -> Bytea = binary(&a, Iso, &order)?;
    "st_asewkb" (a: Geometry) -> Bytea = binary(&a, Extended, "NDR")?;
    "st_asewkb" (a: Geometry, order: String) -> Bytea = binary(&a, Extended, &order)?;
    "st_ashexewkb" (a: Geometry) -> String = hexadecimal(&a, "NDR")?;
    "st_ashexewkb" (a: Geometry, order: String) -> String = hexadecimal(&a, &order)?;

    "st_asgeojson" (a: Geometry) -> String = geojson::print(&a, JSON_DECIMALS, SHORT_SYSTEM_UNLESS_4326)?;
    "st_asgeojson" (a: Geography) -> String = geojson::print(&a, JSON_DECIMALS, 0)?;
    "st_asgeojson" (a: String) -> String = geojson::print(&input(&a)?, JSON_DECIMALS, 0)?;
    "st_asgeojson" (a: Geometry, decimals: i32) -> String = geojson::print(&a, decimals, SHORT_SYSTEM_UNLESS_4326)?;
    "st_asgeojson" (a: Geography, decimals: i32) -> String = geojson::print(&a, decimals, 0)?;
    "st_asgeojson" (a: Geometry, decimals: i32, options: i32) -> String = geojson::print(&a, decimals, options)?;
    "st_asgeojson" (a: Geography, decimals: i32, options: i32) -> String = geojson::print(&a, decimals, options)?;

    "st_geohash" (a: Geometry) -> Option<String> = geohash::print(&a, 0)?;
    "st_geohash" (a: Geography) -> Option<String> = geohash::print(&a, 0)?;
    "st_geohash" (a: Geometry, characters: i32) -> Option<String> = geohash::print(&a, characters)?;
    "st_geohash" (a: Geography, characters: i32) -> Option<String> = geohash::print(&a, characters)?;
};

/// The functions that send notices or print other values.
pub(super) static WITH_CONTEXT: &[ScalarFunction] = &[
    scalar("st_geogfromtext", &[T::TEXT], GEODETIC, geography_of_text),
    scalar("st_geographyfromtext", &[T::TEXT], GEODETIC, geography_of_text),
    scalar("st_geogfromwkb", &[T::BYTEA], GEODETIC, |context, args| {
        Ok(GEOGRAPHY.datum(to_geography(&wkb::parse(bytea(&args[0])?)?, context)?))
    }),
    scalar("st_asgeojson", &[T::RECORD], T::TEXT, feature).stable(),
    scalar("st_asgeojson", &[T::RECORD, T::TEXT], T::TEXT, feature).stable(),
    scalar("st_asgeojson", &[T::RECORD, T::TEXT, T::INT4], T::TEXT, feature).stable(),
    scalar("st_asgeojson", &[T::RECORD, T::TEXT, T::INT4, T::BOOL], T::TEXT, feature).stable(),
    scalar("st_asgeojson", &[T::RECORD, T::TEXT, T::INT4, T::BOOL, T::TEXT], T::TEXT, feature).stable(),
];

/// Returns the GeoJSON of a geometry for `to_json` and for the casts to JSON. It does not name an unknown system.
pub(crate) fn json_of(shape: &[u8]) -> Result<String> {
    let options = if systems::exists(stored::header(shape)?.srid) { SHORT_SYSTEM } else { 0 };
    geojson::print(shape, TEXT_DECIMALS, options)
}

fn geography_of_text(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(GEOGRAPHY.datum(to_geography(&wkt::parse(string(&args[0])?)?, context)?))
}

fn binary(shape: &[u8], flavor: Flavor, order: &str) -> Result<Bytea> {
    let order = if order.starts_with("xdr") || order.starts_with("XDR") { ByteOrder::Big } else { ByteOrder::Little };
    wkb::print(shape, flavor, order).map(Bytea::from)
}

fn hexadecimal(shape: &[u8], order: &str) -> Result<String> {
    let mut text = String::new();
    wkb::put_hex(&binary(shape, Extended, order)?.0, &mut text).map(|()| text)
}

/// Writes a row as a GeoJSON feature. The further arguments are the column of the shape, the number of decimals, whether each
/// property has a line of its own, and the column of the identifier.
fn feature(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let Datum::Record(record) = &args[0] else { return Err(unexpected(&args[0])) };
    let shape_column = args.get(1).map_or(Ok(""), string)?;
    let decimals = args.get(2).map_or(Ok(JSON_DECIMALS), int4)?;
    let separator = if args.get(3).map_or(Ok(false), boolean)? { ",\n " } else { ", " };
    let id_column = args.get(4).map_or(Ok(""), string)?;
    let mut shape = None;
    let mut id = String::new();
    let mut properties = String::new();
    for ((value, of), (name, _)) in record.fields().zip(&record.row_type.columns) {
        let is_shape = !of.array && matches!(of.base, BaseType::Geometry | BaseType::Geography);
        if is_shape && shape.is_none() && (shape_column.is_empty() || name == shape_column) {
            shape = Some(match value {
                Datum::Null => "null".to_owned(),
                _ => {
                    let table = if of.base == BaseType::Geometry { &GEOMETRY } else { &GEOGRAPHY };
                    geojson::print(table.bytes(value)?, decimals, SHORT_SYSTEM_UNLESS_4326)?
                }
            });
        } else if id.is_empty() && name == id_column {
            id.push_str(", \"id\": ");
            write_json(context, value, of, &mut id)?;
        } else {
            properties.push_str(if properties.is_empty() { "" } else { separator });
            json::quote(name, &mut properties)?;
            properties.push_str(": ");
            write_json(context, value, of, &mut properties)?;
        }
    }
    let invalid = |message: String| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let shape = shape.ok_or_else(|| invalid("geometry column is missing".to_owned()))?;
    if id.is_empty() && !id_column.is_empty() {
        return Err(invalid(format!("Specified id column \"{id_column}\" is missing")));
    }
    Ok(Datum::text(format!(r#"{{"type": "Feature", "geometry": {shape}{id}, "properties": {{{properties}}}}}"#)))
}
