//! MAC addresses: `macaddr` and `macaddr8`. The stored form and the binary format are the address's bytes.

use std::fmt::Write;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{Cast, ExtensionType, Order};
use crate::cast::CastContext;
use crate::functions::comparisons;
use crate::functions::framework::define::scalar;
use crate::text::invalid_input;
use crate::{BaseType, Category, DataType, Datum, TypeInfo};

const MAC: DataType = DataType::new(BaseType::Macaddr);
const MAC8: DataType = DataType::new(BaseType::Macaddr8);

/// Length of the prefix that identifies the manufacturer.
const MANUFACTURER_BYTES: usize = 3;

/// `macaddr`: six bytes.
pub static MACADDR: ExtensionType = ExtensionType {
    info: TypeInfo {
        base: BaseType::Macaddr,
        name: "macaddr",
        sql_name: "macaddr",
        length: 6,
        category: Category::UserDefined,
        preferred: false,
        array_oid: 1040,
    },
    input: |text, _| parse_macaddr(text).map(Vec::from),
    output: |value, _, out| format_macaddr(value, out),
    receive: |message| Ok((message.len() == 6).then(|| message.to_vec())),
    send: |value, out| out.extend_from_slice(value),
    order: Order::fixed::<6>(),
    modifier: None,
    casts: &[Cast { from: MAC8.base, to: MAC.base, context: CastContext::Implicit, convert: narrow }],
    functions: &[
        &comparisons(&[MAC; 2]),
        &[
            scalar("~", &[MAC], MAC, |_, args| combine(&MACADDR, &args[0], &args[0], |a, _| !a)).infix(),
            scalar("&", &[MAC, MAC], MAC, |_, args| combine(&MACADDR, &args[0], &args[1], |a, b| a & b)).infix(),
            scalar("|", &[MAC, MAC], MAC, |_, args| combine(&MACADDR, &args[0], &args[1], |a, b| a | b)).infix(),
            scalar("trunc", &[MAC], MAC, |_, args| {
                change(&MACADDR, &args[0], |bytes| bytes[MANUFACTURER_BYTES..].fill(0))
            }),
        ],
    ],
};

/// `macaddr8`: eight bytes.
pub static MACADDR8: ExtensionType = ExtensionType {
    info: TypeInfo {
        base: BaseType::Macaddr8,
        name: "macaddr8",
        sql_name: "macaddr8",
        length: 8,
        category: Category::UserDefined,
        preferred: false,
        array_oid: 775,
    },
    input: |text, _| parse_macaddr8(text).map(Vec::from),
    output: |value, _, out| format_macaddr(value, out),
    receive: |message| Ok((message.len() == 8).then(|| message.to_vec())),
    send: |value, out| out.extend_from_slice(value),
    order: Order::fixed::<8>(),
    modifier: None,
    casts: &[Cast { from: MAC.base, to: MAC8.base, context: CastContext::Implicit, convert: widen }],
    functions: &[
        &comparisons(&[MAC8; 2]),
        &[
            scalar("~", &[MAC8], MAC8, |_, args| combine(&MACADDR8, &args[0], &args[0], |a, _| !a)).infix(),
            scalar("&", &[MAC8, MAC8], MAC8, |_, args| combine(&MACADDR8, &args[0], &args[1], |a, b| a & b)).infix(),
            scalar("|", &[MAC8, MAC8], MAC8, |_, args| combine(&MACADDR8, &args[0], &args[1], |a, b| a | b)).infix(),
            scalar("trunc", &[MAC8], MAC8, |_, args| {
                change(&MACADDR8, &args[0], |bytes| bytes[MANUFACTURER_BYTES..].fill(0))
            }),
            scalar("macaddr8_set7bit", &[MAC8], MAC8, |_, args| change(&MACADDR8, &args[0], |bytes| bytes[0] |= 2)),
        ],
    ],
};

