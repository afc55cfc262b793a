//! The tables of a schedule: `parent` and `child`, with generated keys and triggers.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::schedule::Feature;

/// The statement that removes all objects of a schema. Functions are replaced instead.
pub(crate) const DROP_TABLES: &str = "DROP TABLE IF EXISTS child, parent CASCADE";

/// The way in which `parent` is stored. Alluvium names a row's lock after the place where it stores the row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    PrimaryKey,
    /// `id` is only unique.
    Keyless,
    /// Two partitions by ranges of `id`. Such a table can have no second key.
    Partitioned,
}

impl Layout {
    /// The statement that creates both tables.
    ///
    /// The index of `child` gives a cascade its rows in the order of their primary key. The tables are never analyzed, so that
    /// PostgreSQL's plans stay the same from run to run.
    pub(crate) fn create_tables(self) -> String {
        let columns = "code int, live bool DEFAULT true, n int DEFAULT 0";
        let options = "WITH (autovacuum_enabled = false)";
        let parent = match self {
            Layout::PrimaryKey => format!("(id int PRIMARY KEY, {columns}) {options}"),
            Layout::Keyless => format!("(id int UNIQUE, {columns}) {options}"),
            Layout::Partitioned => format!(
                "(id int PRIMARY KEY, {columns}) PARTITION BY RANGE (id); \
                 CREATE TABLE low PARTITION OF parent FOR VALUES FROM (0) TO (3) {options}; \
                 CREATE TABLE high PARTITION OF parent FOR VALUES FROM (3) TO (100) {options}"
            ),
        };
        format!(
            "CREATE TABLE parent {parent}; \
             CREATE TABLE child (id int PRIMARY KEY, parent int, n int DEFAULT 0) {options}; \
             CREATE INDEX ON child (parent, id)"
        )
    }
}

/// The kind of unique key on `parent.code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SecondKey {
    None,
    Plain,
    /// Of the rows that are `live`.
    Partial,
    /// Checked at the end of the statement, unless SET CONSTRAINTS defers it.
    Deferrable,
    /// Checked at the commit.
    Deferred,
}

/// The generated part of the tables' definitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Schema {
    pub(crate) layout: Layout,
    pub(crate) second_key: SecondKey,
    /// The column of `parent` that `child.parent` refers to, if there is a foreign key.
    pub(crate) referenced_column: Option<&'static str>,
    /// Whether SET CONSTRAINTS has an effect.
    pub(crate) is_deferrable: bool,
    /// The statements that follow [`Layout::create_tables`].
    pub(crate) definitions: Vec<String>,
}

/// A row trigger in PL/pgSQL.
struct Trigger {
    /// The command from CREATE to FOR EACH ROW.
    head: &'static str,
    /// `{key}` stands for the referenced column.
    body: &'static str,
}

const PARENT_TRIGGERS: &[Trigger] = &[
    // It changes nothing, but makes the statement lock the row before the new values are known.
    Trigger { head: "TRIGGER t BEFORE UPDATE OR DELETE ON parent", body: "RETURN coalesce(NEW, OLD);" },
    Trigger { head: "TRIGGER t BEFORE INSERT ON parent", body: "NEW.n := NEW.n + 100; RETURN NEW;" },
    Trigger {
        head: "TRIGGER t AFTER UPDATE ON parent",
        body: "UPDATE child SET n = n + 100 WHERE id = OLD.id; RETURN NULL;",
    },
    Trigger {
        head: "TRIGGER t BEFORE INSERT OR UPDATE ON parent",
        body: "PERFORM pg_advisory_xact_lock(NEW.id % 2); RETURN NEW;",
    },
];

const CHILD_TRIGGERS: &[Trigger] = &[
    Trigger {
        head: "TRIGGER t AFTER INSERT ON child",
        body: "UPDATE parent SET n = n + 100 WHERE {key} = NEW.parent; RETURN NULL;",
    },
    Trigger {
        head: "TRIGGER t BEFORE INSERT ON child",
        body: "PERFORM FROM parent WHERE {key} = NEW.parent FOR NO KEY UPDATE; RETURN NEW;",
    },
    Trigger {
        head: "CONSTRAINT TRIGGER t AFTER INSERT ON child INITIALLY DEFERRED",
        body: "PERFORM FROM parent WHERE {key} = NEW.parent FOR SHARE; RETURN NULL;",
    },
];

