//! Generated regular expressions give the matches, groups and errors of PostgreSQL. `ALLUVIUM_PATTERNS` sets their number.

use alluvium_storage::testing::Random;

use crate::harness::postgres::Postgres;
use crate::harness::tools::setting;
use crate::harness::{Program, config, connect};

const ATOMS: [&str; 16] =
    ["a", "a", "a", "b", "b", "c", ".", ".", "[ab]", "[^a]", r"\w", r"\W", "É", " ", "[[:alpha:]]", r"\141"];
const CONSTRAINTS: [&str; 6] = ["^", "$", r"\y", r"\Y", r"\m", r"\M"];
const QUANTIFIERS: [&str; 9] = ["*", "*", "+", "+", "?", "{2}", "{0,2}", "{1,1}", "{2,}"];
const TEXTS: &str = "'', 'a', 'ab', 'aab', 'abab', 'ba abc', 'aaaa', 'cabba', 'aéÉ b', 'bb aa bb'";
const FLAWS: [&str; 12] = ["(", ")", "[", "*", "{1", "{3,1}", r"\9", r"\q", "[b-a]", "[a-b-c]", "[[:no:]]", "(?#c)"];

struct Generator {
    random: Random,
    /// The number of capturing groups so far, and those that are closed.
    groups: usize,
    closed: Vec<usize>,
}

impl Generator {
    fn one_of(&mut self, choices: &[&str]) -> String {
        choices[self.random.below(choices.len() as u64) as usize].to_owned()
    }

    fn alternatives(&mut self, depth: u32, may_capture: bool) -> String {
        let mut pattern = String::new();
        loop {
            for _ in 0..=self.random.below(3) {
                pattern += &self.item(depth, may_capture);
            }
            if self.random.below(4) > 0 {
                return pattern;
            }
            pattern.push('|');
        }
    }

    fn item(&mut self, depth: u32, may_capture: bool) -> String {
        let atom = match self.random.below(20) {
            0 => return self.one_of(&CONSTRAINTS),
            1 if depth > 0 => return self.one_of(&["(?=", "(?!", "(?<=", "(?<!"]) + &self.alternatives(0, false) + ")",
            2..4 if depth > 0 => format!("(?:{})", self.alternatives(depth - 1, may_capture)),
            4..10 if depth > 0 && may_capture && self.groups < 9 => {
                self.groups += 1;
                let number = self.groups;
                let inner = self.alternatives(depth - 1, true);
                self.closed.push(number);
                format!("({inner})")
            }
            10 if may_capture && !self.closed.is_empty() => {
                format!(r"\{}", self.closed[self.random.below(self.closed.len() as u64) as usize])
            }
            _ => self.one_of(&ATOMS),
        };
        match self.random.below(2) {
            0 => atom,
            _ => atom + &self.one_of(&QUANTIFIERS) + &self.one_of(&["", "", "?"]),
        }
    }

    fn pattern(&mut self) -> String {
        self.groups = 0;
        self.closed = Vec::new();
        let pattern = self.one_of(&["", "", "", "(?i)"]) + &self.alternatives(2, true);
        if self.random.below(20) == 0 { pattern + &self.one_of(&FLAWS) } else { pattern }
    }
}

#[tokio::test]
async fn patterns_match_as_in_postgresql() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let postgres = Postgres::start();
    let clients = [program.connect().await, connect(&config(postgres.address)).await];
    let mut generator = Generator { random: Random(setting("ALLUVIUM_SEED", 1)), groups: 0, closed: Vec::new() };
    let mut differences = Vec::new();
    for number in 0..setting("ALLUVIUM_PATTERNS", 1000) {
        let pattern = generator.pattern();
        let collation = if number % 4 == 0 { "C" } else { "default" };
        let query = format!(
            r#"SELECT format('%s: %s %s %s', t, t ~ p, regexp_match(t, p), regexp_replace(t, p, '<\&>', 'g'))
               FROM unnest(ARRAY[{TEXTS}]) AS t, (SELECT $1::text COLLATE "{collation}" AS p) AS pattern"#
        );
        let mut answers: Vec<Vec<String>> = Vec::new();
        for client in &clients {
            answers.push(match client.query(&query, &[&pattern]).await {
                Ok(rows) => rows.iter().map(|row| row.get(0)).collect(),
                Err(error) => vec![error.as_db_error().expect("the connection lives").message().to_owned()],
            });
        }
        // With back references, PostgreSQL 15 can miss an empty match at the end of the text.
        let is_missed = |ours: &str, theirs: &str| {
            ours.ends_with("<>") && theirs.contains(": f ") && (1..10).any(|n| pattern.contains(&format!(r"\{n}")))
        };
        let mut pairs = answers[0].iter().zip(&answers[1]);
        let first = pairs.find(|(ours, theirs)| ours != theirs && !is_missed(ours, theirs));
        differences.extend(first.map(|(ours, theirs)| format!("{pattern} ({collation}): {ours}, not {theirs}")));
    }
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
}
