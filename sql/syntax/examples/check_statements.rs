//! Checks the grammar and the printer on a corpus, such as PostgreSQL's regression suite.
//!
//! Reads query strings from standard input, with a NUL byte between them, and writes one record for each, ended by a NUL byte:
//! `ok` and the printed text, `changed` and the printed text if that does not parse to the same trees, or the SQLSTATE, the
//! position and the message of the error.

use std::io::{self, Write};

use alluvium_syntax::Print;
use alluvium_syntax::ast::Statement;

fn main() -> io::Result<()> {
    let input = io::read_to_string(io::stdin())?;
    let mut out = io::BufWriter::new(io::stdout().lock());
    for text in input.split('\0') {
        write!(out, "{}\0", verdict(text))?;
    }
    out.flush()
}

fn verdict(text: &str) -> String {
    match trees(text) {
        Ok(statements) => {
            let printed = statements.iter().map(Print::to_sql).collect::<Vec<_>>().join("; ");
            let is_same = trees(&printed).is_ok_and(|again| again == statements);
            format!("{} {printed}", if is_same { "ok" } else { "changed" })
        }
        Err(error) => format!("{} {} {}", error.code(), error.fields().position.unwrap_or(0), error.message()),
    }
}

fn trees(text: &str) -> alluvium_base::error::Result<Vec<Statement>> {
    Ok(alluvium_syntax::parse(text)?.into_iter().map(|parsed| parsed.ast).collect())
}
