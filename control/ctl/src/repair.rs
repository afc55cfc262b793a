//! `alluvium ctl repair`: has page servers repair damaged objects, and says what is lost.

use alluvium_backup::refuse_other_history;
use alluvium_control::admin::{Branches, percent_encoded};
use alluvium_control::console::Repair;
use alluvium_objects::ObjectStore;
use alluvium_pageserver::damage::STAGED_PREFIX;
use alluvium_process::{CommandError, command_error};
use alluvium_storage::object::ObjectError;
use clap::Args;
use serde::Serialize;
use serde_json::json;

use crate::api::{Api, short_name};
use crate::options::archive::StoreOptions;
use crate::options::backup::{BackupS3Arguments, open_backups};
use crate::output::printable;

/// Settings of `alluvium ctl repair`.
#[derive(Args)]
pub struct RepairArguments {
    /// Repair only this branch. Default: all branches, since they share objects.
    #[arg(long)]
    branch: Option<String>,

    /// Read all objects first, to find undetected damage.
    #[arg(long)]
    scrub: bool,

    /// Backup store to repair from, if the page servers are not configured with it. Copies of the damaged objects are staged in
    /// --store.
    #[arg(long, value_name = "URL", requires = "store")]
    from: Option<String>,

    #[command(flatten)]
    stores: StoreOptions,

    #[command(flatten)]
    backup_s3: BackupS3Arguments,
}

/// The result for one branch. It has both an outcome and an error if damage is left.
#[derive(Serialize)]
struct BranchReport {
    branch: String,
    #[serde(flatten)]
    outcome: Option<Repair>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Runs `alluvium ctl repair`. Fails if damage remains.
pub async fn run(arguments: RepairArguments, api: &Api) -> Result<(), CommandError> {
    let branches = match &arguments.branch {
        Some(branch) => vec![branch.clone()],
        None => {
            let listed: Branches = api.get("branches").await?;
            let kept = listed.branches.iter().filter(|branch| branch.state != "DELETING");
            kept.map(|branch| short_name(&branch.name).to_owned()).collect()
        }
    };
    let mut failures = Vec::new();
    let mut results = Vec::new();
    for branch in &branches {
        let mut result = BranchReport { branch: branch.clone(), outcome: None, error: None };
        if let Err(error) = repair(&arguments, api, branch, &mut result).await {
            failures.push(format!("branch {branch}: {error}"));
            result.error = Some(error.to_string());
        }
        results.push(result);
    }
    api.output.finish(&json!({ "branches": results }));
    if failures.is_empty() { Ok(()) } else { Err(CommandError::new(failures.join("\n"))) }
}

async fn repair(
    arguments: &RepairArguments,
    api: &Api,
    branch: &str,
    result: &mut BranchReport,
) -> Result<(), CommandError> {
    let path = format!("branches/{}/damage:repair", percent_encoded(branch));
    let mut outcome: Repair = api.scan(&format!("{path}?scrub={}", u8::from(arguments.scrub)), &()).await?;
    let mut repaired = std::mem::take(&mut outcome.repaired);
    if let Some(url) = &arguments.from {
        let backups = open_backups(&arguments.backup_s3.or(&arguments.stores.s3), url)?;
        let stores = arguments.stores.open_checked().await?;
        refuse_other_history(&stores.archive, &backups).await?;
        let store = stores.objects;
        let mut staged = Vec::new();
        let again = async {
            for key in outcome.damaged.iter().map(|damage| &damage.object).filter(|key| !key.is_empty()) {
                if stage(backups.objects(), &store, key).await? {
                    staged.push(key.to_owned());
                }
            }
            api.scan(&path, &()).await
        };
        let again = again.await;
        for key in &staged {
            store.delete(&format!("{STAGED_PREFIX}{key}")).await?;
        }
        outcome = again?;
        staged.retain(|key| outcome.damaged.iter().all(|damage| damage.object != *key));
        repaired.append(&mut staged);
    }
    repaired.iter().for_each(|key| api.output.note(format!("object {key} is repaired")));
    let damaged = &result.outcome.insert(Repair { repaired, damaged: outcome.damaged }).damaged;
    if damaged.is_empty() {
        api.output.note(format!("Branch {branch} has no known damage."));
        return Ok(());
    }
    damaged.iter().for_each(|damage| api.output.note(printable(&damage.message)));
    let mut lost: Vec<_> = damaged.iter().flat_map(|damage| &damage.unreadable).collect();
    lost.sort_unstable();
    lost.dedup();
    for name in lost {
        let remedy = match name.split(' ').next() {
            Some("index") => "rebuild it with REINDEX",
            Some("table") => {
                "copy its other rows by ranges of the key, or take it from a backup or an earlier time; then drop it"
            }
            _ => "restore the branch to an earlier time, or restore a backup",
        };
        api.output.note(format!("Lost: parts of {}: {remedy}.", printable(name)));
    }
    let hint = if arguments.from.is_some() { "" } else { "; use --from to name a backup store" };
    Err(command_error!("no intact copy of {} object(s) was found{hint}", damaged.len()))
}

/// Puts a backup's object where page servers look for copies. False: the backups do not have it.
async fn stage(backups: &ObjectStore, store: &ObjectStore, key: &str) -> Result<bool, ObjectError> {
    match backups.get(key).await {
        Err(ObjectError::NotFound { .. }) => Ok(false),
        bytes => store.put(&format!("{STAGED_PREFIX}{key}"), bytes?).await.map(|()| true),
    }
}
