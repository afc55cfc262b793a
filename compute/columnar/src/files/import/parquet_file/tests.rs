//! Files in every codec and encoding, and files that are put together by hand to declare what they do not hold.

use std::io::Write;

use arrow::array::{Int64Array, ListBuilder, RecordBatch, StringArray, StringBuilder};
use arrow::ipc;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use parquet::arrow::{ARROW_SCHEMA_META_KEY, ArrowWriter};
use parquet::basic::{Compression, Encoding};
use parquet::column::page::Page;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder, WriterVersion};

use super::super::tests::Bed;
use super::budget::{Budget, MAX_PIECE_BYTES};
use super::codec::Codec;
use super::encodings::MAX_BLOCK_VALUES;
use super::expansion::Meter;
use super::footer::MAX_FOOTER_BYTES;
use super::schema::{MAX_DEPTH, MAX_ELEMENTS};
use super::thrift::MAX_SKIPPED_DEPTH;
use super::*;
use crate::tests::try_run;

const LOAD: &str = "COPY t FROM 'store://f' (FORMAT parquet)";

fn written(columns: Vec<(&str, ArrayRef)>, properties: WriterPropertiesBuilder) -> Vec<u8> {
    let batch = RecordBatch::try_from_iter(columns).unwrap();
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties.build())).unwrap();
    writer.write(&batch).unwrap();
    writer.into_inner().unwrap()
}

/// A dictionary for all columns, or else an encoding for strings.
fn encoded_as(encoding: Option<Encoding>) -> WriterPropertiesBuilder {
    let properties = WriterProperties::builder().set_dictionary_enabled(encoding.is_none());
    let Some(encoding) = encoding else { return properties };
    properties.set_encoding(encoding).set_column_encoding("n".into(), Encoding::DELTA_BINARY_PACKED)
}

const ENCODINGS: [Option<Encoding>; 4] =
    [None, Some(Encoding::PLAIN), Some(Encoding::DELTA_LENGTH_BYTE_ARRAY), Some(Encoding::DELTA_BYTE_ARRAY)];

#[test]
fn every_codec_and_encoding_is_read() {
    let mut bed = Bed::new("CREATE TABLE t (n int, word text, words text[])");
    let word = |n: i64| (n % 7 != 0).then(|| format!("{}{n}", "w".repeat(n as usize % 40)));
    let mut words = ListBuilder::new(StringBuilder::new());
    (0..700).for_each(|n| words.append_value((n..n + n % 5).map(word)));
    let columns: Vec<(&str, ArrayRef)> = vec![
        ("n", Arc::new(Int64Array::from_iter_values(0..700))),
        ("word", Arc::new((0..700).map(word).collect::<StringArray>())),
        ("words", Arc::new(words.finish())),
    ];
    let gzip = Compression::GZIP(Default::default());
    let zstd = Compression::ZSTD(Default::default());
    let codecs = [Compression::UNCOMPRESSED, Compression::SNAPPY, gzip, Compression::LZ4, zstd, Compression::LZ4_RAW];
    let forms =
        ENCODINGS.into_iter().flat_map(|of| [(of, WriterVersion::PARQUET_1_0), (of, WriterVersion::PARQUET_2_0)]);
    // Each codec meets both versions, and so does each encoding.
    for ((encoding, version), codec) in forms.cycle().zip(codecs.into_iter().flat_map(|codec| [codec; 2])) {
        let properties = encoded_as(encoding).set_writer_version(version).set_compression(codec);
        bed.put("f", written(columns.clone(), properties.set_write_batch_size(100).set_data_page_row_count_limit(300)));
        let word = "CASE WHEN # % 7 <> 0 THEN repeat('w', # % 40) || # END";
        let found = bed.run(&format!(
            "TRUNCATE t; {LOAD}; SELECT count(DISTINCT n) FROM t WHERE word IS NOT DISTINCT FROM {}
             AND words = ARRAY(SELECT {} FROM generate_series(n, n + n % 5 - 1) m)",
            word.replace('#', "n"),
            word.replace('#', "m"),
        ));
        assert_eq!(found, ["700"], "{encoding:?}, {version:?}, {codec}");
    }
}

