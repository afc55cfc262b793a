//! COPY FROM the object store, under sessions.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_base::interrupt::{Announcement, Wait};
use alluvium_compute::testing::empty_store;
use alluvium_jobs::Scheduler;
use alluvium_node::testing::open_server;
use alluvium_objects::RetryPolicy;
use alluvium_session::{Server, Session};
use arrow::array::{ArrayRef, Date32Array, Int64Array, ListArray, RecordBatch, StringArray};
use arrow::datatypes::Int32Type;
use parquet::arrow::ArrowWriter;
use parquet::basic::LogicalType;
use parquet::data_type::ByteArrayType;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;
use tempfile::TempDir;

use super::download::Download;
use super::*;
use crate::tests::{MUCH, connect, run, try_run};
use crate::{Columnar, Limits};

pub(super) struct Bed {
    pub(super) session: Session,
    server: Arc<Server>,
    now_us: Arc<AtomicI64>,
    objects: ObjectStore,
    _directory: TempDir,
}

impl Bed {
    pub(super) fn new(statements: &str) -> Bed {
        Bed::over(ObjectStore::memory(RetryPolicy::none()), statements)
    }

    fn over(objects: ObjectStore, statements: &str) -> Bed {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_owned();
        let now_us = Arc::new(AtomicI64::new(0));
        let time_us = now_us.clone();
        let clock = Arc::new(move || time_us.load(Ordering::Relaxed));
        let server = open_server(empty_store(), path.clone(), clock).unwrap();
        let operator_memory = server.operator_memory.clone();
        let limits = Limits { memory_bytes: MUCH, disk_bytes: MUCH, directory: path, headroom: None, operator_memory };
        let engine = Columnar::new(limits, Some((objects.clone(), "columns".to_owned()))).unwrap();
        let server = Arc::new(server.with_engine(Arc::new(engine)));
        let mut session = connect(&server);
        run(&mut session, statements);
        Bed { session, server, now_us, objects, _directory: directory }
    }

    pub(super) fn put(&self, name: &str, bytes: impl AsRef<[u8]>) {
        block_on(self.objects.put(&format!("exports/{name}"), Bytes::copy_from_slice(bytes.as_ref()))).unwrap();
    }

    pub(super) fn run(&mut self, statements: &str) -> Vec<String> {
        run(&mut self.session, statements)
    }

    /// Asserts the SQLSTATE and the context of `COPY t …`, and that `t` stays empty.
    fn fails(&mut self, rest: &str, state: &str, context: &str) {
        let error = try_run(&mut self.session, &format!("COPY t {rest}")).expect_err(rest);
        let found = error.fields().context.as_deref().unwrap_or_default();
        assert_eq!((error.code(), found), (state, context), "{rest}: {error:?}");
        assert_eq!(self.run("SELECT count(*) FROM t"), ["0"]);
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// A file with row groups of two rows.
fn parquet_of(columns: Vec<(&str, ArrayRef)>) -> Vec<u8> {
    let batch = RecordBatch::try_from_iter(columns).unwrap();
    let properties = WriterProperties::builder().set_max_row_group_row_count(Some(2)).build();
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties)).unwrap();
    writer.write(&batch).unwrap();
    writer.into_inner().unwrap()
}

fn integers(values: &[i64]) -> ArrayRef {
    Arc::new(Int64Array::from(values.to_vec()))
}

#[test]
fn files_as_tools_save_them_give_their_rows_or_an_error() {
    let mut bed = Bed::new("CREATE TABLE t (a text); CREATE TABLE prices (price numeric(12, 2))");
    for (name, content, state) in [
        ("cut.csv.gz", &b"\x1f\x8b\x08\x01"[..], "22P04"),
        ("packed.csv", b"\x1f\x8b\x08\x01", "22P04"),
        ("wide.csv", b"\xff\xfea\0", "22P04"),
        ("latin.csv", b"caf\xe9\n", "22021"),
        ("other.csv.xz", b"a\n", "0A000"),
    ] {
        bed.put(name, content);
        bed.fails(&format!("FROM 'store://{name}' (HEADER)"), state, &format!("COPY t, file \"{name}\", line 1"));
    }
    bed.fails("FROM 'store://latin*'", "22P04", "COPY t, file \"latin.csv\", line 1");

    bed.put("job/part", "\u{FEFF}one\n");
    bed.put("job/_day=1/part", "two\n");
    bed.put("job/_temporary/part", "unfinished\n");
    bed.put("job/_SUCCESS", "marker\n");
    bed.run("COPY t FROM 'store://job/**/*' (FORMAT csv); COPY t FROM 'store://job/_S*' (FORMAT csv)");
    assert_eq!(bed.run("SELECT a FROM t ORDER BY a"), ["marker", "one", "two"]);

    bed.put("prices", parquet_of(vec![("price", Arc::new(arrow::array::Float32Array::from(vec![12345.67])))]));
    bed.run("COPY prices FROM 'store://prices' (FORMAT parquet)");
    assert_eq!(bed.run("TABLE prices"), ["12345.67"]);

    bed.run("COPY t TO 'store://out.parquet' (FORMAT parquet)");
    let exported = block_on(bed.objects.get("exports/out.parquet")).unwrap();
    assert!(!exported.windows(12).any(|bytes| bytes == b"ARROW:schema"));

    assert_eq!(try_run(&mut bed.session, "COPY t TO 'store://out.parquet.gz'").unwrap_err().code(), "0A000");

    let unknown = Type::primitive_type_builder("a", parquet::basic::Type::BYTE_ARRAY)
        .with_logical_type(Some(LogicalType::_Unknown { field_id: 99 }));
    assert_eq!(shape::refuse_unknown_meaning(&unknown.build().unwrap()).unwrap_err().code(), "0A000");
}

