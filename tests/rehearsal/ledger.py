"""The ledger: every change that was asked of an application, and whether the application acknowledged it.

A fact has a key, such as `comment 1-17`, and a value, which is None while the fact does not exist. An acknowledged change leaves
one value that the database may have. Any other change may or may not have happened, so it adds a value. Only one client changes a key.
"""

import collections
import contextlib
import json
import threading


class Ledger:
    """A file with one line of JSON for each entry."""

    def __init__(self, path):
        self.path = path
        self.length = 0
        self.lock = threading.Lock()
        self.file = open(path, "w", buffering=1)

    def append(self, **entry):
        with self.lock:
            self.file.write(json.dumps(entry) + "\n")
            self.length += 1

    @contextlib.contextmanager
    def change(self, application, key, value):
        """Records a change before the block asks for it, and its acknowledgement if the block ends without an exception."""
        self.append(application=application, key=key, value=value, acknowledged=False)
        yield
        self.append(application=application, key=key, value=value, acknowledged=True)

    def allowed(self, application, length=None):
        """The values that each key may have in a state that was taken after the ledger had `length` entries."""
        with self.lock:
            lines = self.path.read_text().splitlines()
        values = collections.defaultdict(lambda: {None})
        for number, entry in enumerate(map(json.loads, lines)):
            if entry["application"] == application:
                if entry["acknowledged"] and (length is None or number < length):
                    values[entry["key"]].clear()
                values[entry["key"]].add(entry["value"])
        return values

    def differences(self, application, rows, length=None):
        """The facts in which rows of key and value contradict the ledger: those that are lost, wrong, doubled or never asked for."""
        allowed = self.allowed(application, length)
        found = dict(rows)
        problems = [f"{application}: {key} exists {count} times" for key, count in collections.Counter(key for key, _ in rows).items() if count > 1]
        for key in sorted(allowed.keys() | found.keys()):
            if found.get(key) not in allowed[key]:
                problems.append(f"{application}: {key} is {found.get(key)!r}, but the ledger has {' or '.join(map(repr, allowed[key]))}")
        return problems
