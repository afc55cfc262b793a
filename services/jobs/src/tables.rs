//! [`CronTables`]: the scheduler's own session in a database that has `pg_cron`.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::supervision;
use alluvium_catalog::Oid;
use alluvium_planner::plan::OutputColumn;
use alluvium_session::{Format, RowSink, Server, Session};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::extensions::cron::PG_CRON;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{Datum, Row};

/// The scheduler's own session in a database. It runs as the bootstrap role, and never runs a job's command.
pub(crate) struct CronTables {
    pub session: Session,
}

impl CronTables {
    /// Runs `work` in one transaction, and waits until that is durable. `None` if the database has been dropped.
    pub fn transact<T>(
        server: &Arc<Server>,
        database: Oid,
        interrupt: &Arc<Interrupt>,
        work: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        let _waits = supervision::interruptible(interrupt);
        interrupt.clear();
        supervision::supervise(interrupt, || {
            interrupt.check()?;
            let Some(session) = server.background_session(database, BOOTSTRAP_ROLE_OID, interrupt.clone())? else {
                return Ok(None);
            };
            let mut tables = Self { session };
            let result = work(&mut tables)?;
            tables.session.end_statement_group()?;
            if let Some(lsn) = tables.session.take_commit_lsn() {
                server.store.block_until_durable(lsn)?;
            }
            Ok(Some(result))
        })
    }

    /// Runs statements and returns their rows. Returns no rows if the extension has been dropped.
    pub fn query(&mut self, statements: &str) -> Result<Vec<Row>> {
        let catalog = self.session.context().catalog()?;
        let mut rows = Collected(Vec::new());
        let Some(extension) = catalog.extension_named(PG_CRON) else { return Ok(rows.0) };
        // Another role may have created a schema under the former name.
        if !catalog.schema_oid("cron").is_some_and(|schema| extension.has_member(schema)) {
            return Err(SqlError::new(
                SqlState::INVALID_SCHEMA_NAME,
                "the schema \"cron\" of pg_cron has been renamed",
            ));
        }
        for parsed in self.session.parse_script(statements)? {
            self.session.run_statement(parsed)?;
            self.session.fetch_simple(&mut rows)?;
        }
        Ok(rows.0)
    }
}

/// Quotes a text as a string constant for the scheduler's session, which has the default settings.
pub(crate) fn literal(text: &str) -> String {
    format!("'{}'::text", text.replace('\0', "").replace('\'', "''"))
}

struct Collected(Vec<Row>);

impl RowSink for Collected {
    fn row(&mut self, row: &[Datum], _: &[OutputColumn], _: &[Format], _: &EvalContext) -> Result<bool> {
        self.0.push(row.to_vec());
        Ok(true)
    }
}
