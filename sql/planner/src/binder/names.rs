//! Namespaces and scopes, for the resolution of names in expressions.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::Window;
use alluvium_types::functions::{FunctionRef, MEMBER_POSITION, MEMBER_TABLE, ROW_POSITION, ROW_WRITER};
use alluvium_types::{DataType, Datum};

use crate::logical::rel::{Scan, SetCall, WindowCall};
use crate::logical::scalar::{Aggregate, ColumnId, Scalar};
use crate::plan::RowNames;

/// The transaction id of PostgreSQL that is older than all others.
const FROZEN_TRANSACTION: u32 = 2;

/// Internal names for `ctid` and `tableoid` that require no privilege and cannot be written in SQL. WHERE CURRENT OF
/// uses them, and the client never sees their values.
pub const CURSOR_LOCATOR: [&str; 2] = ["\0ctid", "\0tableoid"];

/// One entry of FROM.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    /// The alias, or else the relation's name. It is empty if the entry cannot be referenced by name.
    pub alias: String,
    /// The schema that may qualify references to the entry. It is set only if no alias was given.
    pub schema: Option<String>,
    pub columns: ItemColumns,
    /// The relation's OID, for `tableoid`.
    pub oid: Option<u32>,
    /// A column that is NULL when an outer join finds no row for this entry.
    pub marker: Option<ColumnId>,
    /// Whether the entry is a function that returns a scalar rather than a row. The entry's name then refers to the
    /// value.
    pub is_value: bool,
    /// Whether the entry holds the arguments of a routine. A whole-row reference to a relation takes precedence over an
    /// argument.
    pub is_arguments: bool,
    /// Whether the entry holds the merged columns of `USING (…) AS name`. As in PostgreSQL, its whole row is not NULL
    /// when an outer join finds no match.
    pub is_using_alias: bool,
    /// Whether the entry is inside a JOIN. Its system columns then need a qualified name.
    pub is_joined: bool,
    /// The table, if the query has renamed its columns. A whole-row reference keeps the table's own column names.
    pub renamed: Option<Scan>,
    /// The named row type of the entry, unless the entry is a table.
    pub row: Option<Arc<RowNames>>,
    /// The tables that a view or subquery reads, for locking clauses.
    pub tables_below: Vec<Scan>,
    /// The identifier of the entry while a definition is bound.
    pub entry: Option<super::definition::EntryId>,
    /// The value of `xmax`, which only the RETURNING list of an INSERT knows.
    pub xmax: Option<Box<Scalar>>,
    /// The `tableoid` of a table's row `old` or `new` in RETURNING. The inner value is `None` if the table is not known.
    pub returned_table: Option<Option<Box<Scalar>>>,
}

#[derive(Clone, Debug)]
pub(crate) enum ItemColumns {
    /// A table under its own column names.
    Table(Scan),
    /// The columns of any other entry, as names with their expressions.
    Listed(Arc<[(String, Scalar)]>),
}

/// The names that FROM brings into scope.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namespace {
    pub items: Vec<Item>,
    /// The columns by unqualified name, in the order of `*`, once JOIN USING has merged some of them. `None` means the
    /// columns of all items.
    pub merged: Option<Vec<(String, Scalar)>>,
}

/// Which clause an expression stands in: it decides what may be called there, and what messages call it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clause {
    Select,
    Where,
    On,
    GroupBy,
    Having,
    OrderBy,
    DistinctOn,
    Values,
    /// The only row of an INSERT, which may call set-returning functions.
    InsertedRow,
    Limit,
    Update,
    Returning,
    From,
    Filter,
    Default,
    Check,
    Call,
    Policy,
    Trigger,
}

