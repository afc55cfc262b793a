//! Scrubbing a shard: verifies its objects, and that every page can be reconstructed.
//!
//! 1. Each layer is read from the object store, past all caches: its header, index and blocks by their checksums, entries by their order,
//!    range and number, images by their own checksum and structure, records by decoding them.
//! 2. Each page is made of its image and records, as a rewrite would, and compared with what a reader is answered.
//! 3. Shard 0 checks the columnar copies of its branch, and discards the damaged ones.
//!
//! A layer that fails is handed to the repair task, which records the damage ([`crate::damage`]).

use std::ops::RangeInclusive;
use std::time::Duration;

use alluvium_layers::layer::{LayerDescriptor, LayerError, LayerKind};
use alluvium_objects::stored_columns;
use alluvium_pageserver_api::client::{GetPage, PageError, Priority};
use alluvium_pageserver_api::damage::{Damage, ScrubPosition};
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_storage::object::ObjectError;
use alluvium_storage::page::{PAGE_SIZE_BYTES, Page};
use alluvium_storage::record::Record;
use alluvium_storage::{Lsn, PageNo, ShardId};

use crate::compaction::{ALL_PAGES, JobError, ReconstructedPages, Tile, bounded_image_job};
use crate::damage::coverage::Coverage;
use crate::metrics as names;
use crate::shard::Shard;

/// Logs a fault and adds it to the report.
fn note(report: &mut ScrubReport, damage: String) {
    metrics::counter!(names::SCRUB_DAMAGES).increment(1);
    tracing::error!(damage, "the storage integrity check found damage");
    report.add_damage(damage);
}

/// Checks the shard. At most so many bytes a second are read from the object store. An error means that the check could not
/// be finished, and had found no damage until then.
pub(crate) async fn scrub(shard: &Shard, coverage: &Coverage, bytes_per_second: u64) -> Result<ScrubReport, PageError> {
    let mut report = ScrubReport::default();
    match check_shard(shard, coverage, bytes_per_second, ScrubPosition::Wait(0), &drop, &mut report).await {
        Ok(()) => {}
        Err(error) if report.damages == 0 => return Err(error),
        // A missing layer, for example, also keeps its pages from being made.
        Err(error) => tracing::warn!(%error, "the storage integrity check did not finish: there may be more damage"),
    }
    Ok(report)
}

