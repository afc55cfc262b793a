//! The formats and algorithms of the types `geometry` and `geography`, which behave as those of PostGIS 3.6.
//!
//! ```text
//! WKT, WKB, GeoJSON ── formats ──▶ stored bytes ──▶ parts, plane, geography, extent
//!                                   ▲       │
//!                                   └───────┘ construct, modifier, systems::transform
//! ```
//!
//! The crate knows no SQL types. A *shape* is passed as its [`stored`] bytes, and returned as a `Vec<u8>` of them. `None` is NULL.
//!
//! | module | contents |
//! |---|---|
//! | [`stored`] | the header of a shape, and the order of shapes |
//! | [`formats`] | input and output, GeomFrom… and As…, GeoHash |
//! | [`modifier`] | the type modifiers of both types |
//! | [`boxes`] | `box2d`, `box3d`, and the operators on bounding boxes |
//! | [`extent`] | the boxes that an index stores and searches |
//! | [`parts`] | accessors, Dump and DumpPoints |
//! | [`construct`] | functions that make a shape from numbers or other shapes |
//! | [`plane`] | measures and predicates of geometries |
//! | [`geography`] | the cast to `geography`, and its measures and predicates |
//! | [`spheroid`] | the type `spheroid` |
//! | [`systems`] | the rows of `spatial_ref_sys`, and Transform |
//!
//! # Invariants
//!
//! - Both types have the same stored form. A geography is a shape that has passed [`geography::from_geometry`], so the cast back
//!   changes nothing, and every format and accessor serves both types.
//! - Two shapes are equal exactly if their bytes are equal. So any hash of the bytes agrees with equality.
//! - No public function is generic, so the generic code of `geo` is compiled only here.
//! - Malformed input gives 22P02, an unsuitable argument 22023, and an unsupported feature 0A000. No input causes a panic.
//! - NaN and infinity can be stored and printed. They are never passed to `geo`.
//! - Our own loops poll for interrupts. `geo` cannot poll, so its work is estimated first, and refused with 54000 if it is too much.
//! - Only built-in definitions reach `proj4rs`, because a definition can name a file to open.

mod box_tree;
pub mod boxes;
pub mod construct;
mod errors;
pub mod extent;
pub mod formats;
pub mod geography;
pub mod modifier;
pub mod parts;
pub mod plane;
mod shape;
pub mod spheroid;
pub mod stored;
pub mod systems;

pub use self::shape::{Dimensions, Header, Kind, Vertex};

#[cfg(test)]
mod tests;
