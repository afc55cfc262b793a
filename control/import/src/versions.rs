//! The adaptation of a dump to a target of another major version.
//!
//! Only forms that ordinary schemas get without asking for them are rewritten. The target refuses any other feature that it lacks, and
//! the check reports that. The rules rely on the layout of `pg_dump`: an element of a table has a line of its own, and an unquoted word
//! in upper case is a keyword.

use crate::dump::{Definition, length_until};
use crate::{Finding, Level};

/// The first version with the privilege MAINTAIN.
const MAINTAIN_VERSION: u32 = 17;
/// The first version in which NOT NULL can be a table constraint.
const NOT_NULL_VERSION: u32 = 18;

/// Returns the statements of a definition in the form for a target of a major version.
pub fn adapt(definition: &Definition, version: u32) -> String {
    let sql = &definition.sql;
    match definition.kind.as_str() {
        "ACL" | "DEFAULT ACL" if version < MAINTAIN_VERSION => {
            pieces(sql, b'\n').into_iter().filter_map(without_maintain).collect()
        }
        "TABLE" if version < NOT_NULL_VERSION => with_separate_not_nulls(sql),
        // Version 18 refuses this word, which had no effect on the partitions.
        "TABLE"
            if let Some(rest) = sql.strip_prefix("CREATE UNLOGGED ")
                && pieces(sql, b'\n').iter().any(|line| line.starts_with("PARTITION BY ")) =>
        {
            format!("CREATE {rest}")
        }
        _ => sql.clone(),
    }
}

/// Returns the warning for a definition that loses a privilege in [`adapt`].
pub(crate) fn warning(definition: &Definition, version: u32) -> Option<Finding> {
    (definition.kind.ends_with("ACL") && adapt(definition, version) != definition.sql).then(|| {
        let message = format!("loses the privilege MAINTAIN, which PostgreSQL {version} lacks");
        Finding::new(Level::Warning, &definition.label, &message)
    })
}

/// Divides a text after each separator that is outside quotes.
fn pieces(mut text: &str, separator: u8) -> Vec<&str> {
    let mut pieces = Vec::new();
    while !text.is_empty() {
        let (piece, rest) = text.split_at(length_until(text, separator).unwrap_or(text.len()));
        pieces.push(piece);
        text = rest;
    }
    pieces
}

/// Removes MAINTAIN from a statement that grants or revokes. Returns `None` if no privilege remains.
fn without_maintain(statement: &str) -> Option<String> {
    let words = pieces(statement, b' ');
    // The privileges on columns have parentheses, and never include MAINTAIN.
    let Some(at) = words.windows(2).position(|pair| pair[1] == "ON " && !pair[0].contains('(')) else {
        return Some(statement.to_owned());
    };
    let kept = Vec::from_iter(words[at].trim_end().split(',').filter(|privilege| *privilege != "MAINTAIN"));
    (!kept.is_empty()).then(|| format!("{}{} {}", words[..at].concat(), kept.join(","), words[at + 1..].concat()))
}

/// Replaces the table constraints `NOT NULL column`, which a child has for inherited columns, by ALTER TABLE statements.
fn with_separate_not_nulls(sql: &str) -> String {
    let lines = pieces(sql, b'\n');
    let header = pieces(lines.first().copied().unwrap_or_default(), b' ');
    let ["CREATE ", .., "TABLE ", table, "(\n"] = header[..] else { return sql.to_owned() };
    let mut creation = String::new();
    let mut alterations = String::new();
    for line in lines {
        let words = pieces(line.trim().trim_end_matches(','), b' ');
        let (["NOT ", "NULL ", column] | ["CONSTRAINT ", _, "NOT ", "NULL ", column]) = words[..] else {
            creation += line;
            continue;
        };
        alterations += &format!("ALTER TABLE ONLY {table}ALTER COLUMN {column} SET NOT NULL;\n");
        // The element before this one has become the last.
        if !line.ends_with(",\n") && creation.ends_with(",\n") {
            creation.remove(creation.len() - 2);
        }
    }
    creation + &alterations
}
