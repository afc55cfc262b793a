//! Parquet files that no library would write. A file is valid unless it has a lie, which replaces one number of its metadata or pages.
//!
//! A file stays small however much it holds: its values are equal, and all columns of all row groups refer to the same pages.

use alluvium_storage::testing::Random;

use super::thrift::Value::{self, I32, I64, List, Struct, Text};
use super::thrift::{Lie, Writer, varint, zigzag};
use crate::choices::{dimension, magnitude, one_in, pick};
use crate::hostile::attack::File;
use crate::hostile::compression::{self, Part};

/// The most elements of a schema, and the most column chunks of a file. With them a footer stays below its limit of 64 MiB.
const MAX_SCHEMA_ELEMENTS: u64 = 5_000_000;
const MAX_CHUNKS: u64 = 500_000;
/// The most bytes of a page before compression. Its header has 31 bits for them.
const MAX_PAGE_BYTES: u64 = 2_000_000_000;
/// The most bytes of a page that is not compressed.
const MAX_PLAIN_BYTES: u64 = 10_000_000;

/// The type in which values are stored. This enum and the next three have the numbers of the format.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Physical {
    Int64 = 2,
    Bytes = 6,
    FixedBytes = 7,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Repetition {
    Required = 0,
    Optional = 1,
    Repeated = 2,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Encoding {
    Plain = 0,
    Rle = 3,
    Delta = 5,
    DeltaLengths = 6,
    DeltaPrefixes = 7,
    Dictionary = 8,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Codec {
    None = 0,
    Gzip = 2,
    Zstd = 6,
}

/// The shape and the sizes of a file.
#[derive(Debug)]
pub(super) struct Plan {
    columns: u64,
    /// The number of groups above the leaf of each column.
    depth: u64,
    group_repetition: Repetition,
    leaf_repetition: Repetition,
    physical: Physical,
    encoding: Encoding,
    codec: Codec,
    row_groups: u64,
    /// The values of a column in one row group.
    values: u64,
    value_bytes: u64,
    /// Whether all values are NULL, if the schema allows that.
    is_null: bool,
    /// Whether all values are in the list of one row, if the schema has a list.
    is_one_row: bool,
    /// The depth of a field of the footer that readers do not know, and have to skip.
    unknown_depth: u64,
}

impl Plan {
    pub(super) fn generate(random: &mut Random, columns: u64) -> Plan {
        let repetitions = [Repetition::Required, Repetition::Optional, Repetition::Repeated];
        let (physical, encoding) = *pick(
            random,
            &[
                (Physical::Int64, Encoding::Plain),
                (Physical::Int64, Encoding::Delta),
                (Physical::Bytes, Encoding::Plain),
                (Physical::Bytes, Encoding::Dictionary),
                (Physical::Bytes, Encoding::Dictionary),
                (Physical::Bytes, Encoding::DeltaLengths),
                (Physical::Bytes, Encoding::DeltaPrefixes),
                (Physical::FixedBytes, Encoding::Plain),
                (Physical::FixedBytes, Encoding::Dictionary),
            ],
        );
        let max_depth = if one_in(random, 3) { 64 } else { MAX_SCHEMA_ELEMENTS / columns };
        let mut plan = Plan {
            columns,
            depth: dimension(random, max_depth) - 1,
            group_repetition: *pick(random, &repetitions),
            leaf_repetition: *pick(random, &repetitions),
            physical,
            encoding,
            codec: *pick(random, &[Codec::None, Codec::Gzip, Codec::Zstd]),
            row_groups: if one_in(random, 2) { dimension(random, MAX_CHUNKS / columns) } else { 1 },
            values: if one_in(random, 2) { magnitude(random, 9) } else { 1 },
            value_bytes: if one_in(random, 2) { magnitude(random, 9) } else { 1 },
            is_null: one_in(random, 4),
            is_one_row: one_in(random, 2),
            unknown_depth: if one_in(random, 10) { magnitude(random, 7) } else { 0 },
        };
        if physical == Physical::Int64 {
            plan.value_bytes = 8;
        }
        // These encodings hold the bytes of every value.
        if !matches!(encoding, Encoding::Dictionary | Encoding::Delta) {
            plan.values = plan.values.min(MAX_PAGE_BYTES / plan.value_bytes);
        }
        // Here each value has its length before it, which is not part of a run.
        if (physical, encoding) == (Physical::Bytes, Encoding::Plain) {
            plan.values = plan.values.min(16);
        }
        if plan.codec == Codec::None && plan.values * plan.value_bytes > MAX_PLAIN_BYTES {
            plan.codec = Codec::Zstd;
        }
        plan
    }

    /// A type of column that can take the file's values.
    pub(super) fn column_type(&self, random: &mut Random) -> &'static str {
        let types: &[&str] = match (self.depth, self.leaf_repetition, self.physical) {
            (0, Repetition::Repeated, _) => &["text[]", "jsonb", "text"],
            (0, _, Physical::Int64) => &["bigint", "jsonb"],
            (0, ..) => &["text", "bytea"],
            _ => &["jsonb", "json", "text"],
        };
        pick::<&str>(random, types)
    }

    /// The file, half of the time with a lie.
    pub(super) fn write(&self, random: &mut Random) -> File {
        let mut writer = Writer::default();
        let mut bytes = self.encode(&mut writer);
        if one_in(random, 2) {
            let large = magnitude(random, 10) as i64;
            let number = *pick(random, &[-1, 0, 1, large, large, large, i32::MAX.into(), i64::MAX]);
            writer = Writer::with(Lie { position: random.below(writer.numbers), number });
            bytes = self.encode(&mut writer);
        }
        File { bytes, description: format!("{self:?}; {}", writer.told_lie.as_deref().unwrap_or("no lie")) }
    }

    fn encode(&self, writer: &mut Writer) -> Vec<u8> {
        const MAGIC: &[u8] = b"PAR1";
        let has_dictionary = self.encoding == Encoding::Dictionary;
        let dictionary = if has_dictionary { self.dictionary_page(writer) } else { Vec::new() };
        let data = self.data_page(writer);
        let start = MAGIC.len() as u64;
        let pages_bytes = (dictionary.len() + data.len()) as u64;
        let mut column = vec![
            (1, "the type of a chunk", I32(self.physical as u64)),
            (2, "encodings", List(vec![(I32(self.encoding as u64), 1)])),
            (3, "path_in_schema", List(vec![(Text("c0".to_owned()), 1)])),
            (4, "codec", I32(self.codec as u64)),
            (5, "num_values of a chunk", I64(self.values)),
            (6, "total_uncompressed_size", I64(pages_bytes)),
            (7, "total_compressed_size", I64(pages_bytes)),
            (9, "data_page_offset", I64(start + dictionary.len() as u64)),
        ];
        column.extend(has_dictionary.then_some((11, "dictionary_page_offset", I64(start))));
        let chunk = Struct(vec![(2, "file_offset", I64(start)), (3, "meta_data", Struct(column))]);
        let rows = if self.is_one_row && self.max_repetition_level() > 0 { 1 } else { self.values };
        let row_group = Struct(vec![
            (1, "columns", List(vec![(chunk, self.columns)])),
            (2, "total_byte_size", I64(pages_bytes)),
            (3, "num_rows of a row group", I64(rows)),
        ]);
        let mut footer = vec![
            (1, "version", I32(1)),
            (2, "schema", self.schema()),
            (3, "num_rows of the file", I64(rows * self.row_groups)),
            (4, "row_groups", List(vec![(row_group, self.row_groups)])),
        ];
        if self.unknown_depth > 0 {
            let nested = if self.is_one_row { Value::NestedLists } else { Value::NestedStructs };
            footer.push((19, "an unknown field", nested(self.unknown_depth)));
        }
        let footer = writer.encode("the footer", &Struct(footer));
        let footer_bytes = writer.number("the length of the footer", footer.len() as u64) as u32;
        [MAGIC, &dictionary, &data, &footer, &footer_bytes.to_le_bytes(), MAGIC].concat()
    }

    /// The elements of the schema in preorder. The top of each column has the name of the table's column.
    fn schema(&self) -> Value {
        let group = |name: &str| {
            let repetition = (3, "the repetition of a group", I32(self.group_repetition as u64));
            Struct(vec![repetition, (4, "name", Text(name.to_owned())), (5, "num_children", I32(1))])
        };
        let root =
            Struct(vec![(4, "name", Text("root".to_owned())), (5, "num_children of the root", I32(self.columns))]);
        let mut elements = vec![(root, 1)];
        for column in 0..self.columns {
            let name = format!("c{column}");
            if self.depth > 0 {
                elements.extend([(group(&name), 1), (group("g"), self.depth - 1)]);
            }
            let mut leaf = vec![(1, "the type of a leaf", I32(self.physical as u64))];
            leaf.extend((self.physical == Physical::FixedBytes).then_some((2, "type_length", I32(self.value_bytes))));
            leaf.extend([(3, "the repetition of a leaf", I32(self.leaf_repetition as u64)), (4, "name", Text(name))]);
            // The converted type 0 marks a string.
            leaf.extend((self.physical == Physical::Bytes).then_some((6, "converted_type", I32(0))));
            elements.push((Struct(leaf), 1));
        }
        List(elements)
    }

    /// The number of levels of a column whose repetition is one of these.
    fn levels_with(&self, repetitions: &[Repetition]) -> u64 {
        self.depth * u64::from(repetitions.contains(&self.group_repetition))
            + u64::from(repetitions.contains(&self.leaf_repetition))
    }

    fn max_repetition_level(&self) -> u64 {
        self.levels_with(&[Repetition::Repeated])
    }

    fn dictionary_page(&self, writer: &mut Writer) -> Vec<u8> {
        let header =
            vec![(1, "num_values of the dictionary", I32(1)), (2, "its encoding", I32(Encoding::Plain as u64))];
        let content = self.plain_values(writer, 1);
        self.page(writer, 2, (7, "dictionary_page_header", Struct(header)), &content)
    }

    fn data_page(&self, writer: &mut Writer) -> Vec<u8> {
        let max_definition_level = self.levels_with(&[Repetition::Optional, Repetition::Repeated]);
        let continued = if self.is_one_row { self.max_repetition_level() } else { 0 };
        // The values of one list can be NULL only below that list, so such a file has none.
        let is_null = self.is_null && max_definition_level > 0 && continued == 0;
        let defined = if is_null { 0 } else { max_definition_level };
        let mut content = vec![
            levels(writer, self.max_repetition_level(), &[(0, 1), (continued, self.values - 1)]),
            levels(writer, max_definition_level, &[(defined, self.values)]),
        ];
        content.extend(self.encoded_values(writer, if is_null { 0 } else { self.values }));
        let header = vec![
            (1, "num_values of a page", I32(self.values)),
            (2, "the encoding of a page", I32(self.encoding as u64)),
            (3, "definition_level_encoding", I32(Encoding::Rle as u64)),
            (4, "repetition_level_encoding", I32(Encoding::Rle as u64)),
        ];
        self.page(writer, 0, (5, "data_page_header", Struct(header)), &content)
    }

    fn encoded_values(&self, writer: &mut Writer, count: u64) -> Vec<Part> {
        let bytes = Part::Run(b'x', count * self.value_bytes);
        match self.encoding {
            Encoding::Plain => self.plain_values(writer, count),
            // The indexes have one bit, and form a single run of zeros.
            Encoding::Dictionary => vec![Part::Literal([&[1][..], &run_header(writer, count), &[0]].concat())],
            Encoding::Delta => vec![progression(writer, count, 0, 1)],
            Encoding::DeltaLengths => vec![progression(writer, count, self.value_bytes, 0), bytes],
            // Each value is the one before it and a suffix, so their total length is quadratic.
            Encoding::DeltaPrefixes => {
                vec![
                    progression(writer, count, 0, self.value_bytes),
                    progression(writer, count, self.value_bytes, 0),
                    bytes,
                ]
            }
            Encoding::Rle => unreachable!("only levels have this encoding"),
        }
    }

    fn plain_values(&self, writer: &mut Writer, count: u64) -> Vec<Part> {
        if self.physical != Physical::Bytes {
            return vec![Part::Run(b'x', count * self.value_bytes)];
        }
        let length = writer.number("the length of a value", self.value_bytes) as u32;
        (0..count)
            .flat_map(|_| [Part::Literal(length.to_le_bytes().to_vec()), Part::Run(b'x', self.value_bytes)])
            .collect()
    }

    /// A page header and the compressed content.
    fn page(
        &self,
        writer: &mut Writer,
        page_type: u64,
        details: (u8, &'static str, Value),
        content: &[Part],
    ) -> Vec<u8> {
        let compressed = match self.codec {
            Codec::None => compression::plain(content),
            Codec::Gzip => compression::gzip(content),
            Codec::Zstd => compression::zstd(content),
        };
        let header = Struct(vec![
            (1, "the type of a page", I32(page_type)),
            (2, "uncompressed_page_size", I32(compression::length(content))),
            (3, "compressed_page_size", I32(compressed.len() as u64)),
            details,
        ]);
        [writer.encode("a page header", &header), compressed].concat()
    }
}

/// Repetition or definition levels, from runs of a level and a count. A column whose highest level is 0 has none.
fn levels(writer: &mut Writer, max_level: u64, runs: &[(u64, u64)]) -> Part {
    if max_level == 0 {
        return Part::Literal(Vec::new());
    }
    let level_bytes = (max_level.ilog2() as usize + 1).div_ceil(8);
    let mut bytes = Vec::new();
    for (level, count) in runs.iter().filter(|(_, count)| *count > 0) {
        bytes.extend(run_header(writer, *count));
        bytes.extend(&level.to_le_bytes()[..level_bytes]);
    }
    let length = writer.number("the length of the levels", bytes.len() as u64) as u32;
    Part::Literal([&length.to_le_bytes()[..], &bytes].concat())
}

fn run_header(writer: &mut Writer, count: u64) -> Vec<u8> {
    varint((writer.number("the length of a run", count) as u64) << 1)
}

/// An arithmetic progression in the encoding DELTA_BINARY_PACKED. It is one block of one miniblock, whose values take no bits.
fn progression(writer: &mut Writer, count: u64, first: u64, step: u64) -> Part {
    let mut bytes = varint(writer.number("the size of a delta block", count.max(1).next_multiple_of(128)) as u64);
    bytes.extend(varint(writer.number("the number of miniblocks", 1) as u64));
    bytes.extend(varint(writer.number("the number of deltas", count) as u64));
    bytes.extend(zigzag(writer.number("the first of the deltas", first)));
    if count > 1 {
        bytes.extend(zigzag(writer.number("the least delta", step)));
        bytes.push(0);
    }
    Part::Literal(bytes)
}
