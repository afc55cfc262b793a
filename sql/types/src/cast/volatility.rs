//! The volatility of casts, as `provolatile` of PostgreSQL's cast, input and output functions has it.
//!
//! A cast counts as immutable only if it is known to be so: a new type is stable until it is listed here.

use super::{catalog_cast, is_object, unit};
use crate::{BaseType, Category, DataType};

/// Returns whether a cast gives the same result in every session. Other casts may read a setting, the clock or the
/// catalog.
pub fn is_immutable(from: DataType, to: DataType) -> bool {
    use BaseType::*;
    if from.same_type(to) || from.is_unknown() && has_immutable_input(to) {
        return true;
    }
    if to.array && (from.array || from.is_vector()) {
        return is_immutable(unit(from), unit(to));
    }
    // The text may be the alias of a wide tid, whose meaning depends on what the server remembers.
    if to.base == Tid {
        return false;
    }
    // Rows and polymorphic values only get another name.
    if from.is_record() && to.is_record() || to.base == Any || to.base.is_polymorphic() {
        return true;
    }
    if crate::extension::Cast::of_array(from, to).is_some() {
        return true;
    }
    if from.array || to.array || catalog_cast(from.base, to.base).is_none() {
        return has_immutable_output(from) && has_immutable_input(to);
    }
    match (from.base, to.base) {
        (Timestamptz, _) | (_, Timestamptz) | (Time, Timetz) | (Money, _) | (_, Money) => false,
        (_, object) if is_object(object) => from.category() != Category::String,
        _ => true,
    }
}

fn has_immutable_output(of: DataType) -> bool {
    has_immutable_input(of) || !of.array && matches!(of.base, BaseType::Time | BaseType::Timetz)
}

#[rustfmt::skip]
fn has_immutable_input(of: DataType) -> bool {
    use BaseType::*;
    !of.array && matches!(
        of.base,
        Bool | Int2 | Int4 | Int8 | Float4 | Float8 | Numeric | Oid | Xid | Xid8 | Cid | Tid | PgLsn | PgSnapshot | TxidSnapshot
            | Text | Varchar | Bpchar | Name | InternalChar | Citext | Refcursor | Cstring | Bytea | Bit | Varbit | Uuid
            | Vector | Halfvec | Sparsevec | Geometry | Geography | Box2d | Box3d | Spheroid
            | Json | Jsonb | Jsonpath | Hstore | Tsvector | Tsquery | Ltree | Lquery | Ltxtquery | QueryInt
            | Inet | Cidr | Macaddr | Macaddr8 | Int2Vector | OidVector
    )
}
