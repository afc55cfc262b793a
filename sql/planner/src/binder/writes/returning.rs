//! RETURNING, and its names `old` and `new`.
//!
//! The written table's own columns hold the new row, or the deleted one. The old values of an updated row get further column ids.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{self, ColumnRef};
use alluvium_syntax::{Visitor, Walk};
use alluvium_types::{DataType, Datum};

use crate::binder::names::{Clause, Item, ItemColumns, Level, Namespace, Scope};
use crate::binder::{Binder, Output};
use crate::logical::rel::Scan;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::rewrite::simplify::substitute;

/// The kind of change that produced the rows of RETURNING.
#[derive(Clone, Copy)]
pub(crate) enum Change {
    /// An INSERT, with the column that indicates whether ON CONFLICT updated the row.
    Insert(Option<ColumnId>),
    Update,
    Delete,
    /// A MERGE, with the column of `merge_action()`.
    Merge(ColumnId),
}

/// A bound RETURNING clause.
#[derive(Default)]
pub(crate) struct Returned {
    pub returning: Option<Vec<(ColumnId, Scalar)>>,
    /// The first of the columns that hold the old row, if they can be named.
    pub old_first: Option<ColumnId>,
    pub output: Vec<Output>,
}

/// A visitor that detects whether a RETURNING list may refer to the `old` or `new` row by a given name.
struct Mention<'a> {
    name: &'a str,
    /// Whether the name alone means a column.
    is_column: bool,
    found: bool,
}

impl Visitor for Mention<'_> {
    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        let is_alone = column.parts.len() == 1 && !column.star;
        self.found |= column.parts.first().is_some_and(|part| part.name == self.name) && !(is_alone && self.is_column);
        Ok(())
    }
}

/// The table whose written rows a RETURNING clause reads.
#[derive(Clone, Copy)]
pub(crate) struct ReturningTarget<'a> {
    /// The entry of the namespace that shows the rows of `scan`.
    pub(crate) item: usize,
    pub(crate) scan: &'a Scan,
    pub(crate) change: Change,
}

