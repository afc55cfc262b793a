//! Values and type names, as the textual plugins show them.

use alluvium_base::error::Result;
use alluvium_catalog::changes::ColumnDescription;
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, Datum};

/// The types whose values are not written as plain strings.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Literal {
    Number,
    Boolean,
    Bits,
    Bytes,
    String,
}

impl Literal {
    /// Returns the literal kind and the text of a value. Values of a domain are written as strings.
    pub fn of(value: &Datum, column: &ColumnDescription, eval: &EvalContext) -> Result<(Self, String)> {
        use BaseType as B;
        let kind = match column.data_type.base {
            _ if column.data_type.array || column.base_type.is_some() => Self::String,
            B::Int2 | B::Int4 | B::Int8 | B::Oid | B::Float4 | B::Float8 | B::Numeric => Self::Number,
            B::Bool => return Ok((Self::Boolean, matches!(value, Datum::Bool(true)).to_string())),
            B::Bit | B::Varbit => Self::Bits,
            B::Bytea => Self::Bytes,
            _ => Self::String,
        };
        let mut text = String::new();
        column.text(value, eval, &mut text)?;
        Ok((kind, text))
    }
}

/// The rule for qualifying type names under the replication client's search path. Stored table descriptions name types
/// as if the path were `public`.
#[derive(Clone, Copy, Default)]
pub(super) struct TypeNames {
    hides_public: bool,
}

impl TypeNames {
    pub fn of(eval: &EvalContext) -> Self {
        Self { hides_public: !eval.search_path().iter().any(|name| name == "public") }
    }

    /// The text that precedes the stored name of a column's type.
    pub fn qualifier(self, column: &ColumnDescription) -> &'static str {
        let is_qualified = || column.type_name.split('"').step_by(2).any(|unquoted| unquoted.contains('.'));
        if self.hides_public && column.base_type.is_some() && !is_qualified() { "public." } else { "" }
    }
}
