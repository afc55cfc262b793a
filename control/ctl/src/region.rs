//! `alluvium ctl standby`, `promote` and `switchover`: the commands of a second region.

use std::time::Duration;

use alluvium_backup::region::{Fencing, Promotion, Switchover};
use alluvium_backup::{BackupError, BackupStore, Progress, Stores};
use alluvium_cluster::check_address;
use alluvium_control::admin::DisasterRecovery;
use alluvium_control::status::{ClusterStatus, RegionalStandbyStatus};
use alluvium_logstore::archive::LogState;
use alluvium_process::shell::{now, renewal};
use alluvium_process::size::parse_duration;
use alluvium_process::{CommandError, Context, command_error, shell};
use clap::Args;
use serde::Serialize;
use serde_json::json;
use tokio::time::timeout;

use super::disaster_recovery::{KEEPS_BACKUPS, describe, warn_of_flows};
use crate::api::{Api, HttpArguments};
use crate::options::backup::{BackupS3Arguments, open_backups};
use crate::options::log::SecretOptions;
use crate::options::remote::ClusterArguments;
use crate::options::store::S3Arguments;
use crate::output::{Consent, Output, cell, size, with_progress};

const FENCED: &str = "The old store is fenced. A cluster that still runs on it stops at its next recovery point.";
const PROMOTED: &str =
    "The backup store is promoted. Log nodes with empty directories, or `alluvium dev --store`, can now start from it.";

/// Settings of `alluvium ctl standby`.
#[derive(Args)]
pub struct StatusArguments {
    #[command(flatten, next_help_heading = "Connection options")]
    http: HttpArguments,
}

/// The stores of the two regions.
#[derive(Args)]
struct RegionStores {
    /// Backup store that becomes the store of the new cluster. Its backups are given up once that cluster has verified its data.
    #[arg(long, env = "ALLUVIUM_STANDBY_FROM", value_name = "URL")]
    from: String,

    /// The --store of the first region, which is fenced (permanently disabled). The --store-… options apply to it.
    #[arg(long, value_name = "URL")]
    old_store: Option<String>,

    /// The --archive of the first region, if it has one.
    #[arg(long, value_name = "URL", requires = "old_store")]
    old_archive: Option<String>,

    #[command(flatten)]
    s3: S3Arguments,

    #[command(flatten)]
    backup_s3: BackupS3Arguments,

    #[command(flatten)]
    consent: Consent,
}

impl RegionStores {
    fn backups(&self) -> Result<BackupStore, CommandError> {
        open_backups(&self.backup_s3.or(&self.s3), &self.from)
    }

    /// Refuses a backup store that cannot be written as a cluster needs it.
    async fn check_writable(&self) -> Result<(), CommandError> {
        self.backup_s3.or(&self.s3).open_checked(&self.from).await.map(drop)
    }

    fn fencing(&self, backups: &BackupStore) -> Result<Option<Fencing>, CommandError> {
        let Some(url) = &self.old_store else { return Ok(None) };
        let objects = self.s3.open(url)?;
        let archive = self.old_archive.as_ref().map_or_else(|| Ok(objects.clone()), |url| self.s3.open(url))?;
        Ok(Some(Fencing::new(Stores { objects, archive }, backups.clone())))
    }
}

/// Settings of `alluvium ctl promote`.
#[derive(Args)]
pub struct PromoteArguments {
    #[command(flatten)]
    stores: RegionStores,

    /// Go on if the old store is not given, cannot be fenced, or its last commits cannot be copied. You must then keep clients away
    /// from the first region, which may still accept writes.
    #[arg(long)]
    force: bool,

    /// Time that the old store has for each of three steps: to answer, to be fenced, and for the copy of its last commits.
    #[arg(long, default_value = "5s", value_parser = parse_duration)]
    old_store_timeout: Duration,

    /// Promote although parts of `main` are known to be damaged, and delete a branch that has lost its log.
    #[arg(long)]
    salvage: bool,
}

/// Settings of `alluvium ctl switchover`.
#[derive(Args)]
pub struct SwitchoverArguments {
    #[command(flatten)]
    stores: RegionStores,

    /// Log nodes (host:port,host:port) of the first region.
    #[arg(long, required = true, value_delimiter = ',', value_parser = check_address)]
    old_log: Vec<String>,

    #[command(flatten)]
    secret: SecretOptions,

    /// Time for which writes may be stopped until the last commit is backed up. After it, the switchover is aborted.
    #[arg(long, default_value = "60s", value_parser = parse_duration)]
    max_pause: Duration,

