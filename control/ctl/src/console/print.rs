//! The admin API's answers as tables for a terminal.

use serde_json::Value;

use crate::api::{short_time, text};
use crate::output::{cell, fields, printable, size, table};

/// Statements that `ctl insights` shows.
const TOP_STATEMENTS: usize = 20;

pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(0.0)
}

pub fn health(found: &Value) {
    if !list(&found["processes"]).is_empty() {
        fields(&found["processes"], &["tier", "id", "state", "address", "detail"]);
        println!();
    }
    for problem in list(&found["problems"]) {
        println!("{}: {}", text(problem, "severity"), printable(text(problem, "message")));
        println!("  {}", text(problem, "advice"));
    }
    if found["state"] == "OK" {
        println!("The cluster is healthy.");
    }
}

pub fn events(found: &Value) {
    let row = |event: &Value| {
        let fields = ["severity", "kind", "actor", "message"].map(|field| cell(&event[field]));
        [short_time(event, "time")].into_iter().chain(fields).collect()
    };
    table(&["time", "severity", "kind", "actor", "message"], list(&found["events"]).iter().rev().map(row));
}

pub fn flows(found: &Value) {
    let row = |flow: &Value| {
        let lag = flow["lagSeconds"].as_f64().map(|seconds| format!("{seconds:.1} s"));
        let lag = lag.or_else(|| flow.get("retainedBytes").map(size)).unwrap_or_default();
        let names = ["kind", "database", "name", "state"].map(|field| cell(&flow[field]));
        names
            .into_iter()
            .chain([lag, cell(&flow["detail"]), cell(flow.get("error").unwrap_or(&flow["stopped"]))])
            .collect()
    };
    table(&["kind", "database", "name", "state", "lag", "detail", "error"], list(&found["flows"]).iter().map(row));
    list(&found["unreachable"]).iter().for_each(|node| eprintln!("compute {} does not answer", cell(node)));
}

pub fn storage(found: &Value) {
    let branches = list(&found["branches"]);
    let of_branch = |branch: &Value| {
        let sizes = ["presentBytes", "historyBytes", "ownBytes"].map(|field| size(&branch[field]));
        [cell(&branch["branch"])].into_iter().chain(sizes).collect()
    };
    table(&["branch", "present", "history", "own"], branches.iter().map(of_branch));
    println!();
    let of_shard = |branch: &Value, shard: &Value| {
        let names = [&branch["branch"], &shard["shard"], &shard["state"], &shard["owner"]].map(cell);
        let sizes = ["presentBytes", "historyBytes"].map(|field| size(&shard[field]));
        let rest = ["layers", "garbageObjects", "horizonLsn", "durableLsn", "detail"].map(|field| cell(&shard[field]));
        [&names[..], &sizes, &rest].concat()
    };
    table(
        &[
            "branch", "shard", "state", "owner", "present", "history", "layers", "garbage", "horizon", "durable",
            "detail",
        ],
        branches.iter().flat_map(|branch| list(&branch["shards"]).iter().map(|shard| of_shard(branch, shard))),
    );
}

pub fn connection(found: &Value) {
    println!("writes  {}", found["connectionString"].as_str().unwrap_or("unknown: set --write-address"));
    if let Some(reads) = found["readConnectionString"].as_str() {
        println!("reads   {reads}");
    }
}

fn unreachable(found: &Value) {
    list(&found["unreachable"]).iter().for_each(|node| println!("compute {} does not answer", cell(node)));
}

pub fn sessions(found: &Value) {
    let names =
        ["node", "pid", "user", "database", "client", "state", "wait", "blockedBy", "statementSeconds", "statement"];
    fields(&found["sessions"], &names);
    unreachable(found);
}

pub fn locks(found: &Value) {
    fields(&found["locks"], &["node", "pid", "kind", "object", "mode", "granted"]);
    unreachable(found);
}

pub fn tables(found: &Value) {
    let row = |one: &Value| {
        let names = ["schema", "name", "owner", "rows"].map(|name| cell(&one[name]));
        let index_scans: u64 = list(&one["indexes"]).iter().filter_map(|index| index["scans"].as_u64()).sum();
        let unused = list(&one["indexes"]).iter().filter(|index| index["scans"] == 0 && index["isConstraint"] == false);
        let unused = unused.map(|index| cell(&index["name"])).collect::<Vec<_>>().join(", ");
        let usage = [cell(&one["sequentialScans"]), index_scans.to_string(), unused];
        names
            .into_iter()
            .chain([size(&one["tableBytes"]), size(&one["indexBytes"])])
            .chain(usage)
            .collect::<Vec<String>>()
    };
    let headings =
        ["schema", "name", "owner", "rows", "table", "indexes", "seq scans", "index scans", "unused indexes"];
    table(&headings, list(&found["tables"]).iter().map(row));
    println!("\ntables: {}, size: {} (estimates)", found["tableCount"], size(&found["totalBytes"]));
    if found["countedComputes"] != 0 {
        println!("computes: {}, scans counted since: {}", found["countedComputes"], short_time(found, "countedSince"));
    }
    unreachable(found);
}

/// The shares of the wait events, the largest first.
fn waits(found: &Value) -> String {
    let all = found["waits"].as_object().into_iter().flatten();
    let mut shares: Vec<_> =
        all.map(|(name, seconds)| (name, 100.0 * number(seconds) / number(&found["loadSeconds"]))).collect();
    shares.sort_by(|one, other| other.1.total_cmp(&one.1));
    shares.iter().map(|(name, share)| format!("{name} {share:.0}%")).collect::<Vec<_>>().join(", ")
}

