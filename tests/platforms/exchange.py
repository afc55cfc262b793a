"""Encrypted data that either processor has written is read and changed on the other."""

import secrets
from pathlib import Path

from .commands import require, require_equal

EXTENSIONS = "CREATE EXTENSION vector; CREATE EXTENSION earthdistance CASCADE; CREATE EXTENSION postgis;"
EXPRESSIONS = ("sin(x)", "cos(x)", "exp(x)", "ln(x)", "power(x, 1.7)")
# Each search has an index of its own.
SEARCHES = [
    "WHERE swedish > 'z' ORDER BY swedish",
    "WHERE caseless >= 'APFEL' AND caseless < 'B' ORDER BY id",
    # An entry that differs in its last bit from the value that this processor computes is not found.
    *(f"WHERE {expression} = ANY (ARRAY(SELECT {expression} FROM generated)) ORDER BY id" for expression in EXPRESSIONS),
    "ORDER BY embedding <=> '[5, 20, -60, 1]' LIMIT 10",
    "WHERE spot <@ circle '<(10, 10), 60>' ORDER BY id",
    "ORDER BY spot <-> point '(-30, 20)' LIMIT 10",
    "WHERE earth_box(ll_to_earth(40, 10), 4000000) @> ll_to_earth(latitude, longitude) ORDER BY id",
    "ORDER BY ll_to_earth(latitude, longitude) <-> ll_to_earth(40, 10) LIMIT 10",
    "WHERE ST_Intersects(shape, 'POLYGON((-90 -50, 90 -40, 0 70, -90 -50))') ORDER BY id",
    "ORDER BY shape <-> 'POINT(20 -20)' LIMIT 10",
    "WHERE ST_DWithin(place, 'POINT(175 30)', 5000000) ORDER BY id",
    "ORDER BY place <-> 'POINT(175 30)' LIMIT 10",
]
WITH_INDEXES = "SET enable_seqscan = off; SET hnsw.ef_search = 1000;"
WITHOUT_INDEXES = "SET enable_indexscan = off; SET enable_indexonlyscan = off; SET enable_bitmapscan = off;"
# A row that another processor has put into the wrong partition is not found by its key.
PARTITIONS = """
SELECT 'partitions', tableoid::regclass::text, sum(id) FROM by_number GROUP BY 2 ORDER BY 2;
SELECT 'partitions', tableoid::regclass::text, count(*) FROM by_word GROUP BY 2 ORDER BY 2;
DO $$ BEGIN
    ASSERT NOT EXISTS (SELECT FROM by_number a WHERE NOT satisfies_hash_partition(
        'by_number'::regclass, 3, right(a.tableoid::regclass::text, 1)::int, id)), 'a number is in the wrong partition';
    ASSERT NOT EXISTS (SELECT FROM by_word a WHERE NOT satisfies_hash_partition(
        'by_word'::regclass, 3, right(a.tableoid::regclass::text, 1)::int, word, x)), 'a word is in the wrong partition';
END $$;
"""
# The deletions and updates must find the index entries that the other processor has computed.
CHANGES = """
CALL add_rows(101 + 100 * :turn, 150 + 100 * :turn);
DELETE FROM item WHERE id % 10 = :turn;
UPDATE item SET (x, swedish, caseless, latitude) = (SELECT x, word || '+', word, latitude FROM generated g WHERE g.id = item.id + 1),
    embedding = embedding + '[1, 1, 1, 0]', spot = spot + point '(1, 1)', shape = ST_Expand(shape, 1), place = ST_Point(latitude, latitude)::geography
WHERE id % 10 = :turn + 4;
UPDATE by_number SET id = -id WHERE id % 10 = :turn;
DELETE FROM by_word WHERE (word, x) IN (SELECT word, x FROM generated WHERE id % 10 = :turn);
"""


def in_schema(server, schema, script):
    return server.sql(f"SET search_path = {schema}, public;\n{script}")


def search(server, schema, settings, uses_indexes):
    """Returns a line with the rows of each search, after a look at its plan."""
    queries = [f"SELECT id FROM item {clauses}" for clauses in SEARCHES]
    plans = in_schema(server, schema, settings + "".join(f"EXPLAIN {query};\n\\echo ==\n" for query in queries)).split("==\n")
    for query, plan in zip(queries, plans):
        # A scan of the primary key only provides an order.
        has_index = any("item_" in line and "Scan" in line and "item_pkey" not in line for line in plan.splitlines())
        require(has_index == uses_indexes, f"{query} has an unexpected plan:\n{plan}")
    rows = in_schema(server, schema, settings + "".join(f"SELECT ARRAY({query});\n" for query in queries)).splitlines()
    require("{}" not in rows, f"a search finds nothing: {list(zip(SEARCHES, rows))}")
    return "".join(f"{clauses}: {found}\n" for clauses, found in zip(SEARCHES, rows, strict=True))


def answers(server, schema):
    """Returns the answers of a schema, which must be the same with and without its indexes."""
    indexed = search(server, schema, WITH_INDEXES, uses_indexes=True)
    require_equal(indexed, search(server, schema, WITHOUT_INDEXES, uses_indexes=False), f"the indexes of {schema} on {server.program.name}")
    return indexed + in_schema(server, schema, f"SELECT md5(string_agg(item::text, '' ORDER BY id)) FROM item; {PARTITIONS}")


def check(builds, scratch, _options):
    """The processors take turns on one directory. In its first turn, each creates a schema and stops, which leaves the data in layers.

    In its second turn, each is killed, which leaves its changes only in the log. The last turn only reads.
    """
    key = scratch / "key"
    key.touch(0o600)
    key.write_text(secrets.token_hex(32))
    new_schemas = {0: "from_x86", 1: "from_arm"}
    programs = [builds.native, builds.arm, builds.native, builds.arm, builds.native]
    expected = {}
    for turn, program in enumerate(programs):
        with program.serve(scratch / "data", "--encryption-key-file", key) as server:
            if turn == 0:
                server.sql(EXTENSIONS)
            for schema, before in expected.items():
                require_equal(answers(server, schema), before, f"the answers of {schema} on {program.name} in turn {turn}")
            server.require_sound()
            if turn == len(programs) - 1:
                break
            for schema in expected:
                in_schema(server, schema, f"\\set turn {turn}\n{CHANGES}")
            if schema := new_schemas.get(turn):
                in_schema(server, schema, f"CREATE SCHEMA {schema};\n{Path(__file__).with_suffix('.sql').read_text()}")
                expected[schema] = None
            expected = {schema: answers(server, schema) for schema in expected}
            if turn not in new_schemas:
                server.kill()
    print(f"{builds.native.name} and {builds.arm.name} agree on {len(SEARCHES)} searches in {len(programs)} turns")
