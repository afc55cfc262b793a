//! `alluvium ctl repair`: has page servers repair damaged objects, and says what is lost.

use axum::http::Method;
use clap::Args;
use control::admin::percent_encoded;
use pageserver::damage::STAGED_PREFIX;
use serde_json::Value;
use storage::object::{ObjectError, ObjectStore};

use crate::archive::StoreOptions;
use crate::backup_options::BackupS3Arguments;
use crate::ctl_api::{Api, ApiArguments, short_name, text};
use crate::ctl_console::printable;

/// Settings of `alluvium ctl repair`.
#[derive(Args)]
pub struct RepairArguments {
    #[command(flatten)]
    api: ApiArguments,

    /// Only this branch. Branches share objects, so by default all are repaired.
    #[arg(long)]
    branch: Option<String>,

    /// Read all objects first, to find damage that is not known yet. The admin API is given two minutes: use --log for a large database.
    #[arg(long)]
    scrub: bool,

    /// A store of backups that the page servers do not know. The damaged objects are copied from there to --store for them.
    #[arg(long, value_name = "URL", requires = "store")]
    from: Option<String>,

    #[command(flatten)]
    stores: StoreOptions,

    #[command(flatten)]
    backup_s3: BackupS3Arguments,
}

fn list<'a>(outcome: &'a Value, field: &str) -> &'a [Value] {
    outcome[field].as_array().map_or(&[], Vec::as_slice)
}

/// Repairs. Fails if damage is left.
pub async fn run(arguments: RepairArguments) -> Result<(), String> {
    let api = arguments.api.connect().await?;
    let branches = match &arguments.branch {
        Some(branch) => vec![branch.clone()],
        None => {
            let listed = api.call(Method::GET, "branches", Value::Null).await?;
            let kept = list(&listed, "branches").iter().filter(|branch| branch["state"] != "DELETING");
            kept.map(|branch| short_name(branch).to_owned()).collect()
        }
    };
    let mut failures = Vec::new();
    for branch in &branches {
        failures.extend(repair(&arguments, &api, branch).await.err().map(|error| format!("branch {branch}: {error}")));
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

async fn repair(arguments: &RepairArguments, api: &Api, branch: &str) -> Result<(), String> {
    let path = format!("branches/{}/damage:repair", percent_encoded(branch));
    let mut outcome =
        api.call(Method::POST, &format!("{path}?scrub={}", u8::from(arguments.scrub)), Value::Null).await?;
    let mut repaired: Vec<String> =
        list(&outcome, "repaired").iter().filter_map(Value::as_str).map(str::to_owned).collect();
    if let Some(url) = &arguments.from {
        let backups = arguments.backup_s3.or(&arguments.stores.s3).open(url)?;
        let store = arguments.stores.open_checked().await?.objects;
        let mut staged = Vec::new();
        let again = async {
            for key in
                list(&outcome, "damaged").iter().map(|damage| text(damage, "object")).filter(|key| !key.is_empty())
            {
                if stage(&backups, &store, key).await.map_err(|error| error.to_string())? {
                    staged.push(key.to_owned());
                }
            }
            api.call(Method::POST, &path, Value::Null).await
        };
        let again = again.await;
        for key in &staged {
            store.delete(&format!("{STAGED_PREFIX}{key}")).await.map_err(|error| error.to_string())?;
        }
        outcome = again?;
        staged.retain(|key| list(&outcome, "damaged").iter().all(|damage| text(damage, "object") != key));
        repaired.append(&mut staged);
    }
    repaired.iter().for_each(|key| println!("object {key} is repaired"));
    let damaged = list(&outcome, "damaged");
    if damaged.is_empty() {
        println!("Branch {branch} has no known damage.");
        return Ok(());
    }
    damaged.iter().for_each(|damage| println!("{}", printable(text(damage, "message"))));
    let mut lost: Vec<_> =
        damaged.iter().flat_map(|damage| list(damage, "unreadable")).filter_map(Value::as_str).collect();
    lost.sort_unstable();
    lost.dedup();
    for name in lost {
        let remedy = match name.split(' ').next() {
            Some("index") => "REINDEX builds it again",
            Some("table") => {
                "copy its other rows by ranges of the key, or take it from a backup or an earlier time; then drop it"
            }
            _ => "restore the branch to an earlier time, or restore a backup",
        };
        println!("Lost: parts of {}: {remedy}.", printable(name));
    }
    let hint = if arguments.from.is_some() { "" } else { "; --from names a store of backups" };
    Err(format!("no sound copy of {} object(s) was found{hint}", damaged.len()))
}

/// Puts a backup's object where page servers look for copies. False: the backups do not have it.
async fn stage(backups: &ObjectStore, store: &ObjectStore, key: &str) -> Result<bool, ObjectError> {
    match backups.get(key).await {
        Err(ObjectError::NotFound { .. }) => Ok(false),
        bytes => store.put(&format!("{STAGED_PREFIX}{key}"), bytes?).await.map(|()| true),
    }
}