    /// Let the first region write again after a switchover was interrupted. Refused once the other region may accept writes.
    #[arg(long)]
    abort: bool,

    /// With --abort: go on if the backup store cannot be asked whether it was promoted. If it was, both regions then accept writes.
    #[arg(long, requires = "abort")]
    force: bool,
}

/// The result of `ctl standby`.
#[derive(Serialize)]
struct StandbyReport {
    #[serde(flatten)]
    standby: RegionalStandbyStatus,
    reasons: Vec<String>,
}

/// Prints the state of a regional standby.
pub async fn status(arguments: &StatusArguments, output: Output) -> Result<(), CommandError> {
    let found: ClusterStatus = Api::over_http(&arguments.http, output)?.get("/v1/status").await?;
    let standby =
        found.regional_standby.context("--api is not a regional standby, or --token-file lacks its cluster token")?;
    output.show(&StandbyReport { standby, reasons: found.reasons }, |StandbyReport { standby, reasons }| {
        println!("state          {}", cell(&standby.state));
        println!("backup         {}", cell(&standby.backup));
        println!("commits up to  {}", cell(&standby.recovery_time));
        let remark = if standby.lag_is_measured { "" } else { " (estimated by wall clocks)" };
        let lag = standby.lag_seconds.map(|lag| format!("{lag:.1} s{remark}"));
        println!("lag            {}", lag.as_deref().unwrap_or("unknown"));
        println!("to replay      {}", size(standby.replay_bytes));
        reasons.iter().for_each(|reason| println!("problem        {reason}"));
    });
    Ok(())
}

fn unchanged(error: impl std::fmt::Display) -> CommandError {
    command_error!("{error}. Nothing was changed.")
}

/// Runs `work`, and fails if it takes longer than `limit`.
async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, BackupError>>) -> Result<T, BackupError> {
    timeout(limit, work).await.unwrap_or_else(|_| Err(BackupError::Unavailable(format!("timed out after {limit:?}"))))
}

fn not_fenced(error: &BackupError) -> String {
    format!(
        "The first region is NOT fenced, and may still accept writes: {error}. Run this command again when it is back."
    )
}

fn promoted_before(output: Output) {
    output.note("The backup store was promoted before.");
    output.finish(&json!({ "done": true }));
}

/// Runs a promotion, and prints the state that the new cluster begins with. The promotion is refused if a log stream of
/// the backup ends earlier than in `least`.
async fn complete(promotion: Promotion, least: &LogState, output: Output) -> Result<(), CommandError> {
    let summary = promotion.run(least, renewal(), &Progress::default()).await.map_err(|error| match error {
        BackupError::Refused(reason) => CommandError::new(reason),
        error => command_error!("{error}. The promotion is not complete: run the command again."),
    })?;
    describe(&summary, output);
    output.note(PROMOTED);
    output.finish(&DisasterRecovery::of(&summary, true));
    Ok(())
}

/// Fences the first region if that is possible, and promotes.
pub async fn promote(arguments: PromoteArguments, output: Output) -> Result<(), CommandError> {
    let PromoteArguments { stores, force, salvage, old_store_timeout: limit } = arguments;
    let backups = stores.backups()?;
    let fencing = stores.fencing(&backups)?;
    let reach = async {
        let missing = || BackupError::NotFound("--old-store is not given".to_owned());
        within(limit, fencing.as_ref().ok_or_else(missing)?.is_fenced()).await
    };
    let (planned, reached) = tokio::join!(Promotion::plan_with(&backups, salvage), reach);
    let Some(promotion) = planned.map_err(unchanged)? else {
        // A first region that was out of reach may be back.
        match (&fencing, reached) {
            (None, _) | (_, Ok(true)) => {}
            (Some(fencing), Ok(false)) => {
                stores.consent.confirm("The backup store was promoted before. Fence the old store?")?;
                within(limit, fencing.fence()).await.context("cannot fence the old store")?;
                output.note(FENCED);
            }
            (_, Err(error)) if force => output.note(not_fenced(&error)),
            (_, Err(error)) => {
                return Err(command_error!(
                    "the backup store was promoted before, but the first region cannot be fenced: {error}"
                ));
            }
        }
        promoted_before(output);
        return Ok(());
    };
    let fencing = match reached {
        Ok(_) => fencing,
        Err(error) if force => {
            output.note(not_fenced(&error));
            None
        }
        Err(error) => {
            return Err(unchanged(format!(
                "the first region cannot be fenced: {error}. If it is down or out of reach of all clients, use --force"
            )));
        }
    };
    stores.check_writable().await.map_err(unchanged)?;
    if !stores.consent.yes {
        describe(promotion.summary(), output);
    }
    warn_of_flows(promotion.summary().continues_flows, output);
    output.note(KEEPS_BACKUPS);
    stores.consent.confirm("Later commits may be lost. Promote?")?;
    if let Some(mut fencing) = fencing {
        let forced = |step: &str, outcome: Result<(), BackupError>| match outcome {
            Ok(()) => Ok(true),
            Err(error) if force => {
                output.note(format!("Cannot {step}: {error}."));
                Ok(false)
            }
            Err(error) => Err(command_error!(
                "cannot {step}: {error}. The old store may be fenced: run the command again, with a longer --old-store-timeout or with --force."
            )),
        };
        if forced("fence the old store", within(limit, fencing.fence()).await)? {
            output.note(FENCED);
            let copied = within(limit, fencing.back_up(now(), &Progress::default())).await;
            forced("copy the last archived commits", copied)?;
        }
    }
    complete(promotion, &LogState::default(), output).await
}

