//! Random patches and compactions against a map, with a cache that is far too small.

use std::collections::BTreeMap;

use arrow::array::{ArrayRef, AsArray, BinaryArray, StringViewArray};

use super::compaction::{FAN_IN, REBUILT_FROM};
use super::*;
use crate::columns::packed::Rows;
use crate::copies::cache::ColumnCache;

type Model = BTreeMap<u32, Option<String>>;

fn key(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn segments(cache: &Arc<ColumnCache>, rows: &Model) -> Vec<Arc<Segment>> {
    let rows: Vec<_> = rows.iter().collect();
    let segments = rows.chunks(SEGMENT_ROWS).map(|rows| {
        let keys = BinaryArray::from_iter_values(rows.iter().map(|(number, _)| key(**number)));
        let texts: ArrayRef = Arc::new(StringViewArray::from_iter(rows.iter().map(|(_, text)| text.as_deref())));
        Segment::pack(cache, keys, [Ok(texts)].into_iter()).unwrap()
    });
    segments.collect()
}

fn contents(copy: &TableCopy) -> Model {
    assert!(copy.segments.is_sorted_by(|one, next| one.segment.last_key < next.segment.first_key));
    let mut found = Model::new();
    for masked in copy.all() {
        let keys = masked.segment.keys().unwrap();
        let length = masked.segment.rows;
        assert!(keys.iter().is_sorted() && length <= SEGMENT_ROWS);
        let texts = masked.segment.columns[0].get().unwrap().read(Rows { from: 0, length, passing: None }).unwrap();
        for (row, text) in texts.as_string_view().iter().enumerate().filter(|(row, _)| masked.is_live(*row)) {
            let number = u32::from_be_bytes(keys.value(row).try_into().unwrap());
            assert!(found.insert(number, text.map(str::to_owned)).is_none(), "{number} is live twice");
        }
    }
    found
}

#[test]
fn patches_and_compactions_keep_every_row_once() {
    let cache = ColumnCache::for_tests(100 << 10, 16 << 20);
    let layout =
        Layout { columns: vec![0.into()], types: vec![alluvium_types::DataType::TEXT.into()], cache: cache.clone() };
    let mut copy = TableCopy::new(layout, Vec::new());
    let mut model = Model::new();
    let mut state = 7u64;
    let mut below = |bound: u32| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as u32 % bound
    };
    for round in 0..80 {
        let mut ranges = Vec::new();
        let mut rows = Model::new();
        let mut from = below(3000);
        let longest = [1, 1, 1, 30, 30, 9000][below(6) as usize];
        while from < 14_000 {
            let last = from + below(longest);
            let deletes = below(4) == 0;
            let upper = if round % 2 == 0 { Bound::Included(key(last)) } else { Bound::Excluded(key(last + 1)) };
            ranges.push((Bound::Included(key(from)), upper));
            for number in from..=last {
                model.remove(&number);
                if !deletes && below(5) > 0 {
                    rows.insert(number, (number % 9 > 0).then(|| format!("row {number} of round {round}")));
                }
            }
            from = last + 1 + below(1500);
        }
        copy = copy.replaced(&ranges, segments(&cache, &rows)).unwrap();
        model.extend(rows);
        if below(5) == 0 {
            copy = copy.compacted().unwrap();
            assert!(copy.changed_rows() <= model.len() / (REBUILT_FROM - 1), "round {round}");
        }
        assert!(contents(&copy) == model, "round {round}");
        assert!(copy.patches.len() < 20, "round {round}");
    }
    assert!(copy.segments.len() > 2);
}

#[test]
fn scattered_changes_of_a_terabyte_leave_few_patches_over_any_segment() {
    // A terabyte of rows of a kibibyte has this many segments. Those of this test have fewer rows.
    const SEGMENTS: u32 = 1 << 14;
    const ROWS_EACH: u32 = 32;
    let cache = ColumnCache::for_tests(1 << 30, 0);
    let layout = Layout { columns: Vec::new(), types: Vec::new(), cache: cache.clone() };
    let segment = |rows: &mut dyn Iterator<Item = u32>| {
        Segment::pack(&cache, BinaryArray::from_iter_values(rows.map(key)), std::iter::empty()).unwrap()
    };
    let loaded = (0..SEGMENTS).map(|number| segment(&mut (0..ROWS_EACH).map(|row| 2 * (number * ROWS_EACH + row))));
    let mut copy = TableCopy::new(layout, loaded.collect());
    // Each patch adds a row to every 32nd segment, so that no segment has enough changes to be rebuilt.
    for number in 0..32 {
        let mut rows = (number..SEGMENTS).step_by(32).map(|owner| 2 * owner * ROWS_EACH + 1);
        copy.patches.push(Masked::whole(segment(&mut rows)));
    }
    let compacted = copy.compacted().unwrap();
    assert!(compacted.segments.iter().zip(&copy.segments).all(|(new, old)| Arc::ptr_eq(&new.segment, &old.segment)));
    assert_eq!(compacted.changed_keys().unwrap().len(), SEGMENTS as usize);
    let spanned = compacted.spanned_patches();
    let depth = |at: usize| spanned.iter().filter(|(span, _)| span.contains(&at)).count();
    assert!((0..SEGMENTS as usize).all(|at| depth(at) < FAN_IN), "{} patches", spanned.len());
}
