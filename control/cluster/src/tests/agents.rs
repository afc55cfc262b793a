//! Agents around a log service, with computes that do nothing but say that they are ready.

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_pageserver_api::clock::WallClock;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::instances::agent::{Agent, PRIMARY};
use crate::*;

struct World {
    log: LogStore,
    computes: Computes,
    _directory: tempfile::TempDir,
}

impl World {
    fn new() -> World {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let log = LogStore::open(LogStoreConfig::new(directory.path())).expect("the log opens");
        let computes = Computes::new(log.client(), log.metadata(), WallClock::default());
        World { log, computes, _directory: directory }
    }

    /// A node whose compute gets ready at once; dropped tasks are dead nodes.
    fn node(&self, name: &str) -> JoinHandle<()> {
        let role = watch::Sender::new(None);
        let mut roles = role.subscribe();
        let node = watch::Sender::new(Node::new(format!("{name}:5432"), NodeState::Idle));
        let log = self.log.client();
        let metadata = self.log.metadata();
        let takes = vec![InstanceType::Primary, InstanceType::ReadPool];
        let metadata_of_agent = metadata.clone();
        let name_of_agent = name.to_owned();
        let agent = Agent {
            log,
            metadata: metadata_of_agent,
            name: name_of_agent,
            takes,
            primary_nodes: 2,
            clock: WallClock::default(),
            role,
        };
        let agent = agent.run(node.subscribe());
        let name = name.to_owned();
        let compute = async move {
            loop {
                let role: Option<Role> = roles.borrow_and_update().clone();
                let state = match &role {
                    None => NodeState::Idle,
                    Some(role) if role.kind == RoleKind::Replica => NodeState::Replica,
                    // The first of the instance writes.
                    Some(role) => {
                        let key = format!("compute/places/{}", role.instance);
                        let slots = metadata.get(&key).await.expect("it answers").expect("this node has a slot");
                        match serde_json::from_slice::<Vec<String>>(&slots.bytes).expect("a list")[0] == name {
                            true => NodeState::Primary,
                            false => NodeState::Standby,
                        }
                    }
                };
                let obeyed = role.and_then(|role| role.order).map(|order| order.operation);
                node.send_modify(|node| (node.state, node.obeyed) = (state, obeyed));
                if roles.changed().await.is_err() {
                    return;
                }
            }
        };
        tokio::spawn(async move { tokio::join!(agent, compute).0 })
    }

    async fn ready(&self, id: &str) -> usize {
        self.computes.instance(id).await.map_or(0, |instance| instance.ready())
    }

