//! `alluvium ctl disaster-recovery`: prepares an object store so that an empty log can begin from it.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use alluvium_backup::{BackupError, DamagedBranch, Progress, Restore, Selection, Source, Summary, repair_archive};
use alluvium_control::admin::{DisasterRecovery, DisasterRecoveryRequest};
use alluvium_logstore::archive::RECOVERY_OBJECT;
use alluvium_logstore::survivor::Survivor;
use alluvium_logstore_api::time::WallTime;
use alluvium_process::directory::DataDirectory;
use alluvium_process::shell::renewal;
use alluvium_process::{CommandError, Context, command_error, shell};
use alluvium_storage::PageNo;
use bytesize::ByteSize;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args};

use crate::api::{Api, HttpArguments};
use crate::options::archive::StoreOptions;
use crate::options::backup::{BackupS3Arguments, open_backups};
use crate::options::encryption::EncryptionArguments;
use crate::options::log::SecretOptions;
use crate::options::remote::ClusterArguments;
use crate::options::store::S3Arguments;
use crate::output::{Consent, Output, with_progress};

/// The maximum number of unreadable page ranges that are listed for one branch.
const MAX_LISTED_RANGES: usize = 20;
/// The fate of the backups in a store that becomes a cluster's store.
pub const KEEPS_BACKUPS: &str = "The cluster takes over this store. Its backups can be restored with --from until the cluster has verified \
                                 the restored data, and are then given up.";
/// The options that the admin API lacks.
const LOCAL_OPTIONS: &[&str] = &[
    "store",
    "archive",
    "survivor",
    "from",
    "backup",
    "from_dev",
    "verify",
    "branch",
    "salvage",
    "log",
    "repair_from",
    "force",
    "from_key_file",
    "from_unencrypted",
    "encryption_key_file",
    "encryption_key_command",
];

/// Settings of `alluvium ctl disaster-recovery`.
#[derive(Args)]
pub struct RecoveryArguments {
    #[command(flatten)]
    stores: StoreOptions,

    /// Recover from the --data-dir of a surviving log node, which must be stopped. Its log is renamed afterwards, so that the
    /// node starts empty.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["from", "from_dev", "backup"])]
    survivor: Option<PathBuf>,

    /// Copy a backup from this store to --store, which must be empty. Without this option, a --store that holds backups becomes
    /// the cluster's store in place.
    #[arg(long, value_name = "URL", conflicts_with = "from_dev")]
    from: Option<String>,

    /// Backup number. Default: the newest backup.
    #[arg(long, value_name = "ID", conflicts_with = "from_dev")]
    backup: Option<u64>,

    /// Copy the database in the --data-dir of a stopped `alluvium dev` to --store, which must be empty. The directory stays
    /// usable.
    #[arg(long, value_name = "DIRECTORY")]
    from_dev: Option<PathBuf>,

    /// File with the encryption key of --from or --from-dev, if it differs from that of --store.
    #[arg(long, value_name = "FILE", conflicts_with = "from_unencrypted")]
    from_key_file: Option<String>,

    /// The source of --from or --from-dev is not encrypted. With a key for --store, the restore encrypts the database.
    #[arg(long)]
    from_unencrypted: bool,

    /// Verify the checksum of every object of the backup before changing anything. This reads the whole backup.
    #[arg(long, conflicts_with_all = ["survivor", "from_dev"])]
    verify: bool,

    /// With --from or --from-dev: restore only `main` and this branch. May be repeated.
    #[arg(long, value_name = "NAME")]
    branch: Vec<String>,

    /// Restore damaged branches too, after listing the pages that will be unreadable. A recovery in place then deletes a branch that
    /// has lost its log or its file list. With --from, this implies --verify. Without it, a restore that leaves out a branch fails
    /// after it has restored the others.
    #[arg(long)]
    salvage: bool,

    /// Report what would be lost, but change nothing. This reads the log and checks that the layers exist; --verify also checks
    /// their content.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,

    /// Addresses of the cluster's log nodes: host:port,host:port. A recovery that would fence them is refused unless they
    /// confirm that they have no leader.
    #[arg(long, env = "ALLUVIUM_LOG_SERVICE", value_delimiter = ',')]
    log: Vec<String>,

    /// First replace damaged objects of the archive with their copies from the newest backup in this store. The repair is kept
    /// even if the recovery fails.
    #[arg(long, value_name = "URL", conflicts_with_all = ["from", "from_dev", "backup", "dry_run"])]
    repair_from: Option<String>,

