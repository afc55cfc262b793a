//! One statement for each kind of schema change, with the writes that contradict it. The simulator uses this file too.

/// The columns of `t` that no change alters in value.
pub const COLUMNS: &str = "tag, id, part, code, amount, parent, note";
/// A query for the columns, constraints and indexes of `t`, and for the table that it is a partition of.
pub const DEFINITION: &str = "
    SELECT concat_ws(' ', attname, atttypid::regtype, attnotnull) FROM pg_attribute
        WHERE attrelid = 't'::regclass AND attnum > 0
    UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 't'::regclass
    UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 't'::regclass AND contype <> 'n'
    UNION ALL SELECT indexrelid::regclass || ' ' || indisvalid FROM pg_index WHERE indrelid = 't'::regclass
    UNION ALL SELECT inhparent::regclass::text FROM pg_inherits WHERE inhrelid = 't'::regclass";

/// A write that cannot commit together with a change, and the SQLSTATE of whichever comes second. It touches only negative tags.
pub type Violation = (&'static str, &'static str);

const DUPLICATE: &str = "UPDATE t SET code = -2 WHERE tag = -1";
const NO_CODE: Violation = ("UPDATE t SET code = NULL WHERE tag = -1", "23502");
const NEGATIVE: Violation = ("UPDATE t SET amount = -1 WHERE tag = -1", "23514");
const UNIQUE_CODE: &str = "CREATE UNIQUE INDEX by_code ON t (code, part)";
const DROP_KEY: &str = "ALTER TABLE t DROP CONSTRAINT t_pkey";
/// Adds a foreign key whose checks wait for the commit.
pub const DEFERRED_KEY: &str =
    "ALTER TABLE t ADD CONSTRAINT late FOREIGN KEY (parent) REFERENCES parent INITIALLY DEFERRED";
/// The writes that leave a row of `t` without its parent, one on each side of the key.
pub const ORPHANS: &[Violation] =
    &[("UPDATE t SET parent = -9 WHERE tag = -1", "23503"), ("DELETE FROM parent WHERE id = -1", "23503")];

/// A schema change of the table `t`.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub statement: &'static str,
    /// The method in `alluvium_schema_changes`. It is empty if only the catalog changes.
    pub method: &'static str,
    /// Statements that must have committed before, when the table has its rows.
    pub preparation: &'static str,
    pub violations: &'static [Violation],
    /// An aggregate over `t` that is true after the change.
    pub outcome: &'static str,
    /// Whether the statement works on a partitioned table inside a transaction block.
    pub suits_partitions: bool,
}

const REWRITE: Change = Change {
    statement: "",
    method: "rewrite",
    preparation: "",
    violations: &[],
    outcome: "every(derived = amount * 2)",
    suits_partitions: true,
};
const BUILD: Change = Change { method: "index build", ..REWRITE };
const CHECK: Change = Change { method: "check", ..REWRITE };
const CATALOG: Change = Change { method: "", ..REWRITE };

