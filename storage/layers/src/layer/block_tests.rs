//! The directory of a decoded block, and the reuse of its memory.

use std::sync::Arc;

use alluvium_storage::{Lsn, PageNo};

use super::block::{Block, STRIDE_BYTES};
use super::format::{BLOCK_TARGET_BYTES, BlockBuilder, BlockHandle};
use super::spare_buffers::{BUFFER_BYTES, CACHE_SHARE, SpareBuffers};

const ENTRY_BYTES: usize = 20;

/// Returns a block with entries of the even pages from 10 to 100.
fn block(spares: &Arc<SpareBuffers>) -> Block {
    let mut builder = BlockBuilder::new(Lsn(7));
    for page in (10..=100).step_by(2) {
        for number in 0..=page * 7 % 31 {
            builder.push(PageNo(page), Lsn(page + number * 100), &[number as u8; ENTRY_BYTES]);
        }
    }
    let mut raw = spares.take(BLOCK_TARGET_BYTES);
    raw.clear();
    raw.extend_from_slice(builder.raw());
    let handle = BlockHandle { first_page: PageNo(10), last_page: PageNo(100), offset: 0, stored_bytes: 0, number: 0 };
    Block::new(raw.freeze(), Lsn(7), &handle, spares.clone())
}

#[test]
fn a_read_begins_shortly_before_its_page() {
    let block = block(&Arc::new(SpareBuffers::new(0)));
    let all: Vec<_> = block.entries().map(Result::unwrap).collect();
    for page in (9..=100).map(PageNo) {
        let read: Vec<_> = block.entries_from(page).map(Result::unwrap).collect();
        let passed = read.partition_point(|entry| entry.page < page);
        assert!(passed * ENTRY_BYTES < STRIDE_BYTES, "{passed} entries before page {page}");
        assert_eq!(read[passed..], all[all.partition_point(|entry| entry.page < page)..]);
    }
}

#[test]
fn unused_memory_of_blocks_is_kept_up_to_a_limit() {
    let spares = Arc::new(SpareBuffers::new(2 * CACHE_SHARE * BUFFER_BYTES as u64));
    let reused = || (0..4).filter(|_| !spares.take(BUFFER_BYTES).is_empty()).count();
    let _entry_in_use = block(&spares).entries().next();
    assert_eq!(reused(), 0);
    drop([block(&spares), block(&spares), block(&spares)]);
    assert_eq!(spares.take(100).capacity() + spares.take(BUFFER_BYTES + 1).capacity(), 0);
    assert_eq!(reused(), 2);
}
