//! `alluvium ctl branch`: creates, lists, restores and deletes branches.

use std::time::Duration;

use axum::http::Method;
use clap::{Args, Subcommand};
use control::admin::percent_encoded;
use jiff::Timestamp;
use serde_json::{Value, json};
use storage::Lsn;

use crate::ctl::api::{ApiArguments, short_name, short_time, text};
use crate::ctl::disaster_recovery::{confirm, confirm_at_terminal};
use crate::options::size;

/// Settings of `alluvium ctl branch`.
#[derive(Args)]
pub struct BranchArguments {
    #[command(flatten)]
    api: ApiArguments,

    #[command(subcommand)]
    command: BranchCommand,
}

/// A point in a branch's history. Without any option: now.
#[derive(Args)]
#[group(multiple = false)]
pub struct PointArguments {
    /// The state at this LSN, such as 0/16B3748.
    #[arg(long)]
    at: Option<Lsn>,
    /// The state at this time, such as 2026-11-20T14:00:00Z or the result of now().
    #[arg(long)]
    time: Option<Timestamp>,
    /// The state so long ago, such as 5min.
    #[arg(long, value_parser = size::parse_duration)]
    ago: Option<Duration>,
}

impl PointArguments {
    /// The fields `lsn` and `time` of a request.
    pub fn fields(&self) -> Result<Value, String> {
        let earlier = self.ago.map(|ago| Timestamp::now().checked_sub(ago)).transpose().map_err(told)?;
        let time = self.time.or(earlier).map(|time| time.to_string());
        Ok(json!({ "lsn": self.at.map(|lsn| lsn.to_string()), "time": time }))
    }
}

/// The field `ttl` of a request.
pub fn ttl(time: Option<Duration>) -> Value {
    time.map(|time| format!("{}s", time.as_secs().max(1))).into()
}