/// Every kind of change that lets writers go on.
pub const CHANGES: &[Change] = &[
    Change { statement: "ALTER TABLE t ALTER id TYPE bigint", preparation: UNIQUE_CODE, ..REWRITE },
    Change { statement: "CREATE INDEX ON t (amount, length(note)) WHERE code % 2 = 0", ..BUILD },
    Change { statement: "ALTER TABLE t ALTER code SET NOT NULL", violations: &[NO_CODE], ..CHECK },
    Change {
        statement: "ALTER TABLE t ALTER code TYPE smallint",
        preparation: DROP_KEY,
        violations: &[("UPDATE t SET code = 100000 WHERE tag = -1", "22003")],
        ..REWRITE
    },
    Change {
        statement: "ALTER TABLE t ADD added uuid NOT NULL DEFAULT gen_random_uuid()",
        outcome: "count(DISTINCT added) = count(*)",
        ..REWRITE
    },
    Change { statement: UNIQUE_CODE, violations: &[(DUPLICATE, "23505")], ..BUILD },
    Change { statement: "ALTER TABLE t ADD CHECK (amount >= 0)", violations: &[NEGATIVE], ..CHECK },
    Change {
        statement: "ALTER TABLE t ADD added bigint GENERATED ALWAYS AS IDENTITY",
        outcome: "count(DISTINCT added) = count(*)",
        ..REWRITE
    },
    Change {
        statement: "ALTER TABLE t ADD added ratio GENERATED ALWAYS AS (length(note) / (amount + 1)) STORED",
        preparation: "DROP DOMAIN IF EXISTS ratio; CREATE DOMAIN ratio AS int CHECK (VALUE >= 0)",
        violations: &[(NEGATIVE.0, "22012")],
        outcome: "every(added IS NOT DISTINCT FROM length(note) / (amount + 1))",
        ..REWRITE
    },
    Change { statement: "ALTER TABLE t ADD UNIQUE (code, part)", violations: &[(DUPLICATE, "23505")], ..BUILD },
    Change { statement: "ALTER TABLE t ADD FOREIGN KEY (parent) REFERENCES parent", violations: ORPHANS, ..CHECK },
    Change {
        statement: "ALTER TABLE t ALTER derived SET EXPRESSION AS (amount * 3)",
        outcome: "every(derived = amount * 3)",
        ..REWRITE
    },
    Change {
        statement: "ALTER TABLE t ADD PRIMARY KEY (code, part)",
        preparation: DROP_KEY,
        violations: &[(DUPLICATE, "23505"), NO_CODE],
        ..REWRITE
    },
    Change { statement: "REINDEX TABLE t", preparation: UNIQUE_CODE, suits_partitions: false, ..BUILD },
    Change {
        statement: "ALTER TABLE whole ATTACH PARTITION t FOR VALUES FROM (0) TO (MAXVALUE)",
        preparation: "CREATE TABLE whole (LIKE t INCLUDING GENERATED) PARTITION BY RANGE (amount)",
        violations: &[NEGATIVE],
        ..CHECK
    },
    Change {
        statement: "CLUSTER t USING by_code",
        preparation: "CREATE UNIQUE INDEX by_code ON t (code);
            ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY USING INDEX by_code",
        suits_partitions: false,
        ..REWRITE
    },
    Change {
        statement: "ALTER TABLE t ADD EXCLUDE USING gist (int4range(code, code + 1) WITH &&)",
        violations: &[(DUPLICATE, "23P01")],
        suits_partitions: false,
        ..BUILD
    },
    Change {
        statement: "ALTER TABLE t ADD CONSTRAINT indexed FOREIGN KEY (parent) REFERENCES parent",
        preparation: "CREATE INDEX ON t (parent)",
        violations: &[("UPDATE parent SET id = -9 WHERE id = -1", "23503")],
        ..CHECK
    },
    Change {
        statement: "ALTER TABLE t ALTER id TYPE bigint, ALTER code TYPE numeric, ADD UNIQUE (code, part), ADD CHECK (amount >= 0)",
        preparation: DEFERRED_KEY,
        violations: &[(DUPLICATE, "23505"), NEGATIVE],
        ..REWRITE
    },
    Change { statement: "ALTER TABLE t ADD added serial", outcome: "count(DISTINCT added) = count(*)", ..REWRITE },
    Change { statement: DEFERRED_KEY, violations: ORPHANS, ..CHECK },
    Change { statement: DROP_KEY, ..CATALOG },
    Change {
        statement: "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY USING INDEX by_code",
        preparation: "ALTER TABLE t ALTER code SET NOT NULL; CREATE UNIQUE INDEX by_code ON t (code)",
        suits_partitions: false,
        ..CATALOG
    },
    Change {
        statement: "ALTER TABLE t ALTER amount SET NOT NULL",
        preparation: "ALTER TABLE t ADD CHECK (amount IS NOT NULL)",
        ..CATALOG
    },
];

/// Returns statements that create `t` and `parent` anew. The tags go from -2 to `rows - 1`, and each row has its own parent.
pub fn tables(rows: u64, is_partitioned: bool) -> String {
    let ending = match is_partitioned {
        true => {
            "PRIMARY KEY (id, part)) PARTITION BY LIST (part);
            CREATE TABLE t0 PARTITION OF t FOR VALUES IN (0); CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1)"
        }
        false => "PRIMARY KEY (id))",
    };
    format!(
        "DROP TABLE IF EXISTS t, whole, parent CASCADE;
        CREATE TABLE parent (id int PRIMARY KEY);
        CREATE TABLE t (tag int, id int, part int, code int, amount int, parent int, note text,
            derived int GENERATED ALWAYS AS (amount * 2) STORED, {ending};
        INSERT INTO parent SELECT generate_series(-2, {rows} - 1);
        INSERT INTO t SELECT id, id, greatest(id, 0) % 2, id, 0, id, 'short' FROM parent"
    )
}
