//! Display of a view's columns without the name of their table.
//!
//! PostgreSQL omits that name in the outermost query of a view, if its FROM clause has a single entry. Subqueries keep all names.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{
    ColumnRef, Expr, ExprKind, FromItem, Grouping, Ident, OrderBy, Over, Query, QueryBody, Select, Window,
};
use alluvium_syntax::{VisitorMut, Walk};
use hashbrown::HashSet;

/// Removes the table names that the columns of a view's query do not need. All outputs of the query must have aliases.
pub(super) fn omit(query: &mut Query) -> Result<()> {
    let QueryBody::Select(select) = &query.body else { return Ok(()) };
    if !matches!(select.from.as_slice(), [only] if !matches!(only, FromItem::Join(_))) {
        return Ok(());
    }
    let hidden = hidden_columns(select);
    query.walk_mut(&mut Prefixes { hidden, entry: None, depth: 0 })
}

/// Returns the names that mean something else than the column when they stand alone in ORDER BY or DISTINCT ON, because an
/// output has the name.
fn hidden_columns(select: &Select) -> HashSet<String> {
    let has_sets = select.group_by.iter().any(|key| !matches!(key, Grouping::Expr(_)));
    let mut selected = HashSet::new();
    let mut hidden = HashSet::new();
    for target in &select.targets {
        let column = match &target.expr.kind {
            ExprKind::Column(ColumnRef { parts, star: false }) => parts.last().map(|column| &column.name),
            _ => None,
        };
        // Under grouping sets, two outputs of the same column can differ.
        let is_repeated = has_sets && !selected.insert(column);
        let name = target.alias.as_ref().map(|alias| &alias.name);
        hidden.extend(name.filter(|_| name != column || is_repeated).cloned());
    }
    hidden
}

/// A visitor that removes the prefixes of the outermost query, and puts them back in the sort keys that need them.
struct Prefixes {
    /// The result of [`hidden_columns`].
    hidden: HashSet<String>,
    /// The prefix that has been removed.
    entry: Option<Ident>,
    /// The number of queries around the visited node.
    depth: usize,
}

impl Prefixes {
    fn restore(&self, key: &mut Expr) {
        if let ExprKind::Column(ColumnRef { parts, star: false }) = &mut key.kind
            && matches!(parts.as_slice(), [column] if self.hidden.contains(&column.name))
            && let Some(entry) = &self.entry
        {
            parts.insert(0, entry.clone());
        }
    }

    fn restore_in_order(&self, keys: &mut [OrderBy]) {
        keys.iter_mut().for_each(|key| self.restore(&mut key.expr));
    }

    fn restore_in_window(&self, window: &mut Window) {
        window.partition_by.iter_mut().for_each(|key| self.restore(key));
        self.restore_in_order(&mut window.order_by);
    }
}

impl VisitorMut for Prefixes {
    fn query(&mut self, _: &mut Query) -> Result<()> {
        self.depth += 1;
        Ok(())
    }

    fn after_query(&mut self, query: &mut Query) -> Result<()> {
        self.depth -= 1;
        if self.depth == 0
            && let QueryBody::Select(select) = &mut query.body
        {
            select.distinct.iter_mut().flatten().for_each(|key| self.restore(key));
            select.windows.iter_mut().for_each(|(_, window)| self.restore_in_window(window));
            self.restore_in_order(&mut query.order_by);
        }
        Ok(())
    }

    fn column(&mut self, column: &mut ColumnRef) -> Result<()> {
        if self.depth == 1 && !column.star && column.parts.len() == 2 {
            self.entry = Some(column.parts.remove(0));
        }
        Ok(())
    }

    /// PostgreSQL also keeps the prefixes in the keys of aggregates and windows, although outputs are not visible there.
    fn after_expr(&mut self, expr: &mut Expr) -> Result<()> {
        if self.depth == 1
            && let ExprKind::Call(call) = &mut expr.kind
        {
            self.restore_in_order(&mut call.order_by);
            if let Some(Over::Window(window)) = &mut call.over {
                self.restore_in_window(window);
            }
        }
        Ok(())
    }
}