#[derive(Subcommand)]
enum BranchCommand {
    /// Makes a branch of any size in a moment, and prints its connection string. Nothing is copied.
    Create {
        /// Its name.
        name: String,
        /// The branch it comes from, by name or number; main by default.
        #[arg(long)]
        parent: Option<String>,
        #[command(flatten)]
        point: PointArguments,
        /// The state of this restore point.
        #[arg(long, conflicts_with_all = ["parent", "at", "time", "ago"])]
        restore_point: Option<String>,
        /// Delete the branch after this time, such as 12h.
        #[arg(long, value_parser = size::parse_duration)]
        expires_in: Option<Duration>,
    },
    /// Shows all branches, and how far back each can be restored.
    List,
    /// Prints the connection string of a branch.
    ConnectionString {
        /// Its name or number.
        name: String,
    },
    /// Restores a branch in place: it keeps its address, its sessions end, and its former state is kept as another branch.
    Restore {
        /// Its name.
        name: String,
        /// Take the state from this branch instead of its own history.
        #[arg(long)]
        from: Option<String>,
        #[command(flatten)]
        point: PointArguments,
        /// The state of this restore point.
        #[arg(long, conflicts_with_all = ["from", "at", "time", "ago"])]
        restore_point: Option<String>,
        /// The name for the former state; NAME-before-NUMBER by default.
        #[arg(long)]
        save_as: Option<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Sets the time after which a branch is deleted. Without a time it never is.
    ExpireIn {
        /// Its name or number.
        name: String,
        /// Such as 12h.
        #[arg(value_parser = size::parse_duration)]
        time: Option<Duration>,
    },
    /// Says how much of a branch's history is kept: as long as either of the two asks for.
    Retention {
        /// Its name or number.
        name: String,
        /// Distance in the log, such as 10GiB. Without both: what the page servers were told when they were started.
        #[arg(long, value_parser = size::parse, requires = "time")]
        bytes: Option<u64>,
        /// Time, such as 7d, 12h or 30min.
        #[arg(long, value_parser = size::parse_duration, requires = "bytes")]
        time: Option<Duration>,
    },
    /// Keeps history from an LSN on readable for a time, whatever the retention says. Again under the same name: changes that.
    Lease {
        /// Name of the lease, which its holder has for itself.
        name: String,
        /// Oldest LSN that is to stay readable, such as 0/16B3748.
        lsn: Lsn,
        /// The branch, by name or number.
        #[arg(long, default_value = "main")]
        branch: String,
        /// How long, such as 1h; a day at most.
        #[arg(long = "for", default_value = "1h", value_parser = size::parse_duration)]
        time: Duration,
    },
    /// Shows the leases of a branch, with those of restore points and long queries.
    Leases {
        /// The branch, by name or number.
        #[arg(long, default_value = "main")]
        branch: String,
    },
    /// Gives a lease up.
    Release {
        /// Name of the lease.
        name: String,
        /// The branch, by name or number.
        #[arg(long, default_value = "main")]
        branch: String,
    },
    /// Deletes a branch. It cannot be brought back. Its descendants keep the history that they have inherited.
    Delete {
        /// Its name or number.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

fn told(error: impl std::fmt::Display) -> String {
    error.to_string()
}

fn path(name: &str) -> String {
    format!("branches/{}", percent_encoded(name))
}

/// The state that a branch begins with: its LSN, and the time of that commit.
fn reached(branch: &Value) -> String {
    match branch["commitTime"].as_str() {
        Some(time) => format!("{} (committed at {time})", text(branch, "lsn")),
        None => text(branch, "lsn").to_string(),
    }
}

fn lease_path(branch: &str, name: &str) -> String {
    format!("{}/leases/{}", path(branch), percent_encoded(name))
}

/// Does one thing and ends. Only a connection string or a list goes to standard output, so that scripts can use it.
pub async fn run(arguments: BranchArguments) -> Result<(), String> {
    let BranchArguments { api, command } = arguments;
    let call = async |method, path: &str, body| api.connect().await?.call(method, path, body).await;
    match command {
        BranchCommand::Create { name, parent, point, restore_point, expires_in } => {
            let mut body = point.fields()?;
            body["parent"] = parent.into();
            body["restorePoint"] = restore_point.into();
            body["ttl"] = ttl(expires_in);
            let made = call(Method::POST, &format!("branches?branchId={}", percent_encoded(&name)), body).await?;
            eprintln!(
                "branch {name} is number {}, from {} at {}",
                made["number"],
                text(&made, "parent"),
                reached(&made)
            );
            match made["connectionString"].as_str() {
                Some(uri) => println!("{uri}"),
                None => eprintln!("main has no primary instance: open the branch with `alluvium compute --branch`"),
            }
        }
        BranchCommand::List => list(&call(Method::GET, "branches", Value::Null).await?),
        BranchCommand::ConnectionString { name } => {
            let found = call(Method::GET, &path(&name), Value::Null).await?;
            let unknown = "no address is known: the branch is being deleted, or main has no primary and --write-address is not set";
            println!("{}", found["connectionString"].as_str().ok_or(unknown)?);
        }
        BranchCommand::Restore { name, from, point, restore_point, save_as, yes } => {
            let mut body = point.fields()?;
            body["source"] = from.into();
            body["restorePoint"] = restore_point.into();
            body["saveAs"] = save_as.into();
            let effect = "Its sessions end, and its later commits remain only in the saved branch.";
            confirm(&format!("Restore branch {name}? {effect}"), yes)?;
            let done = call(Method::POST, &format!("{}:restore", path(&name)), body).await?;
            let saved = short_name(&done["saved"]);
            eprintln!(
                "branch {name} is restored to {}; its former state is the branch {saved}",
                reached(&done["branch"])
            );
            eprintln!("to undo this: alluvium ctl branch restore {name} --from {saved}");
        }
        BranchCommand::ExpireIn { name, time } => {
            let changed = call(Method::PATCH, &path(&name), json!({ "ttl": ttl(time) })).await?;
            match time {
                Some(_) => eprintln!("branch {name} expires at {}", short_time(&changed, "expireTime")),
                None => eprintln!("branch {name} does not expire"),
            }
        }
        BranchCommand::Retention { name, bytes, time } => {
            let body = json!({ "bytes": bytes, "time": time.map(|time| format!("{}s", time.as_secs())) });
            call(Method::PUT, &format!("{}/retention", path(&name)), body).await?;
            match bytes {
                Some(_) => eprintln!("the retention of branch {name} is set"),
                None => eprintln!("branch {name} has the default retention"),
            }
        }
        BranchCommand::Lease { name, lsn, branch, time } => {
            let body = json!({ "lsn": lsn.to_string(), "ttl": ttl(Some(time)) });
            let taken = call(Method::PUT, &lease_path(&branch, &name), body).await?;
            eprintln!("branch {branch} stays readable from {lsn} on until {}", short_time(&taken, "expireTime"));
        }
        BranchCommand::Leases { branch } => {
            let found = call(Method::GET, &format!("{}/leases", path(&branch)), Value::Null).await?;
            println!("{:<32} {:<17} expires", "name", "from");
            for lease in found["leases"].as_array().into_iter().flatten() {
                let line =
                    format!("{:<32} {:<17} {}", short_name(lease), text(lease, "lsn"), short_time(lease, "expireTime"));
                println!("{}", line.trim_end());
            }
        }
        BranchCommand::Release { name, branch } => {
            call(Method::DELETE, &lease_path(&branch, &name), Value::Null).await?;
            eprintln!("lease {name} is given up");
        }
        BranchCommand::Delete { name, yes } => {
            confirm_at_terminal(&format!("Delete branch {name}? Its data cannot be brought back."), yes)?;
            call(Method::DELETE, &path(&name), Value::Null).await?;
            eprintln!("branch {name} is deleted");
        }
    }
    Ok(())
}

fn list(found: &Value) {
    println!(
        "{:>6}  {:<20} {:<20} {:<12} {:<21} {:<21} expires",
        "number", "name", "parent", "at", "made", "restorable from"
    );
    for branch in found["branches"].as_array().into_iter().flatten() {
        let (number, name) = (branch["number"].to_string(), short_name(branch));
        let (parent, at) = (text(branch, "parent"), text(branch, "lsn"));
        let [made, from, expires] =
            ["createTime", "earliestRestoreTime", "expireTime"].map(|field| short_time(branch, field));
        let end = if branch["state"] == "DELETING" { "(being deleted)" } else { &expires };
        let line = format!("{number:>6}  {name:<20} {parent:<20} {at:<12} {made:<21} {from:<21} {end}");
        println!("{}", line.trim_end());
    }
}
