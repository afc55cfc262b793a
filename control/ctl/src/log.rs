//! `alluvium ctl log`: the log service's nodes and its archive.

use alluvium_control::admin::Archive;
use alluvium_control::console::{LogNode, LogService, NewLogNode};
use alluvium_process::CommandError;
use axum::http::Method;
use clap::Subcommand;

use crate::api::Api;
use crate::output::{Consent, row, table};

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
            let log: LogService = api.get("log").await?;
            if let Some(reason) = &log.nodes_error {
                return Err(CommandError::new(reason));
            }
            api.output.show(&log, print_nodes);
            Ok(())
        }
        LogCommand::Add { node_id, address } => {
            let message = format!("log node {node_id} is a member; it votes once it runs and has caught up");
            api.change(Method::PUT, &format!("log/nodes/{node_id}"), &NewLogNode { address }, message).await
        }
        LogCommand::Remove { node_id } => {
            let message = format!("log node {node_id} is no longer a member");
            api.change(Method::DELETE, &format!("log/nodes/{node_id}"), &(), message).await
        }
        LogCommand::Archive => api.show("archive", print_archive).await,
        LogCommand::AbandonArchive(consent) => {
            consent.confirm_at_terminal("Abandon the archive? Disaster recovery and backups depend on it.")?;
            api.change(Method::DELETE, "archive", &(), "WAL is now removed without being archived".into()).await
        }
    }
}

fn print_nodes(log: &LogService) {
    println!("term {}  committed {}  last {}", log.term, log.committed_index, log.last_index);
    let row = |node: &LogNode| {
        row![
            node.id,
            node.address,
            node.role.to_lowercase(),
            node.lag_entries,
            node.state.to_lowercase(),
            node.incarnation
        ]
    };
    table(&["node", "address", "role", "lag", "state", "incarnation"], log.nodes.iter().map(row));
}

fn print_archive(archive: &Archive) {
    let Some(id) = archive.id.as_deref() else { return println!("the log is not archived") };
    println!("archive {id}");
    if let Some(time) = archive.recovery_time.as_deref() {
        let lag = archive.lag_seconds;
        println!("timeline {}, restorable up to {time}, at most {lag:.1} s behind", archive.timeline);
    }
    archive.problem.as_deref().inspect(|problem| println!("the archive is late: {problem}"));
    let rows = archive.branches.iter().map(|log| row![log.branch, log.begin_lsn, log.end_lsn, log.durable_lsn]);
    table(&["branch", "beginLsn", "endLsn", "durableLsn"], rows);
}
