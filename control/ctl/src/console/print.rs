//! The admin API's answers as tables for a terminal.

use std::collections::BTreeMap;

use alluvium_control::admin::{DeletedResources, RunningProcesses};
use alluvium_control::console::{
    BranchStorage, CacheTier, Charts, ClusterStorage, Endpoints, Events, Flow, Flows, Health, Insights, LoadShare,
    Plans, Roles, SchemaDiff, Sessions, ShardStorage, SqlAnswer, StatementInsight, Table, Tables,
};
use serde::Serialize;
use serde_json::Value;

use crate::api::short_time;
use crate::output::{cell, printable, row, size, table};

/// Statements that `ctl insights` shows.
const TOP_STATEMENTS: usize = 20;

pub fn processes(found: &RunningProcesses) {
    let rows = found.processes.iter().map(|one| row![one.tier, one.name, one.version, one.protocol, one.tokens]);
    table(&["tier", "name", "version", "protocol", "tokens"], rows);
}

pub fn health(found: &Health) {
    if !found.processes.is_empty() {
        let rows = found.processes.iter().map(|one| row![one.tier, one.id, one.state, one.address, one.detail]);
        table(&["tier", "id", "state", "address", "detail"], rows);
        println!();
    }
    for problem in &found.problems {
        println!("{}: {}", cell(&problem.severity), printable(&problem.message));
        println!("  {}", problem.advice);
    }
    if found.state == "OK" {
        println!("The cluster is healthy.");
    }
}

pub fn events(found: &Events) {
    let oldest_first = found.events.iter().rev();
    let rows = oldest_first.map(|one| row![short_time(&one.time), one.severity, one.kind, one.actor, one.message]);
    table(&["time", "severity", "kind", "actor", "message"], rows);
}

pub fn flows(found: &Flows) {
    let row = |flow: &Flow| {
        let lag = flow.lag_seconds.map(|seconds| format!("{seconds:.1} s")).or_else(|| flow.retained_bytes.map(size));
        let error = flow.error.as_ref().or(flow.stopped.as_ref());
        row![flow.kind, flow.database, flow.name, flow.state, lag, flow.detail, error]
    };
    table(&["kind", "database", "name", "state", "lag", "detail", "error"], found.flows.iter().map(row));
    found.unreachable.iter().for_each(|node| eprintln!("compute {node} does not answer"));
}

pub fn storage(found: &ClusterStorage, deleted: &DeletedResources) {
    // A deleted branch has given up its name, and is listed by its number.
    let name = |branch: &BranchStorage| match deleted.deleted.iter().find(|one| one.id == branch.branch) {
        Some(one) => format!("{} (deleted)", one.former_name),
        None => branch.branch.clone(),
    };
    let of_branch =
        |one: &BranchStorage| row![name(one), size(one.present_bytes), size(one.history_bytes), size(one.own_bytes)];
    table(&["branch", "present", "history", "own"], found.branches.iter().map(of_branch));
    println!();
    let of_shard = |branch: &BranchStorage, shard: &ShardStorage| {
        row![
            name(branch),
            shard.shard,
            shard.state,
            shard.owner,
            size(shard.present_bytes),
            size(shard.history_bytes),
            shard.layers,
            shard.garbage_objects,
            shard.horizon_lsn,
            shard.durable_lsn,
            shard.detail
        ]
    };
    table(
        &[
            "branch", "shard", "state", "owner", "present", "history", "layers", "garbage", "horizon", "durable",
            "detail",
        ],
        found.branches.iter().flat_map(|branch| branch.shards.iter().map(|shard| of_shard(branch, shard))),
    );
}

/// The result of `ctl connection`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Connection {
    #[serde(flatten)]
    pub endpoints: Endpoints,
    pub connection_string: Option<String>,
}

pub fn connection(found: &Connection) {
    println!("writes  {}", found.connection_string.as_deref().unwrap_or("unknown: set --write-address"));
    if let Some(reads) = &found.endpoints.read_connection_string {
        println!("reads   {reads}");
    }
}

fn unreachable(nodes: &[String]) {
    nodes.iter().for_each(|node| println!("compute {node} does not answer"));
}