fn combine(of: &'static ExtensionType, left: &Datum, right: &Datum, with: fn(u8, u8) -> u8) -> Result<Datum> {
    let pairs = of.bytes(left)?.iter().zip(of.bytes(right)?);
    Ok(of.datum(pairs.map(|(a, b)| with(*a, *b)).collect::<Vec<_>>()))
}

fn change(of: &'static ExtensionType, value: &Datum, edit: fn(&mut [u8])) -> Result<Datum> {
    let mut bytes = of.bytes(value)?.to_vec();
    edit(&mut bytes);
    Ok(of.datum(bytes))
}

fn widen(value: &Datum) -> Result<Datum> {
    let (manufacturer, device) = MACADDR.bytes(value)?.split_at(MANUFACTURER_BYTES);
    Ok(MACADDR8.datum([manufacturer, &[0xff, 0xfe], device].concat()))
}

fn narrow(value: &Datum) -> Result<Datum> {
    if let [a, b, c, 0xff, 0xfe, d, e, f] = *MACADDR8.bytes(value)? {
        return Ok(MACADDR.datum([a, b, c, d, e, f]));
    }
    let message = "macaddr8 data out of range to convert to macaddr";
    let hint = "Only addresses with FF and FE in the 4th and 5th bytes from the left, as in \
                xx:xx:xx:ff:fe:xx:xx:xx, can be converted from macaddr8 to macaddr.";
    Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message).with_hint(hint))
}

/// Reads a MAC address in any of its forms: `08:00:2b:01:02:03`, with `-`, in groups of two, three or six digits.
fn parse_macaddr(text: &str) -> Result<[u8; 6]> {
    let refuse = || invalid_input("macaddr", text);
    let trimmed = text.trim();
    let separator = trimmed.chars().find(|c| matches!(c, ':' | '-' | '.'));
    let parts: Vec<&str> = separator.map_or_else(|| vec![trimmed], |separator| trimmed.split(separator).collect());
    let mut digits = String::new();
    let length = match (parts.len(), separator) {
        (6, Some(':' | '-')) => 2,
        (2, Some(':' | '-')) => 6,
        (3, Some('-' | '.')) => 4,
        (1, None) => 12,
        _ => return Err(refuse()),
    };
    for part in parts {
        // Groups of two may leave out a leading zero.
        if part.is_empty() || part.len() > length || length > 2 && part.len() != length {
            return Err(refuse());
        }
        let _ = write!(digits, "{part:0>length$}");
    }
    if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(refuse());
    }
    let number = u64::from_str_radix(&digits, 16).map_err(|_| refuse())?;
    let mut bytes = [0; 6];
    bytes.copy_from_slice(&number.to_be_bytes()[2..]);
    Ok(bytes)
}

/// Parses eight hexadecimal bytes, with at most one separator between any two. A six-byte address is expanded by
/// inserting `ff:fe` in the middle.
fn parse_macaddr8(text: &str) -> Result<[u8; 8]> {
    let refuse = || invalid_input("macaddr8", text);
    let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8).ok_or_else(refuse);
    let mut bytes = Vec::with_capacity(8);
    let mut separator = None;
    let mut rest = text.trim().as_bytes();
    while let [high, low, after @ ..] = rest {
        bytes.push(digit(*high)? << 4 | digit(*low)?);
        rest = match after {
            [mark @ (b':' | b'-' | b'.'), after @ ..]
                if !after.is_empty() && *separator.get_or_insert(*mark) == *mark =>
            {
                after
            }
            _ => after,
        };
    }
    match (rest, bytes.as_slice()) {
        ([], [a, b, c, d, e, f]) => Ok([*a, *b, *c, 0xff, 0xfe, *d, *e, *f]),
        ([], bytes) => bytes.try_into().map_err(|_| refuse()),
        _ => Err(refuse()),
    }
}

/// Appends a MAC address such as `08:00:2b:01:02:03`.
fn format_macaddr(bytes: &[u8], out: &mut String) {
    for (at, byte) in bytes.iter().enumerate() {
        let _ = write!(out, "{}{byte:02x}", if at > 0 { ":" } else { "" });
    }
}