#[test]
fn a_group_whose_values_are_larger_than_declared_is_read_again_in_smaller_pieces() {
    let mut bed = Bed::new("CREATE TABLE t (n int, word text)");
    let long = "x".repeat(2 * MAX_PIECE_BYTES / 400);
    let words: StringArray = (0..3000).map(|n| Some(if n < 2600 { "short" } else { &long })).collect();
    let columns: Vec<(&str, ArrayRef)> =
        vec![("n", Arc::new(Int64Array::from_iter_values(0..3000))), ("word", Arc::new(words))];
    for encoding in [None, Some(Encoding::DELTA_BYTE_ARRAY)] {
        let properties = encoded_as(encoding).set_statistics_enabled(EnabledStatistics::None);
        bed.put("f", written(columns.clone(), properties.set_write_batch_size(200).set_data_page_row_count_limit(200)));
        let found = bed.run(&format!(
            "TRUNCATE t; {LOAD} WHERE (n < 2600) = (word = 'short') AND (n < 2600 OR n % 100 = 99);
             SELECT count(*), count(DISTINCT n), max(length(word)) FROM t"
        ));
        assert_eq!(found, [format!("2604|2604|{}", long.len())], "{encoding:?}");
    }
}

#[test]
fn a_page_is_charged_for_the_entries_that_it_repeats() {
    let column = Type::primitive_type_builder("a", parquet::basic::Type::BYTE_ARRAY);
    let column = column.with_repetition(parquet::basic::Repetition::REQUIRED).build().unwrap();
    let root = Type::group_type_builder("").with_fields(vec![Arc::new(column)]).build().unwrap();
    let mut meter = Meter::new(SchemaDescriptor::new(Arc::new(root)).column(0));
    let entries = [&[1, 0, 0, 0, b'x'][..], &(1_u32 << 20).to_le_bytes(), &[b'x'; 1 << 20]].concat().into();
    let dictionary = Page::DictionaryPage { buf: entries, num_values: 2, encoding: Encoding::PLAIN, is_sorted: false };
    assert!(meter.measure(&dictionary).unwrap().is_none());
    // The 2048 long entries of a piece are 128 times its limit.
    for (entry, fewer_rows) in [(0, None), (1, Some(2))] {
        let page = Page::DataPage {
            buf: [&[1][..], &run(100_000, entry)].concat().into(),
            num_values: 100_000,
            encoding: Encoding::RLE_DICTIONARY,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        };
        let mut budget = Budget::new(2048);
        let chunk = budget.add_chunk();
        let admitted = budget.admit(chunk, &meter.measure(&page).unwrap().unwrap());
        assert_eq!((admitted.is_ok(), budget.fewer_rows()), (fewer_rows.is_none(), fewer_rows));
    }
}

fn varint(value: u64) -> Vec<u8> {
    if value < 0x80 { vec![value as u8] } else { [vec![value as u8 | 0x80], varint(value >> 7)].concat() }
}

/// A run of a level or an index of up to eight bits.
fn run(count: u64, value: u8) -> Vec<u8> {
    [varint(count << 1), vec![value]].concat()
}

/// A value of Thrift: its kind and its bytes.
#[derive(Clone)]
struct Thrift(u8, Vec<u8>);

fn number(value: usize) -> Thrift {
    Thrift(6, varint(2 * value as u64))
}

fn text(value: &str) -> Thrift {
    Thrift(8, [varint(value.len() as u64), value.into()].concat())
}

fn list(items: Vec<Thrift>) -> Thrift {
    let header = [vec![0xfc], varint(items.len() as u64)].concat();
    Thrift(9, header.into_iter().chain(items.into_iter().flat_map(|item| item.1)).collect())
}

fn fields(fields: &[(usize, Thrift)]) -> Thrift {
    let field = |(field, Thrift(kind, bytes)): &(usize, Thrift)| [&[*kind][..], &number(*field).1, bytes].concat();
    Thrift(12, fields.iter().flat_map(field).chain([0]).collect())
}

const INT32: usize = 1;
const BYTES: usize = 6;
const FIXED_BYTES: usize = 7;
const REQUIRED: usize = 0;
const OPTIONAL: usize = 1;
const REPEATED: usize = 2;
const MOST: usize = i32::MAX as usize;

fn group(name: &str, children: usize) -> Thrift {
    fields(&[(3, number(REQUIRED)), (4, text(name)), (5, number(children))])
}

fn column(physical: usize, repetition: usize) -> Thrift {
    fields(&[(1, number(physical)), (3, number(repetition)), (4, text("a"))])
}

fn file(pages: &[u8], footer: &[(usize, Thrift)]) -> Vec<u8> {
    let Thrift(_, footer) = fields(footer);
    [b"PAR1", pages, &footer, &(footer.len() as u32).to_le_bytes(), b"PAR1"].concat()
}

fn without_rows(schema: Vec<Thrift>, more: &[(usize, Thrift)]) -> Vec<u8> {
    file(&[], &[&[(2, list(schema)), (3, number(0))][..], more].concat())
}

