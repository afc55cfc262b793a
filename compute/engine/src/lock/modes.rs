//! PostgreSQL's table lock modes and their conflicts.

use alluvium_base::store::{RowLockMode, TableLockMode};

/// A set of lock modes, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LockModes(pub(super) u8);

const ALL: [TableLockMode; 8] = [
    TableLockMode::AccessShare,
    TableLockMode::RowShare,
    TableLockMode::RowExclusive,
    TableLockMode::ShareUpdateExclusive,
    TableLockMode::Share,
    TableLockMode::ShareRowExclusive,
    TableLockMode::Exclusive,
    TableLockMode::AccessExclusive,
];

impl LockModes {
    /// No mode.
    pub(crate) const NONE: LockModes = LockModes(0);

    /// The set of one mode.
    pub(crate) const fn of(mode: TableLockMode) -> Self {
        Self(1 << mode as u8)
    }

    /// A row mode, as the table mode with the same conflicts. Postgres shows them under the same names.
    pub(crate) const fn of_row(mode: RowLockMode) -> Self {
        Self::of(match mode {
            RowLockMode::KeyShare => TableLockMode::AccessShare,
            RowLockMode::Share => TableLockMode::RowShare,
            RowLockMode::NoKeyUpdate => TableLockMode::Exclusive,
            RowLockMode::Exclusive => TableLockMode::AccessExclusive,
        })
    }

    /// The mode of an advisory lock.
    pub(crate) const fn of_advisory(exclusive: bool) -> Self {
        Self::of(if exclusive { TableLockMode::Exclusive } else { TableLockMode::Share })
    }

    /// Each mode of the set, weakest first.
    pub(crate) fn iter(self) -> impl Iterator<Item = TableLockMode> {
        ALL.into_iter().filter(move |mode| self.contains(Self::of(*mode)))
    }

    /// The set without those of another.
    pub(crate) const fn minus(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(crate) const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(crate) const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// True when a holder of a row in `self` need not ask for `other`. Each row mode keeps out what the weaker ones do.
    pub(crate) const fn covers_row(self, other: Self) -> bool {
        self.0 >= other.0
    }

    const fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// True when a holder of `self` keeps out a request for `other`. Symmetric.
    pub(crate) fn conflicts_with(self, other: Self) -> bool {
        ALL.iter().any(|mode| self.contains(Self::of(*mode)) && other.intersects(conflicts_of(*mode)))
    }

    /// True for the table modes of queries and of writers of rows. They admit each other.
    pub(super) const fn is_weak(self) -> bool {
        self.0 < Self::of(TableLockMode::ShareUpdateExclusive).0
    }

    /// True for table modes that conflict with writing rows.
    pub(crate) fn keeps_writers_out(self) -> bool {
        self.intersects(conflicts_of(TableLockMode::RowExclusive))
    }

    /// The strongest mode's name, as Postgres writes it.
    pub(crate) fn name(self) -> &'static str {
        match ALL.iter().rev().find(|mode| self.contains(Self::of(**mode))) {
            Some(TableLockMode::AccessShare) => "AccessShareLock",
            Some(TableLockMode::RowShare) => "RowShareLock",
            Some(TableLockMode::RowExclusive) => "RowExclusiveLock",
            Some(TableLockMode::ShareUpdateExclusive) => "ShareUpdateExclusiveLock",
            Some(TableLockMode::Share) => "ShareLock",
            Some(TableLockMode::ShareRowExclusive) => "ShareRowExclusiveLock",
            Some(TableLockMode::Exclusive) => "ExclusiveLock",
            Some(TableLockMode::AccessExclusive) => "AccessExclusiveLock",
            None => "NoLock",
        }
    }
}

/// PostgreSQL's documentation, 13.3.1, table "Conflicting Lock Modes". Bits from AccessShare (lowest) up.
const fn conflicts_of(mode: TableLockMode) -> LockModes {
    LockModes(match mode {
        TableLockMode::AccessShare => 0b1000_0000,
        TableLockMode::RowShare => 0b1100_0000,
        TableLockMode::RowExclusive => 0b1111_0000,
        TableLockMode::ShareUpdateExclusive => 0b1111_1000,
        TableLockMode::Share => 0b1110_1100,
        TableLockMode::ShareRowExclusive => 0b1111_1100,
        TableLockMode::Exclusive => 0b1111_1110,
        TableLockMode::AccessExclusive => 0b1111_1111,
    })
}
