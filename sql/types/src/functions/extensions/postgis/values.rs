//! The Rust types that stand for SQL types in the tables of signatures.

use std::ops::Deref;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_spatial::boxes::Box3d;
use alluvium_spatial::geography;
use alluvium_spatial::spheroid::Spheroid;

use super::{BOX_2D, BOX_3D, GEOGRAPHY, GEOMETRY, SPHEROID};
use crate::functions::framework::define::{array, boolean, bytea, jsonb, string, unexpected};
use crate::geometry::signature::{Argument, Output};
use crate::{BaseType, DataType, Datum, json};

macro_rules! shapes {
    ($($(#[$doc:meta])* $name:ident: $table:ident;)*) => {
        $($(#[$doc])*
        pub(super) struct $name(pub Arc<[u8]>);

        impl Deref for $name {
            type Target = [u8];

            fn deref(&self) -> &[u8] {
                &self.0
            }
        }

        impl From<Vec<u8>> for $name {
            fn from(stored: Vec<u8>) -> Self {
                Self(stored.into())
            }
        }

        impl Output for $name {
            const TYPE: DataType = DataType::new(BaseType::$name);

            fn into_datum(self) -> Datum {
                $table.datum(self.0)
            }
        }

        impl Argument for $name {
            fn from_datum(value: &Datum) -> Result<Self> {
                match value {
                    Datum::Extension(own) if own.of.info.base == BaseType::$name => Ok(Self(Arc::clone(&own.bytes))),
                    other => Err(unexpected(other)),
                }
            }
        })*
    };
}

shapes! {
    /// The stored bytes of a `geometry`.
    Geometry: GEOMETRY;
    /// The stored bytes of a `geography`.
    Geography: GEOGRAPHY;
}

impl Geography {
    /// Converts a geometry, without the notice about coordinates that are out of range.
    pub fn of(shape: &[u8]) -> Result<Self> {
        Ok(geography::from_geometry(shape)?.shape.into())
    }
}

/// The elements of a `geometry[]` that are not NULL.
pub(super) struct Geometries(pub Vec<Geometry>);

impl Geometries {
    pub fn slices(&self) -> Vec<&[u8]> {
        self.0.iter().map(|shape| &**shape).collect()
    }
}

/// A `box2d`. It has no Z and no SRID, and is stored as a `box3d` is.
pub(super) struct Box2d(pub Box3d);

/// The text of a `json`.
pub(super) struct Json(String);

/// The text of a `jsonb`.
pub(super) struct Jsonb(String);

impl Json {
    pub fn text(&self) -> &str {
        &self.0
    }
}

impl Jsonb {
    pub fn text(&self) -> &str {
        &self.0
    }
}

/// A `bytea`.
pub(super) struct Bytea(pub bytes::Bytes);

impl From<Vec<u8>> for Bytea {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

/// Returns the stored form of a box: its low and high corners as doubles, and its SRID. All are big-endian.
pub(super) fn store_box(bounds: Box3d) -> Vec<u8> {
    let corners = bounds.low.into_iter().chain(bounds.high).flat_map(f64::to_be_bytes);
    corners.chain(bounds.srid.to_be_bytes()).collect()
}

/// Decodes a stored box. Returns `None` if the bytes have the wrong length.
pub(super) fn load_box(bytes: &[u8]) -> Option<Box3d> {
    let (corners, srid) = bytes.split_last_chunk()?;
    let (&[a, b, c, x, y, z], []) = corners.as_chunks() else { return None };
    let [low, high] = [[a, b, c], [x, y, z]].map(|corner| corner.map(f64::from_be_bytes));
    Some(Box3d { low, high, srid: i32::from_be_bytes(*srid) })
}

fn damaged() -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, "a stored box or spheroid is malformed")
}

macro_rules! outputs {
    ($($rust:ty: $sql:expr, |$own:ident| $datum:expr;)*) => {
        $(impl Output for $rust {
            const TYPE: DataType = $sql;

            fn into_datum(self) -> Datum {
                let $own = self;
                $datum
            }
        })*
    };
}

macro_rules! arguments {
    ($($rust:ty: |$value:ident| $own:expr;)*) => {
        $(impl Argument for $rust {
            fn from_datum($value: &Datum) -> Result<Self> {
                $own
            }
        })*
    };
}

outputs! {
    i16: DataType::INT2, |own| Datum::Int2(own);
    String: DataType::TEXT, |own| Datum::text(own);
    Bytea: DataType::BYTEA, |own| Datum::Bytea(own.0);
    Box2d: DataType::new(BaseType::Box2d), |own| BOX_2D.datum(store_box(own.0.flattened()));
    Box3d: DataType::new(BaseType::Box3d), |own| BOX_3D.datum(store_box(own));
}

arguments! {
    bool: |value| boolean(value);
    String: |value| string(value).map(str::to_owned);
    Bytea: |value| bytea(value).cloned().map(Self);
    Box2d: |value| load_box(BOX_2D.bytes(value)?).map(Self).ok_or_else(damaged);
    Box3d: |value| load_box(BOX_3D.bytes(value)?).ok_or_else(damaged);
}

/// Declares types that no function of the extension returns.
macro_rules! only_arguments {
    ($($rust:ty: $sql:expr, |$value:ident| $own:expr;)*) => {
        $(outputs! { $rust: $sql, |_own| unreachable!("no signature has this result"); }
        arguments! { $rust: |$value| $own; })*
    };
}

only_arguments! {
    Json: DataType::JSON, |value| string(value).map(|text| Self(text.to_owned()));
    Jsonb: DataType::JSONB, |value| {
        let mut text = String::new();
        json::format(jsonb(value)?, &mut text)?;
        Ok(Self(text))
    };
    Spheroid: DataType::new(BaseType::Spheroid), |value| {
        Self::parse(str::from_utf8(SPHEROID.bytes(value)?).map_err(|_| damaged())?)
    };
    Geometries: DataType::array_of(BaseType::Geometry), |value| {
        let present = array(value)?.elements.iter().filter(|element| !element.is_null());
        present.map(Geometry::from_datum).collect::<Result<_>>().map(Self)
    };
}
