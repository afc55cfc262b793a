//! Generator of client sessions: statements that recur with other literals and types, by the simple and the extended protocol, on
//! several connections with their own roles and settings, with DDL, ANALYZE, savepoints, errors and rollbacks in between.

use alluvium_storage::testing::Random;

use super::literals::{Kind, pick};
use super::step::{CONNECTIONS, Step, Way};

/// Steps of one run.
const STEPS: usize = 400;

/// Shapes that come again at the same time: fewer are repeated more.
const SHAPES: usize = 12;

/// A piece of a statement.
#[derive(Clone)]
enum Piece {
    Text(String),
    Value(Kind),
}

struct Table {
    name: &'static str,
    columns: Vec<(String, Kind)>,
}

struct Generator {
    random: Random,
    tables: Vec<Table>,
    shapes: Vec<Vec<Piece>>,
    steps: Vec<Step>,
    /// The connection that is in a transaction block: the others wait for its end, so that no lock is ever waited for.
    block: Option<usize>,
    /// Numbers of new columns.
    columns: usize,
}

/// The steps of a run.
pub fn steps(seed: u64) -> Vec<Step> {
    let mut generator = Generator {
        random: Random(seed),
        tables: Vec::new(),
        shapes: Vec::new(),
        steps: Vec::new(),
        block: None,
        columns: 0,
    };
    for connection in 0..CONNECTIONS.len() {
        generator.simple(connection, "SET search_path = s0, s1");
    }
    for name in ["s0.t", "s1.t", "s0.u"] {
        let columns = generator.new_columns();
        generator.simple(0, &create(name, &columns));
        generator.tables.push(Table { name, columns });
    }
    generator.simple(0, "GRANT SELECT, INSERT ON s0.t TO alice");
    while generator.steps.len() < STEPS {
        generator.step();
    }
    generator.steps
}

fn create(name: &str, columns: &[(String, Kind)]) -> String {
    let columns: Vec<_> = columns.iter().map(|(name, kind)| format!("{name} {}", kind.name)).collect();
    format!("CREATE TABLE {name} ({})", columns.join(", "))
}

impl Generator {
    fn below(&mut self, limit: usize) -> usize {
        self.random.below(limit as u64) as usize
    }

    fn simple(&mut self, connection: usize, text: &str) {
        self.steps.push(Step::simple(connection, text));
    }

    fn new_column(&mut self) -> (String, Kind) {
        self.columns += 1;
        // Few names, so that a new column may be called as one that is gone.
        (format!("c{}", self.columns % 7), Kind::any(&mut self.random))
    }

    fn new_columns(&mut self) -> Vec<(String, Kind)> {
        let count = 2 + self.below(3);
        (0..count).map(|_| self.new_column()).collect()
    }

    fn step(&mut self) {
        let connection = match self.block {
            Some(connection) => connection,
            None => self.below(CONNECTIONS.len()),
        };
        match self.below(100) {
            // Blocks are short: after an error, the rest of one only answers 25P02.
            0..30 if self.block.is_some() => self.transaction(connection),
            0..70 => self.statement(connection),
            70..80 => self.definition(connection),
            80..88 => self.setting(connection),
            88..92 => self.transaction(connection),
            _ => {
                let table = self.tables[self.random.below(self.tables.len() as u64) as usize].name;
                self.simple(connection, &format!("SELECT * FROM {table}"));
            }
        }
    }

