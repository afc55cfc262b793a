//! [`Decoder`]: passes the commits of one database through an output plugin, a change at a time.

use std::ops::Range;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::FeedCommit;
use alluvium_catalog::Catalog;
use alluvium_catalog::changes::ChangeReader;
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;

use crate::plugins::{Context, Plugin, PluginOption};
use crate::slots::HeldSlot;

/// One message of an output plugin.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// The position of the message's change, or the end of its commit.
    pub lsn: Lsn,
    /// The id of the message's transaction.
    pub xid: u32,
    /// Whether this is the last message at its LSN. A replication stream reports no position for the earlier messages.
    pub is_last: bool,
    /// The message.
    pub data: &'a [u8],
}

/// The receiver of a plugin's output.
pub trait Sink {
    /// Takes a record.
    fn write(&mut self, record: Record<'_>) -> Result<()>;
    /// Takes a warning for the client.
    fn warn(&mut self, warning: SqlError);
}

/// The outcome of [`Decoder::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A part of a transaction was decoded, or a commit of no interest was passed.
    Advanced,
    /// A transaction was completed.
    Committed,
    /// There is no further commit in the range, for now.
    CaughtUp,
}

/// A decoder that passes the commits of one database through an output plugin, one change at a time. It must not be
/// used after an error.
pub struct Decoder {
    reader: ChangeReader,
    plugin: Box<dyn Plugin>,
    database: u32,
    /// The LSN range of the commits that have not been fully decoded yet.
    remaining: Range<Lsn>,
    /// The commit that is currently being decoded.
    open: Option<FeedCommit>,
}

impl Decoder {
    /// Creates a decoder for the commits in `range` that the slot has not confirmed. Fails with 55000 if the slot is
    /// lost. The plugin may also reject its options.
    pub fn new(held: &HeldSlot, range: Range<Lsn>, options: &[PluginOption], eval: &EvalContext) -> Result<Self> {
        let slot = held.readable()?;
        let remaining = range.start.max(Lsn(slot.confirmed))..range.end;
        let plugin = slot.plugin.start(options, eval).map_err(|error| {
            let name = held.name();
            let plugin = slot.plugin.name();
            error.with_context(format!("slot \"{name}\", output plugin \"{plugin}\", in the startup callback"))
        })?;
        let reader = ChangeReader::new(held.feed().read(remaining.start));
        Ok(Self { reader, plugin, database: slot.database, remaining, open: None })
    }

    /// Finds the publications that the options name. 42704 if one does not exist: its changes would silently be missing.
    pub fn require_publications(&mut self, catalog: &Catalog) -> Result<()> {
        for requested in self.plugin.publications() {
            let Some(found) = catalog.publication_by_name(&requested.name) else {
                let message = format!("publication \"{}\" does not exist", requested.name);
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            };
            requested.oid = Some(found.oid);
        }
        Ok(())
    }

    /// The position below which all commits have been written.
    pub fn position(&self) -> Lsn {
        self.remaining.start
    }

    /// Decodes the start of a transaction, one change, or a commit. It may wait for pages.
    pub fn step(&mut self, eval: &EvalContext, sink: &mut dyn Sink) -> Result<Step> {
        alluvium_base::supervision::poll()?;
        let Some(commit) = &self.open else { return self.begin_next(eval, sink) };
        if let Some((lsn, change)) = self.reader.next_change()? {
            self.plugin.change(&change, &mut Context { commit, lsn, eval, sink })?;
            return Ok(Step::Advanced);
        }
        if commit.is_transactional {
            self.plugin.commit(&mut Context { commit, lsn: commit.end_lsn(), eval, sink })?;
        }
        self.remaining.start = commit.end_lsn();
        self.open = None;
        Ok(Step::Committed)
    }

    fn begin_next(&mut self, eval: &EvalContext, sink: &mut dyn Sink) -> Result<Step> {
        if self.remaining.is_empty() {
            return Ok(Step::CaughtUp);
        }
        let Some(commit) = self.reader.next_commit()?.filter(|commit| commit.commit_lsn() < self.remaining.end) else {
            self.remaining.start = self.reader.position().min(self.remaining.end);
            return Ok(Step::CaughtUp);
        };
        if commit.database != self.database || (commit.origin.is_some() && self.plugin.is_only_local()) {
            self.remaining.start = commit.end_lsn();
            return Ok(Step::Advanced);
        }
        if commit.is_transactional {
            self.plugin.begin(&mut Context { commit: &commit, lsn: commit.begin_lsn(), eval, sink })?;
        }
        self.open = Some(commit);
        Ok(Step::Advanced)
    }
}
