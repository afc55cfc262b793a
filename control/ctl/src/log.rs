//! `alluvium ctl log`: the log service's nodes and its archive.

use alluvium_process::CommandError;
use axum::http::Method;
use clap::Subcommand;
use serde_json::{Value, json};

use super::api::{Api, list, text};
use super::output::{Consent, cell, fields, table};

/// The commands of `alluvium ctl log`.
#[derive(Subcommand)]
pub enum LogCommand {
    /// Shows the log nodes with their roles and lag.
    Status,
    /// Adds a log node. Start it with the members' addresses: it catches up, and then votes.
    Add {
        /// ID of the new node.
        node_id: u64,
        /// Its address, host:port.
        #[arg(value_parser = alluvium_cluster::check_address)]
        address: String,
    },
    /// Removes a log node. Stop its process afterwards.
    Remove {
        /// ID of the node.
        node_id: u64,
    },
    /// Shows the archived log of each branch.
    Archive,
    /// Lets the log be trimmed without its archive.
    ///
    /// Restart all log nodes with --no-archive first, or they start a new archive. The archive's objects are not deleted.
    AbandonArchive(Consent),
}

/// Runs one of them.
pub async fn run(command: LogCommand, api: &Api) -> Result<(), CommandError> {
    match command {
        LogCommand::Status => {
            let log = api.get("log").await?;
            log["nodesError"].as_str().map_or(Ok(()), |reason| Err(CommandError::new(reason)))?;
            api.output.show(&log, print_nodes);
            Ok(())
        }
        LogCommand::Add { node_id, address } => {
            let message = format!("log node {node_id} is a member; it votes once it runs and has caught up");
            api.change(Method::PUT, &format!("log/nodes/{node_id}"), json!({ "address": address }), message).await
        }
        LogCommand::Remove { node_id } => {
            let message = format!("log node {node_id} is no longer a member");
            api.change(Method::DELETE, &format!("log/nodes/{node_id}"), Value::Null, message).await
        }
        LogCommand::Archive => api.show("archive", print_archive).await,
        LogCommand::AbandonArchive(consent) => {
            consent.confirm_at_terminal("Abandon the archive? Disaster recovery and backups depend on it.")?;
            api.change(Method::DELETE, "archive", Value::Null, "WAL is now removed without being archived".into()).await
        }
    }
}

fn print_nodes(log: &Value) {
    println!("term {}  committed {}  last {}", log["term"], log["committedIndex"], log["lastIndex"]);
    let row = |node: &Value| {
        let [role, state] = ["role", "state"].map(|field| text(node, field).to_lowercase());
        let [id, address, lag, incarnation] = ["id", "address", "lagEntries", "incarnation"].map(|at| cell(&node[at]));
        vec![id, address, role, lag, state, incarnation]
    };
    table(&["node", "address", "role", "lag", "state", "incarnation"], list(log, "nodes").iter().map(row));
}

fn print_archive(archive: &Value) {
    let Some(id) = archive["id"].as_str() else { return println!("the log is not archived") };
    println!("archive {id}");
    if let Some(time) = archive["recoveryTime"].as_str() {
        let lag = archive["lagSeconds"].as_f64().unwrap_or(0.0);
        println!("timeline {}, restorable up to {time}, at most {lag:.1} s behind", archive["timeline"]);
    }
    archive["problem"].as_str().inspect(|problem| println!("the archive is late: {problem}"));
    fields(&archive["branches"], &["branch", "beginLsn", "endLsn", "durableLsn"]);
}
