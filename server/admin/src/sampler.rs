//! Samples the sessions of this process's computes, for query insights and metrics.
//!
//! A thread of its own notes four times a second which statements run and what they wait for. Statements themselves do no work for
//! it. Every five seconds the samples and the change of the counters become an [`Interval`].

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::store::{CacheStatus, Durability, ReplicationStatus};
use alluvium_control::console::{Dimension, INTERVAL_SECONDS, Interval, Load, Share, StatementCost};
use alluvium_monitoring::activity::{ActivityState, TransactionCounts};
use alluvium_process::{load, memory, shell};

use crate::Observatory;
use crate::observed::{Observed, listed_text, wait_name};

const SAMPLE_EVERY: Duration = Duration::from_millis(250);
/// The sampling pause for each running statement, which spaces samples out when thousands are running. The total is at
/// most `LONGEST_PAUSE`.
const PAUSE_PER_STATEMENT: Duration = Duration::from_micros(200);
const LONGEST_PAUSE: Duration = Duration::from_millis(900);
/// The maximum time that one sample represents. A sample covers the time since the previous one, but a process that was
/// stopped has no load to report for that time.
const MAX_SAMPLE_SECONDS: f64 = 1.0;
/// The maximum number of named entries in each list of a history interval.
const MAX_ENTRIES: usize = 16;
/// The length at which the name of an application is cut, as in PostgreSQL.
const MAX_NAME_BYTES: usize = 63;

