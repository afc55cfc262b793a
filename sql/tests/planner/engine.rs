//! SQL text in, rows out: parser, binder, planner and executor over a store in memory.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Interrupt, Store, TransactionOptions};
use alluvium_catalog::testing::superuser_context;
use alluvium_catalog::{Catalog, CatalogChanges, CatalogManager, POSTGRES_DATABASE_OID, TemporaryObjects};
use alluvium_compute::testing::empty_store;
use alluvium_ddl::DdlContext;
use alluvium_executor::table::RowIds;
use alluvium_executor::{ExecContext, Execution, Prepared, Resources};
use alluvium_planner::{PlanContext, PlannedStatement, plan};
use alluvium_syntax::ast::{ParsedStatement, Statement};
use alluvium_syntax::parse;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{Row, text};
use parking_lot::Mutex;

pub struct Engine {
    store: Arc<dyn Store>,
    manager: CatalogManager,
    row_ids: Arc<RowIds>,
    eval: Arc<EvalContext>,
    /// The search path of queries.
    pub search_path: Vec<String>,
}

impl Engine {
    pub fn new() -> Self {
        let store = empty_store();
        let manager = CatalogManager::open(Arc::clone(&store)).unwrap();
        let eval = Arc::new(superuser_context(None));
        Self { store, manager, row_ids: Arc::default(), eval, search_path: vec!["public".to_owned()] }
    }

    /// Runs one statement; rows as psql's unaligned output shows them, or SQLSTATE and message of the error.
    pub fn show(&self, sql: &str) -> String {
        match parse(sql).and_then(|statements| match statements.as_slice() {
            [statement] => self.run(statement),
            _ => Err(SqlError::internal("one statement at a time")),
        }) {
            Ok(rows) => rows.join("\n"),
            Err(error) => format!("ERROR {}: {}", error.code(), error.message()),
        }
    }

    /// Plans one statement.
    pub fn plan(&self, sql: &str) -> Result<PlannedStatement> {
        Ok(self.plan_statement(&parse(sql)?[0])?.0)
    }

    fn plan_statement(&self, statement: &ParsedStatement) -> Result<(PlannedStatement, Arc<Catalog>)> {
        let Statement::Dml(dml) = &statement.ast else {
            return Err(SqlError::internal("a utility statement needs a session"));
        };
        let catalog = self.manager.committed(POSTGRES_DATABASE_OID)?;
        let context = PlanContext {
            catalog: catalog.clone(),
            search_path: &self.search_path,
            eval: self.eval.clone().into(),
            parameter_hints: &[],
            variables: Default::default(),
            source: &statement.source,
            row_estimate: None,
            cache_pages: None,
            other_engine: None,
            scans: Default::default(),
            operators: Default::default(),
        };
        Ok((plan(dml, &context)?, catalog))
    }

    fn run(&self, statement: &ParsedStatement) -> Result<Vec<String>> {
        let transaction = self.store.begin(TransactionOptions::default(), Arc::new(Interrupt::default()))?;
        let search_path = ["public".to_owned()];
        if let Statement::Ddl(definition) = &statement.ast {
            let context = DdlContext {
                tables_in_use: &[],
                nesting: &Default::default(),
                runner: None,
                transaction: &transaction,
                manager: &self.manager,
                changes: &Mutex::<CatalogChanges>::default(),
                database: POSTGRES_DATABASE_OID,
                role: BOOTSTRAP_ROLE_OID,
                creator: BOOTSTRAP_ROLE_OID,
                session_role: BOOTSTRAP_ROLE_OID,
                search_path: &search_path,
                path_names_temporary: false,
                temporary: &TemporaryObjects::new(1),
                eval: &self.eval,
                work_mem_bytes: 1 << 20,
                operator_memory: &Arc::default(),
                spill_space: alluvium_storage::spill::SpillSpace::unlimited(std::env::temp_dir()),
                notices: &Mutex::default(),
                random: &|bytes| bytes.fill(7),
                row_ids: &self.row_ids,
            };
            alluvium_ddl::execute(definition, &context)?;
            transaction.commit()?;
            return Ok(Vec::new());
        }
        let (planned, catalog) = self.plan_statement(statement)?;
        let types: Vec<_> = planned.plan.columns.iter().map(|column| column.data_type).collect();
        let prepared = Arc::new(Prepared::new(planned.plan, &Arc::new(superuser_context(None)))?);
        let statement = transaction.begin_statement()?;
        let context = ExecContext {
            statement: statement.handle(),
            runner: None,
            resources: Arc::new(Resources {
                store: self.store.clone(),
                row_ids: self.row_ids.clone(),
                operator_memory: Arc::default(),
            }),
            catalog: catalog.into(),
            params: Arc::from([]),
            eval: self.eval.clone(),
            work_mem_bytes: 1 << 20,
            spill_space: alluvium_storage::spill::SpillSpace::unlimited(std::env::temp_dir()),
        };
        let mut execution = Execution::open(&prepared, context)?;
        let mut row = Row::new();
        let mut lines = Vec::new();
        while execution.next(&mut row)? {
            let shown = row.iter().zip(&types).map(|(value, data_type)| match value.is_null() {
                true => String::new(),
                false => text::to_string(value, *data_type, &self.eval).expect("text"),
            });
            lines.push(shown.collect::<Vec<_>>().join("|"));
        }
        drop(execution);
        statement.finish();
        transaction.commit()?;
        Ok(lines)
    }
}
