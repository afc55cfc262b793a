//! Rows and row ids.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Interrupt, OpenStatement, TransactionOptions};
use alluvium_catalog::testing::superuser_context;
use alluvium_catalog::{Column, PrimaryKey, Table};
use alluvium_compute::testing::empty_store;
use alluvium_storage::TreeId;
use alluvium_storage::page::MAX_KEY_BYTES;
use alluvium_storage::row::{RowEncoder, RowVersion};
use alluvium_types::{DataType, Datum, Row};
use bytes::Bytes;

use super::out_of_line::{OutOfLineSink, OutOfLineValues};
use super::{RowIds, TableAccess};

/// Refuses long values.
struct Short;

impl OutOfLineSink for Short {
    fn write(&mut self, _: TreeId, _: Vec<Bytes>) -> Result<u64> {
        Err(SqlError::internal("a long value"))
    }
}

impl TableAccess {
    /// A row of short values as stored.
    pub(crate) fn encode(&self, row: &[Datum]) -> Result<Bytes> {
        let mut bytes = Vec::new();
        self.codec().encode(
            row,
            RowVersion::FROZEN,
            &OutOfLineValues::default(),
            &mut Short,
            &mut RowEncoder::new(),
            &mut bytes,
        )?;
        Ok(bytes.into())
    }
}

fn statement() -> OpenStatement {
    let begun = empty_store().begin(TransactionOptions::default(), Arc::new(Interrupt::default()));
    begun.expect("begins").begin_query().expect("begins")
}

fn table(columns: Vec<Column>) -> Arc<Table> {
    let mut table = Table::new(1, 2200, "t", columns, TreeId::default());
    table.primary_key = Some(PrimaryKey {
        oid: 2,
        constraint_oid: 3,
        name: "t_pkey".to_owned(),
        columns: vec![0],
        include: Vec::new(),
        options: Vec::new(),
    });
    Arc::new(table)
}

#[test]
fn rows_outlive_changes_of_their_table() {
    let old = table(vec![Column::new("a", DataType::INT4), Column::new("b", DataType::TEXT)]);
    let bytes = TableAccess::new(&old, &superuser_context(None))
        .encode(&[Datum::Int4(1), Datum::text("one")])
        .expect("encodes");
    let mut added = Column::new("c", DataType::INT8);
    added.missing = Datum::Int8(7);
    let mut dropped = Column::new("b", DataType::TEXT);
    dropped.dropped = true;
    let new =
        TableAccess::new(&table(vec![Column::new("a", DataType::INT4), dropped, added]), &superuser_context(None));
    let mut row = Row::new();
    new.codec().decode(&bytes, &[2, 0], &statement(), &mut row).expect("decodes");
    assert_eq!(row, vec![Datum::Int8(7), Datum::Int4(1)]);
    // Dropped columns are stored as NULL from then on.
    let bytes = new.encode(&[Datum::Int4(1), Datum::text("gone"), Datum::Null]).expect("encodes");
    let mut row = Row::new();
    new.codec().decode_all(&bytes, &statement(), &mut row).expect("decodes");
    assert_eq!(row, vec![Datum::Int4(1), Datum::Null, Datum::Null]);
    let junk = new.codec().decode_all(b"junk", &statement(), &mut row);
    assert_eq!(junk.expect_err("damaged").state(), SqlState::DATA_CORRUPTED);
}