/// The state of sampling one compute.
#[derive(Default)]
struct Sampled {
    observed: Weak<Observed>,
    /// Seconds by database, statement and wait event, since the last interval.
    load: HashMap<(String, String, String), f64>,
    /// The seconds since the last interval, by session property, the property's value, and wait event.
    shares: HashMap<(Dimension, String, String), f64>,
    /// The calls, rows and milliseconds of each statement at the end of the last interval, by role, database and ID.
    /// The fields below hold the other counters at that time.
    statements: HashMap<(u32, u32, i64), (i64, i64, f64)>,
    budget_seconds: HashMap<(String, &'static str), f64>,
    transactions: TransactionCounts,
    durable_lsn: u64,
    page_reads: [u64; 4],
    database_names: HashMap<u32, String>,
}

/// Starts the thread, which runs until the observatory is dropped.
pub fn start(observatory: Weak<Observatory>) {
    let builder = std::thread::Builder::new().name("sampler".to_owned());
    if let Err(error) = alluvium_base::thread::Thread::spawn(builder, move || run(&observatory)) {
        tracing::warn!(%error, "cannot start the session sampler: query insights and session metrics are disabled");
    }
}

fn run(observatory: &Weak<Observatory>) {
    let mut computes: Vec<Sampled> = Vec::new();
    let mut before_us = shell::clock_since_1970();
    let mut statements = 0;
    let mut worked = (load::worked(), before_us);
    loop {
        std::thread::park_timeout(
            (PAUSE_PER_STATEMENT * std::mem::take(&mut statements)).clamp(SAMPLE_EVERY, LONGEST_PAUSE),
        );
        let Some(observatory) = observatory.upgrade() else { return };
        let all = observatory.computes();
        let now_us = shell::clock_since_1970();
        let seconds = (now_us.saturating_sub(before_us) as f64 / 1e6).min(MAX_SAMPLE_SECONDS);
        let [begun, ended] =
            [before_us, now_us].map(|time_us| time_us / 1_000_000 / INTERVAL_SECONDS * INTERVAL_SECONDS);
        before_us = now_us;
        computes.retain(|sampled| sampled.observed.strong_count() > 0);
        let mut intervals = Vec::new();
        for observed in &all {
            let known = computes.iter().position(|sampled| sampled.observed.as_ptr() == Arc::as_ptr(observed));
            let at = known.unwrap_or_else(|| {
                computes.push(Sampled::new(observed));
                computes.len() - 1
            });
            statements += computes[at].sample(observed, seconds);
            if ended != begun {
                intervals.push(computes[at].end_interval(observed, ended));
            }
        }
        if ended != begun {
            let (before, since_us) = std::mem::replace(&mut worked, (load::worked(), now_us));
            let busy_us = worked.0.saturating_sub(before).as_micros() as f64;
            let cpu_cores = (now_us > since_us).then(|| busy_us / (now_us - since_us) as f64);
            let memory_bytes = memory::resident_bytes();
            for interval in &mut intervals {
                interval.cpu_cores = cpu_cores;
                interval.memory_bytes = memory_bytes;
            }
            observatory.history.lock().extend(intervals);
        }
        publish_sessions(&all);
        publish_oids(&all);
        let sample_bytes: usize = all.iter().map(|observed| alluvium_advisor::sample_bytes(&observed.server)).sum();
        metrics::gauge!("alluvium_statement_sample_bytes").set(sample_bytes as f64);
    }
}

fn publish_oids(all: &[Arc<Observed>]) {
    let catalogs = || all.iter().map(|observed| &observed.server.catalogs);
    if let Some(least) = catalogs().filter_map(|catalogs| catalogs.remaining_oids()).min() {
        metrics::gauge!("alluvium_oids_remaining").set(least as f64);
    }
    if let Some(least) = catalogs().filter_map(|catalogs| catalogs.remaining_unique_oids()).min() {
        metrics::gauge!("alluvium_unique_oids_remaining").set(least as f64);
    }
    if let Some(least) = catalogs().map(|catalogs| catalogs.temporary().remaining_oids()).min() {
        metrics::gauge!("alluvium_temporary_oids_remaining").set(least as f64);
    }
}

fn publish_sessions(all: &[Arc<Observed>]) {
    use ActivityState::{Active, Idle, IdleInTransaction, IdleInTransactionAborted};
    let sessions = all.iter().flat_map(|observed| observed.server.activity.sessions());
    let states: Vec<(ActivityState, Option<i64>)> = sessions
        .map(|session| {
            let now = session.now.lock();
            (now.state, now.transaction_started_us)
        })
        .collect();
    for state in [Active, Idle, IdleInTransaction, IdleInTransactionAborted] {
        let count = states.iter().filter(|(found, _)| *found == state).count();
        metrics::gauge!("alluvium_sql_sessions", "state" => state.as_str()).set(count as f64);
    }
    let parked: usize = all.iter().map(|observed| observed.server.activity.roster().parked().count()).sum();
    metrics::gauge!("alluvium_sql_parked_sessions").set(parked as f64);
    let oldest_us = states.iter().filter_map(|(_, started_us)| *started_us).min();
    let age_us = oldest_us.map_or(0, |started_us| (shell::clock() - started_us).max(0));
    metrics::gauge!("alluvium_sql_oldest_transaction_seconds").set(age_us as f64 / 1e6);
}

impl Sampled {
    fn new(observed: &Arc<Observed>) -> Sampled {
        // A standby that is promoted keeps its compute, with counters that were reported before.
        let durable_lsn = observed.compute.durable_lsn().0;
        let page_reads = observed.compute.total_page_reads().pages;
        Sampled { observed: Arc::downgrade(observed), durable_lsn, page_reads, ..Sampled::default() }
    }

    /// Samples the running statements of a compute, and returns their number.
    fn sample(&mut self, observed: &Observed, seconds: f64) -> u32 {
        let statements = crate::inspection::running_statements(&observed.server);
        let count = statements.len() as u32;
        // Thousands of sessions may wait in the same statement.
        let mut listed = HashMap::new();
        for equal in statements
            .chunk_by(|one, next| (&one.text, &one.database, one.wait) == (&next.text, &next.database, next.wait))
        {
            let text = listed.entry(&equal[0].text).or_insert_with(|| listed_text(&equal[0].text));
            let key = (equal[0].database.clone(), text.clone(), wait_name(equal[0].wait));
            *self.load.entry(key).or_default() += seconds * equal.len() as f64;
        }
        let mut sessions = HashMap::<_, (Option<_>, f64)>::new();
        for running in &statements {
            let application = &running.application[..running.application.floor_char_boundary(MAX_NAME_BYTES)];
            let address = running.client.rsplit_once(':').map_or(&*running.client, |(address, _port)| address);
            for (dimension, name) in [
                (Dimension::Role, &*running.role),
                (Dimension::Application, application),
                (Dimension::Address, address),
            ] {
                let key = (dimension, name, running.wait.map(|wait| std::mem::discriminant(&wait)));
                sessions.entry(key).or_insert((running.wait, 0.0)).1 += seconds;
            }
        }
        for ((dimension, name, _), (wait, seconds)) in sessions {
            *self.shares.entry((dimension, name.to_owned(), wait_name(wait))).or_default() += seconds;
        }
        count
    }