/// Checks the shard from the position `from` on, and reports its progress to `reached`.
pub(crate) async fn check_shard(
    shard: &Shard,
    coverage: &Coverage,
    bytes_per_second: u64,
    from: ScrubPosition,
    reached: &(dyn Fn(ScrubPosition) + Sync),
    report: &mut ScrubReport,
) -> Result<(), PageError> {
    let mut layers: Vec<_> = shard.manifest().await.layers.into_iter().collect();
    let mut next_page = Some(PageNo(0));
    match from {
        ScrubPosition::Wait(_) => reached(ScrubPosition::Layers(String::new())),
        ScrubPosition::Layers(last) => layers.retain(|layer| layer.key() > last),
        ScrubPosition::Pages(page) => (layers, next_page) = (Vec::new(), Some(page)),
    }
    layers.sort_by_cached_key(LayerDescriptor::key);
    for layer in layers {
        if !coverage.has_layer(shard, &layer) {
            continue;
        }
        let is_inherited = layer.branch != shard.config.branch;
        let turn = if is_inherited { Some(shard.checked_layers.take_turn().await) } else { None };
        if is_inherited && !coverage.has_layer(shard, &layer) {
            // Another branch has checked the layer during the wait.
            continue;
        }
        let in_use = shard.use_layers([layer.id()].into_iter(), false);
        match check_layer(shard, &layer).await {
            Ok(()) if is_inherited => shard.checked_layers.note(layer.id()),
            Ok(()) => {}
            // Replaced and deleted since the manifest was read.
            Err(LayerError::Object(ObjectError::NotFound { .. })) if !shard.names(layer.id()).await => {}
            Err(LayerError::Object(error))
                if !matches!(error, ObjectError::NotFound { .. })
                    && !shard.store.is_shorter_than(&layer.key(), layer.size_bytes).await =>
            {
                return Err(PageError::Unavailable { reason: error.to_string() });
            }
            Err(error) => {
                note(report, error.to_string());
                shard.findings.inspect_later([layer.key()]);
            }
        }
        drop(in_use);
        drop(turn);
        report.layers += 1;
        report.bytes += layer.size_bytes;
        reached(ScrubPosition::Layers(layer.key()));
        pace(shard, layer.size_bytes, bytes_per_second).await?;
    }
    let mut of_pages = ScrubReport::default();
    let checked = async {
        for range in &coverage.pages {
            while let Some(first_page) =
                next_page.map(|page| page.max(*range.start())).filter(|page| page <= range.end())
            {
                reached(ScrubPosition::Pages(first_page));
                next_page =
                    check_tile(shard, coverage, first_page..=*range.end(), bytes_per_second, &mut of_pages).await?;
            }
        }
        Ok(())
    };
    let checked: Result<(), PageError> = checked.await;
    // A check of some pages does not show that earlier damage is gone.
    if (checked.is_ok() && coverage.rotation.is_complete()) || of_pages.damages > 0 {
        let found_us = shard.config.clock.now().to_unix_us();
        let first =
            of_pages.damaged.first().map(|fault| Damage { found_us, fault: fault.clone(), ..Damage::default() });
        shard.findings.set("", first.into_iter().collect(), "the latest check no longer finds the damage", found_us);
    }
    report.add(of_pages);
    checked?;
    if coverage.rotation.includes("columnar copies") {
        check_columns(shard, bytes_per_second, report).await
    } else {
        Ok(())
    }
}

async fn check_columns(shard: &Shard, bytes_per_second: u64, report: &mut ScrubReport) -> Result<(), PageError> {
    if shard.config.shard != ShardId(0) || shard.is_secondary() {
        return Ok(());
    }
    let prefix = stored_columns::prefix(shard.config.branch, shard.generation().timeline());
    let goes_on = |bytes| async move { pace(shard, bytes, bytes_per_second).await.is_ok() };
    let found = stored_columns::scrub(&shard.store, &prefix, goes_on).await;
    for finding in found.map_err(|error| PageError::Unavailable { reason: error.to_string() })? {
        note(report, finding.to_string());
        shard.findings.note_repaired(finding, shard.config.clock.now().to_unix_us());
    }
    Ok(())
}

/// Waits for the time that reading `bytes` takes at the given rate.
async fn pace(shard: &Shard, bytes: u64, bytes_per_second: u64) -> Result<(), PageError> {
    metrics::counter!(names::SCRUBBED_BYTES).increment(bytes);
    shard.pause(Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64)).await;
    if shard.stopping() || shard.is_lost() {
        return Err(PageError::Unavailable { reason: "the shard is no longer served here".to_owned() });
    }
    Ok(())
}

/// Checks a single layer in isolation.
async fn check_layer(shard: &Shard, layer: &LayerDescriptor) -> Result<(), LayerError> {
    let reader = shard.reader.uncached();
    let damaged = |reason: String| LayerError::Damaged {
        name: layer.name,
        reason: format!("{reason}; it is object {}", layer.key()),
    };
    reader.check_head(layer).await?;
    let mut scan = reader.scan(layer, ALL_PAGES).await?;
    let mut entries = 0;
    let mut last = None;
    loop {
        scan.advance().await?;
        let Some((page, lsn, bytes)) = scan.head() else { break };
        entries += 1;
        let in_order = last.is_none_or(|last| match layer.kind {
            LayerKind::Delta | LayerKind::Times => last <= (page, lsn),
            LayerKind::Image => last < (page, Lsn::ZERO),
        });
        last = Some((page, lsn));
        let in_range = layer.covers(page) && lsn <= layer.end_lsn;
        if !in_order || !in_range || (layer.kind != LayerKind::Image && lsn <= layer.start_lsn) {
            return Err(damaged(format!("page {page} at {lsn} is out of order or outside the data file's range")));
        }
        match layer.kind {
            LayerKind::Image => {
                let image =
                    Page::open_image_entry(bytes, layer.branch, page).map_err(|damage| damaged(damage.to_string()))?;
                if image.lsn() != lsn {
                    return Err(damaged(format!(
                        "page {page} has LSN {}, but its data file entry has {lsn}",
                        image.lsn()
                    )));
                }
            }
            LayerKind::Times => {}
            LayerKind::Delta => {
                let record = Record::decode_exact(bytes).map_err(|error| damaged(error.to_string()))?;
                if record.page != page {
                    return Err(damaged(format!("a record for page {} is stored under page {page}", record.page)));
                }
            }
        }
    }
    // What an ancestor wrote after the branch point is not seen here.
    if layer.visible_lsn == layer.end_lsn && entries != layer.entries {
        return Err(damaged(format!("{entries} entries instead of {}", layer.entries)));
    }
    Ok(())
}

