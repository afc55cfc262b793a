//! The request for a forwarded query, and the parts of its answer. Only computes of the same release exchange them.
//!
//! The request is a message of Protocol Buffers. The answer is any number of [`ROWS`], and then [`END`] or [`DECLINED`]. Values have
//! their form of temporary files.
//!
//! A replica declines the request of another release, and the query then runs on the primary. Version 0.4.0 begins a request with its
//! release and the length 5 before it. That byte is no valid tag, so neither version can mistake the other's request for its own.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_executor::{read_tagged, write_tagged};
use alluvium_settings::{MirroredSettings, SettingRole};
use alluvium_storage::varint::{DecodeError, Input, put_varint};
use alluvium_types::{DataType, Datum, Row};
use prost::Message;

use crate::plans::carried::{Decoded, put_type, read_type};

/// The maximum size of the request for a forwarded query.
pub const MAX_FORWARDED_REQUEST_BYTES: usize = 16 << 20;
/// The maximum size of the rows of a forwarded query.
pub const MAX_FORWARDED_RESULT_BYTES: usize = 64 << 20;

/// The release of this program.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The first byte of a part with whole rows.
pub(crate) const ROWS: u8 = b'R';
/// The first byte of the part that makes the rows valid. It has one row with the OIDs of the tables that were read.
pub(crate) const END: u8 = b'E';
/// The first byte of the part that voids the rows. It has the reason as text.
pub(crate) const DECLINED: u8 = b'D';

/// A query with everything that its result depends on.
#[derive(PartialEq, Message)]
pub(crate) struct Request {
    #[prost(uint32, tag = "1")]
    pub database: u32,
    #[prost(uint32, tag = "2")]
    pub login_role: u32,
    /// The LSN of the snapshot, which is durable.
    #[prost(uint64, tag = "3")]
    pub snapshot: u64,
    #[prost(int64, tag = "4")]
    pub transaction_timestamp_us: i64,
    #[prost(int64, tag = "5")]
    pub statement_timestamp_us: i64,
    #[prost(message, required, tag = "6")]
    pub settings: RequestSettings,
    /// The query, or the PREPARE or EXPLAIN statement that contains it.
    #[prost(string, tag = "7")]
    pub text: String,
    /// The EXPLAIN statement whose output is wanted in place of the rows.
    #[prost(string, optional, tag = "8")]
    pub explain: Option<String>,
    /// The types of the parameters, as [`encode_types`] writes them.
    #[prost(bytes = "vec", tag = "9")]
    pub parameters: Vec<u8>,
    /// The types of the query's columns on the primary, in the same form.
    #[prost(bytes = "vec", tag = "10")]
    pub columns: Vec<u8>,
    /// The values of the parameters, as [`put_row`] writes them.
    #[prost(bytes = "vec", tag = "11")]
    pub values: Vec<u8>,
    /// The sender's [`RELEASE`]. It has the highest tag and is written last, so a truncated request lacks it.
    #[prost(string, tag = "15")]
    pub release: String,
}

impl Request {
    /// Decodes a request of this release.
    pub fn read(bytes: &[u8]) -> Decoded<Self> {
        let request = Self::decode(bytes).ok().filter(|request| request.release == RELEASE);
        request.ok_or(DecodeError("the replica runs another release"))
    }
}

/// [`MirroredSettings`] in a request.
#[derive(PartialEq, Message)]
pub(crate) struct RequestSettings {
    #[prost(uint32, tag = "1")]
    session_role: u32,
    #[prost(bool, tag = "2")]
    is_session_role_superuser: bool,
    #[prost(uint32, tag = "3")]
    role: u32,
    #[prost(bool, tag = "4")]
    is_role_superuser: bool,
    #[prost(message, repeated, tag = "5")]
    texts: Vec<SettingText>,
}

#[derive(PartialEq, Message)]
struct SettingText {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    text: String,
}

impl From<MirroredSettings> for RequestSettings {
    fn from(MirroredSettings { session_role, role, texts }: MirroredSettings) -> Self {
        Self {
            session_role: session_role.oid,
            is_session_role_superuser: session_role.superuser,
            role: role.oid,
            is_role_superuser: role.superuser,
            texts: texts.into_iter().map(|(name, text)| SettingText { name, text: text.to_string() }).collect(),
        }
    }
}

impl From<&RequestSettings> for MirroredSettings {
    fn from(sent: &RequestSettings) -> Self {
        Self {
            session_role: SettingRole { oid: sent.session_role, superuser: sent.is_session_role_superuser },
            role: SettingRole { oid: sent.role, superuser: sent.is_role_superuser },
            texts: sent.texts.iter().map(|setting| (setting.name.clone(), Arc::from(&*setting.text))).collect(),
        }
    }
}

/// Encodes types one after another, in the form that prepared statements have when they move.
pub(crate) fn encode_types(types: &[DataType]) -> Vec<u8> {
    let mut out = Vec::new();
    types.iter().for_each(|data_type| put_type(&mut out, *data_type));
    out
}

/// Reverses [`encode_types`].
pub(crate) fn decode_types(bytes: &[u8]) -> Result<Vec<DataType>> {
    let mut input = Input::new(bytes);
    let types = std::iter::from_fn(|| (!input.is_empty()).then(|| read_type(&mut input)));
    types.collect::<Decoded<_>>().map_err(|error| SqlError::internal(error.0))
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
        let settings = || MirroredSettings { session_role: role, role: SettingRole::default(), texts: texts.clone() };
        let types = [DataType::INT4, DataType::TEXT];
        let mut request = Request {
            database: 5,
            login_role: 10,
            snapshot: 1 << 40,
            transaction_timestamp_us: -1,
            statement_timestamp_us: 2,
            settings: settings().into(),
            text: "SELECT $1".to_owned(),
            explain: None,
            parameters: encode_types(&types),
            columns: encode_types(&[DataType::INT4]),
            values,
            release: RELEASE.to_owned(),
        };
        let bytes = request.encode_to_vec();
        assert_eq!(Request::read(&bytes).unwrap(), request);
        assert_eq!(MirroredSettings::from(&request.settings), settings());
        assert_eq!(decode_types(&request.parameters).unwrap(), types);
        assert!(decode_types(&request.parameters[..1]).is_err());
        assert!((0..bytes.len()).all(|length| Request::read(&bytes[..length]).is_err()));
        // Version 0.4.0 reads its release from the first bytes.
        assert_ne!(Input::new(&bytes).bytes(), Ok(&b"0.4.0"[..]));
        request.release.push('1');
        assert!(Request::read(&request.encode_to_vec()).is_err());
    }

    #[test]
    fn a_request_of_version_0_4_0_is_declined() {
        let bytes = b"\x050.4.0\x05\x0a\x64\x01\x02\x0a\x01\x0a\x01\x00\x08SELECT 1\x00\x00\x01\x17\x00\x00\x00\x00\x00\x01\x00";
        assert_eq!(Request::read(bytes), Err(DecodeError("the replica runs another release")));
    }
}
