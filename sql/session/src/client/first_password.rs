//! The initial password of the superuser `postgres`. A new database that requires passwords needs it for the first
//! login.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_planner::plan::OutputColumn;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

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
    /// Gives `postgres` a password if it has none, and waits until that is durable. Returns false if the role has a password, or if
    /// users have renamed it or have taken its right to log in.
    pub fn set_first_password(self: &Arc<Self>, password: &str) -> Result<bool> {
        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        let role = catalog.role(BOOTSTRAP_ROLE_OID);
        if !role.is_some_and(|role| role.name == SUPERUSER && role.login && role.password.is_none()) {
            return Ok(false);
        }
        let mut session = self.maintenance_session()?;
        let statement = format!(
            "SET lock_timeout = 0; SET password_encryption = 'scram-sha-256'; ALTER ROLE {SUPERUSER} PASSWORD '{}'",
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

        // Such a server must still start.
        let mut session = crate::testing::connect_as(&server, SUPERUSER);
        crate::testing::query(&mut session, "ALTER ROLE postgres NOLOGIN PASSWORD NULL");
        assert_eq!(server.set_first_password("another"), Ok(false));
    }
}
