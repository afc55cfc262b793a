"""The scenarios and the loop of commands that the two Python applications share."""

import sys

ATTEMPTS = 5


def state_of(error):
    """Returns the SQLSTATE of an error of psycopg, or of an error of Django that wraps one."""
    return getattr(error, "sqlstate", None) or getattr(error.__cause__, "sqlstate", None) or "-"


class Application:
    """A subclass supplies `open`, `insert`, `insert_duplicate`, the context manager `transaction`, and the class `errors`."""

    def autocommit(self, key):
        self.insert(key, 1)
        return [1]

    def plain(self, key):
        with self.transaction():
            self.insert(key, 1)
            self.insert(key, 2)
        return [1, 2]

    def nested(self, key):
        with self.transaction():
            self.insert(key, 1)
            with self.transaction():
                self.insert(key, 2)
            self.insert(key, 3)
        return [1, 2, 3]

    def retry(self, key):
        for _ in range(ATTEMPTS - 1):
            try:
                return self.nested(key)
            except self.errors as error:
                if state_of(error) != "40001":
                    raise
        return self.nested(key)

    def catching(self, key, inner_work, catches_all):
        items = [1]
        with self.transaction():
            self.insert(key, 1)
            try:
                with self.transaction():
                    inner_work()
                items.append(2)
            except self.errors as error:
                if not catches_all and state_of(error) != "23505":
                    raise
        return items

    def duplicate(self, key):
        return self.catching(key, self.insert_duplicate, catches_all=False)

    def catch_all(self, key):
        return self.catching(key, lambda: self.insert(key, 2), catches_all=True)

    def catch_all_duplicate(self, key):
        return self.catching(key, self.insert_duplicate, catches_all=True)

    def end_request(self):
        """Does the housekeeping of a framework after each command."""

    def serve(self):
        for line in sys.stdin:
            command, key = line.split()
            try:
                report = ["returned", *(getattr(self, command)(int(key)) or [])]
            except self.errors as error:
                report = ["raised", state_of(error), repr(error)]
            self.end_request()
            print(*report, flush=True)
