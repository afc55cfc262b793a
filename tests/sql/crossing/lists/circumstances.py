"""The short lists: where, how and in which order the statement and the event run."""

from .entry import Entry, Trait

# The SQL runs in the tested session of Alluvium. PostgreSQL always answers from its primary.
NODES = {
    "primary": Entry(),
    "replica": Entry("SET alluvium.replica_reads = current", excludes=Trait.WRITES | Trait.AWAITS_EVENT),
    "forwarded": Entry("SET alluvium.forward = force", excludes=Trait.WRITES | Trait.STAYS),
}

# The SQL begins the tested transaction.
ISOLATIONS = {
    "read-committed": Entry("BEGIN"),
    "autocommit": Entry(excludes=Trait.NEEDS_BLOCK),
    "repeatable-read": Entry("BEGIN ISOLATION LEVEL REPEATABLE READ", Trait.KEEPS_SNAPSHOT),
    "serializable": Entry("BEGIN ISOLATION LEVEL SERIALIZABLE", Trait.KEEPS_SNAPSHOT | Trait.STAYS),
    "deferrable": Entry("BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE", Trait.KEEPS_SNAPSHOT, Trait.WRITES),
}

# The SQL chooses how Alluvium changes a schema.
METHODS = {
    "blocking": Entry(),
    "online": Entry("SET alluvium.online_ddl_min_rows = 0"),
}

# The SQL runs in the tested session. The tables are so small that the planner would rarely choose an index by itself.
PLANS = {
    "default": Entry(),
    "indexes": Entry("SET enable_seqscan = off"),
    "generic": Entry("SET enable_seqscan = off; SET plan_cache_mode = force_generic_plan"),
}


def own(steps, traits=Trait.NONE, excludes=Trait.NONE):
    """A timing in which the tested transaction runs the event itself."""
    return Entry(steps, Trait.OWN_EVENT | Trait.WRITES | Trait.NEEDS_BLOCK | traits, Trait.STANDS_ALONE | excludes)


# Each word is a method of `Play`. A step that waits for a lock goes on as soon as a later step has released it.
TIMINGS = {
    "before": Entry("event begin statement commit"),
    "after": Entry("begin statement commit event"),
    "after-planning": Entry("rehearse event begin statement commit"),
    "after-snapshot": Entry("begin snapshot event statement commit", Trait.IN_TRANSACTION | Trait.NEEDS_BLOCK),
    "after-planning-and-snapshot": Entry("rehearse begin snapshot event statement commit", Trait.IN_TRANSACTION | Trait.NEEDS_BLOCK),
    "in-caller": Entry("pause_caller begin statement event resume commit", Trait.IN_STATEMENT, Trait.NO_CALLER),
    "in-planned-caller": Entry("rehearse pause_caller begin statement event resume commit", Trait.IN_STATEMENT, Trait.NO_CALLER),
    "in-statement": Entry("pause_statement begin statement event resume commit", Trait.IN_STATEMENT),
    "awaited": Entry("open_event begin statement commit_event commit", Trait.IN_STATEMENT | Trait.AWAITS_EVENT, Trait.STANDS_ALONE),
    "before-commit": Entry("begin statement event commit", Trait.IN_TRANSACTION | Trait.NEEDS_BLOCK),
    "own-before": own("rehearse begin own_event statement commit"),
    "own-after": own("begin statement own_event commit"),
    "own-undone": own("begin statement undone_event commit"),
    "own-in-caller": own("event_in_caller begin statement commit", Trait.IN_STATEMENT, Trait.NO_CALLER),
}
