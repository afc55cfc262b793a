//! Tests of the grammar and the printer together.

mod ddl;
mod expressions;
mod lexical;
mod limits;
mod statements;
mod stored;

use crate::{Print, parse};

/// The statements as printed, which must parse to the same trees; or the SQLSTATE, message and position of the error.
#[track_caller]
fn outcome(text: &str) -> String {
    let statements = match parse(text) {
        Ok(statements) => statements,
        Err(error) => {
            let position = error.fields().position.map_or(String::new(), |position| format!(" @{position}"));
            return format!("{} {}{position}", error.code(), error.message());
        }
    };
    let printed = statements.iter().map(|statement| statement.ast.to_sql()).collect::<Vec<_>>().join("; ");
    let again = parse(&printed).unwrap_or_else(|error| panic!("{printed}: {error}"));
    let [before, after] = [statements, again].map(|list| list.into_iter().map(|parsed| parsed.ast).collect::<Vec<_>>());
    assert_eq!(before, after, "{text} is printed as {printed}");
    printed
}

/// Checks the [`outcome`] of each text.
#[track_caller]
fn check(cases: &[(&str, &str)]) {
    let wrong =
        cases.iter().map(|(text, wanted)| (text, wanted, outcome(text))).filter(|(_, wanted, is)| is != *wanted);
    let wrong: Vec<_> = wrong.map(|(text, wanted, is)| format!("{text}\n  wanted {wanted}\n  found  {is}")).collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Checks that the two texts of each pair make the same tree, and survive printing.
#[track_caller]
fn check_same(pairs: &[(&str, &str)]) {
    for (left, right) in pairs {
        let tree = |text: &str| parse(text).unwrap_or_else(|error| panic!("{text}: {error}")).remove(0).ast;
        assert_eq!(tree(left), tree(right), "{left} and {right}");
        outcome(left);
    }
}
