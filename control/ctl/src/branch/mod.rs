//! `alluvium ctl branch`: creates, lists, restores and deletes branches.

mod allowance;
pub mod connection_string;
mod deleted;
mod limits;
mod masking;
pub mod restore_point;
pub mod retention;

use std::time::Duration;

use alluvium_control::admin::{
    Allowed, Branch, BranchLimits, Branches, Lease, Leases, RestoreRequest, Restored, percent_encoded,
};
use alluvium_control::console::{FlowKind, Flows};
use alluvium_process::{CommandError, Context, size};
use alluvium_storage::Lsn;
use axum::http::Method;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use jiff::Timestamp;

use self::allowance::AllowArguments;
use self::connection_string::{InDatabase, print_nowhere};
use self::deleted::{DeleteArguments, DeletedCommand};
use self::limits::LimitArguments;
use self::masking::MaskArguments;
use self::retention::{Limits, RetentionArguments};
use crate::api::{Api, Empty, short_name, short_time};
use crate::output::{Consent, cell, row, table};

/// The option `--branch`.
#[derive(Args)]
pub struct OfBranch {
    /// Branch name or number.
    #[arg(long, default_value = "main")]
    pub branch: String,
}

impl OfBranch {
    /// The path of a resource below the branch.
    pub fn path(&self, below: &str) -> String {
        format!("{}{below}", path(&self.branch))
    }
}

/// A point in a branch's history. Without any option: now.
#[derive(Args)]
#[group(multiple = false)]
pub struct PointArguments {
    /// Use the state at this LSN, such as 0/16B3748.
    #[arg(long)]
    at: Option<Lsn>,
    /// Use the state at this time, such as 2026-11-20T14:00:00Z or the result of now().
    #[arg(long)]
    time: Option<Timestamp>,
    /// Use the state this long ago, such as 5min.
    #[arg(long, value_parser = size::parse_duration)]
    ago: Option<Duration>,
}

impl PointArguments {
    /// The field `lsn` of a request.
    pub fn lsn(&self) -> Option<String> {
        self.at.map(|lsn| lsn.to_string())
    }

    /// The field `time` of a request.
    pub fn time(&self) -> Result<Option<String>, CommandError> {
        let earlier = self.ago.map(|ago| Timestamp::now().checked_sub(ago)).transpose()?;
        Ok(self.time.or(earlier).map(|time| time.to_string()))
    }
}

/// The field `ttl` of a request.
pub fn ttl(time: Option<Duration>) -> Option<String> {
    time.map(|time| format!("{}s", time.as_secs().max(1)))
}

