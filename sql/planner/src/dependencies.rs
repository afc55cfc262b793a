//! Plan dependencies: the settings of its session, and the catalog objects that planning read. While both are
//! unchanged, the plan is valid.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use alluvium_base::error::Result;
use alluvium_base::qualifiers::NameKind;
use alluvium_catalog::{Catalog, Oid, RelationVersion, Table};
use alluvium_types::collation::TextVersion;
use alluvium_types::text::ObjectName;
use alluvium_types::{BaseType, DataType};
use parking_lot::Mutex;

use crate::PlannedStatement;
use crate::plan::{Expr, Plan};

/// The session state that planning reads, besides the catalog. Sessions with equal environments share plans.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PlanEnvironment {
    /// The OID of the database.
    pub database: Oid,
    /// The current role, which selects the policies that apply.
    pub role: Oid,
    /// The search path, with `$user` expanded.
    pub search_path: Vec<String>,
    /// The settings that planning may read, where they differ from their defaults.
    pub settings: String,
    /// The transition tables of the running trigger, by name.
    pub transition_tables: Vec<(String, alluvium_types::functions::system::information::TransitionTable)>,
}

/// The session state read while a statement was planned.
#[derive(Debug, Default)]
pub struct PlanningReads {
    /// Names in regclass literals, and what they meant.
    pub names: Vec<(Box<str>, Option<Oid>)>,
    /// The names under which user-defined functions were found.
    pub functions: Vec<Box<str>>,
    /// Whether user-defined types were read.
    pub types: bool,
    /// Whether any other part of the catalog was read.
    pub catalog: bool,
    /// Whether the time was read. `'now'` has another value in the next transaction.
    pub clock: bool,
}

/// The settings and the catalog objects on which a plan depends.
pub struct PlanDependencies {
    /// The environment in which the plan was made.
    pub environment: Arc<PlanEnvironment>,
    relations: Vec<UsedRelation>,
    reads: PlanningReads,
    /// The version of the user-defined types, if any such type was read.
    types: Option<u64>,
    /// A digest of the functions, casts, operators and extensions that can affect the statement, from
    /// `Catalog::routines_version`.
    routines: u64,
    /// The catalog in which the plan was made, if the plan has values of named row types. Other plans do not keep it alive.
    row_types: Option<Arc<Catalog>>,
    /// The text version of the database. It decides collators and the values of folded constants.
    text_version: TextVersion,
    /// The last catalog in which the dependencies were found to be unchanged.
    equal_catalog: Mutex<Weak<Catalog>>,
    /// The address of `equal_catalog`, which is read without the mutex. The weak reference prevents another catalog
    /// from reusing the address.
    equal_address: AtomicUsize,
}

#[derive(Debug, PartialEq, Eq)]
struct UsedRelation {
    oid: Oid,
    version: RelationVersion,
    /// The relation that this relation's unqualified name resolves to. A new table may shadow it.
    found_by_name: Option<Oid>,
}

impl UsedRelation {
    fn observe(oid: Oid, catalog: &Catalog, search_path: &[String]) -> Self {
        let found = catalog.relation_by_oid(oid).and_then(|used| catalog.relation(None, used.name(), search_path));
        let found_by_name = found.map(|relation| relation.oid());
        Self { oid, version: catalog.relation_version(oid), found_by_name }
    }
}

impl PlanDependencies {
    /// Records the dependencies of a statement that has just been planned with `catalog`.
    pub fn new(
        planned: &PlannedStatement,
        mut reads: PlanningReads,
        environment: Arc<PlanEnvironment>,
        catalog: &Arc<Catalog>,
    ) -> Self {
        // The policies that apply depend on the attributes and memberships of roles, which have no versions.
        let mut tables = planned.tables.iter().filter_map(|(oid, _)| catalog.table(*oid));
        reads.catalog |= catalog.is_past() || tables.any(|table| table.row_security.enabled);
        let oids = planned.tables.iter().map(|(oid, _)| *oid).chain(planned.relations.iter().copied());
        let relations = oids.map(|oid| UsedRelation::observe(oid, catalog, &environment.search_path)).collect();
        // Compiled index expressions and generated columns keep the catalog in which they look up types and text search objects.
        let computes = |table: &Arc<Table>| {
            (catalog.text_search_objects().next().is_some()
                || table
                    .columns
                    .iter()
                    .any(|column| column.data_type.custom != 0 || column.data_type.base == BaseType::Regconfig))
                && (table.indexes.iter().any(|index| !index.is_plain())
                    || table.columns.iter().any(|column| column.generated.is_some()))
        };
        let keeps_types = planned.tables.iter().filter_map(|(oid, _)| catalog.table(*oid)).any(computes);
        let types = (reads.types || keeps_types).then(|| catalog.types_version());
        let routines = catalog.routines_version(&reads.functions);
        let equal_catalog = Mutex::new(Arc::downgrade(catalog));
        let equal_address = AtomicUsize::new(Arc::as_ptr(catalog).addr());
        let row_types = has_named_rows(&planned.plan).then(|| Arc::clone(catalog));
        let text_version = catalog.text_version();
        Self { environment, relations, reads, types, routines, text_version, row_types, equal_catalog, equal_address }
    }