    /// Do not check the log service. A cluster or `alluvium dev` that still runs on --store is then fenced, and loses its last
    /// commits.
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    secret: SecretOptions,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    backup_s3: BackupS3Arguments,

    #[command(flatten)]
    http: HttpArguments,
}

/// A time to the millisecond.
pub fn time(time: WallTime) -> String {
    jiff::Timestamp::from_microsecond(time.to_unix_us().cast_signed())
        .map_or_else(|error| error.to_string(), |time| format!("{time:.3}"))
}

/// Opens the log in a data directory. The directory stays locked as long as the returned `DataDirectory` lives.
async fn open_log(
    directory: &Path,
    encryption: &EncryptionArguments,
) -> Result<(DataDirectory, Arc<Survivor>), CommandError> {
    if !directory.join("log").is_dir() {
        return Err(command_error!("{} is not a data directory with a log", directory.display()));
    }
    let locked = DataDirectory::open(directory)?;
    let keys = encryption.ring_of_log(&directory.join("log")).await?.map(|ring| ring.keys().clone());
    Ok((locked, Arc::new(Survivor::open(&directory.join("log"), keys)?)))
}

/// Returns the options for reaching the source store, including its key.
fn source_options(arguments: &RecoveryArguments) -> Result<S3Arguments, CommandError> {
    let s3 = arguments.backup_s3.or(&arguments.stores.s3);
    if arguments.from_key_file.is_none() && !arguments.from_unencrypted {
        return Ok(s3);
    }
    if arguments.from.is_none() && arguments.from_dev.is_none() {
        return Err(command_error!("--from-key-file and --from-unencrypted need --from or --from-dev"));
    }
    Ok(S3Arguments { encryption: EncryptionArguments::of_file(arguments.from_key_file.clone()), ..s3 })
}

/// Refuses to fence a log that has a leader, or that cannot be asked.
async fn check_log_is_down(arguments: &RecoveryArguments) -> Result<(), CommandError> {
    if arguments.force {
        return Ok(());
    }
    if arguments.log.is_empty() {
        return Err(command_error!(
            "this permanently disables (fences) the cluster that uses --store. List its log nodes with \
             --log, to check that it is no longer running. For a lost `alluvium dev`, which has none, use \
             --force. Nothing was changed."
        ));
    }
    let cluster = ClusterArguments::new(arguments.log.clone(), arguments.secret.clone()).cluster()?;
    // A survivor is a stopped node of this log.
    let confirmed = cluster.confirm_no_leader(arguments.survivor.is_some()).await;
    confirmed.map_err(|reason| command_error!("{reason}. Nothing was changed."))
}

/// Asks `alluvium control` to recover from its own store.
async fn through_api(arguments: &RecoveryArguments, output: Output) -> Result<(), CommandError> {
    let api = Api::over_http(&arguments.http, output)?;
    let request = async |confirm: bool| {
        let found: DisasterRecovery =
            api.scan("/v1/clusters/-/disasterRecovery", &DisasterRecoveryRequest { confirm }).await?;
        for branch in &found.branches {
            output.note(format!("Branch {} ends at {}.", branch.name, branch.lsn));
        }
        output.note(format!("Commits and branches after {} are lost.", found.recovery_time));
        Ok::<_, CommandError>(found)
    };
    warn_of_flows(false, output);
    let mut outcome = request(arguments.consent.yes).await?;
    if !outcome.done && !arguments.dry_run {
        arguments.consent.confirm(
            "The old cluster is fenced (permanently disabled), and other backups in its own store are \
                 given up once the restored data has been verified. Restore?",
        )?;
        outcome = request(true).await?;
    }
    if outcome.done {
        output.note("The store is restored. Log nodes with empty directories can now start from it.");
    }
    output.finish(&outcome);
    Ok(())
}

/// Plans the recovery, asks for confirmation, and restores. `ALLUVIUM_API` is used only if no store is given.
pub async fn run(arguments: RecoveryArguments, matches: &ArgMatches, output: Output) -> Result<(), CommandError> {
    let is_explicit = |option: &str| matches.value_source(option) == Some(ValueSource::CommandLine);
    if is_explicit("api") || (matches.contains_id("api") && arguments.stores.store.is_none()) {
        return match LOCAL_OPTIONS.iter().find(|option| is_explicit(option)) {
            Some(option) => Err(command_error!("--{} cannot be used with --api", option.replace('_', "-"))),
            None => through_api(&arguments, output).await,
        };
    }
    let from = source_options(&arguments)?;
    // A dry run without --verify reads little, and changes nothing.
    let Some(url) = arguments.from.as_ref().filter(|_| arguments.verify || arguments.salvage || !arguments.dry_run)
    else {
        return recover(arguments, &from, output).await;
    };
    let lease = open_backups(&from, url)?.lease(arguments.backup).await;
    let lease = lease.map_err(|error| command_error!("{error}. Nothing was changed."))?;
    let arguments = RecoveryArguments { backup: Some(lease.backup()), ..arguments };
    lease.during(recover(arguments, &from, output)).await
}

