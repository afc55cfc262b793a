//! [`Ledger`]: all that clients have been told, and the checks of a snapshot against it.
//!
//! Every transaction is a *transfer* between two accounts, and inserts a row with its number. So the rows of a snapshot name its
//! transactions, and those determine each balance and each object of the schema.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_storage::{BranchId, Lsn};

use super::SqlEvents;

/// The number of accounts. Each begins with a balance of zero.
pub const ACCOUNTS: usize = 6;

/// The numbers of some transfers.
pub type Transfers = BTreeSet<usize>;

/// The state of a transaction, as far as clients know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Its commit has not been sent.
    Open,
    /// Its commit has been sent, and has had no definite answer.
    Unknown,
    Committed,
    Refused,
}

/// The DDL of a transfer. An object has the name `made_N`, after the transfer that has created it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ddl {
    CreateTable,
    CreateIndex,
    AddColumn,
    /// Drops the table of the transfer with this number.
    DropTable(usize),
}

#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    pub branch: BranchId,
    pub payer: usize,
    pub payee: usize,
    pub amount: i64,
    pub ddl: Option<Ddl>,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Account {
    pub balance: i64,
    /// The number of updates of the row.
    pub version: i64,
}

/// The rows of one snapshot.
#[derive(Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub accounts: Vec<Account>,
    pub transfers: Transfers,
}

/// The facts that are known about one branch.
#[derive(Clone, Default)]
pub struct Timeline {
    /// The transfers that every later snapshot of a primary must show.
    pub committed: Transfers,
    /// The transfers that some client has seen. A replica can show a commit before its primary does.
    seen: Transfers,
    /// The values of the sequence that clients have received.
    tickets: BTreeSet<i64>,
}

/// The record of a seed. Its mutex is never held across a wait.
#[derive(Default)]
pub struct Ledger {
    /// All transfers, by their numbers.
    pub transfers: Vec<Transfer>,
    timelines: BTreeMap<BranchId, Timeline>,
    /// The state with which a restored branch begins.
    restore_point: Timeline,
    /// The transfers that the consumer of the slot has received.
    pub streamed: Transfers,
    /// The end of the commit of the last transfer that the consumer has received.
    pub last_streamed: Option<Lsn>,
    /// Whether the consumer must confirm every commit. Before the last audit, half of its streams confirm nothing.
    pub must_confirm: bool,
    pub events: SqlEvents,
}

impl Ledger {
    pub fn timeline(&mut self, branch: BranchId) -> &mut Timeline {
        self.timelines.entry(branch).or_insert_with(|| self.restore_point.clone())
    }

    /// Records that a restore point has the present state of a branch, on which no outcome is unknown.
    pub fn note_restore_point(&mut self, branch: BranchId) {
        self.restore_point = self.timeline(branch).clone();
    }

    pub fn note_ticket(&mut self, branch: BranchId, ticket: i64) {
        assert!(self.timeline(branch).tickets.insert(ticket), "the sequence has given the value {ticket} twice");
        self.events.sequence_values += 1;
    }

    /// Records the definite outcome of a transfer.
    pub fn resolve(&mut self, number: usize, has_committed: bool) {
        self.transfers[number].outcome = if has_committed { Outcome::Committed } else { Outcome::Refused };
        let timeline = self.timeline(self.transfers[number].branch);
        if has_committed {
            timeline.committed.insert(number);
        } else {
            assert!(!timeline.seen.contains(&number), "transfer {number} has been seen, and has not committed");
        }
    }

    /// Records that a client has seen a transfer, and checks that it may have committed on that branch.
    pub fn note_seen(&mut self, branch: BranchId, number: usize) {
        let transfer = self.transfers[number];
        let timeline = self.timeline(branch);
        let may_have_committed = transfer.branch == branch && transfer.outcome == Outcome::Unknown;
        assert!(
            may_have_committed || timeline.committed.contains(&number),
            "branch {branch} shows transfer {number}: {transfer:?}"
        );
        timeline.seen.insert(number);
    }

    /// Returns the accounts after exactly these transfers. Their balances add up to zero.
    pub fn accounts_after(&self, transfers: &Transfers) -> Vec<Account> {
        let mut accounts = vec![Account::default(); ACCOUNTS];
        for transfer in transfers.iter().map(|number| &self.transfers[*number]) {
            for (account, change) in [(transfer.payer, -transfer.amount), (transfer.payee, transfer.amount)] {
                accounts[account].balance += change;
                accounts[account].version += 1;
            }
        }
        accounts
    }

    /// Returns those of the transfers whose objects exist after all of them.
    pub fn objects_after(&self, transfers: &Transfers) -> Transfers {
        let mut objects = Transfers::new();
        for &number in transfers {
            match self.transfers[number].ddl {
                Some(Ddl::DropTable(dropped)) => _ = objects.remove(&dropped),
                Some(_) => _ = objects.insert(number),
                None => {}
            }
        }
        objects
    }

    /// Checks that a snapshot has the `required` transfers, no refused one, and each as a whole.
    pub fn check(&mut self, branch: BranchId, snapshot: &Snapshot, required: &Transfers) {
        let missing: Vec<_> = required.difference(&snapshot.transfers).collect();
        assert!(missing.is_empty(), "a snapshot of branch {branch} lacks the transfers {missing:?}");
        for &number in &snapshot.transfers {
            self.note_seen(branch, number);
        }
        let expected = self.accounts_after(&snapshot.transfers);
        assert_eq!(snapshot.accounts, expected, "the accounts disagree with the transfers {:?}", snapshot.transfers);
    }

    /// Resolves all unknown outcomes on a branch by a snapshot after which none of them can commit.
    pub fn settle(&mut self, branch: BranchId, snapshot: &Snapshot) {
        let required = self.timeline(branch).committed.clone();
        self.check(branch, snapshot, &required);
        for number in 0..self.transfers.len() {
            let transfer = self.transfers[number];
            if transfer.branch == branch && transfer.outcome == Outcome::Unknown {
                let is_kept = snapshot.transfers.contains(&number);
                self.resolve(number, is_kept);
                self.events.unknown_kept += u64::from(is_kept);
                self.events.unknown_lost += u64::from(!is_kept);
                self.events.ddl_unknown += u64::from(transfer.ddl.is_some());
            }
        }
    }
}
