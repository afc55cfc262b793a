//! Runs seeds of the simulator: `alluvium-sim --seeds 1000 --jobs 2`, or one with `--seed 17`.
//!
//! Each seed has a process of its own, so that nothing is left over from the one before (see `alluvium_sim::entropy`), a panic in
//! any task ends it, and one that hangs is ended from outside.

use std::io::Read;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use alluvium_sim::{CurrentReadEvents, GatewayEvents, Histories, Mixture, SchemaChangeEvents, SqlEvents, Vectors};
use clap::Parser;

/// So many seeds of `--histories`, `--sql`, `--gateway` or `--schema-changes` must meet every situation that they count.
const COVERING_SEEDS: u64 = 30;

/// Simulates whole clusters under faults, one run for each seed.
#[derive(Parser)]
struct Arguments {
    /// How many seeds to run.
    #[arg(long, default_value_t = 100)]
    seeds: u64,

    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,

    /// Seeds that run at a time.
    #[arg(long, default_value_t = 1)]
    jobs: usize,

    /// Only this seed, with what it did.
    #[arg(long)]
    seed: Option<u64>,

    /// Every seed has standbys that take over. Without this, about one in nine has.
    #[arg(long, conflicts_with = "outage")]
    failover: bool,

    /// Every seed has only the log, whose syncs fail, and whose machines lose power.
    #[arg(long, conflicts_with_all = ["outage", "failover"])]
    failed_syncs: bool,

    /// No seed with faults: a cluster whose object store is away for an hour.
    #[arg(long, conflicts_with = "seeds")]
    outage: bool,

    /// No random faults: page servers are paused, restarted and lost while the object store is away, and reads must go on.
    #[arg(long, conflicts_with_all = ["outage", "failover", "zones", "takeovers", "branch_computes", "restore", "ageing", "histories", "vectors"])]
    outage_reads: bool,

    /// No random faults: a cluster of three zones loses caches, a page server and a zone, and its pauses are measured.
    #[arg(long, conflicts_with_all = ["outage", "failover"])]
    zones: bool,

    /// No random faults: a primary's connections break for a moment, at its death, and so that standbys take it for dead.
    #[arg(long, conflicts_with_all = ["outage", "failover", "zones", "branch_computes", "restore", "ageing", "histories", "vectors"])]
    takeovers: bool,

    /// No random faults: one log node at a time is cut off, killed or wiped, and commits must go on without an error.
    #[arg(long, conflicts_with_all = ["outage", "outage_reads", "failover", "zones", "takeovers", "branch_computes"])]
    #[arg(conflicts_with_all = ["restore", "ageing", "histories", "vectors", "sql"])]
    log_minority: bool,

    /// No random faults: computes of branches without an instance start, are taken over and stop.
    #[arg(long, conflicts_with_all = ["seeds", "outage", "failover", "zones", "restore", "ageing"])]
    branch_computes: bool,

    /// Every seed loses its cluster and restores it from the bucket, a surviving log node or a backup, beside the old cluster.
    #[arg(long, conflicts_with_all = ["outage", "failover", "zones"])]
    restore: bool,

    /// Every seed ages a database by so many days, 400 by default: its times must resolve, and its size must stay flat.
    #[arg(long, value_name = "DAYS", num_args = 0..=1, default_missing_value = "400")]
    #[arg(conflicts_with_all = ["outage", "failover", "zones", "restore"], value_parser = clap::value_parser!(u64).range(28..))]
    ageing: Option<u64>,

    /// Every seed runs hot rows, asynchronous commits and all isolation levels through failovers, and checks their history.
    #[arg(long, conflicts_with_all = ["outage", "failover", "zones", "branch_computes", "restore", "ageing"])]
    histories: bool,

    /// Every seed runs eight writers beside the steps of a vector index through failovers, and checks its invariant.
    #[arg(long, conflicts_with_all = ["outage", "failover", "zones", "branch_computes", "restore", "ageing", "histories"])]
    vectors: bool,

