//! `alluvium ctl restore-point`: creates, lists and deletes restore points.

use std::time::Duration;

use axum::http::Method;
use clap::{Args, Subcommand};
use control::admin::percent_encoded;
use serde_json::Value;

use crate::ctl::api::{ApiArguments, short_name, short_time, text};
use crate::ctl::branch::{PointArguments, ttl};
use crate::ctl::disaster_recovery::confirm_at_terminal;
use crate::options::size;

/// Settings of `alluvium ctl restore-point`.
#[derive(Args)]
pub struct RestorePointArguments {
    #[command(flatten)]
    api: ApiArguments,

    #[command(subcommand)]
    command: RestorePointCommand,
}

#[derive(Subcommand)]
enum RestorePointCommand {
    /// Names a state of a branch. The branch's history is kept from there on, until the restore point is deleted.
    Create {
        /// Its name.
        name: String,
        /// The branch, by name or number.
        #[arg(long, default_value = "main")]
        branch: String,
        #[command(flatten)]
        point: PointArguments,
        /// Delete the restore point after this time, such as 30d.
        #[arg(long, value_parser = size::parse_duration)]
        expires_in: Option<Duration>,
    },
    /// Shows all restore points.
    List,
    /// Deletes a restore point.
    Delete {
        /// Its name.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// Does one thing and ends.
pub async fn run(arguments: RestorePointArguments) -> Result<(), String> {
    let api = arguments.api.connect().await?;
    match arguments.command {
        RestorePointCommand::Create { name, branch, point, expires_in } => {
            let mut body = point.fields()?;
            body["branch"] = branch.into();
            body["ttl"] = ttl(expires_in);
            let path = format!("restorePoints?restorePointId={}", percent_encoded(&name));
            let made = api.call(Method::POST, &path, body).await?;
            eprintln!("restore point {name} is at {} of branch {}", text(&made, "lsn"), text(&made, "branch"));
        }
        RestorePointCommand::List => {
            let found = api.call(Method::GET, "restorePoints", Value::Null).await?;
            println!("{:<24} {:<20} {:<12} {:<21} expires", "name", "branch", "at", "time");
            for point in found["restorePoints"].as_array().into_iter().flatten() {
                let (name, branch, at) = (short_name(point), text(point, "branch"), text(point, "lsn"));
                let [time, expires] = ["time", "expireTime"].map(|field| short_time(point, field));
                println!("{}", format!("{name:<24} {branch:<20} {at:<12} {time:<21} {expires}").trim_end());
            }
        }
        RestorePointCommand::Delete { name, yes } => {
            confirm_at_terminal(
                &format!("Delete restore point {name}? The history that only it keeps may be removed."),
                yes,
            )?;
            api.call(Method::DELETE, &format!("restorePoints/{}", percent_encoded(&name)), Value::Null).await?;
            eprintln!("restore point {name} is deleted");
        }
    }
    Ok(())
}
