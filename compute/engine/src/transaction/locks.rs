//! [`Locks`]: the locks that a transaction has taken, in order, so that a savepoint can give back what came after it.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::SavepointId;
use alluvium_storage::{Lsn, TreeId};
use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::lock::{Acquired, LockModes, LockName, LockTable, OwnerId};

/// Row locks of one transaction, a few megabytes of them, beyond which they are exchanged for locks of trees.
const ROW_LOCKS: usize = 1 << 16;
/// Row locks of one transaction where that does not help: others hold locks in the same trees.
const MAX_ROW_LOCKS: usize = 1 << 23;

/// Tables, each with the modes in which it is locked.
type TableLocks = SmallVec<[(u64, LockModes); 8]>;

/// See the module.
pub(super) struct Locks {
    owner: OwnerId,
    /// Rows and advisory locks.
    rows: Vec<LockName>,
    /// When there are so many, they are exchanged for locks of whole trees.
    escalate_at: usize,
    /// Rows whose locks have got stronger since the first savepoint, with what they were.
    raised: Vec<(LockName, LockModes)>,
    tables: TableLocks,
    savepoints: Vec<(SavepointId, Mark)>,
}

/// The locks at a savepoint.
#[derive(Clone)]
struct Mark {
    rows: usize,
    raised: usize,
    tables: TableLocks,
}

impl Locks {
    pub fn new(owner: OwnerId) -> Self {
        Self {
            owner,
            rows: Vec::new(),
            escalate_at: ROW_LOCKS,
            raised: Vec::new(),
            tables: TableLocks::new(),
            savepoints: Vec::new(),
        }
    }

    /// Notes what was acquired of a row or an advisory lock.
    pub fn add(&mut self, name: LockName, acquired: Acquired) {
        match acquired {
            Acquired::New => self.rows.push(name),
            // Without a savepoint nothing makes it weaker again.
            Acquired::Raised(before) if !self.savepoints.is_empty() => self.raised.push((name, before)),
            Acquired::Raised(_) | Acquired::Already | Acquired::Skipped => {}
        }
    }

    /// Exchanges row locks for locks of whole trees when there are very many.
    pub fn bound(&mut self, table: &LockTable) -> Result<()> {
        if self.rows.len() >= self.escalate_at { self.escalate(table) } else { Ok(()) }
    }

    #[cold]
    fn escalate(&mut self, table: &LockTable) -> Result<()> {
        let mut counts: HashMap<TreeId, usize> = HashMap::new();
        for tree in self.rows.iter().filter_map(|name| name.tree_of_row()) {
            *counts.entry(tree).or_default() += 1;
        }
        for (tree, _) in counts.into_iter().filter(|(_, count)| *count >= ROW_LOCKS / 8) {
            let Some(name) = table.escalate(self.owner, tree) else { continue };
            // The tree's lock stands for those from before a savepoint, too: it is not given back with it.
            let is_of_tree = |row: &&LockName| row.tree_of_row() == Some(tree);
            for (_, mark) in &mut self.savepoints {
                mark.rows = mark.rows + 1 - self.rows[..mark.rows].iter().filter(is_of_tree).count();
            }
            self.rows.retain(|row| row.tree_of_row() != Some(tree));
            self.rows.insert(0, name);
        }
        self.rows.shrink_to(ROW_LOCKS);
        if self.rows.len() >= MAX_ROW_LOCKS {
            return Err(SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory for row locks")
                .with_detail(format!("The transaction has locked {MAX_ROW_LOCKS} rows."))
                .with_hint("Lock the table first, or split the transaction."));
        }
        // Each attempt looks at all locks there are.
        self.escalate_at = (self.rows.len() / 2 * 3).clamp(ROW_LOCKS, MAX_ROW_LOCKS);
        Ok(())
    }

    /// Whether a table is locked in these modes.
    pub fn has_table(&self, table: u64, modes: LockModes) -> bool {
        self.tables.iter().any(|(locked, held)| *locked == table && held.contains(modes))
    }

    /// Notes the lock of a table.
    pub fn add_table(&mut self, table: u64, modes: LockModes) {
        match self.tables.iter_mut().find(|(locked, _)| *locked == table) {
            Some((_, held)) => *held = held.union(modes),
            None => self.tables.push((table, modes)),
        }
    }

    pub fn savepoint(&mut self, id: SavepointId) {
        let mark = Mark { rows: self.rows.len(), raised: self.raised.len(), tables: self.tables.clone() };
        self.savepoints.push((id, mark));
    }

    /// Forgets a savepoint and those after it; the locks stay.
    pub fn release_savepoint(&mut self, id: SavepointId) {
        self.savepoints.truncate(self.savepoints.partition_point(|(known, _)| *known < id));
    }

    /// Gives back the locks taken after a savepoint, and makes those as weak as they were that have got stronger.
    /// `builds_on`: what the transaction has seen under locks and is not durable.
    pub fn rollback_to(&mut self, table: &LockTable, id: SavepointId, builds_on: Option<Lsn>) {
        let Some(position) = self.savepoints.iter().rposition(|(known, _)| *known == id) else { return };
        self.savepoints.truncate(position + 1);
        let mark = self.savepoints[position].1.clone();
        let rows = self.rows.split_off(mark.rows);
        let tables = std::mem::replace(&mut self.tables, mark.tables);
        note_release(table, &rows, &tables, builds_on);
        for (name, before) in self.raised.drain(mark.raised..).rev() {
            table.weaken(self.owner, name, before);
        }
        for (oid, modes) in tables {
            let kept = self.tables.iter().find(|(known, _)| *known == oid).map_or(LockModes::NONE, |(_, modes)| *modes);
            if kept != modes {
                table.weaken(self.owner, LockName::table(oid), kept);
            }
        }
        table.release(self.owner, rows);
    }

    /// Releases all locks. `lsn`: what their next holders build on, if that may not be durable.
    pub fn finish(&mut self, table: &LockTable, lsn: Option<Lsn>) {
        note_release(table, &self.rows, &self.tables, lsn);
        self.raised.clear();
        let tables = self.tables.drain(..).map(|(table, _)| LockName::table(table));
        table.release(self.owner, self.rows.drain(..).chain(tables));
    }
}

fn note_release(table: &LockTable, rows: &[LockName], tables: &TableLocks, lsn: Option<Lsn>) {
    let Some(lsn) = lsn else { return };
    let rows = rows.iter().map(|name| (*name, LockModes::NONE));
    let tables = tables.iter().map(|(table, modes)| (LockName::table(*table), *modes));
    rows.chain(tables).for_each(|(name, modes)| table.commit_lsns.note_release(name, modes, lsn));
}
