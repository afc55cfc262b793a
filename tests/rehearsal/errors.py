"""The errors that the manual allows an application to see, and the events that can cause each.

Most drivers put no SQLSTATE into their messages, so errors are recognised by their text. An error counts as documented only during
an event that can cause it, or shortly afterwards.
"""

import collections
import re

from containers.engine import REPOSITORY

# A pool finds a dead connection only when it next uses it.
AFTERMATH_SECONDS = 30
# The time within which an application must have logged the error for which a request failed.
LOGGING_SECONDS = 2

# `quote` is a passage of `page`, below docs/. An entry without `tiers` needs no event.
Documented = collections.namedtuple("Documented", "name tiers page quote pattern")
DOCUMENTED = [
    # Two users who open and close issues of one repository also deadlock on PostgreSQL. Only Gitea's driver begins a message with `pq`.
    Documented("40P01: a deadlock within Gitea", set(), "applications/connect.md", "serialization failure, deadlock", r"pq: deadlock detected"),
    Documented(
        "40001: the transaction was lost with its compute",
        {"compute"},
        "applications/sessions.md",
        "takes effect exactly once, or fails with 40001",
        r"transaction was rolled back because its compute was lost",
    ),
    Documented(
        "08007: the outcome is unknown",
        {"compute"},
        "applications/sessions.md",
        "a crash still ends the session with 08007",
        r"the compute node was lost, and the last request cannot be answered",
    ),
    Documented(
        "57P01: a pinned session has ended",
        {"compute"},
        "applications/sessions.md",
        "it ends with 57P01 when its compute goes",
        r"terminating connection because its (compute node has stopped|connection to the compute node has ended)",
    ),
    Documented(
        "57P03: a login has met a compute of version 0.4.0",
        {"compute"},
        "applications/sessions.md",
        "The login fails with 57P03",
        r"the compute node was lost during the login",
    ),
    Documented(
        "the connection has ended with its gateway",
        {"gateway"},
        "deployment/gateway.md",
        "Sessions do not survive their gateway",
        r"(?i)the gateway is stopping|connection refused|ECONNREFUSED|ECONNRESET|connection reset|broken pipe|bad connection|\bEOF\b"
        r"|connection terminated unexpectedly|closed unexpectedly|closed the connection unexpectedly"
        # Gitea's indexer logs this line when it puts back an item that has failed for the lost connection.
        r'|Failed to requeue item for queue "issue_indexer"',
    ),
]


def missing_quotes():
    """The entries whose page no longer says what they quote."""
    pages = {entry.page: " ".join((REPOSITORY / "docs" / entry.page).read_text().split()) for entry in DOCUMENTED}
    return [f"docs/{entry.page} does not say: {entry.quote}" for entry in DOCUMENTED if entry.quote not in pages[entry.page]]


def explain(error, events):
    """The entry that documents an error, or None."""
    tiers = {tier for event in events if event.begun <= error.time <= event.ended + AFTERMATH_SECONDS for tier in event.tiers}
    return next((entry for entry in DOCUMENTED if (not entry.tiers or entry.tiers & tiers) and re.search(entry.pattern, error.text)), None)


def judge(timeline):
    """The number of documented errors by source and entry, and a line for each other error and each request that failed without one."""
    counts = collections.Counter()
    problems = []
    for error in timeline.errors:
        if entry := explain(error, timeline.events):
            counts[error.source, entry.name, f"docs/{entry.page}"] += 1
        else:
            problems.append(f"{timeline.clock(error.time)} {error.source}: {error.text[:400]}")
    for request in timeline.requests:
        is_its_error = lambda error: error.source == request.source and request.begun <= error.time <= request.ended + LOGGING_SECONDS
        if request.failure and not any(map(is_its_error, timeline.errors)):
            problems.append(f"{timeline.clock(request.begun)} {request.source} has logged no error for: {request.failure[:400]}")
    return counts, problems
