//! Golden scripts: SQL from text to rows. What is expected is what PostgreSQL 18 answers.
//!
//! `tests/sql/query_forms` runs them on the real server. Here they run on a store in memory with a `work_mem` of 100 bytes, which sends
//! every sort and every kept result through temporary files. A session cannot set so small a value.
//!
//! A script is a list of blocks with an empty line between them: a statement, `----`, and its answer. Rows are
//! written as `psql -At` writes them with `NULL` for NULL; other statements answer with their command tag,
//! errors with `ERROR: <SQLSTATE>: <message>` and their detail. Lines that begin with `#` are comments.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Interrupt, Store, Transaction, TransactionOptions};
use alluvium_catalog::testing::superuser_context;
use alluvium_catalog::{CatalogChanges, CatalogManager, POSTGRES_DATABASE_OID, TemporaryObjects};
use alluvium_compute::testing::empty_store;
use alluvium_ddl::DdlContext;
use alluvium_executor::table::RowIds;
use alluvium_executor::{ExecContext, Execution, Prepared, Resources};
use alluvium_planner::{PlanContext, StatementKind, plan};
use alluvium_storage::spill::SpillSpace;
use alluvium_syntax::ast::{ParsedStatement, Statement, TransactionControl};
use alluvium_syntax::parse;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{Row, text};
use parking_lot::Mutex;

const WORK_MEM_BYTES: usize = 100;

/// A connection, as far as scripts need one.
struct Client {
    store: Arc<dyn Store>,
    manager: CatalogManager,
    row_ids: Arc<RowIds>,
    transaction: Option<Open>,
}

struct Open {
    transaction: Arc<dyn Transaction>,
    changes: Mutex<CatalogChanges>,
    failed: bool,
}

impl Client {
    fn new() -> Self {
        let store = empty_store();
        let manager = CatalogManager::open(Arc::clone(&store)).expect("an empty store opens");
        Self { store, manager, row_ids: Arc::default(), transaction: None }
    }

    fn begin(&self) -> Result<Open> {
        let transaction = self.store.begin(TransactionOptions::default(), Arc::new(Interrupt::default()))?;
        Ok(Open { transaction, changes: Mutex::default(), failed: false })
    }

    /// Runs one statement in the open transaction or one of its own; answers its lines.
    fn run(&mut self, statement: &ParsedStatement) -> Result<String> {
        match &statement.ast {
            Statement::Transaction(TransactionControl::Begin { .. }) => {
                self.transaction = Some(self.begin()?);
                return Ok("BEGIN".to_owned());
            }
            Statement::Transaction(end @ (TransactionControl::Commit { .. } | TransactionControl::Rollback { .. })) => {
                let open = self.transaction.take().expect("a transaction is open");
                if open.failed || matches!(end, TransactionControl::Rollback { .. }) {
                    open.transaction.rollback();
                    return Ok("ROLLBACK".to_owned());
                }
                open.transaction.commit()?;
                return Ok("COMMIT".to_owned());
            }
            _ => {}
        }
        let explicit = self.transaction.is_some();
        let mut open = match self.transaction.take() {
            Some(open) => open,
            None => self.begin()?,
        };
        if open.failed {
            self.transaction = Some(open);
            let message = "current transaction is aborted, commands ignored until end of transaction block";
            return Err(SqlError::new(SqlState::IN_FAILED_SQL_TRANSACTION, message));
        }
        let result = self.run_in(&open, statement);
        if explicit {
            open.failed = result.is_err();
            self.transaction = Some(open);
        } else if result.is_ok() {
            open.transaction.commit()?;
        } else {
            open.transaction.rollback();
        }
        result
    }

