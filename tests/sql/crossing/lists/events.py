"""The events, which commit before, in the middle of or after the tested statement. An event may fail, if it does so on both servers."""

from dataclasses import replace

from .entry import Entry, Trait, on_shapes


def rewrite(sql, excludes=Trait.NONE):
    """An event that replaces or removes the storage of a table."""
    return Entry(sql, Trait.REWRITES, excludes)


def alone(sql):
    """An event that cannot run in a transaction block."""
    return Entry(sql, Trait.STANDS_ALONE)


def retypings(table, column, *types):
    """The changes of one column to each of some types."""
    change = "ALTER TABLE {0} ALTER {1} DROP DEFAULT, ALTER {1} TYPE {2} USING {1}::{2}"
    plain = "ALTER TABLE {0} ALTER {1} TYPE {2}"
    # Only the enum has no assignment cast.
    return {f"{table}-{column}-to-{name}": rewrite((change if name == "phase" else plain).format(table, column, name)) for name in types}


SPARE = "CREATE TABLE spare (LIKE child INCLUDING CONSTRAINTS INCLUDING DEFAULTS); INSERT INTO spare VALUES (600, 2, 15, 'spare')"
HALVE = "CREATE FUNCTION halve() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.amount := NEW.amount / 2; RETURN NEW; END'"

# These events also apply if `child` is a materialized view.
ON_RELATIONS = {
    "nothing": Entry("SELECT"),
    "index": Entry("CREATE INDEX ON child (parent)"),
    "index-concurrently": alone("CREATE INDEX CONCURRENTLY ON child (parent)"),
    "unique-index": Entry("CREATE UNIQUE INDEX ON child (label) INCLUDE (id)"),
    "drop-index": Entry("DROP INDEX by_amount"),
    "drop-index-concurrently": alone("DROP INDEX CONCURRENTLY by_amount"),
    "reindex": Entry("REINDEX TABLE child", excludes=Trait.PARTITIONED),
    "reindex-parent": Entry("REINDEX TABLE parent"),
    "reindex-concurrently": alone("REINDEX TABLE CONCURRENTLY child"),
    "refresh": rewrite("REFRESH MATERIALIZED VIEW child", Trait.TABLE),
    "refresh-concurrently": Entry("REFRESH MATERIALIZED VIEW CONCURRENTLY child", excludes=Trait.TABLE),
    "vacuum-full": alone("VACUUM FULL child"),
    "analyze": Entry("ANALYZE child"),
    "revoke-select": Entry("REVOKE SELECT ON child FROM tester", Trait.REVOKES, Trait.TABLE),
}

