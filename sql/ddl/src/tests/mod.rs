//! Tests of the catalog and DDL on a store in memory: results of statements, and the catalog afterwards.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Interrupt, SavepointId, Store, Transaction, TransactionOptions};
use alluvium_catalog::testing::superuser_context;
use alluvium_catalog::*;
use alluvium_compute::testing::empty_store;
use alluvium_executor::table::RowIds;
use alluvium_storage::spill::SpillSpace;
use alluvium_syntax::ast::Statement;
use alluvium_types::Datum;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use parking_lot::Mutex;

use crate::{DdlContext, Notice};

/// A running transaction, its catalog changes and its savepoints.
type Running = (Arc<dyn Transaction>, Mutex<CatalogChanges>, Vec<(SavepointId, usize)>);

/// A session over a store of its own, or of another session.
pub(super) struct Session {
    spill_space: Arc<SpillSpace>,
    pub store: Arc<dyn Store>,
    pub manager: Arc<CatalogManager>,
    pub role: Oid,
    pub search_path: Vec<String>,
    transaction: Option<Running>,
    pub notices: Vec<Notice>,
    pub row_ids: Arc<RowIds>,
}

impl Session {
    pub fn new() -> Self {
        let store = empty_store();
        let manager = Arc::new(CatalogManager::open(Arc::clone(&store)).unwrap());
        Self::over(store, manager)
    }

    pub fn over(store: Arc<dyn Store>, manager: Arc<CatalogManager>) -> Self {
        let search_path = vec!["public".to_owned()];
        let notices = Vec::new();
        let row_ids = Arc::default();
        Self {
            store,
            manager,
            role: BOOTSTRAP_ROLE_OID,
            search_path,
            transaction: None,
            spill_space: SpillSpace::unlimited(std::env::temp_dir()),
            notices,
            row_ids,
        }
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        match &self.transaction {
            Some((_, changes, _)) => self.manager.catalog(POSTGRES_DATABASE_OID, &mut changes.lock()).unwrap(),
            None => self.manager.committed(POSTGRES_DATABASE_OID).unwrap(),
        }
    }

    fn begin(&mut self) {
        let transaction = self.store.begin(TransactionOptions::default(), Arc::new(Interrupt::default())).unwrap();
        self.transaction = Some((transaction, Mutex::default(), Vec::new()));
    }

    /// Runs one statement: `begin`, `commit`, `rollback`, `savepoint`, `rollback to` or DDL.
    pub fn run(&mut self, text: &str) -> Result<String> {
        match text {
            "begin" => self.begin(),
            "commit" => drop(self.transaction.take().unwrap().0.commit()?),
            "rollback" => self.transaction.take().unwrap().0.rollback(),
            "savepoint" => {
                let (transaction, changes, savepoints) = self.transaction.as_mut().unwrap();
                savepoints.push((transaction.savepoint(), changes.lock().mark()));
            }
            "rollback to" => {
                let (transaction, changes, savepoints) = self.transaction.as_mut().unwrap();
                let (savepoint, mark) = *savepoints.last().unwrap();
                transaction.rollback_to(savepoint);
                changes.lock().rollback_to(mark);
            }
            _ => return self.ddl(text),
        }
        Ok(text.to_uppercase())
    }

    fn ddl(&mut self, text: &str) -> Result<String> {
        self.within(|context| match &alluvium_syntax::parse(text)?[0].ast {
            Statement::Ddl(statement) => crate::execute(statement, context).map(|tag| tag.0),
            other => panic!("{other:?} is no DDL"),
        })
    }

