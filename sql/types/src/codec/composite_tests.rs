//! Stored composite values: changes of their type, damaged bytes, and the order of their keys.

use std::sync::Arc;

use alluvium_storage::key::{KeyOrder, KeyReader};

use super::*;
use crate::{Record, RowType};

const COMPOSITE: DataType = DataType::composite(16_400);

/// A row type of integers whose attributes are at these positions.
fn shape(positions: &[u16]) -> Shape {
    let row_type = Arc::new(RowType::anonymous(positions.iter().map(|_| DataType::INT4)));
    let fields = positions.iter().map(|position| ShapedField { position: *position, shape: None });
    Shape::Row { row_type, fields: fields.collect() }
}

fn row(fields: &[Option<i32>]) -> Datum {
    let row_type = Arc::new(RowType::anonymous(fields.iter().map(|_| DataType::INT4)));
    Record::unchecked(&row_type, fields.iter().map(|field| field.map_or(Datum::Null, Datum::Int4)).collect())
}

fn stored(value: &Datum, shape: &Shape) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_shaped(value, Some(shape), &mut bytes);
    bytes
}

fn key(value: &Datum, order: KeyOrder) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(value, COMPOSITE, order, &mut bytes).unwrap();
    bytes
}

#[test]
fn values_are_read_by_attribute_number() {
    let bytes = stored(&row(&[Some(1), Some(3)]), &shape(&[0, 2]));
    assert_eq!(bytes, [3, 0, 4, 0, 0, 0, 1, 0, 0, 0, 255, 255, 255, 255, 4, 0, 0, 0, 3, 0, 0, 0]);
    let read = |positions: &[u16]| decode_shaped(COMPOSITE, Some(&shape(positions)), &bytes).unwrap();
    assert_eq!(read(&[0, 2]), row(&[Some(1), Some(3)]));
    assert_eq!(read(&[2, 3]), row(&[Some(3), None]));
    assert_eq!(read(&[]), row(&[]));
}

#[test]
fn damaged_and_stale_values_are_refused() {
    let shape = shape(&[0, 1]);
    let mut bytes = stored(&row(&[Some(1), None]), &shape);
    for length in 0..bytes.len() {
        assert!(decode_shaped(COMPOSITE, Some(&shape), &bytes[..length]).is_err(), "cut at {length}");
    }
    bytes.push(0);
    assert!(decode_shaped(COMPOSITE, Some(&shape), &bytes).is_err());
    assert!(shape.fits(&row(&[None, Some(2)])) && !shape.fits(&row(&[Some(1)])));
}

#[test]
fn keys_sort_as_rows_do() {
    let values = [Some(-1), Some(0), Some(7), None];
    let rows: Vec<Datum> = values.iter().flat_map(|a| values.iter().map(move |b| row(&[*a, *b]))).collect();
    let descending = KeyOrder { descending: true, nulls_first: true };
    for a in &rows {
        for b in &rows {
            assert_eq!(key(a, KeyOrder::ASCENDING).cmp(&key(b, KeyOrder::ASCENDING)), a.compare(b), "{a:?} {b:?}");
            assert_eq!(key(a, descending).cmp(&key(b, descending)), b.compare(a), "{a:?} {b:?}");
        }
        let bytes = key(a, descending);
        let mut reader = KeyReader::new(&bytes);
        skip_key(&mut reader, COMPOSITE, descending).unwrap();
        assert!(reader.rest().is_empty());
    }
}

#[test]
fn an_added_attribute_leaves_keys_as_they_are() {
    assert_eq!(key(&row(&[Some(1)]), KeyOrder::ASCENDING), key(&row(&[Some(1), None]), KeyOrder::ASCENDING));
}