    fn run_in(&self, open: &Open, statement: &ParsedStatement) -> Result<String> {
        let catalog = self.manager.catalog(POSTGRES_DATABASE_OID, &mut open.changes.lock())?;
        let eval = Arc::new(superuser_context(Some(catalog.clone())));
        let search_path = ["public".to_owned()];
        if let Statement::Ddl(definition) = &statement.ast {
            let context = DdlContext {
                tables_in_use: &[],
                nesting: &Default::default(),
                runner: None,
                transaction: &open.transaction,
                manager: &self.manager,
                changes: &open.changes,
                database: POSTGRES_DATABASE_OID,
                role: BOOTSTRAP_ROLE_OID,
                creator: BOOTSTRAP_ROLE_OID,
                session_role: BOOTSTRAP_ROLE_OID,
                search_path: &search_path,
                path_names_temporary: false,
                temporary: &TemporaryObjects::new(1),
                eval: &eval,
                work_mem_bytes: WORK_MEM_BYTES,
                operator_memory: &Arc::default(),
                spill_space: SpillSpace::unlimited(std::env::temp_dir()),
                notices: &Mutex::default(),
                row_ids: &self.row_ids,
                random: &|bytes| bytes.fill(7),
            };
            return alluvium_ddl::execute(definition, &context).map(|tag| tag.0);
        }
        let Statement::Dml(dml) = &statement.ast else { return Err(SqlError::unsupported("a utility statement")) };
        let planned = plan(
            dml,
            &PlanContext {
                catalog: Arc::clone(&catalog),
                search_path: &search_path,
                eval: Arc::clone(&eval).into(),
                parameter_hints: &[],
                variables: Default::default(),
                source: &statement.text,
                row_estimate: None,
                cache_pages: None,
                other_engine: None,
                scans: Default::default(),
                operators: Default::default(),
            },
        )?;
        let statement = open.transaction.begin_statement()?;
        let context = ExecContext {
            statement: statement.handle(),
            runner: None,
            resources: Arc::new(Resources {
                store: Arc::clone(&self.store),
                row_ids: Arc::clone(&self.row_ids),
                operator_memory: Arc::default(),
            }),
            catalog: catalog.into(),
            params: Arc::from([]),
            eval: Arc::clone(&eval),
            work_mem_bytes: WORK_MEM_BYTES,
            spill_space: SpillSpace::unlimited(std::env::temp_dir()),
        };
        let result = (|| {
            let prepared = Arc::new(Prepared::new(Arc::clone(&planned.plan), &Arc::new(superuser_context(None)))?);
            let mut execution = Execution::open(&prepared, context)?;
            let mut lines = String::new();
            let mut row = Row::new();
            while execution.next(&mut row)? {
                for (position, (datum, column)) in row.iter().zip(&planned.plan.columns).enumerate() {
                    lines.push_str(if position > 0 { "|" } else { "" });
                    if datum.is_null() {
                        lines.push_str("NULL");
                    } else {
                        text::format(datum, column.data_type, &eval, &mut lines)?;
                    }
                }
                lines.push('\n');
            }
            let affected = execution.rows_affected().unwrap_or(0);
            match planned.kind {
                StatementKind::Select => {}
                StatementKind::Insert => writeln!(lines, "INSERT 0 {affected}").expect("a string takes text"),
                StatementKind::Update => writeln!(lines, "UPDATE {affected}").expect("a string takes text"),
                StatementKind::Delete => writeln!(lines, "DELETE {affected}").expect("a string takes text"),
                StatementKind::Merge => writeln!(lines, "MERGE {affected}").expect("a string takes text"),
            }
            Ok(lines.trim_end_matches('\n').to_owned())
        })();
        if result.is_ok() {
            statement.finish();
        }
        result
    }

    fn answer(&mut self, text: &str) -> String {
        let result = parse(text).and_then(|statements| self.run(&statements[0]));
        result.unwrap_or_else(|error| {
            let fields = error.fields();
            let detail = fields.detail.as_ref().map_or(String::new(), |detail| format!("\nDETAIL:  {detail}"));
            format!("ERROR:  {}: {}{detail}", fields.state.as_str(), fields.message)
        })
    }
}

/// Runs a script; answers what differs.
fn check(script: &Path) -> String {
    let mut client = Client::new();
    let content = std::fs::read_to_string(script).expect("a script is a readable file");
    let mut failures = String::new();
    for block in content.split("\n\n") {
        let lines: Vec<&str> = block.lines().filter(|line| !line.starts_with('#')).collect();
        let block = lines.join("\n");
        let Some((statement, expected)) = block.split_once("\n----") else { continue };
        let answer = client.answer(statement.trim());
        if answer.trim() != expected.trim() {
            let name = script.file_name().unwrap_or_default().to_string_lossy();
            let expected = expected.trim();
            writeln!(failures, "{name}: {statement}\n-- expected\n{expected}\n-- found\n{answer}\n")
                .expect("a string takes text");
        }
    }
    failures
}

#[test]
fn scripts_keep_their_answers_when_everything_spills() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let scripts = crate::scripts::find(&directory, "slt");
    let failures: String = scripts.iter().map(|script| check(script)).collect();
    assert!(failures.is_empty(), "\n{failures}");
}
