//! Fuzz target for COPY FROM a Parquet file. The header of an input is the name and the type of a column.
//!
//! The rest is the file up to its footer, the mark `FOOTER:`, and the footer. The target adds the footer's length and the end of the
//! file, so that a mutation may change that length.

use std::sync::Arc;

use alluvium_columnar::{Columnar, Limits};
use alluvium_compute::testing::empty_store;
use alluvium_node::testing::open_server;
use alluvium_objects::{ObjectStore, RetryPolicy};

use super::session::{attempt, connect};
use super::{SEPARATOR, header_and_body, split_at_mark};

const FOOTER_MARK: &[u8] = b"FOOTER:";
const MAGIC: &[u8] = b"PAR1";

/// Loads one column of a file twice. Both loads must have the same outcome, although threads decode the pages.
pub fn parquet(input: &[u8]) -> bool {
    let Some((column, body)) = header_and_body(input) else { return false };
    let Some((name, data_type)) = column.split_once(' ') else { return false };
    let Some((pages, footer)) = split_at_mark(body, FOOTER_MARK) else { return false };
    // The header becomes a part of the statements.
    if !column.chars().all(|character| character.is_ascii_alphanumeric() || " _[]".contains(character)) {
        return false;
    }
    let objects = ObjectStore::memory(RetryPolicy::none());
    let file = [pages, footer, &(footer.len() as u32).to_le_bytes(), MAGIC].concat();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(objects.put("exports/file", file.into())).expect("the store is in memory");

    let temporary = tempfile::tempdir().expect("a temporary directory");
    let directory = temporary.path().to_owned();
    let server = open_server(empty_store(), directory.clone(), Arc::new(|| 0));
    let server = server.expect("an empty store opens");
    let operator_memory = server.operator_memory.clone();
    let limits = Limits { memory_bytes: 64 << 20, disk_bytes: 64 << 20, directory, headroom: None, operator_memory };
    let engine = Columnar::new(limits, Some((objects, "columns".to_owned()))).expect("its threads start");
    let mut session = connect(&Arc::new(server.with_engine(Arc::new(engine))));

    // A valid file of a few bytes can have billions of rows. The constraint ends their load.
    let script = format!(
        "CREATE TABLE t (row_number serial PRIMARY KEY CHECK (row_number <= 1000), \"{name}\" {data_type});
        COPY t (\"{name}\") FROM 'store://file' (FORMAT parquet); SELECT * FROM t ORDER BY 1; DROP TABLE t"
    );
    let [first, second] = [(); 2].map(|()| attempt(&mut session, &script));
    assert_eq!(first, second, "two loads of one file differ");
    first.is_some()
}

/// Turns a valid file, and the name and type of one of its columns, into an input of [`parquet()`].
pub fn parquet_form(column: &str, file: &[u8]) -> Vec<u8> {
    let (rest, length) = file.strip_suffix(MAGIC).and_then(<[u8]>::split_last_chunk).expect("a Parquet file");
    let (pages, footer) = rest.split_at(rest.len() - u32::from_le_bytes(*length) as usize);
    [column.as_bytes(), &[SEPARATOR], pages, FOOTER_MARK, footer].concat()
}
