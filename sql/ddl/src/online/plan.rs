//! [`Plan`]: the work of one statement on existing rows, as one pass for each table.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Catalog, ForeignKey, Index, Oid, Sequence, Table};
use alluvium_planner::plan::{Expr, PartitionLevel};
pub(super) use alluvium_planner::plan::{columns_of, parts_of};
use alluvium_storage::TreeId;
use alluvium_types::functions::system::information::SequencePosition;
use alluvium_types::functions::{FunctionRef, Volatility};

/// The passes of a statement, in the order in which their tables were first named.
#[derive(Clone, Default)]
pub(crate) struct Plan {
    pub passes: Vec<Pass>,
}

/// The work on one table. A pass without work only reports the changes of a referenced table.
#[derive(Clone)]
pub(crate) struct Pass {
    /// The descriptor with which the stored rows are read.
    pub source: Arc<Table>,
    /// The descriptor after the statement. If it has another tree than `source`, the pass is a rewrite.
    pub target: Arc<Table>,
    /// The columns that get new values. Each expression sees the results of those before it.
    pub computed: Vec<Computed>,
    /// The indexes to be filled. A rewrite fills all indexes of `target`.
    pub indexes: Vec<Arc<Index>>,
    /// The rules for each row of `target`.
    pub conditions: Vec<Condition>,
    /// The foreign keys of `target` that must be validated.
    pub keys: Vec<ForeignKey>,
    /// Whether a rewrite must keep neither the stored form of a row nor its row id.
    pub reencodes: bool,
}

/// A column that a rewrite computes.
#[derive(Clone)]
pub(crate) struct Computed {
    pub column: usize,
    pub expr: Expr,
    /// The sequence of an added column whose default is only a call of `nextval`.
    pub sequence: Option<Oid>,
    /// That sequence and its position, if the statement creates it and runs online. The pass then counts by itself, because the
    /// sequence does not exist while the rows are copied.
    pub counter: Option<(Arc<Sequence>, SequencePosition)>,
}

/// A rule that each row must obey by itself.
#[derive(Clone)]
pub(crate) struct Condition {
    pub test: Test,
    /// The error of the statement if a row violates the rule.
    pub error: SqlError,
}

/// The test of a [`Condition`].
#[derive(Clone)]
pub(crate) enum Test {
    /// The expression must not be false.
    Check(Expr),
    /// The row must belong to its partition at one level of the hierarchy.
    Partition(PartitionLevel),
}

impl Test {
    /// Returns the expressions that the test evaluates.
    pub fn exprs(&self) -> &[Expr] {
        match self {
            Self::Check(expr) => std::slice::from_ref(expr),
            Self::Partition(level) => &level.key,
        }
    }
}

impl Plan {
    /// Returns the pass of a table, if there is one.
    pub fn find(&self, table: Oid) -> Option<&Pass> {
        self.passes.iter().find(|pass| pass.target.oid == table)
    }

    /// Returns the pass of a table, after making `table` its newest descriptor.
    pub fn pass(&mut self, table: &Arc<Table>) -> &mut Pass {
        let known = self.passes.iter().position(|pass| pass.target.oid == table.oid);
        let position = known.unwrap_or_else(|| {
            self.passes.push(Pass::new(table));
            self.passes.len() - 1
        });
        let pass = &mut self.passes[position];
        pass.set_target(table);
        pass
    }

    /// Returns the tables whose rows are all read.
    pub fn scanned_tables(&self) -> Vec<&Table> {
        self.passes.iter().filter(|pass| pass.method().is_some()).map(|pass| &*pass.source).collect()
    }

    /// Directs the passes at the descriptors that the statement has left in the catalog. A later action may have dropped the column
    /// or the index of an earlier one.
    pub fn retarget(&mut self, catalog: &Catalog) {
        self.passes.retain_mut(|pass| {
            let Some(table) = catalog.table(pass.target.oid) else { return false };
            pass.set_target(table);
            let is_new =
                |index: &&Arc<Index>| pass.is_rewrite() || pass.indexes.iter().any(|new| new.tree == index.tree);
            pass.indexes = table.indexes.iter().filter(is_new).cloned().collect();
            pass.conditions.retain(|rule| columns_of(rule.test.exprs()).iter().all(|at| !table.columns[*at].dropped));
            pass.keys.retain(|key| table.foreign_keys.iter().any(|kept| kept.oid == key.oid));
            true
        });
    }

    /// Adds a pass for each table that stores a key to which a new foreign key refers.
    pub fn add_referenced(&mut self, catalog: &Catalog) {
        let keys = self.passes.iter().flat_map(|pass| &pass.keys);
        let referenced: Vec<_> = keys.flat_map(|key| referenced_tables(catalog, key)).collect();
        for table in referenced {
            self.pass(&table);
        }
    }

    /// Returns whether the results of another plan can serve for this one. The OIDs and trees of new objects may differ.
    pub fn does_same_work(&self, other: &Plan) -> bool {
        self.passes.iter().map(Pass::signature).eq(other.passes.iter().map(Pass::signature))
    }
}

impl Pass {
    /// Creates a pass without work.
    pub fn new(table: &Arc<Table>) -> Self {
        Self {
            source: Arc::clone(table),
            target: Arc::clone(table),
            computed: Vec::new(),
            indexes: Vec::new(),
            conditions: Vec::new(),
            keys: Vec::new(),
            reencodes: false,
        }
    }