#[test]
fn the_error_for_another_dialect_names_it() {
    let mut bed = Bed::new("CREATE TABLE t (a int, b int)");
    for (content, hint) in [("1;2\n", "DELIMITER ';'"), ("1,2\n\n", "blank")] {
        bed.put("a.csv", content);
        let error = try_run(&mut bed.session, "COPY t FROM 'store://a.csv'").unwrap_err();
        assert!(error.fields().hint.as_ref().is_some_and(|found| found.contains(hint)), "{error:?}");
    }
}

/// A file of one row with a VARIANT `body` that is not shredded, and has no keys.
fn variant_file(value: &[u8]) -> Vec<u8> {
    let schema = "message m { required group body (VARIANT) { required binary metadata; required binary value; } }";
    let schema = Arc::new(parquet::schema::parser::parse_message_type(schema).unwrap());
    let mut writer = SerializedFileWriter::new(Vec::new(), schema, Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    for bytes in [&[1, 0, 0][..], value] {
        let mut column = group.next_column().unwrap().unwrap();
        column.typed::<ByteArrayType>().write_batch(&[bytes.to_vec().into()], None, None).unwrap();
        column.close().unwrap();
    }
    group.close().unwrap();
    writer.into_inner().unwrap()
}

#[test]
fn a_variant_gives_its_document() {
    let mut bed = Bed::new("CREATE TABLE t (body jsonb)");
    // Each level is a list of one item, with offsets of two bytes.
    let wrap = |inner: Vec<u8>| [&[0b111, 1, 0, 0][..], &(inner.len() as u16).to_le_bytes(), &inner].concat();
    let nested = |depth| (0..depth).fold(vec![0], |inner, _| wrap(inner));
    for value in [nested(variant::MAX_DEPTH + 1), nested(10 * variant::MAX_DEPTH), vec![0b11, 9]] {
        bed.put("bad.parquet", variant_file(&value));
        bed.fails("FROM 'store://bad.parquet'", "22P04", "COPY t, file \"bad.parquet\", row 1, column body");
    }
    bed.put("deep.parquet", variant_file(&nested(variant::MAX_DEPTH)));
    bed.run("COPY t FROM 'store://deep.parquet'; TRUNCATE t");

    bed.put("shredded.parquet", include_bytes!("fixtures/variant.parquet"));
    let documents = [
        r#"[1.50, "2026-01-02", "2026-01-02T03:04:05", true]"#,
        "absent",
        r#"{"day": "2026-01-02", "size": 1, "tags": ["x"], "price": 1.50}"#,
        r#"{"more": {"a": null}, "size": "big"}"#,
    ];
    assert_eq!(
        bed.run("COPY t FROM 'store://shredded.parquet'; SELECT coalesce(body::text, 'absent') FROM t"),
        documents
    );
}

#[test]
fn the_wide_integers_of_polars_are_numbers() {
    let mut bed = Bed::new("CREATE TABLE t (signed numeric, unsigned numeric)");
    bed.put("a.parquet", include_bytes!("fixtures/polars.parquet"));
    let row = format!("({},{})", i128::MIN + 1, u128::MAX);
    assert_eq!(bed.run("COPY t FROM 'store://a.parquet'; SELECT t::text FROM t"), [row]);
}

#[test]
fn a_date_that_the_legacy_calendar_of_spark_shifts_is_refused() {
    /// 1582-10-15, in days from 1970.
    const FIRST_GREGORIAN_DAY: i32 = -141_427;
    let mut bed = Bed::new("CREATE TABLE t (day date)");
    let file = |key: &str, value: &str| {
        let days: ArrayRef = Arc::new(Date32Array::from(vec![FIRST_GREGORIAN_DAY, FIRST_GREGORIAN_DAY - 1]));
        let batch = RecordBatch::try_from_iter([("day", days)]).unwrap();
        let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
        writer.append_key_value_metadata(KeyValue::new(format!("org.apache.spark.{key}"), value.to_owned()));
        writer.write(&batch).unwrap();
        writer.into_inner().unwrap()
    };
    for legacy in [file("legacyDateTime", ""), file("version", "2.4.8")] {
        bed.put("a.parquet", legacy);
        bed.fails("FROM 'store://a.parquet'", "0A000", "COPY t, file \"a.parquet\", row 2, column day");
    }
    bed.put("a.parquet", file("version", "3.0.0"));
    assert_eq!(bed.run("COPY t FROM 'store://a.parquet'; TABLE t"), ["1582-10-14", "1582-10-15"]);
}

#[test]
fn the_name_gives_the_format_and_the_compression() {
    let mut bed = Bed::new(
        "CREATE TABLE source AS SELECT n, repeat(E'é,\"\\\\\\n', n % 9) AS s, ARRAY[n, NULL] AS a, E'[1,\\n2]'::json AS j
             FROM generate_series(1, 6000) n;
         CREATE TABLE t (LIKE source)",
    );
    for (name, options, start) in [
        ("a.csv", "", &b"1,"[..]),
        ("a.CSV.gz", "", b"\x1f\x8b"),
        ("a.jsonl", "", b"{\"n\":1,"),
        ("a.json.zst", "", b"\x28\xb5"),
        ("a.parquet", "", b"PAR1"),
        ("b.csv", "(FORMAT binary, COMPRESSION gzip)", b"\x1f\x8b"),
        ("b.gz", "(COMPRESSION none)", b"1\t"),
    ] {
        bed.run(&format!(
            "TRUNCATE t; COPY source TO 'store://{name}' {options}; COPY t FROM 'store://{name}' {options}"
        ));
        assert!(block_on(bed.objects.get(&format!("exports/{name}"))).unwrap().starts_with(start), "{name}");
        let same = "SELECT count(*) FROM t JOIN source USING (n, s, a) WHERE t.j::jsonb = source.j::jsonb";
        assert_eq!(bed.run(same), ["6000"], "{name}");
    }
}

#[test]
fn json_lines_are_matched_by_key() {
    let mut bed = Bed::new("CREATE TABLE t (id int, name text); CREATE TABLE whole (body jsonb)");
    for (line, state, place) in [
        ("[1]", "22P04", ": \"[1]\""),
        ("{\"x\":1}", "22P04", ": \"{\"x\":1}\""),
        ("{\"id\":true}", "22P02", ", column id: \"true\""),
    ] {
        bed.put("bad.jsonl", line);
        bed.fails("FROM 'store://bad.jsonl'", state, &format!("COPY t, file \"bad.jsonl\", line 1{place}"));
    }
    bed.put("bad.jsonl", "{\n}");
    bed.fails("FROM 'store://bad.jsonl'", "22P02", "JSON data, line 1: {\nCOPY t, file \"bad.jsonl\", line 1: \"{\"");
    bed.put("a.jsonl", "{\"name\": \"a\\\\b\", \"ID\": 1}\r\n\r\n{\"id\": 2, \"more\": {}}");
    bed.run("COPY t (id, name) FROM 'store://a.jsonl'; COPY whole FROM 'store://a.jsonl'");
    assert_eq!(bed.run("SELECT id || coalesce(name, '-') FROM t ORDER BY id"), ["1a\\b", "2-"]);
    assert_eq!(bed.run("SELECT body -> 'more' FROM whole WHERE body ? 'more'"), ["{}"]);
}

#[test]
fn folders_give_the_columns_that_a_file_lacks() {
    let mut bed = Bed::new("CREATE TABLE t (city text, id int, day date)");
    bed.put("day=2026-01-01/city=a%2Fb/1.parquet", parquet_of(vec![("id", integers(&[1]))]));
    bed.put("day=2026-01-02/city=__HIVE_DEFAULT_PARTITION__/2.csv", "id\n2\n");
    bed.put("day=2026-01-03/3.csv", "city,id,day\nc,3,2026-01-13\n");
    bed.put("day=2026-01-04/4.json", "{\"id\": 4, \"city\": \"d\"}\n");
    bed.run("COPY t FROM 'store://**/*.parquet'; COPY t FROM 'store://**/*.csv' (HEADER match); COPY t FROM 'store://*/*.json'");
    let rows = ["(,2,2026-01-02)", "(a/b,1,2026-01-01)", "(c,3,2026-01-13)", "(d,4,2026-01-04)"];
    assert_eq!(bed.run("SELECT t::text FROM t"), rows);
}

#[test]
fn geoparquet_loads_into_geometry() {
    let mut bed = Bed::new("CREATE EXTENSION postgis; CREATE TABLE t (spot geometry(Point, 4326))");
    let point = [&[1, 1, 0, 0, 0][..], &1f64.to_le_bytes(), &2f64.to_le_bytes()].concat();
    bed.put("a.parquet", parquet_of(vec![("spot", Arc::new(arrow::array::BinaryArray::from(vec![&point[..]])))]));
    assert_eq!(bed.run("COPY t FROM 'store://a.parquet'; SELECT ST_AsEWKT(spot) FROM t"), ["SRID=4326;POINT(1 2)"]);
}

#[test]
fn files_of_other_programs_keep_their_values() {
    let mut bed = Bed::new("CREATE TYPE mood AS ENUM ('sad', 'glad'); SET timezone = 'Europe/London'");
    bed.put("pyarrow", include_bytes!("fixtures/pyarrow.parquet"));
    bed.put("int96", include_bytes!("fixtures/int96.parquet"));
    bed.put("duckdb", include_bytes!("fixtures/duckdb.parquet"));
    let huge = format!("1{}.010", "0".repeat(50));
    for (file, column, of, expected) in [
        ("pyarrow", "tiny", "bigint", "-8"),
        ("pyarrow", "unsigned", "numeric", "18446744073709551615"),
        ("pyarrow", "half", "float8", "1.5"),
        ("pyarrow", "price", "numeric", "-12.50"),
        ("pyarrow", "price", "numeric(3, 0)", "-13"),
        ("pyarrow", "huge", "numeric", huge.as_str()),
        ("pyarrow", "mood", "mood", "glad"),
        ("pyarrow", "raw", "bytea", "\\x00ff"),
        ("pyarrow", "key", "uuid", "00000000-0000-0000-0000-0000000000ff"),
        ("pyarrow", "day", "date", "0001-02-03"),
        ("pyarrow", "time_ms", "time", "01:02:03.004"),
        ("pyarrow", "time_ns", "time", "01:00:00.000001"),
        ("pyarrow", "at_s", "timestamptz", "1969-07-20 20:17:40+01"),
        ("pyarrow", "at_us", "timestamptz(3)", "1969-07-20 21:17:40.123+01"),
        ("pyarrow", "at_ns", "timestamp", "1969-12-31 23:59:59.999999"),
        ("pyarrow", "took", "interval", "00:01:30"),
        ("pyarrow", "grid", "bigint[]", "{{1,NULL},{3,4}}"),
        ("pyarrow", "grid", "json", "[[1, null], [3, 4]]"),
        ("pyarrow", "moods", "mood[]", "{sad,NULL}"),
        ("pyarrow", "empty", "float8[]", "{}"),
        ("pyarrow", "nested", "jsonb", r#"{"a": null, "b": [1.5], "at": "1969-07-20T20:17:40.123456"}"#),
        ("pyarrow", "pairs", "jsonb", r#"{"1": "x", "2": null}"#),
        ("pyarrow", "nothing", "int", ""),
        ("int96", "at", "timestamp", "0001-01-01 00:00:00;9999-12-31 23:59:59.999999"),
        ("duckdb", "key", "text", "00000000-0000-0000-0000-0000000000ff"),
        ("duckdb", "span", "interval", "1 year 2 mons 3 days 00:00:04.005"),
        ("duckdb", "small", "float8", "1.5"),
        ("duckdb", "day", "date", "infinity"),
        ("duckdb", "until", "timestamptz", "-infinity"),
        ("duckdb", "document", "jsonb", r#"{"a": [true], "b": 1}"#),
        ("duckdb", "items", "jsonb", r#"[{"id": "00000000-0000-0000-0000-000000000001", "more": [1]}]"#),
    ] {
        let found = bed.run(&format!(
            "CREATE TABLE t (\"{column}\" {of}); COPY t (\"{column}\") FROM 'store://{file}' (FORMAT parquet);
            SELECT * FROM t WHERE \"{column}\" IS NOT NULL; DROP TABLE t"
        ));
        assert_eq!(found.join(";"), expected, "{column} as {of}");
    }
}

#[test]
fn exports_come_back_in_every_format() {
    let mut bed = Bed::new(
        "CREATE TYPE mood AS ENUM ('sad', 'glad');
        CREATE TABLE a (id int, note text, feeling mood, amount numeric, tags char(3)[], document jsonb);
        INSERT INTO a SELECT g, repeat(E'a \"line\",\\n', g % 20), 'glad', g / 8.0, '{a,NULL}', '{\"a\": 1}' FROM generate_series(1, 3000) g;
        CREATE TABLE b (LIKE a, number int GENERATED ALWAYS AS IDENTITY (START 1))",
    );
    // A file spans several pieces, and there are more files than are open at once.
    for options in ["FORMAT csv, HEADER", "FORMAT text", "FORMAT binary", "FORMAT parquet"] {
        for (part, range) in ["1 AND 9", "10 AND 0", "10 AND 2900", "2901 AND 2901", "2902 AND 3000"].iter().enumerate()
        {
            bed.run(&format!(
                "COPY (SELECT * FROM a WHERE id BETWEEN {range} ORDER BY id) TO 'store://n={part}/a' ({options})"
            ));
        }
        let found = bed.run(&format!(
            "TRUNCATE b RESTART IDENTITY; COPY b (id, note, feeling, amount, tags, document) FROM 'store://n=*/a' ({options});
            SELECT count(*) FROM a JOIN b ON b.number = a.id AND ROW(a.*, a.id)::text = b::text"
        ));
        assert_eq!(found, ["3000"], "{options}");
    }
}

#[test]
fn bad_files_are_named_with_row_and_column() {
    let mut bed = Bed::new(
        "CREATE DOMAIN small AS int NOT NULL CHECK (VALUE < 100); CREATE TABLE t (id int PRIMARY KEY, n small)",
    );
    bed.put("1.csv", "id,n\n1,1\n2,2\n");
    let good = parquet_of(vec![("n", integers(&[1, 2])), ("id", integers(&[1, 2]))]);
    bed.put("1.parquet", &good);
    for (content, state, place) in [
        ("id,n\n3,3\n4,x\n", "22P02", "line 3, column n: \"x\""),
        ("id,n\n3,3\n2,4\n5,5", "23505", "line 3"),
        ("id,n\n3,100\n", "23514", "line 2, column n: \"100\""),
        ("id,n\n3,\n", "23502", "line 2, column n: null input"),
        ("id,n\n3,3\n4,\"4\n", "22P04", "line 3"),
        ("n,id\n", "22P04", "line 1: \"n,id\""),
    ] {
        bed.put("2.csv", content);
        bed.fails(
            "FROM 'store://*.csv' (FORMAT csv, HEADER match)",
            state,
            &format!("COPY t, file \"2.csv\", {place}"),
        );
    }
    bed.put("3.txt", "1\t1\r\n2\t2\r3\t3");
    bed.fails("FROM 'store://3.txt'", "22P04", "COPY t, file \"3.txt\", line 2");
    let with_n = |n: ArrayRef| parquet_of(vec![("id", integers(&[3, 4, 5])), ("n", n)]);
    let mut damaged = good.clone();
    damaged[4..12].fill(0xff);
    for (content, state, place) in [
        (with_n(integers(&[3, 4, 1 << 40])), "22003", "row 3, column n"),
        (with_n(integers(&[3, 100, 5])), "23514", "row 2, column n"),
        (with_n(Arc::new(StringArray::from(vec!["3", "x", "5"]))), "22P02", "row 2, column n"),
        (
            with_n(Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>([Some([Some(1)]); 3]))),
            "42804",
            "row 1, column n",
        ),
        (parquet_of(vec![("id", integers(&[3, 4, 1])), ("n", integers(&[0; 3]))]), "23505", "row 3"),
        (parquet_of(vec![("id", integers(&[3]))]), "42703", "row 1, column n"),
        (parquet_of(["id", "n", "more"].map(|name| (name, integers(&[3]))).to_vec()), "22P04", "row 1"),
        (damaged, "22P04", "row 1, column n"),
        (good[..good.len() - 1].to_vec(), "22P04", "row 1"),
        (Vec::new(), "22P04", "row 1"),
    ] {
        bed.put("2.parquet", content);
        bed.fails("FROM 'store://?.parquet' (FORMAT parquet)", state, &format!("COPY t, file \"2.parquet\", {place}"));
    }
    for (name, state) in [("none", "58P01"), ("*/1.csv", "58P01"), ("../1.csv", "42602"), ("", "42602"), ("[", "42602")]
    {
        bed.fails(&format!("FROM 'store://{name}'"), state, "");
    }
    bed.run("CREATE ROLE clerk; GRANT ALL ON t TO clerk; SET ROLE clerk");
    bed.fails("FROM 'store://1.csv'", "42501", "");
    let granted = "RESET ROLE; GRANT pg_read_server_files TO clerk; SET ROLE clerk";
    assert_eq!(bed.run(&format!("{granted}; COPY t FROM 'store://1.csv' CSV HEADER; SELECT count(*) FROM t")), ["2"]);
}

#[test]
fn a_page_that_does_not_match_its_checksum_is_refused() {
    let mut bed = Bed::new("CREATE TABLE t (note text)");
    let mut file = include_bytes!("fixtures/checksums.parquet").to_vec();
    bed.put("good", &file);
    let at = file.windows(6).position(|bytes| bytes == b"intact").unwrap();
    file[at] = b'I';
    bed.put("bad", &file);
    bed.fails("FROM 'store://bad' (FORMAT parquet)", "22P04", "COPY t, file \"bad\", row 1, column note");
    assert_eq!(bed.run("COPY t FROM 'store://good' (FORMAT parquet); TABLE t"), ["intact"]);
}

#[test]
fn errors_do_not_show_the_directory_of_the_store() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();
    let objects = ObjectStore::open(&format!("file://{path}"), RetryPolicy::none()).unwrap();
    let mut bed = Bed::over(objects, "CREATE TABLE t (id int)");
    bed.put("file", "1\n");
    std::os::unix::fs::symlink("loop", directory.path().join("exports/loop")).unwrap();
    for (rest, state) in [
        ("FROM 'store://file/below'", "58P01"),
        ("FROM 'store://file/below/*'", "58P01"),
        (&format!("FROM 'store://{}'", "long".repeat(100)), "58P01"),
        ("FROM 'store://loop'", "58030"),
        ("TO 'store://file/below'", "58030"),
    ] {
        let error = try_run(&mut bed.session, &format!("COPY t {rest}")).expect_err(rest);
        assert!(error.code() == state && !format!("{error:?}").contains(path), "{rest}: {error:?}");
    }
}

#[test]
fn progress_is_shown_until_the_statement_ends() {
    let mut bed = Bed::new(
        "CREATE TABLE t (id int); CREATE TABLE seen (progress text);
        CREATE FUNCTION look() RETURNS text LANGUAGE sql AS $$
            SELECT concat_ws(' ', relid::regclass, command, type, bytes_processed, bytes_total, tuples_processed, tuples_excluded)
            FROM pg_stat_progress_copy $$;
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO seen VALUES (look()); RETURN NULL; END $$;
        CREATE TRIGGER note AFTER INSERT ON t EXECUTE FUNCTION note()",
    );
    bed.put("a/1", "1\n2\n");
    bed.put("a/b/2", "3\n");
    assert_eq!(bed.run("COPY t FROM 'store://a/**/*' WHERE id <> 2; TABLE seen"), ["t COPY FROM FILE 6 6 2 1"]);
    bed.run("COPY (SELECT look() FROM t) TO 'store://out'");
    let written = block_on(bed.objects.get("exports/out")).unwrap();
    assert_eq!(written, "- COPY TO FILE 0 0 0 0\n- COPY TO FILE 23 0 1 0\n");
    assert_eq!(bed.run("SELECT count(*) FROM pg_stat_progress_copy"), ["0"]);
}

#[test]
fn an_object_that_is_replaced_is_not_read_further() {
    let bed = Bed::new("SELECT");
    bed.put("a", "1111");
    let object = block_on(bed.objects.find("exports/a")).unwrap();
    assert_eq!(block_on(bed.objects.read(&object, 0..2)).unwrap().unwrap(), "11");
    bed.put("a", "2222");
    assert_eq!(block_on(bed.objects.read(&object, 2..4)), Ok(None));
}

#[test]
fn reads_cross_windows_and_stay_within_their_range() {
    let bed = Bed::new("SELECT");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let content: Vec<u8> = (0..100).collect();
    bed.put("a", &content);
    let found = block_on(bed.objects.find("exports/a")).unwrap();
    let pool = runtime.block_on(async { Pool::of_test() });
    let supervisor = Supervisor::background();
    let object = Object::new(bed.objects.clone(), found, pool, supervisor, Arc::new(Semaphore::new(1)));
    assert_eq!(object.tail(20).unwrap(), content[80..]);
    let mut download = Download::start(&object, 10..95, 7);
    for range in [10..12, 12..40, 41..42, 60..95, 11..30] {
        assert_eq!(download.exactly(range.start as u64, range.len()).unwrap().unwrap(), content[range]);
    }
    assert_eq!((download.exactly(9, 2).unwrap(), download.exactly(90, 6).unwrap()), (None, None));
}

const LOAD: &str = "COPY t FROM 'store://in/*' (NEW_FILES)";
const STATES: &str =
    "SELECT string_agg(substr(file, 12) || ' ' || state, ', ' ORDER BY file) FROM alluvium_loaded_files('t')";

impl Bed {
    /// Runs statements, loads the new files, and returns the values of `t`.
    fn load_after(&mut self, statements: &str) -> String {
        self.run(statements);
        self.run(LOAD);
        self.run("SELECT coalesce(string_agg(n::text, ' ' ORDER BY n), '') FROM t").concat()
    }
}

#[test]
fn the_ledger_follows_the_rows_of_its_table() {
    let mut bed = Bed::new("CREATE TABLE t (n int)");
    assert_eq!(bed.load_after(""), "");
    bed.put("in/b", "2\n");
    assert_eq!(bed.load_after(&format!("BEGIN; {LOAD}; ROLLBACK")), "2");
    bed.put("in/a", "1\n");
    assert_eq!(bed.load_after(&format!("BEGIN; {LOAD}; {LOAD}; COMMIT")), "1 2");
    assert_eq!(bed.load_after("ALTER TABLE t ALTER n TYPE bigint; BEGIN; TRUNCATE t; ROLLBACK"), "1 2");
    bed.put("in/c", "3\n");
    assert_eq!(bed.load_after("DELETE FROM t"), "3");
    assert_eq!(bed.load_after("TRUNCATE t"), "1 2 3");
    assert_eq!(bed.load_after("DROP TABLE t; CREATE TABLE t (n int)"), "1 2 3");
}

#[test]
fn bad_and_changed_files_are_recorded_and_block_no_other() {
    let mut bed = Bed::new("CREATE TABLE t (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)");
    for (name, text) in [("in/a", "1\nx\n"), ("in/b", "2\n"), ("in/c", "3\n2\n"), ("in/d", "4\n")] {
        bed.put(name, text);
    }
    bed.put(&format!("in/{}", "z".repeat(3000)), "9\n");
    assert_eq!(bed.load_after(""), "2 4");
    assert_eq!(bed.run(STATES), ["a failed, b loaded, c failed, d loaded"]);
    assert_eq!(
        bed.run("SELECT file FROM alluvium_loaded_files('t') WHERE reason LIKE '22P02%line 2%'"),
        ["store://in/a"]
    );
    bed.put("in/a", "1\n");
    bed.put("in/d", "5\n");
    assert_eq!(bed.load_after("DELETE FROM t WHERE n = 2"), "1 4");
    assert_eq!(bed.run(STATES), ["a loaded, b loaded, c failed, d changed"]);
    let retry = "SELECT alluvium_forget_file('t', file) FROM alluvium_loaded_files('t') WHERE state <> 'loaded'";
    assert_eq!(bed.load_after(retry), "1 2 3 4 5");
}

#[test]
fn runs_are_bounded_and_span_batches() {
    let mut bed = Bed::new("CREATE TABLE t (n int)");
    (0..=matches::BATCH_FILES).for_each(|n| bed.put(&format!("in/{n}"), n.to_string()));
    assert_eq!(bed.run("COPY t FROM 'store://in/*' (NEW_FILES, MAX_FILES 7); SELECT count(*) FROM t"), ["7"]);
    bed.load_after("");
    assert_eq!(bed.run("SELECT count(*), count(DISTINCT n) FROM t"), ["1001|1001"]);
}

#[test]
fn a_pattern_without_new_files_matches_a_bounded_number() {
    let mut bed = Bed::new("CREATE TABLE t (n int)");
    (0..=matches::MAX_FILES).for_each(|n| bed.put(&format!("in/{n}"), ""));
    bed.fails("FROM 'store://in/*'", "54000", "");
}

#[test]
fn new_files_has_its_refusals_also_without_files() {
    let mut bed = Bed::new("CREATE TABLE t (n int); CREATE ROLE clerk IN ROLE pg_read_server_files");
    bed.fails("TO 'store://a' (NEW_FILES)", "0A000", "");
    bed.fails("FROM STDIN (NEW_FILES)", "0A000", "");
    bed.fails("FROM 'store://a' (MAX_FILES 1)", "22023", "");
    bed.fails("FROM 'store://a' (NEW_FILES, MAX_FILES 100001)", "22023", "");
    bed.run("SET ROLE clerk");
    for statement in [LOAD, STATES, "SELECT alluvium_forget_file('t', '')", "SELECT alluvium_skip_files('t', '{}')"] {
        assert_eq!(try_run(&mut bed.session, statement).unwrap_err().code(), "42501", "{statement}");
    }
}

#[test]
fn a_restored_table_does_not_load_its_files_again() {
    for rest in ["", "PARTITION BY LIST (n); CREATE TABLE part PARTITION OF t DEFAULT"] {
        let mut bed = Bed::new(&format!("CREATE TABLE t (n int) {rest}; INSERT INTO t VALUES (1)"));
        bed.put("in/a", "1\n");
        bed.put("in/b", "2\n");
        for (statement, code) in [(LOAD, "55000"), ("SELECT alluvium_skip_files('t', '{in/a}')", "22023")] {
            assert_eq!(try_run(&mut bed.session, statement).unwrap_err().code(), code);
        }
        assert_eq!(bed.load_after("SELECT alluvium_skip_files('t', '{store://in/a}')"), "1 2");
        assert_eq!(bed.run(STATES), ["a skipped, b loaded"]);
        assert_eq!(bed.load_after("TRUNCATE t; INSERT INTO t VALUES (0)"), "0 1 2");
    }
}

#[test]
fn a_restored_staging_table_does_not_load_its_files_again() {
    let partitioned = "PARTITION BY LIST (n); CREATE TABLE part PARTITION OF t DEFAULT";
    for (rest, change) in [
        ("", "ALTER TABLE t ADD m int; ALTER TABLE t ALTER n RESET (n_distinct_inherited); ALTER TABLE t DROP n"),
        (partitioned, "DROP TABLE part; CREATE TABLE later PARTITION OF t DEFAULT"),
        (partitioned, "DROP TABLE part"),
        ("", "ALTER TABLE t ALTER n SET (n_distinct_inherited = -1)"),
    ] {
        let create = format!("CREATE TABLE t (n int) {rest}");
        let mut bed = Bed::new(&create);
        bed.put("in/a", "1\n");
        bed.run(LOAD);
        bed.run(change);
        // As pg_dump reads and writes them.
        let options = "SELECT array_to_string(attoptions, ', ') FROM pg_attribute WHERE attrelid = 't'::regclass AND attoptions <> '{}'";
        let options = bed.run(options).concat();
        bed.run(&format!("DROP TABLE t; {create}; ALTER TABLE ONLY t ALTER COLUMN n SET ({options})"));
        assert_eq!(try_run(&mut bed.session, LOAD).unwrap_err().code(), "55000");
        bed.put("in/b", "2\n");
        assert_eq!(bed.load_after("SELECT alluvium_skip_files('t', '{store://in/a}')"), "2");
    }
}

#[test]
fn a_new_child_of_a_restored_table_loads_files() {
    let mut bed = Bed::new(
        "CREATE TABLE parent (n int); ALTER TABLE parent ALTER n SET (n_distinct_inherited = 0.000); CREATE TABLE t () INHERITS (parent)",
    );
    bed.put("in/a", "1\n");
    bed.run(LOAD);
    assert_eq!(bed.run("SELECT n FROM t"), ["1"]);
}

#[test]
fn the_reason_of_a_failure_is_cut() {
    let mut bed = Bed::new("CREATE TABLE t (n int)");
    bed.put("in/a", "€".repeat(5000));
    bed.run(LOAD);
    assert_eq!(bed.run("SELECT state FROM alluvium_loaded_files('t') WHERE octet_length(reason) < 2100"), ["failed"]);
}

/// A table whose trigger runs a statement for the value 2, and three files of which the second has that value.
fn bed_with_bad_second_file(statement: &str) -> Bed {
    let bed = Bed::new(&format!(
        "CREATE TABLE t (n int); CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statement}; RETURN NEW; END $$;
         CREATE TRIGGER f BEFORE INSERT ON t FOR EACH ROW WHEN (NEW.n = 2) EXECUTE FUNCTION f()"
    ));
    [("in/a", "1"), ("in/b", "2"), ("in/c", "3")].into_iter().for_each(|(name, text)| bed.put(name, text));
    bed
}

#[test]
fn a_file_whose_load_never_returns_is_given_up_after_two_attempts() {
    // Whether a load has ended in the trigger of the second file, with nothing of its transaction committed.
    let dies = |bed: &Bed| {
        let mut session = connect(&bed.server);
        session.context().interrupt.set_observer(Box::new(|announcement| {
            if announcement == Announcement::Wait(Wait::Sleep) {
                resume_unwind(Box::new(()));
            }
        }));
        catch_unwind(AssertUnwindSafe(|| run(&mut session, LOAD))).is_err()
    };
    let mut bed = bed_with_bad_second_file("PERFORM pg_sleep(0.001)");
    assert_eq!([dies(&bed), dies(&bed), dies(&bed), dies(&bed)], [true, true, false, false]);
    assert_eq!(bed.run(STATES), ["a loaded, b failed, c loaded"]);
    // After one such end, the file is still loaded.
    bed.run("SELECT alluvium_forget_file('t', 'store://in/b')");
    assert!(dies(&bed));
    assert_eq!(bed.load_after("DROP TRIGGER f ON t"), "1 2 3");
}

#[test]
fn an_attempt_that_returns_with_an_error_is_not_counted() {
    let mut bed = bed_with_bad_second_file("RAISE query_canceled");
    for _ in 0..3 {
        assert_eq!(try_run(&mut bed.session, LOAD).unwrap_err().code(), "57014");
    }
    assert_eq!(bed.load_after("DROP TRIGGER f ON t"), "1 2 3");
}

#[test]
fn a_file_that_lacks_memory_twice_fails_and_stops_no_other() {
    let mut bed = bed_with_bad_second_file("RAISE out_of_memory");
    for state in ["unreadable", "failed"] {
        assert_eq!(bed.load_after(""), "1 3");
        assert_eq!(bed.run(STATES), [format!("a loaded, b {state}, c loaded")]);
    }
}

#[test]
fn a_bad_file_fails_one_run_of_its_job() {
    let mut bed = bed_with_bad_second_file("RAISE 'refused'");
    bed.run(&format!("CREATE EXTENSION pg_cron; SELECT cron.schedule('1 second', $${LOAD}$$)"));
    let scheduler = Scheduler::new(bed.server.clone());
    for _ in 0..2 {
        bed.now_us.fetch_add(1_000_000, Ordering::Relaxed);
        scheduler.tick().into_iter().for_each(|run| run.run());
    }
    let runs = "SELECT status, return_message LIKE '%in/b%refused%' FROM cron.job_run_details ORDER BY runid";
    assert_eq!(bed.run(runs), ["failed|t", "succeeded|f"]);
    assert_eq!(bed.run("SELECT sum(n) FROM t"), ["4"]);
}

#[test]
fn values_beyond_those_that_are_made_ahead_are_made_by_the_session() {
    let rows = 3 * alluvium_executor::copy::AHEAD_BYTES / 1_000_000;
    let mut bed = Bed::new("CREATE TABLE t (word char(1000000))");
    for format in ["csv", "parquet"] {
        let found = bed.run(&format!(
            "COPY (SELECT generate_series(1, {rows})::text AS word) TO 'store://a' (FORMAT {format});
             TRUNCATE t; COPY t FROM 'store://a' (FORMAT {format});
             SELECT count(DISTINCT word::text), min(octet_length(word)) FROM t"
        ));
        assert_eq!(found, [format!("{rows}|1000000")], "{format}");
    }
}

#[test]
fn a_line_of_delimiters_is_not_split_to_its_end() {
    let mut bed = Bed::new("CREATE TABLE t (n int)");
    bed.put("a", ",".repeat(1 << 20));
    for format in ["csv", "text"] {
        let statement = format!("COPY t FROM 'store://a' (FORMAT {format}, DELIMITER ',', HEADER match)");
        assert_eq!(
            try_run(&mut bed.session, &statement).unwrap_err().message(),
            "extra data after last expected column"
        );
    }
}