    /// Every seed runs SQL sessions, DDL, a slot, a subscription and a job through failovers, restores and wrong clocks.
    #[arg(long, conflicts_with_all = ["outage", "outage_reads", "failover", "zones", "takeovers", "branch_computes"])]
    #[arg(conflicts_with_all = ["restore", "ageing", "histories", "vectors"])]
    sql: bool,

    /// Every seed carries sessions through failovers, broken connections and parking, and each write must take effect once.
    #[arg(long, conflicts_with_all = ["outage", "outage_reads", "failover", "zones", "takeovers", "branch_computes"])]
    #[arg(conflicts_with_all = ["restore", "ageing", "histories", "vectors", "sql", "log_minority"])]
    gateway: bool,

    /// Every seed changes the definitions of tables beside writers, with violating rows, cancels and failovers.
    #[arg(long, conflicts_with_all = ["outage", "outage_reads", "failover", "zones", "takeovers", "branch_computes"])]
    #[arg(conflicts_with_all = ["restore", "ageing", "histories", "vectors", "sql", "log_minority", "gateway"])]
    schema_changes: bool,

    /// Every seed checks that replicas miss no acknowledged commit, with this `alluvium.replica_reads`. Seeds must fail with `any`.
    #[arg(long, conflicts_with_all = ["outage", "outage_reads", "failover", "zones", "takeovers", "branch_computes"])]
    #[arg(conflicts_with_all = ["restore", "ageing", "histories", "vectors", "sql", "log_minority", "gateway"])]
    #[arg(conflicts_with = "schema_changes", value_parser = ["current", "any"])]
    replica_reads: Option<String>,

    /// With that seed: what its processes log; twice: also what happens in the world.
    #[arg(long, short, action = clap::ArgAction::Count)]
    verbose: u8,

    /// Seconds that a seed may take.
    #[arg(long, default_value_t = 120)]
    limit_s: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match arguments.seed.or((arguments.outage || arguments.branch_computes).then_some(1)) {
        Some(seed) => {
            if arguments.verbose > 0 {
                let levels = if arguments.verbose > 1 { "info,alluvium_sim=debug" } else { "info" };
                let to_stderr = tracing_subscriber::fmt().with_writer(std::io::stderr).without_time();
                to_stderr.with_env_filter(levels).with_ansi(false).init();
            }
            let mixture = match arguments {
                Arguments { failover: true, .. } => Mixture::Failover,
                Arguments { failed_syncs: true, .. } => Mixture::FailedSyncs,
                _ => Mixture::Any,
            };
            run_one(seed, mixture, &arguments)
        }
        None => run_many(&arguments),
    }
}

