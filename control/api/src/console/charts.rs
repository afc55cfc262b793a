//! Charts of a branch's history: the series, and their route.

use std::collections::BTreeSet;

use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::drawing::{self, Chart, Frame, Series, Unit};
use super::insights::{CACHE_TIERS, database_shares, hit_rate, page_reads, shares, summarize, ticks};
use super::parameters::Parameters;
use super::{
    Answer, Dimension, History, INTERVAL_SECONDS, Interval, Load, Share, Shared, StatementCost, invalid, time_text,
};
use crate::admin::{ErrorBody, Failures, Scope, json};

/// The maximum number of points in a series.
const POINTS: u64 = 120;
/// The number of statements that get their own series.
const TOP_STATEMENTS: usize = 6;
/// Colours that are distinct on a light and on a dark background. The seventh is for "other".
const COLORS: [u32; 9] = [0x14a88b, 0xe5604d, 0x4c8dee, 0xe9a23b, 0xa472e6, 0xd96aa7, 0x8b95a3, 0xa8763e, 0x3fb8d4];
const WAITS: [&str; 9] = ["CPU", "Lock", "PageRead", "Log", "Backpressure", "Client", "Sleep", "Budget", "ReadPool"];
const NAMES: [&str; 18] = [
    "load",
    "statements",
    "transactions",
    "latency",
    "sessions",
    "log",
    "lag",
    "hitRate",
    "pageReads",
    "workingSet",
    "databases",
    "roles",
    "applications",
    "addresses",
    "cpu",
    "memory",
    "budgetCpu",
    "budgetWaits",
];

/// Charts for one time range.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Charts {
    /// The end of the first step, in RFC 3339 format.
    pub start_time: String,
    /// The time from one value to the next.
    pub step_seconds: u64,
    /// Pixels between the left and right edges of a drawing and its first and last values.
    pub margins: Vec<u32>,
    /// The charts.
    pub charts: Vec<Chart>,
}

/// The history intervals, grouped by the time step of a chart.
struct Steps<'a>(Vec<&'a [&'a Interval]>);

impl Steps<'_> {
    fn series(&self, name: &str, color: usize, value: impl Fn(&[&Interval]) -> Option<f64>) -> Series {
        let rounded = |value: f64| (value * 1e3).round() / 1e3 + 0.0;
        let values = self.0.iter().map(|step| if step.is_empty() { None } else { value(step).map(rounded) });
        Series { name: name.to_owned(), color: COLORS[color], values: values.collect() }
    }

    /// Returns a series in which a value is summed over the computes and averaged over each time step.
    fn level(&self, name: &str, color: usize, of: impl Fn(&Interval) -> f64) -> Series {
        self.series(name, color, |step| {
            Some(step.iter().map(|interval| of(interval)).sum::<f64>() / ticks(step) as f64)
        })
    }

    fn rate(&self, name: &str, color: usize, of: impl Fn(&Interval) -> f64) -> Series {
        self.level(name, color, |interval| of(interval) / INTERVAL_SECONDS as f64)
    }

    fn maximum(&self, name: &str, color: usize, of: impl Fn(&Interval) -> Option<f64>) -> Series {
        self.series(name, color, |step| step.iter().filter_map(|interval| of(interval)).reduce(f64::max))
    }

    fn load(&self, name: &str, color: usize, counts: impl Fn(&Load) -> bool) -> Series {
        self.rate(name, color, |interval| {
            interval.load.iter().filter(|load| counts(load)).map(|load| load.seconds).sum()
        })
    }
}

fn by_statement(steps: &Steps<'_>, intervals: &[&Interval]) -> Vec<Series> {
    let mut top = summarize(intervals).statements;
    top.truncate(TOP_STATEMENTS);
    let rank =
        |load: &Load| top.iter().position(|one| *one.statement == *load.statement && *one.database == *load.database);
    let own = top.iter().enumerate().map(|(at, one)| steps.load(&one.statement, at, |load| rank(load) == Some(at)));
    own.chain([steps.load("other", TOP_STATEMENTS, |load| rank(load).is_none())]).collect()
}

