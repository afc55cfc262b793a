//! The positions of running calls, for the context of errors and notices, and for GET DIAGNOSTICS.
//!
//! An error collects its lines as it passes each caller. A notice and GET DIAGNOSTICS read the same lines from the
//! [`CallStack`]. No line is formatted until it is read.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_catalog::Function;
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
/// The value of `Frame::query` while the statement of an EXECUTE is running.
const DYNAMIC: usize = usize::MAX - 1;

/// The current execution position of one PL/pgSQL call. Only the session's own thread uses it.
pub(crate) struct Frame {
    pub instance: Arc<Instance>,
    place: AtomicUsize,
    phase: AtomicUsize,
    /// The SQL that is running.
    query: AtomicUsize,
    /// The text of the latest EXECUTE.
    dynamic_text: Mutex<Option<Arc<str>>>,
}

impl Frame {
    pub fn new(instance: Arc<Instance>) -> Self {
        Self { instance, place: NONE.into(), phase: NONE.into(), query: NONE.into(), dynamic_text: Mutex::default() }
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

    /// Notes that the statement of an EXECUTE is running, until the next call of [`Frame::set_query`].
    pub fn set_dynamic_query(&self, text: &Arc<str>) {
        let mut known = self.dynamic_text.lock();
        if !known.as_ref().is_some_and(|known| Arc::ptr_eq(known, text)) {
            *known = Some(Arc::clone(text));
        }
        self.query.store(DYNAMIC, Ordering::Relaxed);
    }

    /// Returns the line of the SQL that the call is running, if there is any.
    fn describe_running_query(&self) -> Option<String> {
        match self.query.load(Ordering::Relaxed) {
            DYNAMIC => self.dynamic_text.lock().clone().map(|text| CallSite::Statement(text).to_string()),
            id => self.instance.program.tree.queries.get(id).map(describe_query),
        }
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

/// A place outside the body of a PL/pgSQL routine from which other code runs. It is displayed as a line of a context.
#[derive(Clone)]
pub enum CallSite {
    /// A statement in the body of a routine in SQL.
    SqlFunction {
        /// The routine.
        function: Arc<Function>,
        /// The position of the statement in the body, from 1.
        number: usize,
    },
    /// A statement with this text, such as that of a referential action.
    Statement(Arc<str>),
    /// A place in the script of an extension.
    ExtensionScript {
        /// The name of the file.
        file: Arc<str>,
        /// The line in the file, from 1.
        line: usize,
    },
}

impl fmt::Display for CallSite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SqlFunction { function, number } => {
                write!(f, "SQL function \"{}\" statement {number}", function.name)
            }
            Self::Statement(text) => write!(f, "SQL statement \"{text}\""),
            Self::ExtensionScript { file, line } => write!(f, "extension script file \"{file}\", near line {line}"),
        }
    }
}

enum Entry {
    Procedural(Arc<Frame>),
    Site(CallSite),
}

/// The running calls of a session, innermost last.
#[derive(Default)]
pub struct CallStack(Mutex<Vec<Entry>>);

impl CallStack {
    pub(crate) fn push(&self, frame: Arc<Frame>) {
        self.0.lock().push(Entry::Procedural(frame));
    }

    pub(crate) fn pop(&self) {
        self.0.lock().pop();
    }

    /// Puts a call site on the stack until the guard is dropped. The caller adds the site to the context of its errors.
    pub fn enter(&self, site: CallSite) -> CallSiteGuard<'_> {
        self.0.lock().push(Entry::Site(site));
        CallSiteGuard(self)
    }

    /// Returns the context lines of the running calls, innermost first, omitting the `skipped` innermost calls.
    pub fn lines(&self, skipped: usize) -> Vec<String> {
        let mut lines = Vec::new();
        for entry in self.0.lock().iter().rev().skip(skipped) {
            match entry {
                Entry::Procedural(frame) => {
                    lines.extend(frame.describe_running_query());
                    lines.push(frame.describe());
                }
                Entry::Site(site) => lines.push(site.to_string()),
            }
        }
        lines
    }
}

/// A guard that takes a [`CallSite`] off the stack when it is dropped.
#[must_use = "the call site leaves the stack when the guard is dropped"]
pub struct CallSiteGuard<'a>(&'a CallStack);

impl CallSiteGuard<'_> {
    /// Replaces the call site. The calls that were made from it must have ended.
    pub fn move_to(&self, site: CallSite) {
        let Self(CallStack(entries)) = self;
        if let Some(entry) = entries.lock().last_mut() {
            *entry = Entry::Site(site);
        }
    }
}

impl Drop for CallSiteGuard<'_> {
    fn drop(&mut self) {
        self.0.pop();
    }
}