/// A file of one row in one column.
fn with_pages(column: Thrift, codec: usize, pages: &[Vec<u8>]) -> Vec<u8> {
    let pages = pages.concat();
    let chunk = fields(&[(3, fields(&[(4, number(codec)), (7, number(pages.len())), (9, number(4))]))]);
    let groups = list(vec![fields(&[(1, list(vec![chunk])), (3, number(1))])]);
    file(&pages, &[(2, list(vec![group("", 1), column])), (3, number(1)), (4, groups)])
}

/// A dictionary if there is no encoding, or else a data page.
fn page(encoding: Option<Encoding>, values: usize, decoded_bytes: usize, body: &[u8]) -> Vec<u8> {
    let rle = number(Encoding::RLE as usize);
    let of = number(encoding.unwrap_or(Encoding::PLAIN) as usize);
    let inner = fields(&[(1, number(values)), (2, of), (3, rle.clone()), (4, rle)]);
    let (kind, field) = if encoding.is_some() { (0, 5) } else { (2, 7) };
    let header = fields(&[(1, number(kind)), (2, number(decoded_bytes)), (3, number(body.len())), (field, inner)]);
    [&header.1[..], body].concat()
}

fn with_length(levels: Vec<u8>) -> Vec<u8> {
    [(levels.len() as u32).to_le_bytes().to_vec(), levels].concat()
}

/// The SQLSTATE, the message and the detail of a load, or else the number of its rows.
fn load(bed: &mut Bed, file: &[u8]) -> String {
    bed.put("f", file);
    match try_run(&mut bed.session, &format!("TRUNCATE t; {LOAD}; SELECT count(*) FROM t")) {
        Ok(rows) => rows.concat(),
        Err(error) => format!("{} {} {:?}", error.code(), error.message(), error.fields().detail),
    }
}

fn check(cases: Vec<(Vec<u8>, &str, &str)>) {
    let mut bed = Bed::new("CREATE TABLE t (a jsonb)");
    for (file, start, part) in cases {
        let found = load(&mut bed, &file);
        assert!(found.starts_with(start) && found.contains(part), "expected {start} and {part:?}: {found}");
    }
}

/// Arrow's schema, with so many references to one field that has a long name.
fn shared_fields(count: usize) -> Thrift {
    let mut builder = flatbuffers::FlatBufferBuilder::new();
    let name = Some(builder.create_string(&"n".repeat(1 << 20)));
    let field = ipc::Field::create(&mut builder, &ipc::FieldArgs { name, ..Default::default() });
    let shared = Some(builder.create_vector(&vec![field; count]));
    let schema = ipc::Schema::create(&mut builder, &ipc::SchemaArgs { fields: shared, ..Default::default() });
    let header = Some(schema.as_union_value());
    let arguments = ipc::MessageArgs { header_type: ipc::MessageHeader::Schema, header, ..Default::default() };
    let message = ipc::Message::create(&mut builder, &arguments);
    builder.finish(message, None);
    let value = text(&BASE64_STANDARD.encode(builder.finished_data()));
    list(vec![fields(&[(1, text(ARROW_SCHEMA_META_KEY)), (2, value)])])
}

#[test]
fn a_footer_is_bounded_in_depth_and_in_what_it_expands_to() {
    let leaf = || column(INT32, REQUIRED);
    let nested = |depth| without_rows([vec![group("a", 1); depth + 1], vec![leaf()]].concat(), &[]);
    let wide = |name: &str, count| without_rows([vec![group(name, count)], vec![leaf(); count]].concat(), &[]);
    let with = |field, value| without_rows(vec![group("", 1), leaf()], &[(field, value)]);
    let endless = |kind: u8| Thrift(9, [vec![0xf0 | kind], varint(MOST as u64)].concat());
    let structs = |depth: usize| Thrift(12, [vec![0x1c; depth - 1], vec![0; depth]].concat());
    // The list declares more fields than it holds. Its reader must stop at the limit, before it could notice that.
    let declared = [vec![0xfc], varint(10 * MAX_ELEMENTS as u64), vec![0; MAX_ELEMENTS + 1]].concat();
    let length = MAX_FOOTER_BYTES as usize + 1;
    let mut long_footer = vec![0; length];
    long_footer.extend((length as u32).to_le_bytes().into_iter().chain(*b"PAR1"));
    let ten_times = [&b"PAR1"[..], &(10 * MAX_FOOTER_BYTES as u32).to_le_bytes(), b"PAR1"].concat();
    check(vec![
        (long_footer, "54000", "footer"),
        (ten_times, "22P04", "longer than the file"),
        (with(99, structs(MAX_SKIPPED_DEPTH)), "0", ""),
        (with(99, structs(MAX_SKIPPED_DEPTH + 1)), "22P04", "nested too deeply"),
        (file(&[], &[(2, Thrift(9, declared))]), "54000", "fields"),
        (nested(MAX_DEPTH), "0", ""),
        (nested(MAX_DEPTH + 1), "22P04", "levels"),
        (nested(MAX_ELEMENTS - 2), "22P04", "levels"),
        (wide("", MAX_ELEMENTS), "54000", "fields"),
        (wide(&"n".repeat(1 << 20), 1000), "54000", "paths"),
        (without_rows(vec![group("", MOST), leaf()], &[]), "22P04", "ends early"),
        (with(2, text("a list in disguise")), "22P04", "wrong type"),
        (with(99, Thrift(12, vec![0x1c; 100_000])), "22P04", "nested too deeply"),
        (with(99, endless(1)), "22P04", "ends early"),
        (with(99, endless(7)), "22P04", "ends early"),
        (with(4, endless(12)), "22P04", "is missing"),
        (with(5, shared_fields(1000)), "22P04", "size too large"),
    ]);
}

