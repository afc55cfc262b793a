//! COPY TO in Parquet, read back by another reader.

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::file::reader::{FileReader, SerializedFileReader};
use tokio_postgres::Client;

use crate::harness::Program;

async fn copy(client: &Client, statement: &str) -> Bytes {
    let pieces = client.copy_out(statement).await.unwrap_or_else(|error| panic!("{error:?}: {statement}"));
    pieces.try_collect::<BytesMut>().await.unwrap_or_else(|error| panic!("{error:?}: {statement}")).freeze()
}

/// Each row, as the reader shows it.
fn rows(file: &Bytes) -> Vec<String> {
    let reader = SerializedFileReader::new(file.clone()).expect("a Parquet file");
    reader.get_row_iter(None).expect("rows").map(|row| row.expect("a row").to_string()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parquet_files_hold_what_the_query_gives() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    let file = copy(
        &client,
        "COPY (SELECT true AS yes, 1::int2 AS small, 2 AS whole, 3::int8 AS large, 1.5::float8 AS float, 12.30::numeric(6, 2) AS price,
            2.5::numeric AS free, 'é'::text AS name, 'ab'::char(4) AS padded, '2024-02-29'::date AS day,
            '2024-02-29 12:00:01.5'::timestamp AS local, '2024-02-29 12:00+02'::timestamptz AS instant, '\\x00ff'::bytea AS bytes,
            ARRAY[1, NULL, 3] AS list, '{\"a\": 1}'::jsonb AS json, NULL::int AS nothing) TO STDOUT (FORMAT parquet)",
    )
    .await;
    let expected = "{yes: true, small: 1, whole: 2, large: 3, float: 1.5, price: 12.30, free: \"2.5\", name: \"é\", padded: \"ab  \", \
        day: 2024-02-29, local: 2024-02-29 12:00:01.500000 +00:00, instant: 2024-02-29 10:00:00.000000 +00:00, bytes: [0, 255], \
        list: [1, null, 3], json: \"{\"a\": 1}\", nothing: null}";
    assert_eq!(rows(&file), [expected]);

    // More than a row group.
    let many = "SELECT g AS id, md5(g::text) AS text FROM generate_series(1, 200000) g";
    let file = copy(&client, &format!("COPY ({many}) TO STDOUT WITH (FORMAT parquet)")).await;
    let reader = ParquetRecordBatchReaderBuilder::try_new(file.clone()).expect("a Parquet file");
    let metadata = reader.metadata().file_metadata();
    assert_eq!((metadata.num_rows(), reader.metadata().num_row_groups()), (200_000, 2));
    let lsn = metadata.key_value_metadata().and_then(|all| all.iter().find(|pair| pair.key == "alluvium.lsn"));
    assert!(lsn.and_then(|pair| pair.value.as_ref()).is_some_and(|lsn| lsn.contains('/')), "{lsn:?}");
    assert_eq!(rows(&file)[199_999], "{id: 200000, text: \"03e6c61603f6c550ab49ab6a2d83f793\"}");

    client.batch_execute("CREATE TABLE nothing (id int)").await.expect("a table");
    assert!(rows(&copy(&client, "COPY nothing TO STDOUT (FORMAT parquet)").await).is_empty());

    let refused = [
        ("COPY (SELECT) TO STDOUT (FORMAT parquet)", "0A000"),
        ("COPY nothing FROM STDIN (FORMAT parquet)", "0A000"),
        ("COPY nothing TO STDOUT (FORMAT parquet, HEADER)", "0A000"),
        ("COPY nothing TO STDOUT (FORMAT parquet, DELIMITER ',')", "42601"),
        ("COPY (SELECT 'infinity'::date AS day) TO STDOUT (FORMAT parquet)", "22003"),
        ("COPY (SELECT ARRAY[ARRAY[1], ARRAY[2]] AS grid) TO STDOUT (FORMAT parquet)", "22003"),
    ];
    for (statement, state) in refused {
        let outcome = match client.copy_out(statement).await {
            Ok(pieces) => pieces.try_collect::<BytesMut>().await.map(drop),
            Err(error) => Err(error),
        };
        let error = outcome.expect_err(statement);
        assert_eq!(error.code().map(|code| code.code()), Some(state), "{statement}: {error:?}");
    }
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_writes_files_and_objects_for_roles_that_may() {
    let directory = tempfile::tempdir().expect("a directory");
    let files = tempfile::tempdir().expect("a directory");
    let program = Program::start_with(directory.path(), &["--export-dir", files.path().to_str().expect("text")]);
    let client = program.connect().await;
    client.batch_execute("CREATE TABLE t AS SELECT 1 AS id; CREATE ROLE clerk").await.expect("a table");
    let file = files.path().join("t.parquet");
    let exports = directory.path().join("objects/exports");
    for (name, path) in
        [(file.to_str().expect("text"), &file), ("store://day=1/t.parquet", &exports.join("day=1/t.parquet"))]
    {
        assert_eq!(client.execute(&format!("COPY t TO '{name}' (FORMAT parquet)"), &[]).await.expect(name), 1);
        assert_eq!(rows(&std::fs::read(path).expect(name).into()), ["{id: 1}"]);
    }
    for (statement, state) in [
        ("COPY t TO 'relative'", "42602"),
        ("COPY t TO 'store://../branches/x'", "42602"),
        ("COPY t TO 'store://'", "42602"),
        ("COPY t TO 's3://bucket/t'", "0A000"),
        ("COPY t TO '/no/such/directory'", "42501"),
        ("COPY (SELECT 1 / (id - 1) FROM t) TO 'store://one.csv'", "22012"),
        ("SET ROLE clerk; COPY (SELECT 1) TO 'store://one.csv'", "42501"),
    ] {
        let error = client.batch_execute(statement).await.expect_err(statement);
        assert_eq!(error.code().map(|code| code.code()), Some(state), "{statement}: {error:?}");
    }
    assert!(!exports.join("one.csv").exists());
    let granted = "GRANT pg_write_server_files TO clerk; SET ROLE clerk; COPY (SELECT 1 AS n) TO 'store://one.csv' (FORMAT csv, HEADER)";
    client.batch_execute(granted).await.expect("the role may");
    assert_eq!(std::fs::read_to_string(exports.join("one.csv")).expect("an object"), "n\n1\n");
    program.stop();
}
