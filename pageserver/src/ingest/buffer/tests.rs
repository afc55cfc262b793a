//! From log to buffer and out again: every record, in order, whatever its length and however batches are taken together.

use std::collections::HashMap;

use alluvium_layers::layer::PIECE_BYTES;
use alluvium_logstore_api::client::LogChunk;
use alluvium_logstore_api::client::filter::StreamPiece;
use alluvium_storage::batch::{BatchEncoder, MIN_PART_BYTES};
use alluvium_storage::record::{PageRun, Record, RedoOp};
use alluvium_storage::{Epoch, Lsn, PageNo, TreeId};

use super::*;
use crate::ingest::decode::LogDecoder;

/// Lengths of records around those of the pieces that they are kept in.
const LENGTHS: [usize; 7] = [0, 1, 30, PIECE_BYTES - 40, PIECE_BYTES, PIECE_BYTES + 1, (1 << 20) - 64];

#[test]
fn every_record_comes_back() {
    let mut encoder = BatchEncoder::new(Lsn::ZERO, MIN_PART_BYTES);
    let mut expected: HashMap<PageNo, Vec<(Lsn, Vec<u8>)>> = HashMap::new();
    let mut ends = Vec::new();
    for number in 0..300_u64 {
        encoder.begin();
        let mut pushed = Vec::new();
        for page in [1 + number % 7, 100] {
            let length =
                if number % 40 == 0 { LENGTHS[(number / 40) as usize % LENGTHS.len()] } else { number as usize };
            let data = vec![number as u8; length];
            let tree = TreeId(PageNo(5));
            let op = RedoOp::Overflow { tree, next: None, pages: PageRun::new(&[]), data: &data };
            encoder.push(PageNo(page), &op);
            let mut bytes = Vec::new();
            Record { page: PageNo(page), op }.encode(&mut bytes);
            pushed.push((PageNo(page), bytes));
        }
        let end = encoder.finish(number * 1000).end_lsn;
        pushed.into_iter().for_each(|(page, bytes)| expected.entry(page).or_default().push((end, bytes)));
        ends.push(end);
    }
    let (start_lsn, bytes, _) = encoder.take(Vec::new());
    let until = ends[250];
    let mut decoder = LogDecoder::new(Lsn::ZERO);
    let chunk = LogChunk { start_lsn, epoch: Epoch(1), bytes: bytes.into() };
    decoder.feed(StreamPiece::Whole(chunk)).expect("sound");
    let buffer = RecordBuffer::new(Lsn::ZERO);
    let mut rounds = 0;
    while buffer.insert(|take| decoder.next_batches(|page| page != PageNo(3), Some(until), take)).expect("sound") {
        rounds += 1;
    }
    assert!(rounds > 3, "{rounds} rounds");
    assert_eq!(buffer.end_lsn(), until);
    expected.remove(&PageNo(3));
    let mut scan = BufferScan::new(&buffer);
    let mut last = None;
    while let Some(page) = scan.next_page() {
        assert!(last.replace(page) < Some(page), "{page} after {last:?}");
        let mut records = expected.remove(&page).expect("it was written");
        records.retain(|(lsn, _)| *lsn <= until);
        assert_eq!(scan.count(), records.len());
        assert_eq!(scan.look(<[u8]>::to_vec), records[0].1);
        let mut seen = Vec::new();
        let mut in_pieces = Vec::new();
        let mut pieces = 0;
        while let Some(entries) = scan.next_piece(|lsn, bytes| seen.push((lsn, bytes.to_vec()))) {
            in_pieces.extend(entries.iter().map(|(lsn, bytes)| (lsn, bytes.to_vec())));
            pieces += 1;
        }
        assert!(in_pieces == records && seen == records && pieces > 1, "page {page} in {pieces} pieces");
        let above = ends[20];
        let up_to = ends[199];
        let found: Vec<_> =
            buffer.records(page, Some(above), up_to).into_iter().map(|(lsn, bytes)| (lsn, bytes.to_vec())).collect();
        records.retain(|(lsn, _)| above < *lsn && *lsn <= up_to);
        assert!(found == records, "page {page} above {above} up to {up_to}");
    }
    assert!(expected.is_empty(), "not found: {:?}", expected.keys());
}

/// Values that overflow an entry's word: long records, records far from the page's last one, and large LSN gaps.
#[test]
fn a_group_keeps_what_is_long_and_far() {
    let mut group = PageGroup::default();
    let mut distance = 0_u64;
    let mut number = 0_u64;
    let mut expected = vec![Vec::new(); GROUP_PAGES];
    let steps = [0, 1, 100, (1 << 27) - 1, 1 << 27, 1 << 40];
    for (round, length) in [0, 10, 510, 511, 512, 5 << 20, 70_000, 20].into_iter().enumerate() {
        for (page, step) in [(0, 0), (63, 1), (5, 2), (0, 3), (round, 4), (7, 5), (7, 0)] {
            number += 1;
            distance += steps[step];
            let bytes = vec![number as u8; if page == 63 { length } else { number as usize }];
            group.push(page, distance, &bytes);
            expected[page].push((distance, bytes));
        }
    }
    let read = |places: &[u32]| -> Vec<(u64, Vec<u8>)> {
        let mut position = Position::default();
        let record = |number| group.record(places, number, &mut position);
        (0..places.len()).map(record).map(|(distance, bytes)| (distance, bytes.to_vec())).collect()
    };
    let mut places = vec![1, 2, 3];
    let counts = group.sort(&mut places);
    assert_eq!(counts.to_vec(), expected.iter().map(|records| records.len() as u32).collect::<Vec<_>>());
    assert!(read(&places) == expected.concat(), "all, by page");
    for (page, mut records) in expected.into_iter().enumerate() {
        assert!(read(&group.trace(page, None, u64::MAX)) == records, "page {page}");
        let above = 1 << 41;
        let up_to = 1 << 42;
        records.retain(|(distance, _)| above < *distance && *distance <= up_to);
        assert!(read(&group.trace(page, Some(above), up_to)) == records, "page {page} from {above} to {up_to}");
    }
}
