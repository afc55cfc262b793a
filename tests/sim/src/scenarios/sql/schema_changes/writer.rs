//! A client that changes its own rows of the table at random, and keeps a model of them.

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use super::changes::COLUMNS;
use super::round::{Round, Stage, WRITERS, is_in_doubt, send};
use crate::random::Random;
use crate::scenarios::sql::Run;
use crate::scenarios::sql::network::Session;

/// The bound of a writer's work. It also keeps all numbers within `smallint`.
const MAX_TRANSACTIONS: usize = 60;

#[derive(Clone)]
struct Row {
    /// The identity of the row, which never changes. Its remainder by [`WRITERS`] is the number of the writer.
    tag: u64,
    id: u64,
    part: u64,
    code: u64,
    amount: u64,
    parent: u64,
    note: String,
}

impl Row {
    fn new(tag: u64, note: String) -> Row {
        Row { tag, id: tag, part: tag % 2, code: tag, amount: 0, parent: tag, note }
    }

    fn text(&self) -> String {
        let Row { tag, id, part, code, amount, parent, note } = self;
        format!("{tag}|{id}|{part}|{code}|{amount}|{parent}|{note}")
    }
}

/// The rows that the table must have of one writer, in the order of their tags.
pub struct Model {
    writer: u64,
    rows: Vec<Row>,
    /// The rows after a last transaction whose outcome is unknown.
    in_doubt: Option<Vec<Row>>,
    /// The last number that was used as a tag, key, code or parent.
    last_number: u64,
}

/// Writes until the second transaction after the statement, or until a fault ends the session.
pub fn write(round: &Round, session: &mut Session, writer: u64, rows: u64) -> Model {
    let mut model = Model {
        writer,
        rows: (0..rows).map(|at| Row::new(at * WRITERS + writer, "short".to_owned())).collect(),
        in_doubt: None,
        last_number: rows * WRITERS + writer,
    };
    let mut later_transactions = 0;
    for _ in 0..MAX_TRANSACTIONS {
        later_transactions += u32::from(*round.stage.lock() == Stage::Ended);
        let outcome = model.transact(round, session).inspect_err(|error| round.require_fault("a writer", error));
        if outcome.is_err() || later_transactions == 2 {
            break;
        }
        round.run.sleep(round.run.one_of(&[0, 5, 30]));
    }
    model
}

impl Model {
    /// Compares the model with the rows of all writers.
    pub fn check(&self, table: &str, statement: &str) {
        let tag = |line: &str| line.split('|').next().and_then(|tag| tag.parse::<u64>().ok()).expect("a row has a tag");
        let found: Vec<_> = table.lines().filter(|line| tag(line) % WRITERS == self.writer).map(String::from).collect();
        let texts = |rows: &[Row]| rows.iter().map(Row::text).collect::<Vec<_>>();
        let expected = texts(&self.rows);
        let only_in = |one: &[String], other: &[String]| -> BTreeSet<String> {
            one.iter().filter(|row| !other.contains(row)).map(|row| format!("{row:.60}")).take(10).collect()
        };
        assert!(
            found == expected || self.in_doubt.as_ref().is_some_and(|rows| found == texts(rows)),
            "after {statement}, there are {} rows for {}: {:?} are missing, and {:?} are unexpected",
            found.len(),
            expected.len(),
            only_in(&expected, &found),
            only_in(&found, &expected),
        );
    }

    fn transact(&mut self, round: &Round, session: &mut Session) -> Result<()> {
        let run = &round.run;
        let mut rows = self.rows.clone();
        let is_at_work = !session.query("BEGIN; SELECT pid FROM alluvium_schema_changes")?.is_empty();
        for _ in 0..run.between(1, 2) {
            send(session, &self.draw(run, &mut rows))?;
        }
        run.sleep(run.one_of(&[0, 0, 0, 3, 50]));
        if run.percent(10) {
            return send(session, "ROLLBACK");
        }
        if let Err(error) = send(session, "COMMIT") {
            self.in_doubt = is_in_doubt(&error).then_some(rows);
            return Err(error);
        }
        self.rows = rows;
        let mut events = round.events.lock();
        events.commits += 1;
        events.overlapping_commits += u64::from(is_at_work && *round.stage.lock() == Stage::Running);
        Ok(())
    }

    /// Makes a random change of `rows`, and returns the statements that do the same. It violates none of the new constraints.
    fn draw(&mut self, run: &Run, rows: &mut Vec<Row>) -> String {
        self.last_number += WRITERS;
        let fresh = self.last_number;
        // Only the last rows are chosen, so that one row often changes several times during a statement.
        let at = rows.len() - run.between(1, 4) as usize;
        let Row { id, code, parent, .. } = rows[at];
        let update = |id: u64, column: &str, value: u64| format!("UPDATE t SET {column} = {value} WHERE id = {id};");
        match run.between(0, 9) {
            0 if rows.len() > 5 => {
                rows.remove(at);
                format!("DELETE FROM t WHERE id = {id}; DELETE FROM parent WHERE id = {parent}")
            }
            1 => {
                rows[at].id = fresh;
                update(id, "id", fresh)
            }
            2 => {
                rows[at].code = std::mem::replace(&mut rows[0].code, code);
                [update(id, "code", fresh), update(rows[0].id, "code", code), update(id, "code", rows[at].code)]
                    .concat()
            }
            3 => {
                rows[at].id = std::mem::replace(&mut rows[0].id, id);
                [update(id, "id", fresh), update(rows[at].id, "id", id), update(fresh, "id", rows[at].id)].concat()
            }
            4 | 5 => {
                rows[at].note = note(run);
                format!("UPDATE t SET note = '{}' WHERE id = {id}", rows[at].note)
            }
            6 => {
                rows[at].part ^= 1;
                update(id, "part", rows[at].part)
            }
            7 => {
                rows[at].parent = fresh;
                let moved = update(id, "parent", fresh);
                format!("INSERT INTO parent VALUES ({fresh}); {moved} DELETE FROM parent WHERE id = {parent}")
            }
            8 => {
                rows.iter_mut().for_each(|row| row.amount += 1);
                format!("UPDATE t SET amount = amount + 1 WHERE tag % {WRITERS} = {}", self.writer)
            }
            _ => {
                let row = Row::new(fresh, note(run));
                let values = row.text().replace('|', "', '");
                rows.push(row);
                format!("INSERT INTO parent VALUES ({fresh}); INSERT INTO t ({COLUMNS}) VALUES ('{values}')")
            }
        }
    }
}

/// Returns a random text. The long ones are stored outside of their rows, and all have the same length.
fn note(run: &Run) -> String {
    let mut random = Random::new(run.between(0, u32::MAX.into()));
    (0..run.one_of(&[8, 10_000])).map(|_| char::from(b'a' + random.below(26) as u8)).collect()
}
