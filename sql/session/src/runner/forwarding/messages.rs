//! The request for a forwarded query, and the parts of its answer. Only computes of the same release exchange them.
//!
//! ```text
//! request: release | database | login role | snapshot | two timestamps | session role | role | settings
//!          | query | EXPLAIN, or empty | types of parameters | types of columns | number of values | values
//! answer:  any number of ROWS, then END or DECLINED
//! ```
//!
//! Numbers are variable-length integers, and lists and texts begin with their length. Values have their form of temporary files.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Oid;
use alluvium_executor::{read_tagged, write_tagged};
use alluvium_settings::{MirroredSettings, SettingRole};
use alluvium_storage::Lsn;
use alluvium_storage::varint::{DecodeError, Input, put_bytes, put_varint};
use alluvium_types::{DataType, Datum, Row};

use crate::plans::carried::{Decoded, put_type, read_text, read_type, read_u32};

/// The maximum size of the request for a forwarded query.
pub const MAX_FORWARDED_REQUEST_BYTES: usize = 16 << 20;
/// The maximum size of the rows of a forwarded query.
pub const MAX_FORWARDED_RESULT_BYTES: usize = 64 << 20;

const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The first byte of a part with whole rows.
pub(crate) const ROWS: u8 = b'R';
/// The first byte of the part that makes the rows valid. It has one row with the OIDs of the tables that were read.
pub(crate) const END: u8 = b'E';
/// The first byte of the part that voids the rows. It has the reason as text.
pub(crate) const DECLINED: u8 = b'D';

/// A query with everything that its result depends on.
#[derive(Debug, PartialEq)]
pub(crate) struct Request<'a> {
    pub database: Oid,
    pub login_role: Oid,
    /// The snapshot, which is durable.
    pub snapshot: Lsn,
    pub transaction_timestamp_us: i64,
    pub statement_timestamp_us: i64,
    pub settings: MirroredSettings,
    /// The query, or the PREPARE or EXPLAIN statement that contains it.
    pub text: &'a str,
    /// The EXPLAIN statement whose output is wanted in place of the rows.
    pub explain: Option<&'a str>,
    pub parameters: Vec<DataType>,
    /// The types of the query's columns on the primary.
    pub columns: Vec<DataType>,
    /// The values of the parameters, as [`put_row`] writes them.
    pub values: &'a [u8],
}

impl<'a> Request<'a> {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_bytes(&mut out, RELEASE.as_bytes());
        put_varint(&mut out, self.database.into());
        put_varint(&mut out, self.login_role.into());
        put_varint(&mut out, self.snapshot.0);
        put_varint(&mut out, self.transaction_timestamp_us.cast_unsigned());
        put_varint(&mut out, self.statement_timestamp_us.cast_unsigned());
        let MirroredSettings { session_role, role, texts } = &self.settings;
        for role in [session_role, role] {
            put_varint(&mut out, role.oid.into());
            out.push(role.superuser.into());
        }
        put_varint(&mut out, texts.len() as u64);
        for (name, text) in texts {
            put_bytes(&mut out, name.as_bytes());
            put_bytes(&mut out, text.as_bytes());
        }
        put_bytes(&mut out, self.text.as_bytes());
        put_bytes(&mut out, self.explain.unwrap_or_default().as_bytes());
        for types in [&self.parameters, &self.columns] {
            put_varint(&mut out, types.len() as u64);
            types.iter().for_each(|data_type| put_type(&mut out, *data_type));
        }
        put_bytes(&mut out, self.values);
        out
    }

    pub fn decode(bytes: &'a [u8]) -> Decoded<Self> {
        let input = &mut Input::new(bytes);
        if read_text(input)? != RELEASE {
            return Err(DecodeError("the replica runs another release"));
        }
        Ok(Self {
            database: read_u32(input)?,
            login_role: read_u32(input)?,
            snapshot: Lsn(input.varint()?),
            transaction_timestamp_us: input.varint()?.cast_signed(),
            statement_timestamp_us: input.varint()?.cast_signed(),
            settings: MirroredSettings {
                session_role: read_role(input)?,
                role: read_role(input)?,
                texts: read_list(input, |input| Ok((read_text(input)?.to_owned(), Arc::from(read_text(input)?))))?,
            },
            text: read_text(input)?,
            explain: Some(read_text(input)?).filter(|text| !text.is_empty()),
            parameters: read_list(input, read_type)?,
            columns: read_list(input, read_type)?,
            values: input.bytes()?,
        })
    }
}

fn read_role(input: &mut Input<'_>) -> Decoded<SettingRole> {
    Ok(SettingRole { oid: read_u32(input)?, superuser: input.byte()? != 0 })
}

fn read_list<T>(input: &mut Input<'_>, read: fn(&mut Input<'_>) -> Decoded<T>) -> Decoded<Vec<T>> {
    (0..input.varint()?).map(|_| read(input)).collect()
}

/// Appends a row. Returns false, with an incomplete row in `out`, if `out` would exceed `limit_bytes`.
#[must_use]
pub(crate) fn put_row(out: &mut Vec<u8>, row: &[Datum], limit_bytes: usize) -> bool {
    put_varint(out, row.len() as u64);
    for value in row {
        if value.heap_bytes() > limit_bytes || out.len() > limit_bytes {
            return false;
        }
        write_tagged(value, out);
    }
    out.len() <= limit_bytes
}

/// Takes a row from the beginning of `rest`.
pub(crate) fn take_row(rest: &mut &[u8]) -> Result<Row> {
    let mut input = Input::new(rest);
    let count = input.varint().map_err(|error| SqlError::internal(error.0))?;
    *rest = input.rest();
    (0..count).map(|_| read_tagged(rest)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_read_back_unless_it_is_cut_or_of_another_release() {
        let mut values = Vec::new();
        assert!(put_row(&mut values, &[Datum::Int4(7), Datum::Null], 100));
        assert!(matches!(take_row(&mut &values[..]).unwrap()[..], [Datum::Int4(7), Datum::Null]));
        assert!((0..values.len()).all(|length| take_row(&mut &values[..length]).is_err()));
        let role = SettingRole { oid: 10, superuser: true };
        let texts = vec![("app.tenant".to_owned(), Arc::from("a"))];
        let request = Request {
            database: 5,
            login_role: 10,
            snapshot: Lsn(1 << 40),
            transaction_timestamp_us: -1,
            statement_timestamp_us: 2,
            settings: MirroredSettings { session_role: role, role: SettingRole::default(), texts },
            text: "SELECT $1",
            explain: None,
            parameters: vec![DataType::INT4, DataType::TEXT],
            columns: vec![DataType::INT4],
            values: &values,
        };
        let mut bytes = request.encode();
        assert_eq!(Request::decode(&bytes).unwrap(), request);
        assert!((0..bytes.len()).all(|length| Request::decode(&bytes[..length]).is_err()));
        bytes[1] ^= 1;
        assert!(Request::decode(&bytes).is_err());
    }
}
