//! [`PreparedFunction`]: a function of one argument, made from a built-in function whose other arguments are the same for many rows.
//!
//! Preparing parses a template, finds a compiled pattern or builds a searcher. It never fails a statement: if an argument is invalid,
//! the function is called in the ordinary way, and raises its error only for a row that reaches it.
//!
//! The forms for texts and floats need no `Datum`, so the columnar engine runs them on its arrays. The ordinary body and the prepared one
//! must call the same code, which states the function's meaning once.

use alluvium_base::error::Result;
use alluvium_base::{memory, supervision};

use super::define::{float8, string};
use crate::Datum;
use crate::functions::ValueContext;

/// Prepares a function for its arguments after the first, none of which is NULL.
pub type Prepare = fn(&[Datum]) -> Result<PreparedFunction>;

/// The size of the largest argument for which a function is prepared. The result may take a hundred times as much memory.
pub(super) const MAX_CONSTANT_BYTES: usize = 4 << 10;

type Part = dyn for<'t> Fn(&'t str) -> Result<Option<&'t str>> + Send + Sync;
type Rewrite = dyn Fn(&str, &mut String) -> Result<()> + Send + Sync;
type OfText<T> = dyn Fn(&str) -> Result<T> + Send + Sync;
type OfValue = dyn Fn(&ValueContext, &Datum) -> Result<Datum> + Send + Sync;

/// A strict function of one argument.
pub enum PreparedFunction {
    /// Returns a part of a text, or NULL.
    Part(Box<Part>),
    /// Appends a text that is made from another.
    Rewrite(Box<Rewrite>),
    /// Tests a text.
    Test(Box<OfText<bool>>),
    /// Returns a position in a text.
    Position(Box<OfText<i32>>),
    /// Maps a `double precision` to another.
    Float(Box<dyn Fn(f64) -> Result<f64> + Send + Sync>),
    /// A function of any other kind.
    Value(Box<OfValue>),
}

impl PreparedFunction {
    pub(crate) fn part(
        part: impl for<'t> Fn(&'t str) -> Result<Option<&'t str>> + Send + Sync + 'static,
    ) -> Result<Self> {
        Ok(Self::Part(Box::new(part)))
    }

    pub(crate) fn rewrite(rewrite: impl Fn(&str, &mut String) -> Result<()> + Send + Sync + 'static) -> Result<Self> {
        Ok(Self::Rewrite(Box::new(rewrite)))
    }

    pub(crate) fn test(test: impl Fn(&str) -> Result<bool> + Send + Sync + 'static) -> Result<Self> {
        Ok(Self::Test(Box::new(test)))
    }

    pub(crate) fn float(map: impl Fn(f64) -> Result<f64> + Send + Sync + 'static) -> Result<Self> {
        Ok(Self::Float(Box::new(map)))
    }

    pub(crate) fn value(call: impl Fn(&ValueContext, &Datum) -> Result<Datum> + Send + Sync + 'static) -> Result<Self> {
        Ok(Self::Value(Box::new(call)))
    }

    /// Calls the function. Returns `None` for a large argument, which needs the reservation of memory that an ordinary call makes.
    pub fn call(&self, context: &ValueContext, value: &Datum) -> Result<Option<Datum>> {
        if value.shallow_bytes() >= memory::LARGE_BYTES / 2 {
            return Ok(None);
        }
        let result = match self {
            _ if value.is_null() => Datum::Null,
            Self::Part(part) => part(string(value)?)?.map_or(Datum::Null, Datum::text),
            Self::Rewrite(rewrite) => Datum::Text(context.scratch.build(|out| {
                rewrite(string(value)?, out)?;
                memory::reserve(out.len()).map(drop)
            })?),
            Self::Test(test) => Datum::Bool(test(string(value)?)?),
            Self::Position(position) => Datum::Int4(position(string(value)?)?),
            Self::Float(map) => Datum::Float8(map(float8(value)?)?),
            Self::Value(call) => call(context, value)?,
        };
        supervision::poll()?;
        result.check_limits()?;
        Ok(Some(result))
    }
}
