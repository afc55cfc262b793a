//! The binder: syntax tree → `Rel` and `Scalar`, every name resolved and every coercion explicit, by Postgres' rules.
//!
//! One `Binder` binds one statement. A query level is a `names::Scope` (its FROM's names, the level
//! around it) and a `names::Level` (aggregates, window calls and set-returning calls met so far, which
//! become operators under the level's output). Columns carry ids unique in the statement, so an outer
//! reference is just a column of another level.

mod access;
pub(crate) mod calls;
mod collation;
mod definition;
pub(crate) mod expressions;
mod literal_uses;
mod names;
mod origin;
pub(crate) mod queries;
mod row_security;
pub(crate) mod tid_order;
mod variables;
pub(crate) mod writes;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Access, Oid, Table};
use alluvium_syntax::ast::{Dml, Origin, Pos};
use alluvium_types::{DataType, RowType};
pub(crate) use calls::resolve::{equal_operator, fetched_rows};
pub use calls::routine_call::{procedure_query, scalar_function};
pub use collation::OutputCollation;
pub(crate) use collation::is_key_of;
pub use definition::Definer;
pub(crate) use expressions::coerce::fold_cast;
pub(crate) use expressions::comparison::same_type_operator;
pub use expressions::data_types::data_type_of;
pub(crate) use expressions::scalar_entry::bind_over_row;
pub use expressions::scalar_entry::{ScalarColumns, bind_scalar, collation_over_row};
use hashbrown::HashMap;
pub use names::CURSOR_LOCATOR;
pub use variables::{Variable, VariableConflict, VariableScope, VariableValues, Variables};
pub use writes::conflict::deferrable_arbiter;
pub(crate) use writes::trigger::bind_trigger_condition;

use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan_eval::WrittenStrings;
use crate::{PlanContext, StatementKind};

#[derive(Clone, Debug)]
pub struct ColumnInfo {
    pub data_type: DataType,
    /// For a plain table column, the table's position in [`Columns::tables`] and the column's position in the table.
    pub origin: Option<(usize, usize)>,
    /// The column's name, unless it is a table column.
    pub name: Option<Arc<str>>,
}

/// All columns of the statement.
#[derive(Clone, Default, Debug)]
pub struct Columns {
    /// Information about each column, indexed by [`ColumnId`].
    pub infos: Vec<ColumnInfo>,
    /// Tables scanned, with their aliases; one entry for each occurrence.
    pub tables: Vec<(Arc<Table>, String)>,
    /// Row types of computed columns.
    rows: HashMap<ColumnId, Arc<RowType>>,
    /// The row types of parameters, by parameter index.
    parameter_rows: HashMap<usize, Arc<RowType>>,
    /// The declared collations of columns that are not a table's.
    collations: HashMap<ColumnId, Oid>,
}

impl Columns {
    /// The table column behind an id.
    pub fn table_column(&self, id: ColumnId) -> Option<(&Arc<Table>, usize)> {
        let (table, position) = self.infos[id].origin?;
        let table = &self.tables[table].0;
        (position < table.columns.len()).then_some((table, position))
    }

    /// Name for messages and EXPLAIN.
    pub fn name(&self, id: ColumnId) -> String {
        let info = &self.infos[id];
        match (&info.name, info.origin) {
            (Some(name), _) => name.to_string(),
            (None, Some((table, position))) => match self.tables[table].0.columns.get(position) {
                Some(column) => column.name.clone(),
                None => "ctid".to_owned(),
            },
            (None, None) => format!("column {id}"),
        }
    }

    /// Alias of the table that a column is of.
    pub fn alias(&self, id: ColumnId) -> Option<&str> {
        let (table, _) = self.infos.get(id)?.origin?;
        Some(&self.tables[table].1)
    }

    /// Name with the table's alias.
    pub fn qualified_name(&self, id: ColumnId) -> String {
        match self.infos[id].origin {
            Some((table, _)) => format!("{}.{}", self.tables[table].1, self.name(id)),
            None => self.name(id),
        }
    }

    /// A new computed column.
    pub fn add(&mut self, data_type: DataType, name: &str) -> ColumnId {
        self.infos.push(ColumnInfo { data_type, origin: None, name: Some(Arc::from(name)) });
        self.infos.len() - 1
    }

    /// Allocates column ids for a table's columns and its row key.
    pub fn add_table(&mut self, table: &Arc<Table>, alias: &str) -> ColumnId {
        let first = self.infos.len();
        let entry = self.tables.len();
        self.tables.push((Arc::clone(table), alias.to_owned()));
        self.infos.extend(table.columns.iter().enumerate().map(|(position, column)| ColumnInfo {
            data_type: column.data_type,
            origin: Some((entry, position)),
            name: None,
        }));
        self.infos.push(ColumnInfo {
            data_type: DataType::BYTEA,
            origin: Some((entry, table.columns.len())),
            name: None,
        });
        first
    }

