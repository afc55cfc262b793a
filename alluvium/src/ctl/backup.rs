//! `alluvium ctl backup`. With `--backup-to` it works on the stores themselves and needs no cluster; without, it calls the admin API.

use std::path::PathBuf;
use std::time::Duration;

use alluvium_backup::{
    BackupKind, BackupRecord, BackupStore, BackupWriter, Progress, verify_objects, wait_until_archived,
};
use alluvium_control::admin::BackupResource;
use axum::http::Method;
use bytesize::ByteSize;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::api::{Api, ApiArguments, count, list, short_time, text};
use super::backup_inspect::{Inspection, inspect};
use super::disaster_recovery::time;
use super::output::{Consent, Output, cell, message, show_progress, size, table, with_progress};
use crate::options::archive::StoreOptions;
use crate::options::backup::{BackupTarget, open_backups, renewal};
use crate::process::shell;

/// Between two looks at the source's recovery point, and at a job of the admin API.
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
    /// Lists the backups, newest first.
    List,
    /// Reads every object of a backup, starts a database from it, and checks all pages, tables and indexes.
    Verify {
        /// Backup number. Default: the newest backup.
        id: Option<u64>,
        /// With --backup-to: directory for the scratch database, which needs 64 MiB plus the log that is not in layers.
        /// Default: the system's temporary directory.
        #[arg(long)]
        temp_dir: Option<PathBuf>,
        /// Skip the comparison of objects with their checksums.
        #[arg(long, hide = true, requires = "id")]
        only_open: bool,
    },
    /// Deletes a backup, and the objects that no other backup needs.
    Delete {
        /// Backup number.
        id: u64,
        #[command(flatten)]
        consent: Consent,
    },
}

/// Does one thing and ends; a continuous backup runs until it is stopped.
pub async fn run(arguments: BackupCommandArguments, api: &ApiArguments, output: Output) -> Result<(), String> {
    if let BackupCommand::Delete { id, consent } = arguments.command {
        consent.confirm(&format!("Delete backup {id}?"))?;
    }
    let Some(url) = arguments.backups.url() else {
        return through_api(&arguments.command, &api.connect(output).await?).await;
    };
    let s3 = arguments.backups.s3.or(&arguments.stores.s3);
    let writable = async || Ok::<_, String>(BackupStore::new(s3.open_checked(url).await?, renewal().archive));
    match &arguments.command {
        BackupCommand::Create { continuous } => create(&arguments, api, writable().await?, *continuous, output).await?,
        BackupCommand::List => {
            let records = open_backups(&s3, url)?.list().await.map_err(message)?;
            let resources: Vec<_> = records.iter().rev().map(|record| BackupResource::of("", record)).collect();
            output.show(&json!({ "store": url, "backups": resources }), print);
        }
        BackupCommand::Verify { id, temp_dir, only_open } => {
            let (backups, progress) = (open_backups(&s3, url)?, Progress::default());
            let id = match id.filter(|_| *only_open) {
                Some(id) => id,
                None => {
                    let record = with_progress("read", &progress, verify_objects(&backups, *id, &progress)).await?;
                    let BackupRecord { id, objects, size_bytes, .. } = record;
                    output.note(format!(
                        "backup {id}: {objects} objects ({}) match their checksums",
                        ByteSize(size_bytes)
                    ));
                    id
                }
            };
            let temporary = temp_dir.clone().unwrap_or_else(std::env::temp_dir);
            let Inspection { branches, pages } = inspect(&backups, id, &temporary).await?;
            output.show(&json!({ "backupId": id, "branches": branches, "pages": pages }), |_| {
                println!(
                    "backup {id} is intact: checked {branches} branch(es), {pages} stored pages, all tables and indexes"
                );
            });
        }
        BackupCommand::Delete { id, .. } => {
            writable().await?.delete(*id).await.map_err(message)?;
            output.show(&json!({}), |_| println!("backup {id} is deleted"));
        }
    }
    Ok(())
}

