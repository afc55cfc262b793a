//! The rows of JSON_TABLE. A nested path is joined to its parent as by LEFT JOIN, and siblings follow each other as in UNION ALL.

use alluvium_base::error::Result;

use crate::functions::documents::jsonpath;
use crate::functions::framework::define::{array, boolean};
use crate::functions::{FunctionRows, TableBody, TableFunction, TableFunctionRef, ValueContext};
use crate::{Array, BaseType, DataType as T, Datum, Parts, Row};

static ROWS: TableFunction = TableFunction {
    name: "json_table",
    args: &[T::JSONB, T::JSONB, T::array_of(BaseType::Text), T::array_of(BaseType::Int4), T::BOOL],
    columns: &[
        ("items", T::array_of(BaseType::Jsonb)),
        ("ordinals", T::array_of(BaseType::Int4)),
        ("variables", T::JSONB),
    ],
    body: TableBody::Plain(open),
};

/// Returns the function behind JSON_TABLE. Its arguments are the document, the variables, the paths, the position of
/// each path's parent, and ERROR ON ERROR. Each result row has an item and an ordinal for each path, and the variables.
/// The item and the ordinal are null if the path does not contribute to the row.
pub fn table_rows() -> TableFunctionRef {
    TableFunctionRef::builtin(&ROWS)
}

/// Produces the rows of JSON_TABLE by a depth-first walk over the items of its paths.
struct Rows {
    context: ValueContext,
    variables: Datum,
    paths: Vec<Datum>,
    /// The paths nested in each path.
    children: Vec<Vec<usize>>,
    fails: bool,
    /// The open paths, outermost first.
    stack: Vec<Level>,
}

/// The iteration state of one JSON_TABLE path.
struct Level {
    path: usize,
    rest: std::vec::IntoIter<jsonpath::Selected>,
    /// The current item; null before the first.
    item: Datum,
    ordinal: i32,
    /// Number of nested paths that have been opened for the item.
    opened: usize,
    /// Whether a row has been produced for the current item.
    is_shown: bool,
}

fn open(context: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    let paths = array(&args[2])?.elements.clone();
    let mut children = vec![Vec::new(); paths.len()];
    for (at, parent) in array(&args[3])?.elements.iter().enumerate() {
        if let Some(parent) = parent.as_i64().and_then(|parent| usize::try_from(parent).ok()) {
            children[parent].push(at);
        }
    }
    let mut rows = Rows {
        context: context.clone(),
        variables: args[1].clone(),
        paths,
        children,
        fails: boolean(&args[4])?,
        stack: Vec::new(),
    };
    if !args[0].is_null() {
        rows.open_path(0, args[0].clone())?;
    }
    Ok(Box::new(std::iter::from_fn(move || rows.next_row().transpose())))
}

impl Rows {
    fn open_path(&mut self, path: usize, document: Datum) -> Result<()> {
        let items = match jsonpath::select(&[document, self.paths[path].clone(), self.variables.clone()], &self.context)
        {
            Err(error) if !self.fails && error.code().starts_with("22") => Vec::new(),
            items => items?,
        };
        let opened = self.children[path].len();
        self.stack.push(Level { path, rest: items.into_iter(), item: Datum::Null, ordinal: 0, opened, is_shown: true });
        Ok(())
    }

    fn next_row(&mut self) -> Result<Option<Row>> {
        while let Some(level) = self.stack.last_mut() {
            if let Some(&child) = self.children[level.path].get(level.opened) {
                level.opened += 1;
                let item = level.item.clone();
                self.open_path(child, item)?;
            } else if !level.is_shown {
                return self.show().map(Some);
            } else if let Some(item) = level.rest.next() {
                level.item = Datum::Jsonb(item.json);
                level.opened = 0;
                level.is_shown = false;
                level.ordinal += 1;
            } else {
                self.stack.pop();
            }
        }
        Ok(None)
    }

    fn show(&mut self) -> Result<Row> {
        let mut items = vec![Datum::Null; self.paths.len()];
        let mut ordinals = vec![Datum::Null; self.paths.len()];
        for level in &mut self.stack {
            level.is_shown = true;
            (items[level.path], ordinals[level.path]) = (level.item.clone(), Datum::Int4(level.ordinal));
        }
        // The items are shared parts of one document. Counted for each level, they could exceed the limit that the document obeys.
        let items = Array::unchecked_list(T::JSONB, items);
        Ok(vec![items, Parts::of(ordinals)?.into_list(T::INT4), self.variables.clone()])
    }
}
