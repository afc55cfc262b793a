//! Transaction numbers and snapshots of them: `xid8`, `pg_snapshot` and the older `txid_snapshot`.
//!
//! A number is stored as eight bytes, big-endian. A snapshot is `xmin`, `xmax`, then the numbers in progress in ascending order.

use std::fmt::Write;

use alluvium_base::error::Result;

use super::{Cast, ExtensionType, Order};
use crate::cast::CastContext;
use crate::functions::framework::define::{scalar, session, unexpected};
use crate::functions::{FunctionRows, SessionFunction as F, TableBody, TableFunction, ValueContext, comparisons};
use crate::text::{invalid_input, parse_unsigned};
use crate::{BaseType, Category, DataType as T, Datum, TypeInfo};

const NEW: T = T::new(BaseType::PgSnapshot);
const OLD: T = T::new(BaseType::TxidSnapshot);

const fn info(base: BaseType, name: &'static str, length: i16, array_oid: u32) -> TypeInfo {
    TypeInfo { base, name, sql_name: name, length, category: Category::UserDefined, preferred: false, array_oid }
}

/// The definition of the type `xid8`.
pub static XID8: ExtensionType = ExtensionType {
    info: info(BaseType::Xid8, "xid8", 8, 271),
    input: |text, _| Ok(parse_unsigned(text, "xid8")?.to_be_bytes().to_vec()),
    output: |value, _, out| numbers(value).for_each(|number| _ = write!(out, "{number}")),
    receive: |message| Ok((message.len() == 8).then(|| message.to_vec())),
    send: |value, out| out.extend_from_slice(value),
    order: Order::fixed::<8>(),
    modifier: None,
    casts: &[Cast { from: BaseType::Xid8, to: BaseType::Xid, context: CastContext::Explicit, convert: narrow }],
    functions: &[
        &comparisons(&[T::XID8; 2]),
        &[
            scalar("xid", &[T::XID8], T::XID, |_, args| narrow(&args[0])),
            session(F::PgXactStatus, &[T::XID8], T::TEXT).volatile(),
            session(F::AlluviumAdvanceTransactionIds, &[T::XID8], T::XID8).volatile(),
            session(F::TxidStatus, &[T::INT8], T::TEXT).volatile(),
        ],
    ],
};

/// The definition of the type `pg_snapshot`.
pub static PG_SNAPSHOT: ExtensionType = ExtensionType {
    functions: &[&[
        session(F::PgCurrentSnapshot, &[], NEW),
        scalar("pg_snapshot_xmin", &[NEW], T::XID8, |_, args| Ok(xid8(parts(&args[0])?[0]))),
        scalar("pg_snapshot_xmax", &[NEW], T::XID8, |_, args| Ok(xid8(parts(&args[0])?[1]))),
        scalar("pg_visible_in_snapshot", &[T::XID8, NEW], T::BOOL, is_visible),
    ]],
    ..snapshot_type(info(BaseType::PgSnapshot, "pg_snapshot", -1, 5039))
};

/// `txid_snapshot`, whose numbers are of type bigint.
pub static TXID_SNAPSHOT: ExtensionType = ExtensionType {
    functions: &[&[
        session(F::TxidCurrentSnapshot, &[], OLD),
        scalar("txid_snapshot_xmin", &[OLD], T::INT8, |_, args| Ok(bigint(parts(&args[0])?[0]))),
        scalar("txid_snapshot_xmax", &[OLD], T::INT8, |_, args| Ok(bigint(parts(&args[0])?[1]))),
        scalar("txid_visible_in_snapshot", &[T::INT8, OLD], T::BOOL, is_visible),
    ]],
    ..snapshot_type(info(BaseType::TxidSnapshot, "txid_snapshot", -1, 2949))
};

