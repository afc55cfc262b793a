//! A server with an encrypted store starts while that store is away. The simulator has the cases with several servers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_directory::DirectoryError;
use alluvium_directory::branches::{BranchPoint, Branches, NewBranch};
use alluvium_directory::record::Identity;
use alluvium_objects::faults::{Fate, FaultyStore};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_pageserver_api::client::PageClient;
use alluvium_storage::encryption::MasterKeys;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::testing::{insecure_random, master_key_text};
use alluvium_storage::{BranchId, ShardId};
use object_store::memory::InMemory;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use uuid::Uuid;

use super::servers::Cluster;
use crate::cluster::agent::Agent;
use crate::config::PageServerConfig;
use crate::host::PageHost;
use crate::tests::workload::BRANCH;
use crate::tests::{Fixture, check_pages, config};

/// A time in which a server does all that it can do.
const SETTLE: Duration = Duration::from_secs(8);

/// The machine of one server.
struct Machine {
    cluster: Cluster,
    objects: Arc<InMemory>,
    is_away: Arc<AtomicBool>,
    master_keys: Arc<Mutex<Vec<u8>>>,
    cache: tempfile::TempDir,
    process: Option<(Arc<PageHost>, JoinHandle<Result<(), DirectoryError>>)>,
}

impl Machine {
    /// A machine whose server runs and has written layers.
    async fn with_layers() -> Machine {
        let mut machine = Machine {
            cluster: Cluster::new(67, 1).await,
            objects: Arc::default(),
            is_away: Arc::default(),
            master_keys: Arc::new(Mutex::new(vec![1])),
            cache: tempfile::tempdir().unwrap(),
            process: None,
        };
        machine.restart().await;
        machine.write(100).await;
        machine
    }

    async fn write(&mut self, batches: usize) {
        let fixture = &mut self.cluster.fixture;
        fixture.workload.run(&fixture.log, batches);
        sleep(SETTLE).await;
        fixture.log.trim();
    }

    /// Kills the server, and starts one that has only its disk.
    async fn restart(&mut self) {
        if let Some((_, agent)) = self.process.take() {
            agent.abort();
            drop(agent.await);
        }
        let is_away = self.is_away.clone();
        let fate = move |_| if is_away.load(Ordering::SeqCst) { Fate::Refused } else { Fate::Answered };
        let faulty = Arc::new(FaultyStore::new(self.objects.clone(), fate));
        let keys = self.master_keys.clone();
        let masters = MasterKeys::load(move || Ok(master_key_text(&keys.lock())), insecure_random).unwrap();
        let store =
            ObjectStore::new(faulty, Default::default(), RetryPolicy::none()).with_master_keys("test", Some(masters));
        let config = PageServerConfig {
            cache_dir: Some(self.cache.path().to_owned()),
            spill_disk_bytes: 64 << 20,
            retry_pause: Duration::from_millis(500),
            ..config()
        };
        let host = Arc::new(PageHost::new(config, store, self.cluster.fixture.log.clone()));
        let identity = Identity { id: "a".to_owned(), address: "a".to_owned(), incarnation: Uuid::new_v4() };
        let agent = Agent::new(identity, self.cluster.directory.clone(), host.clone());
        let running = tokio::spawn(async move {
            let (_stop, stopped) = watch::channel(false);
            agent.run(ShardLayout::SINGLE, stopped).await
        });
        self.process = Some((host, running));
        sleep(SETTLE).await;
    }

    fn host(&self) -> Arc<PageHost> {
        self.process.as_ref().unwrap().0.clone()
    }

    async fn check_pages(&mut self) {
        let host = self.host();
        self.cluster.fixture.check(&*host, 200).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_is_reopened_after_a_rotation_and_owned_when_the_store_is_back() {
    let mut machine = Machine::with_layers().await;
    *machine.master_keys.lock() = vec![2, 1];
    machine.host().store().key_ring().unwrap().rotate().await.unwrap();
    machine.write(100).await;
    *machine.master_keys.lock() = vec![2];
    for file in std::fs::read_dir(machine.cache.path()).unwrap().map(|file| file.unwrap().path()) {
        assert!(file.is_dir() || !std::fs::read(&file).unwrap().starts_with(b"ALMF"), "{file:?} is not encrypted");
    }

    machine.is_away.store(true, Ordering::SeqCst);
    machine.restart().await;
    machine.write(300).await;
    machine.check_pages().await;
    let host = machine.host();
    assert!(host.stand_ins().get((BRANCH, ShardId(0))).unwrap().server.spilled_buffers() > 0);
    let meanwhile = host.status(BRANCH).await.unwrap();
    assert!(meanwhile.store_fails && host.attached().is_empty());

    machine.is_away.store(false, Ordering::SeqCst);
    machine.write(100).await;
    machine.check_pages().await;
    let afterwards = host.status(BRANCH).await.unwrap();
    assert!(!afterwards.store_fails && afterwards.durable_lsn >= meanwhile.ingested_lsn, "{afterwards:?}");
    assert!(host.stand_ins().all().is_empty());
}

#[tokio::test(start_paused = true)]
async fn no_shard_is_reopened_with_another_key_database_or_log() {
    for case in ["key", "database", "log"] {
        let mut machine = Machine::with_layers().await;
        machine.is_away.store(true, Ordering::SeqCst);
        match case {
            "key" => *machine.master_keys.lock() = vec![2],
            "database" => machine.cluster.directory.renew("restored", BranchId(1_000)).await.unwrap(),
            _ => machine.cluster.fixture = Fixture::new(1, 60),
        }
        machine.restart().await;
        assert!(machine.host().status(BRANCH).await.is_err(), "another {case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_ends_if_another_store_comes_back() {
    let mut machine = Machine::with_layers().await;
    machine.is_away.store(true, Ordering::SeqCst);
    machine.objects = Arc::default();
    machine.restart().await;
    machine.check_pages().await;
    machine.is_away.store(false, Ordering::SeqCst);
    let (host, agent) = machine.process.take().unwrap();
    assert!(matches!(agent.await.unwrap(), Err(DirectoryError::Mismatch(_))));
    assert!(host.status(BRANCH).await.is_err());
    assert_eq!(host.store().list("").await.unwrap(), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn a_dormant_branch_wakes_while_the_store_is_away() {
    let mut machine = Machine::with_layers().await;
    let branches =
        Branches::new(machine.cluster.directory.clone(), machine.cluster.fixture.log.clone(), machine.host());
    let wanted = NewBranch { name: "child", parent: "main", point: BranchPoint::Now, now_us: 1 };
    let child = branches.create(&wanted).await.unwrap();
    let mut workload = machine.cluster.fixture.workload.branched(child.branch, child.parent.unwrap().1, 1);
    workload.run(&machine.cluster.fixture.log, 30);
    sleep(Duration::from_secs(150)).await;
    assert!(machine.host().attached().keys().all(|key| key.0 == BRANCH));

    machine.is_away.store(true, Ordering::SeqCst);
    check_pages(&mut workload, &*machine.host(), 40).await;
    machine.check_pages().await;
}
