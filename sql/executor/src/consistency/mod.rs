//! `alluvium_check`: the consistency check of tables, and its result rows.

mod constraints;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{PageProblem, Statement, Store};
use alluvium_catalog::stored::Definition;
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Catalog, Index, Oid, Relation, Table};
use alluvium_storage::TreeId;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::framework::define::string;
use alluvium_types::{Datum, Row};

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

/// A function that runs a step of the check as a security-restricted operation of the given role. If the step fails, its
/// effects are undone.
type AsOwner<'a> = &'a dyn Fn(Oid, &mut dyn FnMut() -> Result<()>) -> Result<()>;

/// One call of `alluvium_check`. The caller must have checked the privilege to call that function.
pub struct ConsistencyCheck<'a> {
    /// The statement through which the check reads.
    pub statement: &'a Statement,
    /// The storage engine.
    pub store: &'a dyn Store,
    /// The catalog of the session's database at the snapshot of the statement.
    pub catalog: Arc<Catalog>,
    /// The function that returns the current catalog of the session. Only that catalog has the temporary tables.
    pub session_catalog: &'a dyn Fn() -> Result<Arc<Catalog>>,
    /// The name of the session's database.
    pub database: &'a str,
    /// The evaluation context of the calling statement.
    pub eval: &'a EvalContext,
    /// The function that switches to the owner of a table whose indexes or constraints may run user-defined code.
    pub as_owner: AsOwner<'a>,
    /// Whether user-defined code may run. Without it, an index that needs such code is not compared with its table.
    pub runs_routines: bool,
    /// Whether the transaction has deferred checks, so that its own rows may violate a deferrable constraint.
    pub has_deferred_checks: bool,
    /// The function that tells the client of a constraint that has not been verified.
    pub notify: &'a dyn Fn(SqlError),
    /// The memory for the keys of one constraint.
    pub work_mem_bytes: usize,
    /// The temporary files of the session.
    pub spill_space: Arc<SpillSpace>,
}

