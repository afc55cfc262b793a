//! Query insights: the load of a branch by statement, wait event, database, role and client, and its reads by cache tier.

pub(super) mod plans;

use std::collections::{BTreeMap, HashMap};

use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::parameters::Parameters;
use super::{Answer, Dimension, INTERVAL_SECONDS, Interval, Shared};
use crate::admin::{Failures, Scope, json};

/// The maximum number of databases, roles, applications or addresses in a response.
const MAX_SHARES: usize = 20;
/// The maximum number of statements in a response.
const MAX_STATEMENTS: usize = 50;
/// The tiers of [`Interval::page_reads`].
pub(super) const CACHE_TIERS: [&str; 4] = ["memory", "disk cache", "cache nodes", "page servers"];

/// The share of one statement in the load.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct StatementInsight {
    /// The database.
    pub database: String,
    /// The beginning of the statement, without literals.
    pub statement: String,
    /// Time that sessions spent in it, from four samples a second. Includes waits, and executions that failed or still run.
    pub load_seconds: f64,
    /// That time by wait event.
    pub waits: BTreeMap<String, f64>,
    /// Executions that completed in intervals in which it was among the 16 costliest statements of its compute.
    pub calls: u64,
    /// The rows of these executions.
    pub rows: u64,
    /// The total time of these executions.
    pub total_ms: f64,
}

/// The share of one database, role, application or client address in the load.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LoadShare {
    /// Its name, which is empty for sessions without one. Absent for the sum of all others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Time that its sessions spent in statements.
    pub load_seconds: f64,
    /// That time by wait event.
    pub waits: BTreeMap<String, f64>,
}

/// The page reads that one cache tier served.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CacheTier {
    /// `memory`, `disk cache`, `cache nodes` or `page servers`.
    pub tier: String,
    /// The number of pages served.
    pub pages: u64,
    /// The share, 0 to 1, of the reads that missed all faster tiers. Absent if there were none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hit_rate: Option<f64>,
}

/// The load of a branch over some time.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Insights {
    /// The part of the time for which there is history.
    pub observed_seconds: u64,
    /// Time that sessions spent in statements. Divided by `observedSeconds` it is the average number of active sessions.
    pub load_seconds: f64,
    /// That time by wait event.
    pub waits: BTreeMap<String, f64>,
    /// The 50 statements with the highest load.
    pub statements: Vec<StatementInsight>,
    /// The 20 roles with the highest load, by the role that has logged in.
    pub roles: Vec<LoadShare>,
    /// The same by `application_name`.
    pub applications: Vec<LoadShare>,
    /// The same by client address, without the port.
    pub addresses: Vec<LoadShare>,
    /// The same by database.
    #[serde(default)]
    pub databases: Vec<LoadShare>,
    /// Reads of pages, from the fastest tier to the slowest.
    pub cache_tiers: Vec<CacheTier>,
    /// Distinct pages that were used in the last five minutes, on the compute that used the most.
    pub working_set_bytes: u64,
    /// Capacity of that compute's page cache in memory.
    pub cache_bytes: u64,
}

/// Returns the fraction of the reads reaching a cache tier that this tier served.
pub(super) fn hit_rate(pages: &[u64; 4], tier: usize) -> Option<f64> {
    let reached: u64 = pages[tier..].iter().sum();
    (reached > 0).then(|| pages[tier] as f64 / reached as f64)
}

pub(super) fn page_reads(intervals: &[&Interval]) -> [u64; 4] {
    std::array::from_fn(|tier| intervals.iter().map(|interval| interval.page_reads[tier]).sum())
}

/// Returns the number of distinct times among intervals that are sorted by time. A summary counts as the number of
/// intervals that it adds up.
pub(super) fn ticks(intervals: &[&Interval]) -> u64 {
    let of_time = |same_time: &[&Interval]| same_time.iter().map(|interval| interval.summed).fold(1, u64::max);
    intervals.chunk_by(|one, other| one.time == other.time).map(of_time).sum()
}

/// The largest shares of a dimension in descending order, and then the sum of the rest.
pub(super) fn shares(intervals: &[&Interval], dimension: Dimension) -> Vec<LoadShare> {
    let all = intervals.iter().flat_map(|interval| &interval.shares).filter(|share| share.dimension == dimension);
    largest_shares(all.map(|share| (share.name.as_deref(), &*share.wait, share.seconds)))
}

/// The largest shares of databases in descending order, and then the sum of the rest.
pub(super) fn database_shares(intervals: &[&Interval]) -> Vec<LoadShare> {
    let all = intervals.iter().flat_map(|interval| &interval.load);
    largest_shares(all.map(|load| (Some(&*load.database).filter(|name| !name.is_empty()), &*load.wait, load.seconds)))
}

