//! Batches: round trip through any cutting of the stream, and refusal of everything else.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::ids::{Epoch, ShardId};
use crate::layout::ShardLayout;
use crate::page::OVERFLOW_CAPACITY_BYTES;
use crate::record::PageRun;

const BASE: Lsn = Lsn(1000);

fn data_op(data: &[u8]) -> RedoOp<'_> {
    RedoOp::Overflow { tree: Default::default(), next: None, pages: PageRun::new(&[]), data }
}

/// Encodes batches with one record per given length; answers the bytes and each batch's span.
fn encode(batches: &[Vec<usize>]) -> (Vec<u8>, Vec<BatchSpan>) {
    let mut encoder = BatchEncoder::new(BASE, MIN_PART_BYTES);
    let data = vec![5; OVERFLOW_CAPACITY_BYTES];
    let mut spans = Vec::new();
    for (number, lengths) in batches.iter().enumerate() {
        encoder.begin();
        for (page, &length) in lengths.iter().enumerate() {
            encoder.push(PageNo(page as u64), &data_op(&data[..length]));
        }
        spans.push(encoder.finish(1_000_000 + number as u64));
    }
    assert_eq!(encoder.end_lsn(), spans.last().map_or(BASE, |span| span.end_lsn));
    let (start_lsn, bytes, parts) = encoder.take(Vec::new());
    assert_eq!((start_lsn, parts.len()), (BASE, spans.iter().map(|span| span.parts).sum()));
    (bytes, spans)
}

fn lengths_of(batch: &Batch) -> Vec<usize> {
    let length = |record: Record<'_>| match record.op {
        RedoOp::Overflow { data, .. } => data.len(),
        other => panic!("{other:?}"),
    };
    batch.records().map(|record| length(record.expect("sound"))).collect()
}

fn decode(bytes: &[u8], cuts: &[usize]) -> Result<Vec<Batch>, BatchError> {
    let mut decoder = BatchDecoder::new(BASE);
    let mut from = 0;
    for &cut in cuts.iter().chain([&bytes.len()]) {
        let cut = cut.clamp(from, bytes.len());
        decoder.feed(BASE.advance(from as u64), Epoch(1), Bytes::copy_from_slice(&bytes[from..cut]))?;
        from = cut;
    }
    Ok(std::iter::from_fn(|| decoder.next_batch()).collect())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn round_trip_however_the_stream_is_cut(
        batches in prop::collection::vec(prop::collection::vec(0..OVERFLOW_CAPACITY_BYTES, 0..30), 1..6),
        cuts in prop::collection::btree_set(0_usize..400_000, 0..20),
    ) {
        let (bytes, spans) = encode(&batches);
        let cuts: Vec<usize> = cuts.into_iter().collect();
        let decoded = decode(&bytes, &cuts).expect("sound");
        prop_assert_eq!(decoded.len(), batches.len());
        for (number, (batch, span)) in decoded.iter().zip(&spans).enumerate() {
            prop_assert_eq!((batch.start_lsn, batch.end_lsn), (span.start_lsn, span.end_lsn));
            prop_assert_eq!(batch.commit_time_us, 1_000_000 + number as u64);
            prop_assert_eq!(batch.record_count, batches[number].len() as u64);
            prop_assert_eq!(lengths_of(batch), batches[number].clone());
        }
    }

    #[test]
    fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = decode(&bytes, &[]);
    }
}

#[test]
fn every_single_bit_flip_is_noticed() {
    let (bytes, _) = encode(&[vec![10, 20], vec![30]]);
    for bit in 0..bytes.len() * 8 {
        let mut damaged = bytes.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        // A longer length merely waits for bytes that never come.
        let noticed = decode(&damaged, &[]).map_or(true, |batches| batches.len() < 2);
        assert!(noticed, "bit {bit}");
    }
}

#[test]
fn large_batches_travel_in_parts() {
    let lengths = vec![8000; 40];
    let (bytes, spans) = encode(&[lengths.clone(), vec![1]]);
    assert!(spans[0].parts > 4 && spans[1].parts == 1, "{spans:?}");
    let decoded = decode(&bytes, &[]).expect("sound");
    assert_eq!(lengths_of(&decoded[0]), lengths);

    // Held back until the last part, whose end is the batch's.
    let cut = usize::try_from(spans[0].end_lsn.since(BASE)).expect("small") - 1;
    let mut decoder = BatchDecoder::new(BASE);
    decoder.feed(BASE, Epoch(1), Bytes::copy_from_slice(&bytes[..cut])).expect("sound");
    assert_eq!((decoder.next_batch(), decoder.resume_lsn()), (None, BASE));
    let rest = Bytes::copy_from_slice(&bytes[cut..]);
    decoder.feed(BASE.advance(cut as u64), Epoch(1), rest).expect("sound");
    assert_eq!(decoder.next_batch().expect("complete").end_lsn, spans[0].end_lsn);
    assert_eq!(decoder.resume_lsn(), spans[1].end_lsn);
}