/// Checks the first of `pages` up to the end of its tile, or as many as one image job takes, if they are due. Returns the next page.
async fn check_tile(
    shard: &Shard,
    coverage: &Coverage,
    pages: RangeInclusive<PageNo>,
    bytes_per_second: u64,
    report: &mut ScrubReport,
) -> Result<Option<PageNo>, PageError> {
    let first_page = *pages.start();
    let manifest = shard.manifest().await;
    let tiling = shard.view().layers().updated(&manifest).tiling().clone();
    let Some(tile) = tiling.overlapping(first_page, first_page).first() else { return Ok(None) };
    let rest = vec![Tile { first_page, last_page: tile.last_page.min(*pages.end()), ..tile.clone() }];
    let job = bounded_image_job(&manifest, rest, manifest.durable_lsn, shard.config.compaction.image_job_bytes);
    let job = job.expect("there is a tile");
    let last_page = *job.pages.end();
    let next_page = last_page.0.checked_add(1).map(PageNo);
    if !coverage.rotation.includes(first_page.0.to_le_bytes()) {
        return Ok(next_page);
    }
    let in_use = shard.use_layers(job.reads(), false);
    let at = job.end_lsn;
    let outcome: Result<(), JobError> = async {
        let mut pages = ReconstructedPages::new(&shard.reader, shard.config.branch, &job).await?;
        while let Some((page, lsn, bytes)) = pages.next().await? {
            report.pages += 1;
            match Page::open(&bytes, shard.config.branch, page) {
                Ok(opened) => drop(report.trees.insert(opened.tree())),
                Err(damage) => note(report, format!("page {page} at {lsn}: {damage}")),
            }
            let request = GetPage { page, at, not_modified_since: at, priority: Priority::Background };
            match shard.own_page(request).await {
                Ok(answer) if answer.bytes == bytes && answer.page_lsn == lsn => {}
                Ok(answer) => {
                    let found = answer.page_lsn;
                    note(
                        report,
                        format!("page {page} as of {at}: served at LSN {found}, differs from replay at {lsn}"),
                    );
                }
                // History has been dropped meanwhile, or the store is away: nothing is known of this page.
                Err(error) if error.is_transient() || matches!(error, PageError::BelowHorizon { .. }) => {}
                Err(error) => note(report, error.to_string()),
            }
        }
        Ok(())
    }
    .await;
    drop(in_use);
    match outcome {
        Ok(()) => {}
        Err(JobError::Layer(LayerError::Object(error))) => {
            return Err(PageError::Unavailable { reason: error.to_string() });
        }
        Err(error) => note(report, format!("pages {first_page}..={last_page}: {error}")),
    }
    // A check of a few pages reads only a small part of its layers.
    let span_bytes = (last_page.0 - first_page.0).saturating_add(1).saturating_mul(PAGE_SIZE_BYTES as u64);
    let bytes = job.runs.iter().flatten().map(|layer| layer.size_bytes).sum::<u64>().min(span_bytes);
    pace(shard, bytes, bytes_per_second).await?;
    Ok(next_page)
}