ON_TABLES = {
    # Writers
    "insert": Entry("INSERT INTO child VALUES (20, 5, 25, 'other')"),
    "update": Entry("UPDATE child SET amount = 5, parent = 2 WHERE id = 2"),
    "update-key": Entry("UPDATE child SET id = 50 WHERE id = 2", Trait.FREES_KEY),
    "delete": Entry("DELETE FROM child WHERE parent = 3", Trait.FREES_KEY),
    "insert-parent": Entry("INSERT INTO parent VALUES (99, 99)"),
    "delete-parent": Entry("DELETE FROM parent WHERE id = 5"),
    # Indexes
    "update-and-index": Entry("UPDATE child SET label = 'z' WHERE id = 2; CREATE INDEX ON child (label)"),
    "cluster": Entry("CLUSTER child USING child_pkey", Trait.CHANGES_KEY, Trait.KEYLESS | Trait.PARTITIONED),
    # Constraints
    "add-primary-key": Entry("ALTER TABLE child ADD PRIMARY KEY (id)", Trait.CHANGES_KEY, Trait.KEYED),
    "drop-primary-key": Entry("ALTER TABLE child DROP CONSTRAINT child_pkey", Trait.CHANGES_KEY, Trait.KEYLESS),
    "change-primary-key": Entry("ALTER TABLE child DROP CONSTRAINT child_pkey, ADD PRIMARY KEY (label, id)", Trait.CHANGES_KEY, Trait.KEYLESS),
    "collate-and-add-key": Entry(
        'ALTER TABLE child ALTER label TYPE varchar(9) COLLATE "en-x-icu"; ALTER TABLE child ADD PRIMARY KEY (id)',
        Trait.CHANGES_KEY | Trait.REWRITES,
        Trait.KEYED,
        "CREATE INDEX ON child (label)",
    ),
    "add-unique": Entry("ALTER TABLE child ADD UNIQUE (amount)"),
    "add-exclusion": Entry("ALTER TABLE child ADD EXCLUDE (amount WITH =)"),
    "add-check": Entry("ALTER TABLE child ADD CHECK (amount < 90)"),
    "validate": Entry("ALTER TABLE child VALIDATE CONSTRAINT small", setup="ALTER TABLE child ADD CONSTRAINT small CHECK (amount < 90) NOT VALID"),
    "set-not-null": Entry("ALTER TABLE child ALTER amount SET NOT NULL"),
    "add-foreign-key": Entry("ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES parent"),
    "alter-foreign-key": Entry("ALTER TABLE child ALTER CONSTRAINT child_parent_fkey NOT DEFERRABLE"),
    "drop-foreign-key": Entry("ALTER TABLE child DROP CONSTRAINT child_parent_fkey"),
    # Columns
    "add-column": Entry("ALTER TABLE child ADD extra int DEFAULT 7"),
    "add-volatile-column": rewrite("ALTER TABLE child ADD extra int DEFAULT floor(random())"),
    "add-generated-column": rewrite("ALTER TABLE child ADD extra int GENERATED ALWAYS AS (amount * 2) STORED"),
    "drop-column": Entry("ALTER TABLE child DROP state"),
    "rename-column": Entry("ALTER TABLE child RENAME state TO status"),
    "set-default": Entry("ALTER TABLE child ALTER amount SET DEFAULT 3"),
    "recompute-column": rewrite("ALTER TABLE child ALTER amount TYPE int USING amount + 1"),
    **retypings("parent", "id", "bigint", "smallint", "numeric"),
    **retypings("parent", "code", "smallint"),
    **retypings("child", "id", "bigint"),
    **retypings("child", "parent", "bigint", "smallint"),
    **retypings("child", "amount", "numeric", "positive"),
    **retypings("child", "label", "text", "citext", "bpchar"),
    **retypings("child", "state", "citext", "phase"),
    # Tables
    "truncate": rewrite("TRUNCATE child"),
    "reload": rewrite("TRUNCATE child; INSERT INTO child VALUES (2, 2, 22)"),
    "drop-table": Entry("DROP TABLE child", Trait.REMOVES_NAME),
    "swap-table": Entry("ALTER TABLE child RENAME TO former; ALTER TABLE spare RENAME TO child", Trait.REMOVES_NAME, setup=SPARE),
    "recreate-table": rewrite("ALTER TABLE child RENAME TO former; CREATE TABLE child AS TABLE former"),
    # The new partition gets a primary key.
    "attach": Entry("ALTER TABLE child ATTACH PARTITION spare FOR VALUES FROM (500) TO (700)", Trait.CHANGES_KEY, Trait.UNPARTITIONED, SPARE),
    "detach": rewrite("ALTER TABLE child DETACH PARTITION low", Trait.UNPARTITIONED),
    "inherit": Entry("ALTER TABLE spare INHERIT child", excludes=Trait.PARTITIONED, setup=SPARE),
    # Code and privileges
    "add-trigger": Entry("CREATE TRIGGER halve BEFORE INSERT OR UPDATE ON child FOR EACH ROW EXECUTE FUNCTION halve()", setup=HALVE),
    "add-policy": Entry("ALTER TABLE child ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY most ON child USING (id <> 2)"),
    "revoke-insert": Entry("LOCK child; REVOKE INSERT ON child FROM tester"),
}

EVENTS = ON_RELATIONS | {name: replace(event, excludes=event.excludes | Trait.MATERIALIZED) for name, event in ON_TABLES.items()}

EVENTS |= on_shapes(
    {
        "move": Entry("UPDATE child SET shape = ST_Point(8 - id, 2) WHERE id IN (2, 6)"),
        "index": Entry("CREATE INDEX ON child USING gist (shape)"),
        "exclusion": Entry("ALTER TABLE child ADD EXCLUDE USING gist (shape WITH &&)", excludes=Trait.PARTITIONED),
        "to-geography": rewrite("ALTER TABLE child ALTER shape DROP DEFAULT, ALTER shape TYPE geography(Point)"),
        "to-any-kind": rewrite("ALTER TABLE child ALTER shape TYPE geometry USING ST_Multi(shape)"),
    }
)
