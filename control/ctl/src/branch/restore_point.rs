//! `alluvium ctl restore-point`: creates, lists and deletes restore points.

use std::time::Duration;

use alluvium_control::admin::{RestorePoint, RestorePoints, percent_encoded};
use alluvium_process::{CommandError, size};
use axum::http::Method;
use clap::Subcommand;

use super::deleted::{DeleteArguments, DeletedCommand, RESTORE_POINTS};
use super::{OfBranch, PointArguments, ttl};
use crate::api::{Api, short_name, short_time};
use crate::output::{cell, row, table};

/// The commands of `alluvium ctl restore-point`.
#[derive(Subcommand)]
pub enum RestorePointCommand {
    /// Names a state of a branch. The branch's history is kept from there on, until the restore point is deleted.
    Create {
        /// Name of the restore point.
        name: String,
        #[command(flatten)]
        of: OfBranch,
        #[command(flatten)]
        point: PointArguments,
        /// Delete the restore point after this time, such as 30d.
        #[arg(long, value_parser = size::parse_duration)]
        expires_in: Option<Duration>,
    },
    /// Lists the restore points.
    List,
    /// Deletes a restore point. It can be undeleted for some days, and keeps its history until then.
    Delete(DeleteArguments),
    #[command(flatten)]
    Deleted(DeletedCommand),
}

/// Runs one of them.
pub async fn run(command: RestorePointCommand, api: &Api) -> Result<(), CommandError> {
    match command {
        RestorePointCommand::Create { name, of, point, expires_in } => {
            let body = RestorePoint {
                branch: Some(of.branch),
                lsn: point.lsn(),
                time: point.time()?,
                ttl: ttl(expires_in),
                ..RestorePoint::default()
            };
            let path = format!("restorePoints?restorePointId={}", percent_encoded(&name));
            let made: RestorePoint = api.call(Method::POST, &path, &body).await?;
            eprintln!("restore point {name} is at {} of branch {}", cell(&made.lsn), cell(&made.branch));
            api.output.finish(&made);
            Ok(())
        }
        RestorePointCommand::List => api.show("restorePoints", print).await,
        RestorePointCommand::Delete(arguments) => RESTORE_POINTS.delete(arguments, api).await,
        RestorePointCommand::Deleted(command) => RESTORE_POINTS.run(command, api).await,
    }
}

fn print(found: &RestorePoints) {
    let row = |point: &RestorePoint| {
        row![short_name(&point.name), point.branch, point.lsn, short_time(&point.time), short_time(&point.expire_time)]
    };
    table(&["name", "branch", "at", "time", "expires"], found.restore_points.iter().map(row));
}
