//! The host of a simulated node. Its front end runs the sessions of [`crate::pages::computes`] instead of SQL.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_compute::Compute;
use alluvium_failover::{Branch, FrontEnd, Host, HostError, Sessions};
use async_trait::async_trait;
use parking_lot::Mutex;

use crate::pages::Plane;
use crate::pages::computes::{Life, Origin, has_first_rows, is_expected};
use crate::pages::log::SimLog;
use crate::pages::process::Process;
use crate::threads::block_on;

/// See the module.
pub struct SimHost {
    plane: Arc<Plane>,
    process: Arc<Process>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The compute that the last front end was opened on.
    served: Weak<Compute>,
    /// The primary that the last request for an epoch began, and whether a serving replica made that request.
    candidate: Option<(Origin, bool)>,
}

impl SimHost {
    /// A host, and the node's client of the log. A primary's life begins when that client asks for an epoch.
    pub fn new(plane: Arc<Plane>, process: Arc<Process>) -> (SimHost, Arc<SimLog>) {
        let state = Arc::new(Mutex::new(State::default()));
        let of_hook = state.clone();
        let weak_plane = Arc::downgrade(&plane);
        let log = SimLog::new(process.clone());
        log.before_epoch_request(move || {
            let Some(plane) = weak_plane.upgrade() else { return };
            let mut state = of_hook.lock();
            // A compute that was shut down has a failure.
            let is_promotion = state.served.upgrade().is_some_and(|last| last.is_replica() && last.failure().is_none());
            state.candidate = Some((plane.ledger.lock().primary_begins(), is_promotion));
        });
        (SimHost { plane, process, state }, log)
    }
}

#[async_trait]
impl Host for SimHost {
    type FrontEnd = SimFrontEnd;

    /// The first rows stand for the catalog.
    fn is_initialized(&self, replica: &Compute) -> Result<bool, HostError> {
        has_first_rows(replica).map_err(|error| {
            assert!(is_expected(&error), "a replica that starts: {error}");
            HostError::other(error)
        })
    }

    fn open(&self, compute: &Arc<Compute>, _: &Branch) -> Result<SimFrontEnd, HostError> {
        let mut state = self.state.lock();
        state.served = Arc::downgrade(compute);
        let origin = if compute.is_replica() {
            self.plane.ledger.lock().replica_begins()
        } else {
            let (origin, is_promotion) = state.candidate.take().expect("a primary has asked for its epoch");
            self.plane.nodes.promotions.fetch_add(u64::from(is_promotion), Ordering::Relaxed);
            Origin { staleness_limit_ms: Some(0), ..origin }
        };
        let life = Life::new(self.plane.clone(), self.process.clone(), origin);
        life.serve(compute);
        Ok(SimFrontEnd { life, compute: compute.clone() })
    }

    /// Clients find the node without a port.
    fn listen(&self) -> Result<(), HostError> {
        Ok(())
    }

    async fn wait_for_client(&self) -> Result<(), HostError> {
        self.plane.sim.count("Suspension");
        let mut away = self.plane.nodes.clients_are_away.subscribe();
        away.wait_for(|away| !away).await.map(drop).map_err(HostError::other)
    }

    fn close_port(&self) {}

    async fn is_closed(&self, address: &str, _: Duration) -> bool {
        let id = address.parse().expect("addresses here are numbers of processes");
        let is_open = self.plane.nodes.running().iter().any(|node| node.process.id == id);
        let is_hidden = self.plane.nodes.ports_are_hidden.load(Ordering::Relaxed);
        !is_open || is_hidden || !self.plane.sim.with(|world| world.links.carry(self.process.id, id))
    }

    fn crash(&self) -> ! {
        self.process.end();
        match block_on(std::future::pending::<std::convert::Infallible>()) {}
    }
}

/// The sessions on one compute.
pub struct SimFrontEnd {
    life: Arc<Life>,
    compute: Arc<Compute>,
}

#[async_trait]
impl FrontEnd for SimFrontEnd {
    type Server = ();

    fn server(&self) {}

    fn sessions(&self) -> Sessions {
        Sessions { any_open: !self.life.plane.nodes.clients_are_away(), opened: 0 }
    }

    async fn stop(self, drain_timeout: Duration) -> Result<(), HostError> {
        self.life.plane.sim.note("front end stops", &[self.life.process.id, self.life.number]);
        if let Some(failure) = self.compute.failure() {
            assert!(is_expected(&failure), "a compute ended by itself: {failure}");
        }
        self.life.sessions.stop(drain_timeout).await;
        Ok(())
    }
}
