"""The application for psycopg."""

import psycopg

from scenarios import Application

INSERT = "INSERT INTO entries (key, item) VALUES (%s, %s)"


class PsycopgApplication(Application):
    errors = psycopg.Error
    connection = None

    def open(self, _key):
        if self.connection:
            self.connection.close()
        # A statement is prepared at its second use, so that short scenarios have both kinds. A rollback makes psycopg deallocate.
        self.connection = psycopg.connect(autocommit=True, prepare_threshold=1)

    def insert(self, key, item):
        self.connection.execute(INSERT, [key, item])

    def insert_duplicate(self):
        self.connection.execute("INSERT INTO entries (id) VALUES (%s)", [0])

    def transaction(self):
        return self.connection.transaction()

    def batch(self, key):
        with self.connection.pipeline():
            return self.plain(key)

    def implicit_batch(self, key):
        self.connection.cursor().executemany(INSERT, [(key, 1), (key, 2)])
        return [1, 2]


PsycopgApplication().serve()