impl ConsistencyCheck<'_> {
    /// Checks one table or index, and returns a row for each problem.
    pub fn check_relation(&self, oid: Oid) -> Result<Vec<Row>> {
        let catalog = self.catalog_of(oid)?;
        let (table, index) = find(&catalog, oid)?;
        let mut problems = Problems { rows: self.check_table(&catalog, Arc::clone(&table), index)? };
        if index.is_none() {
            let partitions = catalog.descendants(oid).into_iter().filter(|member| member.is_partition());
            let tables: Vec<_> = partitions.cloned().chain([table]).collect();
            self.check_constraints(&catalog, self.database, &tables, &mut problems)?;
        }
        Ok(problems.rows)
    }

    /// Checks a table without its indexes, or one index against its table. Returns a message for each problem.
    pub fn check_alone(&self, oid: Oid) -> Result<Vec<String>> {
        let catalog = self.catalog_of(oid)?;
        let (table, index) = find(&catalog, oid)?;
        let indexes = table.indexes.iter().filter(|index| table.shown_oid(index) == oid).cloned().collect();
        let rows = self.check_table(&catalog, Arc::new(Table { indexes, ..Table::clone(&table) }), index)?;
        let message = |row: &Row| {
            let [_, relation, page, problem] = row.as_slice() else { unreachable!("a problem has four columns") };
            let relation = if relation.is_null() { &table.name } else { string(relation)? };
            let place = if let Datum::Int8(page) = page { format!(" at page {page}") } else { String::new() };
            Ok(format!("relation \"{relation}\" is corrupted{place}: {}", string(problem)?))
        };
        rows.iter().map(message).collect()
    }

    fn catalog_of(&self, relation: Oid) -> Result<Arc<Catalog>> {
        // Only this session knows its temporary tables, and nothing else changes them.
        if is_temporary_oid(relation) { (self.session_catalog)() } else { Ok(self.catalog.clone()) }
    }

    /// Checks the pages and rows of a table. With `index`, only the pages of that tree are checked. The tree of a primary key
    /// includes its order index.
    fn check_table(&self, catalog: &Arc<Catalog>, table: Arc<Table>, index: Option<TreeId>) -> Result<Vec<Row>> {
        let mut problems = Problems { rows: Vec::new() };
        let mut trees = names(self.database, catalog, std::iter::once(&table));
        if let Some(index) = index {
            let is_order_index = |tree: TreeId| table.order_indexes().any(|own| own.tree() == tree);
            trees.retain(|named| named.tree == index || index == table.tree && is_order_index(named.tree));
        }
        check_pages(self.statement, &trees, false, &mut problems)?;
        self.check_rows(catalog, self.database, &[table], &mut problems)?;
        Ok(problems.rows)
    }

    /// Checks everything that the store holds, and returns a row for each problem. The transaction must not have changed
    /// the catalog. With `is_chosen`, only the tables are checked that have a chosen tree.
    pub fn check_all(&self, is_chosen: Option<&dyn Fn(TreeId) -> bool>) -> Result<Vec<Row>> {
        let is_wanted = |named: &Named| is_chosen.is_none_or(|is_chosen| is_chosen(named.tree));
        let mut problems = Problems { rows: Vec::new() };
        let mut trees = Vec::new();
        let mut tables = Vec::new();
        for database in self.catalog.databases() {
            let catalog = Catalog::load(self.statement, self.store, database.oid)?;
            let has_wanted_tree = |table: &&Arc<Table>| {
                is_chosen.is_none() || names("", &catalog, std::iter::once(*table)).iter().any(is_wanted)
            };
            let wanted: Vec<_> = catalog.tables().filter(has_wanted_tree).cloned().collect();
            trees.extend(names(&database.name, &catalog, wanted.iter()));
            let named = |tree| Named { tree, database: database.name.clone(), relation: "pg_largeobject".to_owned() };
            trees.extend(catalog.large_objects().map(named).filter(is_wanted));
            tables.push((database.name.clone(), catalog, wanted));
        }
        let counters = self.catalog.counters();
        trees.push(Named { tree: counters, database: String::new(), relation: "(sequences and counters)".to_owned() });
        check_pages(self.statement, &trees, is_chosen.is_none(), &mut problems)?;
        for (database, catalog, tables) in tables {
            if problems.is_full() {
                break;
            }
            self.check_rows(&catalog, &database, &tables, &mut problems)?;
            self.check_constraints(&catalog, &database, &tables, &mut problems)?;
        }
        let session = (self.session_catalog)()?;
        let temporary: Vec<_> = session.tables().filter(|table| is_temporary_oid(table.oid)).cloned().collect();
        self.check_rows(&session, self.database, &temporary, &mut problems)?;
        self.check_constraints(&session, self.database, &temporary, &mut problems)?;
        Ok(problems.rows)
    }

    fn check_rows(
        &self,
        catalog: &Arc<Catalog>,
        database: &str,
        tables: &[Arc<Table>],
        problems: &mut Problems,
    ) -> Result<()> {
        let eval = EvalContext::detached_with(Some(catalog.clone()));
        for table in tables {
            let mut check = |table: &Arc<Table>, eval: &EvalContext| {
                crate::table::check_table(table, self.statement, eval, &mut |relation, problem| {
                    problems.add(database, Some(relation), None, problem)
                })
            };
            let has_code = |index: &Arc<Index>| index.definitions().any(Definition::may_run_code);
            let outcome = if !table.indexes.iter().any(has_code) {
                check(table, &eval)
            } else if self.runs_routines && catalog.database_oid() == self.catalog.database_oid() {
                (self.as_owner)(table.owner, &mut || check(table, self.eval))
            } else {
                // The functions and domains of another database cannot be run either.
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

/// Returns the outcome of the check. Stopping because the list of problems is full does not count as an error.
fn pass_on(outcome: Result<()>, problems: &Problems) -> Result<()> {
    match outcome {
        Err(_) if problems.is_full() => Ok(()),
        outcome => outcome,
    }
}