    fn end_interval(&mut self, observed: &Observed, time: u64) -> Interval {
        let compute = &observed.compute;
        let activity = &observed.server.activity;
        let sessions = activity.sessions();
        let transactions = activity.all_transactions();
        let before = std::mem::replace(&mut self.transactions, transactions);
        let durable_lsn = compute.durable_lsn().0;
        let reads = compute.total_page_reads().pages;
        let log_bytes = durable_lsn.saturating_sub(std::mem::replace(&mut self.durable_lsn, durable_lsn));
        let reads_before = std::mem::replace(&mut self.page_reads, reads);
        let holds_transaction = |state| !matches!(state, ActivityState::Active | ActivityState::Idle);
        self.add_budgets(observed);
        let mut interval = Interval {
            time,
            branch: observed.branch.clone(),
            node: observed.node.clone(),
            sessions: sessions.len() as u64,
            idle_in_transaction: sessions.iter().filter(|session| holds_transaction(session.now.lock().state)).count()
                as u64,
            commits: transactions.committed.saturating_sub(before.committed),
            rollbacks: transactions.rolled_back.saturating_sub(before.rolled_back),
            log_bytes: if compute.is_replica() { 0 } else { log_bytes },
            lag_seconds: compute.is_replica().then(|| compute.lag().as_secs_f64()),
            page_reads: std::array::from_fn(|tier| reads[tier].saturating_sub(reads_before[tier])),
            working_set_bytes: compute.working_set_bytes(Duration::from_secs(300)),
            cache_bytes: compute.cache_pages() as u64 * alluvium_storage::page::PAGE_SIZE_BYTES as u64,
            load: self.take_load(),
            shares: self.take_shares(),
            ..Interval::default()
        };
        self.add_statements(observed, &mut interval);
        metrics::counter!("alluvium_sql_transactions_total", "outcome" => "committed").increment(interval.commits);
        metrics::counter!("alluvium_sql_transactions_total", "outcome" => "rolled_back").increment(interval.rollbacks);
        metrics::counter!("alluvium_sql_statements_total").increment(interval.calls);
        interval
    }

    /// Adds the time of each budget since the last interval to the shares.
    fn add_budgets(&mut self, observed: &Observed) {
        let before = std::mem::replace(&mut self.budget_seconds, crate::budgets::seconds(observed));
        for (key @ (name, wait), total) in &self.budget_seconds {
            // The totals of a budget begin anew when its branch's compute starts again.
            let seconds = total - before.get(key).copied().filter(|earlier| earlier <= total).unwrap_or(0.0);
            if seconds > 0.0 {
                self.shares.insert((Dimension::Budget, name.clone(), (*wait).to_owned()), seconds);
            }
        }
    }

    fn take_load(&mut self) -> Vec<Load> {
        let mut entries: Vec<_> = std::mem::take(&mut self.load).into_iter().collect();
        entries.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        // The smaller entries lose their statement. They keep their database while there is room for its sum.
        let mut others = HashMap::<(String, String, String), f64>::new();
        for ((database, _, wait), seconds) in entries.split_off(entries.len().min(MAX_ENTRIES)) {
            let mut key = (database, String::new(), wait);
            if others.len() >= MAX_ENTRIES && !others.contains_key(&key) {
                key.0.clear();
            }
            *others.entry(key).or_default() += seconds;
        }
        entries.extend(others);
        let load = entries.iter().map(|((database, statement, wait), seconds)| Load {
            database: database.as_str().into(),
            statement: statement.as_str().into(),
            wait: wait.as_str().into(),
            seconds: *seconds,
        });
        load.collect()
    }

