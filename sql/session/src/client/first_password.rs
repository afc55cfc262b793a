//! The initial password of the superuser `postgres`. A new database that requires passwords needs it for the first
//! login.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::OutputColumn;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use super::connect::ConnectionRequest;
use super::portal::RowSink;
use crate::context::server::Server;
use crate::format::Format;

/// The role that every cluster begins with.
const SUPERUSER: &str = "postgres";

struct NoRows;

impl RowSink for NoRows {
    fn row(&mut self, _: &[Datum], _: &[OutputColumn], _: &[Format], _: &EvalContext) -> Result<bool> {
        Ok(true)
    }
}

impl Server {
    /// Gives `postgres` a password if it has none, and waits until that is durable. False: it has one already.
    pub fn set_first_password(self: &Arc<Self>, password: &str) -> Result<bool> {
        if self.verifier(SUPERUSER)?.is_some() {
            return Ok(false);
        }
        let user = SUPERUSER.to_owned();
        let database = SUPERUSER.to_owned();
        let mut session = self.connect(ConnectionRequest { user, database, ..ConnectionRequest::default() })?;
        let statement = format!(
            "SET password_encryption = 'scram-sha-256'; ALTER ROLE {SUPERUSER} PASSWORD '{}'",
            password.replace('\'', "''")
        );
        for parsed in session.parse_script(&statement)? {
            session.run_statement(parsed)?;
            session.fetch_simple(&mut NoRows)?;
        }
        session.end_statement_group()?;
        if let Some(lsn) = session.take_commit_lsn() {
            self.store.block_until_durable(lsn)?;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use alluvium_compute::testing::empty_store;

    use super::*;

    #[test]
    fn only_a_role_without_a_password_gets_one() {
        let temporary = tempfile::tempdir().expect("a directory");
        let store = empty_store();
        let server = Server::open(store, temporary.path().to_owned(), Arc::new(|| 0)).expect("it opens");
        let server = Arc::new(server);
        assert_eq!(server.set_first_password("it's a secret"), Ok(true));
        let verifier = server.verifier(SUPERUSER).expect("the role is there");
        assert!(verifier.as_ref().is_some_and(|verifier| verifier.starts_with("SCRAM-SHA-256$")));
        assert_eq!(server.set_first_password("another"), Ok(false));
        assert_eq!(server.verifier(SUPERUSER), Ok(verifier));
    }
}
