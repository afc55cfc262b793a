//! ASCII armor (RFC 4880, section 6): Base64 with headers and a checksum.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, supervision};

use super::failure;
use crate::functions::framework::define::{array, bytea, scalar, string};
use crate::functions::strings::binary_string::{decode_base64, encode_base64};
use crate::functions::{FunctionRows, ScalarFunction, TableBody, TableFunction, ValueContext};
use crate::{BaseType, DataType as T, Datum};

const TEXTS: T = T::array_of(BaseType::Text);

pub(in super::super) static FUNCTIONS: &[ScalarFunction] = &[
    scalar("armor", &[T::BYTEA], T::TEXT, armor),
    scalar("armor", &[T::BYTEA, TEXTS, TEXTS], T::TEXT, armor),
    scalar("dearmor", &[T::TEXT], T::BYTEA, dearmor),
];

pub(in super::super) static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "pgp_armor_headers",
    args: &[T::TEXT],
    columns: &[("key", T::TEXT), ("value", T::TEXT)],
    body: TableBody::Plain(headers),
}];

fn corrupt() -> SqlError {
    failure("Corrupt ascii-armor")
}

/// CRC-24 (section 6.1).
fn checksum(data: &[u8]) -> Result<[u8; 3]> {
    const INITIAL: u32 = 0xb7_04ce;
    const GENERATOR: u32 = 0x186_4cfb;
    let shift = |crc: u32, _| (crc << 1) ^ if crc & 0x80_0000 == 0 { 0 } else { GENERATOR };
    let mut crc = INITIAL;
    for piece in memory::pieces(data) {
        crc = piece?.iter().fold(crc, |crc, byte| (0..8).fold(crc ^ (u32::from(*byte) << 16), shift));
    }
    let [_, bytes @ ..] = crc.to_be_bytes();
    Ok(bytes)
}

fn armor(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let data = bytea(&args[0])?;
    let mut out = String::from("-----BEGIN PGP MESSAGE-----\n");
    if let [_, keys, values] = args {
        let keys = array(keys)?;
        let values = array(values)?;
        let mismatch = |message| Err(SqlError::new(SqlState::new("2202E"), message));
        if keys.dimensions.len() > 1 || keys.dimensions.len() != values.dimensions.len() {
            return mismatch("wrong number of array subscripts");
        } else if keys.elements.len() != values.elements.len() {
            return mismatch("mismatched array dimensions");
        }
        for (key, value) in keys.elements.iter().zip(&values.elements) {
            out.extend([header_part(key, "key")?, ": ", header_part(value, "value")?, "\n"]);
        }
    }
    let _reserved = memory::reserve_value(out.len() + data.len() / 57 * 77 + 128)?;
    out.extend(["\n", encode_base64(data)?.trim_end(), if data.is_empty() { "=" } else { "\n=" }]);
    out.extend([&encode_base64(&checksum(data)?)?, "\n-----END PGP MESSAGE-----\n"]);
    Ok(Datum::text(out))
}

fn header_part<'a>(value: &'a Datum, part: &str) -> Result<&'a str> {
    if value.is_null() {
        return Err(SqlError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            format!("null value not allowed for header {part}"),
        ));
    }
    let forbidden = match string(value)? {
        text if !text.is_ascii() => "non-ASCII characters",
        text if part == "key" && text.contains(": ") => "\": \"",
        text if text.contains('\n') => "newlines",
        text => return Ok(text),
    };
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("header {part} must not contain {forbidden}")))
}

/// The lines of the headers of the first armored block, and its text after them.
fn split(text: &str) -> Result<(&str, &str)> {
    let line_at = |text: &str, start| {
        text.match_indices(start).map(|(at, _)| at).find(|at| *at == 0 || text[..*at].ends_with('\n'))
    };
    let begin = line_at(text, "-----BEGIN").ok_or_else(corrupt)?;
    let (_, inside) = text[begin..].split_once('\n').ok_or_else(corrupt)?;
    let inside = &inside[..line_at(inside, "-----END").ok_or_else(corrupt)?];
    let headers = inside.split_inclusive('\n').take_while(|line| !line.starts_with(['\n', '\r']));
    Ok(inside.split_at(headers.map(str::len).sum()))
}

fn dearmor(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let (data, sum) = split(string(&args[0])?)?.1.rsplit_once('=').ok_or_else(corrupt)?;
    let decode =
        |text| decode_base64(text).map_err(|error| if error.code().starts_with("22") { corrupt() } else { error });
    let data = decode(data)?;
    if decode(sum)? == checksum(&data)? { Ok(Datum::Bytea(data.into())) } else { Err(corrupt()) }
}

fn headers(_: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    let text = if args[0].is_null() { "" } else { split(string(&args[0])?)?.0 };
    let row = |line: &str| {
        supervision::poll()?;
        let (key, value) = line.split_once(": ").ok_or_else(corrupt)?;
        Ok(vec![Datum::text(key), Datum::text(value)])
    };
    Ok(Box::new(text.lines().map(row).collect::<Result<Vec<_>>>()?.into_iter().map(Ok)))
}
