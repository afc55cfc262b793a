"""An entry of a list, and the traits that decide which entries can be combined."""

from dataclasses import dataclass, replace
from enum import Flag, auto


class Trait(Flag):
    """A property of an entry. No case has one entry with a trait and another that excludes it."""

    NONE = 0
    # The tested transaction writes or locks rows.
    WRITES = auto()
    # The statement itself does so, which few places allow.
    STATEMENT_WRITES = auto()
    # The query cannot be forwarded, although it only reads.
    STAYS = auto()
    # The tested session needs a transaction block.
    NEEDS_BLOCK = auto()
    # The event cannot run in a transaction block.
    STANDS_ALONE = auto()
    # The place has no point at which it can pause before it runs the statement.
    NO_CALLER = auto()
    # The statement is meant to wait for the locks of the event.
    AWAITS_EVENT = auto()
    # The event replaces or removes a table's storage, on either server.
    REWRITES = auto()
    # The event changes the key by which Alluvium stores a table's rows.
    CHANGES_KEY = auto()
    # The event drops or renames a table.
    REMOVES_NAME = auto()
    # The event takes a privilege away.
    REVOKES = auto()
    # PostgreSQL locks the tables of the routine while it plans the caller.
    LOCKS_EARLY = auto()
    # The event frees a unique key.
    FREES_KEY = auto()
    # The statement inserts a unique key that its snapshot has.
    REUSES_KEY = auto()
    # The transaction reads at one snapshot.
    KEEPS_SNAPSHOT = auto()
    # The event can commit after the transaction's first snapshot, and before the statement's end.
    IN_TRANSACTION = auto()
    # The event can take effect after the statement or its caller has begun.
    IN_STATEMENT = auto()
    # The tested transaction runs the event itself.
    OWN_EVENT = auto()
    # The statement runs during the commit.
    DEFERRED = auto()
    # The entry uses the types of PostGIS, which only one of the oracles has.
    SHAPES = auto()
    # The forms of the table `child`.
    SHAPELESS = auto()
    KEYED = auto()
    KEYLESS = auto()
    PARTITIONED = auto()
    UNPARTITIONED = auto()
    TABLE = auto()
    MATERIALIZED = auto()


@dataclass(frozen=True)
class Entry:
    """One feature. Each list says what its `sql` is."""

    sql: str = ""
    traits: Trait = Trait.NONE
    excludes: Trait = Trait.NONE
    # The statements that create the objects which only this entry needs.
    setup: str = ""

    def suits(self, other):
        """Returns whether both entries can be in one case."""
        return not (self.traits & other.excludes or self.excludes & other.traits)


def on_shapes(entries):
    """Returns statements or events for the schemas that have the column `shape`. Their names get the prefix `shapes-`."""
    return {
        f"shapes-{name}": replace(entry, traits=entry.traits | Trait.SHAPES, excludes=entry.excludes | Trait.SHAPELESS)
        for name, entry in entries.items()
    }
