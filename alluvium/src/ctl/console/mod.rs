//! The subcommands of `alluvium ctl` that show what the console shows. Each is one request to the admin API.

mod print;

use std::path::PathBuf;

use axum::http::Method;
use clap::{Args, Subcommand};
use control::admin::percent_encoded;
use pageserver::cluster::agent::DEAD_AFTER;
use serde_json::{Value, json};

pub use self::print::printable;
use crate::ctl::api::{Api, ApiArguments, text};
use crate::options::size;

/// Options of all these subcommands.
#[derive(Args)]
pub struct Common {
    #[command(flatten)]
    api: ApiArguments,

    /// Print the admin API's answer as JSON.
    #[arg(long)]
    json: bool,
}

/// Options of those that concern a branch.
#[derive(Args)]
pub struct OfBranch {
    #[command(flatten)]
    common: Common,

    /// The branch.
    #[arg(long, default_value = "main")]
    branch: String,
}

/// Options of those that read the history.
#[derive(Args)]
pub struct OfHistory {
    #[command(flatten)]
    of: OfBranch,

    /// How far back, from 1min to 6h.
    #[arg(long, default_value = "1h", value_parser = size::parse_duration)]
    last: std::time::Duration,

    /// One compute instead of all that serve the branch.
    #[arg(long)]
    node: Option<String>,
}

/// Options of those that interrupt a session.
#[derive(Args)]
pub struct OfSession {
    #[command(flatten)]
    of: OfBranch,

    /// Process number of the session.
    pid: u32,

    /// Its compute, if several have a session of that number.
    #[arg(long)]
    node: Option<String>,
}

/// Options of `alluvium ctl sql`.
#[derive(Args)]
pub struct SqlArguments {
    #[command(flatten)]
    of: OfBranch,

    /// The statements.
    sql: String,

    /// The role that runs them.
    #[arg(long, env = "PGUSER", default_value = "postgres")]
    user: String,

    /// File with its password. Without this, the variable PGPASSWORD.
    #[arg(long)]
    password_file: Option<PathBuf>,

    /// The database.
    #[arg(long, env = "PGDATABASE", default_value = "postgres")]
    database: String,

    /// Show the plan: `plan` only plans the statement, `analyze` runs it and rolls it back.
    #[arg(long, value_parser = ["plan", "analyze"])]
    explain: Option<String>,
}

/// The subcommands.
#[derive(Subcommand)]
pub enum ConsoleCommand {
    /// Shows every process and every problem. Fails unless all is well.
    Overview(Common),
    /// Stops expecting a process that was removed on purpose.
    Forget {
        #[command(flatten)]
        common: Common,
        /// Its tier.
        #[arg(value_parser = ["compute", "cache", "pages", "compactor"])]
        tier: String,
        /// Its name.
        name: String,
    },
    /// Shows the last events, the newest last.
    Events {
        #[command(flatten)]
        common: Common,
        /// How many, up to 500.
        #[arg(long, default_value_t = 50)]
        count: u32,
    },
    /// Shows the space that each branch takes in the object store, and the state of each shard.
    Storage(Common),
    /// Shows the connection strings of a branch.
    Connection(OfBranch),
    /// Shows the sessions of a branch.
    Sessions(OfBranch),
    /// Shows the locks that they hold and wait for.
    Locks(OfBranch),
    /// Cancels the running statement of a session.
    Cancel(OfSession),
    /// Ends a session, and rolls its transaction back.
    Terminate(OfSession),
    /// Shows the tables of a database with their sizes.
    Tables {
        #[command(flatten)]
        of: OfBranch,
        /// The database.
        #[arg(long, env = "PGDATABASE", default_value = "postgres")]
        database: String,
    },
    /// Shows the load by statement and wait event, the hit rates by cache tier, and the working set.
    Insights(OfHistory),
    /// Shows the last, the mean and the highest value of each series in the console's charts.
    Charts(OfHistory),
    /// Runs SQL as a database role, as the console's editor does.
    Sql(SqlArguments),
}

impl Common {
    /// Makes a request and prints its answer.
    async fn show(&self, method: Method, path: &str, body: Value, print: fn(&Value)) -> Result<Value, String> {
        let answer = self.api.connect().await?.call(method, path, body).await?;
        self.print(&answer, print);
        Ok(answer)
    }

    fn print(&self, answer: &Value, print: fn(&Value)) {
        if self.json { println!("{answer:#}") } else { print(answer) }
    }
}

