//! One run of the ageing cluster's processes: a log node with its archiver, and two page servers.

use std::sync::Arc;
use std::time::Duration;

use alluvium_backup::VOLATILE_PREFIXES;
use alluvium_cluster::Storage;
use alluvium_directory::Directory;
use alluvium_directory::policy::RetentionOptions;
use alluvium_directory::record::{Identity, MAIN_BRANCH};
use alluvium_logstore::archive::ArchiveConfig;
use alluvium_logstore::cluster::identity::raft_id;
use alluvium_logstore::cluster::members::Members;
use alluvium_logstore::cluster::transport::NoPeers;
use alluvium_logstore::disk::Disk;
use alluvium_logstore::disk::simulated::SimulatedDisk;
use alluvium_logstore::node::Node;
use alluvium_logstore::node::step_driver::StepDriver;
use alluvium_logstore::segment::Spare;
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_pageserver::cluster::agent::Agent;
use alluvium_pageserver::cluster::descendants::RegisteredDescendants;
use alluvium_pageserver::cluster::routes::RoutedPages;
use alluvium_pageserver::compaction::CompactionSettings;
use alluvium_pageserver::{PageHost, PageServerConfig};
use alluvium_pageserver_api::client::PageClient;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::layout::ShardLayout;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use super::HOUR_US;
use super::clocks::{Machine, RemoteMetadata};
use crate::scenarios::restore::Dice;
use crate::scenarios::restore::cluster::{SEGMENT_BYTES, node_config};
use crate::scenarios::restore::store::{Bucket, Budget, Gate};

const TICK: Duration = Duration::from_millis(500);

/// The parts that outlast a restart.
pub struct Site {
    pub bucket: Bucket,
    pub disk: SimulatedDisk,
    pub window_us: u64,
}

pub struct Cluster {
    pub log: Arc<dyn LogClient>,
    pub metadata: Arc<dyn MetadataClient>,
    pub pages: Arc<RoutedPages>,
    pub storage: Storage,
    pub hosts: Vec<Arc<PageHost>>,
    agents: JoinSet<()>,
    stop_agents: watch::Sender<bool>,
    node: (oneshot::Sender<()>, JoinHandle<()>),
}

/// The option `--retention-time` of each page server. A new database gets its window from one of the two, and the other may lack the
/// option. Later starts have any options.
fn retention_options(window_us: u64, dice: &Dice, is_first: bool) -> [Option<u64>; 2] {
    let any = || [None, Some(window_us), Some(HOUR_US), Some(10 * window_us)][dice.between(0, 3) as usize];
    match is_first {
        true if dice.percent(50) => [None, Some(window_us)],
        true => [Some(window_us), None],
        false => [any(), any()],
    }
}

fn page_config(machine: Machine, retention_us: Option<u64>) -> PageServerConfig {
    let defaults = PageServerConfig::new(MAIN_BRANCH, 64 << 20);
    PageServerConfig {
        buffer_bytes: 16 << 10,
        frozen_bytes: 32 << 10,
        buffer_age: Duration::from_secs(2),
        recent_commits: 4,
        dormant_after: Duration::from_secs(5),
        // Every read goes to the store.
        page_cache_bytes: 0,
        block_cache_bytes: 0,
        clock: WallClock::new(move || machine.now_us()),
        compaction: CompactionSettings { layer_target_bytes: 32 << 10, ..defaults.compaction },
        retention_options: RetentionOptions { bytes: None, time_us: retention_us },
        ..defaults
    }
}

impl Cluster {
    pub fn start(site: &Site, dice: &Dice, is_first: bool) -> Cluster {
        let store = || site.bucket.client(dice, &Gate::open(), Budget::default());
        let files: Arc<dyn Disk> = Arc::new(site.disk.clone());
        let spare = Spare::new(files.clone(), SEGMENT_BYTES, false);
        let mut node = Node::open(node_config(raft_id(1, 1)), files, spare, &mut NoPeers).expect("a sound disk");
        if is_first {
            assert!(node.bootstrap_from(Members::default(), None, &mut NoPeers).expect("a sound disk"));
        }
        let driver = StepDriver::new(&node, 4 << 20);
        let archiver = driver.start_archiver(ArchiveConfig {
            retention_bytes: Some(0),
            max_lag: Duration::from_secs(3),
            excluded: VOLATILE_PREFIXES,
            clock: || Machine::Log.now_us(),
            ..ArchiveConfig::new(store(), dice.next())
        });
        let log = driver.client();
        let metadata: Arc<dyn MetadataClient> = Arc::new(RemoteMetadata(driver.metadata()));
        let (stop_node, mut stopped) = oneshot::channel();
        let node = tokio::spawn(async move {
            let _archiver = archiver;
            let mut ticks = tokio::time::interval(TICK);
            loop {
                node.run(&mut NoPeers).expect("a sound disk");
                tokio::select! {
                    biased;
                    _ = &mut stopped => return node.close().expect("a sound disk"),
                    () = driver.arrived() => {}
                    _ = ticks.tick() => node.tick().expect("a sound disk"),
                }
                driver.serve(&mut node, |_| true);
            }
        });
        let directory = Directory::new(metadata.clone());
        let mut agents = JoinSet::new();
        let stop_agents = watch::Sender::new(false);
        let mut hosts = Vec::new();
        let options = retention_options(site.window_us, dice, is_first);
        for (number, machine) in [Machine::FirstPageServer, Machine::SecondPageServer].into_iter().enumerate() {
            let descendants = Arc::new(RegisteredDescendants::new(directory.clone(), store()));
            let config = PageServerConfig { descendants: Some(descendants), ..page_config(machine, options[number]) };
            let host = Arc::new(PageHost::new(config, store(), log.clone()));
            let identity =
                Identity { id: format!("server-{number}"), address: number.to_string(), incarnation: dice.uuid() };
            let layout = ShardLayout::new(2, 2).expect("within the limits");
            let agent = Agent::new(identity, directory.clone(), host.clone()).run(layout, stop_agents.subscribe());
            agents.spawn(async move { agent.await.expect("a page server runs until it is stopped") });
            hosts.push(host);
        }
        let reached = hosts.clone();
        let connect = move |address: &str| -> Arc<dyn PageClient> {
            reached[address.parse::<usize>().expect("addresses are numbers")].clone()
        };
        let pages = Arc::new(RoutedPages::new(directory, connect));
        let storage = Storage::new(log.clone(), metadata.clone(), pages.clone(), || Machine::Control.now_us());
        Cluster { log, metadata, pages, storage, hosts, agents, stop_agents, node: (stop_node, node) }
    }

    /// Page servers are killed, or flush first.
    pub async fn stop(mut self, kills: bool) {
        if kills {
            self.agents.abort_all();
        }
        self.stop_agents.send_replace(true);
        while self.agents.join_next().await.is_some() {}
        let (stop, node) = self.node;
        drop((self.hosts, self.storage, self.pages, stop));
        node.await.expect("the log node ends well");
    }
}
