//! No statement of an ordinary role takes the server down. A generator feeds every function and operator large and deep values,
//! inside handlers and recursions, beside a bystander. See `docs/internals/generated-tests.md`.

mod bystanders;
mod known;
mod statements;
mod values;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use alluvium_storage::testing::Random;
use statements::Generator;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls};

use crate::harness::seeds::Seeds;
use crate::harness::tools::setting;
use crate::harness::{Program, connect};

const GATE_SEEDS: u64 = 25;
/// How often the server's memory and processor time are read.
const SAMPLE_EVERY: Duration = Duration::from_millis(5);

/// Whether the server is the unoptimised one that was built with the tests. It gets more time and more stack.
fn is_unoptimised() -> bool {
    cfg!(debug_assertions) && std::env::var_os("ALLUVIUM_BINARY").is_none()
}

/// The beginning and the end of a long statement.
fn abridged(statement: &str) -> String {
    let end = statement.floor_char_boundary(statement.len().saturating_sub(500));
    if end <= 200 { statement.to_owned() } else { format!("{statement:.200} … {}", &statement[end..]) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_generated_statement_harms_the_server() {
    let seeds = Seeds::from_environment("ALLUVIUM_HOSTILE", GATE_SEEDS);
    let digits = setting("ALLUVIUM_HOSTILE_DIGITS", if seeds.is_gate { 5 } else { 8 });
    let patience_ms = setting("ALLUVIUM_HOSTILE_PATIENCE_MS", 300);
    let mut server = Server::start().await;
    let mut signatures = statements::signatures(&server.hostile).await;
    assert!(signatures.len() > 500, "{} signatures", signatures.len());
    let only: String = setting("ALLUVIUM_HOSTILE_NAME", String::new());
    signatures.retain(|signature| signature.name.contains(&only));
    let (mut peak_bytes, mut most_late) = (0, Duration::ZERO);
    let (mut findings, mut outcomes) = (Vec::new(), std::collections::BTreeMap::<String, u64>::new());
    let mut previous = String::new();
    for seed in seeds.iter() {
        let (statement, is_deep) = Generator { random: Random(seed), signatures: &signatures, digits }.statement();
        let patience = Duration::from_millis(if is_deep && !seeds.is_gate { 5000 } else { patience_ms });
        match server.run(&statement, patience, seed % 3 == 0).await {
            Ok(state) => {
                *outcomes.entry(state).or_default() += 1;
                (peak_bytes, most_late) = (peak_bytes.max(server.peak_bytes), most_late.max(server.most_late));
            }
            Err(finding) => {
                eprintln!("ALLUVIUM_HOSTILE_SEED={seed}: {finding}: {}", abridged(&statement));
                eprintln!("    after: {}", abridged(&previous));
                findings.push(seed);
                if findings.len() >= setting("ALLUVIUM_HOSTILE_FAILURES", 1) {
                    break;
                }
                drop(server);
                server = Server::start().await;
            }
        }
        previous = statement;
    }
    eprintln!("outcomes: {outcomes:?}; peak {} MiB; {most_late:?} late at most", peak_bytes >> 20);
    assert!(findings.is_empty(), "seeds {findings:?}");
    assert!(!seeds.is_gate || outcomes.contains_key("00000"), "no statement is valid");
}

/// A server under attack.
struct Server {
    program: Program,
    hostile: Client,
    /// Ends only with an error.
    bystander: JoinHandle<String>,
    bystander_commits: Arc<AtomicU64>,
    allowed_bytes: u64,
    peak_bytes: u64,
    most_late: Duration,
    _directory: tempfile::TempDir,
}

impl Server {
    async fn start() -> Server {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let memory_mib: u64 = setting("ALLUVIUM_HOSTILE_MEMORY_MIB", 512);
        let program = Program::start_within(directory.path(), &format!("{memory_mib}MiB"));
        let owner = program.connect().await;
        owner.batch_execute(statements::SETUP).await.expect("the objects are made");
        let table = "CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account VALUES (1, 0)";
        owner.batch_execute(table).await.expect("the table is made");
        let bystander_commits = Arc::new(AtomicU64::new(0));
        let commits = bystander_commits.clone();
        let patience = Duration::from_secs(if is_unoptimised() { 30 } else { 10 });
        let bystander = tokio::spawn(async move {
            loop {
                let work = "UPDATE account SET n = n + 1; SELECT length(repeat('x', 100000)); NOTIFY changes";
                match tokio::time::timeout(patience, owner.batch_execute(work)).await {
                    Ok(Ok(())) => {}
                    failed => return format!("{failed:?}"),
                }
                commits.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        });
        let hostile = connect(program.config().user("hostile")).await;
        // Unoptimised code takes more stack than is counted.
        let stack_bytes = if is_unoptimised() { alluvium_base::stack::DEPTH_BYTES as u64 } else { 0 };
        let allowed_bytes = (memory_mib << 20) / 4 * 5 + stack_bytes;
        let (peak_bytes, most_late) = (0, Duration::ZERO);
        Server {
            program,
            hostile,
            bystander,
            bystander_commits,
            allowed_bytes,
            peak_bytes,
            most_late,
            _directory: directory,
        }
    }

    /// Runs a statement, which is stopped after `patience` by a cancel request or by its timeout. Returns its SQLSTATE, or what went
    /// wrong. Lateness is the server's processor time after the stop, which a busy machine does not change.
    async fn run(&mut self, statement: &str, patience: Duration, cancels: bool) -> Result<String, String> {
        let allowed_ms = setting("ALLUVIUM_HOSTILE_LATE_MS", if is_unoptimised() { 10_000 } else { 1000 });
        let timeout = format!("SET statement_timeout = {}", if cancels { 0 } else { patience.as_millis() });
        // A cancel request for the last statement may arrive now.
        while let Err(error) = self.hostile.batch_execute(&timeout).await {
            if error.code().is_none_or(|state| state.code() != "57014") {
                return Err(format!("the session is broken: {error:?}"));
            }
        }
        let (begun, process) = (Instant::now(), self.program.id());
        let mut running = std::pin::pin!(self.hostile.batch_execute(statement));
        let (mut stopped_at, mut next_cancel) = (None, patience);
        let outcome = loop {
            if let Ok(outcome) = tokio::time::timeout(SAMPLE_EVERY, &mut running).await {
                break outcome;
            }
            let (resident_bytes, used) = usage(process).ok_or("the server has ended")?;
            self.peak_bytes = self.peak_bytes.max(resident_bytes);
            if resident_bytes > self.allowed_bytes {
                return Err(format!("{} MiB are resident", resident_bytes >> 20));
            }
            if begun.elapsed() < patience {
                continue;
            }
            // Repeated, because a request that comes before its statement is dropped.
            if cancels && begun.elapsed() >= next_cancel {
                next_cancel += Duration::from_secs(1);
                self.hostile.cancel_token().cancel_query(NoTls).await.map_err(|error| error.to_string())?;
            }
            let late = used - *stopped_at.get_or_insert(used);
            self.most_late = self.most_late.max(late);
            if late > Duration::from_millis(allowed_ms) || begun.elapsed() > Duration::from_secs(300) {
                return Err(format!("it runs on {late:?} after it was stopped"));
            }
        };
        if self.bystander.is_finished() {
            let commits = self.bystander_commits.load(Ordering::Relaxed);
            return Err(format!("the bystander failed after {commits} commits: {:?}", (&mut self.bystander).await));
        }
        match outcome.as_ref().map_err(|error| (error.code().map(|state| state.code()), error)) {
            Ok(()) => Ok("00000".to_owned()),
            // PostgreSQL has no other code for this argument of `setweight`.
            Err((_, error)) if format!("{error:?}").contains("unrecognized weight") => Ok("XX000".to_owned()),
            Err((None | Some("XX000"), error)) => Err(format!("{:.300}", format!("{error:?}"))),
            Err((Some(state), _)) => Ok(state.to_owned()),
        }
    }
}

/// The resident memory of a process without pages of files, and its processor time.
fn usage(process: u32) -> Option<(u64, Duration)> {
    let read = |name: &str| std::fs::read_to_string(format!("/proc/{process}/{name}")).ok();
    let status = read("status")?;
    let kib: u64 = status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse().ok()?;
    let ticks: u64 =
        read("stat")?.rsplit_once(')')?.1.split_whitespace().skip(11).take(2).flat_map(str::parse::<u64>).sum();
    Some((kib << 10, Duration::from_millis(ticks * 10)))
}
