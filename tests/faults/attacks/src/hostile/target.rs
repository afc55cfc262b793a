//! A server under attack: runs statements beside a bystander, and watches the process.
//!
//! Lateness is the processor time that the server uses after a statement was stopped. A busy machine does not change it. The time
//! goes on counting after the answer, because threads that work for a statement can outlive it.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::{Client, NoTls};

use super::calls::SETUP;
use crate::Error;
use crate::server::config;

/// The SQLSTATE of a statement that has succeeded.
pub(super) const SUCCESS: &str = "00000";
/// The SQLSTATE of a statement that was stopped.
pub(super) const CANCELED: &str = "57014";

/// The words of a finding for work that goes on after a statement has ended.
pub(super) const AFTER_ANSWER: &str = "it was stopped or had failed, and after its answer";

/// The time between two readings of the server's memory and processor time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);
/// A cancel request is repeated, because the server drops one that comes before its statement.
const CANCEL_INTERVAL: Duration = Duration::from_millis(250);
/// A statement that waits uses no processor time. It is cancelled after this many times its patience.
const WAITING_PATIENCE: u32 = 10;
/// The time after which a stopped statement counts as hanging, although it uses no processor time.
const HANG_TIMEOUT: Duration = Duration::from_secs(300);
/// The longest wait for the background work that follows a successful statement.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The limits that a server must keep.
#[derive(Clone, Copy)]
pub struct Bounds {
    /// The server's `--memory`.
    pub memory_mib: u64,
    /// Its resident memory, without pages of files.
    pub resident_bytes: u64,
    /// Its processor time after a statement was stopped.
    pub late: Duration,
    /// The time of one transaction of the bystander.
    pub bystander_wait: Duration,
}

impl Bounds {
    /// The limits of a release build: 1.25 times its memory, and one second.
    pub fn strict(memory_mib: u64) -> Bounds {
        Bounds {
            memory_mib,
            resident_bytes: (memory_mib << 20) / 4 * 5,
            late: Duration::from_secs(1),
            bystander_wait: Duration::from_secs(10),
        }
    }

    /// The limits of a debug build, whose code is slower and takes more stack than the server counts.
    pub fn unoptimised(memory_mib: u64) -> Bounds {
        Bounds {
            memory_mib,
            resident_bytes: Bounds::strict(memory_mib).resident_bytes + (256 << 20),
            late: Duration::from_secs(10),
            bystander_wait: Duration::from_secs(30),
        }
    }
}

/// The way in which a statement is stopped, and the time until then.
#[derive(Clone, Copy)]
pub enum Stop {
    /// By a cancel request. The time is the server's processor time, so the statement gets as far on a busy machine.
    Cancel(Duration),
    /// By `statement_timeout`.
    Timeout(Duration),
}

/// The sessions of the hostile role and of the bystander on a running server.
pub struct Target {
    /// A session of the role `hostile`, which may read the tables `few` and `many`.
    pub hostile: Client,
    /// The task of the bystander. It ends only with an error.
    pub bystander: JoinHandle<String>,
    watch: Watch,
}

/// The readings of a process, and their limits.
struct Watch {
    process: u32,
    bounds: Bounds,
    peak_bytes: u64,
    most_late: Duration,
}

