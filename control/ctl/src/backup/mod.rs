//! `alluvium ctl backup`. With `--backup-to` it works on the stores themselves and needs no cluster; without, it calls the admin API.

mod retention;

use std::path::{Path, PathBuf};
use std::time::Duration;

use alluvium_backup::region::LagMeter;
use alluvium_backup::{
    BackupKind, BackupRecord, BackupStore, BackupWriter, Progress, Verification, ignored_retention, verify_objects,
    wait_until_archived,
};
use alluvium_control::admin::{
    BackupJob, BackupResource, BackupRetentionChange, BackupRetentionRequest, BackupsResource,
};
use alluvium_logstore::archive::RecoveryPosition;
use alluvium_logstore_api::client::MetadataClient;
use alluvium_objects::rotation::Rotation;
use alluvium_process::shell::{now, renewal};
use alluvium_process::{CommandError, Context, command_error};
use axum::http::Method;
use bytesize::ByteSize;
use clap::{Args, Subcommand};
use serde_json::json;

use super::disaster_recovery::time;
use crate::api::{Api, ApiArguments, Empty, short_time};
use crate::options::archive::StoreOptions;
use crate::options::backup::{BackupTarget, open_backups};
use crate::output::{Consent, Output, cell, printable, row, show_progress, size, table, with_progress};
use crate::servers::{Extent, Inspection, Servers};

/// The interval at which the source's recovery point, or a job of the admin API, is polled.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Settings of `alluvium ctl backup`.
#[derive(Args)]
pub struct BackupCommandArguments {
    #[command(flatten)]
    backups: BackupTarget,

    #[command(flatten)]
    stores: StoreOptions,

    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Subcommand)]
