//! `alluvium ctl backup`. With `--backup-to` it works on the stores themselves and needs no cluster; without, it calls the admin API.

use std::path::PathBuf;
use std::time::Duration;

use axum::http::Method;
use backup::{BackupKind, BackupRecord, BackupStore, BackupWriter, Progress, verify_objects, wait_until_archived};
use clap::{Args, Subcommand};
use control::admin::BackupResource;
use serde_json::Value;

use crate::ctl::api::{Api, ApiArguments, short_time, text};
use crate::ctl::backup_inspect;
use crate::ctl::disaster_recovery::{confirm, mebibytes, show_progress, time, with_progress};
use crate::options::archive::StoreOptions;
use crate::options::backup::{BackupTarget, open_backups, renewal};
use crate::process::shell;

/// Between two looks at the source's recovery point, and at a job of the admin API.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Settings of `alluvium ctl backup`.
#[derive(Args)]
pub struct BackupCommandArguments {
    #[command(flatten)]
    api: ApiArguments,

    #[command(flatten)]
    backups: BackupTarget,

    #[command(flatten)]
    stores: StoreOptions,

    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Subcommand)]
enum BackupCommand {
    /// Backs up the running database. Only what the store of backups lacks is copied. With --log or the admin API the backup has all
    /// commits from before the command; else those that were archived by then.
    Create {
        /// Go on with every later recovery point, until the command is stopped.
        #[arg(long)]
        continuous: bool,
    },
    /// Lists the backups, newest first.
    List,
    /// Reads every object of a backup, starts a database from it, and checks all pages, tables and indexes.
    Verify {
        /// Number of the backup. Without this, the newest.
        id: Option<u64>,
        /// Directory for the scratch database: 64 MiB, and the log that is not in layers. Without this, the system's.
        #[arg(long)]
        temp_dir: Option<PathBuf>,
        /// The objects have just been compared with their checksums.
        #[arg(long, hide = true, requires = "id")]
        only_open: bool,
    },
    /// Deletes a backup, and the objects that no other one needs.
    Delete {
        /// Number of the backup.
        id: u64,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
}

fn told(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Does one thing and ends; a continuous backup runs until it is stopped.
pub async fn run(arguments: BackupCommandArguments) -> Result<(), String> {
    if let BackupCommand::Delete { id, yes } = arguments.command {
        confirm(&format!("Delete backup {id}?"), yes)?;
    }
    let Some(url) = arguments.backups.url() else { return through_api(&arguments).await };
    let s3 = arguments.backups.s3.or(&arguments.stores.s3);
    let writable = async || Ok::<_, String>(BackupStore::new(s3.open_checked(url).await?, renewal().archive));
    match &arguments.command {
        BackupCommand::Create { continuous } => create(&arguments, writable().await?, *continuous).await?,
        BackupCommand::List => {
            let records = open_backups(&s3, url)?.list().await.map_err(told)?;
            let resources: Vec<_> = records.iter().rev().map(|record| BackupResource::of("", record)).collect();
            list(&serde_json::to_value(resources).map_err(told)?);
        }
        BackupCommand::Verify { id, temp_dir, only_open } => {
            let (backups, progress) = (open_backups(&s3, url)?, Progress::default());
            let id = match id.filter(|_| *only_open) {
                Some(id) => id,
                None => {
                    let record = with_progress("read", &progress, verify_objects(&backups, *id, &progress)).await?;
                    let BackupRecord { id, objects, size_bytes, .. } = record;
                    println!("backup {id}: {objects} objects ({}) match their checksums", mebibytes(size_bytes));
                    id
                }
            };
            let temporary = temp_dir.clone().unwrap_or_else(std::env::temp_dir);
            let backup_inspect::Inspection { branches, pages } =
                backup_inspect::inspect(&backups, id, &temporary).await?;
            println!(
                "backup {id} is sound: opened {branches} branch(es), checked {pages} stored pages, all tables and indexes"
            );
        }
        BackupCommand::Delete { id, .. } => {
            writable().await?.delete(*id).await.map_err(told)?;
            println!("backup {id} is deleted");
        }
    }
    Ok(())
}

async fn create(arguments: &BackupCommandArguments, backups: BackupStore, continuous: bool) -> Result<(), String> {
    let source = arguments.stores.open()?.ok_or("--backup-to needs --store, the store that is backed up")?;
    let mut writer = BackupWriter::new(source, backups, arguments.backups.backup_retention);
    if arguments.api.has_log() {
        let log = arguments.api.cluster()?.log()?;
        if !continuous {
            wait_until_archived(&*log, &*log).await.map_err(told)?;
        }
        writer = writer.with_log(log);
    }
    if !continuous {
        return back_up(&mut writer, BackupKind::OnDemand).await.map(drop);
    }
    // A mistake in the options ends the command; later failures do not.
    let mut copied_us = back_up(&mut writer, BackupKind::Continuous).await?;
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let outcome = match writer.source_point().await {
            Ok(point) if point.time_us == copied_us => continue,
            Ok(_) => back_up(&mut writer, BackupKind::Continuous).await,
            Err(error) => Err(told(error)),
        };
        match outcome {
            Ok(recovery_us) => copied_us = recovery_us,
            Err(error) => tracing::error!(error, "the continuous backup has failed; trying again"),
        }
    }
}

/// Returns the backup's recovery time.
async fn back_up(writer: &mut BackupWriter, kind: BackupKind) -> Result<u64, String> {
    let progress = Progress::default();
    let record = with_progress("copied", &progress, writer.run(kind, shell::clock_since_1970(), &progress)).await?;
    let (size, copied) = (mebibytes(record.size_bytes), mebibytes(record.copied_bytes));
    println!(
        "backup {} has the commits up to {}: {size}, of which {copied} were copied",
        record.id,
        time(record.recovery_us)
    );
    Ok(record.recovery_us)
}

async fn through_api(arguments: &BackupCommandArguments) -> Result<(), String> {
    let api = arguments.api.connect().await?;
    match &arguments.command {
        BackupCommand::Create { continuous: true } => return Err("--continuous needs --backup-to".to_owned()),
        BackupCommand::Create { .. } => {
            let started = api.call(Method::POST, "backups", Value::Null).await?;
            println!("backup {} is complete", wait_for(&api, &started, "copied").await?);
        }
        BackupCommand::List => {
            let found = api.call(Method::GET, "backups", Value::Null).await?;
            if found["store"].is_null() {
                return Err("there is no store for backups: name it with --backup-to".to_owned());
            }
            list(&found["backups"]);
        }
        BackupCommand::Verify { temp_dir: Some(_), .. } => return Err("--temp-dir needs --backup-to".to_owned()),
        BackupCommand::Verify { id, .. } => {
            let id = id.map_or_else(|| "latest".to_owned(), |id| id.to_string());
            let started = api.call(Method::POST, &format!("backups/{id}:verify"), Value::Null).await?;
            println!("backup {} is sound", wait_for(&api, &started, "read").await?);
        }
        BackupCommand::Delete { id, .. } => {
            api.call(Method::DELETE, &format!("backups/{id}"), Value::Null).await?;
            println!("backup {id} is deleted");
        }
    }
    Ok(())
}

/// Follows a job to its end, and returns the number of its backup.
async fn wait_for(api: &Api, started: &Value, verb: &str) -> Result<u64, String> {
    let is_ours = |job: &&Value| job["kind"] == started["kind"] && job["startTime"] == started["startTime"];
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let found = api.call(Method::GET, "backups", Value::Null).await?;
        let job = found["jobs"].as_array().into_iter().flatten().find(is_ours);
        let job = job.ok_or("the job is no longer known: its process has restarted, or another job has followed")?;
        let number = |field: &str| job[field].as_u64().unwrap_or(0);
        match text(job, "state") {
            // A verification goes on after the last byte.
            "RUNNING" if number("doneBytes") == number("totalBytes") => {}
            "RUNNING" => show_progress(verb, (number("doneBytes"), number("totalBytes"))),
            "SUCCEEDED" => return Ok(number("backupId")),
            _ => return Err(text(job, "error").to_owned()),
        }
    }
}

fn list(backups: &Value) {
    println!("{:>8}  {:<10}  {:<20}  {:>12}  {:>12}  branches", "backup", "type", "commits up to", "size", "copied");
    for backup in backups.as_array().into_iter().flatten() {
        let number = |field: &str| backup[field].as_u64().unwrap_or(0);
        let branches: Vec<&str> =
            backup["branches"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        println!(
            "{:>8}  {:<10}  {:<20}  {:>12}  {:>12}  {}",
            number("id"),
            text(backup, "type").to_lowercase().replace('_', " "),
            short_time(backup, "recoveryTime"),
            mebibytes(number("sizeBytes")),
            mebibytes(number("copiedBytes")),
            branches.join(", ")
        );
    }
}