impl Clause {
    /// Returns the name of the clause as PostgreSQL's messages write it.
    pub fn name(self) -> &'static str {
        match self {
            Clause::Select => "SELECT",
            Clause::Where => "WHERE",
            Clause::On => "JOIN conditions",
            Clause::GroupBy => "GROUP BY",
            Clause::Having => "HAVING",
            Clause::OrderBy => "ORDER BY",
            Clause::DistinctOn => "DISTINCT ON",
            Clause::Values | Clause::InsertedRow => "VALUES",
            Clause::Limit => "LIMIT",
            Clause::Update => "UPDATE",
            Clause::Returning => "RETURNING",
            Clause::From => "functions in FROM",
            Clause::Filter => "FILTER",
            Clause::Default => "DEFAULT expressions",
            Clause::Check => "check constraints",
            Clause::Call => "CALL arguments",
            Clause::Policy => "policy expressions",
            Clause::Trigger => "trigger WHEN conditions",
        }
    }

    pub fn allows_aggregates(self) -> bool {
        matches!(self, Clause::Select | Clause::Having | Clause::OrderBy | Clause::DistinctOn)
    }

    pub fn allows_windows(self) -> bool {
        matches!(self, Clause::Select | Clause::OrderBy | Clause::DistinctOn)
    }

    pub fn allows_sets(self) -> bool {
        matches!(self, Clause::Select | Clause::GroupBy | Clause::OrderBy | Clause::DistinctOn | Clause::InsertedRow)
    }
}

/// Binder state of one query level.
#[derive(Default)]
pub(crate) struct Level {
    pub aggregates: RefCell<Vec<(ColumnId, Aggregate)>>,
    pub windows: RefCell<Vec<(ColumnId, WindowCall)>>,
    pub sets: RefCell<Vec<SetCall>>,
    pub window_definitions: RefCell<Vec<(String, Window)>>,
    /// GROUPING(…) calls: the column and its arguments, resolved once the groups are known.
    pub groupings: RefCell<Vec<(ColumnId, Vec<Scalar>)>>,
    /// Whether the arguments of an aggregate are being bound.
    pub in_aggregate: Cell<bool>,
    /// Whether the arguments of a window function are being bound.
    pub in_window: Cell<bool>,
}

/// Where an expression is bound: the names of its query level, and those around it.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub namespace: &'a Namespace,
    pub parent: Option<&'a Scope<'a>>,
    pub level: &'a Level,
    pub clause: Clause,
}

impl<'a> Scope<'a> {
    pub fn in_clause(&self, clause: Clause) -> Scope<'a> {
        Scope { clause, ..*self }
    }
}

impl Item {
    pub fn new(alias: String, schema: Option<String>, columns: ItemColumns, oid: Option<u32>) -> Self {
        Self {
            alias,
            schema,
            columns,
            oid,
            marker: None,
            is_value: false,
            is_arguments: false,
            is_using_alias: false,
            is_joined: false,
            renamed: None,
            row: None,
            tables_below: Vec::new(),
            entry: None,
            xmax: None,
            returned_table: None,
        }
    }

    pub fn for_each_column(&self, visit: &mut dyn FnMut(&str, Scalar)) {
        match &self.columns {
            ItemColumns::Table(scan) => {
                for (position, column) in scan.table.live_columns() {
                    let id = scan.first + position;
                    visit(&column.name, Scalar::Column { id, data_type: column.data_type });
                }
            }
            ItemColumns::Listed(columns) => columns.iter().for_each(|(name, scalar)| visit(name, scalar.clone())),
        }
    }

    /// Returns the column with this name, and the number of columns that have the name.
    fn find(&self, name: &str) -> (Option<Scalar>, usize) {
        match &self.columns {
            ItemColumns::Table(scan) => match scan.table.column(name) {
                Some(position) => {
                    let data_type = scan.table.columns[position].data_type;
                    (Some(Scalar::Column { id: scan.first + position, data_type }), 1)
                }
                None => (None, 0),
            },
            ItemColumns::Listed(columns) => {
                let mut found = columns.iter().filter(|(column, _)| column == name);
                match found.next() {
                    Some((_, scalar)) => (Some(scalar.clone()), 1 + found.count()),
                    None => (None, 0),
                }
            }
        }
    }

