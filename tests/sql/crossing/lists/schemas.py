"""The tables that statements and events use, and the queries that examine them at the end of a case."""

from dataclasses import replace

from .entry import Entry, Trait

DEFERRED = "DEFERRABLE INITIALLY DEFERRED"


def schema(has_key=True, reference=DEFERRED, layout="", more=""):
    """The tables `parent` and `child`. Parents 5 and 6 have no children."""
    return Entry(
        traits=Trait.TABLE | (Trait.KEYED if has_key else Trait.KEYLESS) | (Trait.PARTITIONED if layout else Trait.UNPARTITIONED),
        setup=f"""
        CREATE TABLE parent (id int PRIMARY KEY, code int UNIQUE {DEFERRED});
        CREATE TABLE child (
            id int {"PRIMARY KEY" if has_key else "NOT NULL"},
            parent int REFERENCES parent {reference},
            amount int DEFAULT 1 CHECK (amount / 2 <= 50),
            label varchar(9) DEFAULT 'new' CHECK (label ~ '^[a-z]+$'),
            state varchar(9) DEFAULT 'open' CHECK (state IN ('open', 'done'))
        ) {layout};
        {more};
        CREATE INDEX by_amount ON child (amount);
        INSERT INTO parent SELECT n, n FROM generate_series(1, 6) n;
        INSERT INTO child SELECT n, n % 4 + 1, n * 10, chr(96 + n) FROM generate_series(1, 8) n"""
    )


PARTITIONS = "CREATE TABLE low PARTITION OF child FOR VALUES FROM (0) TO (5); CREATE TABLE high PARTITION OF child FOR VALUES FROM (5) TO (500)"
# The view has the usual rows, and a refresh changes them.
MATERIALIZED = f"""{schema().setup};
    DROP INDEX by_amount;
    ALTER TABLE child RENAME TO source;
    CREATE MATERIALIZED VIEW child AS TABLE source;
    CREATE UNIQUE INDEX ON child (id);
    CREATE INDEX by_amount ON child (amount);
    UPDATE source SET amount = 5, parent = 2 WHERE id = 2"""

WITHOUT_SHAPES = {
    "keyed": schema(),
    "keyless": schema(has_key=False),
    "cascading": schema(reference="ON DELETE CASCADE ON UPDATE CASCADE"),
    "partitioned": schema(layout="PARTITION BY RANGE (id)", more=PARTITIONS),
    "indexed": schema(more="CREATE INDEX ON child (parent) WHERE label <> 'A'; CREATE UNIQUE INDEX ON child ((label || state))"),
    "materialized": Entry(traits=Trait.MATERIALIZED, excludes=Trait.STATEMENT_WRITES, setup=MATERIALIZED),
}

# The last index makes the writes of `amount` and `parent` move shapes too.
SHAPES = """
    ALTER TABLE child ADD shape geometry(Point, 4326) DEFAULT 'POINT(2 3)';
    UPDATE child SET shape = CASE WHEN id < 7 THEN ST_Point(id, id) WHEN id = 7 THEN 'POINT EMPTY' END;
    CREATE INDEX ON child USING gist (shape);
    CREATE INDEX ON child USING gist ((shape::geography));
    CREATE INDEX ON child USING gist (ST_Point(amount, parent))"""

SCHEMAS = {name: replace(entry, traits=entry.traits | Trait.SHAPELESS) for name, entry in WITHOUT_SHAPES.items()} | {
    f"shapes-{name}": replace(entry, traits=entry.traits | Trait.SHAPES, setup=f"{entry.setup};{SHAPES}")
    for name, entry in WITHOUT_SHAPES.items()
    if name in ("keyed", "keyless", "partitioned")
}

# A case gets one of these objects only if its SQL has the name, because DDL is most of a case's cost.
OBJECTS = {
    "sink": "CREATE TABLE sink (n int, answer text)",
    "phase": "CREATE TYPE phase AS ENUM ('open', 'done', 'lost')",
    "positive": "CREATE DOMAIN positive AS int CHECK (VALUE > 0)",
    "children": """
        CREATE FUNCTION children(numeric) RETURNS bigint STABLE SECURITY DEFINER LANGUAGE sql
        AS 'SELECT count(*) FROM child WHERE parent = $1::int'""",
}

# The rows of these relations are compared, if the case has them.
RELATIONS = ["parent", "child", "sink"]

# Each value is written to its column, and the write is undone. The errors show what the constraints mean after the case.
PROBES = {
    "child.id": ["7"],
    "child.parent": ["6", "77"],
    "child.amount": [None, "-1", "70", "101", "102"],
    "child.label": ["g", "G", "z "],
    "child.state": ["done", "DONE", "lost"],
    "parent.id": ["78"],
    "parent.code": ["4"],
}
