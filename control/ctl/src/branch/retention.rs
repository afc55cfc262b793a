//! `alluvium ctl retention`: shows and changes how long history and deleted branches are kept.

use std::time::Duration;

use alluvium_control::admin::{Branch, Retention, RetentionChange, RetentionEffect, RetentionPolicy};
use alluvium_process::{CommandError, size};
use axum::http::Method;
use clap::Args;

use crate::api::{Api, short_time};
use crate::output;
use crate::output::{Consent, printable};

/// The limits of history. It is removed only when it exceeds both.
#[derive(Args)]
pub struct Limits {
    /// Time to keep history for, such as 7d, 12h or 30min.
    #[arg(long, value_parser = size::parse_duration)]
    time: Option<Duration>,
    /// Amount of log to keep history for regardless of its age, such as 10GiB.
    #[arg(long, value_parser = size::parse)]
    bytes: Option<u64>,
}

impl Limits {
    fn is_empty(&self) -> bool {
        self.time.is_none() && self.bytes.is_none()
    }
}

/// Settings of `alluvium ctl retention`.
#[derive(Args)]
pub struct RetentionArguments {
    /// Show or change the retention of this branch instead of the database's.
    #[arg(long)]
    branch: Option<String>,
    #[command(flatten)]
    limits: Limits,
    /// Give the branch the retention of the database again.
    #[arg(long, requires = "branch", conflicts_with_all = ["time", "bytes"])]
    inherit: bool,
    /// Time for which a deleted or expired branch or restore point can be undeleted, such as 7d.
    #[arg(long, value_parser = size::parse_duration, conflicts_with = "branch")]
    keep_deleted: Option<Duration>,
    #[command(flatten)]
    consent: Consent,
}

impl RetentionArguments {
    /// The change that `alluvium ctl branch retention` stands for.
    pub fn of_branch(branch: String, limits: Limits, consent: Consent) -> RetentionArguments {
        RetentionArguments { branch: Some(branch), inherit: limits.is_empty(), limits, keep_deleted: None, consent }
    }
}

/// Runs the command.
pub async fn run(arguments: RetentionArguments, api: &Api) -> Result<(), CommandError> {
    let RetentionArguments { branch, limits, inherit, keep_deleted, consent } = arguments;
    if limits.is_empty() && !inherit && keep_deleted.is_none() {
        return show(branch.as_deref(), api).await;
    }
    let seconds = |time: Option<Duration>| time.map(|time| format!("{}s", time.as_secs()));
    let change = RetentionChange {
        branch,
        inherit,
        bytes: limits.bytes,
        time: seconds(limits.time),
        keep_deleted: seconds(keep_deleted),
    };
    let losses = losses(&api.call(Method::PATCH, "retention?validateOnly=true", &change).await?);
    if !losses.is_empty() {
        eprintln!("This change removes permanently:");
        losses.iter().for_each(|loss| eprintln!("  {}", printable(loss)));
        consent.confirm("Change the retention?")?;
    }
    let effect: RetentionEffect = api.call(Method::PATCH, "retention", &change).await?;
    api.output.show(&effect, |effect| print(&effect.policy));
    Ok(())
}

async fn show(branch: Option<&str>, api: &Api) -> Result<(), CommandError> {
    let mut policy: RetentionPolicy = api.get("retention").await?;
    if let Some(branch) = branch
        && let Some(Retention { bytes: Some(bytes), time: Some(time) }) =
            api.get::<Branch>(&super::path(branch)).await?.retention
    {
        policy.bytes = bytes;
        policy.time = time;
    }
    api.output.show(&policy, print);
    Ok(())
}

/// One line for each thing that a change removes.
fn losses(effect: &RetentionEffect) -> Vec<String> {
    let history = effect.lost_history.iter().map(|loss| {
        let branch = &loss.branch;
        let kept_from = short_time(&loss.kept_from_time);
        match short_time(&loss.earliest_time).as_str() {
            "" => format!("any history of branch {branch} before {kept_from}"),
            earliest => format!("the history of branch {branch} from {earliest} to {kept_from}"),
        }
    });
    let purged = effect.purged.iter();
    history.chain(purged.map(|one| format!("the deleted {} {}", one.kind, one.former_name))).collect()
}

/// A field such as `604800s`, in the largest unit that gives a whole number.
fn duration(given: &str) -> String {
    let Ok(seconds) = given.trim_end_matches('s').parse::<u64>() else { return given.to_owned() };
    let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
    let whole = units.into_iter().find(|(length, _)| seconds > 0 && seconds.is_multiple_of(*length));
    let (length, unit) = whole.unwrap_or((1, "second"));
    format!("{} {unit}{}", seconds / length, if seconds == length { "" } else { "s" })
}

fn print(policy: &RetentionPolicy) {
    let time = duration(&policy.time);
    match policy.bytes {
        0 => println!("History is kept for {time}."),
        bytes => println!("History is kept for {time}, and for at least {} of log.", output::size(bytes)),
    }
    println!("Deleted branches and restore points are kept for {}.", duration(&policy.keep_deleted));
}