    /// Returns the table that the entry reads directly, if any.
    pub fn scan(&self) -> Option<&Scan> {
        if let ItemColumns::Table(scan) = &self.columns { Some(scan) } else { self.renamed.as_ref() }
    }

    /// Resolves the system columns `tableoid`, `ctid` and `xmin`, and `xmax` in the RETURNING list of an INSERT. The
    /// other system columns of PostgreSQL describe things that do not exist here.
    pub fn system_column(&self, name: &str) -> Result<Option<Scalar>> {
        let name = if self.scan().is_some() && CURSOR_LOCATOR.contains(&name) { &name[1..] } else { name };
        if let (Some(scan), Some(_), "tableoid" | "ctid") = (self.scan().filter(|scan| scan.inherit), self.oid, name) {
            let function = if name == "ctid" { &MEMBER_POSITION } else { &MEMBER_TABLE };
            let args = vec![Scalar::Column { id: scan.key(), data_type: DataType::BYTEA }];
            return Ok(Some(Scalar::Call {
                function: FunctionRef::builtin(function),
                args,
                data_type: function.result,
            }));
        }
        match (self.oid, name) {
            (Some(oid), "tableoid") => {
                let value = Scalar::Literal { value: Datum::Oid(oid), data_type: DataType::OID };
                let Some(id) = self.marker else { return Ok(Some(value)) };
                let marker = Box::new(Scalar::Column { id, data_type: DataType::BYTEA });
                let branches = vec![(Scalar::IsNull { expr: marker, negated: true }, value)];
                Ok(Some(Scalar::Case { branches, otherwise: None, data_type: DataType::OID }))
            }
            (Some(_), "ctid") if let Some(scan) = self.scan() => {
                let args = scan.position_arguments();
                Ok(Some(Scalar::Call { function: FunctionRef::builtin(&ROW_POSITION), args, data_type: DataType::TID }))
            }
            (Some(_), "xmin") if let Some(scan) = self.scan() => {
                let args = vec![Scalar::Column { id: scan.key(), data_type: DataType::BYTEA }];
                Ok(Some(Scalar::Call { function: FunctionRef::builtin(&ROW_WRITER), args, data_type: DataType::XID }))
            }
            // What the system catalogs show has committed for everyone.
            (Some(_), "xmin") if matches!(self.columns, ItemColumns::Listed(_)) => {
                Ok(Some(Scalar::Literal { value: Datum::Oid(FROZEN_TRANSACTION), data_type: DataType::XID }))
            }
            (None, "tableoid") if let Some(Some(table)) = &self.returned_table => Ok(Some(Scalar::clone(table))),
            (None, "tableoid" | "ctid" | "xmin" | "xmax" | "cmin" | "cmax") if self.returned_table.is_some() => {
                Err(SqlError::unsupported(format!("system column {}.{name} in this RETURNING list", self.alias)))
            }
            (Some(_), "xmax") if let Some(xmax) = &self.xmax => Ok(Some(Scalar::clone(xmax))),
            (Some(_), "ctid" | "xmin" | "xmax" | "cmin" | "cmax") => {
                Err(SqlError::unsupported(format!("system column {name}")))
            }
            _ => Ok(None),
        }
    }

    fn answers_to(&self, schema: Option<&str>, name: &str) -> bool {
        self.alias == name && !self.alias.is_empty() && (schema.is_none() || self.schema.as_deref() == schema)
    }

    /// Returns whether the column belongs to this FROM entry.
    fn owns(&self, id: ColumnId) -> bool {
        if self.marker == Some(id) {
            return true;
        }
        match &self.columns {
            ItemColumns::Table(scan) => (scan.first..=scan.key()).contains(&id),
            ItemColumns::Listed(columns) => {
                columns.iter().any(|(_, scalar)| scalar.any(&|s| matches!(s, Scalar::Column { id: c, .. } if *c == id)))
            }
        }
    }
}

