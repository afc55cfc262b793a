//! The driver: runs concurrent clients for a fixed time.

use std::error::Error as _;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_postgres::Error;

use crate::latency::{Latencies, Percentiles};

/// A piece of work that is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Done {
    /// Its place in [`Workload::kinds`].
    pub kind: usize,
    /// Whether the workload's rate counts it.
    pub counts: bool,
    /// Time from the first attempt to the answer.
    pub took: Duration,
}

/// Something that clients do again and again.
pub trait Workload: Send + Sync + 'static {
    /// Client state that is kept between transactions.
    type Session: Send;

    /// The kinds of work, by name.
    fn kinds(&self) -> Vec<String>;

    /// Connects client `number`, of those from 0.
    fn open(&self, number: usize) -> impl Future<Output = Result<Self::Session, Error>> + Send;

    /// Does the next piece of work. After an error it is called again, and does the same once more.
    fn work(&self, session: &mut Self::Session) -> impl Future<Output = Result<Done, Error>> + Send;

    /// Connects a session again that has lost its connection.
    fn reopen(&self, session: &mut Self::Session) -> impl Future<Output = Result<(), Error>> + Send;
}

#[derive(Clone, Debug)]
pub struct Outcome {
    /// Time that the clients had.
    pub seconds: f64,
    /// Latencies by kind.
    pub latencies: Vec<(String, Percentiles)>,
    /// Pieces of work that ended with an error that clients repeat, and were repeated.
    pub repeated: u64,
    /// Counted transactions in each second.
    pub by_second: Vec<u64>,
}

#[derive(Default)]
struct Shared {
    counted: AtomicU64,
    repeated: AtomicU64,
    stop: AtomicBool,
}

/// Whether the same again may succeed: deadlocks, conflicts, lost connections, a server that starts or is full.
fn is_passing(error: &Error) -> bool {
    match error.code() {
        Some(code) => {
            ["40", "08", "53", "57P"].iter().any(|class| code.code().starts_with(class)) || code.code() == "25006"
        }
        None => error.is_closed() || error.source().is_some_and(|source| source.is::<io::Error>()),
    }
}

/// Runs `clients` for as long as `lasts`. `told` is given the count of each second that has passed. Ends at once with an error that
/// repeating would not mend.
pub async fn run<W: Workload>(
    workload: Arc<W>,
    clients: usize,
    lasts: Duration,
    mut told: impl FnMut(u64),
) -> Result<Outcome, Error> {
    let shared = Arc::new(Shared::default());
    let mut running = JoinSet::new();
    for number in 0..clients {
        // A failure of the first connection is reported to the caller.
        let session = workload.open(number).await?;
        running.spawn(client(workload.clone(), session, shared.clone()));
    }
    let kinds = workload.kinds();
    let mut latencies: Vec<Latencies> = vec![Latencies::default(); kinds.len()];
    let mut gather = |ended: Result<Result<Vec<Latencies>, Error>, tokio::task::JoinError>| {
        latencies.iter_mut().zip(ended.unwrap_or_else(|_| Ok(Vec::new()))?).for_each(|(all, one)| all.merge(one));
        Ok(())
    };
    let begun = Instant::now();
    let mut by_second = Vec::new();
    let mut before = 0;
    while by_second.len() < lasts.as_secs() as usize {
        tokio::select! {
            // Clients end before their time only with an error.
            Some(ended) = running.join_next() => gather(ended)?,
            () = sleep_until(begun + Duration::from_secs(by_second.len() as u64 + 1)) => {
                let now = shared.counted.load(Ordering::Relaxed);
                by_second.push(now - before);
                told(now - before);
                before = now;
            }
        }
    }
    let seconds = begun.elapsed().as_secs_f64();
    shared.stop.store(true, Ordering::Relaxed);
    while let Some(ended) = running.join_next().await {
        gather(ended)?;
    }
    let latencies = kinds.into_iter().zip(latencies.iter_mut().map(Latencies::percentiles)).collect();
    Ok(Outcome { seconds, latencies, repeated: shared.repeated.load(Ordering::Relaxed), by_second })
}

/// One client, until it is told to stop. A lost connection is opened again.
async fn client<W: Workload>(
    workload: Arc<W>,
    mut session: W::Session,
    shared: Arc<Shared>,
) -> Result<Vec<Latencies>, Error> {
    /// Between attempts to reach a server that is away.
    const RETRY: Duration = Duration::from_millis(100);
    let mut latencies = vec![Latencies::default(); workload.kinds().len()];
    while !shared.stop.load(Ordering::Relaxed) {
        match workload.work(&mut session).await {
            Ok(done) => {
                latencies[done.kind].add(done.took);
                shared.counted.fetch_add(done.counts.into(), Ordering::Relaxed);
            }
            Err(error) if !is_passing(&error) => return Err(error),
            Err(error) => {
                shared.repeated.fetch_add(1, Ordering::Relaxed);
                if error.code().is_none_or(|code| !code.code().starts_with("40")) {
                    sleep(RETRY).await;
                    // The next attempt tells whether it has worked.
                    let _ = workload.reopen(&mut session).await;
                }
            }
        }
    }
    Ok(latencies)
}
