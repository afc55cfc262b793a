//! A buffer's records as a layer.

use std::time::Duration;

use alluvium_layers::layer::{APPENDED_LEVEL, LayerDescriptor, LayerKind};
use alluvium_storage::PageNo;
use tokio::time::Instant;

use crate::compaction::{ALL_PAGES, JobContext, JobError, LsnRange};
use crate::ingest::buffer::{BufferScan, RecordBuffer};
use crate::read::replay::{CatchUp, image_record, initializes_page};
use crate::shard::Shard;

/// The fraction (1/n) of a full buffer that newly appended pages must occupy to be written as a separate layer.
const APPENDED_PART: u64 = 4;

/// Writes a frozen buffer as one layer of level 0; none if it holds no record. With `frontier`, many pages at or above it become a
/// second layer, which no merge has to copy.
///
/// A page with many records gets an image after them, a record that changes nothing: without it, reading such a page would mean to read
/// all of these, in every layer since the last image run. What cannot be made, or not before `images_within` has passed since the
/// beginning, is only slower to read later.
pub(super) async fn write_buffer(
    shard: &Shard,
    context: &JobContext<'_>,
    buffer: &RecordBuffer,
    images_within: Option<Duration>,
    frontier: Option<PageNo>,
) -> Result<Vec<LayerDescriptor>, JobError> {
    let images_until = images_within.map(|within| Instant::now() + within);
    let lsns = LsnRange { start_lsn: buffer.start_lsn(), end_lsn: buffer.end_lsn() };
    let mut writer = context.writer(LayerKind::Delta, 0, lsns, ALL_PAGES, u64::MAX);
    // A buffer is also full when it spans too much log, of which each shard has its part.
    let full_bytes =
        (shard.config.buffer_log_bytes / u64::from(shard.config.layout.shards())).min(shard.config.buffer_bytes as u64);
    let mut frontier = frontier.filter(|page| buffer.bytes_from(*page) as u64 >= full_bytes / APPENDED_PART);
    let mut scan = BufferScan::new(buffer);
    let mut layers = Vec::new();
    while let Some(page) = scan.next_page() {
        context.check_stopped()?;
        if frontier.take_if(|frontier| page >= *frontier).is_some() {
            let appended = context.writer(LayerKind::Delta, APPENDED_LEVEL, lsns, ALL_PAGES, u64::MAX);
            layers = std::mem::replace(&mut writer, appended).finish().await?;
        }
        let mut image = None;
        if scan.count() >= shard.config.compaction.hot_page_records {
            let before = async {
                // Whatever it was, it does not matter then.
                if scan.look(initializes_page) { None } else { shard.page_before(page, buffer).await }
            };
            let before = match images_until {
                Some(until) => tokio::time::timeout_at(until, before).await.unwrap_or(None),
                None => before.await,
            };
            image = Some(CatchUp::new(shard.config.branch, page, before));
        }
        while let Some(entries) = scan.next_piece(|lsn, bytes| {
            if let Some(image) = &mut image {
                image.apply(lsn, bytes);
            }
        }) {
            writer.push_entries(page, entries).await?;
        }
        if let Some(image) = image.and_then(CatchUp::finish)
            && let Some(record) = image_record(shard.config.branch, page, &image.bytes)
        {
            let page_lsn = image.page_lsn;
            shard.keep_page_at(page, buffer.end_lsn(), image);
            writer.push(page, page_lsn, &record).await?;
        }
    }
    layers.extend(writer.finish().await?);
    Ok(layers)
}
