//! Lock modes and their conflicts: PostgreSQL's table lock modes, and two further ones for the writers of rows and keys.

use alluvium_base::store::{RowLockMode, TableLockMode};

/// A set of lock modes, one bit each. The lower eight are those of tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LockModes(pub(super) u16);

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
    /// The mode that marks its holder as writing a row. It accompanies a row lock mode, never waits, and blocks claims
    /// of the key.
    pub(crate) const WRITE: LockModes = LockModes(1 << 8);
    /// The lock mode taken on a unique key before inserting it. It waits for writers and other claims, but blocks only
    /// other claims.
    pub(crate) const CLAIM: LockModes = LockModes(1 << 9);
    /// The modes that are not table lock modes.
    pub(super) const OF_WRITERS: LockModes = Self::WRITE.union(Self::CLAIM);

    /// The set of one mode.
    pub(crate) const fn of(mode: TableLockMode) -> Self {
        Self(1 << mode as u8)
    }

    /// A row mode, as the table mode with the same conflicts. Postgres shows them under the same names.
    pub(crate) const fn of_row(mode: RowLockMode) -> Self {
        let strength = Self::of(match mode {
            RowLockMode::KeyShare => TableLockMode::AccessShare,
            RowLockMode::Share => TableLockMode::RowShare,
            RowLockMode::NoKeyUpdate | RowLockMode::Update => TableLockMode::Exclusive,
            RowLockMode::Exclusive | RowLockMode::Delete => TableLockMode::AccessExclusive,
        });
        if mode.is_write() { strength.union(Self::WRITE) } else { strength }
    }

    /// Returns the strongest row lock mode of the set. A claim by itself has none.
    pub(super) fn strongest_of_row(self) -> Option<RowLockMode> {
        use RowLockMode::*;
        [Delete, Exclusive, Update, NoKeyUpdate, Share, KeyShare]
            .into_iter()
            .find(|mode| self.contains(Self::of_row(*mode)))
    }

    /// The mode of an advisory lock.
    pub(crate) const fn of_advisory(exclusive: bool) -> Self {
        Self::of(if exclusive { TableLockMode::Exclusive } else { TableLockMode::Share })
    }

    /// Each mode of the set as users see it, weakest first. A claim by itself is shown as an exclusive lock.
    pub(crate) fn iter(self) -> impl Iterator<Item = TableLockMode> {
        let shown = if self.0 == Self::CLAIM.0 { Self::of(TableLockMode::Exclusive) } else { self };
        ALL.into_iter().filter(move |mode| shown.contains(Self::of(*mode)))
    }

    /// Returns this set without the modes of `other`.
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
        self.minus(Self::OF_WRITERS).0 >= other.minus(Self::OF_WRITERS).0
            && self.contains(other.intersection(Self::OF_WRITERS))
    }

    const fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// True when a holder of `self` keeps out a request for `other`. It is symmetric, except that a write does not wait for a claim.
    pub(crate) fn conflicts_with(self, other: Self) -> bool {
        other.contains(Self::CLAIM) && self.intersects(Self::OF_WRITERS)
            || ALL.iter().any(|mode| self.contains(Self::of(*mode)) && other.intersects(conflicts_of(*mode)))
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
        match self.iter().last() {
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
