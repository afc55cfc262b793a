//! The extension `postgis`: the types and the most used functions of PostGIS 3.6.
//!
//! This module has only the tables of types and signatures. The formats and algorithms are in [`alluvium_spatial`], and the stored
//! objects are in `sql/ddl/src/databases/postgis.sql`. A function with default arguments has one signature for each number of
//! arguments. `absent.txt` lists the functions of PostGIS that do not exist here.

mod aggregates;
mod casts;
mod formats;
mod measures;
mod operators;
mod parts;
pub mod search;
mod sets;
mod types;
mod values;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::name_groups::NameGroups;

pub(crate) use self::formats::json_of;
pub(crate) use self::types::{BOX_2D, BOX_3D, GEOGRAPHY, GEOMETRY, SPHEROID};
use super::{AvailableExtension, ClassDefinition, ClassEntries, Oids, Script};
use crate::{BaseType, DataType};

const PLANAR: DataType = DataType::new(BaseType::Geometry);
const GEODETIC: DataType = DataType::new(BaseType::Geography);

/// The extension `postgis`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    types: &[BaseType::Geometry, BaseType::Geography, BaseType::Box2d, BaseType::Box3d, BaseType::Spheroid],
    functions: &[
        casts::FUNCTIONS,
        formats::FUNCTIONS,
        formats::WITH_CONTEXT,
        measures::FUNCTIONS,
        operators::GEOGRAPHY_COMPARISONS,
        operators::GEOMETRY_COMPARISONS,
        operators::OPERATORS,
        parts::FUNCTIONS,
        parts::IRREGULAR,
        types::FUNCTIONS,
        types::MODIFIER_INPUTS,
        types::VERSIONS,
    ],
    aggregates: aggregates::AGGREGATES,
    table_functions: sets::FUNCTIONS,
    operator_classes: &[
        ClassDefinition::new("btree", "btree_geometry_ops", PLANAR, ClassEntries::Ordered),
        ClassDefinition::new("btree", "btree_geography_ops", GEODETIC, ClassEntries::Ordered),
        ClassDefinition::new("gist", "gist_geometry_ops_2d", PLANAR, ClassEntries::Extent),
        ClassDefinition::new("gist", "gist_geometry_ops_nd", PLANAR, ClassEntries::Extent).optional(),
        ClassDefinition::new("gist", "gist_geography_ops", GEODETIC, ClassEntries::Extent),
        ClassDefinition::new("spgist", "spgist_geometry_ops_2d", PLANAR, ClassEntries::Extent),
        ClassDefinition::new("spgist", "spgist_geography_ops_nd", GEODETIC, ClassEntries::Extent),
    ],
    oids: Oids {
        functions: include_str!("functions.txt"),
        operators: include_str!("operators.txt"),
        types: "
            geometry geometry_in 15351 15352 15353 15354 15355
            geography geography_in 15356 15357 15358 15359 15360
            box2d box2d_in 15361 15362 15363 15364
            box3d box3d_in 15365 15366 15367 15368
            spheroid spheroid_in 15369 15370 15371 15372",
    },
    script: Some(Script::Spatial),
    ..AvailableExtension::new("postgis", "3.6.3", "PostGIS geometry and geography spatial types and functions")
};

/// The functions of PostGIS that do not exist here, grouped by a hint.
const ABSENT: NameGroups = NameGroups(include_str!("absent.txt"));

/// Fails with 0A000 if PostGIS has a function of this name that does not exist here.
pub fn refuse_absent(name: &str) -> Result<()> {
    let refusal = |hint| Err(SqlError::unsupported(format!("function {name} of PostGIS")).with_hint(hint));
    ABSENT.heading_of(name).map_or(Ok(()), refusal)
}

/// Returns whether a built-in function with one argument is the function of a cast to `geometry` or `geography`.
pub fn is_cast_function(name: &str) -> bool {
    name == GEOMETRY.info.name || name == GEOGRAPHY.info.name
}

/// Returns whether a type is one of those that the operators of the extension take.
pub(crate) fn is_operand(of: DataType) -> bool {
    matches!(of.base, BaseType::Geometry | BaseType::Geography | BaseType::Box2d | BaseType::Box3d)
}

/// Fails with 0A000 for a signature that exists only so that a call does not resolve to another one.
fn unsupported<T>(feature: &str) -> Result<T> {
    Err(SqlError::unsupported(feature))
}
