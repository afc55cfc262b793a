"""The tested statements. Each returns rows, whose order is ignored.

`@` before a number marks the point at which the statement can pause. The functions `counted` (VOLATILE), `counted_rows` (VOLATILE) and
`counted_guard` (STABLE) return their argument, and their calls are counted. Use them only where the number of calls follows from no cost.
"""

from .entry import Entry, Trait, on_shapes


def write(sql, traits=Trait.NONE, excludes=Trait.NONE):
    """A statement that writes or locks rows."""
    return Entry(sql, Trait.WRITES | Trait.STATEMENT_WRITES | traits, excludes)


def volatile(sql):
    """A query that calls a VOLATILE function."""
    return Entry(sql, Trait.STAYS)


STATEMENTS = {
    "scan": Entry("SELECT id, parent, amount, label, state FROM child WHERE id + 0 > @0"),
    "whole-rows": Entry("SELECT c::text FROM child c WHERE CASE WHEN id = 4 THEN @1 ELSE 1 END = 1"),
    "by-key": Entry("SELECT amount FROM child WHERE id = @2"),
    "by-reference": Entry("SELECT id FROM child WHERE parent = @2"),
    "by-text": Entry("SELECT id, @0 AS zero FROM child WHERE label IN ('b', 'C')"),
    "top": Entry("SELECT amount FROM child WHERE amount > @10 ORDER BY amount LIMIT 3"),
    "groups": Entry("SELECT parent, count(*), max(amount) FROM child WHERE parent > @0 GROUP BY parent"),
    "join": Entry("SELECT p.code, c.id FROM parent p JOIN child c ON c.parent = p.id WHERE p.code > @1"),
    "anti-join": Entry("SELECT id FROM parent p WHERE id > @0 AND NOT EXISTS (SELECT FROM child WHERE parent = p.id)"),
    "function": Entry("SELECT id, children(id + @0) FROM parent"),
    "call-in-output": volatile("SELECT counted(id::int) FROM child WHERE id > @2"),
    "call-in-condition": volatile("SELECT id FROM child WHERE counted(1) = @1"),
    "call-in-with": volatile("WITH w AS (SELECT counted(@1) AS n) SELECT id, (SELECT n + id FROM w) AS total FROM child"),
    "calls-in-from": volatile("SELECT id, a, b FROM parent, counted_rows(id::int) a, counted_rows(code + @0) b WHERE a = b"),
    "guard": Entry("SELECT id FROM parent WHERE counted_guard(true) AND id > @2"),
    "guard-of-branch": Entry("SELECT id FROM parent WHERE counted_guard(false) UNION ALL SELECT id FROM child WHERE id > @4"),
    "lock": write("SELECT id, amount FROM child WHERE parent = @3 FOR UPDATE"),
    "insert": write("INSERT INTO child (id, parent) VALUES (@20, 5) RETURNING id, amount"),
    "insert-duplicate": write("INSERT INTO child (id, parent, amount) VALUES (@2, 1, 20) RETURNING id", Trait.REUSES_KEY),
    "insert-orphan": write("INSERT INTO child (id, parent) VALUES (@20, 99) RETURNING id"),
    "insert-query": write("INSERT INTO child (id, parent, label) SELECT id + 20, parent, label || 'x' FROM child WHERE id > @5 RETURNING id"),
    "upsert": write("INSERT INTO child (id) VALUES (@2) ON CONFLICT (id) DO UPDATE SET amount = counted(3) RETURNING amount", Trait.REUSES_KEY, Trait.KEYLESS),
    "update": write("UPDATE child SET amount = amount + 35 WHERE parent = @3 RETURNING id, amount"),
    "update-to-null": write("UPDATE child SET amount = NULL WHERE id = @2 RETURNING id"),
    "update-key": write("UPDATE child SET id = 40 WHERE id = @2 RETURNING id"),
    "update-reference": write("UPDATE child SET parent = 99 WHERE id = @2 RETURNING id"),
    "update-referenced": write("UPDATE parent SET id = 40 WHERE id = @3 RETURNING id"),
    "update-to-duplicate": write("UPDATE parent SET code = 2 WHERE id = @3 RETURNING id"),
    "delete": write("DELETE FROM child WHERE amount < @30 RETURNING id"),
    "delete-referenced": write("DELETE FROM parent WHERE id = @3 RETURNING id"),
    "delete-by-function": write("DELETE FROM parent WHERE children(id + @0) = 0 RETURNING id"),
    "merge": write(
        """MERGE INTO child c USING (VALUES (@2), (20)) v (id) ON c.id = v.id
        WHEN MATCHED THEN UPDATE SET amount = amount + 1 WHEN NOT MATCHED THEN INSERT (id) VALUES (v.id) RETURNING c.id, c.amount"""
    ),
}

STATEMENTS |= on_shapes(
    {
        "in-box": Entry("SELECT id, shape FROM child WHERE ST_Intersects(shape, ST_MakeEnvelope(@2, 0, 5, 9, 4326))"),
        "in-metres": Entry("SELECT id FROM child WHERE ST_DWithin(shape::geography, ST_Point(@2, 2, 4326)::geography, 200000)"),
        "by-expression": Entry("SELECT id FROM child WHERE ST_DWithin(ST_Point(amount, parent), ST_Point(@20, 3), 11)"),
        "nearest": Entry("SELECT ST_AsText(shape) FROM child ORDER BY shape <-> ST_Point(@2, 2.1, 4326) LIMIT 2"),
        "join": Entry("SELECT p.code, c.id FROM parent p JOIN child c ON ST_DWithin(c.shape, ST_Point(p.id, p.code, 4326), @1)"),
        "move": write("UPDATE child SET shape = ST_Point(id, 9) WHERE shape && ST_MakeEnvelope(@2, 2, 3, 3, 4326) RETURNING id, shape"),
    }
)
