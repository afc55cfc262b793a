//! The subcommands of `alluvium ctl` that show what the console shows. Each is one request to the admin API.

mod indexes;
mod print;

use std::path::{Path, PathBuf};

use alluvium_control::admin::{Branch, percent_encoded};
use alluvium_control::console::{
    DiffRequest, Endpoints, Explain, Health, Login, Roles, SchemaDiff, Session, Signal, SqlAnswer, SqlFailure,
    SqlRequest,
};
use alluvium_directory::record::DEAD_AFTER;
use alluvium_process::{CommandError, command_error, size};
use axum::http::Method;
use clap::{Args, Subcommand};

use super::branch::OfBranch;
use crate::api::Api;
use crate::output::printable;

/// Options of those that read the history.
#[derive(Args)]
pub struct OfHistory {
    #[command(flatten)]
    of: OfBranch,

    /// Time range, from 1min to 6h.
    #[arg(long, default_value = "1h", value_parser = size::parse_duration)]
    last: std::time::Duration,

    /// Show only this compute. Default: all computes of the branch.
    #[arg(long)]
    node: Option<String>,
}

/// Options of those that interrupt a session.
#[derive(Args)]
pub struct OfSession {
    #[command(flatten)]
    of: OfBranch,

    /// PID of the session.
    pid: u32,

    /// Compute of the session, required if several have a session with that PID.
    #[arg(long)]
    node: Option<String>,
}

/// Options of `alluvium ctl sql`.
#[derive(Args)]
pub struct SqlArguments {
    #[command(flatten)]
    of: OfBranch,

    /// The SQL statements.
    sql: String,

    #[command(flatten)]
    login: LoginArguments,

    /// Show the plan: `plan` only plans the statement, `analyze` runs it and rolls it back.
    #[arg(long, value_parser = ["plan", "analyze"])]
    explain: Option<String>,
}

/// Options of `alluvium ctl schema-diff`.
#[derive(Args)]
pub struct DiffArguments {
    /// The branch to compare with, such as main.
    base: String,

    /// The branch whose changes are shown.
    branch: String,

    #[command(flatten)]
    login: LoginArguments,

    /// File with the role's password on the base, if it differs.
    #[arg(long)]
    base_password_file: Option<PathBuf>,
}

/// Options of those that log in to the database.
#[derive(Args)]
struct LoginArguments {
    /// Database role.
    #[arg(long, env = "PGUSER", default_value = "postgres")]
    user: String,

    /// File with the role's password. Default: the variable PGPASSWORD.
    #[arg(long)]
    password_file: Option<PathBuf>,

    /// Database name.
    #[arg(long, env = "PGDATABASE", default_value = "postgres")]
    database: String,
}

impl LoginArguments {
    /// Returns the login of a request.
    fn read(&self) -> Result<Login, CommandError> {
        let password = read_password(self.password_file.as_deref())?.or_else(|| std::env::var("PGPASSWORD").ok());
        Ok(Login { user: self.user.clone(), password, database: Some(self.database.clone()) })
    }
}

pub(crate) fn read_password(file: Option<&Path>) -> Result<Option<String>, CommandError> {
    let text = file.map(alluvium_process::tokens::read).transpose()?;
    Ok(text.map(|text| text.trim_end_matches(['\r', '\n']).to_owned()))
}

/// The subcommands.
#[derive(Subcommand)]
pub enum ConsoleCommand {
    /// Shows all processes and problems, and fails if there is a problem.
    Overview,
    /// Lists the running processes with their versions and token fingerprints.
    Processes,
    /// Stops monitoring a process that was removed on purpose.
    Forget {
        /// Tier of the process.
        #[arg(value_parser = ["compute", "cache", "pages", "compactor"])]
        tier: String,
        /// Name of the process.
        name: String,
    },
    /// Lists recent events, oldest first.
    Events {
        /// Number of events, at most 500.
        #[arg(long, default_value_t = 50)]
        count: u32,
    },
    /// Shows the storage use of each branch and the state of each shard.
    Storage,
    /// Shows the connection strings of a branch.
    Connection(OfBranch),
    /// Lists the subscriptions, slots, jobs and imports of a branch, with their lag and errors.
    Replication(OfBranch),
    /// Lists the sessions of a branch.
    Sessions(OfBranch),
    /// Lists the locks that sessions hold or wait for.
    Locks(OfBranch),
    /// Cancels the running statement of a session.
    Cancel(OfSession),
    /// Ends a session, and rolls its transaction back.
    Terminate(OfSession),
    /// Lists the tables of a database with their sizes.
    Tables {
        #[command(flatten)]
        of: OfBranch,
        /// Database name.
        #[arg(long, env = "PGDATABASE", default_value = "postgres")]
        database: String,
    },
    /// Finds missing and unneeded indexes, and measures the gain of missing ones.
    #[command(subcommand)]
    Indexes(indexes::IndexCommand),
    /// Lists the roles and databases of a branch.
    Roles(OfBranch),
    /// Shows how the schema of a branch differs from that of another.
    SchemaDiff(DiffArguments),
    /// Shows load by statement, wait event, database, role and client, and cache hit rates.
    Insights(OfHistory),
    /// Lists the recent changes of plans, or shows the plans of one statement.
    Plans {
        #[command(flatten)]
        of: OfBranch,
        /// The statement, as `ctl insights` prints it.
        statement: Option<String>,
        /// Database of the statement.
        #[arg(long, env = "PGDATABASE", default_value = "postgres")]
        database: String,
    },
    /// Summarizes each series of the console's charts.
    Charts(OfHistory),
    /// Runs SQL as a database role.
    Sql(SqlArguments),
}