#[test]
fn a_page_is_bounded_by_what_it_holds_and_not_by_what_it_declares() {
    const GZIP: usize = 2;
    let zipped = |bytes: usize| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&vec![0; bytes]).unwrap();
        encoder.finish().unwrap()
    };
    let plain = Some(Encoding::PLAIN);
    let integer = |pages: &[Vec<u8>], codec| with_pages(column(INT32, REQUIRED), codec, pages);
    let strings = |encoding, values, body: &[u8]| {
        with_pages(column(BYTES, REQUIRED), 0, &[page(Some(encoding), values, 0, body)])
    };
    let deltas = |count: usize| [varint(128), varint(4), varint(count as u64), varint(0)].concat();
    let in_blocks_of = |values: u64| [varint(values), varint(4), varint(1), varint(0)].concat();
    let one_entry = page(None, 1, 4, &[0; 4]);
    // One row whose list has so many times the same entry.
    let long_list = |items: usize| {
        let repetitions = with_length([run(1, 0), run(items as u64 - 1, 1)].concat());
        let body = [repetitions, with_length(run(items as u64, 1)), vec![1], run(items as u64, 0)].concat();
        with_pages(
            column(INT32, REPEATED),
            0,
            &[one_entry.clone(), page(Some(Encoding::RLE_DICTIONARY), items, 0, &body)],
        )
    };
    let wide_null = fields(&[(1, number(FIXED_BYTES)), (2, number(MOST)), (3, number(OPTIONAL)), (4, text("a"))]);
    check(vec![
        (integer(&[page(plain, 1, 4, &zipped(4))], GZIP), "1", ""),
        (integer(&[page(plain, 1, 4, &zipped(1 << 20))], GZIP), "22P04", "size that its header declares"),
        (integer(&[page(plain, 1, MOST, &zipped(4))], GZIP), "54000", "a page"),
        (integer(&[page(None, MOST, 4, &[0; 4])], 0), "22P04", "fewer entries"),
        (integer(&[one_entry.clone(), one_entry.clone()], 0), "22P04", "not the first page"),
        (strings(Encoding::DELTA_LENGTH_BYTE_ARRAY, 1, &deltas(1 << 40)), "22P04", "more lengths than values"),
        (strings(Encoding::DELTA_BYTE_ARRAY, 1, &[deltas(1), deltas(1 << 40)].concat()), "22P04", "more lengths"),
        (strings(Encoding::DELTA_BYTE_ARRAY, MOST, &deltas(MOST)), "54000", "too large"),
        (strings(Encoding::DELTA_LENGTH_BYTE_ARRAY, 1, &in_blocks_of(MAX_BLOCK_VALUES + 128)), "22P04", "invalid size"),
        (strings(Encoding::DELTA_LENGTH_BYTE_ARRAY, 1, &in_blocks_of(MAX_BLOCK_VALUES << 20)), "22P04", "invalid size"),
        (long_list(1000), "1", ""),
        (long_list(MOST), "54000", "a row"),
        (with_pages(wide_null, 0, &[page(plain, 1, 0, &with_length(run(1, 0)))]), "54000", "a row"),
    ]);
}

#[test]
fn lz4_is_read_in_the_forms_of_older_libraries() {
    let content = b"lz4 ".repeat(100);
    let mut frame = lz4_flex::frame::FrameEncoder::new(Vec::new());
    frame.write_all(&content).unwrap();
    for stored in [frame.finish().unwrap(), lz4_flex::block::compress(&content)] {
        let mut out = vec![0; content.len()];
        Codec::Lz4.decompress(&stored, &mut out).unwrap();
        assert_eq!(out, content);
        assert_eq!(Codec::Lz4.decompress(&stored, &mut out[1..]).unwrap_err().code(), "22P04");
    }
}
