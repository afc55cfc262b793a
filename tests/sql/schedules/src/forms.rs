//! The forms of the generated statements. A new form is one more line in [`GROUPS`].
//!
//! | placeholder | value |
//! |---|---|
//! | `{id}` | an id that usually exists. `{id}0` is the first code of that row |
//! | `{new}` | an id that is usually free |
//! | `{same}` | the id that the previous placeholder gave |
//! | `{two}` | two different ids in ascending order, separated by a comma |
//! | `{parent}` | a value for `child.parent` |
//! | `{code key}` | the conflict target of the second key |
//! | `{strength}` | a locking clause |
//! | `{lock}` | a locking clause, sometimes with NOWAIT or SKIP LOCKED |
//! | `{advisory}` | the key of an advisory lock |
//!
//! A form must lock its rows in an order that does not depend on their physical positions: see the crate's documentation.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::schedule::Feature;
use crate::schema::{Schema, SecondKey};

/// The locking clauses, in the order of the observer's probes.
///
/// A probe leaves its strength in the header of PostgreSQL's row, which can make a later and weaker request take the slow path through
/// the row's queue. FOR KEY SHARE comes last all the same, because it can wait in PostgreSQL, which ends the schedule.
pub(crate) const STRENGTHS: [&str; 4] = ["FOR SHARE", "FOR NO KEY UPDATE", "FOR UPDATE", "FOR KEY SHARE"];

/// The ids of the first rows are 1 to this number. As many further ids are free.
pub(crate) const ROWS: u32 = 3;

/// Forms of one purpose.
struct Group {
    /// The relative frequency of the whole group.
    weight: u32,
    features: &'static [Feature],
    applies_to: fn(&Schema) -> bool,
    forms: &'static [&'static str],
}