#[test]
fn keys_have_a_longest() {
    let access = TableAccess::new(&table(vec![Column::new("a", DataType::TEXT)]), &superuser_context(None));
    let mut key = Vec::new();
    access.primary_key(&[Datum::text("x".repeat(MAX_KEY_BYTES - 3))], &mut key).expect("fits");
    assert_eq!(key.len(), MAX_KEY_BYTES);
    let error = access
        .primary_key(&[Datum::text("x".repeat(super::long_key::MAX_FULL_KEY_BYTES))], &mut key)
        .expect_err("too long");
    assert_eq!(error.state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
}

#[test]
fn row_ids_go_on_behind_the_last_key() {
    let store = empty_store();
    let transaction = store.begin(TransactionOptions::default(), Arc::default()).expect("begins");
    let tree = transaction.create_tree().expect("a tree");
    let empty_tree = transaction.create_tree().expect("a tree");
    transaction.commit().expect("commits");
    store.put_immediate(tree, &41u64.to_be_bytes(), bytes::Bytes::from_static(b"row")).expect("put");
    // The keys of a dropped primary key do not count, even if they have the length of a row id.
    for tree in [tree, empty_tree] {
        store.put_immediate(tree, b"\x01eight\0\0", bytes::Bytes::from_static(b"row")).expect("put");
    }
    let ids = RowIds::default();
    assert_eq!(ids.allocate(&*store, tree).expect("id"), 42);
    assert_eq!(ids.allocate(&*store, tree).expect("id"), 43);
    assert_eq!(ids.allocate(&*store, empty_tree).expect("id"), 1);
}

/// The bytes that stand for a long value are a format: see `docs/internals/formats.md`.
#[test]
fn long_values_leave_their_rows() {
    struct Numbered(Vec<Vec<Bytes>>);
    impl OutOfLineSink for Numbered {
        fn write(&mut self, tree: TreeId, value: Vec<Bytes>) -> Result<u64> {
            assert_eq!(tree, TreeId(alluvium_storage::PageNo(9)));
            self.0.push(value);
            Ok(0x0102 + self.0.len() as u64)
        }
    }
    let columns = ["id", "a", "b", "c", "d"].map(|name| Column::new(name, DataType::BYTEA));
    let mut table = Table::clone(&table(columns.into()));
    table.out_of_line = Some(TreeId(alluvium_storage::PageNo(9)));
    let access = TableAccess::new(&Arc::new(table), &superuser_context(None));
    // Nothing to compress, half of it, all of it; and one that is not long.
    let mut state = 1u32;
    let mut noise = |bytes: usize| -> Vec<u8> {
        let mut next = || {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 24) as u8
        };
        (0..bytes).map(|_| next()).collect()
    };
    let values = [noise(3000), [noise(3000), vec![0; 3000]].concat(), vec![7; 3000], noise(1900)];
    let datum = |value: &Vec<u8>| Datum::Bytea(value.clone().into());
    let row: Vec<Datum> = std::iter::once(Datum::Bytea(Bytes::new())).chain(values.iter().map(datum)).collect();
    let mut sink = Numbered(Vec::new());
    let mut bytes = Vec::new();
    let codec = access.codec();
    codec
        .encode(&row, RowVersion::FROZEN, &OutOfLineValues::default(), &mut sink, &mut RowEncoder::new(), &mut bytes)
        .expect("encodes");
    let found = codec.out_of_line(&bytes).expect("decodes");
    assert_eq!(found.get(1), Some(&[0, 0xB8, 0x0B, 0, 0, 3, 1, 0, 0, 0, 0, 0, 0, 3][..]));
    assert_eq!(found.get(2), Some(&[1, 0x70, 0x17, 0, 0, 4, 1, 0, 0, 0, 0, 0, 0, 4][..]));
    assert_eq!(found.get(3).map(|stored| &stored[..5]), Some(&[2, 0xB8, 0x0B, 0, 0][..]));
    assert_eq!(found.get(4), None);
    assert_eq!(sink.0[0].concat(), values[0]);
    assert_eq!(lz4_flex::block::decompress(&sink.0[1].concat(), 6000).expect("a block"), values[1]);
    // What is kept is written as it stands.
    let mut again = Vec::new();
    codec.encode(&row, RowVersion::FROZEN, &found, &mut Short, &mut RowEncoder::new(), &mut again).expect("encodes");
    assert_eq!(again, bytes);

    // The lengths of the pieces of each value that leaves the row, which then fits a leaf.
    let mut pieces = |values: [Vec<u8>; 4]| -> Vec<Vec<usize>> {
        let row: Vec<Datum> = std::iter::once(Datum::Bytea(Bytes::new())).chain(values.iter().map(datum)).collect();
        sink.0 = Vec::new();
        bytes = Vec::new();
        let kept = OutOfLineValues::default();
        codec.encode(&row, RowVersion::FROZEN, &kept, &mut sink, &mut RowEncoder::new(), &mut bytes).expect("encodes");
        assert!(bytes.len() <= alluvium_storage::page::MAX_INLINE_VALUE_BYTES, "{}", bytes.len());
        sink.0.iter().map(|pieces| pieces.iter().map(Bytes::len).collect()).collect()
    };
    assert_eq!(pieces([noise(16_000), noise(16_001), vec![], vec![]]), [vec![1000; 16], vec![16_001]]);
    assert_eq!(pieces([noise(800), noise(1536), noise(10), vec![]]), [[1000, 536]]);
    assert_eq!(pieces([noise(900), noise(1000), noise(950), noise(700)]), [[1000], [950]]);
    assert!(pieces([noise(800), vec![7; 1536], vec![], vec![]]).is_empty(), "compressed in the row");
    assert_eq!(pieces([[noise(1500), vec![0; 3000]].concat(), noise(800), vec![], vec![]]).len(), 1);
}