async fn create(
    arguments: &BackupCommandArguments,
    api: &ApiArguments,
    backups: BackupStore,
    continuous: bool,
    output: Output,
) -> Result<(), String> {
    let source = arguments.stores.open()?.ok_or("--backup-to needs --store, the store that is backed up")?;
    let mut writer = BackupWriter::new(source, backups, arguments.backups.backup_retention);
    if let Some(cluster) = api.cluster()? {
        let log = cluster.log()?;
        if !continuous {
            wait_until_archived(&*log, &*log).await.map_err(message)?;
        }
        writer = writer.with_log(log);
    }
    if !continuous {
        return back_up(&mut writer, BackupKind::OnDemand, output).await.map(drop);
    }
    // A mistake in the options ends the command; later failures do not.
    let mut copied_us = back_up(&mut writer, BackupKind::Continuous, output).await?;
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let outcome = match writer.source_point().await {
            Ok(point) if point.time_us == copied_us && !writer.has_new_layers() => continue,
            Ok(_) => back_up(&mut writer, BackupKind::Continuous, output).await,
            Err(error) => Err(message(error)),
        };
        match outcome {
            Ok(recovery_us) => copied_us = recovery_us,
            Err(error) => tracing::error!(error, "continuous backup failed; retrying"),
        }
    }
}

/// Returns the backup's recovery time.
async fn back_up(writer: &mut BackupWriter, kind: BackupKind, output: Output) -> Result<u64, String> {
    let progress = Progress::default();
    let record = with_progress("copied", &progress, writer.run(kind, shell::clock_since_1970(), &progress)).await?;
    let (size, copied) = (ByteSize(record.size_bytes), ByteSize(record.copied_bytes));
    let (id, until) = (record.id, time(record.recovery_us));
    output.show(&json!(BackupResource::of("", &record)), |_| {
        println!("backup {id} has the commits up to {until}: {size}, of which {copied} were copied");
    });
    Ok(record.recovery_us)
}

async fn through_api(command: &BackupCommand, api: &Api) -> Result<(), String> {
    match command {
        BackupCommand::Create { continuous: true } => return Err("--continuous needs --backup-to".to_owned()),
        BackupCommand::Create { .. } => {
            let started = api.call(Method::POST, "backups", Value::Null).await?;
            let job = wait_for(api, &started, "copied").await?;
            api.output.show(&job, |job| println!("backup {} is complete", job["backupId"]));
        }
        BackupCommand::List => {
            let found = api.get("backups").await?;
            if found["store"].is_null() {
                return Err("no backup store is configured: set --backup-to".to_owned());
            }
            api.output.show(&found, print);
        }
        BackupCommand::Verify { temp_dir: Some(_), .. } => return Err("--temp-dir needs --backup-to".to_owned()),
        BackupCommand::Verify { id, .. } => {
            let id = id.map_or_else(|| "latest".to_owned(), |id| id.to_string());
            let started = api.call(Method::POST, &format!("backups/{id}:verify"), Value::Null).await?;
            let job = wait_for(api, &started, "read").await?;
            api.output.show(&job, |job| println!("backup {} is intact", job["backupId"]));
        }
        BackupCommand::Delete { id, .. } => {
            api.change(Method::DELETE, &format!("backups/{id}"), Value::Null, format!("backup {id} is deleted"))
                .await?;
        }
    }
    Ok(())
}

/// Follows a job to its end, and returns it.
async fn wait_for(api: &Api, started: &Value, verb: &str) -> Result<Value, String> {
    let is_ours = |job: &&Value| job["kind"] == started["kind"] && job["startTime"] == started["startTime"];
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let found = api.get("backups").await?;
        let job = list(&found, "jobs").iter().find(is_ours);
        let job =
            job.ok_or("the background job no longer exists: the server has restarted, or another job has replaced it")?;
        let number = |field: &str| count(job, field);
        match text(job, "state") {
            // A verification goes on after the last byte.
            "RUNNING" if number("doneBytes") == number("totalBytes") => {}
            "RUNNING" => show_progress(verb, (number("doneBytes"), number("totalBytes"))),
            "SUCCEEDED" => return Ok(job.clone()),
            _ => return Err(text(job, "error").to_owned()),
        }
    }
}

fn print(found: &Value) {
    let row = |backup: &Value| {
        let (kind, time) = (text(backup, "type").to_lowercase().replace('_', " "), short_time(backup, "recoveryTime"));
        let [size, copied] = ["sizeBytes", "copiedBytes"].map(|field| size(&backup[field]));
        vec![cell(&backup["id"]), kind, time, size, copied, cell(&backup["branches"])]
    };
    table(&["backup", "type", "commits up to", "size", "copied", "branches"], list(found, "backups").iter().map(row));
}
