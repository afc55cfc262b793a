//! `alluvium_check`: the consistency check of tables, and its result rows.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{PageProblem, Statement};
use alluvium_catalog::stored::Definition;
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Catalog, Index, Relation, Table};
use alluvium_storage::TreeId;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};

use crate::context::SessionContext;

/// The maximum number of problems that one call reports. A database with more problems needs a restore.
const MAX_PROBLEMS: usize = 1_000;

/// Collects the problems that `alluvium_check` finds, up to a limit.
struct Problems {
    rows: Vec<Row>,
}

impl Problems {
    fn add(&mut self, database: &str, relation: Option<&str>, page: Option<u64>, problem: String) -> Result<()> {
        if self.rows.len() >= MAX_PROBLEMS {
            return Err(SqlError::new(SqlState::DATA_CORRUPTED, "too many problems to list"));
        }
        let page = page.and_then(|page| i64::try_from(page).ok()).map_or(Datum::Null, Datum::Int8);
        let relation = relation.map_or(Datum::Null, Datum::text);
        self.rows.push(vec![Datum::text(database), relation, page, Datum::text(problem)]);
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= MAX_PROBLEMS
    }
}

/// A tree and the object that it belongs to, for naming it in the result.
struct Named {
    tree: TreeId,
    database: String,
    relation: String,
}

/// Checks one relation, or everything that the store holds, in a statement of its own: the
/// rows that `alluvium_check` answers.
pub(crate) fn check_consistency(
    context: &SessionContext,
    relation: Option<u32>,
    caller: &EvalContext,
) -> Result<Vec<Row>> {
    let transaction =
        context.transaction().ok_or_else(|| SqlError::internal("a statement runs outside a transaction"))?;
    let statement = transaction.begin_query()?;
    // The catalog as of the snapshot: the newest one may name trees that the snapshot lacks.
    let catalog = Catalog::load(&statement, &*context.server.store, context.database)?;
    context.catalog()?.require_built_in_call(context.role(), "alluvium_check", usize::from(relation.is_some()))?;
    let mut problems = Problems { rows: Vec::new() };
    match relation {
        Some(oid) => {
            // Only this session knows its temporary tables, and nothing else changes them.
            let catalog = if is_temporary_oid(oid) { context.catalog()? } else { catalog };
            let (table, index) = find(&catalog, oid)?;
            let database = context.activity.database.clone();
            let mut trees = names(&database, &catalog, std::iter::once(&table));
            if let Some(index) = index {
                trees.retain(|named| named.tree == index);
            }
            check_pages(&statement, &trees, false, &mut problems)?;
            check_rows(context, &statement, caller, &catalog, &database, &[table], &mut problems)?;
        }
        None => check_all(context, &statement, caller, &catalog, &mut problems)?,
    }
    Ok(problems.rows)
}

fn check_all(
    context: &SessionContext,
    statement: &Statement,
    caller: &EvalContext,
    own: &Catalog,
    problems: &mut Problems,
) -> Result<()> {
    if context.has_changed_catalog() {
        let text = "alluvium_check() cannot run in a transaction that has changed the catalog";
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, text)
            .with_hint("Name a relation, or call it in a transaction of its own."));
    }
    let mut trees = Vec::new();
    let mut tables = Vec::new();
    for database in own.databases() {
        let catalog = Catalog::load(statement, &*context.server.store, database.oid)?;
        trees.extend(names(&database.name, &catalog, catalog.tables()));
        let named = |tree| Named { tree, database: database.name.clone(), relation: "pg_largeobject".to_owned() };
        trees.extend(catalog.large_objects().map(named));
        tables.push((database.name.clone(), catalog));
    }
    let counters = own.counters();
    trees.push(Named { tree: counters, database: String::new(), relation: "(sequences and counters)".to_owned() });
    check_pages(statement, &trees, true, problems)?;
    for (database, catalog) in tables {
        if problems.is_full() {
            break;
        }
        let tables: Vec<_> = catalog.tables().cloned().collect();
        check_rows(context, statement, caller, &catalog, &database, &tables, problems)?;
    }
    let session = context.catalog()?;
    let temporary: Vec<_> = session.tables().filter(|table| is_temporary_oid(table.oid)).cloned().collect();
    check_rows(context, statement, caller, &session, &context.activity.database, &temporary, problems)
}