enum BackupCommand {
    /// Makes an incremental backup of the running database.
    ///
    /// With the admin API or --log, the backup has all commits from before the command. Otherwise it has those that are
    /// archived.
    Create {
        /// With --backup-to: also back up every later recovery point, until the command is stopped.
        #[arg(long)]
        continuous: bool,
    },
    /// Lists the backups, newest first, with their retention and their last verification.
    List,
    /// Reads every object of a backup, starts a database from it, and checks all pages, tables and indexes.
    Verify {
        /// Backup number. Default: the newest backup.
        id: Option<u64>,
        /// With --backup-to: directory for the scratch database, which needs 64 MiB plus the log that is not in layers.
        /// Default: the system's temporary directory.
        #[arg(long)]
        temp_dir: Option<PathBuf>,
        /// Only start the database, and check the tables of these turns of the rotation. The parent process has compared the checksums,
        /// has the lease, and stores the outcome. The command ends when its input closes.
        #[arg(long, hide = true, requires = "id", num_args = 3, value_names = ["CYCLE", "FIRST", "COUNT"])]
        only_open: Vec<u64>,
    },
    /// Deletes a backup. It can be undeleted for seven days, unless it is purged.
    Delete {
        /// Backup number.
        id: u64,
        /// Delete it permanently, also if it is deleted already, and the objects that no other backup needs.
        #[arg(long)]
        purge: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Brings a deleted or expired backup back, and holds it.
    Undelete {
        /// Backup number.
        id: u64,
    },
    /// Keeps a backup until it is released, whatever the retention.
    Hold {
        /// Backup number.
        id: u64,
    },
    /// Ends the hold of a backup.
    Release {
        /// Backup number.
        id: u64,
    },
    /// Shows or changes the age at which backups expire, which is stored with the database.
    Retention {
        /// New retention, such as 30d. The command first lists the backups that will expire.
        #[arg(value_parser = retention::parse)]
        period: Option<Duration>,
        #[command(flatten)]
        consent: Consent,
    },
}

impl BackupCommand {
    /// The report of a command that has changed one backup.
    fn outcome(&self) -> String {
        match self {
            BackupCommand::Delete { id, purge: true, .. } => format!("backup {id} is deleted permanently"),
            BackupCommand::Delete { id, .. } => {
                format!("backup {id} is deleted, and can be undeleted for seven days")
            }
            BackupCommand::Undelete { id } => format!("backup {id} is back, and is held until it is released"),
            BackupCommand::Hold { id } => format!("backup {id} is held until it is released"),
            BackupCommand::Release { id } => format!("backup {id} is released"),
            _ => unreachable!("the other commands have reports of their own"),
        }
    }
}

/// Runs a subcommand of `alluvium ctl backup`. A continuous backup runs until it is stopped.
pub async fn run(
    arguments: BackupCommandArguments,
    api: &ApiArguments,
    servers: &dyn Servers,
    output: Output,
) -> Result<(), CommandError> {
    if let BackupCommand::Delete { id, purge, consent } = arguments.command {
        consent.confirm(&format!("Delete backup {id}{}?", if purge { " permanently" } else { "" }))?;
    }
    let Some(url) = arguments.backups.url() else {
        return through_api(&arguments.command, &api.connect(servers, output).await?).await;
    };
    let s3 = arguments.backups.s3.or(&arguments.stores.s3);
    let writable = async || Ok::<_, CommandError>(BackupStore::new(s3.open_checked(url).await?, renewal().archive));
    let list = async || {
        let listing = open_backups(&s3, url)?.listing().await?;
        Ok::<_, CommandError>(BackupsResource::of_store("", url, &listing))
    };
    let changed = match arguments.command {
        BackupCommand::Create { continuous } => {
            return create(&arguments, api, writable().await?, continuous, output).await;
        }
        BackupCommand::List => return list().await.map(|found| output.show(&found, print)),
        BackupCommand::Verify { id, ref temp_dir, ref only_open } => {
            let backups = open_backups(&s3, url)?;
            let temporary = temp_dir.clone().unwrap_or_else(std::env::temp_dir);
            return match (id, &only_open[..]) {
                (Some(id), &[cycle, first, count]) => {
                    let rotation = Rotation { cycle: cycle.max(1), first, count };
                    open(servers, &backups, id, &temporary, Extent::ForParent(rotation), output).await
                }
                _ => verify(servers, &backups, id, &temporary, output).await,
            };
        }
        BackupCommand::Retention { period: None, .. } => {
            return list().await.map(|found| retention::show(&found, output));
        }
        BackupCommand::Retention { period: Some(period), consent } => {
            let backups = writable().await?;
            let log = api.cluster()?.map(|cluster| cluster.log()).transpose()?;
            let log = log.as_deref().map(|log| log as &dyn MetadataClient);
            let request = async |is_confirmed| {
                let change = backups.change_retention(log, period, now(), is_confirmed).await?;
                Ok(BackupRetentionChange::of("", &change, is_confirmed))
            };
            return retention::change(request, consent, output).await;
        }
        BackupCommand::Delete { id, purge: true, .. } => writable().await?.purge(id).await,
        BackupCommand::Delete { id, .. } => writable().await?.delete(id).await,
        BackupCommand::Undelete { id } => writable().await?.undelete(id).await,
        BackupCommand::Hold { id } => writable().await?.hold(id).await,
        BackupCommand::Release { id } => writable().await?.release(id).await,
    };
    changed?;
    output.show(&Empty {}, |_| println!("{}", arguments.command.outcome()));
    Ok(())
}

/// Verifies a backup under a lease, and stores the outcome.
async fn verify(
    servers: &dyn Servers,
    backups: &BackupStore,
    id: Option<u64>,
    temporary: &Path,
    output: Output,
) -> Result<(), CommandError> {
    let lease = backups.lease(id).await?;
    let id = lease.backup();
    let verifying = async {
        let progress = Progress::default();
        let record = with_progress("read", &progress, verify_objects(backups, Some(id), &progress)).await?;
        let BackupRecord { objects, size_bytes, .. } = record;
        output.note(format!("backup {id}: {objects} objects ({}) match their checksums", ByteSize(size_bytes)));
        open(servers, backups, id, temporary, Extent::Complete, output).await
    };
    let outcome = lease.during(verifying).await;
    let verification =
        Verification { backup: id, time: now(), failure: outcome.as_ref().err().map(CommandError::to_string) };
    if let Err(error) = backups.record_verification(verification).await {
        tracing::warn!(%error, "cannot store the outcome of the verification, so the cluster will not know of it");
    }
    outcome
}

/// Starts a database from a backup, and checks it.
async fn open(
    servers: &dyn Servers,
    backups: &BackupStore,
    id: u64,
    temporary: &Path,
    extent: Extent,
    output: Output,
) -> Result<(), CommandError> {
    let Inspection { branches, pages } = servers.inspect_backup(backups, id, temporary, extent).await?;
    output.show(&json!({ "backupId": id, "branches": branches, "pages": pages }), |_| {
        println!("backup {id} is intact: checked {branches} branch(es), {pages} stored pages, all tables and indexes");
    });
    Ok(())
}

async fn create(
    arguments: &BackupCommandArguments,
    api: &ApiArguments,
    backups: BackupStore,
    continuous: bool,
    output: Output,
) -> Result<(), CommandError> {
    let source = arguments.stores.open()?.context("--backup-to needs --store, the store that is backed up")?;
    let option = arguments.backups.backup_retention;
    let mut writer = BackupWriter::new(source, backups).with_initial_retention(option);
    if let Some(cluster) = api.cluster()? {
        let log = cluster.log()?;
        if continuous {
            let meter = LagMeter::new(log.clone());
            writer = writer.with_meter(meter.clone());
            tokio::spawn(async move { meter.run().await });
        } else {
            wait_until_archived(&*log, &*log).await?;
        }
        writer = writer.with_log(log);
    }
    // A mistake in the options ends the command; later failures do not.
    let kind = if continuous { BackupKind::Continuous } else { BackupKind::OnDemand };
    let mut copied = back_up(&mut writer, kind, output).await?;
    if let Some(report) = option.zip(writer.retention()).and_then(|(option, stored)| ignored_retention(option, stored))
    {
        output.note(report);
    }
    if !continuous {
        return Ok(());
    }
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let outcome = match writer.source_point().await {
            Ok(point) if point.position() == copied && !writer.has_new_layers() => continue,
            Ok(_) => back_up(&mut writer, BackupKind::Continuous, output).await,
            Err(error) => Err(error.into()),
        };
        match outcome {
            Ok(position) => copied = position,
            Err(error) => tracing::error!(%error, "continuous backup failed; retrying"),
        }
    }
}

