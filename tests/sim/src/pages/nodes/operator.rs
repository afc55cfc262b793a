//! Faults aimed at the primary, and the operations of the admin API. They come in addition to those of all other processes.

use std::sync::Arc;

use alluvium_cluster::instances::agent::PRIMARY;
use alluvium_cluster::{Instance, InstanceType, Operation, Refusal, RefusalKind, Request, Verb};
use alluvium_directory::record::MAIN_NAME;

use super::Running;
use crate::options::FailoverOptions;
use crate::pages::Plane;

/// The instance of the read replicas.
const READ_POOL: &str = "reads";

#[derive(Clone, Copy, Debug)]
enum Action {
    /// The primary's process ends.
    PrimaryCrash,
    /// The primary does nothing for a while, and goes on.
    PrimaryPause,
    /// The primary runs on without connections to the log for a while. Standbys may find its port closed.
    PrimaryDisconnect,
    /// Any node gets SIGTERM.
    NodeStop,
    /// An operation that gives nodes of the primary instance an order.
    Order(Verb),
    /// The primary instance gets another number of nodes.
    ResizePrimary,
    /// The read pool is created, resized or deleted.
    ResizePool,
    /// The primary instance may be suspended, and its clients disconnect for a while.
    ClientsLeave,
}

const ON_PROCESSES: &[Action] =
    &[Action::PrimaryCrash, Action::PrimaryPause, Action::PrimaryDisconnect, Action::NodeStop];
const ON_INSTANCES: &[Action] = &[
    Action::Order(Verb::Switchover),
    Action::Order(Verb::Failover),
    Action::Order(Verb::Restart),
    Action::Order(Verb::InjectFault),
    Action::ResizePrimary,
    Action::ResizePool,
    Action::ResizePool,
    Action::ClientsLeave,
];

/// Acts until the faults end.
pub async fn operate(plane: Arc<Plane>, options: FailoverOptions) {
    if options.action_every_ms == 0 {
        return;
    }
    let sim = plane.sim.clone();
    let actions = [ON_PROCESSES, if options.is_pool { ON_INSTANCES } else { &[] }].concat();
    loop {
        let pause_ms = sim.with(|world| world.random.below(2 * options.action_every_ms) * world.calm());
        sim.sleep(pause_ms).await;
        if plane.is_healed() {
            return;
        }
        let action = sim.random(|random| random.one_of(&actions)).expect("there are actions");
        if act(&plane, action, options).await {
            sim.count(&format!("{action:?}"));
        }
    }
}

/// False: the action was not possible now, or its outcome is unknown.
async fn act(plane: &Plane, action: Action, options: FailoverOptions) -> bool {
    let sim = &plane.sim;
    let draw = |low, high| sim.random(|random| random.between(low, high));
    let on_node = |fits: fn(&Running) -> bool, act: &dyn Fn(&Running)| {
        let spared = sim.with(|world| world.spared);
        let mut nodes = plane.nodes.running();
        nodes.retain(|node| fits(node) && spared != Some(node.process.id));
        sim.random(|random| random.one_of(&nodes)).inspect(act).is_some()
    };
    // The instances never want more nodes than there are, so that all can get theirs.
    let most_primary_nodes = options.nodes - 1;
    let outcome = match action {
        Action::PrimaryCrash => return on_node(Running::writes, &|node| node.process.end()),
        Action::PrimaryPause => {
            return on_node(Running::writes, &|node| node.process.pause_until(sim.now() + draw(300, 4_000)));
        }
        Action::PrimaryDisconnect => {
            plane.hide_ports(draw(0, 2) > 0);
            return on_node(Running::writes, &|node| node.process.disconnect_until(sim.now() + draw(0, 600)));
        }
        Action::NodeStop => return on_node(|_| true, &|node| node.stop.send_modify(|stop| *stop = true)),
        Action::Order(verb) => begin(plane, verb, PRIMARY, None).await,
        Action::ResizePrimary => resize_primary(plane, draw(1, most_primary_nodes) as u32, None).await,
        // Agents create the primary instance only in a cluster that has no instance at all.
        Action::ResizePool if plane.instances().instance(PRIMARY).await.is_err() => return false,
        Action::ResizePool => {
            let wanted = Instance::new(InstanceType::ReadPool, MAIN_NAME, 1);
            match begin(plane, Verb::Create, READ_POOL, Some(wanted.clone())).await {
                Err(refusal) if refusal.kind == RefusalKind::AlreadyExists => match draw(0, 2) as u32 {
                    2 => begin(plane, Verb::Delete, READ_POOL, None).await,
                    node_count => begin(plane, Verb::Update, READ_POOL, Some(Instance { node_count, ..wanted })).await,
                },
                outcome => outcome,
            }
        }
        Action::ClientsLeave => {
            let outcome = resize_primary(plane, 2, Some(1)).await;
            plane.nodes.clients_are_away.send_replace(!plane.is_healed());
            sim.sleep(draw(1_000, 4_000)).await;
            plane.nodes.recall_clients();
            outcome
        }
    };
    let refused = outcome.as_ref().err().map(|refusal| refusal.kind);
    assert!(!matches!(refused, Some(RefusalKind::Internal | RefusalKind::InvalidArgument)), "{action:?}: {outcome:?}");
    outcome.is_ok()
}

/// Begins an update of the primary instance.
pub async fn resize_primary(
    plane: &Plane,
    nodes: u32,
    suspend_after_seconds: Option<u32>,
) -> Result<Operation, Refusal> {
    let wanted = Instance { suspend_after_seconds, ..Instance::new(InstanceType::Primary, MAIN_NAME, nodes) };
    begin(plane, Verb::Update, PRIMARY, Some(wanted)).await
}

async fn begin(plane: &Plane, verb: Verb, instance: &str, wanted: Option<Instance>) -> Result<Operation, Refusal> {
    let request = Request { verb, instance: instance.to_owned(), wanted, etag: None, request_id: None, node: None };
    plane.instances().begin(&request, false).await
}
