//! The positions of running calls, for the context of errors and for GET DIAGNOSTICS.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_syntax::ast::{PlPlace, PlQuery, PlQueryId};
use parking_lot::Mutex;

use crate::Instance;

/// A phase of a routine call outside any statement, as named in the context of an error.
#[derive(Clone, Copy)]
pub(crate) enum Phase {
    Initialization,
    BlockEntry,
    Casting,
    Exit,
}

/// The texts of the phases, in their order.
const PHASES: [&str; 4] = [
    "during statement block local variable initialization",
    "during statement block entry",
    "while casting return value to function's return type",
    "during function exit",
];

const NONE: usize = usize::MAX;

/// The current execution position of one PL/pgSQL call. Only the session's own thread uses it.
pub(crate) struct Frame {
    pub instance: Arc<Instance>,
    place: AtomicUsize,
    phase: AtomicUsize,
    /// The SQL that is running.
    query: AtomicUsize,
}

impl Frame {
    pub fn new(instance: Arc<Instance>) -> Self {
        Self { instance, place: NONE.into(), phase: NONE.into(), query: NONE.into() }
    }

    #[inline]
    pub fn enter(&self, place: PlPlace) {
        self.place.store(place, Ordering::Relaxed);
        self.phase.store(NONE, Ordering::Relaxed);
    }

    pub fn enter_phase(&self, place: Option<PlPlace>, phase: Option<Phase>) {
        self.place.store(place.unwrap_or(NONE), Ordering::Relaxed);
        self.phase.store(phase.map_or(NONE, |phase| phase as usize), Ordering::Relaxed);
    }

    pub fn set_query(&self, query: Option<PlQueryId>) {
        self.query.store(query.unwrap_or(NONE), Ordering::Relaxed);
    }

    /// Returns the call's line for the context of an error.
    pub fn describe(&self) -> String {
        let signature = &self.instance.signature;
        let place = self.instance.program.tree.places.get(self.place.load(Ordering::Relaxed));
        match (place, PHASES.get(self.phase.load(Ordering::Relaxed))) {
            (Some((line, _)), Some(phase)) => format!("PL/pgSQL function {signature} line {line} {phase}"),
            (Some((line, name)), None) => format!("PL/pgSQL function {signature} line {line} at {name}"),
            (None, Some(phase)) => format!("PL/pgSQL function {signature} {phase}"),
            (None, None) => format!("PL/pgSQL function {signature}"),
        }
    }
}

/// The line of a piece of SQL in the context of an error.
pub(crate) fn describe_query(query: &PlQuery) -> String {
    format!("{} \"{}\"", query.noun, query.parsed.text)
}

/// The running calls of a session, innermost last.
#[derive(Default)]
pub struct CallStack(Mutex<Vec<Arc<Frame>>>);

impl CallStack {
    pub(crate) fn push(&self, frame: Arc<Frame>) {
        self.0.lock().push(frame);
    }

    pub(crate) fn pop(&self) {
        self.0.lock().pop();
    }

    /// Returns the error context lines of the running calls, innermost first, omitting the `skipped` innermost calls.
    pub(crate) fn lines(&self, skipped: usize) -> Vec<String> {
        let mut lines = Vec::new();
        for frame in self.0.lock().iter().rev().skip(skipped) {
            let query = frame.instance.program.tree.queries.get(frame.query.load(Ordering::Relaxed));
            lines.extend(query.map(describe_query));
            lines.push(frame.describe());
        }
        lines
    }
}