/// Runs the recovery directly on the stores. `from` holds the options of the source.
async fn recover(arguments: RecoveryArguments, from: &S3Arguments, output: Output) -> Result<(), CommandError> {
    let log = match arguments.survivor.as_deref().or(arguments.from_dev.as_deref()) {
        Some(directory) => Some(open_log(directory, &from.encryption).await?),
        None => None,
    };
    let source = match (&log, &arguments.from_dev, &arguments.from) {
        (Some((locked, survivor)), Some(_), _) => {
            let url = format!("file://{}", locked.sub("objects")?.display());
            Source::Directory(from.open(&url)?, survivor.clone())
        }
        (Some((_, survivor)), None, _) => Source::Survivor(survivor.clone()),
        (None, _, Some(url)) => Source::Backup(open_backups(from, url)?, arguments.backup),
        (None, _, None) => arguments.backup.map_or(Source::Own, Source::OwnBackup),
    };
    let target = arguments.stores.open_checked().await?;
    if let Some(url) = &arguments.repair_from {
        check_log_is_down(&arguments).await?;
        let backups = open_backups(from, url)?;
        for key in repair_archive(&target.archive, &backups).await? {
            output.note(format!("Object {key:?} is repaired from the backup."));
        }
    }
    let is_own_archive = matches!(source, Source::Own);
    let selection = Selection {
        branches: Some(arguments.branch.clone()).filter(|names| !names.is_empty()),
        salvages: arguments.salvage,
        verifies: arguments.verify || (arguments.salvage && arguments.from.is_some()),
    };
    let progress = Progress::default();
    let planning = async { Ok(Restore::plan_selected(target, source, selection, &progress).await) };
    let restore = with_progress("read", &progress, planning).await?.map_err(|error| match error {
        // A backup has copies of the archive's pieces, but not of its recovery point.
        BackupError::Damaged(reason) if is_own_archive && reason.contains(RECOVERY_OBJECT) => command_error!(
            "{reason}. Nothing was changed. Recover from a log node's disk with --survivor, or restore a backup into an empty \
             store with --from."
        ),
        BackupError::Damaged(reason) if is_own_archive && reason.contains("archive") => command_error!(
            "{reason}. Nothing was changed. Take that object from a backup with --repair-from or from a log node's disk with \
             --survivor, or restore a backup into an empty store with --from."
        ),
        error => command_error!("{error}. Nothing was changed."),
    })?;
    let planned = restore.summary.clone();
    let is_in_place = restore.fences_a_log();
    if is_in_place && !arguments.dry_run {
        check_log_is_down(&arguments).await?;
    }
    if arguments.verify && !planned.is_complete {
        let id = planned.backup.context("--verify is for backups, and the store holds none. Nothing was changed.")?;
        if planned.damaged.is_empty() {
            output.note(format!("All objects of backup {id} match their checksums."));
        }
    }
    describe(&planned, output);
    let mut summary = planned.clone();
    if planned.is_complete {
        output.note("This restore was completed before.");
    } else {
        warn(&planned, &arguments, is_in_place, output);
        if arguments.dry_run {
            output.finish(&DisasterRecovery::of(&planned, false));
            return Ok(());
        }
        arguments.consent.confirm("Restore?")?;
        if is_in_place && !arguments.consent.yes {
            // The log may have come back while the question was open.
            check_log_is_down(&arguments).await?;
        }
        let progress = Progress::default();
        let outcome = with_progress("copied", &progress, async { Ok(restore.run(renewal(), &progress).await) }).await?;
        let done = outcome.map_err(|error| {
            let advice = match error {
                // Repeating it would be refused again, or would fence the cluster that another recovery has started.
                BackupError::Refused(reason) => return CommandError::new(reason),
                BackupError::Damaged(_) if arguments.from.is_some() => {
                    "repair the object, or choose another backup with --backup"
                }
                BackupError::Damaged(_) if arguments.from_dev.is_some() => "repair the object first",
                _ => "run the command again",
            };
            command_error!("{error}. The restore is not complete: {advice}.")
        })?;
        if done != planned {
            let cause = if is_in_place { "The old cluster was still writing" } else { "The copy has found damage" };
            output.note(format!("{cause}. The final state is:"));
            describe(&done, output);
        }
        summary = done;
    }
    if let Some(directory) = arguments.survivor.as_ref().filter(|_| !arguments.dry_run) {
        let aside = directory.join(format!("log.before-restore-{}", shell::clock_since_1970() / 1_000_000));
        std::fs::rename(directory.join("log"), &aside).context("cannot rename the surviving WAL directory")?;
        output.note(format!("The surviving log is now {}. Delete it once the cluster runs.", aside.display()));
    }
    output.note(
        "The store is restored. Log nodes with empty directories, or `alluvium dev --store`, can now start from it.",
    );
    output.finish(&DisasterRecovery::of(&summary, true));
    let left_out = summary.damaged.iter().filter(|branch| branch.unreadable.is_none());
    let names: Vec<&str> = left_out.map(|branch| branch.name.as_str()).collect();
    if names.is_empty() || arguments.salvage {
        return Ok(());
    }
    Err(command_error!(
        "the restore has left out these damaged branches: {}. Restore another backup into an empty store with --backup, or accept the \
         loss with --branch or --salvage.",
        names.join(", ")
    ))
}