    /// A statement of a shape that has mostly come before, with new values.
    fn statement(&mut self, connection: usize) {
        if self.shapes.len() < SHAPES || self.below(12) == 0 {
            let shape = self.shape();
            if self.shapes.len() >= SHAPES {
                let oldest = self.below(SHAPES);
                self.shapes.remove(oldest);
            }
            self.shapes.push(shape);
        }
        let chosen = self.below(self.shapes.len());
        let shape = self.shapes[chosen].clone();
        // The same text must always name the same types, as a driver does that keeps its statements.
        let extended = self.below(3) == 0;
        let typed = chosen.is_multiple_of(2);
        let mut text = String::new();
        let mut types = Vec::new();
        let mut parameters = Vec::new();
        for piece in &shape {
            match piece {
                Piece::Text(piece) => text.push_str(piece),
                Piece::Value(kind) if extended => {
                    types.push(if typed { kind.oid } else { 0 });
                    let value = kind.text(&mut self.random);
                    parameters.push((self.below(15) > 0).then_some(value));
                    text.push_str(&format!("${}", types.len()));
                }
                Piece::Value(kind) => text.push_str(&kind.literal(&mut self.random)),
            }
        }
        if extended && typed {
            text.push_str(" /* typed */");
        }
        let way = if extended { Way::Extended } else { Way::Simple };
        self.steps.push(Step {
            way,
            types,
            parameters,
            has_unchecked_constants: true,
            ..Step::simple(connection, &text)
        });
    }

    fn shape(&mut self) -> Vec<Piece> {
        let position = self.below(self.tables.len());
        let mut name = self.tables[position].name;
        let columns = self.tables[position].columns.clone();
        if self.below(3) > 0 {
            name = &name[3..];
        }
        let column = columns[self.below(columns.len())].clone();
        let other = columns[self.below(columns.len())].clone();
        let text = |text: String| Piece::Text(text);
        let operator = pick(&mut self.random, &["=", "=", "=", "<", ">=", "<>"]);
        let condition =
            |(name, kind): &(String, Kind), operator: &str| [text(format!("{name} {operator} ")), Piece::Value(*kind)];
        let mut pieces = Vec::new();
        match self.below(13) {
            0..4 => {
                let names: Vec<_> = columns.iter().map(|(name, _)| name.as_str()).collect();
                let names = if self.below(2) == 0 { format!(" ({})", names.join(", ")) } else { String::new() };
                pieces.push(text(format!("INSERT INTO {name}{names} VALUES (")));
                for (position, (_, kind)) in columns.iter().enumerate() {
                    pieces.extend((position > 0).then(|| text(", ".to_owned())));
                    pieces.push(Piece::Value(*kind));
                }
                pieces.push(text(pick(&mut self.random, &[")", ")", ") RETURNING *"]).to_owned()));
            }
            4 | 5 => {
                pieces.push(text(format!("SELECT * FROM {name} WHERE ")));
                pieces.extend(condition(&column, operator));
            }
            6 => {
                // The key is not shown: either of 2.5 and 2.50 may stand for their group.
                pieces.push(text(format!("SELECT count({}), count(*) FROM {name} WHERE ", column.0)));
                pieces.extend(condition(&column, operator));
                pieces.push(text(" OR ".to_owned()));
                pieces.extend(condition(&other, "="));
                pieces.push(text(format!(" GROUP BY {}", column.0)));
            }
            7 | 8 => {
                pieces.push(text(format!("UPDATE {name} SET ")));
                pieces.extend(condition(&column, "="));
                pieces.push(text(" WHERE ".to_owned()));
                pieces.extend(condition(&other, operator));
            }
            9 => {
                pieces.push(text(format!("DELETE FROM {name} WHERE ")));
                pieces.extend(condition(&column, "="));
            }
            10 => {
                pieces.push(text(format!("SELECT count(*) FROM {name} WHERE {} IN (", column.0)));
                pieces.extend([Piece::Value(column.1), text(", ".to_owned()), Piece::Value(column.1)]);
                pieces.push(text(")".to_owned()));
            }
            11 => {
                pieces.push(text(format!("SELECT * FROM {name} WHERE {} BETWEEN ", column.0)));
                pieces.extend([Piece::Value(column.1), text(" AND ".to_owned()), Piece::Value(column.1)]);
            }
            _ => {
                pieces.push(text("SELECT ".to_owned()));
                pieces.extend([Piece::Value(column.1), text(format!(" {operator} ")), Piece::Value(column.1)]);
                pieces.push(text(" AS answer, 1/1".to_owned()));
            }
        }
        pieces
    }

