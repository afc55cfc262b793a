//! Simulated compactors. They find servers in the directory, read and write the object store, and end, pause and come
//! too late like other processes; whatever they do, pages stay what replay gives.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_directory::Directory;
use alluvium_pageserver::compactors::{Assignment, Discovery, JobOutcome, JobQueue, JobSource, SourceError, Worker};
use alluvium_pageserver_api::client::PageError;
use alluvium_pageserver_api::compaction::{CompactorInfo, LeaseId, QueuedJobStatus};
use async_trait::async_trait;
use tokio::sync::watch;

use super::Plane;
use super::log::SimLog;
use super::process::Process;
use super::servers::Reached;

/// Compactors are numbered from here.
pub const FIRST_COMPACTOR: u64 = 700;
/// Jobs that one does at a time.
const SLOTS: usize = 2;
/// The real program's call timeout.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A compactor whose process runs.
pub struct Compactor {
    pub process: Arc<Process>,
    pub stop: watch::Sender<bool>,
}

impl Plane {
    /// Compactors, if the seed has them.
    pub fn start_compactors(self: &Arc<Plane>) {
        for number in 0..self.sim.with(|world| world.options.compactors) {
            let id = FIRST_COMPACTOR + number;
            self.sim.with(|world| world.others.push(id));
            tokio::spawn(supervise(self.clone(), id));
        }
    }

    /// Starts a compactor's process.
    fn start_compactor(self: &Arc<Plane>, id: u64) -> Arc<Process> {
        let process = Process::new(&self.sim, id);
        let plane = Arc::downgrade(self);
        let from = process.clone();
        let connect = move |address: &str| {
            let server = address.parse().expect("addresses here are numbers");
            Ok(Arc::new(Jobs(Reached::new(plane.clone(), from.clone(), server))) as Arc<dyn JobSource>)
        };
        let servers = Discovery::new(Directory::new(SimLog::new(process.clone())), connect);
        process.spawn(servers.clone().keep_looking());
        let (stop, stopped) = watch::channel(false);
        let worker = Arc::new(Worker::new(format!("compactor-{id}"), self.store.client(&process)));
        let runs: Vec<_> = (0..SLOTS).map(|slot| worker.clone().run(slot, servers.clone(), stopped.clone())).collect();
        let running = process.clone();
        process.spawn(async move {
            futures::future::join_all(runs).await;
            running.end();
        });
        self.sim.note("compactor starts", &[id]);
        self.compactors.lock().insert(id, Compactor { process: process.clone(), stop });
        process
    }
}

/// Starts a compactor whenever it has ended.
async fn supervise(plane: Arc<Plane>, id: u64) {
    let sim = plane.sim.clone();
    loop {
        let pause = sim.random(|random| random.between(20, 3_000));
        sim.sleep(pause).await;
        let process = plane.start_compactor(id);
        process.ended().await;
        plane.compactors.lock().remove(&id);
        sim.note("compactor ended", &[id]);
    }
}

fn unanswered(error: PageError) -> SourceError {
    SourceError(error.to_string())
}

/// The jobs of one server, over the network.
struct Jobs(Reached);

impl Jobs {
    async fn ask<T: Send + 'static, A: Future<Output = Result<T, SourceError>> + Send + 'static>(
        &self,
        ask: impl FnOnce(Arc<JobQueue>) -> A + Send,
    ) -> Result<T, SourceError> {
        let asked = self.0.call(|server| ask(server.offers.clone().expect("there are compactors")));
        match tokio::time::timeout(TIMEOUT, asked).await {
            Ok(answer) => answer.map_err(unanswered)?,
            Err(_) => Err(SourceError("timed out".to_owned())),
        }
    }
}

#[async_trait]
impl JobSource for Jobs {
    async fn take(&self, worker: &str) -> Result<Option<Assignment>, SourceError> {
        let worker = worker.to_owned();
        self.ask(|offers| async move { offers.take(&worker).await }).await
    }

    async fn renew(&self, lease: LeaseId) -> Result<bool, SourceError> {
        self.ask(move |offers| async move { offers.renew(lease).await }).await
    }

    async fn finish(&self, lease: LeaseId, outcome: JobOutcome) -> Result<bool, SourceError> {
        let done = outcome.is_ok();
        let taken = self.ask(move |offers| async move { offers.finish(lease, outcome).await }).await?;
        if taken && done {
            self.0.plane().map_err(unanswered)?.jobs_handed_back.fetch_add(1, Ordering::Relaxed);
        }
        Ok(taken)
    }

    async fn list(&self) -> Result<(Vec<CompactorInfo>, Vec<QueuedJobStatus>), SourceError> {
        self.ask(|offers| async move { offers.list().await }).await
    }
}
