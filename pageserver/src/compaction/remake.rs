//! Repair by compaction: rebuilds an image from older history, or fills a hole of records from its source.

use alluvium_layers::layer::{Hole, LayerDescriptor, LayerKind};
use alluvium_layers::manifest::Manifest;
use alluvium_storage::Lsn;

use super::plan::image_job_at;
use super::{Job, JobContext, JobError, LsnRange, Tile, Tiling};

/// The job that makes an image again without reading it. None if the history below it may have been dropped.
pub fn remake_image(manifest: &Manifest, image: &LayerDescriptor) -> Option<Job> {
    let at = image.end_lsn;
    if at <= manifest.horizon {
        return None;
    }
    let clip = |tile: &Tile| Tile {
        first_page: tile.first_page.max(image.first_page),
        last_page: tile.last_page.min(image.last_page),
        image: tile.image.clone(),
    };
    let tiling = Tiling::new(&manifest.layers, Lsn(at.0 - 1));
    let base: Vec<Tile> = tiling.overlapping(image.first_page, image.last_page).iter().map(clip).collect();
    Some(Job { level: image.level, ..image_job_at(manifest, base, at)? })
}

/// Rewrites a delta layer with the records that are missing in `holes`. There must be at least one hole, and all must
/// have the same source layer. Returns `None` and writes nothing if the source has no intact copy of those records.
pub async fn fill_holes(
    context: &JobContext<'_>,
    layer: &LayerDescriptor,
    holes: &[Hole],
) -> Result<Option<Vec<LayerDescriptor>>, JobError> {
    let span = |span: Hole, hole: &Hole| Hole {
        first_page: span.first_page.min(hole.first_page),
        last_page: span.last_page.max(hole.last_page),
        ..span
    };
    let span = holes.iter().fold(holes[0].clone(), span);
    let source = LayerDescriptor { visible_lsn: span.end_lsn, ..span.source.clone() };
    let is_filled = |hole: &Hole| hole.source.id() == source.id();
    let mut lost = context.reader.scan(&source, span.pages()).await?;
    while lost.next().await?.is_some() {}
    if lost.take_holes().iter().any(is_filled) {
        return Ok(None);
    }

    let pages = layer.first_page..=layer.last_page;
    let lsns = LsnRange { start_lsn: layer.start_lsn, end_lsn: layer.visible_lsn };
    let mut writer = context.writer(LayerKind::Delta, layer.level, lsns, pages.clone(), u64::MAX);
    let mut lost = context.reader.scan(&source, span.pages()).await?;
    let mut kept = context.reader.scan(layer, pages).await?;
    lost.advance().await?;
    kept.advance().await?;
    // The records of a page at one LSN are all in one layer. Where the source has some, it has all.
    let mut filled = None;
    loop {
        context.check_stopped()?;
        let of_kept = kept.head().map(|(page, lsn, _)| (page, lsn));
        match (lost.head(), kept.head()) {
            // Expired: images cover it.
            (Some((_, lsn, _)), _) if lsn <= layer.start_lsn => lost.advance().await?,
            (Some((page, lsn, bytes)), _) if of_kept.is_none_or(|of_kept| (page, lsn) <= of_kept) => {
                writer.push(page, lsn, bytes).await?;
                filled = Some((page, lsn));
                lost.advance().await?;
            }
            (_, Some((page, lsn, bytes))) => {
                if filled != Some((page, lsn)) {
                    writer.push(page, lsn, bytes).await?;
                }
                kept.advance().await?;
            }
            _ => break,
        }
        writer.add_holes(kept.take_holes().into_iter().filter(|hole| !is_filled(hole)).chain(lost.take_holes()));
    }
    writer.add_holes(kept.take_holes().into_iter().filter(|hole| !is_filled(hole)).chain(lost.take_holes()));
    Ok(Some(writer.finish().await?))
}