/// The commands of `alluvium ctl branch`.
#[derive(Subcommand)]
pub enum BranchCommand {
    /// Creates a branch without copying data, and prints its connection string.
    ///
    /// The branch admits the superusers of main, and the roles of --user. The connection string names the first of those roles. With
    /// --script, --user is instead the superuser of main that runs the scripts, by default PGUSER or postgres.
    Create {
        /// Branch name.
        name: String,
        /// Name or number of the parent branch. Default: main.
        #[arg(long)]
        parent: Option<String>,
        #[command(flatten)]
        point: PointArguments,
        /// Use the state of this restore point.
        #[arg(long, conflicts_with_all = ["parent", "at", "time", "ago"])]
        restore_point: Option<String>,
        /// Delete the branch after this time, such as 12h.
        #[arg(long, value_parser = size::parse_duration)]
        expires_in: Option<Duration>,
        #[command(flatten)]
        allowed: Box<AllowArguments>,
        #[command(flatten)]
        masking: Box<MaskArguments>,
        #[command(flatten)]
        limits: Box<LimitArguments>,
        #[command(flatten)]
        database: InDatabase,
    },
    /// Lists the branches, and the earliest time to which each can be restored.
    List,
    /// Prints the connection string of a branch.
    ConnectionString {
        /// Branch name or number.
        name: String,
        /// Role that the connection string names. Default: postgres.
        #[arg(long, value_name = "ROLE", value_parser = NonEmptyStringValueParser::new())]
        user: Option<String>,
        #[command(flatten)]
        database: InDatabase,
    },
    /// Admits roles to a branch, or lets it write to named stores. Shows all that is allowed.
    Allow {
        /// Branch name or number.
        name: String,
        #[command(flatten)]
        allowed: AllowArguments,
    },
    /// Takes back what `allow` or `create` has allowed. Open sessions go on.
    Disallow {
        /// Branch name or number.
        name: String,
        #[command(flatten)]
        allowed: AllowArguments,
    },
    /// Restores a branch in place. It keeps its address, its sessions end, and its former state is saved as another branch.
    Restore {
        /// Branch name.
        name: String,
        /// Take the state from this branch instead of its own history.
        #[arg(long)]
        from: Option<String>,
        #[command(flatten)]
        point: PointArguments,
        /// Use the state of this restore point.
        #[arg(long, conflicts_with_all = ["from", "at", "time", "ago"])]
        restore_point: Option<String>,
        /// Name of the branch that saves the former state. Default: NAME-before-NUMBER.
        #[arg(long)]
        save_as: Option<String>,
        #[command(flatten)]
        consent: Consent,
    },
    /// Sets the time after which a branch is deleted.
    ExpireIn {
        /// Branch name or number.
        name: String,
        /// Time from now, such as 12h. Without it, the branch never expires.
        #[arg(value_parser = size::parse_duration)]
        time: Option<Duration>,
    },
    /// Changes the given limits of a branch, and shows all of them.
    Limit {
        /// Branch name or number.
        name: String,
        #[command(flatten)]
        limits: LimitArguments,
        /// Give the other limits their defaults.
        #[arg(long)]
        reset: bool,
    },
    /// Sets how much history a branch keeps, like `alluvium ctl retention --branch`. Without options, the retention of the database
    /// applies again.
    Retention {
        /// Branch name or number.
        name: String,
        #[command(flatten)]
        limits: Limits,
        #[command(flatten)]
        consent: Consent,
    },
    /// Creates or renews a lease, which keeps the history from an LSN onward readable regardless of retention.
    Lease {
        /// Unique name of the lease.
        name: String,
        /// Oldest LSN to keep readable, such as 0/16B3748.
        lsn: Lsn,
        #[command(flatten)]
        of: OfBranch,
        /// Duration of the lease, such as 1h; at most one day.
        #[arg(long = "for", default_value = "1h", value_parser = size::parse_duration)]
        time: Duration,
    },
    /// Lists the leases of a branch, including those of restore points and long queries.
    Leases(OfBranch),
    /// Releases a lease.
    Release {
        /// Name of the lease.
        name: String,
        #[command(flatten)]
        of: OfBranch,
    },
    /// Protects a branch against deletion, expiry and restore in place.
    Protect {
        /// Branch name or number.
        name: String,
    },
    /// Ends the protection of a branch.
    Unprotect {
        /// Branch name or number.
        name: String,
    },
    /// Deletes a branch with its restore points. It can be undeleted for some days. Its descendants are not affected.
    Delete(DeleteArguments),
    #[command(flatten)]
    Deleted(DeletedCommand),
}

fn path(name: &str) -> String {
    format!("branches/{}", percent_encoded(name))
}

/// The state that a branch begins with: its LSN, and the time of that commit.
fn reached(branch: &Branch) -> String {
    let lsn = cell(&branch.lsn);
    match &branch.commit_time {
        Some(time) => format!("{lsn} (committed at {time})"),
        None => lsn,
    }
}

