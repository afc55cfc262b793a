//! Output plugins: the formats in which changes reach a consumer.

mod options;
mod pgoutput;
mod test_decoding;
mod text;
mod wal2json;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::FeedCommit;
use alluvium_catalog::Oid;
use alluvium_catalog::changes::{Change, Description};
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum};
use serde::{Deserialize, Serialize};

pub use self::options::PluginOption;
pub(crate) use self::options::require_distinct;
use crate::{Record, Sink};

/// The plugin of a slot. The names are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OutputPlugin {
    Pgoutput,
    TestDecoding,
    Wal2json,
}

impl OutputPlugin {
    /// The plugin of a name; 58P01 for any other, as for a library that PostgreSQL lacks.
    pub fn named(name: &str) -> Result<Self> {
        let found = [Self::Pgoutput, Self::TestDecoding, Self::Wal2json].into_iter().find(|known| known.name() == name);
        found.ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_FILE, format!("output plugin \"{name}\" does not exist"))
                .with_hint("The output plugins are pgoutput, test_decoding and wal2json.")
        })
    }

    /// Returns the plugin's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pgoutput => "pgoutput",
            Self::TestDecoding => "test_decoding",
            Self::Wal2json => "wal2json",
        }
    }

    /// Returns whether the plugin outputs tables that no publication covers.
    pub fn needs_all_tables(self) -> bool {
        self != Self::Pgoutput
    }

    pub(crate) fn start(self, options: &[PluginOption], eval: &EvalContext) -> Result<Box<dyn Plugin>> {
        options::require_short(options)?;
        Ok(match self {
            Self::Pgoutput => Box::new(pgoutput::Pgoutput::new(options)?),
            Self::TestDecoding => Box::new(test_decoding::TestDecoding::new(options, eval)?),
            Self::Wal2json => wal2json::start(options, eval)?,
        })
    }
}

/// A running output plugin. A non-transactional logical message is delivered as a change without calls of `begin` and
/// `commit`.
pub(crate) trait Plugin: Send {
    fn begin(&mut self, context: &mut Context<'_>) -> Result<()>;
    fn change(&mut self, change: &Change, context: &mut Context<'_>) -> Result<()>;
    fn commit(&mut self, context: &mut Context<'_>) -> Result<()>;
    /// Whether transactions that a subscription has applied are left out.
    fn is_only_local(&self) -> bool {
        false
    }
    fn publications(&mut self) -> &mut [Requested] {
        &mut []
    }
}

/// A publication that the consumer has named.
pub(crate) struct Requested {
    pub name: String,
    /// The publication that has this name now.
    pub oid: Option<Oid>,
}

impl Requested {
    /// Returns the publication's name at the time of a change, if it covered the table. The publication may since have
    /// been renamed, or dropped and created again.
    fn name_in(&self, description: &Description) -> Option<String> {
        let named = description.publications.iter().find(|by| by.name == self.name);
        named.or_else(|| description.publications.iter().find(|by| Some(by.oid) == self.oid)).map(|by| by.name.clone())
    }
}

/// The context of an output plugin callback, with the current commit and stream position.
pub(crate) struct Context<'a> {
    pub commit: &'a FeedCommit,
    pub lsn: Lsn,
    pub eval: &'a EvalContext,
    pub sink: &'a mut dyn Sink,
}

impl Context<'_> {
    fn write(&mut self, data: &[u8]) -> Result<()> {
        self.sink.write(Record { lsn: self.lsn, xid: self.commit.xid, is_last: true, data })
    }

    /// Writes a preliminary output message, which another message at the same LSN will follow.
    fn prepare(&mut self, data: &[u8]) -> Result<()> {
        self.sink.write(Record { lsn: self.lsn, xid: self.commit.xid, is_last: false, data })
    }

    fn warn(&mut self, message: String) {
        self.sink.warn(SqlError::new(SqlState::WARNING, message));
    }

    /// The commit time in the session's time zone, and in ISO style whatever its DateStyle is.
    fn commit_time(&self) -> Result<String> {
        let mut formats = self.eval.formats.now().into_owned();
        formats.date_format = Default::default();
        let eval = self.eval.with_formats(formats);
        alluvium_types::text::to_string(&Datum::Timestamptz(self.commit.time_us), DataType::TIMESTAMPTZ, &eval)
    }
}
