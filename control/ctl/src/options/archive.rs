//! The object stores and the archive of the log that the command line names.

use std::path::Path;
use std::time::Duration;

use alluvium_backup::{Stores, VOLATILE_PREFIXES};
use alluvium_logstore::LogStore;
use alluvium_logstore::archive::{ArchiveConfig, ArchiveRoundError, Archiver, report_unarchived};
use alluvium_objects::ObjectStore;
use alluvium_process::{CommandError, Context, command_error, shell, size};
use clap::Args;
use futures::future::BoxFuture;

use super::encryption::{check_if_reachable, has_log};
use super::store::{S3Arguments, probe_key};

/// Log that page servers have stored stays in the archive for this long, for backups that are under way.
const RETENTION_DELAY: Duration = Duration::from_secs(120);
/// The maximum backoff of the archiver while the store is unavailable.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
const LEAST_LAG: Duration = Duration::from_millis(100);
/// A process that stops waits this long for the last commits to be archived.
const FINISH_WITHIN: Duration = Duration::from_secs(20);

/// The stores of a database, for a process that can do without them.
#[derive(Args)]
pub struct StoreOptions {
    /// Object store of the database: file:///directory, or a bucket at s3://, gs:// or az://. The log is archived there, so the store alone is
    /// enough for disaster recovery.
    #[arg(long, env = "ALLUVIUM_STORE", global = true)]
    pub store: Option<String>,

    /// Separate object store for the log archive. It must be the same on all log nodes.
    #[arg(long, env = "ALLUVIUM_LOG_ARCHIVE", global = true)]
    archive: Option<String>,

    #[command(flatten)]
    pub s3: S3Arguments,
}

impl StoreOptions {
    /// The URLs that are given.
    pub fn urls(&self) -> impl Iterator<Item = &String> {
        self.store.iter().chain(&self.archive)
    }

    fn with_archive(&self, objects: ObjectStore) -> Result<Stores, CommandError> {
        let archive = self.archive.as_ref().map(|url| self.s3.open(url)).transpose()?;
        Ok(Stores { archive: archive.unwrap_or_else(|| objects.clone()), objects })
    }

    /// Opens the stores without sending any request. Returns `None` without `--store`.
    pub fn open(&self) -> Result<Option<Stores>, CommandError> {
        self.store.as_ref().map(|url| self.with_archive(self.s3.open(url)?)).transpose()
    }

    /// Opens the stores for a process that may write to them later, and checks them in the background. Returns `None`
    /// without `--store`.
    pub fn open_without_waiting(&self) -> Result<Option<Stores>, CommandError> {
        let Some(stores) = self.open()? else { return Ok(None) };
        for (url, store) in [(&self.store, &stores.objects), (&self.archive, &stores.archive)] {
            url.iter().for_each(|url| self.s3.check_in_background(url, store.clone()));
        }
        Ok(Some(stores))
    }

    /// Opens the stores to write to them now.
    pub async fn open_checked(&self) -> Result<Stores, CommandError> {
        let url = self.store.as_ref().context("--store is required")?;
        let objects = self.s3.open_checked(url).await?;
        match &self.archive {
            Some(url) => Ok(Stores { objects, archive: self.s3.open_checked(url).await? }),
            None => Ok(Stores::single(objects)),
        }
    }
}

/// Where and how the log is archived.
#[derive(Args)]
pub struct ArchiveArguments {
    #[command(flatten)]
    pub stores: StoreOptions,

    /// Maximum lag of the archive, which bounds the commits that disaster recovery can lose. Under load, at least two objects are
    /// written in each third of this time.
    #[arg(long, env = "ALLUVIUM_LOG_ARCHIVE_WITHIN", default_value = "10s", value_parser = size::parse_duration)]
    archive_within: Duration,

    /// Amount of log that the archive keeps for each branch. Log that is not yet in layers is always kept. Default: none in
    /// --store, and all in --archive.
    #[arg(long, env = "ALLUVIUM_LOG_ARCHIVE_RETENTION", value_parser = size::parse)]
    archive_retention: Option<u64>,

    /// Do not archive the log. The database then cannot be backed up, and does not survive the loss of the log's disks.
    #[arg(long, env = "ALLUVIUM_LOG_NO_ARCHIVE", conflicts_with_all = ["archive", "archive_retention"])]
    pub no_archive: bool,
}

impl ArchiveArguments {
    /// Returns the archive's settings. `local` is the URL of the store to use if the options name none. No request is
    /// sent yet, because log nodes keep running while the store is unavailable.
    pub fn archive(&self, local: Option<&str>) -> Result<Option<Archive>, CommandError> {
        let StoreOptions { store, archive, s3 } = &self.stores;
        let Some(url) = archive.as_deref().or(store.as_deref()).or(local).filter(|_| !self.no_archive) else {
            return match self.archive_retention {
                Some(_) => Err(command_error!("--archive-retention needs --store or --archive")),
                None => Ok(None),
            };
        };
        if self.archive_within < LEAST_LAG {
            return Err(command_error!("--archive-within must be at least {LEAST_LAG:?}"));
        }
        #[expect(clippy::disallowed_methods, reason = "the shell is where randomness comes from")]
        let defaults = ArchiveConfig::new(s3.open(url)?, rand::random());
        let config = ArchiveConfig {
            retention_bytes: self.archive_retention.or(archive.is_none().then_some(0)),
            retention_delay: RETENTION_DELAY,
            max_lag: self.archive_within,
            excluded: VOLATILE_PREFIXES,
            clock: shell::clock_since_1970,
            probe_key: probe_key(url),
            pause: defaults.pause.min(self.archive_within / 10),
            longest_pause: LONGEST_PAUSE,
            ..defaults
        };
        Ok(Some(Archive { url: url.to_owned(), config }))
    }
}

/// An archive that the command line names.
#[derive(Clone)]
pub struct Archive {
    url: String,
    config: ArchiveConfig,
}

impl Archive {
    /// Returns the archive's object store.
    pub fn store(&self) -> &ObjectStore {
        &self.config.store
    }

    /// Refuses a wrong key before a new log in `directory` is created with it. An existing log is checked against its
    /// own key ring.
    pub async fn check_key_of_new_log(&self, directory: &Path) -> Result<(), CommandError> {
        if has_log(directory) { Ok(()) } else { check_if_reachable(self.store()).await }
    }

    /// Archives the last commits of a log's only node, after the result of [`start`] has been dropped.
    pub async fn finish(self, log: &LogStore) {
        let finished = tokio::time::timeout(FINISH_WITHIN, Archiver::catch_up(log, self.config)).await;
        if let Err(reason) =
            finished.unwrap_or_else(|_| Err(ArchiveRoundError::Store("the object store does not answer".to_owned())))
        {
            tracing::warn!(%reason, "the last commits are only in the data directory, not in {}", self.url);
        }
    }
}

/// Lets subscriptions read from the archive. To be called before subscriptions are accepted: a request for trimmed log
/// would otherwise fail.
pub fn read_from(store: &LogStore, archive: Option<&Archive>) {
    if let Some(archive) = archive {
        store.set_archive(archive.config.store.clone());
    }
}

/// Starts archiving at once, and continues until the returned future is dropped. The future resolves, with the reason,
/// only if the archive cannot be used.
pub fn start(store: &LogStore, archive: Option<Archive>) -> BoxFuture<'_, CommandError> {
    let Some(Archive { url, config }) = archive else {
        return Box::pin(async move { match report_unarchived(store).await {} });
    };
    let mut archiver = Archiver::start(store, config);
    Box::pin(async move { command_error!("archiving WAL to {url}: {}", archiver.ended().await) })
}