fn by_database(steps: &Steps<'_>, intervals: &[&Interval]) -> Vec<Series> {
    let top: Vec<_> = database_shares(intervals).into_iter().filter_map(|one| one.name).take(TOP_STATEMENTS).collect();
    let rank = |load: &Load| top.iter().position(|name| **name == *load.database);
    let own = top.iter().enumerate().map(|(at, name)| steps.load(name, at, |load| rank(load) == Some(at)));
    own.chain([steps.load("other", TOP_STATEMENTS, |load| rank(load).is_none())]).collect()
}

fn by_share(steps: &Steps<'_>, intervals: &[&Interval], dimension: Dimension) -> Vec<Series> {
    by_share_of(steps, intervals, dimension, None)
}

/// The time of each name with one wait event, or with all.
fn by_share_of(steps: &Steps<'_>, intervals: &[&Interval], dimension: Dimension, wait: Option<&str>) -> Vec<Series> {
    let top: Vec<_> =
        shares(intervals, dimension).into_iter().filter_map(|one| one.name).take(TOP_STATEMENTS).collect();
    let series = |name: &str, rank: Option<usize>| {
        let counts = |share: &&Share| {
            share.dimension == dimension
                && wait.is_none_or(|wait| &*share.wait == wait)
                && top.iter().position(|name| share.name.as_deref() == Some(name)) == rank
        };
        let seconds = |interval: &Interval| interval.shares.iter().filter(counts).map(|share| share.seconds).sum();
        steps.rate(name, rank.unwrap_or(TOP_STATEMENTS), seconds)
    };
    let own = top.iter().enumerate().map(|(at, name)| series(if name.is_empty() { "(none)" } else { name }, Some(at)));
    own.chain([series("other", None)]).collect()
}

/// The mean of a value for each node.
fn by_node(steps: &Steps<'_>, intervals: &[&Interval], of: impl Fn(&Interval) -> Option<f64>) -> Vec<Series> {
    let nodes: BTreeSet<&str> = intervals.iter().map(|interval| &*interval.node).collect();
    let all = nodes.into_iter().enumerate().map(|(at, node)| {
        steps.series(node, at % COLORS.len(), |step| {
            let own = step.iter().filter(|interval| &*interval.node == node).filter_map(|interval| of(interval));
            let (count, sum) = own.fold((0.0, 0.0), |(count, sum), value| (count + 1.0, sum + value));
            (count > 0.0).then_some(sum / count)
        })
    });
    all.collect()
}

/// The calls of one statement in some intervals, and their time in milliseconds.
fn cost_of(step: &[&Interval], database: &str, statement: &str) -> (f64, f64) {
    let is_meant = |cost: &&StatementCost| &*cost.database == database && &*cost.statement == statement;
    let costs = step.iter().flat_map(|interval| &interval.statements).filter(is_meant);
    costs.fold((0.0, 0.0), |(calls, ms), cost| (calls + cost.calls as f64, ms + cost.total_ms))
}