pub fn sessions(found: &Sessions) {
    let headings = [
        "node",
        "pid",
        "user",
        "database",
        "application",
        "client",
        "state",
        "wait",
        "blockedBy",
        "transactionSeconds",
        "statementSeconds",
        "statement",
    ];
    let rows = found.sessions.iter().map(|one| {
        row![
            one.node,
            one.pid,
            one.user,
            one.database,
            one.application,
            one.client,
            one.state,
            one.wait,
            one.blocked_by,
            one.transaction_seconds,
            one.statement_seconds,
            one.statement
        ]
    });
    table(&headings, rows);
    if !found.gateways.is_empty() {
        let rows = found.gateways.iter().map(|one| {
            let pinned: Vec<String> = one.pinned.iter().map(|(reason, count)| format!("{reason}: {count}")).collect();
            row![one.gateway, one.attached, one.parked, one.waiting, pinned.join(", ")]
        });
        println!();
        table(&["gateway", "attached", "parked", "waiting", "pinned"], rows);
    }
    unreachable(&found.unreachable);
}

pub fn locks(found: &Sessions) {
    let rows = found.locks.iter().map(|lock| {
        let session = found.sessions.iter().find(|one| one.node == lock.node && one.pid == lock.pid);
        let application = session.map(|one| &one.application);
        let transaction_seconds = session.and_then(|one| one.transaction_seconds);
        row![lock.node, lock.pid, lock.kind, lock.object, lock.mode, lock.granted, application, transaction_seconds]
    });
    table(&["node", "pid", "kind", "object", "mode", "granted", "application", "transactionSeconds"], rows);
    unreachable(&found.unreachable);
}

pub fn tables(found: &Tables) {
    let row = |one: &Table| {
        let index_scans: u64 = one.indexes.iter().map(|index| index.scans).sum();
        let unused = one.indexes.iter().filter(|index| index.scans == 0 && !index.is_constraint);
        let unused = unused.map(|index| index.name.as_str()).collect::<Vec<_>>().join(", ");
        row![
            one.schema,
            one.name,
            one.owner,
            one.rows,
            size(one.table_bytes),
            size(one.index_bytes),
            one.sequential_scans,
            index_scans,
            unused
        ]
    };
    let headings =
        ["schema", "name", "owner", "rows", "table", "indexes", "seq scans", "index scans", "unused indexes"];
    table(&headings, found.tables.iter().map(row));
    println!("\ntables: {}, size: {} (estimates)", found.table_count, size(found.total_bytes));
    if found.counted_computes != 0 {
        println!("computes: {}, scans counted since: {}", found.counted_computes, short_time(&found.counted_since));
    }
    unreachable(&found.unreachable);
}

/// The shares of the wait events, the largest first.
fn waits(seconds: &BTreeMap<String, f64>, load_seconds: f64) -> String {
    let mut shares: Vec<_> = seconds.iter().map(|(name, seconds)| (name, 100.0 * seconds / load_seconds)).collect();
    shares.sort_by(|one, other| other.1.total_cmp(&one.1));
    shares.iter().map(|(name, share)| format!("{name} {share:.0}%")).collect::<Vec<_>>().join(", ")
}

pub fn insights(found: &Insights) {
    let seconds = found.observed_seconds;
    let active = |load_seconds: f64| format!("{:.2}", load_seconds / seconds.max(1) as f64);
    let all_waits = waits(&found.waits, found.load_seconds);
    println!("{} active sessions on average over {seconds} s   {all_waits}\n", active(found.load_seconds));
    let row = |one: &StatementInsight| {
        let mean = (one.calls > 0).then(|| format!("{:.2}", one.total_ms / one.calls as f64));
        row![
            active(one.load_seconds),
            waits(&one.waits, one.load_seconds),
            one.calls,
            mean,
            one.database,
            one.statement
        ]
    };
    let statements = found.statements.iter().take(TOP_STATEMENTS);
    table(&["load", "waits", "calls", "mean ms", "database", "statement"], statements.map(row));
    println!();
    for (heading, shares) in [
        ("database", &found.databases),
        ("role", &found.roles),
        ("application", &found.applications),
        ("address", &found.addresses),
    ] {
        let row = |one: &LoadShare| {
            let name = one.name.as_deref().unwrap_or("(others)");
            row![active(one.load_seconds), waits(&one.waits, one.load_seconds), name]
        };
        table(&["load", "waits", heading], shares.iter().map(row));
        println!();
    }
    let row = |tier: &CacheTier| row![tier.tier, tier.pages, tier.hit_rate.map(|rate| format!("{:.2}%", 100.0 * rate))];
    table(&["tier", "pages", "hit rate"], found.cache_tiers.iter().map(row));
    println!("\nworking set {}, cache in memory {}", size(found.working_set_bytes), size(found.cache_bytes));
}