const fn group(weight: u32, features: &'static [Feature], forms: &'static [&'static str]) -> Group {
    Group { weight, features, applies_to: |_| true, forms }
}

impl Group {
    const fn only_if(self, applies_to: fn(&Schema) -> bool) -> Group {
        Group { applies_to, ..self }
    }
}

fn has_foreign_key(schema: &Schema) -> bool {
    schema.referenced_column.is_some()
}

/// A deferrable key cannot be the arbiter of ON CONFLICT.
fn has_second_arbiter(schema: &Schema) -> bool {
    matches!(schema.second_key, SecondKey::Plain | SecondKey::Partial)
}

#[rustfmt::skip]
const GROUPS: &[Group] = &[
    group(2, &[], &[
        "SELECT * FROM parent ORDER BY id",
    ]),
    group(14, &[], &[
        "SELECT * FROM parent WHERE id = {id} {lock}",
        "SELECT * FROM parent WHERE id = {id} FOR UPDATE",
        "SELECT * FROM parent WHERE code = {id}0 ORDER BY id {lock}",
    ]),
    group(6, &[], &[
        "SELECT * FROM parent WHERE id IN ({two}) ORDER BY id DESC {lock}",
        "SELECT * FROM parent WHERE n = 0 ORDER BY id {lock}",
        "SELECT * FROM parent WHERE live ORDER BY id LIMIT 1 {lock}",
        "SELECT * FROM parent ORDER BY id LIMIT 1 OFFSET 1 {lock}",
        "SELECT * FROM parent ORDER BY id LIMIT 1 {strength} SKIP LOCKED",
    ]),
    group(12, &[], &[
        "UPDATE parent SET n = n + 1 WHERE id = {id}",
        "UPDATE parent SET n = n + 1 WHERE id = {id} RETURNING *",
        "UPDATE parent SET n = n + 1 WHERE id = {id} AND n = 0",
        "UPDATE parent SET n = n + 1 WHERE id IN ({two}) RETURNING *",
    ]),
    group(6, &[], &[
        "DELETE FROM parent WHERE id = {id}",
        "DELETE FROM parent WHERE id = {id} AND n = 0 RETURNING *",
        "DELETE FROM parent WHERE id IN ({two})",
    ]),
    group(6, &[], &[
        "INSERT INTO parent VALUES ({new}, {same}0)",
        "INSERT INTO parent VALUES ({new}, {new}0)",
    ]),
    group(4, &[Feature::KeyUpdates], &[
        "UPDATE parent SET id = {new}, n = n + 1 WHERE id = {id}",
        "UPDATE parent SET id = id, code = code, n = n + 1 WHERE id = {id}",
    ]),
    group(6, &[Feature::KeyUpdates], &[
        "UPDATE parent SET code = {new}0, n = n + 1 WHERE id = {id}",
        "UPDATE parent SET code = {new}0, n = n + 1 WHERE id = {id} RETURNING *",
        "UPDATE parent SET code = NULL, n = n + 1 WHERE id = {id}",
    ]).only_if(|schema| schema.second_key != SecondKey::None),
    group(8, &[Feature::KeyUpdates], &[
        "UPDATE parent SET live = NOT live, n = n + 1 WHERE id = {id}",
    ]).only_if(|schema| schema.second_key == SecondKey::Partial),
    group(3, &[], &[
        "UPDATE parent SET n = n + 1 WHERE code = {id}0 AND live",
        "DELETE FROM parent WHERE code = {id}0 AND live",
    ]).only_if(has_second_arbiter),
    group(5, &[Feature::MultiRowInserts], &[
        "INSERT INTO parent VALUES ({new}, {same}0), ({new}, {same}0)",
        "INSERT INTO parent VALUES (6, 60), (5, 50), (4, 40)",
        "INSERT INTO parent SELECT g, g * 10 FROM generate_series(12, {new}, -1) g",
        "INSERT INTO parent SELECT g, 100 - g * 10 FROM generate_series(4, 6) g",
    ]),
    group(8, &[Feature::Upserts], &[
        "INSERT INTO parent VALUES ({id}, {same}0) ON CONFLICT (id) DO NOTHING",
        "INSERT INTO parent VALUES ({new}, {new}0) ON CONFLICT (id) DO NOTHING",
        "INSERT INTO parent VALUES ({id}, {same}0) ON CONFLICT (id) DO UPDATE SET n = parent.n + 1 RETURNING *",
        "INSERT INTO parent VALUES ({new}, {same}0) ON CONFLICT (id) DO UPDATE SET n = parent.n + 1",
        "INSERT INTO parent VALUES ({id}, {same}0) ON CONFLICT (id) DO UPDATE SET n = 1 WHERE parent.n > 0",
        "INSERT INTO parent VALUES ({id}, {new}0) ON CONFLICT (id) DO UPDATE SET code = excluded.code, n = parent.n + 1",
    ]),
    group(12, &[Feature::Upserts], &[
        "INSERT INTO parent VALUES ({new}, {id}0) ON CONFLICT DO NOTHING",
        "INSERT INTO parent VALUES ({new}, {id}0) ON CONFLICT {code key} DO NOTHING",
        "INSERT INTO parent VALUES ({new}, {id}0) ON CONFLICT {code key} DO UPDATE SET n = parent.n + 1",
        "INSERT INTO parent VALUES ({new}, {id}0) ON CONFLICT {code key} DO UPDATE SET n = parent.n + 1 RETURNING *",
        "INSERT INTO parent VALUES ({new}, {new}0) ON CONFLICT {code key} DO UPDATE SET n = parent.n + 1 RETURNING *",
    ]).only_if(has_second_arbiter),
    group(3, &[Feature::Upserts, Feature::MultiRowInserts], &[
        "INSERT INTO parent VALUES ({new}, {same}0), ({id}, {same}0) ON CONFLICT (id) DO NOTHING RETURNING id",
        "INSERT INTO parent VALUES ({new}, {same}0), ({id}, {same}0) ON CONFLICT (id) DO UPDATE SET n = parent.n + 1",
    ]),
    group(6, &[Feature::Merge], &[
        "MERGE INTO parent USING (VALUES ({id})) s (i) ON id = i WHEN MATCHED THEN UPDATE SET n = n + 1 \
         WHEN NOT MATCHED THEN INSERT VALUES (i, i * 10)",
        "MERGE INTO parent USING (VALUES ({id})) s (i) ON id = i WHEN MATCHED AND n = 0 THEN DELETE \
         WHEN MATCHED THEN UPDATE SET n = n + 1",
        "MERGE INTO parent USING (VALUES ({new})) s (i) ON id = i WHEN MATCHED THEN DO NOTHING \
         WHEN NOT MATCHED THEN INSERT VALUES (i, i * 10)",
        "MERGE INTO parent USING unnest(ARRAY[{two}]) s (i) ON id = i WHEN MATCHED THEN UPDATE SET n = n + 1 \
         WHEN NOT MATCHED THEN INSERT VALUES (i, i * 10)",
    ]),
    group(1, &[Feature::Merge, Feature::KeyUpdates], &[
        "MERGE INTO parent USING (VALUES ({id})) s (i) ON id = i WHEN MATCHED THEN UPDATE SET id = {new}, n = n + 1",
    ]),
    group(6, &[Feature::LockingSubqueries], &[
        "SELECT * FROM (SELECT * FROM parent {lock}) s WHERE id = {id}",
        "SELECT * FROM (SELECT * FROM parent ORDER BY id {lock}) s WHERE code = {id}0",
        "SELECT * FROM (SELECT * FROM parent ORDER BY id {lock}) s WHERE id IN ({two})",
        "SELECT * FROM (SELECT * FROM parent ORDER BY id {lock}) s LIMIT 1",
        "SELECT * FROM (SELECT * FROM parent ORDER BY id LIMIT 2 {lock}) s WHERE id = {id}",
        "SELECT s.* FROM unnest(ARRAY[{two}]) i, LATERAL (SELECT * FROM parent WHERE id = i {lock}) s",
        "SELECT * FROM locked_parent WHERE id = {id}",
        "SELECT id FROM parent WHERE id = {id} AND id IN (SELECT id FROM parent {strength})",
        "SELECT id FROM parent p WHERE id = {id} AND EXISTS (SELECT FROM parent WHERE id = p.id {lock})",
        "UPDATE parent SET n = parent.n + 1 FROM (SELECT id, n FROM parent FOR UPDATE) earlier \
         WHERE earlier.id = parent.id AND parent.id = {id} RETURNING earlier.n, parent.n",
        "UPDATE parent SET n = n + 1 \
         WHERE id = (SELECT id FROM parent WHERE n = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING *",
        "UPDATE parent SET n = n + 1 \
         WHERE id IN (SELECT id FROM parent WHERE n = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING *",
        "WITH taken AS MATERIALIZED (SELECT id FROM parent ORDER BY id LIMIT 1 {lock}) \
         DELETE FROM parent WHERE id = (SELECT id FROM taken) RETURNING *",
    ]),
    group(16, &[], &[
        "INSERT INTO child VALUES ({new}, {parent})",
    ]).only_if(has_foreign_key),
    group(10, &[], &[
        "UPDATE child SET parent = {parent}, n = n + 1 WHERE id = {id}",
        "UPDATE child SET n = n + 1 WHERE id = {id} RETURNING *",
        "DELETE FROM child WHERE id = {id}",
        "DELETE FROM child WHERE parent = {parent}",
        "SELECT * FROM child WHERE id = {id} {lock}",
        "SELECT * FROM child JOIN parent p ON child.parent IN (p.id, p.code) WHERE child.id = {id} ORDER BY p.id {lock}",
    ]).only_if(has_foreign_key),
    group(3, &[Feature::MultiRowInserts], &[
        "INSERT INTO child VALUES ({new}, {parent}), (7, {parent})",
    ]).only_if(has_foreign_key),
    group(2, &[Feature::Upserts], &[
        "INSERT INTO child VALUES ({new}, {parent}) ON CONFLICT (id) DO UPDATE SET parent = excluded.parent, n = child.n + 1",
    ]).only_if(has_foreign_key),
    group(3, &[], &[
        "SET CONSTRAINTS ALL IMMEDIATE",
        "SET CONSTRAINTS ALL DEFERRED",
    ]).only_if(|schema| schema.is_deferrable),
    group(5, &[Feature::AdvisoryLocks], &[
        "SELECT count(*) FROM pg_advisory_xact_lock({advisory})",
        "SELECT count(*) FROM pg_advisory_xact_lock_shared({advisory})",
        "SELECT pg_try_advisory_xact_lock({advisory})",
        "SELECT count(*) FROM pg_advisory_lock({advisory})",
        "SELECT pg_try_advisory_lock_shared({advisory})",
        "SELECT pg_advisory_unlock({advisory})",
    ]),
];

/// The source of one schedule's statements.
///
/// A schedule uses only some of the groups, and prefers one row. Its sessions therefore meet far more often than they would with
/// independent choices.
pub(crate) struct Statements<'a> {
    schema: &'a Schema,
    groups: Vec<&'static Group>,
    preferred_id: u32,
    previous_id: u32,
}

