//! Every statement in the repository's SQL scripts survives printing and parsing unchanged.

use std::path::{Path, PathBuf};

use alluvium_syntax::ast::ParsedStatement;
use alluvium_syntax::{Print, parse};

/// The statements that were checked, and what went wrong.
#[derive(Default)]
struct Tally {
    statements: usize,
    failures: Vec<String>,
}

impl Tally {
    fn check(&mut self, statements: &[ParsedStatement]) {
        for statement in statements {
            self.statements += 1;
            let printed = statement.ast.to_sql();
            if !matches!(parse(&printed).as_deref(), Ok([again]) if again.ast == statement.ast) {
                self.failures.push(format!("{}\n    is changed by printing: {printed}", statement.text));
            }
        }
    }

    fn must_parse(&mut self, text: &str) {
        match parse(text) {
            Ok(statements) => self.check(&statements),
            Err(error) => self.failures.push(format!("{text}\n    does not parse: {error}")),
        }
    }

    fn finish(self, at_least: usize) {
        assert!(self.failures.is_empty(), "\n{}", self.failures.join("\n"));
        assert!(self.statements >= at_least, "only {} statements were found", self.statements);
    }
}

/// The contents of the files with an extension in some directories of the repository.
fn scripts(directories: &[&str], extension: &str) -> Vec<String> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut pending: Vec<PathBuf> = directories.iter().map(|directory| repository.join(directory)).collect();
    let mut found = Vec::new();
    while let Some(directory) = pending.pop() {
        for entry in std::fs::read_dir(directory).expect("a readable directory") {
            let path = entry.expect("a readable directory").path();
            if path.is_dir() {
                pending.push(path);
            } else if path.extension().is_some_and(|found| found == extension) {
                found.push(String::from_utf8_lossy(&std::fs::read(path).expect("a readable file")).into_owned());
            }
        }
    }
    found
}

#[test]
fn golden_scripts() {
    let mut tally = Tally::default();
    for script in scripts(&["sql/tests/golden", "sql/tests/sessions"], "slt") {
        for block in script.split("\n\n") {
            let block = block.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join("\n");
            match block.split_once("\n----") {
                Some((text, answer)) if answer.contains("ERROR") => tally.check(&parse(text).unwrap_or_default()),
                Some((text, _)) => tally.must_parse(text),
                None => {}
            }
        }
    }
    tally.finish(2_000);
}

#[test]
fn examples_of_all_commands() {
    let mut tally = Tally::default();
    for line in include_str!("../../tests/support/commands.sql").lines() {
        tally.must_parse(line.split_once(": ").filter(|_| !line.starts_with("--")).map_or(line, |(_, text)| text));
    }
    tally.finish(250);
}

/// These scripts also have commands of psql, data for COPY and deliberate syntax errors, which are passed over.
#[test]
fn psql_scripts() {
    let mut tally = Tally::default();
    for script in scripts(&["sql/tests", "tests/clients/dump", "tests/clients/psql", "benches/workload/src"], "sql") {
        let mut text = String::new();
        for line in script.lines() {
            if line.is_empty() || line.starts_with(['\\', '=', '~', '!', '#']) {
                text.clear();
                continue;
            }
            text.extend([line, "\n"]);
            if line.ends_with(';') {
                match parse(&text) {
                    Err(error) if error.message().starts_with("unterminated") => continue,
                    parsed => tally.check(&parsed.unwrap_or_default()),
                }
                text.clear();
            }
        }
        tally.check(&parse(&text).unwrap_or_default());
    }
    tally.finish(900);
}
