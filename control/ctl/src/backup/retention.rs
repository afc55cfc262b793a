//! `alluvium ctl backup retention`: shows the retention of backups, or changes it after it has said which backups will expire.

use std::time::Duration;

use alluvium_backup::{FIRST_RETENTION, RECOVERABLE_FOR, describe_period};
use alluvium_control::admin::{BackupRetentionChange, BackupsResource};
use alluvium_process::{CommandError, command_error, size};
use serde_json::json;

use crate::api::short_time;
use crate::output::{Consent, Output};

/// Parses the retention period of the command. The API takes whole seconds.
pub fn parse(text: &str) -> Result<Duration, CommandError> {
    let period = size::parse_duration(text)?;
    if period.subsec_nanos() > 0 || u32::try_from(period.as_secs()).is_err() {
        return Err(command_error!("expected whole seconds, and at most 136 years"));
    }
    Ok(period)
}

fn period_text(seconds: u64) -> String {
    describe_period(Duration::from_secs(seconds))
}

/// The retention of backups as a sentence.
pub fn describe(seconds: Option<u64>) -> String {
    match seconds.map(period_text) {
        Some(period) => format!("Backups are kept for {period}."),
        None => {
            format!("The database has no retention yet. Its first backup sets {}.", describe_period(FIRST_RETENTION))
        }
    }
}

/// Prints the retention in a list of backups.
pub fn show(backups: &BackupsResource, output: Output) {
    let seconds = backups.retention_seconds;
    output.show(&json!({ "retentionSeconds": seconds }), |_| println!("{}", describe(seconds)));
}

/// Asks for the effect of a change, prints it, and makes the change after a confirmation. `request` takes whether it is confirmed.
pub async fn change(
    request: impl AsyncFn(bool) -> Result<BackupRetentionChange, CommandError>,
    consent: Consent,
    output: Output,
) -> Result<(), CommandError> {
    let effect = request(false).await?;
    if let Some(before) = effect.previous_retention_seconds.map(period_text) {
        output.note(format!("Backups are kept for {before} so far."));
    }
    let expiring = &effect.expiring_backups;
    if expiring.is_empty() {
        output.note("No backup is older than the new retention.");
    } else {
        output.note(format!(
            "These backups expire with the next backup, and are deleted permanently {} later:",
            describe_period(RECOVERABLE_FOR)
        ));
    }
    for backup in expiring {
        output.note(format!("  backup {} with the commits up to {}", backup.id, short_time(&backup.recovery_time)));
    }
    consent.confirm("Change the retention?")?;
    output.show(&request(true).await?, |done| println!("{}", describe(Some(done.retention_seconds))));
    Ok(())
}