impl OfBranch {
    fn path(&self, below: &str) -> String {
        format!("branches/{}{below}", percent_encoded(&self.branch))
    }

    async fn get(&self, below: &str, print: fn(&Value)) -> Result<(), String> {
        self.common.show(Method::GET, &self.path(below), Value::Null, print).await.map(drop)
    }
}

impl OfHistory {
    async fn get(&self, resource: &str, print: fn(&Value)) -> Result<(), String> {
        let node = self.node.as_ref().map(|node| format!("&node={}", percent_encoded(node))).unwrap_or_default();
        self.of.get(&format!("/{resource}?seconds={}{node}", self.last.as_secs()), print).await
    }
}

impl OfSession {
    async fn signal(&self, verb: &str, print: fn(&Value)) -> Result<(), String> {
        let (path, body) = (self.of.path(&format!("/sessions:{verb}")), json!({ "pid": self.pid, "node": self.node }));
        self.of.common.show(Method::POST, &path, body, print).await.map(drop)
    }
}

/// Runs one of the subcommands.
pub async fn run(command: ConsoleCommand) -> Result<(), String> {
    match command {
        ConsoleCommand::Overview(common) => {
            let health = health(&common.api.connect().await?).await?;
            common.print(&health, print::health);
            if health["state"] == "OK" { Ok(()) } else { Err("the cluster has problems".to_owned()) }
        }
        ConsoleCommand::Forget { common, tier, name } => {
            let path = format!("health/{tier}/{}", percent_encoded(&name));
            common.show(Method::DELETE, &path, Value::Null, |_| println!("it is no longer expected")).await.map(drop)
        }
        ConsoleCommand::Events { common, count } => {
            common.show(Method::GET, &format!("events?pageSize={count}"), Value::Null, print::events).await.map(drop)
        }
        ConsoleCommand::Storage(common) => {
            common.show(Method::GET, "storage", Value::Null, print::storage).await.map(drop)
        }
        ConsoleCommand::Connection(of) => {
            let api = of.common.api.connect().await?;
            let mut found = api.call(Method::GET, "endpoints", Value::Null).await?;
            if of.branch != "main" {
                found = json!({});
            }
            found["connectionString"] =
                api.call(Method::GET, &of.path(""), Value::Null).await?["connectionString"].take();
            of.common.print(&found, print::connection);
            Ok(())
        }
        ConsoleCommand::Sessions(of) => of.get("/sessions", print::sessions).await,
        ConsoleCommand::Locks(of) => of.get("/sessions", print::locks).await,
        ConsoleCommand::Cancel(session) => {
            session
                .signal("cancel", |found| match found["state"] == "active" {
                    true => println!("the statement of session {} is cancelled", found["pid"]),
                    false => println!("session {} runs no statement; `ctl terminate` ends it", found["pid"]),
                })
                .await
        }
        ConsoleCommand::Terminate(session) => {
            session.signal("terminate", |found| println!("session {} is terminated", found["pid"])).await
        }
        ConsoleCommand::Tables { of, database } => {
            of.get(&format!("/tables?database={}", percent_encoded(&database)), print::tables).await
        }
        ConsoleCommand::Insights(history) => history.get("insights", print::insights).await,
        ConsoleCommand::Charts(history) => history.get("charts", print::charts).await,
        ConsoleCommand::Sql(arguments) => sql(arguments).await,
    }
}

async fn health(api: &Api) -> Result<Value, String> {
    if api.is_in_process() {
        // A page server is known to be gone only after its heartbeat has been watched for this long.
        api.call(Method::GET, "health", Value::Null).await?;
        tokio::time::sleep(DEAD_AFTER).await;
    }
    api.call(Method::GET, "health", Value::Null).await
}

async fn sql(SqlArguments { of, sql, user, password_file, database, explain }: SqlArguments) -> Result<(), String> {
    let password = match password_file {
        Some(path) => Some(
            String::from_utf8_lossy(&crate::options::certificates::read(&path)?)
                .trim_end_matches(['\r', '\n'])
                .to_owned(),
        ),
        None => std::env::var("PGPASSWORD").ok(),
    };
    let explain = explain.map(|mode| mode.to_uppercase());
    let body = json!({ "user": user, "password": password, "database": database, "sql": sql, "explain": explain });
    let answer = of.common.show(Method::POST, &of.path("/sql"), body, print::sql).await?;
    match &answer["failure"] {
        Value::Null => Ok(()),
        failure => Err(format!("{}: {}", text(failure, "sqlstate"), print::printable(text(failure, "message")))),
    }
}