/// Returns the table of a relation. If the relation is an index, also returns the tree to which the check is limited.
fn find(catalog: &Catalog, oid: u32) -> Result<(Arc<Table>, Option<TreeId>)> {
    match catalog.relation_by_oid(oid) {
        Some(Relation::Table(table)) => Ok((table, None)),
        Some(Relation::Index(index)) => {
            let tree = index.index.as_ref().map_or(index.table.tree, |index| index.tree());
            Ok((index.table, Some(tree)))
        }
        Some(other) => {
            let text = format!("\"{}\" is not a table or index", other.name());
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, text))
        }
        None => Err(SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"))),
    }
}

fn names<'t>(database: &str, catalog: &Catalog, tables: impl Iterator<Item = &'t Arc<Table>>) -> Vec<Named> {
    let mut named = Vec::new();
    for table in tables {
        let schema = catalog.schema_name(table.schema).unwrap_or_default();
        let mut add = |tree: TreeId, name: &str| {
            named.push(Named { tree, database: database.to_owned(), relation: format!("{schema}.{name}") });
        };
        add(table.tree, &table.name);
        table.out_of_line.iter().for_each(|tree| add(*tree, &format!("{} (long values)", table.name)));
        table.ledger.iter().for_each(|tree| add(*tree, &format!("{} (ledger of files)", table.name)));
        table.indexes.iter().for_each(|index| add(index.tree(), &index.name));
    }
    named
}

fn check_pages(statement: &Statement, trees: &[Named], whole: bool, problems: &mut Problems) -> Result<()> {
    let ids: Vec<TreeId> = trees.iter().map(|named| named.tree).collect();
    let outcome = statement.check_pages(&ids, whole, &mut |found: PageProblem| {
        let named = found.tree.and_then(|tree| trees.iter().find(|named| named.tree == tree));
        let relation = match (named, found.tree) {
            (Some(named), _) => Some(named.relation.clone()),
            (None, Some(tree)) => Some(format!("(tree {tree})")),
            (None, None) => None,
        };
        let database = named.map_or("", |named| &named.database);
        problems.add(database, relation.as_deref(), Some(found.page.0), found.problem)
    });
    pass_on(outcome, problems)
}

fn check_rows(
    context: &SessionContext,
    statement: &Statement,
    caller: &EvalContext,
    catalog: &Arc<Catalog>,
    database: &str,
    tables: &[Arc<Table>],
    problems: &mut Problems,
) -> Result<()> {
    let eval = EvalContext::detached_with(Some(catalog.clone()));
    for table in tables {
        let mut check = |table: &Arc<Table>, eval: &EvalContext| {
            alluvium_executor::table::check_table(table, statement, eval, &mut |relation, problem| {
                problems.add(database, Some(relation), None, problem)
            })
        };
        let has_code = |index: &Arc<Index>| index.definitions().any(Definition::may_run_code);
        let outcome = if !table.indexes.iter().any(has_code) {
            check(table, &eval)
        } else if catalog.database_oid() == context.database {
            context.restricted(table.owner, || check(table, caller))
        } else {
            // The functions and domains of another database cannot be run.
            let indexes = table.indexes.iter().filter(|index| !has_code(index)).cloned().collect();
            check(&Arc::new(Table { indexes, ..Table::clone(table) }), &eval)
        };
        match outcome {
            // A tree that cannot be walked ends the walk, not the check: the next table may be sound.
            Err(error) if error.state() == SqlState::DATA_CORRUPTED && !problems.is_full() => {
                problems.add(database, Some(&table.name), None, error.to_string())?;
            }
            outcome => pass_on(outcome, problems)?,
        }
    }
    Ok(())
}

/// Returns the outcome of the check. Stopping because the list of problems is full does not count as an error.
fn pass_on(outcome: Result<()>, problems: &Problems) -> Result<()> {
    match outcome {
        Err(_) if problems.is_full() => Ok(()),
        outcome => outcome,
    }
}
