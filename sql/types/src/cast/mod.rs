//! Casts: the available conversions (`pg_cast` and those through text), their contexts, and their implementations.

mod apply;
mod modifier;
mod record;
#[cfg(test)]
mod tests;
mod volatility;

pub use apply::cast;
pub use modifier::apply_modifier;
pub use record::{FieldMismatch, cannot_cast_record};
pub use volatility::is_immutable;

use super::{BaseType, Category, DataType};

/// The context in which a cast is requested. Each context also allows the casts of the preceding contexts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum CastContext {
    /// The cast is applied implicitly, anywhere in an expression.
    Implicit,
    /// An assignment to a column in INSERT or UPDATE.
    Assignment,
    /// The cast must be written, with CAST or `::`.
    Explicit,
}

/// Whether values of one type can be converted to another in a context. Modifiers do not matter. An untyped
/// literal can be read as any type.
pub fn can_cast(from: DataType, to: DataType, context: CastContext) -> bool {
    if from.same_type(to) || from.is_unknown() && !matches!(to.base, BaseType::Void) {
        return true;
    }
    cast_context(from, to).is_some_and(|allowed| allowed <= context)
}

/// Returns the least explicit cast context in which one type is converted to a different type. Returns `None` if there
/// is no cast.
pub fn cast_context(from: DataType, to: DataType) -> Option<CastContext> {
    // The catalogs have `text` where PostgreSQL has `aclitem`. A single entry does not become text implicitly, because operators
    // such as `||` would be ambiguous.
    let reads_acl = from.base == BaseType::Text && to.base == BaseType::Aclitem;
    let shows_acl = from.base == BaseType::Aclitem && to.base == BaseType::Text && to.array;
    if from.array == to.array && (reads_acl || shows_acl) {
        return Some(CastContext::Implicit);
    }
    if from.array && to.array {
        // The elements are converted.
        return if unit(from).same_type(unit(to)) {
            Some(CastContext::Implicit)
        } else {
            cast_context(unit(from), unit(to))
        };
    }
    if from.is_vector() && to.array {
        return if unit(from).same_type(unit(to)) {
            Some(CastContext::Implicit)
        } else {
            cast_context(unit(from), unit(to))
        };
    }
    if let Some(cast) = crate::extension::Cast::of_array(from, to) {
        return Some(cast.context);
    }
    if from.is_record() && to.is_record() {
        return (from.is_pseudo_record() || to.is_pseudo_record()).then_some(CastContext::Implicit);
    }
    if !from.array && !to.array {
        if let Some(context) = catalog_cast(from.base, to.base) {
            return Some(context);
        }
        if to.base == BaseType::Any {
            return Some(CastContext::Implicit);
        }
    }
    if matches!(to.base, BaseType::Void) {
        return None;
    }
    // Through text: to a string type by assignment, from one explicitly.
    if to.category() == Category::String {
        return Some(CastContext::Assignment);
    }
    let from_string = from.category() == Category::String || from.is_unknown();
    let has_input = to.category() != Category::Pseudo || to.base == BaseType::Cstring;
    (from_string && has_input).then_some(CastContext::Explicit)
}

/// Whether `pg_cast` has a row for a cast. It has none for one that only converts through text.
pub fn is_listed(from: BaseType, to: BaseType) -> bool {
    use BaseType::*;
    catalog_cast(from, to).is_some() || matches!((from, to), (Inet | Cidr, Text | Varchar | Bpchar))
}

fn unit(array: DataType) -> DataType {
    array.element().unwrap_or(array)
}

/// Returns the context that `pg_cast` lists for a cast, if any.
fn catalog_cast(from: BaseType, to: BaseType) -> Option<CastContext> {
    use BaseType::*;
    use CastContext::*;
    if is_object(from) && is_object(to) {
        // oid to and from its aliases, and the two aliases of functions or of operators to each other.
        let is_pair = matches!((from.min(to), from.max(to)), (Regproc, Regprocedure) | (Regoper, Regoperator));
        return (from == Oid || to == Oid || is_pair).then_some(Implicit);
    }
    Some(match (from, to) {
        (Bool, Int4) | (Int4, Bool) | (Int4, InternalChar) | (InternalChar, Int4) => Explicit,
        (Int2, Int4 | Int8 | Float4 | Float8 | Numeric) => Implicit,
        (Int4, Int8 | Float4 | Float8 | Numeric) => Implicit,
        (Int8, Float4 | Float8 | Numeric) => Implicit,
        (Int4 | Int8, Int2) | (Int8, Int4) => Assignment,
        (Float4, Float8) => Implicit,
        (Float4 | Float8, Int2 | Int4 | Int8 | Numeric) | (Float8, Float4) => Assignment,
        (Numeric, Float4 | Float8) => Implicit,
        (Numeric, Int2 | Int4 | Int8) => Assignment,
        (Int2 | Int4 | Int8, to) if is_object(to) => Implicit,
        (from, Int4 | Int8) if is_object(from) => Assignment,
        (Text | Varchar, Regclass) => Implicit,
        (Bool, Text | Varchar | Bpchar) => Assignment,
        (InternalChar, Text) | (Name, Text) | (PgNodeTree, Text) => Implicit,
        (InternalChar, Bpchar | Varchar) | (Name, Bpchar | Varchar) => Assignment,
        (Text | Varchar | Bpchar, InternalChar) => Assignment,
        (Text, Varchar | Bpchar | Name) => Implicit,
        (Varchar, Text | Bpchar | Name) => Implicit,
        (Bpchar, Text | Varchar | Name) => Implicit,
        (Citext, Text | Varchar) => Implicit,
        (Citext, Bpchar) | (Text | Varchar | Bpchar | Bool | Inet, Citext) => Assignment,
        (Hstore, Json | Jsonb) => Assignment,
        (Date, Timestamp | Timestamptz) | (Timestamp, Timestamptz) => Implicit,
        (Timestamp, Date | Time) | (Timestamptz, Date | Time | Timestamp) => Assignment,
        (Time, Interval | Timetz) => Implicit,
        (Timetz, Time) | (Timestamptz, Timetz) => Assignment,
        (Cidr, Inet) | (Bit, Varbit) | (Varbit, Bit) => Implicit,
        (Inet, Cidr) => Assignment,
        (Int4 | Int8, Bit) | (Bit, Int4 | Int8) => Explicit,
        (Int2 | Int4 | Int8, Bytea) | (Bytea, Int2 | Int4 | Int8) => Explicit,
        (Interval, Time) => Assignment,
        (Int4 | Int8 | Numeric, Money) | (Money, Numeric) => Assignment,
        (Json, Jsonb) | (Jsonb, Json) => Assignment,
        (Jsonb, Bool | Numeric | Float4 | Float8 | Int2 | Int4 | Int8) => Explicit,
        (Range, Multirange) => Explicit,
        (from, to) if to.range_of_multirange() == Some(from) => Explicit,
        _ => crate::extension::Cast::find(from, to)?.context,
    })
}

/// Returns whether the type is `oid` or a type that prints an OID as a name.
pub fn is_object(base: BaseType) -> bool {
    use BaseType::*;
    matches!(
        base,
        Oid | Regproc
            | Regprocedure
            | Regoper
            | Regoperator
            | Regclass
            | Regtype
            | Regnamespace
            | Regrole
            | Regconfig
            | Regdictionary
    )
}
