//! Sessions that read and append to a few lists, and record what they saw and were told.
//!
//! A session uses the engine as the SQL layer and the wire protocol do. Its transactions ([`transaction`]) draw their steps at random
//! from three groups: queries and updates ([`lists`]), foreign and unique keys ([`constraints`]), and advisory locks ([`advisory`]).

mod advisory;
mod constraints;
mod lists;
mod transaction;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use advisory::SessionLock;
use alluvium_base::error::Result;
use alluvium_base::store::{Durability, Interrupt};
use alluvium_history::{Answer, Isolation};
use alluvium_storage::Lsn;
use transaction::Running;

use super::Node;
use crate::threads::block_on;

/// Runs the transactions of one session until the node stops.
pub(super) fn serve(node: &Node, process: u32) {
    let run = &node.link.run;
    let mut session = Session::new(node, process);
    while !node.is_stopping.load(Ordering::Relaxed) {
        let isolation = match run.below(5) {
            0 | 1 => Isolation::ReadCommitted,
            2 => Isolation::RepeatableRead,
            _ => Isolation::Serializable,
        };
        Running::begin(&mut session, isolation).complete();
        block_on(run.sim.sleep(1 + run.below(30)));
    }
    session.unlock();
}

/// Reads all lists in one snapshot.
pub(super) fn read_all(node: &Node) -> BTreeMap<u64, Vec<u64>> {
    let numbers = node.link.run.record.lock().lists.clone();
    let mut session = Session::new(node, 1);
    let mut running = Running::begin(&mut session, Isolation::RepeatableRead);
    let read = |running: &mut Running| numbers.iter().map(|number| Ok((*number, running.read(*number)?))).collect();
    running.statement(read).expect("no fault")
}

/// The state of a connection that outlasts its transactions.
struct Session<'a> {
    node: &'a Node,
    /// The engine identifies the session by this, and keeps its dependencies on undurable commits in it.
    interrupt: Arc<Interrupt>,
    lock: Option<SessionLock>,
}

impl<'a> Session<'a> {
    fn new(node: &'a Node, process: u32) -> Self {
        Session { node, interrupt: Arc::new(Interrupt::of_process(process)), lock: None }
    }

    /// Waits as the wire protocol does before it sends an answer. After a failure the answer must not be recorded.
    fn wait_before(&self, answer: Answer) -> Result<()> {
        let dependencies = &self.interrupt.dependencies;
        if answer == Answer::Error {
            dependencies.require_all();
        }
        self.count_wait(answer, dependencies.required());
        block_on(self.node.compute.wait_visible(dependencies.required())).inspect_err(|_| dependencies.withdraw())
    }

    /// Counts an answer that is held back until the commit at `required` is visible.
    fn count_wait(&self, answer: Answer, required: Lsn) {
        let waits = u64::from(required > self.node.compute.visible_lsn());
        let counts = &mut self.node.link.run.record.lock().counts;
        match answer {
            Answer::Result => counts.results_waited += waits,
            Answer::Error => counts.errors_waited += waits,
        }
    }
}