pub fn plans(found: &Plans) {
    for plan in &found.plans {
        let calls = plan.calls;
        let mean = if calls > 0 { format!(", mean {:.3} ms", plan.total_ms / calls as f64) } else { String::new() };
        let change = plan.previous_plan_id.as_ref().map(|id| format!(", CHANGED from {id}")).unwrap_or_default();
        let origin = format!("plan {}{change}; {} in {} on {}", plan.plan_id, plan.role, plan.database, plan.node);
        println!("{}\n  {}", printable(&plan.statement), printable(&origin));
        println!("  {} to {}, {calls} calls{mean}", short_time(&plan.first_use_time), short_time(&plan.last_use_time));
        cell(&plan.plan).lines().for_each(|line| println!("    {}", printable(line)));
        println!();
    }
    println!("plans: {}", found.plans.len());
    unreachable(&found.unreachable);
}

pub fn roles(found: &Roles) {
    let rows = found.roles.iter().map(|role| row![role.name, role.attributes, role.has_password, role.member_of]);
    table(&["name", "attributes", "hasPassword", "memberOf"], rows);
    println!();
    let rows = found.databases.iter().map(|one| row![one.name, one.owner, one.collation, one.allows_connections]);
    table(&["name", "owner", "collation", "allowsConnections"], rows);
    println!("\nroles: {}, databases: {}", found.role_count, found.databases.len());
}

/// Prints the differences in `database`, and names the `others` that were not compared.
pub fn schema_diff(found: &SchemaDiff, database: &str, others: &[String]) {
    for one in &found.differences {
        let part = if one.part.is_empty() { String::new() } else { format!(" {} of", one.part) };
        let title = format!("{} {}{part} {}", one.change.to_lowercase(), one.kind, one.object);
        println!("{}", printable(&title));
        for (sign, side) in [('-', &one.before), ('+', &one.after)] {
            cell(side).lines().for_each(|line| println!("  {sign} {}", printable(line)));
        }
    }
    match found.difference_count {
        0 => println!("The database \"{}\" has the same schema in both branches.", printable(database)),
        1 => println!("\n1 difference"),
        count => println!("\n{count} differences"),
    }
    let omitted = found.difference_count.saturating_sub(found.differences.len() as u64);
    if omitted > 0 {
        println!("Not shown: {omitted}.");
    }
    if !others.is_empty() {
        println!("Not compared: {}. Choose one with --database.", printable(&others.join(", ")));
    }
}

pub fn charts(found: &Charts) {
    let all = found.charts.iter().flat_map(|chart| chart.series.iter().map(move |series| (chart, series)));
    let rows = all.filter_map(|(chart, series)| {
        let values: Vec<f64> = series.values.iter().flatten().copied().collect();
        let last = format!("{:.2}", values.last()?);
        let mean = format!("{:.2}", values.iter().sum::<f64>() / values.len() as f64);
        let highest = format!("{:.2}", values.iter().copied().fold(0.0, f64::max));
        Some(row![chart.name, cell(&chart.unit).to_lowercase(), last, mean, highest, series.name])
    });
    table(&["chart", "unit", "last", "mean", "highest", "series"], rows);
}

pub fn sql(found: &SqlAnswer) {
    for result in &found.results {
        if result.columns.is_empty() {
            println!("done; rows affected: {}", result.row_count);
            continue;
        }
        let names: Vec<&str> = result.columns.iter().map(String::as_str).collect();
        table(&names, result.rows.iter().map(|row| row.iter().map(cell).collect()));
        println!("(rows: {} of {})", result.rows.len(), result.row_count);
    }
    if let Some(plan) = &found.plan {
        explained(plan);
    }
    for line in found.notices.iter().chain(found.failure.iter().flat_map(|failure| &failure.details)) {
        println!("{}", printable(line));
    }
}

/// Prints the output of `EXPLAIN (FORMAT JSON)`. PostgreSQL defines its keys, and each kind of node has others, so it has no type.
fn explained(plan: &Value) {
    let mut nodes = vec![(&plan[0]["Plan"], 0)];
    while let Some((node, depth)) = nodes.pop() {
        let Some(properties) = node.as_object() else { continue };
        let indent = "   ".repeat(depth);
        println!("{indent}-> {}", printable(&cell(&node["Node Type"])));
        for (name, value) in properties.iter().filter(|(name, _)| !["Node Type", "Plans"].contains(&name.as_str())) {
            println!("{indent}     {name}: {}", printable(&cell(value)));
        }
        nodes.extend(node["Plans"].as_array().into_iter().flatten().rev().map(|child| (child, depth + 1)));
    }
}