    /// The largest entries of each dimension, and the sums of the others.
    fn take_shares(&mut self) -> Vec<Share> {
        let mut entries: Vec<_> = std::mem::take(&mut self.shares).into_iter().collect();
        entries.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        let mut counts = HashMap::<Dimension, usize>::new();
        let mut sums = HashMap::<_, f64>::new();
        for ((dimension, name, wait), seconds) in entries {
            let count = counts.entry(dimension).or_default();
            *count += 1;
            *sums.entry((dimension, (*count <= MAX_ENTRIES).then_some(name), wait)).or_default() += seconds;
        }
        let shares = sums.into_iter().map(|((dimension, name, wait), seconds)| Share {
            dimension,
            name: name.map(Arc::from),
            wait: wait.into(),
            seconds,
        });
        shares.collect()
    }

    /// Adds the change of `pg_stat_statements`.
    fn add_statements(&mut self, observed: &Observed, interval: &mut Interval) {
        let before = std::mem::take(&mut self.statements);
        let mut changed = Vec::new();
        for mut totals in observed.server.statement_totals() {
            let key = (totals.role, totals.database, totals.id);
            self.statements.insert(key, (totals.calls, totals.rows, totals.total_ms));
            // After a reset of the statistics all calls are new.
            let (calls, rows, ms) =
                before.get(&key).copied().filter(|(calls, ..)| *calls <= totals.calls).unwrap_or_default();
            (totals.calls, totals.rows, totals.total_ms) =
                (totals.calls - calls, (totals.rows - rows).max(0), (totals.total_ms - ms).max(0.0));
            if totals.calls > 0 {
                interval.calls += totals.calls.unsigned_abs();
                interval.total_ms += totals.total_ms;
                changed.push(totals);
            }
        }
        changed.sort_by(|one, other| other.total_ms.total_cmp(&one.total_ms));
        changed.truncate(MAX_ENTRIES);
        // The catalog may have to be read from page servers, so it is asked only for a database that is new here.
        if changed.iter().any(|totals| !self.database_names.contains_key(&totals.database)) {
            self.database_names =
                crate::inspection::database_names(&observed.server).unwrap_or_default().into_iter().collect();
        }
        let costs = changed.iter().map(|totals| StatementCost {
            database: self.database_names.get(&totals.database).map_or("", String::as_str).into(),
            statement: listed_text(&totals.text).into(),
            calls: totals.calls.unsigned_abs(),
            rows: totals.rows.unsigned_abs(),
            total_ms: totals.total_ms,
        });
        interval.statements = costs.collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smaller_statements_keep_their_database_within_a_limit() {
        let entry = |rank: u32| ((rank.to_string(), "SELECT".to_owned(), "CPU".to_owned()), f64::from(rank));
        let load = Sampled { load: (1..=35).map(entry).collect(), ..Sampled::default() }.take_load();
        let others: Vec<_> = load.iter().filter(|load| load.database.is_empty()).map(|load| load.seconds).collect();
        assert_eq!((load.len(), others), (2 * MAX_ENTRIES + 1, vec![6.0]));
    }

    #[test]
    fn an_interval_names_the_largest_shares_of_each_dimension() {
        let applications =
            (1..=20).map(|rank| ((Dimension::Application, rank.to_string(), "CPU".to_owned()), f64::from(rank)));
        let role = ((Dimension::Role, "app".to_owned(), "CPU".to_owned()), 0.5);
        let shares = Sampled { shares: applications.chain([role]).collect(), ..Sampled::default() }.take_shares();
        let others: Vec<_> = shares.iter().filter(|share| share.name.is_none()).map(|share| share.seconds).collect();
        assert_eq!((shares.len(), others), (MAX_ENTRIES + 2, vec![10.0]));
    }
}