/// Prints the end of each branch after a restore.
pub fn describe(summary: &Summary, output: Output) {
    let origin = match summary.backup {
        Some(id) => format!("Backup {id}"),
        None if summary.uses_survivor => "The log on disk".to_owned(),
        None => "The archive".to_owned(),
    };
    output.note(format!("{origin} has the commits up to {}:", time(summary.time)));
    output.note(format!("  {:<24} {:>17}  last commit", "branch", "end of the log"));
    for branch in &summary.branches {
        let last_commit = branch.last_commit.map_or_else(|| "none".to_owned(), time);
        output.note(format!("  {:<24} {:>17}  {last_commit}", branch.name, branch.end_lsn.to_string()));
    }
    summary.damaged.iter().for_each(|damaged| output.note(describe_damage(damaged)));
}

fn describe_damage(damaged: &DamagedBranch) -> String {
    let DamagedBranch { name, reason, unreadable, .. } = damaged;
    let Some(ranges) = unreadable else {
        return format!("Branch {name} is NOT restored: {reason}.");
    };
    let range = |pages: &RangeInclusive<PageNo>| match pages.end().0 {
        u64::MAX => format!("{} and above", pages.start()),
        _ => format!("{} to {}", pages.start(), pages.end()),
    };
    let mut listed: Vec<String> = ranges.iter().take(MAX_LISTED_RANGES).map(range).collect();
    listed.extend(
        (ranges.len() > MAX_LISTED_RANGES).then(|| format!("and {} more ranges", ranges.len() - MAX_LISTED_RANGES)),
    );
    let effect = match listed.is_empty() {
        true => "None of its pages is affected".to_owned(),
        false => format!("These pages may be unreadable, now or as of an earlier time: {}", listed.join(", ")),
    };
    format!(
        "Branch {name} is restored with DAMAGE: {reason}. {effect}. `alluvium ctl repair --scrub` then names the tables."
    )
}

/// Says what a restore does to replication slots, subscriptions and jobs.
pub fn warn_of_flows(do_continue: bool, output: Output) {
    output.note(if do_continue {
        "Replication slots, subscriptions and jobs go on in the new cluster."
    } else {
        "Replication slots are lost. Subscriptions and jobs stop until you attach them again."
    });
}

fn warn(summary: &Summary, arguments: &RecoveryArguments, is_in_place: bool, output: Output) {
    warn_of_flows(summary.continues_flows, output);
    if arguments.from_dev.is_some() {
        output.note("Nothing is lost.");
    } else if summary.uses_survivor {
        output.note("Later commits that only the other log nodes had are lost. The last ones here may never have been acknowledged.");
    } else {
        output.note("Commits after that time are lost, and so are later changes of branches and instances.");
    }
    for branch in summary.branches.iter().filter(|branch| branch.discarded_bytes > 0) {
        output
            .note(format!("Branch {} loses at least {} bytes of committed log.", branch.name, branch.discarded_bytes));
    }
    for branch in &summary.lost_branches {
        output.note(format!("Branch number {branch} was created later, and is deleted."));
    }
    if summary.consumes_backups {
        output.note(KEEPS_BACKUPS);
    } else if is_in_place {
        output.note("The old cluster is fenced: it stops if it still runs, and its log's disks cannot be used again.");
    } else {
        output.note(format!("{} are copied.", ByteSize(summary.copied_bytes)));
    }
}
