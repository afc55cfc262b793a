//! The tables of the five types, and the functions that describe type modifiers and the version.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_spatial::boxes::Box3d;
use alluvium_spatial::formats::{self, wkb};
use alluvium_spatial::spheroid::Spheroid;
use alluvium_spatial::{geography, modifier, stored};
use alluvium_storage::key;

use super::casts;
use super::values::{Geography, load_box, store_box};
use crate::extension::{ExtensionType, Modifier, ModifierInput, Order};
use crate::functions::framework::define::{array, scalar, string};
use crate::functions::{ScalarFunction, ValueContext};
use crate::geometry::signature::signatures;
use crate::{BaseType, DataType as T, Datum, TypeInfo};

/// The order of both kinds of shapes. A key begins with the shape's place on a curve, so near shapes sort near each other.
const ORDER: Order = Order {
    compare: stored::compare,
    put_key: |shape, out| {
        key::put_fixed(out, &stored::sort_prefix(shape).to_be_bytes());
        key::put_bytes(out, shape);
    },
    take_key: |reader| reader.take_array::<8>().and_then(|_| (Order::BYTEWISE.take_key)(reader)),
    ..Order::BYTEWISE
};

/// The type `geometry`.
pub(crate) static GEOMETRY: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Geometry, "geometry", 15_141),
    input: |text, _| formats::input(text),
    output: |shape, _, out| put_hex(stored::ewkb(shape), out),
    receive: |message| wkb::receive(message).map(Some),
    send: |shape, out| out.extend_from_slice(stored::ewkb(shape)),
    order: ORDER,
    modifier: Some(modifier_with(modifier::parse_geometry)),
    casts: casts::OF_GEOMETRY,
    functions: &[],
};

/// The type `geography`.
pub(crate) static GEOGRAPHY: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Geography, "geography", 15_143),
    input: |text, context| to_geography(&formats::input(text)?, context),
    output: |shape, _, out| put_hex(stored::ewkb(shape), out),
    receive: |message| Ok(Some(Geography::of(&wkb::receive(message)?)?.to_vec())),
    send: |shape, out| out.extend_from_slice(stored::ewkb(shape)),
    order: ORDER,
    modifier: Some(modifier_with(modifier::parse_geography)),
    casts: casts::OF_GEOGRAPHY,
    functions: &[],
};

/// The type `box2d`.
pub(crate) static BOX_2D: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Box2d, "box2d", 15_145),
    input: |text, _| Box3d::parse_2d(text).map(store_box),
    output: |bytes, _, out| out.extend(load_box(bytes).map(|bounds| bounds.print_2d())),
    receive: |message| Ok(load_box(message).map(|bounds| store_box(bounds.flattened()))),
    send: |bytes, out| out.extend_from_slice(bytes),
    order: Order::BYTEWISE,
    modifier: None,
    casts: &[],
    functions: &[],
};

/// The type `box3d`.
pub(crate) static BOX_3D: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Box3d, "box3d", 15_147),
    input: |text, _| Box3d::parse_3d(text).map(store_box),
    output: |bytes, _, out| out.extend(load_box(bytes).map(|bounds| bounds.print_3d())),
    receive: |message| Ok(load_box(message).map(|bounds| store_box(Box3d { srid: 0, ..bounds }))),
    send: |bytes, out| out.extend_from_slice(bytes),
    order: Order::BYTEWISE,
    modifier: None,
    casts: casts::OF_BOX_3D,
    functions: &[],
};

/// The type `spheroid`. A value is stored as its text.
pub(crate) static SPHEROID: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Spheroid, "spheroid", 15_149),
    input: |text, _| Spheroid::normalize(text).map(String::into_bytes),
    output: |bytes, _, out| out.push_str(&String::from_utf8_lossy(bytes)),
    receive: |message| {
        let text = str::from_utf8(message).ok().filter(|text| !text.contains('\0'));
        text.map(|text| Spheroid::normalize(text).map(String::into_bytes)).transpose()
    },
    send: |bytes, out| out.extend_from_slice(bytes),
    order: Order::BYTEWISE,
    modifier: None,
    casts: &[],
    functions: &[],
};

const fn modifier_with(parse: fn(&[&str]) -> Result<i32>) -> Modifier {
    Modifier {
        input: ModifierInput::Words(parse),
        output: modifier::print,
        apply: |shape, wanted, _| Ok(modifier::enforce(shape, wanted)?.unwrap_or_else(|| shape.to_vec())),
    }
}

/// Appends hexadecimal digits in upper case. An output function cannot fail, so this does not poll.
fn put_hex(bytes: &[u8], out: &mut String) {
    let digit = |nibble: u8| char::from(b"0123456789ABCDEF"[usize::from(nibble)]);
    out.reserve(2 * bytes.len());
    out.extend(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
}

/// Converts a geometry to a geography, with a notice if a coordinate is out of range.
pub(super) fn to_geography(shape: &[u8], context: &ValueContext) -> Result<Vec<u8>> {
    let converted = geography::from_geometry(shape)?;
    if converted.was_coerced {
        context.notice(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, geography::COERCION_NOTICE));
    }
    Ok(converted.shape)
}

pub(super) static FUNCTIONS: &[ScalarFunction] = signatures! {
    "postgis_typmod_dims" (number: i32) -> Option<i32> = modifier::dimensions(number).map(|own| own.count() as i32);
    "postgis_typmod_srid" (number: i32) -> i32 = modifier::srid(number);
    "postgis_typmod_type" (number: i32) -> String = modifier::type_name(number);
};

const WORDS: T = T::array_of(BaseType::Cstring);

pub(super) static MODIFIER_INPUTS: &[ScalarFunction] = &[
    scalar("geometry_typmod_in", &[WORDS], T::INT4, |_, args| read_modifier(&args[0], modifier::parse_geometry)),
    scalar("geography_typmod_in", &[WORDS], T::INT4, |_, args| read_modifier(&args[0], modifier::parse_geography)),
];

fn read_modifier(words: &Datum, parse: fn(&[&str]) -> Result<i32>) -> Result<Datum> {
    let elements = &array(words)?.elements;
    if elements.iter().any(Datum::is_null) {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "typmod array must not contain nulls"));
    }
    parse(&elements.iter().map(string).collect::<Result<Vec<_>>>()?).map(Datum::Int4)
}

/// The functions that report versions. Those of GEOS and PROJ name the versions whose answers are reproduced.
pub(super) static VERSIONS: &[ScalarFunction] = &[
    scalar("postgis_version", &[], T::TEXT, |_, _| Ok(Datum::text("3.6 USE_GEOS=1 USE_PROJ=1 USE_STATS=1"))),
    scalar("postgis_lib_version", &[], T::TEXT, |_, _| Ok(Datum::text(super::EXTENSION.version))),
    scalar("postgis_scripts_installed", &[], T::TEXT, |_, _| Ok(Datum::text(super::EXTENSION.version))),
    scalar("postgis_geos_version", &[], T::TEXT, |_, _| Ok(Datum::text("3.14.1-CAPI-1.20.5"))),
    scalar("postgis_proj_version", &[], T::TEXT, |_, _| Ok(Datum::text("9.8.1"))),
    scalar("postgis_full_version", &[], T::TEXT, |_, _| {
        Ok(Datum::text(r#"POSTGIS="3.6.3 Alluvium" [EXTENSION] PGSQL="180" GEOS="3.14.1-CAPI-1.20.5" PROJ="9.8.1""#))
    }),
];