/// Adds up entries of a name, a wait event and seconds. Entries without a name count towards the rest.
fn largest_shares<'a>(entries: impl Iterator<Item = (Option<&'a str>, &'a str, f64)> + Clone) -> Vec<LoadShare> {
    let mut totals = HashMap::<&str, f64>::new();
    for (name, _, seconds) in entries.clone() {
        if let Some(name) = name {
            *totals.entry(name).or_default() += seconds;
        }
    }
    let mut ranked: Vec<_> = totals.into_iter().collect();
    ranked.sort_by(|one, other| other.1.total_cmp(&one.1).then(one.0.cmp(other.0)));
    ranked.truncate(MAX_SHARES);
    let names = ranked.iter().map(|(name, _)| Some((*name).to_owned())).chain([None]);
    let mut shares: Vec<_> = names.map(|name| LoadShare { name, ..LoadShare::default() }).collect();
    for (name, wait, seconds) in entries {
        let rank = ranked.iter().position(|(known, _)| name == Some(*known));
        let sum = &mut shares[rank.unwrap_or(ranked.len())];
        sum.load_seconds += seconds;
        *sum.waits.entry(wait.to_owned()).or_default() += seconds;
    }
    shares.retain(|share| !share.waits.is_empty());
    shares
}

pub(super) fn summarize(intervals: &[&Interval]) -> Insights {
    let mut waits = BTreeMap::<&str, f64>::new();
    let mut by_statement = HashMap::<(&str, &str), (StatementInsight, BTreeMap<&str, f64>)>::new();
    for interval in intervals {
        for load in &interval.load {
            *waits.entry(&*load.wait).or_default() += load.seconds;
            let (insight, waits) = by_statement.entry((&*load.database, &*load.statement)).or_default();
            insight.load_seconds += load.seconds;
            *waits.entry(&*load.wait).or_default() += load.seconds;
        }
        for cost in &interval.statements {
            let (insight, _) = by_statement.entry((&*cost.database, &*cost.statement)).or_default();
            insight.calls += cost.calls;
            insight.rows += cost.rows;
            insight.total_ms += cost.total_ms;
        }
    }
    let owned = |waits: BTreeMap<&str, f64>| -> BTreeMap<String, f64> {
        waits.into_iter().map(|(wait, seconds)| (wait.to_owned(), seconds)).collect()
    };
    let mut ranked: Vec<_> = by_statement.into_iter().filter(|((_, statement), _)| !statement.is_empty()).collect();
    // A statement that no sample has met is ranked by its measured time.
    let weight = |insight: &StatementInsight| insight.load_seconds.max(insight.total_ms / 1e3);
    ranked.sort_by(|(one_key, (one, _)), (other_key, (other, _))| {
        weight(other).total_cmp(&weight(one)).then(one_key.cmp(other_key))
    });
    let statements =
        ranked.into_iter().take(MAX_STATEMENTS).map(|((database, statement), (insight, waits))| StatementInsight {
            database: database.to_owned(),
            statement: statement.to_owned(),
            waits: owned(waits),
            ..insight
        });
    let pages = page_reads(intervals);
    let cache_tiers = CACHE_TIERS.iter().enumerate().map(|(at, tier)| CacheTier {
        tier: (*tier).to_owned(),
        pages: pages[at],
        hit_rate: hit_rate(&pages, at),
    });
    let newest = intervals.chunk_by(|one, other| one.time == other.time).next_back().unwrap_or_default();
    let largest = newest.iter().max_by_key(|interval| interval.working_set_bytes);
    Insights {
        observed_seconds: ticks(intervals) * INTERVAL_SECONDS,
        load_seconds: waits.values().fold(0.0, |sum, seconds| sum + seconds),
        waits: owned(waits),
        statements: statements.collect(),
        roles: shares(intervals, Dimension::Role),
        applications: shares(intervals, Dimension::Application),
        addresses: shares(intervals, Dimension::Address),
        databases: database_shares(intervals),
        cache_tiers: cache_tiers.collect(),
        working_set_bytes: largest.map_or(0, |interval| interval.working_set_bytes),
        cache_bytes: largest.map_or(0, |interval| interval.cache_bytes),
    }
}

/// Returns the load of a branch by statement, wait event, database, role and client, its cache hit rates, and its working set.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/insights",
    params(("cluster" = String, Path), ("branch" = String, Path),
        ("seconds" = Option<u32>, Query, description = "The time range in seconds, 60 to 2592000; by default 3600"),
        ("node" = Option<String>, Query, description = "One compute; by default all computes of the branch")),
    responses((status = 200, body = Insights), Failures))]
pub(super) async fn get_insights(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Read, &path).await?;
    let parameters = Parameters::parse(query.as_deref(), &["seconds", "node"])?;
    let seconds = parameters.seconds()?;
    let since = console.now_seconds().saturating_sub(seconds);
    let insights = console
        .read_history(&branch, seconds, |history, _| {
            summarize(&history.of_branch(&branch, parameters.text("node"), since))
        })
        .await?;
    Ok(json(&insights))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::Share;

    #[test]
    fn the_smaller_shares_are_summed_up() {
        let share = |dimension, name: Option<u32>, seconds: u32| Share {
            dimension,
            name: name.map(|name| name.to_string().into()),
            wait: "CPU".into(),
            seconds: seconds.into(),
        };
        let named = (1..=23).map(|number| share(Dimension::Role, Some(number), number));
        let others = [share(Dimension::Role, None, 100), share(Dimension::Address, Some(23), 7)];
        let interval = Interval { shares: named.chain(others).collect(), ..Interval::default() };
        let found = shares(&[&interval, &interval], Dimension::Role);
        let row = |at: usize| (found[at].name.as_deref(), found[at].load_seconds);
        assert_eq!((found.len(), row(0), row(MAX_SHARES)), (MAX_SHARES + 1, (Some("23"), 46.0), (None, 212.0)));
    }
}
