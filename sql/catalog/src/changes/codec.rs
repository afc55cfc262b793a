//! The stored form of a [`Change`]. The feed keeps the list of its descriptions beside it.
//!
//! ```text
//! row        1 insert, 2 update, 3 delete; + 8 with an old row; + 16 for a half of an update ·
//!            for each filter: old passes + 2 × new passes · old row · new row
//!            a new row has a value for each column, and an old one for each column of the replica identity
//! value      varint: 0 NULL, 1 unchanged, or 2 + length and then the bytes of `alluvium_types::codec`
//! truncate   4 · cascade + 2 × restart identity
//! message    5 · length of the prefix varint · prefix · content
//! ```

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::varint::{Input, put_bytes, put_varint};
use alluvium_types::Datum;
use alluvium_types::codec::{decode_shaped, encode_shaped};
use bytes::Bytes;

use super::{Change, ColumnDescription, Description, FilterResult, RowAction, RowChange, Value};

const TRUNCATE: u8 = 4;
const MESSAGE: u8 = 5;
const HAS_OLD: u8 = 8;
const HALF: u8 = 16;

const NULL: u8 = 0;
const UNCHANGED: u8 = 1;
/// The tag that marks a zero-length value in an encoded change.
const EMPTY: u64 = 2;

#[cold]
pub(super) fn damaged(reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("a change in the change feed is malformed: {reason}"))
}

/// A row change before it is stored. Its rows are those of the table, with dropped columns.
pub struct RowChangeEncoder<'a> {
    pub action: RowAction,
    /// The old row, of which only the replica identity columns are read.
    pub old: Option<&'a [Datum]>,
    pub new: Option<&'a [Datum]>,
    /// The positions in `new` that are [`Value::Unchanged`].
    pub unchanged: &'a [usize],
    pub filters: &'a [FilterResult],
}

impl RowChangeEncoder<'_> {
    /// Appends the row change in the form that the change feed stores.
    pub fn encode(&self, description: &Description, out: &mut Vec<u8>) {
        out.push(self.action as u8 + if self.old.is_some() { HAS_OLD } else { 0 });
        out.extend(self.filters.iter().map(|passes| pack(passes.old, passes.new)));
        let columns = || description.table.columns.iter().map(|column| (usize::from(column.number) - 1, column));
        if let Some(old) = self.old {
            for (position, column) in columns().filter(|(_, column)| column.is_identity) {
                put_value(&old[position], column, out);
            }
        }
        if let Some(new) = self.new {
            for (position, column) in columns() {
                if self.unchanged.contains(&position) {
                    out.push(UNCHANGED);
                } else {
                    put_value(&new[position], column, out);
                }
            }
        }
    }

    /// Appends the stored form of a deletion or an insertion that is a half of an update.
    pub fn encode_half(&self, description: &Description, out: &mut Vec<u8>) {
        let at = out.len();
        self.encode(description, out);
        out[at] += HALF;
    }
}

fn put_value(value: &Datum, column: &ColumnDescription, out: &mut Vec<u8>) {
    let at = out.len();
    out.push(NULL);
    if value.is_null() {
        return;
    }
    encode_shaped(value, column.shape.as_ref(), out);
    let tag = EMPTY + (out.len() - at - 1) as u64;
    if tag < 0x80 {
        out[at] = tag as u8;
    } else {
        let mut varint = Vec::new();
        put_varint(&mut varint, tag);
        out.splice(at..=at, varint);
    }
}

/// Calls `visit` for each value of a stored row change, with the position of its column in the description and its stored length.
/// An unchanged value has no length, like NULL.
pub(super) fn for_each_length(
    change: &[u8],
    description: &Description,
    mut visit: impl FnMut(usize, Option<usize>),
) -> Result<()> {
    let mut input = Input::new(change);
    let kind = input.byte().map_err(damaged)?;
    input.take(description.publications.iter().filter(|by| by.has_filter).count()).map_err(damaged)?;
    let columns = &description.table.columns;
    let old = (0..columns.len()).filter(|at| kind & HAS_OLD != 0 && columns[*at].is_identity);
    let new = (0..columns.len()).filter(|_| kind & !(HAS_OLD | HALF) != RowAction::Delete as u8);
    for at in old.chain(new) {
        let length = input.varint().map_err(damaged)?.checked_sub(EMPTY).map(|length| length as usize);
        input.take(length.unwrap_or(0)).map_err(damaged)?;
        visit(at, length);
    }
    Ok(())
}

