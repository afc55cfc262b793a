//! Sessions that move: a stand-in for the gateway keeps their entries, and resumes them from nothing else.

mod kept;
mod lost_blocks;
mod pins;
mod receipts;
mod roster;

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::Receipt;
use parking_lot::Mutex;

use super::{query, server};
use crate::{CommitKind, ConnectionRequest, ReceiptWriter, Repetition, Resumption, Server, Session, StateChanges};

/// The calls of a [`ReceiptWriter`].
#[derive(Default)]
struct Written {
    composed: Mutex<Vec<(CommitKind, StateChanges)>>,
    committed: Mutex<Vec<u64>>,
}

impl ReceiptWriter for Written {
    fn compose(&self, kind: CommitKind, changes: StateChanges) -> Receipt {
        self.composed.lock().push((kind, changes));
        Receipt { attachment: 1, bytes: vec![1] }
    }

    fn committed(&self, lsn: u64) {
        self.committed.lock().push(lsn);
    }

    fn repetition(&self) -> Repetition {
        Repetition::Possible
    }
}

/// A session, with the state that a gateway would have of it.
struct Carried {
    session: Session,
    request: ConnectionRequest,
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
    written: Arc<Written>,
}

impl Carried {
    fn new() -> Self {
        Self::connect(&server(), "postgres", &[])
    }

    fn connect(server: &Arc<Server>, user: &str, settings: &[(&str, &str)]) -> Self {
        let request = ConnectionRequest {
            user: user.into(),
            database: "postgres".into(),
            settings: settings.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            process: Some(u32::MAX),
            ticket: None,
            ..ConnectionRequest::default()
        };
        let written = Arc::<Written>::default();
        let mut session = server.connect(request.clone()).expect("the role may connect");
        session.make_movable(written.clone());
        Self { session, request, entries: BTreeMap::new(), written }
    }

    /// Applies changes to the entries, and returns the reason for a pin.
    fn apply(&mut self, changes: StateChanges) -> Option<&'static str> {
        for (key, value) in changes.entries {
            match value {
                Some(value) => drop(self.entries.insert(key, value)),
                None => assert!(self.entries.remove(&key).is_some(), "{key:?} was never exported"),
            }
        }
        changes.pin
    }

    fn export(&mut self) -> Option<&'static str> {
        let changes = self.session.export_changes();
        self.apply(changes)
    }

    /// Runs a message that must succeed, exports its changes, and returns the reason for a pin.
    fn run(&mut self, text: &str) -> Option<&'static str> {
        super::rows_and_tag(&mut self.session, text).unwrap_or_else(|error| panic!("{text}: {error}"));
        self.export()
    }

    fn successor(&self) -> Result<Session> {
        let context = self.session.context();
        let entries = self.entries.clone().into_iter().collect();
        let resumption = Resumption { process: context.activity.process, entries, is_listed: false };
        context.server.resume(self.request.clone(), resumption)
    }

    /// Ends the session, and resumes it from the entries. Returns the SQLSTATE of a failure.
    fn resume(&mut self) -> std::result::Result<(), String> {
        self.session.close();
        self.session = self.successor().map_err(|error| error.code().to_owned())?;
        self.session.make_movable(self.written.clone());
        Ok(())
    }

    /// Checks the answers to messages. The session moves before each one that is outside a transaction block.
    fn check(&mut self, cases: &[(&str, &str)]) {
        for (text, wanted) in cases {
            assert_eq!(self.export(), None, "before {text}");
            if self.session.is_idle() {
                assert_eq!(self.resume(), Ok(()), "before {text}");
                assert_eq!(self.session.export_changes().entries, [], "before {text}");
            }
            assert_eq!(query(&mut self.session, text), *wanted, "{text}");
        }
        self.export();
    }
}