    /// The column as a scalar.
    pub fn scalar(&self, id: ColumnId) -> Scalar {
        Scalar::Column { id, data_type: self.infos[id].data_type }
    }
}

/// An output column of a query.
#[derive(Clone, Debug)]
pub struct Output {
    /// Name as the client sees it.
    pub name: String,
    /// The id of the column.
    pub id: ColumnId,
}

/// A bound query.
#[derive(Clone, Debug)]
pub struct Query {
    /// The tree of relational operators.
    pub rel: Rel,
    /// Output, in order.
    pub output: Vec<Output>,
}

/// A bound statement.
#[derive(Clone, Debug)]
pub struct Bound {
    /// The query or DML.
    pub query: Query,
    /// The collation of each output column; empty if all have those of their types.
    pub collations: Vec<OutputCollation>,
    /// All columns of the statement.
    pub columns: Columns,
    /// Parameter types.
    pub parameters: Vec<DataType>,
    /// Tables to lock.
    pub tables: Vec<(Oid, TableLockMode)>,
    /// The views and system views that the statement uses.
    pub relations: Vec<Oid>,
    /// The accesses that need privileges.
    pub access: Vec<Access>,
    /// The kind of statement, for the command tag.
    pub kind: StatementKind,
    /// Whether the statement may write or lock rows.
    pub writes: bool,
    /// Whether the statement depends on the order of `ctid`.
    pub orders_by_ctid: bool,
    /// How many CTE ids are in use.
    pub ctes: usize,
    /// Whether the statement may run only with a plan made for its actual parameter values.
    pub needs_values: bool,
    /// The share of the result that the caller is expected to read (see [`crate::WantedRows`]). The binder sets it to 1.
    pub wanted_share: f64,
}

/// Binds one statement.
pub struct Binder<'c> {
    context: &'c PlanContext<'c>,
    pub columns: Columns,
    /// The parameter types inferred so far. A type stays unknown until a use of the parameter determines it.
    parameters: Vec<DataType>,
    tables: Vec<(Oid, TableLockMode)>,
    relations: Vec<Oid>,
    accesses: access::Accesses,
    policies: row_security::Policies,
    inlining: calls::routine_inline::Inlining,
    writes: bool,
    /// The key columns of the scans whose `ctid` the statement names. The internal name that WHERE CURRENT OF uses does not count.
    named_ctids: Vec<ColumnId>,
    /// Whether the statement may run only with a plan made for its actual parameter values.
    needs_values: bool,
    /// CTEs in scope, innermost last.
    ctes: Vec<queries::with::CteEntry>,
    next_cte: usize,
    /// The next free slot for an operand that is evaluated once and used several times.
    next_operand: i32,
    /// The views that are being expanded, tracked to detect infinite recursion.
    views: Vec<Oid>,
    /// The position of the first reference to each column outside an aggregate. It is used to report ungrouped columns.
    uses: Vec<(ColumnId, Pos)>,
    /// Columns that show whether an outer join has found a row.
    markers: Vec<ColumnId>,
    /// Whether positions refer to the statement's text. This is false while a view or a default is bound.
    has_source: bool,
    /// Whether the next WITH is the statement's own, which alone may modify data.
    at_top_level: bool,
    /// Whether the current node comes from the client's text or from a definition in the catalog. Only the functions of
    /// [`origin`] change this field.
    origin: Origin,
    /// The user-defined operators that the current expression of a stored definition applies without naming them.
    implied_operators: Vec<Oid>,
    written_strings: WrittenStrings,
    /// The statement's shape and the uses of its literals. They are present only while literals are tried as parameters.
    literal_uses: Option<(&'c alluvium_syntax::Shape<'c>, Box<literal_uses::LiteralUses>)>,
    /// The record of how each syntax node was resolved. It is present only while a definition is bound for storage in
    /// the catalog.
    recorder: Option<Box<definition::Recorder>>,
    /// The column of `MERGE_ACTION()`, while the RETURNING list of a MERGE is bound.
    merge_action: Option<ColumnId>,
    /// Whether the catalog or the statement so far has a collation.
    has_collations: bool,
    /// The number of leading parameters whose values may come from a client. Any others are variables or stand for literals.
    client_parameters: usize,
}

fn statement_kind(statement: &Dml) -> StatementKind {
    match statement {
        Dml::Query(_) => StatementKind::Select,
        Dml::Insert(_) => StatementKind::Insert,
        Dml::Update(_) => StatementKind::Update,
        Dml::Delete(_) => StatementKind::Delete,
        Dml::Merge(_) => StatementKind::Merge,
    }
}