/// In this process. Prints what it did.
fn run_one(seed: u64, mixture: Mixture, arguments: &Arguments) -> ExitCode {
    let Arguments {
        outage,
        outage_reads,
        zones,
        takeovers,
        log_minority,
        branch_computes,
        restore,
        ageing,
        histories,
        vectors,
        sql,
        gateway,
        schema_changes,
        ..
    } = *arguments;
    let replica_reads = arguments.replica_reads.clone();
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        eprintln!("seed {seed} failed");
        // A task's panic would else be its caller's to notice.
        std::process::exit(101);
    }));
    alluvium_sim::entropy::begin(seed);
    alluvium_sim::encryption::begin(seed);
    // A thread whose hash tables draw from the seed.
    let simulate = move || match outage {
        true => format!("{:?}", alluvium_sim::away_for_an_hour(seed)),
        false if outage_reads => format!("{:?}", alluvium_sim::read_without_the_store(seed)),
        false if zones => format!("{:?}", alluvium_sim::lose_a_zone(seed)),
        false if takeovers => format!("{:?}", alluvium_sim::break_connections(seed)),
        false if log_minority => format!("{:?}", alluvium_sim::lose_a_log_node(seed)),
        false if branch_computes => format!("{:?}", alluvium_sim::host_branches(seed)),
        false if histories => format!("{:?}", alluvium_sim::check_histories(seed)),
        false if vectors => format!("{:?}", alluvium_sim::check_vectors(seed)),
        false if sql => format!("{:?}", alluvium_sim::run_sql(seed)),
        false if gateway => format!("{:?}", alluvium_sim::run_gateway(seed)),
        false if schema_changes => format!("{:?}", alluvium_sim::run_schema_changes(seed)),
        false if let Some(setting) = &replica_reads => format!("{:?}", alluvium_sim::run_current_reads(seed, setting)),
        false if restore => format!("{:?}", alluvium_sim::lose_and_restore(seed)),
        false if let Some(days) = ageing => format!("{:?}", alluvium_sim::age(seed, days)),
        false => format!("{:?}", alluvium_sim::run(seed, mixture)),
    };
    #[expect(clippy::disallowed_methods, reason = "the thread is joined")]
    let run = std::thread::Builder::new().name("simulation".into()).stack_size(16 << 20).spawn(simulate);
    match run.map(std::thread::JoinHandle::join) {
        Ok(Ok(report)) => {
            println!("{report}");
            ExitCode::SUCCESS
        }
        _ => ExitCode::FAILURE,
    }
}

struct Running {
    seed: u64,
    process: Child,
    began: Instant,
}

impl Running {
    fn begin(seed: u64, arguments: &Arguments) -> Running {
        let program = std::env::current_exe().expect("this program has a path");
        let process = Command::new(program)
            .args(["--seed", &seed.to_string()])
            .args(arguments.failover.then_some("--failover"))
            .args(arguments.failed_syncs.then_some("--failed-syncs"))
            .args(arguments.outage_reads.then_some("--outage-reads"))
            .args(arguments.zones.then_some("--zones"))
            .args(arguments.takeovers.then_some("--takeovers"))
            .args(arguments.log_minority.then_some("--log-minority"))
            .args(arguments.histories.then_some("--histories"))
            .args(arguments.vectors.then_some("--vectors"))
            .args(arguments.sql.then_some("--sql"))
            .args(arguments.gateway.then_some("--gateway"))
            .args(arguments.schema_changes.then_some("--schema-changes"))
            .args(arguments.replica_reads.as_ref().map(|setting| format!("--replica-reads={setting}")))
            .args(arguments.restore.then_some("--restore"))
            .args(arguments.ageing.map(|days| format!("--ageing={days}")))
            // The message says what is wrong; a seed that failed can be run again for more.
            .env("RUST_BACKTRACE", "0")
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("this program can be started again");
        Running { seed, process, began: now() }
    }

    /// Its report or error output, once it has ended.
    fn ended(&mut self, limit: Duration) -> Option<Result<String, String>> {
        let status = match self.process.try_wait().expect("a child can be waited for") {
            Some(status) => Some(status),
            None if self.began.elapsed() < limit => return None,
            None => {
                self.process.kill().expect("a child can be ended");
                self.process.wait().expect("a child can be waited for");
                None
            }
        };
        let mut text = String::new();
        let succeeded = status.is_some_and(|status| status.success());
        let pipe: &mut dyn Read = if succeeded {
            self.process.stdout.as_mut().expect("it is piped")
        } else {
            self.process.stderr.as_mut().expect("it is piped")
        };
        pipe.read_to_string(&mut text).expect("a program's output is text");
        if status.is_none() {
            text = format!("seed {} has not ended in {limit:?}\n{text}", self.seed);
        }
        Some(if succeeded { Ok(text) } else { Err(text) })
    }
}

#[expect(clippy::disallowed_methods, reason = "how long real processes take")]
fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "children that end wake nobody")]
fn pause() {
    std::thread::sleep(Duration::from_millis(5));
}

