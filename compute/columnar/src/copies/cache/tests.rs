//! The cache at its limits, and with a damaged file.

use arrow::array::{ArrayRef, Int64Array};

use super::*;
use crate::columns::packed::Rows;

const ROWS: usize = 10_000;
/// Packed, four bytes a row.
const COLUMN_BYTES: usize = 4 * ROWS;

fn values(first: i64) -> ArrayRef {
    Arc::new(Int64Array::from_iter_values((0..ROWS as i64).map(|row| first + row * 1000)))
}

fn fill(cache: &Arc<ColumnCache>) -> Vec<Arc<CachedColumn>> {
    (0..100).map_while(|first| cache.insert(Column::new(values(first)), DataType::Int64).ok()).collect()
}

#[test]
fn both_limits_hold_and_dropped_columns_free_their_room() {
    // Three columns fit in memory, and ten on disk at three blocks each.
    let cache = ColumnCache::new(3 * COLUMN_BYTES, std::env::temp_dir(), 480 << 10);
    for _ in 0..2 {
        let columns = fill(&cache);
        assert_eq!(columns.len(), 13);
        for (column, first) in columns.iter().zip(0..) {
            let read = column.get().unwrap().read(Rows { from: 0, length: ROWS, passing: None }).unwrap();
            assert_eq!(&read, &values(first));
            assert!(columns.iter().map(|column| column.resident_bytes()).sum::<usize>() <= 3 * COLUMN_BYTES);
        }
    }
    assert_eq!(cache.resident_bytes.load(Ordering::Relaxed), 0);
}

#[test]
fn a_damaged_file_gives_an_error_and_no_values() {
    let cache = ColumnCache::new(COLUMN_BYTES, std::env::temp_dir(), 1 << 20);
    let columns = fill(&cache);
    cache.blocks().unwrap().disk.write("", 20_000, b"damage", 0).unwrap();
    assert!(columns[1].get().is_ok() && !cache.take_loss());
    assert_eq!(columns[0].get().err().map(|error| error.state()), Some(SqlState::IO_ERROR));
    assert!(cache.take_loss());
}

#[test]
fn the_index_of_the_file_counts_against_the_limit_of_memory() {
    let cache = ColumnCache::new(5 * COLUMN_BYTES, std::env::temp_dir(), 16 << 20);
    let columns = [fill(&cache), fill(&cache)].concat();
    // The index of about 590 blocks displaces two columns.
    assert_eq!((columns.len(), cache.resident_bytes.load(Ordering::Relaxed)), (200, 3 * COLUMN_BYTES));
    assert!(max_disk_bytes(16 << 20) / BLOCK_BYTES * INDEX_BYTES_PER_BLOCK < 16 << 20);
}