fn pack(first: bool, second: bool) -> u8 {
    u8::from(first) + 2 * u8::from(second)
}

fn unpack(input: &mut Input<'_>) -> Result<(bool, bool)> {
    match input.byte().map_err(damaged)? {
        flags @ 0..4 => Ok((flags & 1 != 0, flags & 2 != 0)),
        _ => Err(damaged("unknown flags")),
    }
}

/// Returns the change feed's encoding of [`Change::Truncate`].
pub fn encode_truncate(cascade: bool, restart_identity: bool) -> [u8; 2] {
    [TRUNCATE, pack(cascade, restart_identity)]
}

/// Returns the change feed's encoding of [`Change::Message`].
pub fn encode_message(prefix: &str, content: &[u8]) -> Vec<u8> {
    let mut out = vec![MESSAGE];
    put_bytes(&mut out, prefix.as_bytes());
    out.extend_from_slice(content);
    out
}

impl Change {
    /// Decodes a change of the change feed, given the descriptions of its tables. Fails with XX001 if it is malformed.
    pub fn decode(bytes: &Bytes, mut descriptions: Vec<Arc<Description>>) -> Result<Self> {
        let mut input = Input::new(bytes);
        let change = match input.byte().map_err(damaged)? {
            MESSAGE => {
                let prefix = std::str::from_utf8(input.bytes().map_err(damaged)?).map_err(damaged)?.to_owned();
                return Ok(Self::Message { prefix, content: bytes.slice_ref(input.rest()) });
            }
            TRUNCATE => {
                let (cascade, restart_identity) = unpack(&mut input)?;
                Self::Truncate { tables: descriptions, cascade, restart_identity }
            }
            kind => {
                let description = descriptions.pop().ok_or_else(|| damaged("a row has no table"))?;
                Self::Row(take_row_change(kind, description, &mut input)?)
            }
        };
        if input.is_empty() { Ok(change) } else { Err(damaged("trailing bytes")) }
    }
}

fn take_row_change(kind: u8, description: Arc<Description>, input: &mut Input<'_>) -> Result<RowChange> {
    let has_old = kind & HAS_OLD != 0;
    let action = match kind & !(HAS_OLD | HALF) {
        1 if !has_old => RowAction::Insert,
        2 => RowAction::Update,
        3 => RowAction::Delete,
        _ => return Err(damaged("unknown kind")),
    };
    let mut filters = Vec::new();
    for _ in description.publications.iter().filter(|by| by.has_filter) {
        let (old, new) = unpack(input)?;
        filters.push(FilterResult { old, new });
    }
    let columns = &description.table.columns;
    let old = has_old.then(|| take_row(columns, false, input)).transpose()?;
    let new = (action != RowAction::Delete).then(|| take_row(columns, true, input)).transpose()?;
    let cause = if kind & HALF == 0 { action } else { RowAction::Update };
    Ok(RowChange { action, cause, description, old, new, filters })
}

fn take_row(columns: &[ColumnDescription], is_whole: bool, input: &mut Input<'_>) -> Result<Vec<Value>> {
    let mut row = Vec::with_capacity(columns.len());
    for column in columns {
        let tag = if is_whole || column.is_identity { input.varint().map_err(damaged)? } else { u64::from(NULL) };
        row.push(match tag.checked_sub(EMPTY) {
            Some(length) => {
                let bytes = input.take(length as usize).map_err(damaged)?;
                Value::Datum(decode_shaped(column.data_type, column.shape.as_ref(), bytes)?)
            }
            None if tag == u64::from(NULL) => Value::Null,
            None => Value::Unchanged,
        });
    }
    Ok(row)
}