    async fn wait_for(&self, id: &str, nodes: usize) {
        let begun = Instant::now();
        while self.ready(id).await != nodes {
            assert!(begun.elapsed() < Duration::from_secs(10), "{id} does not get {nodes} nodes");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn end_of(&self, operation: &Operation) -> Operation {
        let begun = Instant::now();
        loop {
            let (found, progress) = self.computes.operation(&operation.id).await.expect("it is known");
            if found.ended_us.is_some() {
                return found;
            }
            assert!(begun.elapsed() < Duration::from_secs(10), "{} waits for {}", found.id, progress.waits_for);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

fn pool(node_count: u32) -> Instance {
    Instance::new(InstanceType::ReadPool, "main", node_count)
}

fn request(verb: Verb, instance: &str, wanted: Option<Instance>) -> Request {
    Request { verb, instance: instance.to_owned(), wanted, etag: None, request_id: None, node: None }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_follow_what_is_wanted() {
    let world = World::new();
    let nodes: Vec<_> = ["a", "b", "c", "d", "e"].map(|name| world.node(name)).into();
    world.wait_for(PRIMARY, 2).await;
    let computes = &world.computes;

    let created = computes.begin(&request(Verb::Create, "pool", Some(pool(1))), false).await.expect("it begins");
    assert_eq!(world.end_of(&created).await.error, None);
    let begun = Instant::now();
    let grown = computes.begin(&request(Verb::Update, "pool", Some(pool(3))), false).await.expect("it begins");
    assert_eq!(world.end_of(&grown).await.error, None);
    assert!(begun.elapsed() < Duration::from_secs(1), "idle nodes join at once: {:?}", begun.elapsed());
    assert_eq!(world.ready("pool").await, 3);

    // There are no more: the operation says so, and goes on when one comes.
    let more = computes.begin(&request(Verb::Update, "pool", Some(pool(4))), false).await.expect("it begins");
    tokio::time::sleep(Duration::from_millis(200)).await;
    let (waiting, progress) = computes.operation(&more.id).await.expect("it is known");
    assert_eq!((waiting.ended_us, progress.ready, progress.wanted), (None, 3, 4));
    assert!(progress.waits_for.contains("--pool"), "{}", progress.waits_for);
    let sixth = world.node("f");
    assert_eq!(world.end_of(&more).await.error, None);

    // A node that dies is replaced once its silence has been noticed.
    let fewer = computes.begin(&request(Verb::Update, "pool", Some(pool(1))), false).await.expect("it begins");
    assert_eq!(world.end_of(&fewer).await.error, None);
    let survivor = computes.instance("pool").await.expect("it is there").nodes[0].name.clone();
    for (name, node) in ["a", "b", "c", "d", "e", "f"].iter().zip(nodes.iter().chain([&sixth])) {
        if **name == *survivor {
            node.abort();
        }
    }
    let begun = Instant::now();
    while computes.instance("pool").await.expect("it is there").nodes[0].name == survivor {
        assert!(begun.elapsed() < Duration::from_secs(10), "nobody replaces {survivor}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let deleted = computes.begin(&request(Verb::Delete, "pool", None), false).await.expect("it begins");
    assert_eq!(world.end_of(&deleted).await.error, None);
    assert_eq!(computes.instance("pool").await.map_err(|error| error.kind), Err(RefusalKind::NotFound));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_checked_and_repeated_without_harm() {
    let world = World::new();
    let _nodes: Vec<_> = ["a", "b", "c"].map(|name| world.node(name)).into();
    world.wait_for(PRIMARY, 2).await;
    let computes = &world.computes;
    let begin = async |request: Request| computes.begin(&request, false).await.map_err(|error| error.kind);

    let wrong = [
        (request(Verb::Create, "No", Some(pool(1))), RefusalKind::InvalidArgument),
        (request(Verb::Create, "pool", Some(pool(21))), RefusalKind::InvalidArgument),
        (request(Verb::Create, "pool", Some(Instance { branch: "no".to_owned(), ..pool(1) })), RefusalKind::NotFound),
        (request(Verb::Create, PRIMARY, Some(pool(1))), RefusalKind::AlreadyExists),
        (request(Verb::Update, "pool", Some(pool(1))), RefusalKind::NotFound),
        (request(Verb::Delete, "pool", None), RefusalKind::NotFound),
        (Request { etag: Some("stale".to_owned()), ..request(Verb::Delete, PRIMARY, None) }, RefusalKind::Aborted),
    ];
    for (request, expected) in wrong {
        assert_eq!(begin(request.clone()).await, Err(expected), "{request:?}");
    }
    let second = Instance { instance_type: InstanceType::Primary, ..pool(1) };
    assert_eq!(begin(request(Verb::Create, "other", Some(second))).await, Err(RefusalKind::FailedPrecondition));

    let named = Request { request_id: Some("once".to_owned()), ..request(Verb::Create, "pool", Some(pool(0))) };
    computes.begin(&named, true).await.expect("it is valid");
    assert_eq!(world.computes.instance("pool").await.map_err(|error| error.kind), Err(RefusalKind::NotFound));
    let first = begin(named.clone()).await.expect("it begins");
    assert_eq!(begin(named.clone()).await.map(|again| again.id), Ok(first.id.clone()));
    assert_eq!(begin(Request { verb: Verb::Delete, ..named }).await, Err(RefusalKind::InvalidArgument));
    assert_eq!(world.end_of(&first).await.error, None);
    assert_eq!(begin(request(Verb::Failover, "pool", None)).await, Err(RefusalKind::FailedPrecondition));

    // Written down, and its process died before it took effect: the next reader applies it.
    let etag = computes.instance("pool").await.expect("it is there").etag;
    let left = Operation {
        id: "left".to_owned(),
        verb: Verb::Update,
        wanted: Some(Instance { changed_by: "left".to_owned(), ..pool(1) }),
        base: etag.parse().ok(),
        ended_us: None,
        nodes: None,
        created_us: WallClock::default().now().to_unix_us(),
        ..first
    };
    let value = serde_json::to_vec(&left).expect("it is JSON").into();
    let metadata = Arc::clone(&world.log.metadata());
    metadata.compare_and_swap("compute/operations/left", None, Some(value)).await.expect("it answers");
    assert_eq!(world.end_of(&left).await.error, None);
    assert_eq!(world.ready("pool").await, 1);
}