/// Says what a restore in place does to the replication slots, subscriptions and jobs of a branch.
async fn warn_of_flows(api: &Api, name: &str, is_undoing: bool) {
    if is_undoing {
        eprintln!(
            "This undoes a restore. The slots, subscriptions and jobs of the saved branch go on; those made since do not."
        );
        return;
    }
    // Only `control` and `dev` list flows, and only those of a running primary. The general sentence holds without the list.
    let found: Flows = api.get(&format!("{}/replication", path(name))).await.unwrap_or_default();
    let stopping = found.flows.iter().filter(|flow| flow.kind != FlowKind::Import && flow.state != "detached");
    let stopping: Vec<String> = stopping.map(|flow| format!("{} {}", flow.kind.name(), flow.name)).collect();
    let listed = if stopping.is_empty() { String::new() } else { format!(": {}", stopping.join(", ")) };
    eprintln!("Replication slots, subscriptions and jobs stop until this restore is undone{listed}.");
}

async fn create(name: &str, body: &Branch, masking: MaskArguments, api: &Api) -> Result<Branch, CommandError> {
    let id = percent_encoded(name);
    if let Some(request) = masking.request(body)? {
        let made: Branch = api.scan(&format!("branches:createMasked?branchId={id}"), &request).await?;
        eprintln!(
            "branch {name} is number {}; it is masked, and accepts only the passwords of its script",
            made.number
        );
        // That response has no connection string.
        return api.get(&path(&made.number.to_string())).await;
    }
    let made: Branch = api.call(Method::POST, &format!("branches?branchId={id}"), body).await?;
    eprintln!("branch {name} is number {}, from {} at {}", made.number, cell(&made.parent), reached(&made));
    Ok(made)
}

