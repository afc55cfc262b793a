//! The footer of a Parquet file: its schema, and the places of the column chunks of each row group.

use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::memory;
use parquet::schema::types::TypePtr;

use super::super::download::{Download, Object};
use super::declared::Metadata;
use super::thrift::{Kind, Reader, required};
use super::{beyond_limit, invalid, schema};

/// The first request reads this much of a file's end: most footers, and all of a small file.
const TAIL_BYTES: u64 = 256 << 10;
/// Longest footer.
pub(super) const MAX_FOOTER_BYTES: u64 = 64 << 20;
/// The size of the trailer after the footer, which holds the footer's length and the file signature.
const TRAILER_BYTES: u64 = 8;

/// The parts of a footer that COPY needs.
pub(super) struct Footer {
    pub(super) schema: TypePtr,
    pub(super) metadata: Metadata,
    /// The sum of the rows of `groups`.
    pub(super) rows: u64,
    pub(super) groups: Vec<RowGroup>,
}

pub(super) struct RowGroup {
    pub(super) rows: u64,
    pub(super) chunks: Vec<Chunk>,
}

/// The pages of one primitive column in one row group. The counts are declared by the file, so they serve only as estimates.
pub(super) struct Chunk {
    pub(super) codec: i32,
    /// The declared byte range of the chunk. It may lie outside the file.
    pub(super) range: Range<u64>,
    pub(super) is_in_other_file: bool,
    pub(super) values: u64,
    pub(super) decoded_bytes: u64,
}

impl Footer {
    pub(super) fn read(object: &Arc<Object>) -> Result<Footer> {
        let range = range_in(object)?;
        let mut download = Download::start(object, range.clone(), range.end - range.start);
        let mut schema = None;
        let mut metadata = Metadata::default();
        let mut rows = None;
        let mut groups = Vec::new();
        let mut held_bytes = 0;
        Reader::new(&mut download, range.start).fields(Kind::MESSAGE, |reader, field, kind| match field {
            2 => schema::read(reader, kind).map(|root| schema = Some(root)),
            3 => reader.integer(kind).map(|count| rows = Some(count)),
            4 => reader.items(kind, |reader, kind| {
                RowGroup::read(reader, kind, &mut held_bytes).map(|group| groups.push(group))
            }),
            5 => reader.items(kind, |reader, kind| read_key_value(reader, kind, &mut metadata)),
            _ => reader.skip(kind),
        })?;
        let rows = required(rows, "num_rows")?;
        if rows != groups.iter().map(|group| group.rows).fold(0, u64::saturating_add) {
            return Err(invalid("The row counts of the row groups do not add up to that of the file."));
        }
        Ok(Footer { schema: required(schema, "schema")?, metadata, rows, groups })
    }
}

/// The place of the footer.
fn range_in(object: &Arc<Object>) -> Result<Range<u64>> {
    let length = match object.tail(TAIL_BYTES)?.last_chunk::<8>() {
        Some([a, b, c, d, b'P', b'A', b'R', b'1']) => u64::from(u32::from_le_bytes([*a, *b, *c, *d])),
        Some([.., b'P', b'A', b'R', b'E']) => return Err(SqlError::unsupported("an encrypted Parquet file")),
        _ => return Err(invalid("It does not end with \"PAR1\".")),
    };
    if length + TRAILER_BYTES > object.bytes() {
        return Err(invalid("Its footer is longer than the file."));
    }
    if length > MAX_FOOTER_BYTES {
        return Err(beyond_limit(format!("the footer of a Parquet file is longer than {MAX_FOOTER_BYTES} bytes")));
    }
    let end = object.bytes() - TRAILER_BYTES;
    Ok(end - length..end)
}

/// Reads an entry of the application's metadata, and keeps it if it affects the meaning of a column.
fn read_key_value(reader: &mut Reader<'_>, kind: Kind, metadata: &mut Metadata) -> Result<()> {
    let mut key = String::new();
    reader.fields(kind, |reader, field, kind| match field {
        1 => {
            key = reader.text(kind)?;
            metadata.note_key(&key);
            Ok(())
        }
        2 if let Some(place) = metadata.place_of(&key) => reader.text(kind).map(|value| *place = Some(value)),
        _ => reader.skip(kind),
    })
}

impl RowGroup {
    /// Reads the metadata of a row group. `held_bytes` is the memory of all groups so far. It has its own limit,
    /// because the decoded metadata is larger than its encoding.
    fn read(reader: &mut Reader<'_>, kind: Kind, held_bytes: &mut usize) -> Result<RowGroup> {
        let mut hold = |bytes| {
            *held_bytes += bytes;
            memory::check_value_bytes(*held_bytes)
        };
        let mut rows = None;
        let mut chunks = Vec::new();
        hold(size_of::<RowGroup>())?;
        reader.fields(kind, |reader, field, kind| match field {
            1 => reader.items(kind, |reader, kind| {
                hold(size_of::<Chunk>())?;
                Chunk::read(reader, kind).map(|chunk| chunks.push(chunk))
            }),
            3 => reader.integer(kind).map(|count| rows = Some(count)),
            _ => reader.skip(kind),
        })?;
        chunks.shrink_to_fit();
        Ok(RowGroup { rows: required(rows, "num_rows")?, chunks })
    }
}

impl Chunk {
    fn read(reader: &mut Reader<'_>, kind: Kind) -> Result<Chunk> {
        let mut chunk = None;
        let mut is_in_other_file = false;
        reader.fields(kind, |reader, field, kind| match field {
            1 => reader.text(kind).map(|path| is_in_other_file = !path.is_empty()),
            3 => Chunk::read_metadata(reader, kind).map(|found| chunk = Some(found)),
            _ => reader.skip(kind),
        })?;
        Ok(Chunk { is_in_other_file, ..required(chunk, "meta_data")? })
    }

    fn read_metadata(reader: &mut Reader<'_>, kind: Kind) -> Result<Chunk> {
        let mut codec = None;
        let mut values = 0;
        let mut decoded_bytes = 0_u64;
        let mut length = None::<u64>;
        let mut data_start = None::<u64>;
        let mut dictionary_start = 0;
        reader.fields(kind, |reader, field, kind| match field {
            4 => reader.integer(kind).map(|number| codec = Some(number)),
            5 => reader.integer(kind).map(|count| values = count),
            6 => reader.integer(kind).map(|bytes| decoded_bytes = decoded_bytes.max(bytes)),
            7 => reader.integer(kind).map(|bytes| length = Some(bytes)),
            9 => reader.integer(kind).map(|at| data_start = Some(at)),
            11 => reader.integer(kind).map(|at| dictionary_start = at),
            // A dictionary makes strings look smaller than they are. These statistics have their true size.
            16 => reader.fields(kind, |reader, field, kind| match field {
                1 => reader.integer(kind).map(|bytes| decoded_bytes = decoded_bytes.max(bytes)),
                _ => reader.skip(kind),
            }),
            _ => reader.skip(kind),
        })?;
        // Some writers give the position 0 for a dictionary that is not there.
        let start = if dictionary_start > 0 { dictionary_start } else { required(data_start, "data_page_offset")? };
        let range = start..start + required(length, "total_compressed_size")?;
        Ok(Chunk { codec: required(codec, "codec")?, range, is_in_other_file: false, values, decoded_bytes })
    }
}
