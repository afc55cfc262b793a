//! `connectby`: a depth-first walk of a table with a key and a parent key, by one query for each row.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision;
use alluvium_types::functions::framework::define::{int4, string};
use alluvium_types::{DataType, Datum};
use hashbrown::HashSet;

use super::{Texts, invalid_query, invalid_return_type, mismatch, query};
use crate::reach::SnapshotContext;

/// The arguments of a `connectby` call. Names are fragments of SQL, which the caller quotes.
struct Walk<'a> {
    context: &'a SnapshotContext<'a>,
    relation: &'a str,
    key: &'a str,
    parent: &'a str,
    order: Option<&'a str>,
    /// The separator of the keys in the column of branches, if there is one.
    delimiter: Option<&'a str>,
    columns: &'a [DataType],
}

/// Returns the rows of `connectby`: key, parent key, level, and optionally branch and position.
pub(crate) fn rows(context: &SnapshotContext<'_>, args: &[Datum], columns: &[DataType]) -> Result<Vec<Texts>> {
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
        let detail = if columns.len() != count {
            format!("Return row must have {count} columns, not {}.", columns.len())
        } else if !columns[2].same_type(DataType::INT4) {
            "Third return column (depth) must be type integer.".to_owned()
        } else if self.delimiter.is_some() && !columns[3].same_type(DataType::TEXT) {
            "Fourth return column (branch) must be type text.".to_owned()
        } else if self.order.is_some() && !columns[count - 1].same_type(DataType::INT4) {
            format!("{} return column (serial) must be type integer.", if count == 5 { "Fifth" } else { "Fourth" })
        } else {
            return Ok(());
        };
        Err(invalid_return_type("connectby", detail))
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
            return Err(invalid_query("connectby source data", "The query must return at least two columns."));
        }
        for ((given, wanted), field) in types.iter().zip(self.columns).zip(["key", "parent key"]) {
            if !rows.is_empty()
                && let Some([given, wanted]) = mismatch(*given, *wanted, self.context)
            {
                let detail = format!("Source {field} type {given} does not match return {field} type {wanted}.");
                return Err(invalid_return_type("connectby", detail));
            }
        }
        Ok(rows)
    }
}
