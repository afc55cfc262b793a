//! The consistency check that the verification of a backup runs.
//!
//! It must work whatever users have done to their roles, settings and search paths, and it must not run their code.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::OutputColumn;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use super::portal::RowSink;
use crate::context::checked_trees::CheckedTrees;
use crate::context::server::Server;
use crate::format::Format;

/// A backup is intact even if the application has stored rows that violate a constraint. The query has no expressions, because
/// even a cast can be a function of a user.
const CHECK: &str = "SET alluvium.check_constraints = off;
    SELECT database, relation, page, problem FROM pg_catalog.alluvium_check()";

struct Problems(Vec<String>);

impl RowSink for Problems {
    fn row(&mut self, row: &[Datum], _: &[OutputColumn], _: &[Format], _: &EvalContext) -> Result<bool> {
        let parts = row.iter().filter_map(|value| match value {
            Datum::Null => None,
            Datum::Text(text) => Some(text.to_string()),
            Datum::Int8(page) => Some(format!("page {page}")),
            other => Some(format!("{other:?}")),
        });
        self.0.push(parts.collect::<Vec<_>>().join(", "));
        Ok(true)
    }
}

impl Server {
    /// Checks the tables and indexes of all databases, and returns a message for each problem. An index whose definition calls a
    /// routine is checked by itself, and is not compared with its table.
    pub fn verify(self: &Arc<Self>, trees: CheckedTrees) -> Result<Vec<String>> {
        let mut session = self.maintenance_session()?;
        assert!(session.context.verified_trees.set(trees).is_ok(), "the session is new");
        let mut problems = Problems(Vec::new());
        for parsed in session.parse_script(CHECK)? {
            session.run_statement(parsed)?;
            session.fetch_simple(&mut problems)?;
        }
        session.end_statement_group()?;
        Ok(problems.0)
    }
}

#[cfg(test)]
mod tests {
    use alluvium_compute::testing::empty_store;

    use super::*;
    use crate::testing::{connect_as, query};

    #[test]
    fn it_needs_no_login_and_runs_no_code_of_users() {
        let temporary = tempfile::tempdir().expect("a directory");
        let server =
            Arc::new(Server::open(empty_store(), temporary.path().to_owned(), Arc::new(|| 0)).expect("it opens"));
        let mut session = connect_as(&server, "postgres");
        for statement in [
            "CREATE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END'",
            "CREATE TABLE t AS SELECT 1 AS n",
            "CREATE INDEX ON t (f(n))",
            "CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RAISE ''has run''; END'",
            "CREATE FUNCTION alluvium_check() RETURNS int LANGUAGE sql AS 'SELECT f(1)'",
            "ALTER DATABASE postgres SET search_path = public, pg_catalog",
            "ALTER ROLE postgres NOLOGIN",
        ] {
            query(&mut session, statement);
        }
        assert_eq!(query(&mut session, "SELECT count(*) FROM pg_catalog.alluvium_check()"), "P0001");
        assert_eq!(server.may_log_in("postgres"), Ok(false));
        assert_eq!(server.verify(CheckedTrees::All), Ok(Vec::new()));
        assert_eq!(server.verify(CheckedTrees::Chosen(Box::new(|_| true))), Ok(Vec::new()));
    }
}