    /// DDL and ANALYZE, mostly on a connection whose role may.
    fn definition(&mut self, connection: usize) {
        let position = self.below(self.tables.len());
        let name = self.tables[position].name;
        let count = self.tables[position].columns.len();
        let chosen = self.below(count);
        let column = self.tables[position].columns[chosen].clone();
        // Whether a statement will succeed is not known here; the model of the columns only has to be right mostly.
        let works = CONNECTIONS[connection] == "postgres";
        let text = match self.below(12) {
            0 | 1 => {
                let added = self.new_column();
                let text = format!("ALTER TABLE {name} ADD COLUMN {} {}", added.0, added.1.name);
                if works && self.tables[position].columns.iter().all(|(name, _)| *name != added.0) {
                    self.tables[position].columns.push(added);
                }
                text
            }
            2 if count > 2 => {
                if works {
                    self.tables[position].columns.remove(chosen);
                }
                format!("ALTER TABLE {name} DROP COLUMN {}", column.0)
            }
            3 => {
                let new_name = self.new_column().0;
                let text = format!("ALTER TABLE {name} RENAME COLUMN {} TO {new_name}", column.0);
                if works && self.tables[position].columns.iter().all(|(name, _)| *name != new_name) {
                    self.tables[position].columns[chosen].0 = new_name;
                }
                text
            }
            4..7 => {
                let kind = Kind::any(&mut self.random);
                if works && kind.is_like(column.1) {
                    self.tables[position].columns[chosen].1 = kind;
                }
                format!("ALTER TABLE {name} ALTER COLUMN {} TYPE {}", column.0, kind.name)
            }
            7 => {
                let columns = self.new_columns();
                let text = create(name, &columns);
                if works {
                    self.tables[position].columns = columns;
                }
                format!("DROP TABLE {name}; {text}")
            }
            8 => format!("CREATE INDEX ON {name} ({})", column.0),
            9 => format!("ANALYZE {name}"),
            10 => {
                format!("GRANT {} ON {name} TO alice", pick(&mut self.random, &["SELECT", "UPDATE", "ALL", "DELETE"]))
            }
            _ => {
                let default = column.1.literal(&mut self.random);
                format!("ALTER TABLE {name} ALTER COLUMN {} SET DEFAULT {default}", column.0)
            }
        };
        self.simple(connection, &text);
    }

    fn setting(&mut self, connection: usize) {
        let set = pick(&mut self.random, &["SET", "SET", "SET", "SET LOCAL"]);
        let value = pick(
            &mut self.random,
            &[
                "search_path = s0",
                "search_path = s1, s0",
                "search_path = s0, s1",
                "timezone = 'UTC'",
                "timezone = 'Europe/Berlin'",
                "DateStyle = 'ISO, DMY'",
                "DateStyle = 'ISO, MDY'",
                "statement_timeout = '30s'",
            ],
        );
        self.simple(connection, &format!("{set} {value}"));
        if self.below(3) == 0 {
            self.simple(connection, "SELECT 1/0");
        }
        let shown = "SELECT current_setting('search_path'), current_setting('timezone'), current_setting('DateStyle')";
        self.simple(connection, shown);
    }

    fn transaction(&mut self, connection: usize) {
        let text = match self.block {
            None => {
                self.block = Some(connection);
                "BEGIN"
            }
            Some(_) => {
                let text = pick(
                    &mut self.random,
                    &["COMMIT", "COMMIT", "ROLLBACK", "SAVEPOINT a", "SAVEPOINT a", "ROLLBACK TO a", "RELEASE a"],
                );
                if matches!(text, "COMMIT" | "ROLLBACK") {
                    self.block = None;
                }
                text
            }
        };
        self.simple(connection, text);
    }
}
