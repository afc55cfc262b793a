//! The geometric types: `point`, `lseg`, `line`, `box`, `path`, `polygon` and `circle`.
//!
//! Results are PostgreSQL's, including its tolerance of [`TOLERANCE`] in most comparisons and its errors for overflow.
//!
//! - The stored form of a value is its binary format: big-endian doubles, after a count in a path or a polygon.
//! - No type has an order or an equality for grouping. `=` compares areas or numbers of points, or has a tolerance, so these
//!   operators carry no [`Comparison`](crate::functions::Comparison) tag. The types' `Order` is that of the bytes, and serves only
//!   caches, statistics and temporary files.

mod circle;
pub(crate) mod extent;
mod functions;
mod line;
mod number;
mod operators;
mod path;
mod point;
mod polygon;
mod rectangle;
mod segment;
pub(crate) mod signature;
mod stored;
pub mod subscript;
#[cfg(test)]
mod tests;
mod text;

pub use self::extent::Extent;
pub use self::number::TOLERANCE;
pub(crate) use self::path::Path;
pub(crate) use self::point::Point;
pub(crate) use self::polygon::Polygon;
pub(crate) use self::rectangle::Rectangle;
pub(crate) use self::stored::{BOX, CIRCLE, LINE, LSEG, PATH, POINT, POLYGON};
pub(crate) use self::text::number_length;
use crate::{BaseType, Category, DataType};

impl BaseType {
    /// Returns whether this is one of the geometric types.
    pub fn is_geometric(self) -> bool {
        self.info().category == Category::Geometric
    }
}

impl DataType {
    /// `pg_type.typdelim`: the character between the elements in the text of an array.
    pub fn delimiter(self) -> char {
        match self.base {
            BaseType::Box => ';',
            BaseType::Geometry | BaseType::Geography => ':',
            _ => ',',
        }
    }
}