#[test]
fn a_new_epoch_drops_what_the_old_one_left_unfinished() {
    let mut encoder = BatchEncoder::new(BASE, MIN_PART_BYTES);
    encoder.begin();
    let data = vec![5; 8000];
    (0..20).for_each(|page| encoder.push(PageNo(page), &data_op(&data)));
    encoder.finish(1);
    let (_, bytes, parts) = encoder.take(Vec::new());
    let cut = parts[1];
    let mut decoder = BatchDecoder::new(BASE);
    decoder.feed(BASE, Epoch(1), Bytes::copy_from_slice(&bytes[..cut])).expect("sound");

    let base = BASE.advance(cut as u64);
    let mut encoder = BatchEncoder::new(base, MIN_PART_BYTES);
    encoder.begin();
    encoder.push(PageNo(1), &data_op(&[1, 2, 3]));
    let span = encoder.finish(2);
    let (_, next, _) = encoder.take(Vec::new());
    decoder.feed(base, Epoch(2), Bytes::from(next)).expect("sound");
    let batch = decoder.next_batch().expect("complete");
    assert_eq!((batch.start_lsn, batch.end_lsn, batch.epoch), (base, span.end_lsn, Epoch(2)));
    assert_eq!(decoder.next_batch(), None);

    // The old writer's bytes must not come after that.
    let error = decoder.feed(span.end_lsn, Epoch(1), Bytes::from_static(&[0])).expect_err("old epoch");
    assert!(matches!(error, BatchError::Epoch { current: Epoch(2), got: Epoch(1), .. }));
}

#[test]
fn repeated_bytes_are_skipped_and_gaps_refused() {
    let (bytes, spans) = encode(&[vec![10], vec![20], vec![30]]);
    let mut decoder = BatchDecoder::new(spans[1].start_lsn);
    decoder.feed(BASE, Epoch(1), Bytes::copy_from_slice(&bytes)).expect("sound");
    decoder.feed(BASE, Epoch(1), Bytes::copy_from_slice(&bytes)).expect("sound");
    let starts: Vec<Lsn> = std::iter::from_fn(|| decoder.next_batch()).map(|batch| batch.start_lsn).collect();
    assert_eq!(starts, [spans[1].start_lsn, spans[2].start_lsn]);
    let end = decoder.fed_lsn();
    let gap = decoder.feed(end.advance(1), Epoch(1), Bytes::from_static(&[0]));
    assert_eq!(gap, Err(BatchError::Gap { expected: end, got: end.advance(1) }));
    assert_eq!(decoder.feed(end, Epoch(1), Bytes::new()), gap, "an error stays");
}

#[test]
fn bytes_at_another_place_of_the_log_are_noticed() {
    let (bytes, _) = encode(&[vec![10]]);
    let mut decoder = BatchDecoder::new(Lsn(0));
    let result = decoder.feed(Lsn(0), Epoch(1), Bytes::from(bytes));
    assert!(matches!(result, Err(BatchError::Damaged { .. })));
}

#[test]
fn lengths_are_checked_before_memory_is_used() {
    let mut header = vec![0; HEADER_BYTES];
    header[..4].copy_from_slice(&(MAX_BATCH_BYTES as u32 + 1).to_le_bytes());
    header[8] = BATCH_VERSION;
    assert_eq!(decode(&header, &[]), Err(BatchError::TooLong { at: BASE }));
    header[8] = 9;
    header[..4].copy_from_slice(&100_u32.to_le_bytes());
    assert_eq!(decode(&header, &[]), Err(BatchError::Version { at: BASE, version: 9 }));
}

#[test]
fn an_abandoned_batch_leaves_no_trace() {
    let mut encoder = BatchEncoder::new(BASE, MIN_PART_BYTES);
    encoder.begin();
    encoder.push(PageNo(1), &data_op(&[1]));
    assert!(!encoder.is_empty_batch() && encoder.open_bytes() > HEADER_BYTES);
    encoder.abandon();
    assert_eq!((encoder.end_lsn(), encoder.buffered_bytes()), (BASE, 0));
}

#[test]
fn catalog_keys_precede_the_records_and_are_checked() {
    let list = |count: usize| (0..count).try_fold(CatalogKeys::default(), |keys, _| keys.with(b"key"));
    assert_eq!(list(8193), None);
    let mut encoder = BatchEncoder::new(BASE, MIN_PART_BYTES);
    encoder.begin();
    encoder.mark_catalog(CatalogChange::Statistics);
    encoder.list_catalog_keys(&list(8192).unwrap());
    (0..10).for_each(|page| encoder.push(PageNo(page), &data_op(&[5; 4000])));
    assert_eq!(encoder.finish(1).parts, 2);
    let (_, mut bytes, starts) = encoder.take(Vec::new());
    let batch = decode(&bytes, &[]).unwrap().remove(0);
    assert_eq!(lengths_of(&batch), [4000; 10]);
    assert_eq!(batch.catalog_keys.unwrap().to_vec(), vec![Bytes::from_static(b"key"); 8192]);

    let mut filter = BatchFilter::new(PageFilter::new(ShardLayout::new(1, 1024).unwrap(), [ShardId(0)]), BASE);
    let filtered = filter.feed(BASE, Epoch(1), Bytes::copy_from_slice(&bytes)).unwrap().unwrap();
    assert!(filtered.parts().unwrap().iter().all(|part| part.flags & FLAG_CATALOG_KEYS == 0));
    let mut decoder = BatchDecoder::new(BASE);
    decoder.feed_filtered(&filtered).unwrap();
    assert_eq!(lengths_of(&decoder.next_batch().unwrap()), [4000; 10]);

    // The last key reaches beyond the list, whose length has three bytes.
    bytes[HEADER_BYTES + 3 + 4 * 8191] += 1;
    let crc = checksum(BASE, &bytes[..starts[1]]);
    bytes[CRC..CHECKED].copy_from_slice(&crc.to_le_bytes());
    assert!(matches!(decode(&bytes, &[]), Err(BatchError::Damaged { .. })));
}

