//! Reading the log.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_layers::layer::DiskCache;
use alluvium_logstore_api::client::filter::unfiltered;
use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_storage::Lsn;
use alluvium_storage::batch::BatchError;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use tokio::time::Instant;

use super::bursts::Bursts;
use super::pacing::Pacing;
use super::{AGE_CHECK, after_failure};
use crate::ingest::buffer::MAX_BUFFER_BYTES;
use crate::ingest::decode::LogDecoder;
use crate::ingest::stream_filter::filter_of;
use crate::metrics as names;
use crate::shard::Shard;
use crate::shard::error::OwnerError;

/// The time without incoming log after which the shard checks whether there is more. After the same time again, it
/// tries another source.
const SILENCE: Duration = Duration::from_secs(2);
/// The maximum interval between checks for new log. The interval doubles while there is no new log and no request waits
/// for it. At the maximum, the shard checks only when its stream's length has changed, which the process polls for all
/// shards at once.
const IDLE_SILENCE: Duration = Duration::from_secs(32);

/// A record of the subscriptions that were abandoned as stalled. A subscription that reads from a slow archive stalls
/// on every node, and each new one repeats the download. So the timeout grows until the outstanding log has been read.
#[derive(Default)]
struct Stalls {
    count: u32,
    owed: Lsn,
}

impl Stalls {
    /// Returns how long to wait for log that is known to exist. It is [`SILENCE`] for the first two subscriptions, and
    /// then doubles up to 32 s.
    fn patience(&self) -> Duration {
        SILENCE * (1 << self.count.saturating_sub(1).min(4))
    }
}

/// Reads the log into the open buffer.
pub(crate) async fn ingest(shard: Arc<Shard>, log: Arc<dyn LogClient>) {
    let mut stalls = Stalls::default();
    while !shard.stopping() {
        let outcome = tokio::select! {
            outcome = ingest_stream(&shard, log.as_ref(), &mut stalls) => outcome,
            () = shard.stopped() => return,
        };
        match outcome {
            Ok(()) => {}
            Err(reason) => after_failure(&shard, "ingest", &reason).await,
        }
    }
}

/// The reason why a stream has ended early. The caller subscribes again after a pause.
#[derive(Debug, thiserror::Error)]
enum StreamBroke {
    /// The log has refused or ended the subscription.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log is trimmed, and the check whether this server still owns the shard has failed.
    #[error("{0}; {1}")]
    MaybeStranded(LogError, OwnerError),
    /// A batch cannot be decoded.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The stream has ended without an error.
    #[error("the log service closed the WAL stream")]
    Closed,
    /// The stream is open, and does not deliver the log that exists.
    #[error("the WAL stream is stalled at {read_until}, but the WAL ends at {end}")]
    Stalled { read_until: Lsn, end: Lsn },
}

