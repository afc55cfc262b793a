//! `alluvium ctl restore-point`: creates, lists and deletes restore points.

use std::time::Duration;

use alluvium_control::admin::percent_encoded;
use axum::http::Method;
use clap::Subcommand;
use serde_json::Value;

use super::api::{Api, list, short_name, short_time, text};
use super::branch::{OfBranch, PointArguments, ttl};
use super::output::{Consent, cell, table};
use crate::options::size;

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
    /// Deletes a restore point.
    Delete {
        /// Name of the restore point.
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
}

/// Runs one of them.
pub async fn run(command: RestorePointCommand, api: &Api) -> Result<(), String> {
    let (result, message) = match command {
        RestorePointCommand::Create { name, of, point, expires_in } => {
            let mut body = point.fields()?;
            body["branch"] = of.branch.into();
            body["ttl"] = ttl(expires_in);
            let path = format!("restorePoints?restorePointId={}", percent_encoded(&name));
            let made = api.call(Method::POST, &path, body).await?;
            let message = format!("is at {} of branch {}", text(&made, "lsn"), text(&made, "branch"));
            (made, format!("{name} {message}"))
        }
        RestorePointCommand::List => return api.show("restorePoints", print).await,
        RestorePointCommand::Delete { name, consent } => {
            consent.confirm_at_terminal(&format!("Delete restore point {name}? Its history may then be removed."))?;
            let path = format!("restorePoints/{}", percent_encoded(&name));
            (api.call(Method::DELETE, &path, Value::Null).await?, format!("{name} is deleted"))
        }
    };
    eprintln!("restore point {message}");
    api.output.finish(&result);
    Ok(())
}

fn print(found: &Value) {
    let row = |point: &Value| {
        let [time, expires] = ["time", "expireTime"].map(|field| short_time(point, field));
        vec![short_name(point).to_owned(), cell(&point["branch"]), cell(&point["lsn"]), time, expires]
    };
    table(&["name", "branch", "at", "time", "expires"], list(found, "restorePoints").iter().map(row));
}