/// A number in a report.
fn number(report: &str, name: &str) -> u64 {
    let text = report.split_once(&format!(" {name}: ")).map_or("", |(_, rest)| rest);
    let digits = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
    text[..digits].parse().unwrap_or(0)
}

fn run_many(arguments: &Arguments) -> ExitCode {
    let of_restores = [
        "from_archive",
        "from_survivor",
        "from_backup",
        "interrupted",
        "rewound",
        "lost_branches",
        "fenced",
        "pages_compared",
        "standby_pages",
        "standby_gaps",
    ];
    let of_faults = [
        "events",
        "acknowledged",
        "register_operations",
        "pages_compared",
        "databases_checked",
        "branches_made",
        "commits",
        "snapshots_checked",
        "archived_groups",
        "histories_checked",
        "server_crashes",
        "merges_crashed",
        "server_pauses",
        "recycled_segments",
        "jobs_handed_back",
        "promotions",
        "disk_hits",
        "cache_node_hits",
    ];
    let of_ageing = [
        "commits",
        "times_checked",
        "times_refused",
        "clock_jumps",
        "tables_dropped",
        "restarts",
        "restores",
        "bits_flipped",
        "wrong_clocks",
        "expiries_checked",
        "undeleted",
        "purged",
        "trials_checked",
    ];
    let names: &[&str] = match arguments {
        Arguments { outage_reads: true, .. } => &["commits", "pages_compared"],
        Arguments { failed_syncs: true, .. } => &["events", "acknowledged"],
        Arguments { zones: true, .. } => &["commits", "promotions", "disk_hits", "cache_node_hits"],
        Arguments { takeovers: true, .. } => &["takeover_ms", "wrong_guesses", "commits", "snapshots_checked"],
        Arguments { log_minority: true, .. } => &["elections", "commits", "snapshots_checked"],
        Arguments { restore: true, .. } => &of_restores,
        Arguments { ageing: Some(_), .. } => &of_ageing,
        Arguments { histories: true, .. } => Histories::SITUATIONS,
        Arguments { vectors: true, .. } => Vectors::SITUATIONS,
        Arguments { sql: true, .. } => SqlEvents::NAMES,
        Arguments { gateway: true, .. } => GatewayEvents::NAMES,
        Arguments { schema_changes: true, .. } => SchemaChangeEvents::NAMES,
        Arguments { replica_reads: Some(_), .. } => CurrentReadEvents::NAMES,
        _ => &of_faults,
    };
    let mut totals = vec![0; names.len()];
    let mut running = Vec::<Running>::new();
    let mut failed = Vec::new();
    let mut done = 0;
    let mut seeds = arguments.from..arguments.from + arguments.seeds;
    loop {
        while running.len() < arguments.jobs.max(1)
            && let Some(seed) = seeds.next()
        {
            running.push(Running::begin(seed, arguments));
        }
        if running.is_empty() {
            break;
        }
        running.retain_mut(|one| {
            let Some(outcome) = one.ended(Duration::from_secs(arguments.limit_s)) else { return true };
            done += 1;
            match outcome {
                Ok(report) => {
                    for (total, name) in totals.iter_mut().zip(names) {
                        *total += number(&report, name);
                    }
                }
                Err(text) => {
                    eprintln!("== seed {}\n{}", one.seed, text.trim_end());
                    failed.push(one.seed);
                }
            }
            if done % 1_000 == 0 {
                eprintln!("{done} seeds, failed: {failed:?}");
            }
            false
        });
        pause();
    }
    let lacks_situation = (arguments.histories || arguments.sql || arguments.gateway || arguments.schema_changes)
        && arguments.seeds >= COVERING_SEEDS
        && totals.contains(&0);
    if lacks_situation {
        eprintln!("a situation has occurred in no seed");
    }
    let told: Vec<_> = names.iter().zip(totals).map(|(name, total)| format!("{total} {name}")).collect();
    println!("{done} seeds: {}; failed: {failed:?}", told.join(", "));
    if failed.is_empty() && !lacks_situation { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
