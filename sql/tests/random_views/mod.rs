//! Random views keep their rows under random renames, added columns, search paths and settings. After each change the
//! definition that `pg_get_viewdef` shows is run too, and must give the same rows.

mod generator;

use alluvium_base::error::Result;
use alluvium_compute::testing::empty_store;
use alluvium_planner::plan::OutputColumn;
use alluvium_session::testing::connect;
use alluvium_session::{Fetched, Format, RowSink, Session};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, text};
use generator::{Random, SETUP, change, query};

use crate::servers::server;

/// Rows as text.
struct Rows(Vec<String>);

impl RowSink for Rows {
    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], _: &[Format], eval: &EvalContext) -> Result<bool> {
        let values = row.iter().zip(columns).map(|(value, column)| text::to_string(value, column.data_type, eval));
        self.0.push(values.collect::<Result<Vec<_>>>()?.join("|"));
        Ok(true)
    }
}

/// The sorted rows of a statement.
fn run(session: &mut Session, text: &str) -> Result<Vec<String>> {
    let mut rows = Rows(Vec::new());
    let mut run = || {
        for statement in session.parse_script(text)? {
            session.run_statement(statement)?;
            while !matches!(session.fetch_simple(&mut rows)?, Fetched::Complete(_)) {}
            session.close_simple();
        }
        session.end_statement_group()
    };
    let result = run();
    rows.0.sort();
    result.inspect_err(|_| session.statement_failed()).map(|()| rows.0)
}

#[test]
fn random_views_keep_their_rows() {
    let mut with_rows = 0;
    for seed in 0..12 {
        let mut random = Random(seed);
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let session = &mut connect(&server(empty_store(), temporary.path()));
        run(session, SETUP).expect("the setup is valid");
        let mut views = Vec::new();
        while views.len() < 12 {
            let query = query(&mut random, 1);
            let Ok(rows) = run(session, &query) else { continue };
            let name = format!("views.v{}", views.len());
            let create = format!("CREATE VIEW {name} AS {query}");
            run(session, &create).unwrap_or_else(|error| panic!("seed {seed}: {create}: {error}"));
            with_rows += usize::from(!rows.is_empty());
            views.push((name, query, rows));
        }
        let mut changes = Vec::new();
        while changes.len() < 24 {
            let change = change(&mut random);
            if run(session, &change).is_err() {
                continue;
            }
            changes.push(change);
            for (name, query, rows) in views.iter().filter(|_| changes.len() % 4 == 0) {
                let shown = run(session, &format!("SELECT pg_get_viewdef('{name}', {})", changes.len() % 8 == 0));
                for text in [format!("TABLE {name}"), shown.expect("it has a definition").remove(0)] {
                    let found = run(session, &text).map_err(|error| error.to_string());
                    assert_eq!(found.as_ref(), Ok(rows), "seed {seed}: {query}\nafter {changes:#?}\nread as {text}");
                }
            }
        }
    }
    assert!(with_rows > 80, "{with_rows} views had rows");
}