fn chart(name: &str, steps: &Steps<'_>, intervals: &[&Interval], parameters: &Parameters) -> Result<Chart, ErrorBody> {
    const TIER_COLORS: [usize; 4] = [0, 2, 4, 3];
    let is_used = |series: &Series| series.values.iter().flatten().any(|value| *value > 0.0);
    let (title, unit, stacked, series): (&str, Unit, bool, Vec<Series>) = match name {
        "load" => {
            let all = WAITS.iter().enumerate().map(|(at, wait)| steps.load(wait, at, |load| &*load.wait == *wait));
            let used = all.filter(|series| series.name == "CPU" || is_used(series));
            ("Active sessions by wait event", Unit::Count, true, used.collect())
        }
        "statements" => ("Active sessions by statement", Unit::Count, true, by_statement(steps, intervals)),
        "transactions" => {
            let commits = steps.rate("commits", 0, |interval| interval.commits as f64);
            let rollbacks = steps.rate("rollbacks", 1, |interval| interval.rollbacks as f64);
            ("Transactions per second", Unit::PerSecond, true, vec![commits, rollbacks])
        }
        "latency" => {
            let mean = steps.series("mean", 2, |step| {
                let calls: u64 = step.iter().map(|interval| interval.calls).sum();
                (calls > 0).then(|| step.iter().map(|interval| interval.total_ms).sum::<f64>() / calls as f64)
            });
            ("Statement time", Unit::Milliseconds, false, vec![mean])
        }
        "sessions" => {
            let all = steps.level("connected", 2, |interval| interval.sessions as f64);
            let idle = steps.level("idle in transaction", 3, |interval| interval.idle_in_transaction as f64);
            ("Sessions", Unit::Count, false, vec![all, idle])
        }
        "log" => {
            let written = steps.rate("written", 4, |interval| interval.log_bytes as f64);
            ("Log written per second", Unit::BytesPerSecond, true, vec![written])
        }
        "lag" => {
            let lag = steps.maximum("slowest replica", 3, |interval| interval.lag_seconds.map(|lag| lag * 1e3));
            ("Replica lag", Unit::Milliseconds, false, vec![lag])
        }
        "hitRate" => {
            let of = |tier: usize| {
                steps.series(CACHE_TIERS[tier], TIER_COLORS[tier], |step| {
                    Some(hit_rate(&page_reads(step), tier)? * 100.0)
                })
            };
            let used = (0..3).map(of).filter(|series| series.name == "memory" || is_used(series));
            ("Hit rate by cache tier", Unit::Percent, false, used.collect())
        }
        "pageReads" => {
            let of = |tier: usize| {
                steps.rate(CACHE_TIERS[tier], TIER_COLORS[tier], |interval| interval.page_reads[tier] as f64)
            };
            ("Memory cache misses per second", Unit::PerSecond, true, (1..4).map(of).collect())
        }
        "workingSet" => {
            let used = steps.maximum("used in 5 minutes", 0, |interval| Some(interval.working_set_bytes as f64));
            let cache = steps.maximum("cache in memory", 6, |interval| Some(interval.cache_bytes as f64));
            ("Working set", Unit::Bytes, false, vec![used, cache])
        }
        "databases" => ("Active sessions by database", Unit::Count, true, by_database(steps, intervals)),
        "roles" => ("Active sessions by role", Unit::Count, true, by_share(steps, intervals, Dimension::Role)),
        "applications" => {
            ("Active sessions by application", Unit::Count, true, by_share(steps, intervals, Dimension::Application))
        }
        "addresses" => {
            ("Active sessions by client address", Unit::Count, true, by_share(steps, intervals, Dimension::Address))
        }
        "cpu" => ("CPU cores in use", Unit::Count, false, by_node(steps, intervals, |interval| interval.cpu_cores)),
        "memory" => {
            let used = by_node(steps, intervals, |interval| Some(interval.memory_bytes? as f64));
            ("Memory in use", Unit::Bytes, false, used)
        }
        "budgetCpu" => {
            ("CPU cores by budget", Unit::Count, true, by_share_of(steps, intervals, Dimension::Budget, Some("CPU")))
        }
        "budgetWaits" => {
            let waiting = by_share_of(steps, intervals, Dimension::Budget, Some("Budget"));
            ("Waiting sessions by budget", Unit::Count, true, waiting)
        }
        "statementTime" | "statementCalls" => {
            let Some((database, statement)) = parameters.text("database").zip(parameters.text("statement")) else {
                return Err(invalid(format!("the chart {name} needs the parameters database and statement")));
            };
            let cost = |step: &[&Interval]| cost_of(step, database, statement);
            if name == "statementTime" {
                let mean = |(calls, ms): (f64, f64)| (calls > 0.0).then_some(ms / calls);
                ("Mean time", Unit::Milliseconds, false, vec![steps.series("mean", 2, |step| mean(cost(step)))])
            } else {
                let calls = steps.rate("calls", 0, |interval| cost(&[interval]).0);
                ("Calls per second", Unit::PerSecond, true, vec![calls])
            }
        }
        _ => return Err(invalid(format!("there is no chart {name:?}; there are {}", NAMES.join(", ")))),
    };
    Ok(Chart { name: name.to_owned(), title: title.to_owned(), unit, stacked, series, svg: None })
}

