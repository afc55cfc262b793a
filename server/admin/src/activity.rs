//! Client activity, for the console.

use std::sync::Arc;

use alluvium_cluster::health::Problem;
use alluvium_cluster::{Computes, NodeState};
use alluvium_control::status::{ActivityStatus, ClusterStatus, ColumnarStatus, StatementStatus};
use alluvium_directory::record::MAIN_NAME;
use alluvium_process::http;
use alluvium_session::Server;
use alluvium_transport::secret::Secret;

use crate::observed::listed_text;
use crate::status_token;

/// The number of statements, and of tables, that the status reports.
const SHOWN: usize = 5;
const MAX_TEXT_CHARACTERS: usize = 200;
/// The size limit for a status response. A status is normally a few kilobytes long.
const MAX_STATUS_BYTES: usize = 1 << 20;

/// Returns the activity of a compute's clients.
pub fn of(server: &Arc<Server>) -> ActivityStatus {
    let mut statements = server.statement_totals();
    let calls: i64 = statements.iter().map(|found| found.calls).sum();
    statements.sort_by(|one, other| other.total_ms.total_cmp(&one.total_ms));
    let slowest = statements.iter().take(SHOWN).map(|found| StatementStatus {
        text: listed_text(&found.text).chars().take(MAX_TEXT_CHARACTERS).collect(),
        calls: found.calls.unsigned_abs(),
        mean_ms: found.mean_ms,
        total_ms: found.total_ms,
    });
    let mut columnar = server.columnar_tables();
    columnar.retain(|table| table.rows > 0);
    columnar.sort_by_key(|table| std::cmp::Reverse(table.memory_bytes));
    let columnar = columnar.into_iter().take(SHOWN).map(|table| ColumnarStatus {
        table: table.name,
        columns: table.columns.len(),
        rows: table.rows,
        bytes: table.memory_bytes,
    });
    let transactions = server.activity.all_transactions();
    ActivityStatus {
        clients: server.activity.sessions().len(),
        transactions: transactions.committed + transactions.rolled_back,
        statements: calls.unsigned_abs(),
        slowest: slowest.collect(),
        columnar: columnar.collect(),
    }
}

/// The activity of the main branch's primary and the problems of its status, from its admin port. `None` if there is none, or it does not answer.
pub async fn of_primary(computes: &Computes, secret: &Secret) -> Option<(ActivityStatus, Vec<Problem>)> {
    let (instances, _) = computes.instances().await.ok()?;
    let mut nodes =
        instances.iter().filter(|instance| instance.branch_name == MAIN_NAME).flat_map(|instance| &instance.nodes);
    let primary = nodes.find(|node| node.is_present && node.node.state == NodeState::Primary)?;
    let request = http::to_tier(secret, reqwest::Method::GET, &primary.node.admin_address, "/v1/status").ok()?;
    let (_, body) = http::send(request.bearer_auth(status_token(secret)), MAX_STATUS_BYTES).await.ok()?;
    let status: ClusterStatus = serde_json::from_slice(&body).ok()?;
    Some((status.activity?, status.problems))
}