/// Makes a backup, and returns the position of its recovery point.
async fn back_up(
    writer: &mut BackupWriter,
    kind: BackupKind,
    output: Output,
) -> Result<RecoveryPosition, CommandError> {
    let progress = Progress::default();
    let record = with_progress("copied", &progress, writer.run(kind, now(), &progress)).await?;
    let size = ByteSize(record.size_bytes);
    let copied = ByteSize(record.copied_bytes);
    let id = record.id;
    let until = time(record.recovery_time);
    output.show(&BackupResource::of("", &record), |_| {
        println!("backup {id} has the commits up to {until}: {size}, of which {copied} were copied");
    });
    record.damaged_branches.iter().for_each(|name| output.note(lacks_parts(id, name)));
    for id in writer.expired() {
        output.note(format!("backup {id} has expired: `alluvium ctl backup undelete {id}` brings it back"));
    }
    Ok(record.position)
}

fn lacks_parts(id: u64, branch: &str) -> String {
    format!("backup {id} lacks parts of the damaged branch {}: run `alluvium ctl repair --scrub`", printable(branch))
}

async fn through_api(command: &BackupCommand, api: &Api) -> Result<(), CommandError> {
    let change = async |method, path: String| api.change(method, &path, &(), command.outcome()).await;
    match command {
        BackupCommand::Create { continuous: true } => return Err(command_error!("--continuous needs --backup-to")),
        BackupCommand::Create { .. } => {
            let started = api.call(Method::POST, "backups", &()).await?;
            let job = wait_for(api, &started, "copied").await?;
            api.output.show(&job, |job| println!("backup {} is complete", cell(&job.backup_id)));
            for made in list_through(api).await?.backups.iter().filter(|backup| Some(backup.id) == job.backup_id) {
                made.damaged_branches.iter().for_each(|name| api.output.note(lacks_parts(made.id, name)));
            }
        }
        BackupCommand::List => api.output.show(&list_through(api).await?, print),
        BackupCommand::Verify { temp_dir: Some(_), .. } => return Err(command_error!("--temp-dir needs --backup-to")),
        BackupCommand::Verify { id, .. } => {
            let id = id.map_or_else(|| "latest".to_owned(), |id| id.to_string());
            let started = api.call(Method::POST, &format!("backups/{id}:verify"), &()).await?;
            let job = wait_for(api, &started, "read").await?;
            api.output.show(&job, |job| println!("backup {} is intact", cell(&job.backup_id)));
        }
        BackupCommand::Retention { period: None, .. } => retention::show(&list_through(api).await?, api.output),
        BackupCommand::Retention { period: Some(period), consent } => {
            let request = async |is_confirmed| {
                let body =
                    BackupRetentionRequest { retention: format!("{}s", period.as_secs()), confirm: is_confirmed };
                api.call(Method::PUT, "backupRetention", &body).await
            };
            retention::change(request, *consent, api.output).await?;
        }
        BackupCommand::Delete { id, purge: true, .. } => change(Method::POST, format!("backups/{id}:purge")).await?,
        BackupCommand::Delete { id, .. } => change(Method::DELETE, format!("backups/{id}")).await?,
        BackupCommand::Undelete { id } => change(Method::POST, format!("backups/{id}:undelete")).await?,
        BackupCommand::Hold { id } => change(Method::POST, format!("backups/{id}:hold")).await?,
        BackupCommand::Release { id } => change(Method::POST, format!("backups/{id}:release")).await?,
    }
    Ok(())
}