    fn set_target(&mut self, table: &Arc<Table>) {
        assert_eq!(table.tree, self.target.tree, "only a rewrite gives a table with a pass another tree");
        if !self.is_rewrite() {
            self.source = Arc::clone(table);
        }
        self.target = Arc::clone(table);
    }

    /// Returns whether the rows are written to a new tree.
    pub fn is_rewrite(&self) -> bool {
        self.source.tree != self.target.tree
    }

    /// Returns the name of the most expensive kind of work, or `None` if the pass has no work.
    pub fn method(&self) -> Option<&'static str> {
        match () {
            () if self.is_rewrite() => Some("rewrite"),
            () if !self.indexes.is_empty() => Some("index build"),
            () if !self.conditions.is_empty() || !self.keys.is_empty() => Some("check"),
            () => None,
        }
    }

    /// Returns all expressions of the pass, except those of indexes.
    pub fn exprs(&self) -> impl Iterator<Item = &Expr> {
        let tests = self.conditions.iter().flat_map(|rule| rule.test.exprs());
        self.computed.iter().map(|computed| &computed.expr).chain(tests)
    }

    /// Returns the positions in `computed` on which the new storage key depends, in ascending order.
    pub fn key_steps(&self) -> Vec<usize> {
        let mut needed: BTreeSet<usize> = self.target.primary_key.iter().flat_map(|key| key.columns.clone()).collect();
        let mut steps = Vec::new();
        for (step, computed) in self.computed.iter().enumerate().rev() {
            if needed.remove(&computed.column) {
                needed.extend(columns_of([&computed.expr]));
                steps.push(step);
            }
        }
        steps.reverse();
        steps
    }

    /// Returns whether the copy of a row cannot be found again from the row itself.
    pub fn has_volatile_key(&self) -> bool {
        volatile_function(self.key_steps().into_iter().map(|step| &self.computed[step].expr)).is_some()
    }

    /// Replaces each tree that the pass fills by the result of `replace`. Passes that do the same work visit their trees in the
    /// same order.
    pub fn replace_trees(&mut self, mut replace: impl FnMut(TreeId) -> Result<TreeId>) -> Result<()> {
        let mut target = Table::clone(&self.target);
        if self.is_rewrite() {
            target.tree = replace(target.tree)?;
            target.out_of_line = target.out_of_line.map(&mut replace).transpose()?;
        }
        for index in &mut self.indexes {
            *index = Arc::new(Index { tree: replace(index.tree())?.0.0, ..Index::clone(index) });
            // A concurrent build enters its index in the descriptor only later.
            if let Some(listed) = target.indexes.iter_mut().find(|listed| listed.oid == index.oid) {
                *listed = Arc::clone(index);
            }
        }
        self.target = Arc::new(target);
        Ok(())
    }

    /// Describes everything on which the results of the pass depend. Expressions have no equality, so the description is a text.
    fn signature(&self) -> String {
        // A pass that encodes its rows anew never runs online.
        let Self { source, target, computed, indexes, conditions, keys, reencodes: _ } = self;
        let layout = |table: &Table| {
            let columns = table
                .columns
                .iter()
                .map(|own| (own.data_type, own.collation, &own.missing, own.dropped, own.has_no_nulls(), &own.shape));
            let key = table.primary_key.as_ref().map(|key| &key.columns);
            format!("{:?}", (Vec::from_iter(columns), key, table.out_of_line.is_some()))
        };
        let computed = computed.iter().map(|Computed { column, expr, counter, sequence: _ }| match counter {
            Some((own, position)) => format!("{:?}", (column, own.increment, own.min, own.max, own.cycle, position)),
            None => format!("{:?}", (column, expr)),
        });
        let indexes = indexes.iter().map(|index| Index {
            oid: 0,
            constraint_oid: 0,
            tree: 0,
            name: String::new(),
            program: Default::default(),
            ..Index::clone(index)
        });
        let conditions = conditions.iter().map(|rule| rule.test.exprs());
        let keys = keys.iter().map(|key| ForeignKey { oid: 0, parent_index: 0, name: String::new(), ..key.clone() });
        let tables = (source.tree, self.is_rewrite(), layout(source), layout(target), &target.inheritance.bound);
        let work =
            (Vec::from_iter(computed), Vec::from_iter(indexes), Vec::from_iter(conditions), Vec::from_iter(keys));
        format!("{tables:?} {work:?}")
    }
}

/// Returns the tables that store the keys to which a foreign key refers.
pub(super) fn referenced_tables(catalog: &Catalog, key: &ForeignKey) -> Vec<Arc<Table>> {
    let Some(parent) = catalog.table(key.parent) else { return Vec::new() };
    if !parent.is_partitioned() {
        return vec![Arc::clone(parent)];
    }
    catalog.descendants(parent.oid).into_iter().filter(|table| !table.is_partitioned()).cloned().collect()
}

/// Returns the functions that some expressions call.
pub(super) fn functions<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> impl Iterator<Item = &'e FunctionRef> {
    parts_of(exprs).filter_map(|part| match part {
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } => Some(function),
        _ => None,
    })
}

/// Returns a volatile function of some expressions. The check of a domain changes no value, and so does not count.
pub(super) fn volatile_function<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> Option<&'e FunctionRef> {
    functions(exprs).find(|function| function.volatility() == Volatility::Volatile && !function.is_domain_cast())
}