impl Namespace {
    pub fn for_each_visible(&self, visit: &mut dyn FnMut(&str, Scalar)) {
        match &self.merged {
            Some(columns) => columns.iter().for_each(|(name, scalar)| visit(name, scalar.clone())),
            None => self.items.iter().for_each(|item| item.for_each_column(visit)),
        }
    }

    pub fn visible(&self) -> Vec<(String, Scalar)> {
        let mut columns = Vec::new();
        self.for_each_visible(&mut |name, scalar| columns.push((name.to_owned(), scalar)));
        columns
    }

    /// Returns whether the column belongs to this namespace.
    pub fn owns(&self, id: ColumnId) -> bool {
        self.items.iter().any(|item| item.owns(id))
    }

    /// An unqualified column.
    pub fn column(&self, name: &str) -> Result<Option<Scalar>> {
        let mut found = None;
        let mut count = 0;
        match &self.merged {
            Some(columns) => {
                for (column, scalar) in columns {
                    if column == name {
                        count += 1;
                        found = Some(scalar.clone());
                    }
                }
            }
            None => {
                for item in &self.items {
                    let (scalar, matches) = item.find(name);
                    if scalar.is_some() {
                        found = scalar;
                    }
                    count += matches;
                }
            }
        }
        if count > 1 {
            return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous")));
        }
        Ok(found)
    }

    pub fn item(&self, schema: Option<&str>, name: &str) -> Option<&Item> {
        self.items.iter().find(|item| item.answers_to(schema, name))
    }

    /// Adds another FROM entry's names.
    pub fn join(&mut self, other: Namespace) -> Result<()> {
        for item in &other.items {
            if !item.alias.is_empty()
                && self.items.iter().any(|present| {
                    present.alias == item.alias && (present.schema == item.schema || present.schema.is_none())
                })
            {
                return Err(SqlError::new(
                    SqlState::DUPLICATE_ALIAS,
                    format!("table name \"{}\" specified more than once", item.alias),
                ));
            }
        }
        self.extend(other);
        Ok(())
    }

    /// Adds names that may repeat an alias. A reference to such an alias is then ambiguous.
    pub fn extend(&mut self, other: Namespace) {
        if self.merged.is_some() || other.merged.is_some() {
            let mut merged = self.visible();
            merged.extend(other.visible());
            self.merged = Some(merged);
        }
        self.items.extend(other.items);
    }
}

/// A resolved column name.
pub(crate) enum Found {
    Column(Scalar),
    /// A whole row of FROM.
    Row(Scalar),
}

