//! `connectby`: a depth-first walk of a table with a key and a parent key, by one query for each row.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision;
use hashbrown::HashSet;

use super::{Texts, invalid_return_type, query};
use crate::functions::EvalContext;
use crate::functions::framework::define::{int4, string};
use crate::{DataType, Datum};

/// The arguments of a `connectby` call. Names are fragments of SQL, which the caller quotes.
struct Walk<'a> {
    context: &'a EvalContext,
    relation: &'a str,
    key: &'a str,
    parent: &'a str,
    order: Option<&'a str>,
    /// The separator of the keys in the column of branches, if there is one.
    delimiter: Option<&'a str>,
    columns: &'a [DataType],
}

/// Returns the rows of `connectby`: key, parent key, level, and optionally branch and position.
pub(super) fn rows(context: &EvalContext, args: &[Datum], columns: &[DataType]) -> Result<Vec<Texts>> {
    let has_order = !matches!(args[4], Datum::Int4(_));
    let rest = &args[3 + usize::from(has_order)..];
    let walk = Walk {
        context,
        relation: string(&args[0])?,
        key: string(&args[1])?,
        parent: string(&args[2])?,
        order: has_order.then(|| string(&args[3])).transpose()?,
        delimiter: rest.get(2).map(string).transpose()?,
        columns,
    };
    walk.check_columns()?;
    walk.run(string(&rest[0])?, int4(&rest[1])?)
}

impl Walk<'_> {
    fn check_columns(&self) -> Result<()> {
        let columns = self.columns;
        let count = 3 + usize::from(self.delimiter.is_some()) + usize::from(self.order.is_some());
        Err(invalid_return_type(if columns.len() != count {
            "Query-specified return tuple has wrong number of columns."
        } else if !columns[0].same_type(columns[1]) {
            "First two columns must be the same type."
        } else if !columns[2].same_type(DataType::INT4) {
            "Third column must be type integer."
        } else if self.delimiter.is_some() && !columns[3].same_type(DataType::TEXT) {
            "Fourth column must be type text."
        } else if self.order.is_some() && !columns[count - 1].same_type(DataType::INT4) {
            let ordinal = if count == 5 { "fifth" } else { "fourth" };
            let message =
                format!("query-specified return tuple not valid for Connectby: {ordinal} column must be type integer");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        } else {
            return Ok(());
        }))
    }

    /// Walks the hierarchy from the key `start`. A `max_depth` that is not positive is no limit.
    fn run(&self, start: &str, max_depth: i32) -> Result<Vec<Texts>> {
        let mut rows = Vec::new();
        let mut path = Vec::<String>::new();
        let mut ancestors = HashSet::new();
        let mut pending = vec![(0, Some(start.to_owned()), None)];
        while let Some((level, key, parent)) = pending.pop() {
            supervision::poll()?;
            path.drain(level..).for_each(|left| _ = ancestors.remove(&left));
            if key.as_ref().is_some_and(|key| !ancestors.insert(key.clone())) {
                return Err(SqlError::new(SqlState::new("42P19"), "infinite recursion detected"));
            }
            path.extend(key.clone());
            if let Some(key) = key.as_ref().filter(|_| max_depth <= 0 || level < max_depth as usize) {
                let children = self.children(key)?.into_iter().rev();
                pending.extend(children.map(|mut row| (level + 1, row[0].take(), row[1].take())));
            }
            let mut row = vec![key, parent, Some(level.to_string())];
            row.extend(self.delimiter.map(|delimiter| Some(path.join(delimiter))));
            row.extend(self.order.map(|_| Some((rows.len() + 1).to_string())));
            rows.push(row);
        }
        Ok(rows)
    }

    /// The key and the parent key of each child.
    fn children(&self, of: &str) -> Result<Vec<Texts>> {
        let Self { relation, key, parent, .. } = self;
        let literal = of.replace('\\', "\\\\").replace('\'', "''");
        let order = self.order.map(|order| format!(" ORDER BY {order}")).unwrap_or_default();
        let sql = format!(
            "SELECT {key}, {parent} FROM {relation} WHERE {parent} = E'{literal}' AND {key} IS NOT NULL AND {key} <> {parent}{order}"
        );
        let (types, rows) = query(self.context, &sql)?;
        if !rows.is_empty() && types.len() < 2 {
            return Err(invalid_return_type("Query must return at least two columns."));
        }
        for ((given, wanted), field) in types.iter().zip(self.columns).zip(["key", "parent key"]) {
            if !rows.is_empty() && !given.same_type(*wanted) {
                let given = given.name(self.context);
                let wanted = wanted.name(self.context);
                return Err(invalid_return_type(format!(
                    "SQL {field} field type {given} does not match return {field} field type {wanted}."
                )));
            }
        }
        Ok(rows)
    }
}
