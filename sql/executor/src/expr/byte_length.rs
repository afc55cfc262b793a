//! The functions that return the length of a value in bytes. A [reference](crate::table::Reference) knows that length.

use alluvium_types::functions::{FunctionRef, Intrinsic};
use alluvium_types::{BaseType, DataType};

/// Returns whether a function returns the length of the stored form of its one argument, which has the type `of`.
pub(crate) fn is_byte_length(function: &FunctionRef, of: DataType) -> bool {
    let is_string = matches!(of.base, BaseType::Text | BaseType::Varchar | BaseType::Bytea);
    match function.intrinsic() {
        _ if of.array => false,
        Some(Intrinsic::OctetLength) => is_string,
        Some(Intrinsic::Length) => of.base == BaseType::Bytea,
        _ => {
            function.is_builtin()
                && function.name() == "pg_column_size"
                && (is_string || matches!(of.base, BaseType::Json | BaseType::Jsonb))
        }
    }
}