/// The functions that list the transactions in progress in a snapshot.
pub(crate) static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "pg_snapshot_xip",
        args: &[NEW],
        columns: &[("pg_snapshot_xip", T::XID8)],
        body: TableBody::Plain(|_, args| in_progress(&args[0], xid8)),
    },
    TableFunction {
        name: "txid_snapshot_xip",
        args: &[OLD],
        columns: &[("txid_snapshot_xip", T::INT8)],
        body: TableBody::Plain(|_, args| in_progress(&args[0], bigint)),
    },
];

const fn snapshot_type(info: TypeInfo) -> ExtensionType {
    ExtensionType {
        info,
        input: |text, _| parse(text).and_then(stored).ok_or_else(|| invalid_input("pg_snapshot", text)),
        output: |value, _, out| {
            for (at, number) in numbers(value).enumerate() {
                _ = write!(out, "{}{number}{}", if at > 2 { "," } else { "" }, if at < 2 { ":" } else { "" });
            }
        },
        receive: |message| {
            let Some((count, rest)) = message.split_first_chunk::<4>() else { return Ok(None) };
            Ok(stored(numbers(rest).collect()).filter(|_| rest.len() == 8 * (u32::from_be_bytes(*count) as usize + 2)))
        },
        send: |value, out| {
            out.extend((value.len() as u32 / 8).saturating_sub(2).to_be_bytes());
            out.extend_from_slice(value);
        },
        order: Order::BYTEWISE,
        modifier: None,
        casts: &[],
        functions: &[],
    }
}

/// A transaction's number as an `xid8`.
pub fn xid8(number: u64) -> Datum {
    XID8.datum(number.to_be_bytes())
}

fn bigint(number: u64) -> Datum {
    Datum::Int8(number.cast_signed())
}

/// The number that an `xid8` or a bigint holds.
pub fn number_of(value: &Datum) -> Result<u64> {
    match value {
        Datum::Int8(number) => Ok(number.cast_unsigned()),
        other => numbers(XID8.bytes(other)?).next().ok_or_else(|| unexpected(other)),
    }
}

fn narrow(value: &Datum) -> Result<Datum> {
    Ok(Datum::Oid(number_of(value)? as u32))
}

fn numbers(bytes: &[u8]) -> impl Iterator<Item = u64> {
    bytes.as_chunks::<8>().0.iter().map(|number| u64::from_be_bytes(*number))
}

/// The stored form of `xmin`, `xmax` and the numbers in progress; `None` if they are out of order.
pub fn stored(mut numbers: Vec<u64>) -> Option<Vec<u8>> {
    let mut listed = numbers.split_off(numbers.len().min(2));
    let &[xmin, xmax] = numbers.as_slice() else { return None };
    let is_valid =
        (1..=xmax).contains(&xmin) && listed.is_sorted() && listed.iter().all(|number| (xmin..xmax).contains(number));
    listed.dedup();
    is_valid.then(|| numbers.iter().chain(&listed).flat_map(|number| number.to_be_bytes()).collect())
}

fn parse(text: &str) -> Option<Vec<u64>> {
    let (xmin, rest) = text.split_once(':')?;
    let (xmax, listed) = rest.split_once(':')?;
    [xmin, xmax]
        .into_iter()
        .chain(listed.split_terminator(','))
        .map(|digits| digits.trim().parse::<i64>().ok()?.try_into().ok())
        .collect()
}

fn parts(snapshot: &Datum) -> Result<Vec<u64>> {
    match snapshot {
        Datum::Extension(value) if value.bytes.len() >= 16 => Ok(numbers(&value.bytes).collect()),
        other => Err(unexpected(other)),
    }
}

fn is_visible(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let number = number_of(&args[0])?;
    let snapshot = parts(&args[1])?;
    Ok(Datum::Bool(number < snapshot[1] && !snapshot[2..].contains(&number)))
}

fn in_progress(snapshot: &Datum, shown: fn(u64) -> Datum) -> Result<FunctionRows> {
    let all = if snapshot.is_null() { Vec::new() } else { parts(snapshot)? };
    Ok(Box::new(all.into_iter().skip(2).map(move |number| Ok(vec![shown(number)]))))
}