/// Returns the metrics history of a branch as time series, and optionally as SVG drawings.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/charts",
    params(("cluster" = String, Path), ("branch" = String, Path),
        ("charts" = Option<String>, Query, description = "Comma-separated names: load, statements, transactions, latency, sessions, log, lag, hitRate, pageReads, workingSet, databases, roles, applications, addresses, cpu, memory, budgetCpu, budgetWaits; by default all of these. statementTime and statementCalls show one statement"),
        ("database" = Option<String>, Query, description = "The database of that statement"),
        ("statement" = Option<String>, Query, description = "That statement, as the insights give it"),
        ("seconds" = Option<u32>, Query, description = "The time range in seconds, 60 to 2592000; by default 3600"),
        ("node" = Option<String>, Query, description = "One compute; by default all computes of the branch"),
        ("width" = Option<u32>, Query, description = "The width of the SVG drawings in pixels; without it, none are returned"),
        ("utcOffsetMinutes" = Option<i32>, Query, description = "The time zone of the drawings' axes")),
    responses((status = 200, body = Charts), Failures))]
pub(super) async fn list_charts(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Read, &path).await?;
    let parameters = Parameters::parse(
        query.as_deref(),
        &["charts", "seconds", "node", "width", "utcOffsetMinutes", "database", "statement"],
    )?;
    let seconds = parameters.seconds()?;
    let width = parameters.number("width", 200..=4000, 0)? as u32;
    let utc_offset_seconds = parameters.number("utcOffsetMinutes", -1440..=1440, 0)? * 60;
    let names: Vec<&str> = parameters.text("charts").map_or(NAMES.to_vec(), |names| names.split(',').collect());
    if names.len() > NAMES.len() {
        return Err(invalid(format!("there are only {} charts", NAMES.len())));
    }
    let now = console.now_seconds();
    let read = |history: &History, interval_seconds: u64| {
        // Steps end at multiples of their length, so that a value does not change when the chart moves on.
        let step = seconds.div_ceil(POINTS).next_multiple_of(interval_seconds);
        let last = (now - now % INTERVAL_SECONDS).next_multiple_of(step);
        let first = last.saturating_sub(seconds / step * step);
        let intervals = history.of_branch(&branch, parameters.text("node"), first.saturating_sub(step));
        let until = |time: u64| intervals.partition_point(|interval| interval.time <= time);
        let ends = (first..=last).step_by(step as usize);
        let steps = Steps(ends.map(|end| &intervals[until(end.saturating_sub(step))..until(end)]).collect());
        let charts = names.iter().map(|name| chart(name, &steps, &intervals, &parameters));
        Ok::<_, ErrorBody>((first, step, charts.collect::<Result<Vec<Chart>, _>>()?))
    };
    let (first, step, mut charts) = console.read_history(&branch, seconds, read).await??;
    if width > 0 {
        let frame = Frame { width, first: first.cast_signed() + utc_offset_seconds, step: step.cast_signed() };
        for chart in &mut charts {
            chart.svg = Some(drawing::svg(chart, &frame)?);
        }
    }
    Ok(json(&Charts {
        start_time: time_text(first * 1_000_000),
        step_seconds: step,
        margins: drawing::MARGINS.to_vec(),
        charts,
    }))
}
