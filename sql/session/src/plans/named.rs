//! [`NamedStatements`]: the prepared statements of a session, by name.

use std::collections::BTreeSet;
use std::sync::Arc;

use hashbrown::HashMap;

use super::prepared::NamedStatement;

/// The named statements that PREPARE and Parse messages have made.
#[derive(Default)]
pub(crate) struct NamedStatements {
    /// Each statement, with its estimated memory at the time when it was added.
    all: HashMap<String, (Arc<NamedStatement>, usize)>,
    /// The sum of those estimates.
    memory_bytes: usize,
    /// The record of changes, which only the sessions of gateways keep.
    changes: Option<Changes>,
}

/// The changes since the last export. A statement that came and went in between leaves no trace, which bounds the sets.
#[derive(Default)]
struct Changes {
    added: BTreeSet<String>,
    removed: BTreeSet<String>,
    /// The encoded size of all statements, whether they have changed or not.
    bytes: usize,
}

impl Changes {
    fn add(&mut self, name: &str, statement: &NamedStatement) {
        self.bytes += entry_bytes(name, statement);
        self.added.insert(name.to_owned());
    }

    fn remove(&mut self, name: &str, statement: &NamedStatement) {
        self.bytes -= entry_bytes(name, statement);
        if !self.added.remove(name) {
            self.removed.insert(name.to_owned());
        }
    }
}

/// The size of a statement's entry, whose key has one byte before the name.
fn entry_bytes(name: &str, statement: &NamedStatement) -> usize {
    1 + name.len() + statement.encode().len()
}

impl NamedStatements {
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Arc<NamedStatement>> {
        self.all.get(name).map(|(statement, _)| statement)
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.all.contains_key(name)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &NamedStatement)> {
        self.all.iter().map(|(name, (statement, _))| (name, &**statement))
    }

    /// Adds a statement, in place of any other of its name.
    pub fn insert(&mut self, name: String, statement: NamedStatement) {
        self.remove(&name);
        if let Some(changes) = &mut self.changes {
            changes.add(&name, &statement);
        }
        let bytes = name.len() + statement.prepared.memory_bytes();
        self.memory_bytes += bytes;
        self.all.insert(name, (Arc::new(statement), bytes));
    }

    pub fn remove(&mut self, name: &str) {
        let Some((statement, bytes)) = self.all.remove(name) else { return };
        self.memory_bytes -= bytes;
        if let Some(changes) = &mut self.changes {
            changes.remove(name, &statement);
        }
    }

    /// Removes the statements for which `keep` is false.
    pub fn retain(&mut self, keep: impl Fn(&NamedStatement) -> bool) {
        for (name, (statement, bytes)) in self.all.extract_if(|_, (statement, _)| !keep(statement)) {
            self.memory_bytes -= bytes;
            if let Some(changes) = &mut self.changes {
                changes.remove(&name, &statement);
            }
        }
    }

    pub fn clear(&mut self) {
        self.retain(|_| false);
    }

    /// Returns the estimated memory of all statements.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Begins to record changes. All present statements count as added.
    pub fn track_changes(&mut self) {
        let changes = self.changes.insert(Changes::default());
        self.all.iter().for_each(|(name, (statement, _))| changes.add(name, statement));
    }

    /// Returns the names whose meaning has changed, each with its statement unless that has been removed.
    pub fn changes(&self) -> impl Iterator<Item = (&str, Option<&NamedStatement>)> {
        let names = self.changes.iter().flat_map(|changes| changes.added.union(&changes.removed));
        names.map(|name| (name.as_str(), self.get(name).map(Arc::as_ref)))
    }

    /// Forgets the recorded changes.
    pub fn clear_changes(&mut self) {
        if let Some(changes) = &mut self.changes {
            changes.added.clear();
            changes.removed.clear();
        }
    }

    /// The encoded size of all statements. It is known only while changes are recorded.
    pub fn encoded_bytes(&self) -> usize {
        self.changes.as_ref().map_or(0, |changes| changes.bytes)
    }
}