/// Reads one log stream, either forever or up to the LSN at which a descendant forks from it.
async fn ingest_stream(shard: &Shard, log: &dyn LogClient, stalls: &mut Stalls) -> Result<(), StreamBroke> {
    // What an earlier stream left in the buffer before it broke counts.
    shard.announce_log();
    let from_lsn = shard.ingested();
    let (stream, until) = shard.config.branch_history.stream_at(from_lsn);
    let mut decoder = LogDecoder::new(from_lsn);
    let subscribed = match filter_of(shard.config.layout, shard.config.shard) {
        Some(filter) => log.subscribe_filtered(stream, from_lsn, &filter).await,
        None => log.subscribe(stream, from_lsn).await.map(unfiltered),
    };
    let pieces = match subscribed {
        Err(error @ LogError::Trimmed { .. }) => {
            return Err(match shard.set_stranded().await {
                Ok(()) => error.into(),
                Err(unknown) => StreamBroke::MaybeStranded(error, unknown),
            });
        }
        subscribed => subscribed?,
    };
    let mut pieces = Pacing::new(pieces, from_lsn, shard.awaited.clone());
    // Any node of the log serves a stream, also one that hears nothing of the others any more: whether there is more to
    // read, the leader knows.
    let mut read_until = from_lsn;
    let mut heard = Instant::now();
    let mut owed = None;
    let mut silence = SILENCE;
    // A length of the stream that is known to have been read.
    let mut read_length = None;
    let mut is_at_branch_point = until.is_none() && from_lsn == shard.config.branch_history.branch_point();
    let mut age_check = tokio::time::interval(AGE_CHECK);
    let mut opened = Instant::now();
    let mut bursts = Bursts::new(shard.config.burst_bytes, opened);
    // Registering a series is too slow to repeat for each piece.
    let mut ingested_lsn = None;
    let received_bytes = metrics::counter!(names::LOG_RECEIVED_BYTES);
    loop {
        tokio::select! {
            piece = pieces.next() => {
                let Some(piece) = piece else { return Err(StreamBroke::Closed) };
                let piece = piece?;
                let piece_end = piece.end_lsn();
                received_bytes.increment(piece.sent_bytes() as u64);
                read_until = read_until.max(piece_end);
                heard = Instant::now();
                owed = None;
                silence = SILENCE;
                if read_until >= stalls.owed {
                    stalls.count = 0;
                }
                if std::mem::take(&mut is_at_branch_point) {
                    // The parent's records become a layer of their own, which a rebase can replace.
                    shard.freeze();
                }
                decoder.feed(piece)?;
                let buffer_bytes = shard.buffers.limits().buffer_bytes.min(MAX_BUFFER_BYTES);
                loop {
                    let (more, held_bytes) =
                        shard.insert_next(&mut decoder, until)?;
                    if held_bytes >= buffer_bytes {
                        shard.announce_log();
                        shard.freeze();
                        opened = Instant::now();
                        wait_for_room(shard).await;
                    }
                    if !more {
                        break;
                    }
                }
                shard.announce_log();
                shard.received.fetch_max(piece_end.0.min(until.unwrap_or(Lsn::MAX).0), Ordering::Relaxed);
                if let Some(until) = until.filter(|until| piece_end >= *until) {
                    shard.advance(until);
                    return Ok(());
                }
                let gauge = ingested_lsn.get_or_insert_with(|| shard.gauges.get(names::INGESTED_LSN));
                gauge.set(shard.ingested().0 as f64);
            }
            _ = age_check.tick() => {
                if shard.log_wanted.swap(false, Ordering::Relaxed) {
                    silence = SILENCE;
                }
                if heard.elapsed() >= owed.map_or(silence, |_| stalls.patience()) {
                    if let Some(end) = owed {
                        *stalls = Stalls { count: stalls.count.saturating_add(1), owed: end };
                        return Err(StreamBroke::Stalled { read_until, end });
                    }
                    let length = if silence == IDLE_SILENCE { shard.stream_lengths.of(log, stream).await } else { None };
                    if length.is_none() || length != read_length {
                        let end = log.status(stream).await.ok().map(|status| status.durable_lsn);
                        owed = end.filter(|end| *end > read_until);
                        read_length = length.filter(|_| end.is_some() && owed.is_none());
                        silence = if end.is_some() { IDLE_SILENCE.min(silence * 2) } else { SILENCE };
                    }
                    heard = Instant::now();
                }
                let view = shard.view();
                shard.publish();
                shard.admission.report();
                if let Some(offers) = &shard.config.offers {
                    offers.report();
                }
                let repairs = shard.disk.as_ref().map_or(0, DiskCache::repairs);
                metrics::counter!(names::CACHE_REPAIRS).absolute(repairs);
                let log_bytes = view.open().end_lsn().since(view.open().start_lsn());
                // A freed page takes little log, but its space comes back only after a flush.
                let freed_bytes = view.open().freed_pages() * PAGE_SIZE_BYTES as u64;
                let burst_bytes = log_bytes / u64::from(shard.config.layout.shards()) + freed_bytes;
                let is_due = bursts.has_ended(burst_bytes, Instant::now())
                    || opened.elapsed() >= shard.config.buffer_age
                    || log_bytes >= shard.config.buffer_log_bytes;
                if log_bytes == 0 {
                    opened = Instant::now();
                } else if is_due && view.oldest_frozen().is_none() {
                    shard.freeze();
                    opened = Instant::now();
                }
            }
        }
    }
}

/// Waits until the frozen buffers are within their size limit. The log is not read meanwhile, which bounds memory.
async fn wait_for_room(shard: &Shard) {
    let mut changes = shard.watch_changes();
    while shard.view().frozen_bytes() > shard.buffers.limits().frozen_bytes && !shard.stopping() {
        tokio::select! {
            _ = changes.changed() => {}
            () = shard.stopped() => {}
        }
    }
}