    /// Does something as a statement of this session.
    pub fn within<T>(&mut self, action: impl FnOnce(&DdlContext<'_>) -> Result<T>) -> Result<T> {
        let implicit = self.transaction.is_none();
        if implicit {
            self.begin();
        }
        let notices = Mutex::default();
        let (transaction, changes, _) = self.transaction.as_ref().unwrap();
        let context = DdlContext {
            tables_in_use: &[],
            nesting: &Default::default(),
            runner: None,
            transaction,
            manager: &self.manager,
            changes,
            database: POSTGRES_DATABASE_OID,
            role: self.role,
            creator: self.role,
            session_role: self.role,
            search_path: &self.search_path,
            path_names_temporary: false,
            temporary: &TemporaryObjects::new(1),
            eval: &Arc::new(superuser_context(None)),
            work_mem_bytes: 1 << 16,
            operator_memory: &Arc::default(),
            spill_space: self.spill_space.clone(),
            row_ids: &self.row_ids,
            notices: &notices,
            random: &|bytes| bytes.fill(7),
        };
        let result = action(&context);
        self.notices = notices.into_inner();
        if implicit {
            let (transaction, ..) = self.transaction.take().unwrap();
            match &result {
                Ok(_) => drop(transaction.commit()?),
                Err(_) => transaction.rollback(),
            }
        }
        result
    }

    /// Runs a statement and shows its tag, with notices, or its error.
    pub fn show(&mut self, text: &str) -> String {
        match self.run(text) {
            Ok(tag) => {
                let notices = self.notices.drain(..).map(|notice| {
                    let fields = notice.error.fields();
                    let detail = fields.detail.as_ref().map_or(String::new(), |detail| format!(" ({detail})"));
                    format!(" [{}{detail}]", fields.message)
                });
                tag.clone() + &notices.collect::<String>()
            }
            Err(error) => {
                let fields = error.fields();
                let more = fields.detail.iter().chain(&fields.hint).map(|text| format!(" ({text})"));
                format!("{} {}{}", fields.state.as_str(), fields.message, more.collect::<String>())
            }
        }
    }
}

/// Runs statements, each with what it must show.
pub(super) fn check(session: &mut Session, script: &[(&str, &str)]) {
    for (statement, expected) in script {
        assert_eq!(session.show(statement), *expected, "for {statement}");
    }
}

/// Runs statements that must succeed.
pub(super) fn run(session: &mut Session, script: &[&str]) {
    for statement in script {
        session.run(statement).unwrap_or_else(|error| panic!("{statement}: {error}"));
    }
}

/// A table as one line: columns, keys, checks.
pub(super) fn describe(session: &Session, name: &str) -> String {
    let catalog = session.catalog();
    let Some(Relation::Table(table)) = catalog.relation(None, name, &session.search_path) else {
        return format!("{name}: none");
    };
    let names = |columns: &[usize]| columns.iter().map(|at| &*table.columns[*at].name).collect::<Vec<_>>().join(",");
    let mut parts = Vec::new();
    let deparser =
        stored::Deparser { catalog: &catalog, search_path: &session.search_path, eval: &superuser_context(None) };
    let show = |definition| deparser.expression(definition, Some(&table), true).unwrap();
    for (_, column) in table.live_columns() {
        let not_null = if column.not_null.is_some() { " not null" } else { "" };
        let default = column.default.as_ref().map_or(String::new(), |default| format!(" default {}", show(default)));
        let identity = column.identity.map_or("", |identity| if identity.always { " always" } else { " by default" });
        parts.push(format!("{} {}{not_null}{default}{identity}", column.name, column.data_type.builtin_full_name()));
    }
    parts.extend(table.primary_key.iter().map(|key| format!("{} pk({})", key.name, names(&key.columns))));
    for index in &table.indexes {
        let kind = if index.constraint {
            "unique"
        } else if index.unique {
            "unique index"
        } else {
            "index"
        };
        let columns: Vec<_> = index.columns.iter().map(|column| column.column).collect();
        parts.push(format!("{} {kind}({})", index.name, names(&columns)));
    }
    parts.extend(table.checks.iter().map(|check| format!("{} check({})", check.name, show(&check.expression))));
    parts.join("; ")
}

mod alter;
mod expressions;
mod objects;
mod roles;
mod sequences;
mod system;
mod tables;