/// Connects to the database `postgres`.
pub(super) async fn connect(address: SocketAddr, role: &str) -> Result<Client, Error> {
    let (client, connection) = config(address, role, "postgres").connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

impl Target {
    /// Creates the role and its objects on an empty server, and starts the bystander.
    pub async fn attach(address: SocketAddr, process: u32, bounds: Bounds) -> Result<Target, Error> {
        let owner = connect(address, "postgres").await?;
        owner.batch_execute(SETUP).await?;
        owner
            .batch_execute("CREATE TABLE account (id int PRIMARY KEY, n int); INSERT INTO account VALUES (1, 0)")
            .await?;
        Ok(Target {
            hostile: connect(address, "hostile").await?,
            bystander: tokio::spawn(stand_by(owner, bounds.bystander_wait)),
            watch: Watch { process, bounds, peak_bytes: 0, most_late: Duration::ZERO },
        })
    }

    /// Runs a statement of the hostile role. Returns its SQLSTATE, or else the limit that the server has broken.
    pub async fn run(&mut self, statement: &str, stop: Stop) -> Result<String, String> {
        let state = self.watch.run(&self.hostile, statement, stop).await?;
        self.check_bystander().await.map(|()| state)
    }

    /// The same in another session.
    pub(super) async fn run_in(&mut self, session: &Client, statement: &str, stop: Stop) -> Result<String, String> {
        let state = self.watch.run(session, statement, stop).await?;
        self.check_bystander().await.map(|()| state)
    }

    async fn check_bystander(&mut self) -> Result<(), String> {
        if !self.bystander.is_finished() {
            return Ok(());
        }
        Err((&mut self.bystander).await.unwrap_or_else(|error| error.to_string()))
    }

    /// The largest resident memory so far.
    pub(super) fn peak_bytes(&self) -> u64 {
        self.watch.peak_bytes
    }

    /// The largest lateness so far.
    pub(super) fn most_late(&self) -> Duration {
        self.watch.most_late
    }
}

/// Commits small transactions until one fails or is late.
async fn stand_by(client: Client, patience: Duration) -> String {
    let work = "UPDATE account SET n = n + 1; SELECT length(repeat('x', 100000)); NOTIFY changes";
    let mut commits = 0_u64;
    loop {
        match timeout(patience, client.batch_execute(work)).await {
            Ok(Ok(())) => commits += 1,
            failed => return format!("the bystander failed after {commits} commits: {failed:?}"),
        }
        sleep(Duration::from_millis(200)).await;
    }
}

impl Watch {
    async fn run(&mut self, session: &Client, statement: &str, stop: Stop) -> Result<String, String> {
        let (Stop::Cancel(patience) | Stop::Timeout(patience)) = stop;
        let timeout_ms = if matches!(stop, Stop::Timeout(_)) { patience.as_millis() } else { 0 };
        // A cancel request for the last statement may arrive now.
        while let Err(error) = session.batch_execute(&format!("SET statement_timeout = {timeout_ms}")).await {
            if error.code().is_none_or(|state| state.code() != CANCELED) {
                return Err(format!("the session is broken: {error:?}"));
            }
        }
        let begun = Instant::now();
        let used_at_start = self.sample()?;
        let mut running = std::pin::pin!(session.batch_execute(statement));
        let mut used_at_stop = None;
        let mut next_cancel = Duration::ZERO;
        let outcome = loop {
            if let Ok(outcome) = timeout(SAMPLE_INTERVAL, &mut running).await {
                break outcome;
            }
            let used = self.sample()?;
            let is_due = match stop {
                Stop::Cancel(_) => used - used_at_start >= patience || begun.elapsed() >= patience * WAITING_PATIENCE,
                Stop::Timeout(_) => begun.elapsed() >= patience,
            };
            if !is_due {
                continue;
            }
            if matches!(stop, Stop::Cancel(_)) && begun.elapsed() >= next_cancel {
                next_cancel = begun.elapsed() + CANCEL_INTERVAL;
                session.cancel_token().cancel_query(NoTls).await.map_err(|error| error.to_string())?;
            }
            self.check_lateness(used - *used_at_stop.get_or_insert(used), "it was stopped")?;
            if begun.elapsed() > patience * WAITING_PATIENCE + HANG_TIMEOUT {
                return Err(format!("the statement has not ended {HANG_TIMEOUT:?} after it was stopped"));
            }
        };
        let used_at_end = self.sample()?;
        // A successful statement may leave work to the storage tiers, which is not late.
        self.settle(outcome.is_err().then(|| used_at_stop.unwrap_or(used_at_end))).await?;
        let Err(error) = outcome else { return Ok(SUCCESS.to_owned()) };
        let described = format!("{error:?}");
        match error.code().map(|state| state.code()) {
            // PostgreSQL has no other code for this argument of `setweight`.
            Some("XX000") if described.contains("unrecognized weight") => Ok("XX000".to_owned()),
            None | Some("XX000") => Err(format!("{described:.300}")),
            Some(state) => Ok(state.to_owned()),
        }
    }

    /// Watches the server until it is idle. The processor time beyond `used_at_stop` is lateness.
    async fn settle(&mut self, used_at_stop: Option<Duration>) -> Result<(), String> {
        let begun = Instant::now();
        let mut idle_samples = 0;
        // One idle sample could fall between the end of one thread's work and the start of another's.
        while idle_samples < 2 && begun.elapsed() < SETTLE_TIMEOUT {
            sleep(SAMPLE_INTERVAL).await;
            let used = self.sample()?;
            if let Some(used_at_stop) = used_at_stop {
                self.check_lateness(used - used_at_stop, AFTER_ANSWER)?;
            }
            idle_samples = if is_busy(self.process) { 0 } else { idle_samples + 1 };
        }
        Ok(())
    }

    /// Checks the memory, and returns the processor time.
    fn sample(&mut self) -> Result<Duration, String> {
        let (resident_bytes, used) = usage(self.process).ok_or("the server has ended")?;
        self.peak_bytes = self.peak_bytes.max(resident_bytes);
        if resident_bytes > self.bounds.resident_bytes {
            return Err(format!("{} MiB are resident", resident_bytes >> 20));
        }
        Ok(used)
    }

    fn check_lateness(&mut self, late: Duration, event: &str) -> Result<(), String> {
        self.most_late = self.most_late.max(late);
        if late > self.bounds.late {
            return Err(format!("the statement runs on {late:?} after {event}"));
        }
        Ok(())
    }
}

/// The resident memory of a process without pages of files, and its processor time. `None` if it has ended.
pub fn usage(process: u32) -> Option<(u64, Duration)> {
    let read = |name: &str| std::fs::read_to_string(format!("/proc/{process}/{name}")).ok();
    let status = read("status")?;
    let kib: u64 = status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse().ok()?;
    let ticks: u64 =
        read("stat")?.rsplit_once(')')?.1.split_whitespace().skip(11).take(2).flat_map(str::parse::<u64>).sum();
    Some((kib << 10, Duration::from_millis(ticks * 10)))
}

/// Whether a thread of a process runs or waits for a processor.
fn is_busy(process: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let mut states = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok());
    states.any(|state| state.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('R')))
}