impl Scope<'_> {
    /// Resolves an unqualified name in this query level, or else in the nearest enclosing level that has the name.
    pub fn unqualified(&self, name: &str) -> Result<Option<Found>> {
        let mut scope = Some(self);
        while let Some(level) = scope {
            if let Some(found) = level.namespace.column(name)? {
                if level.namespace.items.first().is_some_and(|item| item.is_arguments)
                    && self.item(None, name).is_some_and(|item| !item.is_arguments)
                {
                    break;
                }
                return Ok(Some(Found::Column(found)));
            }
            scope = level.parent;
        }
        let mut scope = Some(self);
        while let Some(level) = scope {
            if let Some(item) = level.namespace.item(None, name) {
                return Ok(Some(Found::Row(super::expressions::row::row_of(item))));
            }
            scope = level.parent;
        }
        let Some(item) = self.item_with_system_column(name) else { return Ok(None) };
        let is_table = |other: &Item| other.oid.is_some() && other.scan().is_some() && !other.is_joined;
        if !CURSOR_LOCATOR.contains(&name) && is_table(item) && self.siblings(item).any(is_table) {
            return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous")));
        }
        Ok(item.system_column(name)?.map(Found::Column))
    }

    /// Returns the other FROM entries of the query level that has `item`.
    fn siblings<'s>(&'s self, item: &'s Item) -> impl Iterator<Item = &'s Item> {
        let mut levels = std::iter::successors(Some(self), |level| level.parent).map(|level| &level.namespace.items);
        let own = levels.find(|items| items.as_ptr_range().contains(&std::ptr::from_ref(item)));
        own.into_iter().flatten().filter(move |other| !std::ptr::eq(*other, item))
    }

    /// The innermost FROM entry that an unqualified system column belongs to.
    pub fn item_with_system_column(&self, name: &str) -> Option<&Item> {
        let mut items =
            std::iter::successors(Some(self), |level| level.parent).flat_map(|level| &level.namespace.items);
        let is_visible = |item: &Item| !item.is_joined || CURSOR_LOCATOR.contains(&name);
        items.find(|item| is_visible(item) && !matches!(item.system_column(name), Ok(None)))
    }

    /// Returns the row key column of the table that has the system column `name`, if any. `relation` is the name's
    /// qualifier, with its schema.
    pub fn system_column_key(&self, relation: Option<(Option<&str>, &str)>, name: &str) -> Option<ColumnId> {
        if !matches!(name, "tableoid" | "ctid" | "xmin" | "xmax") {
            return None;
        }
        let item = match relation {
            Some((schema, relation)) => self.item(schema, relation).filter(|item| item.find(name).0.is_none())?,
            None => {
                let mut levels = std::iter::successors(Some(self), |level| level.parent);
                if levels.any(|level| !matches!(level.namespace.column(name), Ok(None))) {
                    return None;
                }
                self.item_with_system_column(name)?
            }
        };
        item.scan().map(Scan::key)
    }

    /// The FROM entry of a name.
    pub fn item(&self, schema: Option<&str>, name: &str) -> Option<&Item> {
        let mut scope = Some(self);
        while let Some(level) = scope {
            if let Some(item) = level.namespace.item(schema, name) {
                return Some(item);
            }
            scope = level.parent;
        }
        None
    }

    /// Returns the error for a relation name that matches no FROM entry. The table may still be present under an alias.
    pub fn no_entry(&self, relation: &str) -> SqlError {
        let mut scope = Some(self);
        while let Some(level) = scope {
            let aliased = level
                .namespace
                .items
                .iter()
                .find(|item| matches!(&item.columns, ItemColumns::Table(scan) if scan.table.name == relation));
            if let Some(item) = aliased {
                let message = format!("invalid reference to FROM-clause entry for table \"{relation}\"");
                let hint = format!("Perhaps you meant to reference the table alias \"{}\".", item.alias);
                return SqlError::new(SqlState::UNDEFINED_TABLE, message).with_hint(hint);
            }
            scope = level.parent;
        }
        SqlError::new(SqlState::UNDEFINED_TABLE, format!("missing FROM-clause entry for table \"{relation}\""))
    }

    /// `relation.column`.
    pub fn qualified(&self, schema: Option<&str>, relation: &str, column: &str) -> Result<Scalar> {
        let Some(item) = self.item(schema, relation) else { return Err(self.no_entry(relation)) };
        if self.siblings(item).any(|other| other.answers_to(schema, relation)) {
            return Err(SqlError::new(
                SqlState::AMBIGUOUS_ALIAS,
                format!("table reference \"{relation}\" is ambiguous"),
            ));
        }
        match item.find(column) {
            (Some(_), 2..) => {
                Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("column reference \"{column}\" is ambiguous")))
            }
            (Some(scalar), _) => Ok(scalar),
            (None, _) => match item.system_column(column)? {
                Some(scalar) => Ok(scalar),
                None => {
                    Err(SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column {relation}.{column} does not exist")))
                }
            },
        }
    }
}