impl<'a> Statements<'a> {
    pub(crate) fn new(schema: &'a Schema, without: &[Feature], random: &mut StdRng) -> Self {
        let is_wanted = |group: &&Group| !group.features.iter().any(|feature| without.contains(feature));
        let possible: Vec<_> = GROUPS.iter().filter(is_wanted).filter(|group| (group.applies_to)(schema)).collect();
        let count = random.random_range(3..=7);
        let chosen = possible.sample_weighted(random, count, |group| group.weight);
        let groups = chosen.expect("the weights are positive").copied().collect();
        let preferred_id = random.random_range(1..=ROWS);
        Statements { schema, groups, preferred_id, previous_id: preferred_id }
    }

    /// A form with values in place of its placeholders.
    pub(crate) fn generate(&mut self, random: &mut StdRng) -> String {
        let group = self.groups.choose(random).expect("some groups need no feature");
        let mut rest = *group.forms.choose(random).expect("a group has forms");
        let mut statement = String::new();
        while let Some((text, tail)) = rest.split_once('{') {
            let (name, tail) = tail.split_once('}').expect("a placeholder is closed");
            statement += text;
            statement += &self.value_of(name, random);
            rest = tail;
        }
        statement + rest
    }

    fn value_of(&mut self, placeholder: &str, random: &mut StdRng) -> String {
        match placeholder {
            "id" => self.id(0.15, random).to_string(),
            "new" => self.id(0.75, random).to_string(),
            "same" => self.previous_id.to_string(),
            "two" => {
                let first = random.random_range(1..=ROWS);
                format!("{first}, {}", random.random_range(first + 1..=ROWS + 1))
            }
            "parent" => self.schema.reference_to(self.id(0.1, random)).to_string(),
            "code key" if self.schema.second_key == SecondKey::Partial => "(code) WHERE live".to_owned(),
            "code key" => "(code)".to_owned(),
            "strength" => (*STRENGTHS.choose(random).expect("there are strengths")).to_owned(),
            "lock" => {
                let policy = ["", "", "", "", " NOWAIT", " SKIP LOCKED"].choose(random).expect("there are policies");
                self.value_of("strength", random) + policy
            }
            "advisory" => random.random_range(0..2).to_string(),
            _ => panic!("a form has the unknown placeholder {placeholder}"),
        }
    }

    /// An id that is free at the start with this probability.
    fn id(&mut self, free_probability: f64, random: &mut StdRng) -> u32 {
        let is_free = random.random_bool(free_probability);
        let is_preferred = random.random_bool(if is_free { 0.2 } else { 0.6 });
        let id = if is_preferred { self.preferred_id } else { random.random_range(1..=ROWS) };
        self.previous_id = if is_free { id + ROWS } else { id };
        self.previous_id
    }
}