impl Binder<'_> {
    /// Binds a RETURNING clause.
    pub(crate) fn returning(
        &mut self,
        clause: &ast::Returning,
        written: ReturningTarget<'_>,
        namespace: &Namespace,
        parent: Option<&Scope<'_>>,
    ) -> Result<Returned> {
        let ReturningTarget { item: target, scan, change } = written;
        if clause.targets.is_empty() {
            return Ok(Returned::default());
        }
        let level = Level::default();
        let scope = Scope { namespace, parent, level: &level, clause: Clause::Returning };
        let names = [self.row_name(clause, true, &scope)?, self.row_name(clause, false, &scope)?];
        let has_old_values = names[0].is_some() && !matches!(change, Change::Delete | Change::Insert(None));
        let old_first = has_old_values.then(|| self.columns.add_table(&scan.table, "old"));
        let mut widened = None;
        let mut markers = Vec::new();
        for (name, is_old) in names.into_iter().zip([true, false]) {
            let Some(name) = name else { continue };
            let marker = self.columns.add(DataType::BYTEA, name);
            let exists = self.row_exists(change, is_old);
            let target = &namespace.items[target];
            let mut item = self.returned_row(name, target, scan, old_first.filter(|_| is_old), &exists);
            // An update may have moved the row from another partition.
            let is_known = !(is_old && has_old_values && scan.table.is_partitioned());
            let table = target.system_column("tableoid")?;
            item.returned_table = table.map(|table| is_known.then(|| Box::new(only_if(&exists, table))));
            self.record_returned_row(target, is_old, &mut item)?;
            markers.push((marker, only_if(&exists, Scalar::bool(true))));
            let added = Namespace { items: vec![Item { marker: Some(marker), ..item }], merged: Some(Vec::new()) };
            widened.get_or_insert_with(|| namespace.clone()).join(added)?;
        }
        let scope = Scope { namespace: widened.as_ref().unwrap_or(namespace), ..scope };
        let mut exprs = Vec::new();
        let mut output = Vec::new();
        for item in self.select_list(&clause.targets, &scope)? {
            let mut scalar = self.settle(item.scalar)?;
            substitute(&mut scalar, &markers);
            if let Some(first) = old_first {
                // An old value takes the same privileges and policies as the column itself.
                scalar.for_each_column(&mut |id| {
                    if (first..first + scan.table.columns.len()).contains(&id) {
                        self.accesses.read_column(scan.first + (id - first));
                    }
                });
            }
            let origin = match &scalar {
                Scalar::Column { id, .. } => self.columns.infos[*id].origin,
                _ => None,
            };
            let id = self.columns.add(scalar.data_type(), &item.name);
            self.columns.infos[id].origin = origin;
            exprs.push((id, scalar));
            output.push(Output { name: item.name, id });
        }
        if exprs.is_empty() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "RETURNING must have at least one column"));
        }
        Ok(Returned { returning: Some(exprs), old_first, output })
    }

    /// The name of the old or the new row, if the list needs it. A table or a variable called `old` or `new` keeps its name.
    fn row_name<'a>(&self, clause: &'a ast::Returning, is_old: bool, scope: &Scope<'_>) -> Result<Option<&'a str>> {
        let (given, other, usual) =
            if is_old { (&clause.old, &clause.new, "old") } else { (&clause.new, &clause.old, "new") };
        let name = match given {
            Some(given) if scope.namespace.item(None, &given.name).is_some() => {
                let message = format!("table name \"{}\" specified more than once", given.name);
                return Err(self.place(SqlError::new(SqlState::DUPLICATE_ALIAS, message), given.pos));
            }
            Some(given) => given.name.as_str(),
            None => {
                let is_column = !matches!(scope.namespace.column(usual), Ok(None));
                let mut mention = Mention { name: usual, is_column, found: false };
                clause.walk(&mut mention)?;
                let is_taken = || {
                    scope.item(None, usual).is_some()
                        || self.has_variable(usual)
                        || other.as_ref().is_some_and(|other| other.name == usual)
                };
                if !mention.found || is_taken() {
                    return Ok(None);
                }
                usual
            }
        };
        Ok(Some(name))
    }

    /// The condition under which a returned row has an old, or a new, version.
    fn row_exists(&self, change: Change, is_old: bool) -> Scalar {
        match change {
            Change::Insert(Some(updated)) if is_old => self.columns.scalar(updated),
            Change::Insert(_) => Scalar::bool(!is_old),
            Change::Update => Scalar::bool(true),
            Change::Delete => Scalar::bool(is_old),
            Change::Merge(action) => {
                let value = Datum::text(if is_old { "INSERT" } else { "DELETE" });
                let list = vec![Scalar::Literal { value, data_type: DataType::TEXT }];
                Scalar::InList { expr: Box::new(self.columns.scalar(action)), list, negated: true }
            }
        }
    }

    /// Builds the FROM item that exposes the target's columns to RETURNING as `name`. If `first` is given, the values
    /// come from the columns that start at that id.
    fn returned_row(&self, name: &str, target: &Item, scan: &Scan, first: Option<ColumnId>, exists: &Scalar) -> Item {
        let moved = |first| scan.columns().enumerate().map(move |(at, id)| (id, self.columns.scalar(first + at)));
        let moved: Vec<_> = first.into_iter().flat_map(moved).collect();
        let mut columns = Vec::new();
        target.for_each_column(&mut |name, mut scalar| {
            substitute(&mut scalar, &moved);
            columns.push((name.to_owned(), only_if(exists, scalar)));
        });
        let is_table = matches!(target.columns, ItemColumns::Table(_));
        let row = if is_table { self.names_of_rows(scan.table.oid) } else { target.row.clone() };
        Item { row, ..Item::new(name.to_owned(), None, ItemColumns::Listed(Arc::from(columns)), None) }
    }
}

/// The value where the condition holds, and NULL elsewhere.
fn only_if(condition: &Scalar, value: Scalar) -> Scalar {
    if matches!(condition, Scalar::Literal { value: Datum::Bool(true), .. }) {
        return value;
    }
    let data_type = value.data_type();
    Scalar::Case { branches: vec![(condition.clone(), value)], otherwise: None, data_type }
}