/// Runs a subcommand of `alluvium ctl branch`. Only a connection string or a list goes to standard output, so that
/// scripts can use it.
pub async fn run(command: BranchCommand, api: &Api) -> Result<(), CommandError> {
    let lease_path = |of: &OfBranch, name: &str| of.path(&format!("/leases/{}", percent_encoded(name)));
    match command {
        BranchCommand::Create {
            name,
            parent,
            point,
            restore_point,
            expires_in,
            allowed,
            masking,
            limits,
            database,
        } => {
            let allowed = Allowed::from(*allowed);
            let role = allowed.roles.first().filter(|_| !masking.has_script()).cloned();
            let body = Branch {
                parent,
                lsn: point.lsn(),
                time: point.time()?,
                restore_point,
                ttl: ttl(expires_in),
                allowed: Some(allowed).filter(Allowed::is_any),
                limits: Some(limits.applied_to(BranchLimits::default())).filter(|all| *all != BranchLimits::default()),
                ..Branch::default()
            };
            let made = database.applied_to(role.as_deref(), create(&name, &body, *masking, api).await?);
            api.output.show(&made, |made| match made.connection_string.as_deref() {
                Some(uri) => println!("{uri}"),
                None => {
                    eprintln!("main has no primary instance: open the branch with `alluvium compute --branch`");
                    print_nowhere();
                }
            });
        }
        BranchCommand::List => return api.show("branches", print_branches).await,
        BranchCommand::Allow { name, allowed } => return allowance::allow(&name, &allowed.into(), api).await,
        BranchCommand::Disallow { name, allowed } => return allowance::disallow(&name, &allowed.into(), api).await,
        BranchCommand::ConnectionString { name, user, database } => {
            let found = database.applied_to(user.as_deref(), api.get(&path(&name)).await?);
            let unknown = "no address is known: the branch is being deleted, or main has no primary and --write-address is not set";
            let uri = found.connection_string.as_deref().context(unknown)?;
            api.output.show(&found, |_| println!("{uri}"));
        }
        BranchCommand::Restore { name, from, point, restore_point, save_as, consent } => {
            let body = RestoreRequest { source: from, time: point.time()?, lsn: point.lsn(), restore_point, save_as };
            let is_present_state = body.lsn.is_none() && body.time.is_none();
            let is_undoing = match body.source.as_ref().filter(|_| is_present_state) {
                Some(from) => api.get::<Branch>(&path(from)).await?.former_name.as_ref() == Some(&name),
                None => false,
            };
            warn_of_flows(api, &name, is_undoing).await;

            let effect = "Its sessions end, and its later commits remain only in the saved branch.";
            consent.confirm(&format!("Restore branch {name}? {effect}"))?;
            let done: Restored = api.call(Method::POST, &format!("{}:restore", path(&name)), &body).await?;
            let saved = short_name(&done.saved.name);
            let state = if is_undoing { "the saved state".to_owned() } else { reached(&done.branch) };
            eprintln!("branch {name} is restored to {state}; its former state is the branch {saved}");
            eprintln!("to undo this: alluvium ctl branch restore {name} --from {saved}");
            api.output.finish(&done);
        }
        BranchCommand::ExpireIn { name, time } => {
            let changed: Branch =
                api.call(Method::PATCH, &path(&name), &Branch { ttl: ttl(time), ..Branch::default() }).await?;
            match time {
                Some(_) => eprintln!("branch {name} expires at {}", short_time(&changed.expire_time)),
                None => eprintln!("branch {name} does not expire"),
            }
            api.output.finish(&changed);
        }
        BranchCommand::Limit { name, limits, reset } => return limits::run(&name, &limits, reset, api).await,
        BranchCommand::Retention { name, limits, consent } => {
            return retention::run(RetentionArguments::of_branch(name, limits, consent), api).await;
        }
        BranchCommand::Lease { name, lsn, of, time } => {
            let body = Lease { lsn: lsn.to_string(), ttl: ttl(Some(time)), ..Lease::default() };
            let taken: Lease = api.call(Method::PUT, &lease_path(&of, &name), &body).await?;
            eprintln!("branch {} stays readable from {lsn} on until {}", of.branch, short_time(&taken.expire_time));
            api.output.finish(&taken);
        }
        BranchCommand::Protect { name } => {
            let changed: Branch = api.call(Method::PUT, &format!("{}/protection", path(&name)), &()).await?;
            eprintln!("branch {name} is protected");
            api.output.finish(&changed);
        }
        BranchCommand::Unprotect { name } => {
            let changed: Branch = api.call(Method::DELETE, &format!("{}/protection", path(&name)), &()).await?;
            eprintln!("branch {name} is no longer protected");
            api.output.finish(&changed);
        }
        BranchCommand::Leases(of) => return api.show(&of.path("/leases"), print_leases).await,
        BranchCommand::Release { name, of } => {
            let released: Empty = api.call(Method::DELETE, &lease_path(&of, &name), &()).await?;
            eprintln!("lease {name} is released");
            api.output.finish(&released);
        }
        BranchCommand::Delete(arguments) => return deleted::BRANCHES.delete(arguments, api).await,
        BranchCommand::Deleted(command) => return deleted::BRANCHES.run(command, api).await,
    }
    Ok(())
}

fn print_branches(found: &Branches) {
    let row = |branch: &Branch| {
        let end = if branch.state == "DELETING" {
            "(being deleted)".to_owned()
        } else if branch.protected {
            "(protected)".to_owned()
        } else {
            short_time(&branch.expire_time)
        };
        let created = short_time(&branch.create_time);
        let from = short_time(&branch.earliest_restore_time);
        let parent = branch.parent.as_deref().or(branch.masked.then_some("(masked)"));
        row![branch.number, short_name(&branch.name), parent, branch.lsn, created, from, end]
    };
    let headings = ["number", "name", "parent", "at", "created", "restorable from", "expires"];
    table(&headings, found.branches.iter().map(row));
}

fn print_leases(found: &Leases) {
    let row = |lease: &Lease| row![short_name(&lease.name), lease.lsn, short_time(&lease.expire_time)];
    table(&["name", "from", "expires"], found.leases.iter().map(row));
}
