//! The set-returning functions: the parts of a shape, and the rows of `spatial_ref_sys`.

use alluvium_base::error::Result;
use alluvium_spatial::parts::{self, Dumped};
use alluvium_spatial::systems::{self, System};

use super::{GEOMETRY, PLANAR};
use crate::functions::{FunctionRows, TableBody, TableFunction};
use crate::{BaseType, DataType as T, Datum, Parts, Row};

/// The attributes of the type `geometry_dump`. A built-in function cannot return a stored type, so the extension's script defines
/// `ST_Dump` and `ST_DumpPoints` over the functions below.
const DUMPED: &[(&str, T)] = &[("path", T::array_of(BaseType::Int4)), ("geom", PLANAR)];

pub(super) static FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "postgis_dump",
        args: &[PLANAR],
        columns: DUMPED,
        body: TableBody::Plain(|_, args| dump(&args[0], parts::dump)),
    },
    TableFunction {
        name: "postgis_dump_points",
        args: &[PLANAR],
        columns: DUMPED,
        body: TableBody::Plain(|_, args| dump(&args[0], parts::dump_points)),
    },
    TableFunction {
        name: "postgis_builtin_systems",
        args: &[],
        columns: &[("srid", T::INT4), ("auth_name", T::TEXT), ("srtext", T::TEXT), ("proj4text", T::TEXT)],
        body: TableBody::Plain(|_, _| Ok(Box::new(systems::all()?.into_iter().map(system_row).map(Ok)))),
    },
];

fn dump(shape: &Datum, split: fn(&[u8]) -> Result<Vec<Dumped>>) -> Result<FunctionRows> {
    let found = if shape.is_null() { Vec::new() } else { split(GEOMETRY.bytes(shape)?)? };
    Ok(Box::new(found.into_iter().map(|part| {
        let path = Parts::of(part.path.into_iter().map(Datum::Int4).collect())?.into_list(T::INT4);
        Ok(vec![path, GEOMETRY.datum(part.shape)])
    })))
}

fn system_row(system: System) -> Row {
    let authority = Datum::text(systems::authority(system.srid));
    vec![Datum::Int4(system.srid), authority, Datum::text(system.srtext), Datum::text(system.proj4text)]
}