async fn list_through(api: &Api) -> Result<BackupsResource, CommandError> {
    let found: BackupsResource = api.get("backups").await?;
    if found.store.is_none() {
        return Err(command_error!("no backup store is configured: set --backup-to"));
    }
    Ok(found)
}

/// Follows a job to its end, and returns it.
async fn wait_for(api: &Api, started: &BackupJob, verb: &str) -> Result<BackupJob, CommandError> {
    let is_ours = |job: &BackupJob| job.kind == started.kind && job.start_time == started.start_time;
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let found: BackupsResource = api.get("backups").await?;
        let job = found.jobs.into_iter().find(is_ours);
        let job = job
            .context("the background job no longer exists: the server has restarted, or another job has replaced it")?;

        match job.state.as_str() {
            // A verification goes on after the last byte.
            "RUNNING" if job.done_bytes == job.total_bytes => {}
            "RUNNING" => show_progress(verb, job.done_bytes, job.total_bytes),
            "SUCCEEDED" => return Ok(job),
            _ => return Err(CommandError::new(job.error.unwrap_or_default())),
        }
    }
}

fn print(found: &BackupsResource) {
    let row = |backup: &BackupResource, state: String| {
        let kind = backup.kind.to_lowercase().replace('_', " ");
        row![
            backup.id,
            kind,
            state,
            short_time(&backup.recovery_time),
            size(backup.size_bytes),
            size(backup.copied_bytes),
            backup.branches
        ]
    };
    let listed = found.backups.iter().map(|backup| {
        let marks = [
            backup.held.then_some("held"),
            backup.in_use.then_some("in use"),
            (!backup.damaged_branches.is_empty()).then_some("incomplete"),
        ];
        row(backup, marks.into_iter().flatten().collect::<Vec<_>>().join(", "))
    });
    let deleted = found.deleted_backups.iter().map(|deleted| row(&deleted.backup, deleted.reason.to_lowercase()));
    table(&["backup", "type", "state", "commits up to", "size", "copied", "branches"], listed.chain(deleted));
    println!("\n{}", retention::describe(found.retention_seconds));
    let Some(last) = &found.last_verification else { return println!("No backup has been verified.") };
    let id = last.backup_id;
    let time = short_time(&last.end_time);
    match &last.error {
        None => println!("Backup {id} passed the last verification, at {time}."),
        Some(reason) => println!("Backup {id} failed the last verification, at {time}: {}", printable(reason)),
    }
}
