//! [`Receipt`]: the record of a run that commits with its work.
//!
//! It is a row of the counters tree, so a transaction of any database, role and isolation level can write it.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Store, Transaction};
use alluvium_catalog::Catalog;
use alluvium_session::{SessionContext, SessionExtension};
use alluvium_storage::TreeId;
use alluvium_types::functions::extensions::cron::PG_CRON;
use parking_lot::Mutex;

/// The part of a command that has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Some of the command's transactions have committed.
    Partial,
    /// The whole command has committed. Holds the message for the record of the run.
    Complete(String),
}

/// The record of a job run's progress, which commits together with the run's work.
#[derive(Clone)]
pub(crate) struct Receipt {
    tree: TreeId,
    key: Vec<u8>,
    /// The job run's progress, which the next commit records.
    pub(crate) progress: Progress,
}

impl Receipt {
    /// Creates the progress record of job run `run`, for the `pg_cron` extension in `catalog`.
    pub(crate) fn new(catalog: &Catalog, run: i64) -> Self {
        let extension = catalog.extension_named(PG_CRON).map_or(0, |extension| extension.oid);
        let mut key = b"job".to_vec();
        key.extend(catalog.database_oid().to_be_bytes());
        key.extend(extension.to_be_bytes());
        key.extend(run.to_be_bytes());
        Self { tree: catalog.counters(), key, progress: Progress::Partial }
    }

    /// Returns the committed progress of the job run.
    pub(crate) fn read(&self, store: &dyn Store) -> Result<Option<Progress>> {
        match store.get_newest(self.tree, &self.key)?.as_deref() {
            None => Ok(None),
            Some([0]) => Ok(Some(Progress::Partial)),
            Some([1, message @ ..]) => Ok(Some(Progress::Complete(String::from_utf8_lossy(message).into_owned()))),
            Some(_) => Err(SqlError::new(SqlState::DATA_CORRUPTED, "the receipt of a job's run is damaged")),
        }
    }

    /// Writes the receipt in a transaction, unless the transaction has been read-only from its beginning.
    pub(crate) fn write(&self, transaction: &Arc<dyn Transaction>) -> Result<()> {
        let was_read_only = transaction.options().read_only;
        transaction.set_read_only(false);
        if !transaction.options().read_only {
            let value = match &self.progress {
                Progress::Partial => vec![0_u8],
                Progress::Complete(message) => [&[1_u8][..], message.as_bytes()].concat(),
            };
            let statement = transaction.begin_statement()?;
            statement.put(self.tree, &self.key, value.into())?;
            statement.finish();
        }
        transaction.set_read_only(was_read_only);
        Ok(())
    }

    pub(crate) fn delete(&self, transaction: &Arc<dyn Transaction>) -> Result<()> {
        let statement = transaction.begin_statement()?;
        statement.delete(self.tree, &self.key)?;
        statement.finish();
        Ok(())
    }
}

/// The progress record that each commit of a job's session writes together with its work.
#[derive(Default)]
pub(crate) struct PendingReceipt(pub Mutex<Option<Receipt>>);

impl SessionExtension for PendingReceipt {
    fn pin(&self, _: &SessionContext) -> Option<&'static str> {
        Some("job")
    }

    fn before_commit(&self, context: &SessionContext) -> Result<()> {
        let transaction = context.transaction().expect("a transaction is about to commit");
        self.0.lock().as_ref().map_or(Ok(()), |receipt| receipt.write(&transaction))
    }
}
