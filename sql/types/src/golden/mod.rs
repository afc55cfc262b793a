//! Reading the golden files: cases with the answers that PostgreSQL 18 gave, one a line, tab separated.

use alluvium_base::error::Result;

use super::datetime::{When, parse_zone};
use crate::functions::EvalContext;

/// The settings under which the golden files were made.
pub(crate) fn context() -> EvalContext {
    let zone = parse_zone("America/New_York", When::Utc(0)).expect("in the database");
    let formats = crate::functions::Formats { time_zone: zone, ..Default::default() };
    EvalContext::detached().with_formats(formats)
}

/// Checks a golden file, and reports all differences at once. For each line, calls `answer` with all fields but the
/// last, and compares the result with the last field. That field is the value's text, `<NULL>`, or `!` with an SQLSTATE
/// and a message.
pub(crate) fn check(file: &str, answer: impl Fn(&[&str]) -> Result<Option<String>>) {
    let mut differences = Vec::new();
    let mut count = 0;
    for line in file.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
        count += 1;
        let mut fields: Vec<&str> = line.split('\t').collect();
        let expected = fields.pop().expect("a line has fields");
        let found = match answer(&fields) {
            Ok(text) => text.unwrap_or_else(|| "<NULL>".into()).replace('\n', "\\n"),
            Err(error) => format!("!{} {}", error.code(), error.message()),
        };
        if found != expected {
            differences.push(format!("{fields:?}\n    expected {expected}\n    found    {found}"));
        }
    }
    assert!(count > 0, "no cases");
    assert!(differences.is_empty(), "{} of {count} cases differ:\n{}", differences.len(), differences.join("\n"));
}