pub fn insights(found: &Value) {
    let seconds = number(&found["observedSeconds"]);
    let active = |one: &Value| format!("{:.2}", number(&one["loadSeconds"]) / seconds.max(1.0));
    println!("{} active sessions on average over {seconds} s   {}\n", active(found), waits(found));
    let row = |one: &Value| {
        let calls = number(&one["calls"]);
        let mean = if calls > 0.0 { format!("{:.2}", number(&one["totalMs"]) / calls) } else { String::new() };
        vec![active(one), waits(one), cell(&one["calls"]), mean, cell(&one["database"]), cell(&one["statement"])]
    };
    let statements = list(&found["statements"]).iter().take(TOP_STATEMENTS);
    table(&["load", "waits", "calls", "mean ms", "database", "statement"], statements.map(row));
    println!();
    for (heading, field) in [("role", "roles"), ("application", "applications"), ("address", "addresses")] {
        let row = |one: &Value| vec![active(one), waits(one), one.get("name").map_or("(others)".to_owned(), cell)];
        table(&["load", "waits", heading], list(&found[field]).iter().map(row));
        println!();
    }
    let row = |tier: &Value| {
        let rate = tier["hitRate"].as_f64().map(|rate| format!("{:.2}%", 100.0 * rate));
        vec![cell(&tier["tier"]), cell(&tier["pages"]), rate.unwrap_or_default()]
    };
    table(&["tier", "pages", "hit rate"], list(&found["cacheTiers"]).iter().map(row));
    println!("\nworking set {}, cache in memory {}", size(&found["workingSetBytes"]), size(&found["cacheBytes"]));
}

pub fn plans(found: &Value) {
    for plan in list(&found["plans"]) {
        let (calls, total_ms) = (number(&plan["calls"]), number(&plan["totalMs"]));
        let mean = if calls > 0.0 { format!(", mean {:.3} ms", total_ms / calls) } else { String::new() };
        let change = plan.get("previousPlanId").map(|id| format!(", CHANGED from {}", cell(id))).unwrap_or_default();
        let [id, node, role, database, statement] =
            ["planId", "node", "role", "database", "statement"].map(|field| printable(text(plan, field)));
        println!("{statement}\n  plan {id}{change}; {role} in {database} on {node}");
        println!("  {} to {}, {calls} calls{mean}", short_time(plan, "firstUseTime"), short_time(plan, "lastUseTime"));
        text(plan, "plan").lines().for_each(|line| println!("    {}", printable(line)));
        println!();
    }
    println!("plans: {}", list(&found["plans"]).len());
    unreachable(found);
}

pub fn roles(found: &Value) {
    fields(&found["roles"], &["name", "attributes", "hasPassword", "memberOf"]);
    println!();
    fields(&found["databases"], &["name", "owner", "collation", "allowsConnections"]);
    println!("\nroles: {}, databases: {}", found["roleCount"], list(&found["databases"]).len());
}

pub fn schema_diff(found: &Value) {
    let differences = list(&found["differences"]);
    for one in differences {
        let part = one.get("part").map(|part| format!(" {} of", cell(part))).unwrap_or_default();
        let title =
            format!("{} {}{part} {}", text(one, "change").to_lowercase(), text(one, "kind"), text(one, "object"));
        println!("{}", printable(&title));
        for (sign, side) in [('-', "before"), ('+', "after")] {
            text(one, side).lines().for_each(|line| println!("  {sign} {}", printable(line)));
        }
    }
    match found["differenceCount"].as_u64().unwrap_or(0) {
        0 => println!("The schemas are equal."),
        count => println!("\ndifferences: {} of {count}", differences.len()),
    }
}

pub fn charts(found: &Value) {
    let all = list(&found["charts"])
        .iter()
        .flat_map(|chart| list(&chart["series"]).iter().map(move |series| (chart, series)));
    let rows = all.filter_map(|(chart, series)| {
        let values: Vec<f64> = list(&series["values"]).iter().filter_map(Value::as_f64).collect();
        let (mean, highest) =
            (values.iter().sum::<f64>() / values.len() as f64, values.iter().copied().fold(0.0, f64::max));
        let [last, mean, highest] = [*values.last()?, mean, highest].map(|value| format!("{value:.2}"));
        Some(vec![cell(&chart["name"]), text(chart, "unit").to_lowercase(), last, mean, highest, cell(&series["name"])])
    });
    table(&["chart", "unit", "last", "mean", "highest", "series"], rows);
}

pub fn sql(found: &Value) {
    for result in list(&found["results"]) {
        let (columns, rows) = (list(&result["columns"]), list(&result["rows"]));
        if columns.is_empty() {
            println!("done; rows affected: {}", result["rowCount"]);
            continue;
        }
        let names: Vec<&str> = columns.iter().filter_map(Value::as_str).collect();
        table(&names, rows.iter().map(|row| list(row).iter().map(cell).collect()));
        println!("(rows: {} of {})", rows.len(), result["rowCount"]);
    }
    let mut nodes = vec![(&found["plan"][0]["Plan"], 0)];
    while let Some((node, depth)) = nodes.pop() {
        let Some(properties) = node.as_object() else { continue };
        let indent = "   ".repeat(depth);
        println!("{indent}-> {}", printable(text(node, "Node Type")));
        for (name, value) in properties.iter().filter(|(name, _)| !["Node Type", "Plans"].contains(&name.as_str())) {
            println!("{indent}     {name}: {}", printable(&cell(value)));
        }
        nodes.extend(list(&node["Plans"]).iter().rev().map(|child| (child, depth + 1)));
    }
    for line in list(&found["notices"]).iter().chain(list(&found["failure"]["details"])) {
        println!("{}", printable(&cell(line)));
    }
}
