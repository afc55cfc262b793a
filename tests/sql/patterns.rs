//! Generated regular expressions give the matches, groups and errors of PostgreSQL. `ALLUVIUM_CASES` sets their number.

use alluvium_storage::testing::Random;
use tokio_postgres::{Client, Row};

use crate::harness::postgres::Postgres;
use crate::harness::tools::setting;
use crate::harness::{Program, config, connect};

const ATOMS: [&str; 16] =
    ["a", "a", "a", "b", "b", "c", ".", ".", "[ab]", "[^a]", r"\w", r"\W", "É", " ", "[[:alpha:]]", r"\141"];
const CONSTRAINTS: [&str; 6] = ["^", "$", r"\y", r"\Y", r"\m", r"\M"];
const QUANTIFIERS: [&str; 9] = ["*", "*", "+", "+", "?", "{2}", "{0,2}", "{1,1}", "{2,}"];
const TEXTS: &str = "'', 'a', 'ab', 'aab', 'abab', 'ba abc', 'aaaa', 'cabba', 'aéÉ b', 'bb aa bb'";
const FLAWS: [&str; 12] = ["(", ")", "[", "*", "{1", "{3,1}", r"\9", r"\q", "[b-a]", "[a-b-c]", "[[:no:]]", "(?#c)"];
/// Patterns for which a long search has reported a difference.
const FOUND_BY_SEARCHES: [&str; 2] = [
    r"(.*(\w)?\2)??É|[[:alpha:]]{0,2}?\2{0,2}?|\y",
    r"(\yÉ{0,2})(?:(?:a[^a]{2}c{1,1}) ??(\ma*?)+)*|(\1{0,2}?|(ab)?(É) )|\y\y|(aa([ab]){1,1}){1,1}((c){0,2}?).",
];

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

/// The outcome of a pattern for one text.
#[derive(PartialEq)]
struct Answer {
    /// Whether the pattern matches, and the groups of the first match. After an error, it is the message.
    first_match: String,
    /// The text with each match in angle brackets.
    replaced: String,
    /// Whether a search that begins at the end of the text finds the empty match there.
    matches_at_end: bool,
}

impl Answer {
    /// Returns whether PostgreSQL's answer lacks only an empty match at the end of the text, which its own search from there finds.
    ///
    /// For a pattern with back references, PostgreSQL ends its search when a candidate at the last character has failed.
    fn is_cut_short_in(&self, theirs: &Answer) -> bool {
        let lacks_last_match = self.replaced.strip_suffix("<>") == Some(&theirs.replaced);
        let has_no_match = !theirs.replaced.contains('<');
        lacks_last_match
            && self.matches_at_end
            && theirs.matches_at_end
            && (has_no_match || self.first_match == theirs.first_match)
    }

    fn describe(&self) -> String {
        format!("{} {} {}", self.first_match, self.replaced, self.matches_at_end)
    }
}

async fn answers(client: &Client, pattern: &str, collation: &str) -> Vec<Answer> {
    let query = format!(
        r#"SELECT format('%s: %s %s', t, t ~ p, regexp_match(t, p)), regexp_replace(t, p, '<\&>', 'g'),
                  regexp_count(t, p, length(t) + 1) > 0
           FROM unnest(ARRAY[{TEXTS}]) AS t, (SELECT $1::text COLLATE "{collation}" AS p) AS pattern"#
    );
    let answer = |row: &Row| Answer { first_match: row.get(0), replaced: row.get(1), matches_at_end: row.get(2) };
    match client.query(&query, &[&pattern]).await {
        Ok(rows) => rows.iter().map(answer).collect(),
        Err(error) => {
            let message = error.as_db_error().expect("the connection lives").message().to_owned();
            vec![Answer { first_match: message, replaced: String::new(), matches_at_end: false }]
        }
    }
}

#[tokio::test]
async fn patterns_match_as_in_postgresql() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let postgres = Postgres::start();
    let our_client = program.connect().await;
    let their_client = connect(&config(postgres.address)).await;
    let mut generator = Generator { random: Random(setting("ALLUVIUM_SEED", 1)), groups: 0, closed: Vec::new() };
    let generated = (0..setting("ALLUVIUM_CASES", 1000)).map(|_| generator.pattern());
    let mut differences = Vec::new();
    for (number, pattern) in generated.chain(FOUND_BY_SEARCHES.map(str::to_owned)).enumerate() {
        let collation = if number % 4 == 0 { "C" } else { "default" };
        let theirs = answers(&their_client, &pattern, collation).await;
        let simulated = answers(&our_client, &pattern, collation).await;
        // After many searches, the same pattern is compiled for another engine.
        let warm_up = format!(
            r#"SELECT count(left('zz', g % 2) ~ ($1::text COLLATE "{collation}")) FROM generate_series(1, 300) g"#
        );
        let is_valid = our_client.query(&warm_up, &[&pattern]).await.is_ok();
        let ours = answers(&our_client, &pattern, collation).await;
        assert!(!is_valid || ours == simulated, "the engines differ in {pattern} ({collation})");
        let has_back_reference = (1..10).any(|group| pattern.contains(&format!(r"\{group}")));
        for (ours, theirs) in ours.iter().zip(&theirs) {
            if ours != theirs && !(has_back_reference && ours.is_cut_short_in(theirs)) {
                differences.push(format!("{pattern} ({collation}): {}, not {}", ours.describe(), theirs.describe()));
                break;
            }
        }
    }
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
}
