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
    // Three columns fit in memory, and ten on disk.
    let cache = ColumnCache::for_tests(3 * COLUMN_BYTES, 420 << 10);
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
    let cache = ColumnCache::for_tests(COLUMN_BYTES, 1 << 20);
    let columns = fill(&cache);
    columns[0].places.lock().spilled.as_ref().unwrap().damage().unwrap();
    assert!(columns[1].get().is_ok() && !cache.take_loss());
    assert_eq!(columns[0].get().err().map(|error| error.state()), Some(SqlState::IO_ERROR));
    assert!(cache.take_loss());
}

#[test]
fn the_entries_of_columns_on_disk_count_against_the_limit_of_memory() {
    let cache = ColumnCache::for_tests(5 * COLUMN_BYTES, 16 << 20);
    let columns = [fill(&cache), fill(&cache), fill(&cache)].concat();
    // The entries displace three columns.
    assert_eq!((columns.len(), cache.resident_bytes.load(Ordering::Relaxed)), (300, 2 * COLUMN_BYTES));
}

#[test]
fn the_number_of_columns_is_bounded_and_admits_a_terabyte() {
    // The columnar memory of a compute with 32 GiB holds a terabyte of columns of eight bytes a row, and another one under construction.
    assert!(ColumnCache::for_tests(4 << 30, 0).max_entries() / 2 * (512 << 10) >= 1 << 40);
    let cache = ColumnCache::for_tests(MIN_ENTRY_LIMIT * ENTRY_BYTES / 3 * 4, 0);
    let insert = || cache.insert(Column::Plain(Arc::new(Int64Array::from_iter_values([]))), DataType::Int64);
    let mut columns: Vec<_> = std::iter::from_fn(|| insert().ok()).collect();
    assert_eq!(columns.len(), MIN_ENTRY_LIMIT);
    assert_eq!(insert().err().map(|error| error.state()), Some(SqlState::FEATURE_NOT_SUPPORTED));
    columns.pop();
    assert!(insert().is_ok());
}

#[test]
fn a_disk_without_its_headroom_takes_no_more_columns() {
    static FREE_BYTES: AtomicUsize = AtomicUsize::new(1 << 40);
    let directory = tempfile::tempdir().unwrap();
    let headroom = Headroom::measure(directory.path(), |_| Some(FREE_BYTES.load(Ordering::Relaxed) as u64));
    let cache = ColumnCache::new(
        COLUMN_BYTES,
        ColumnDisk { directory: directory.path().into(), limit_bytes: 1 << 39, headroom },
    );
    let columns = fill(&cache);
    FREE_BYTES.store(1 << 30, Ordering::Relaxed);
    assert_eq!((columns.len(), fill(&cache).len()), (100, 0));
    assert!(columns.iter().all(|column| column.get().is_ok()));
}