#[test]
fn padding_lengthens_a_batch_and_reaches_no_reader() {
    for wanted in [0, 50, 1000, 3 * MIN_PART_BYTES] {
        let mut encoder = BatchEncoder::new(BASE, MIN_PART_BYTES);
        encoder.begin();
        encoder.push(PageNo(1), &data_op(&[5; 10]));
        encoder.pad(wanted);
        let span = encoder.finish(1);
        let (_, bytes, _) = encoder.take(Vec::new());
        assert!((wanted..wanted + 50).contains(&bytes.len()), "{} bytes for {wanted}", bytes.len());
        let whole = decode(&bytes, &[]).unwrap().remove(0);
        let filter = PageFilter::new(ShardLayout::new(1, 256).unwrap(), [ShardId(0)]);
        let filtered = BatchFilter::new(filter, BASE).feed(BASE, Epoch(1), bytes.into()).unwrap().unwrap();
        let mut decoder = BatchDecoder::new(BASE);
        decoder.feed_filtered(&filtered).unwrap();
        for batch in [whole, decoder.next_batch().unwrap()] {
            assert_eq!((batch.end_lsn, lengths_of(&batch)), (span.end_lsn, vec![10]));
        }
    }
}

#[test]
fn a_receipt_is_in_the_first_part_and_not_in_filtered_log() {
    let data = vec![5; OVERFLOW_CAPACITY_BYTES];
    let keys = CatalogKeys::default().with(b"key").unwrap();
    for (length, records) in [(0, 0), (3, 1), (MAX_RECEIPT_BYTES, 30)] {
        let receipt = Receipt { attachment: u64::MAX - 1, bytes: vec![9; length] };
        let mut encoder = BatchEncoder::new(BASE, MIN_PART_BYTES);
        encoder.begin();
        encoder.mark_catalog(CatalogChange::Schema);
        encoder.list_catalog_keys(&keys);
        encoder.add_receipt(&receipt);
        (0..records).for_each(|page| encoder.push(PageNo(page), &data_op(&data)));
        encoder.finish(1);
        encoder.begin();
        encoder.add_receipt(&receipt);
        encoder.abandon();
        encoder.begin();
        encoder.push(PageNo(0), &data_op(&data));
        encoder.finish(2);
        let bytes = Bytes::from(encoder.take(Vec::new()).1);

        let mut decoder = BatchDecoder::new(BASE);
        decoder.feed(BASE, Epoch(1), bytes.clone()).unwrap();
        let whole = decoder.next_batch().unwrap();
        assert_eq!((whole.receipt.as_ref(), whole.catalog_keys.as_ref()), (Some(&receipt), Some(&keys)));
        assert_eq!(whole.records().flatten().count() as u64, records);
        assert_eq!(decoder.next_batch().unwrap().receipt, None);

        let filter = PageFilter::new(ShardLayout::new(1, 64).unwrap(), [ShardId(0)]);
        let log = BatchFilter::new(filter, BASE).feed(BASE, Epoch(1), bytes).unwrap().unwrap();
        assert!(log.parts().unwrap().iter().all(|part| part.flags & FLAG_RECEIPT == 0));
        let mut decoder = BatchDecoder::new(BASE);
        decoder.feed_filtered(&log).unwrap();
        let filtered = decoder.next_batch().unwrap();
        assert_eq!((filtered.receipt, filtered.end_lsn, filtered.record_count), (None, whole.end_lsn, records));
    }
}

#[test]
fn a_receipt_has_a_fixed_encoding_and_a_bounded_length() {
    let encoded = |length| {
        let mut bytes = Vec::new();
        Receipt { attachment: 0x0102, bytes: vec![9; length] }.encode(&mut bytes);
        bytes
    };
    assert_eq!(encoded(2), [2, 1, 0, 0, 0, 0, 0, 0, 2, 9, 9]);
    for malformed in [&encoded(2)[..10], &encoded(MAX_RECEIPT_BYTES + 1)] {
        assert!(Receipt::decode(&mut crate::varint::Input::new(malformed)).is_err());
    }
}