impl Schema {
    pub(crate) fn generate(random: &mut StdRng, without: &[Feature]) -> Schema {
        let has = |feature| !without.contains(&feature);
        let layout = match random.random_range(0..12) {
            0 if has(Feature::KeylessTables) => Layout::Keyless,
            1 if has(Feature::Partitions) => Layout::Partitioned,
            _ => Layout::PrimaryKey,
        };
        let mut schema = Schema {
            layout,
            second_key: SecondKey::None,
            referenced_column: None,
            is_deferrable: false,
            definitions: vec![],
        };
        if has(Feature::SecondKeys) && layout != Layout::Partitioned {
            schema.add_second_key(random, has(Feature::DeferredUniqueKeys));
        }
        if has(Feature::ForeignKeys) && random.random_bool(0.65) {
            schema.add_foreign_key(random, has(Feature::DeferredForeignKeys));
        }
        if has(Feature::Triggers) && random.random_bool(0.3) {
            schema.add_trigger(random);
        }
        if has(Feature::LockingSubqueries) {
            schema.definitions.push("CREATE VIEW locked_parent AS SELECT * FROM parent FOR UPDATE".to_owned());
        }
        schema
    }

    fn add_second_key(&mut self, random: &mut StdRng, may_defer: bool) {
        self.second_key = match random.random_range(0..if may_defer { 10 } else { 8 }) {
            0..2 => SecondKey::None,
            2..6 => SecondKey::Plain,
            6..8 => SecondKey::Partial,
            8 => SecondKey::Deferrable,
            _ => SecondKey::Deferred,
        };
        let definition = match self.second_key {
            SecondKey::None => return,
            SecondKey::Plain => "ALTER TABLE parent ADD UNIQUE (code)",
            SecondKey::Partial => "CREATE UNIQUE INDEX ON parent (code) WHERE live",
            SecondKey::Deferrable => "ALTER TABLE parent ADD UNIQUE (code) DEFERRABLE",
            SecondKey::Deferred => "ALTER TABLE parent ADD UNIQUE (code) INITIALLY DEFERRED",
        };
        self.is_deferrable |= matches!(self.second_key, SecondKey::Deferrable | SecondKey::Deferred);
        self.definitions.push(definition.to_owned());
    }

    fn add_foreign_key(&mut self, random: &mut StdRng, may_defer: bool) {
        let column = if self.second_key == SecondKey::Plain && random.random_bool(0.5) { "code" } else { "id" };
        let mut definition = format!("ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES parent ({column})");
        for event in ["DELETE", "UPDATE"] {
            let action = ["NO ACTION", "CASCADE", "SET NULL"].choose(random).expect("there are actions");
            definition += &format!(" ON {event} {action}");
        }
        if may_defer && random.random_bool(0.4) {
            definition += if random.random_bool(0.8) { " INITIALLY DEFERRED" } else { " DEFERRABLE" };
            self.is_deferrable = true;
        }
        self.referenced_column = Some(column);
        self.definitions.push(definition);
    }

    fn add_trigger(&mut self, random: &mut StdRng) {
        let is_on_child = self.referenced_column.is_some() && random.random_bool(0.5);
        let triggers = if is_on_child { CHILD_TRIGGERS } else { PARENT_TRIGGERS };
        let trigger = triggers.choose(random).expect("there are triggers");
        let body = trigger.body.replace("{key}", self.referenced_column.unwrap_or("id"));
        self.definitions.push(format!(
            "CREATE OR REPLACE FUNCTION fired() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {body} END'; \
             CREATE {} FOR EACH ROW EXECUTE FUNCTION fired()",
            trigger.head
        ));
    }

    /// The value of `child.parent` that refers to a parent with its first code, which is ten times its id.
    pub(crate) fn reference_to(&self, id: u32) -> u32 {
        if self.referenced_column == Some("code") { id * 10 } else { id }
    }
}