impl OfHistory {
    fn path(&self, resource: &str) -> String {
        let node = self.node.as_ref().map(|node| format!("&node={}", percent_encoded(node))).unwrap_or_default();
        self.of.path(&format!("/{resource}?seconds={}{node}", self.last.as_secs()))
    }
}

impl OfSession {
    async fn signal(&self, api: &Api, verb: &str, print: fn(&Session)) -> Result<(), CommandError> {
        let path = self.of.path(&format!("/sessions:{verb}"));
        let body = Signal { pid: self.pid, node: self.node.clone(), start_time: None };
        api.call(Method::POST, &path, &body).await.map(|session| api.output.show(&session, print))
    }
}

/// Runs one of the subcommands.
pub async fn run(command: ConsoleCommand, api: &Api) -> Result<(), CommandError> {
    match command {
        ConsoleCommand::Overview => {
            if api.in_process().is_some() {
                // A page server is known to be gone only after its heartbeat has been watched for this long.
                api.get::<Health>("health").await?;
                tokio::time::sleep(DEAD_AFTER).await;
            }
            let health = api.get::<Health>("health").await?;
            api.output.show(&health, print::health);
            if health.state == "OK" { Ok(()) } else { Err(command_error!("the cluster has problems")) }
        }
        ConsoleCommand::Processes => api.show("processes", print::processes).await,
        ConsoleCommand::Forget { tier, name } => {
            let path = format!("health/{tier}/{}", percent_encoded(&name));
            api.change(Method::DELETE, &path, &(), format!("{name} is no longer monitored")).await
        }
        ConsoleCommand::Events { count } => api.show(&format!("events?pageSize={count}"), print::events).await,
        ConsoleCommand::Storage => {
            let (storage, deleted) = futures::try_join!(api.get("storage"), api.get("deleted/branches"))?;
            api.output.show(&storage, |storage| print::storage(storage, &deleted));
            Ok(())
        }
        ConsoleCommand::Connection(of) => {
            let endpoints = if of.branch == "main" {
                api.get("endpoints").await?
            } else {
                Endpoints { read_connection_string: None }
            };
            let branch: Branch = api.get(&of.path("")).await?;
            let found = print::Connection { endpoints, connection_string: branch.connection_string };
            api.output.show(&found, print::connection);
            Ok(())
        }
        ConsoleCommand::Replication(of) => api.show(&of.path("/replication"), print::flows).await,
        ConsoleCommand::Sessions(of) => api.show(&of.path("/sessions"), print::sessions).await,
        ConsoleCommand::Locks(of) => api.show(&of.path("/sessions"), print::locks).await,
        ConsoleCommand::Cancel(session) => {
            session
                .signal(api, "cancel", |found| match found.state == "active" {
                    true => println!("the statement of session {} is cancelled", found.pid),
                    false => println!("session {} runs no statement; `ctl terminate` ends it", found.pid),
                })
                .await
        }
        ConsoleCommand::Terminate(session) => {
            session.signal(api, "terminate", |found| println!("session {} is terminated", found.pid)).await
        }
        ConsoleCommand::Tables { of, database } => {
            api.show(&of.path(&format!("/tables?database={}", percent_encoded(&database))), print::tables).await
        }
        ConsoleCommand::Indexes(command) => indexes::run(command, api).await,
        ConsoleCommand::Roles(of) => api.show(&of.path("/roles"), print::roles).await,
        ConsoleCommand::SchemaDiff(arguments) => schema_diff(arguments, api).await,
        ConsoleCommand::Plans { of, statement, database } => {
            let one = statement
                .map(|text| format!("?database={}&statement={}", percent_encoded(&database), percent_encoded(&text)));
            api.show(&of.path(&format!("/plans{}", one.unwrap_or_default())), print::plans).await
        }
        ConsoleCommand::Insights(history) => api.show(&history.path("insights"), print::insights).await,
        ConsoleCommand::Charts(history) => api.show(&history.path("charts"), print::charts).await,
        ConsoleCommand::Sql(arguments) => sql(arguments, api).await,
    }
}

async fn sql(arguments: SqlArguments, api: &Api) -> Result<(), CommandError> {
    let SqlArguments { of, sql, login, explain } = arguments;
    let Login { user, password, database } = login.read()?;
    let explain = explain.map(|mode| if mode == "analyze" { Explain::Analyze } else { Explain::Plan });
    let body = SqlRequest { user, password, database, sql, explain };
    let answer: SqlAnswer = api.call(Method::POST, &of.path("/sql"), &body).await?;
    api.output.show(&answer, print::sql);
    check_failure(answer.failure.as_ref())
}

async fn schema_diff(arguments: DiffArguments, api: &Api) -> Result<(), CommandError> {
    let DiffArguments { base, branch, login, base_password_file } = arguments;
    let base_password = read_password(base_password_file.as_deref())?;
    let body = DiffRequest { base, login: login.read()?, base_password };
    let of = OfBranch { branch };
    let answer: SchemaDiff = api.call(Method::POST, &of.path("/schema:diff"), &body).await?;
    check_failure(answer.failure.as_ref())?;
    let database = body.login.database.as_deref().unwrap_or("postgres");
    let databases = api.get::<Roles>(&of.path("/roles")).await?.databases.into_iter();
    let others: Vec<_> = databases.filter(|one| !one.is_template && one.name != database).map(|one| one.name).collect();
    api.output.show(&answer, |answer| print::schema_diff(answer, database, &others));
    Ok(())
}

fn check_failure(failure: Option<&SqlFailure>) -> Result<(), CommandError> {
    match failure {
        None => Ok(()),
        Some(failure) => Err(command_error!("{}: {}", failure.sqlstate, printable(&failure.message))),
    }
}
