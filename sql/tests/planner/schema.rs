//! A catalog made by DDL statements on a store in memory, and planning over it.

use std::collections::HashMap;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Interrupt, TransactionOptions};
use alluvium_catalog::testing::superuser_context;
use alluvium_catalog::{Catalog, CatalogChanges, CatalogManager, POSTGRES_DATABASE_OID, Table, TemporaryObjects};
use alluvium_compute::testing::empty_store;
use alluvium_ddl::DdlContext;
use alluvium_planner::{ExplainFormat, ExplainOptions, PlanContext, PlannedStatement, explain, plan};
use alluvium_syntax::ast::Statement;
use alluvium_syntax::parse;
use alluvium_types::DataType;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use parking_lot::Mutex;

/// A database to plan against.
pub struct Database {
    catalog: Arc<Catalog>,
    rows: HashMap<String, f64>,
}

impl Database {
    /// Runs DDL statements, one on each line; `rows` says how large tables are.
    pub fn new(statements: &str, rows: &[(&str, f64)]) -> Self {
        let store = empty_store();
        let manager = CatalogManager::open(Arc::clone(&store)).unwrap();
        for statement in parse(statements).unwrap() {
            let transaction = store.begin(TransactionOptions::default(), Arc::new(Interrupt::default())).unwrap();
            let context = DdlContext {
                tables_in_use: &[],
                nesting: &Default::default(),
                runner: None,
                transaction: &transaction,
                manager: &manager,
                changes: &Mutex::<CatalogChanges>::default(),
                database: POSTGRES_DATABASE_OID,
                role: BOOTSTRAP_ROLE_OID,
                creator: BOOTSTRAP_ROLE_OID,
                session_role: BOOTSTRAP_ROLE_OID,
                search_path: &["public".to_owned()],
                path_names_temporary: false,
                temporary: &TemporaryObjects::new(1),
                eval: &Arc::new(superuser_context(None)),
                work_mem_bytes: 1 << 16,
                operator_memory: &Arc::default(),
                spill_space: alluvium_storage::spill::SpillSpace::unlimited(std::env::temp_dir()),
                row_ids: &std::sync::Arc::default(),
                notices: &Mutex::default(),
                random: &|bytes| bytes.fill(7),
            };
            let Statement::Ddl(definition) = &statement.ast else { panic!("{} is no DDL", statement.text) };
            alluvium_ddl::execute(definition, &context).unwrap_or_else(|error| panic!("{}: {error}", statement.text));
            transaction.commit().unwrap();
        }
        let rows = rows.iter().map(|(name, rows)| ((*name).to_owned(), *rows)).collect();
        Self { catalog: manager.committed(POSTGRES_DATABASE_OID).unwrap(), rows }
    }

    /// Plans a statement with parameter types as a client would declare them.
    pub fn plan_with(&self, text: &str, hints: &[Option<DataType>]) -> Result<PlannedStatement> {
        let statements = parse(text)?;
        let estimate = |table: &Table| self.rows.get(&table.name).copied();
        let context = PlanContext {
            catalog: self.catalog.clone(),
            search_path: &["public".to_owned()],
            eval: Arc::new(superuser_context(None)).into(),
            parameter_hints: hints,
            variables: Default::default(),
            source: text,
            row_estimate: Some(&estimate),
            cache_pages: None,
            other_engine: None,
            scans: Default::default(),
            operators: Default::default(),
        };
        let Statement::Dml(dml) = &statements[0].ast else { panic!("{text} has no plan") };
        plan(dml, &context)
    }

    pub fn plan(&self, text: &str) -> Result<PlannedStatement> {
        self.plan_with(text, &[])
    }

    /// EXPLAIN (COSTS OFF), or the error.
    pub fn explain(&self, text: &str) -> String {
        let options = ExplainOptions {
            generic_plan: false,
            buffers: false,
            analyze: false,
            verbose: false,
            costs: false,
            timing: false,
            summary: false,
            serialize: None,
            format: ExplainFormat::Text,
        };
        match self.plan(text) {
            Ok(planned) => explain(&planned, &options, &Default::default(), &superuser_context(None)).join("\n"),
            Err(error) => {
                let fields = error.fields();
                let position = fields.position.map_or(String::new(), |position| format!(" @{position}"));
                format!("{} {}{position}", fields.state.as_str(), fields.message)
            }
        }
    }
}
