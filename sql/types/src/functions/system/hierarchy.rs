//! Functions on partitions and inheritance: `pg_partition_tree` and its kin, and the locators of rows in a hierarchy.
//!
//! A scan of a table with its descendants identifies a row by a *member locator*: the OID of the row's table, the arguments that
//! `ctid` needs, and the row's locator in that table.

use alluvium_base::error::{Result, SqlError, SqlState};
use bytes::Bytes;

use crate::functions::framework::define::{boolean, bytea, oid, scalar, session, typed, unexpected};
use crate::functions::{ScalarFunction, SessionFunction as F, TableBody, TableFunction, ValueContext, partition_hash};
use crate::{BaseType, DataType as T, Datum, PartitionEntry, TidScheme};

/// The function that builds a member locator, which identifies a row within a table hierarchy. It takes the arguments
/// of [`crate::functions::ROW_POSITION`] and the table's OID.
pub static MEMBER_LOCATOR: ScalarFunction =
    scalar("ctid", &[T::BYTEA, T::BOOL, super::locator::HIDDEN_ARGUMENT, T::OID], T::BYTEA, |_, args| {
        member_locator(oid(&args[3])?, &args[0], boolean(&args[1])?, TidScheme::split(bytea(&args[2])?)?.0)
    });

/// Builds the locator of a row within a table hierarchy, from the row's locator in its own table. `marked` and
/// `scheme` are as for [`crate::functions::ROW_POSITION`].
pub fn member_locator(table: u32, locator: &Datum, marked: bool, scheme: TidScheme) -> Result<Datum> {
    let locator = bytea(locator)?;
    let mut bytes = Vec::with_capacity(size_of::<u32>() + 2 + locator.len());
    bytes.extend(table.to_be_bytes());
    bytes.push(marked.into());
    scheme.encode(&mut bytes);
    bytes.extend_from_slice(locator);
    Ok(Datum::Bytea(bytes.into()))
}

/// The function that returns the `tableoid` of a member locator.
pub static MEMBER_TABLE: ScalarFunction =
    scalar("tableoid", &[T::BYTEA], T::OID, |_, args| Ok(Datum::Oid(split_member_locator(&args[0])?.0)));

/// The function that returns the `ctid` of a member locator.
pub static MEMBER_POSITION: ScalarFunction = scalar("ctid", &[T::BYTEA], T::TID, |_, args| {
    let [_, _, _, _, marked, rest @ ..] = &bytea(&args[0])?[..] else {
        return Err(SqlError::unsupported("ctid of a row that is being written"));
    };
    let (scheme, locator) = TidScheme::split(rest)?;
    super::locator::position(locator, *marked != 0, scheme)
});

/// Returns the locator (row address within a table hierarchy) for a row that has just been written. Only the row's
/// table is known.
pub fn member_locator_of(table: u32) -> Datum {
    Datum::Bytea(Bytes::copy_from_slice(&table.to_be_bytes()))
}

/// Splits the address of a row in a table hierarchy into the OID of its table and its locator (key and version) in that
/// table.
pub fn split_member_locator(locator: &Datum) -> Result<(u32, Datum)> {
    let bytes = bytea(locator)?;
    let (table, rest) = bytes.split_first_chunk().ok_or_else(|| unexpected(locator))?;
    let in_table = match rest {
        [_marked, rest @ ..] => TidScheme::split(rest)?.1,
        // The row is being written, so only its table is known.
        [] => rest,
    };
    Ok((u32::from_be_bytes(*table), Datum::Bytea(bytes.slice_ref(in_table))))
}

fn ancestors(context: &ValueContext, relation: &Datum) -> Result<Vec<u32>> {
    let (Some(catalog), false) = (context.types(), relation.is_null()) else { return Ok(Vec::new()) };
    Ok(catalog.partition_ancestors(oid(relation)?))
}

/// The signatures of the functions on partitions and inheritance.
pub static FUNCTIONS: &[ScalarFunction] = &[
    session(F::PgGetPartitionConstraintdef, &[T::OID], T::TEXT),
    scalar("pg_partition_root", &[T::REGCLASS], T::REGCLASS, |context, args| {
        Ok(ancestors(context, &args[0])?.pop().map_or(Datum::Null, Datum::Oid))
    })
    .stable(),
    typed(
        "satisfies_hash_partition",
        &[T::OID, T::INT4, T::INT4, T::new(BaseType::Any)],
        T::BOOL,
        satisfies_hash_partition,
    )
    .variadic()
    .nullable(),
];

/// The set-returning functions on partitions, such as `pg_partition_tree`.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "pg_partition_ancestors",
        args: &[T::REGCLASS],
        columns: &[("relid", T::REGCLASS)],
        body: TableBody::Plain(|context, args| {
            Ok(Box::new(ancestors(context, &args[0])?.into_iter().map(|oid| Ok(vec![Datum::Oid(oid)]))))
        }),
    },
    TableFunction {
        name: "pg_partition_tree",
        args: &[T::REGCLASS],
        columns: &[("relid", T::REGCLASS), ("parentrelid", T::REGCLASS), ("isleaf", T::BOOL), ("level", T::INT4)],
        body: TableBody::Plain(|context, args| {
            let entries = match (context.types(), &args[0]) {
                (Some(catalog), Datum::Oid(relation)) => catalog.partition_tree(*relation),
                _ => Vec::new(),
            };
            Ok(Box::new(entries.into_iter().map(|PartitionEntry { relation, parent, is_leaf, level }| {
                Ok(vec![
                    Datum::Oid(relation),
                    parent.map_or(Datum::Null, Datum::Oid),
                    Datum::Bool(is_leaf),
                    Datum::Int4(level),
                ])
            })))
        }),
    },
];

fn satisfies_hash_partition(context: &ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    let [Datum::Oid(table), Datum::Int4(modulus), Datum::Int4(remainder), key @ ..] = args else {
        return Ok(Datum::Bool(false));
    };
    let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    match (*modulus, *remainder) {
        (..=0, _) => return invalid("modulus for hash partition must be an integer value greater than zero".into()),
        (_, ..0) => {
            return invalid(
                "remainder for hash partition must be an integer value greater than or equal to zero".into(),
            );
        }
        _ if remainder >= modulus => return invalid("remainder for hash partition must be less than modulus".into()),
        _ => {}
    }
    let catalog = context.types().ok_or_else(|| SqlError::internal("there is no catalog"))?;
    let expected = catalog.hash_partition_key(*table)?;
    if expected.len() != key.len() {
        let columns = expected.len();
        let given = key.len();
        return invalid(format!(
            "number of partitioning columns ({columns}) does not match number of partition keys provided ({given})"
        ));
    }
    let is_text = |of: T| matches!(of.base, BaseType::Text | BaseType::Varchar) && !of.array;
    for (at, (column, given)) in expected.iter().zip(&types[3..]).enumerate() {
        if !(column.same_type(*given) || is_text(*column) && is_text(*given)) {
            let at = at + 1;
            let column = column.bare().name(context);
            let given = given.bare().name(context);
            return invalid(format!(
                "column {at} of the partition key has type {column}, but supplied value is of type {given}"
            ));
        }
    }
    Ok(Datum::Bool(
        partition_hash(key, &expected)? % u64::from(modulus.unsigned_abs()) == u64::from(remainder.unsigned_abs()),
    ))
}