/// Stops the first region's writes, backs up its last commit, fences it and promotes.
pub async fn switchover(arguments: SwitchoverArguments, output: Output) -> Result<(), CommandError> {
    let SwitchoverArguments { stores, old_log, secret, max_pause, abort, force } = arguments;
    let backups = stores.backups()?;
    let log = ClusterArguments::new(old_log, secret).cluster()?.log()?;
    let switchover = Switchover { log: log.clone(), metadata: log, backups: backups.clone(), url: stores.from.clone() };
    if abort {
        let was_stopped = switchover.abort(force).await?;
        output.note(if was_stopped { "The first region accepts writes again." } else { "Writes were not stopped." });
        output.finish(&json!({ "aborted": was_stopped }));
        return Ok(());
    }
    let mut fencing = stores.fencing(&backups)?.context("--old-store is required")?;
    let Some(promotion) = Promotion::plan(&backups).await.map_err(unchanged)? else {
        if !fencing.is_fenced().await.map_err(unchanged)? {
            return Err(command_error!(
                "the backup store was promoted before, but the old store is not fenced: run `alluvium ctl promote`"
            ));
        }
        promoted_before(output);
        return Ok(());
    };
    let progress = Progress::default();
    let is_fenced = fencing.is_fenced().await.map_err(unchanged)?;
    if !is_fenced {
        switchover.check(&fencing).await.map_err(unchanged)?;
    }
    stores.check_writable().await.map_err(unchanged)?;
    // A store that `promote` has fenced may have lost commits.
    warn_of_flows(!is_fenced || promotion.summary().continues_flows, output);
    output.note(KEEPS_BACKUPS);
    stores.consent.confirm("The first region is disabled permanently. Switch over?")?;
    if is_fenced {
        output.note("The old store was fenced before. If `promote` did that, its log's last commits may be lost.");
        with_progress("copied", &progress, fencing.back_up(now(), &progress)).await?;
        let least = fencing.state().await?;
        drop(fencing);
        return complete(promotion, &least, output).await;
    }
    // While clients still write, so that the last backup has little to do.
    with_progress("copied", &progress, fencing.warm_up(now(), &progress)).await?;
    output.note("Stopping writes.");
    let mut signals = shell::Signals::listen()?;
    let stop = switchover.stop_writes().await;
    let stop = stop.map_err(|error| {
        command_error!("{error}. Writes may be stopped: run the command again, to resume or with --abort.")
    })?;
    let drained = tokio::select! {
        drained = within(max_pause, switchover.drain(stop, &mut fencing, now(), &progress)) => drained.map_err(CommandError::from),
        signal = signals.next() => Err(command_error!("received {signal}")),
    };
    let saved = match drained {
        Ok(saved) => saved,
        Err(reason) => {
            return Err(match switchover.abort(false).await {
                Ok(_) => {
                    command_error!("{reason}. The switchover is aborted, and the first region accepts writes again.")
                }
                Err(error) => command_error!(
                    "{reason}. Writes may still be stopped ({error}): run the command again, to resume or with --abort."
                ),
            });
        }
    };
    output.note("Writes are stopped, and the last commit is backed up.");
    let rest = async {
        fencing
            .fence()
            .await
            .map_err(|error| command_error!("{error}. Writes stay stopped: run the command again."))?;
        // It may still be copying layers, which the last backup does not need.
        drop(fencing);
        complete(promotion, &saved, output).await
    };
    tokio::select! {
        outcome = rest => outcome,
        signal = signals.next() => Err(command_error!("received {signal}. Writes stay stopped: run the command again.")),
    }
}
