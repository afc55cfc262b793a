//! [`Sender`]: the state of one stream of changes. The connection drives it, and has the socket and the timers.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError};
use alluvium_decoding::protocol::{SenderFrame, StatusUpdate};
use alluvium_decoding::slots::{HeldSlot, Totals};
use alluvium_decoding::{Decoder, PluginOption, Record, Sink, Step};
use alluvium_session::{SessionContext, Severity};
use alluvium_storage::Lsn;
use alluvium_types::functions::system::replication::{SenderProgress, SenderState};

use super::slots::{acquire_slot, open_decoder, release, require_publications};

/// The maximum number of changes that one call decodes, so that the consumer gets replies even if all changes are
/// filtered out.
const STEPS_PER_CALL: usize = 4096;

/// The state of one logical replication stream. The connection drives it, and owns the socket and the timers.
pub struct Sender {
    context: Arc<SessionContext>,
    slot: Arc<HeldSlot>,
    decoder: Decoder,
    progress: SenderProgress,
    /// The samples that measure the lag of the consumer's three positions. Each holds an LSN that the consumer has not
    /// reported yet, and the time at which that LSN was sent.
    probes: [Option<(u64, i64)>; 3],
}

struct Frames<'a> {
    context: &'a SessionContext,
    send: &'a mut dyn FnMut(SenderFrame<'_>),
    time_us: i64,
    totals: Totals,
}

impl Sink for Frames<'_> {
    fn write(&mut self, record: Record<'_>) -> Result<()> {
        alluvium_base::memory::check_output_row(record.data.len())?;
        let _reserved = alluvium_base::memory::reserve(record.data.len())?;
        let lsn = if record.is_last { record.lsn } else { Lsn::ZERO };
        (self.send)(SenderFrame::Data { start: lsn, end: lsn, time_us: self.time_us, payload: record.data });
        self.totals.bytes += record.data.len() as u64;
        Ok(())
    }

    fn warn(&mut self, warning: SqlError) {
        self.context.notify(Severity::Warning, warning);
    }
}

impl Sender {
    pub(super) fn start(
        context: &Arc<SessionContext>,
        slot: &str,
        from: Lsn,
        options: &[PluginOption],
    ) -> Result<Self> {
        let slot = acquire_slot(context, slot)?;
        let decoder = open_decoder(context, &slot, from..Lsn::MAX, options, &context.eval_context())?;
        slot.activate()?;
        let progress = SenderProgress { state: SenderState::Catchup, ..SenderProgress::default() };
        let sender = Self { context: Arc::clone(context), slot, decoder, progress, probes: [None; 3] };
        sender.show_progress();
        Ok(sender)
    }

    /// `wal_sender_timeout`, unless it is disabled.
    pub fn timeout(&self) -> Option<Duration> {
        let timeout_ms: u64 = self.context.settings().raw("wal_sender_timeout").parse().expect("it is an integer");
        (timeout_ms > 0).then_some(Duration::from_millis(timeout_ms))
    }

    /// Decodes about `limit_bytes` of messages, and returns whether all durable commits have been sent. It may wait for pages.
    pub fn produce(&mut self, limit_bytes: usize, send: &mut dyn FnMut(SenderFrame<'_>)) -> Result<bool> {
        require_publications(&self.context, &mut self.decoder)?;
        let eval = self.context.eval_context();
        let time_us = (self.context.server.clock)();
        let mut frames = Frames { context: &self.context, send, time_us, totals: Totals::default() };
        let mut step = Step::Advanced;
        for _ in 0..STEPS_PER_CALL {
            step = self.decoder.step(&eval, &mut frames)?;
            frames.totals.transactions += u64::from(step == Step::Committed);
            if step == Step::Committed && frames.totals.bytes > 0 {
                self.probes = self.probes.map(|probe| probe.or(Some((self.decoder.position().0, time_us))));
            }
            if step == Step::CaughtUp || frames.totals.bytes >= limit_bytes as u64 {
                break;
            }
        }
        self.slot.count(frames.totals);
        // The consumer may have asked for a position that the log has not reached.
        self.progress.sent_lsn = self.decoder.position().min(self.context.server.store.durable_lsn()).0;
        if step == Step::CaughtUp {
            self.progress.state = SenderState::Streaming;
        }
        self.show_progress();
        Ok(step == Step::CaughtUp)
    }

    /// The position below which all commits have been produced.
    pub fn sent_lsn(&self) -> u64 {
        self.progress.sent_lsn
    }

    /// Resolves when there may be more to produce.
    pub fn wait(&self) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        self.slot.feed().wait(self.decoder.position())
    }

    /// A keepalive, which must follow all frames that have been produced.
    pub fn keepalive(&self, reply_requested: bool) -> SenderFrame<'static> {
        SenderFrame::Keepalive { end: Lsn(self.sent_lsn()), time_us: (self.context.server.clock)(), reply_requested }
    }

    /// Records the consumer's progress. The consumer cannot confirm a commit that has not been sent.
    pub fn receive(&mut self, status: StatusUpdate) {
        self.slot.confirm(status.flushed.min(Lsn(self.sent_lsn())));
        let progress = &mut self.progress;
        let now_us = (self.context.server.clock)();
        progress.reported_lsns = [status.written.0, status.flushed.0, status.applied.0];
        progress.reply_us = Some(now_us);
        for ((probe, lag_us), reported) in self.probes.iter_mut().zip(&mut progress.lags_us).zip(progress.reported_lsns)
        {
            if let Some((_, sent_us)) = probe.take_if(|(lsn, _)| *lsn <= reported) {
                *lag_us = Some(now_us - sent_us);
            }
        }
        self.show_progress();
    }

    fn show_progress(&self) {
        self.context.activity.now.lock().sender = Some(self.progress);
    }

    /// Stores the confirmed position and frees the slot. It waits for the log service.
    pub fn finish(self) {
        release(self.slot);
        self.context.activity.now.lock().sender = Some(SenderProgress::default());
    }
}