impl<'c> Binder<'c> {
    pub fn new(context: &'c PlanContext<'c>) -> Self {
        let hint = |hint: &Option<DataType>| hint.unwrap_or(DataType::UNKNOWN);
        Self {
            context,
            columns: Columns::default(),
            parameters: context.parameter_hints.iter().map(hint).collect(),
            client_parameters: if matches!(context.variables, VariableScope::None) { usize::MAX } else { 0 },
            tables: Vec::new(),
            relations: Vec::new(),
            accesses: access::Accesses::default(),
            policies: row_security::Policies::default(),
            inlining: calls::routine_inline::Inlining::default(),
            writes: false,
            named_ctids: Vec::new(),
            needs_values: false,
            ctes: Vec::new(),
            next_cte: 0,
            next_operand: 0,
            views: Vec::new(),
            uses: Vec::new(),
            markers: Vec::new(),
            has_source: !context.source.is_empty(),
            at_top_level: false,
            origin: Origin::Written,
            implied_operators: Vec::new(),
            written_strings: WrittenStrings::default(),
            literal_uses: None,
            recorder: None,
            merge_action: None,
            has_collations: collation::catalog_of(context).has_collations(),
        }
    }

    /// Binds a whole statement with a binder that `fresh` creates.
    pub fn statement(statement: &Dml, fresh: &dyn Fn() -> Self) -> Result<Bound> {
        let (binder, query) = Self::top_level(statement, fresh)?;
        binder.finish(query, statement_kind(statement))
    }

    /// Binds a statement as a query, and returns that with the binder which must finish it.
    fn top_level(statement: &Dml, fresh: &dyn Fn() -> Self) -> Result<(Self, Query)> {
        let mut binder = fresh();
        loop {
            let had_collations = binder.has_collations;
            binder.at_top_level = true;
            binder.inlining.calls_left = calls::routine_inline::MAX_INLINED_CALLS;
            let query = binder.dml(statement, None);
            if binder.has_collations == had_collations {
                return Ok((binder, query?));
            }
            // The statement has brought the first collation. The expressions before it were folded and inlined without regard to
            // collations, so GROUP BY and DISTINCT would not recognize them in later clauses. The second pass is the last one.
            binder = Self { has_collations: true, ..fresh() };
        }
    }

    fn dml(&mut self, statement: &Dml, parent: Option<&names::Scope<'_>>) -> Result<Query> {
        let origin = statement.target_and_sources().map_or(&Origin::Written, |(target, _)| &target.origin);
        self.in_statement(origin, |binder| match statement {
            Dml::Query(query) => binder.query(query, parent, true),
            Dml::Insert(insert) => binder.with_ctes(&insert.with, parent, |binder| binder.insert(insert, parent)),
            Dml::Update(update) => binder.with_ctes(&update.with, parent, |binder| binder.update(update, parent)),
            Dml::Delete(delete) => binder.with_ctes(&delete.with, parent, |binder| binder.delete(delete, parent)),
            Dml::Merge(merge) => binder.with_ctes(&merge.with, parent, |binder| binder.merge(merge, parent)),
        })
    }

    fn finish(mut self, mut query: Query, kind: StatementKind) -> Result<Bound> {
        self.drop_markers(&mut query.rel);
        let collations = self.apply_collations(&mut query)?;
        if let Some(index) = self.parameters.iter().position(|data_type| data_type.is_unknown()) {
            return Err(SqlError::new(
                SqlState::INDETERMINATE_DATATYPE,
                format!("could not determine data type of parameter ${}", index + 1),
            ));
        }
        let mut orders_by_ctid = false;
        if !self.named_ctids.is_empty() {
            tid_order::refuse_block_conditions(&mut query.rel)?;
            orders_by_ctid = tid_order::orders_tids(&mut query.rel)
                && tid_order::reads_keyed_rows(&mut query.rel, &self.named_ctids, &self.context.catalog);
        }
        Ok(Bound {
            query,
            collations,
            columns: self.columns,
            parameters: self.parameters,
            tables: self.tables,
            relations: self.relations,
            access: self.accesses.finish(),
            kind,
            writes: self.writes,
            orders_by_ctid,
            ctes: self.next_cte,
            needs_values: self.needs_values,
            wanted_share: 1.0,
        })
    }

    /// Notes a table to lock; the strongest mode wins.
    fn lock_table(&mut self, oid: Oid, mode: TableLockMode) {
        match self.tables.iter_mut().find(|(table, _)| *table == oid) {
            Some((_, present)) => *present = (*present).max(mode),
            None => self.tables.push((oid, mode)),
        }
    }

    fn depends_on(&mut self, oid: Oid) {
        if !self.relations.contains(&oid) {
            self.relations.push(oid);
        }
    }

    /// Adds the position of a piece of text to an error that has none.
    fn place(&self, error: SqlError, pos: Pos) -> SqlError {
        if self.has_source { pos.mark(error, self.context.source) } else { error }
    }

    /// Runs `step` with the binder's nesting depth increased by one.
    fn nested<T>(&mut self, step: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        alluvium_base::supervision::descend()?;
        step(self)
    }
}