    /// Returns the catalog that has the row types of the plan. This is `present`, unless that has changed since the plan was last
    /// checked. No lock prevents the change of a row type whose table the plan does not read.
    #[inline]
    pub fn catalog_of_row_types<'a>(&'a self, present: &'a Arc<Catalog>) -> &'a Arc<Catalog> {
        self.row_types.as_ref().filter(|_| !self.holds(&self.environment, present)).unwrap_or(present)
    }

    /// Returns whether the plan has values of named row types.
    #[inline]
    pub fn has_named_rows(&self) -> bool {
        self.row_types.is_some()
    }

    /// Returns whether everything that planning read is unchanged in this catalog and environment.
    #[inline]
    pub fn holds(&self, environment: &Arc<PlanEnvironment>, catalog: &Arc<Catalog>) -> bool {
        let same_environment = Arc::ptr_eq(&self.environment, environment) || self.environment == *environment;
        if !same_environment {
            return false;
        }
        if self.equal_address.load(Ordering::Acquire) == Arc::as_ptr(catalog).addr() {
            return true;
        }
        let path = &environment.search_path;
        let same = !self.reads.catalog
            && !catalog.is_past()
            && self.types.is_none_or(|version| version == catalog.types_version())
            && self.text_version == catalog.text_version()
            && self.routines == catalog.routines_version(&self.reads.functions)
            && self.relations.iter().all(|used| UsedRelation::observe(used.oid, catalog, path) == *used)
            && self
                .reads
                .names
                .iter()
                .all(|(name, oid)| find_relation(catalog, name, path).is_ok_and(|found| found == *oid));
        if same {
            let mut equal = self.equal_catalog.lock();
            // Before the previous address becomes free.
            self.equal_address.store(Arc::as_ptr(catalog).addr(), Ordering::Release);
            *equal = Arc::downgrade(catalog);
        }
        same
    }

    /// Returns whether another statement with the same text may use a plan that has these dependencies.
    #[inline]
    pub fn may_be_shared(&self) -> bool {
        !self.reads.clock
    }
}

/// Returns whether a column or an expression of a plan has a named row type, or an array of one.
fn has_named_rows(plan: &Plan) -> bool {
    fn is_named(data_type: DataType) -> bool {
        data_type.base == BaseType::Record && !data_type.is_pseudo_record()
    }
    fn is_in(expr: &Expr) -> bool {
        let mut found = is_named(expr.data_type());
        expr.for_each_child(&mut |child| found = found || is_in(child));
        found
    }
    let mut found = false;
    plan.for_each_node(&mut |node| {
        found = found || node.columns.iter().any(|column| is_named(column.data_type));
        node.for_each_expr(&mut |expr| found = found || is_in(expr));
    });
    found
}

/// The relation that the text of a regclass literal means.
pub fn find_relation(catalog: &Catalog, text: &str, search_path: &[String]) -> Result<Option<u32>> {
    let ObjectName { schema, name } = ObjectName::parse(text, NameKind::Relation, catalog)?;
    let relation = catalog.relation(schema.as_deref(), &name, search_path);
    let composite = || {
        let found = catalog.type_named(schema.as_deref(), &name, search_path).filter(|found| !found.array)?;
        Some(catalog.custom_type(found.custom)?.composite()?.relation)
    };
    Ok(relation.map(|relation| relation.oid()).or_else(composite))
}
