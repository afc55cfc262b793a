//! Queries and the entries of FROM.

use super::{Print, Printer};
use crate::ast::{
    Alias, Cte, Direction, Expr, ExprKind, FromFunctions, FromItem, Grouping, Join, JoinCondition, JoinKind, Literal,
    LockWait, Locking, OrderBy, Persistence, Query, QueryBody, Select, SetOperator, Target, With,
};

impl Print for Query {
    fn print(&self, out: &mut Printer) {
        let margin = out.margin;
        out.with_clause(&self.with);
        if !matches!(self.body, QueryBody::SetOperation { .. }) {
            out.spelled(" ", "").margin += 8;
        }
        match &self.body {
            QueryBody::Select(select) => out.node(select),
            QueryBody::Values(rows) => out.text("VALUES ").separated(", ", rows, |out, row| {
                let comma = if out.style.indents { "," } else { ", " };
                out.text("(").separated(comma, row, |out, value| value.print(out)).text(")");
            }),
            QueryBody::SetOperation { op, all, left, right } if out.style.indents => {
                let nests = |side: &Query, same: Option<(SetOperator, bool)>| {
                    side.is_bare()
                        && matches!(side.body, QueryBody::SetOperation { op, all, .. } if Some((op, all)) != same)
                };
                match nests(left, Some((*op, *all))) {
                    true => out.text("(").indented(left).text(") "),
                    false => out.set_operand(left, 0).break_line(),
                };
                out.text(op.name()).text_if(*all, " ALL");
                match nests(right, None) {
                    true => out.text(" (").indented(right).text(")"),
                    false => out.break_line().set_operand(right, 0),
                }
            }
            QueryBody::SetOperation { op, all, left, right } => {
                out.set_operand(left, tightness(*op)).text(" ").text(op.name()).text_if(*all, " ALL");
                out.text(" ").set_operand(right, tightness(*op) + 1)
            }
        };
        if !self.order_by.is_empty() {
            out.line(2).clause("ORDER BY ", &self.order_by);
        }
        match &self.limit {
            Some(limit) if self.with_ties => out
                .on_line(1, "OFFSET ", &self.offset)
                .line(1)
                .text("FETCH FIRST (")
                .node(limit)
                .text(") ROWS WITH TIES"),
            Some(limit) if out.style.indents && limit.as_literal() == Some(&Literal::Null) => {
                out.on_line(1, "OFFSET ", &self.offset).line(1).text("LIMIT ALL")
            }
            limit if out.style.indents => out.on_line(1, "OFFSET ", &self.offset).on_line(1, "LIMIT ", limit),
            limit => out.on_line(1, "LIMIT ", limit).on_line(1, "OFFSET ", &self.offset),
        };
        for lock in &self.locking {
            out.line(1).node(lock);
        }
        out.margin = margin;
    }
}

fn tightness(op: SetOperator) -> u8 {
    u8::from(op == SetOperator::Intersect)
}

impl Printer {
    /// Prints a clause on a line of its own, if there is one.
    pub(super) fn on_line(&mut self, indent: usize, keyword: &str, node: &Option<impl Print>) -> &mut Self {
        match node {
            Some(node) => self.line(indent).text(keyword).node(node),
            None => self,
        }
    }

    /// Prints a node. In the indented style, the node gets its own lines with deeper indentation.
    fn indented(&mut self, node: &impl Print) -> &mut Self {
        self.margin += 8;
        self.break_line().node(node).margin -= 8;
        self.break_line()
    }

    /// Prints keys of a sort or a grouping.
    pub(super) fn keys(&mut self, keys: &[Expr]) -> &mut Self {
        self.separated(", ", keys, |out, key| _ = out.key(key))
    }

    /// Prints a comma-separated list, with each node after the first on a new line.
    pub(super) fn lines(&mut self, nodes: &[impl Print]) -> &mut Self {
        for (index, node) in nodes.iter().enumerate() {
            if index > 0 {
                self.text(",").line(4);
            }
            self.node(node);
        }
        self
    }

    /// Prints an operand of a set operation. The operand is parenthesized if it has clauses, or if its own operator has
    /// lower precedence.
    fn set_operand(&mut self, query: &Query, least: u8) -> &mut Self {
        let is_enclosed =
            !query.is_bare() || matches!(query.body, QueryBody::SetOperation { op, .. } if tightness(op) < least);
        self.text_if(is_enclosed, "(").node(query).text_if(is_enclosed, ")")
    }

    /// Prints the WITH clause and a space, if there is one.
    pub(super) fn with_clause(&mut self, with: &Option<With>) -> &mut Self {
        match with {
            Some(with) => {
                self.spelled(" WITH ", "WITH ").text_if(with.recursive, "RECURSIVE ").margin += 8;
                self.list(&with.ctes).margin -= 8;
                self.text(" ").break_line()
            }
            None => self,
        }
    }

    /// Prints a function call in FROM, where a cast must also be written like a call.
    fn table_function(&mut self, call: &Expr) -> &mut Self {
        match &call.kind {
            ExprKind::Cast { operand, to } => self.text("CAST(").node(operand).text(" AS ").node(to).text(")"),
            _ => self.node(call),
        }
    }
}

impl Print for Cte {
    fn print(&self, out: &mut Printer) {
        out.node(&self.name).parenthesized_clause("", &self.columns).text(match self.materialized {
            None => " AS (",
            Some(true) => " AS MATERIALIZED (",
            Some(false) => " AS NOT MATERIALIZED (",
        });
        out.break_line().node(&self.body).break_line().text(")");
        if let Some(search) = &self.search {
            out.text(if search.breadth_first { " SEARCH BREADTH" } else { " SEARCH DEPTH" }).text(" FIRST BY ");
            out.list(&search.columns).text(" SET ").node(&search.sequence);
        }
        if let Some(cycle) = &self.cycle {
            out.text(" CYCLE ").list(&cycle.columns).text(" SET ").node(&cycle.mark);
            // The grammar takes `type 'text'` here, and no other cast.
            for (keyword, value) in
                cycle.values.iter().flat_map(|(found, other)| [(" TO ", found), (" DEFAULT ", other)])
            {
                match &value.kind {
                    ExprKind::Cast { operand, to } if matches!(operand.as_literal(), Some(Literal::String(_))) => {
                        out.text(keyword).node(to).text(" ").node(operand)
                    }
                    _ => out.text(keyword).operand(value),
                };
            }
            out.text(" USING ").node(&cycle.path);
        }
    }
}

impl Print for Select {
    fn print(&self, out: &mut Printer) {
        out.text("SELECT");
        if let Some(keys) = &self.distinct {
            out.text(" DISTINCT").text_if(!keys.is_empty(), " ON (").keys(keys).text_if(!keys.is_empty(), ")");
        }
        for (index, target) in self.targets.iter().enumerate() {
            // CASE begins a line by itself.
            let is_case = matches!(target.expr.kind, ExprKind::Case { .. });
            if index == 0 || is_case { out.text_if(index > 0, ",").text(" ") } else { out.text(",").line(4) }
                .node(target);
        }
        if let Some(into) = &self.into {
            out.text(" INTO ").text_if(into.persistence == Persistence::Temporary, "TEMPORARY ");
            out.text_if(into.persistence == Persistence::Unlogged, "UNLOGGED ").text("TABLE ").node(&into.name);
        }
        if !self.from.is_empty() {
            out.line(3).text("FROM ").lines(&self.from);
        }
        out.on_line(2, "WHERE ", &self.filter);
        if !self.group_by.is_empty() {
            out.line(2).text("GROUP BY ").text_if(self.group_distinct, "DISTINCT ").list(&self.group_by);
        }
        out.on_line(1, "HAVING ", &self.having);
        if !self.windows.is_empty() {
            out.line(2).text("WINDOW ");
        }
        out.separated(", ", &self.windows, |out, (name, window)| _ = out.node(name).text(" AS ").node(window));
    }
}

impl Print for Target {
    fn print(&self, out: &mut Printer) {
        out.node(&self.expr).optional(" AS ", &self.alias);
    }
}

impl Print for Grouping {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Expr(expr) => out.key(expr),
            Self::Empty => out.text("()"),
            Self::Rollup(exprs) => out.spelled("ROLLUP(", "ROLLUP (").keys(exprs).text(")"),
            Self::Cube(exprs) => out.spelled("CUBE(", "CUBE (").keys(exprs).text(")"),
            Self::Sets(sets) => out
                .text("GROUPING SETS (")
                .separated(", ", sets, |out, set| {
                    let is_enclosed = out.style.indents
                        && matches!(set, Self::Expr(key) if !matches!(key.kind, ExprKind::Row { explicit: false, .. }));
                    out.text_if(is_enclosed, "(").node(set).text_if(is_enclosed, ")");
                })
                .text(")"),
        };
    }
}

impl Print for OrderBy {
    fn print(&self, out: &mut Printer) {
        out.key(&self.expr);
        let usual = match self.direction {
            Direction::Using(_) => None,
            _ => Some(matches!(self.direction, Direction::Descending)),
        };
        let nulls_first = self.nulls_first.filter(|first| !out.style.indents || usual != Some(*first));
        match &self.direction {
            Direction::Default => &mut *out,
            Direction::Ascending => out.spelled("", " ASC"),
            Direction::Descending => out.text(" DESC"),
            Direction::Using(op) => out.text(" USING ").node(op),
        };
        out.text_if(nulls_first == Some(true), " NULLS FIRST").text_if(nulls_first == Some(false), " NULLS LAST");
    }
}

impl Print for Locking {
    fn print(&self, out: &mut Printer) {
        out.text(self.strength.clause()).clause(" OF ", &self.of).text(match self.wait {
            LockWait::Wait => "",
            LockWait::SkipLocked => " SKIP LOCKED",
            LockWait::NoWait => " NOWAIT",
        });
    }
}

impl Print for FromItem {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Relation { relation, alias, sample } => {
                let before = if out.style.indents { " " } else { " AS " };
                out.node(relation).optional(before, alias);
                if let Some(sample) = sample {
                    out.text(" TABLESAMPLE ").node(&sample.method).text(" ").parenthesized(&sample.args);
                    out.optional(" REPEATABLE (", &sample.seed).text_if(sample.seed.is_some(), ")");
                }
            }
            Self::Subquery { lateral, query, alias, .. } => {
                let before = if out.style.indents { " " } else { " AS " };
                out.text_if(*lateral, "LATERAL ").text("(").node(query).text(")").optional(before, alias);
            }
            Self::Functions(functions) => functions.print(out),
            Self::Join(join) => join.print(out),
        }
    }
}

impl Print for Alias {
    fn print(&self, out: &mut Printer) {
        let before = if out.style.indents { "" } else { " " };
        out.node(&self.name).parenthesized_clause(before, &self.columns);
    }
}

impl Print for FromFunctions {
    fn print(&self, out: &mut Printer) {
        out.text_if(self.lateral, "LATERAL ").text_if(self.rows_from, "ROWS FROM (");
        out.separated(", ", &self.functions, |out, (call, columns)| {
            out.table_function(call).parenthesized_clause(" AS ", columns);
        });
        let (before, space) = if out.style.indents { (" ", "") } else { (" AS ", " ") };
        out.text_if(self.rows_from, ")").text_if(self.ordinality, " WITH ORDINALITY").optional(before, &self.alias);
        out.parenthesized_clause(if self.alias.is_some() { space } else { " AS " }, &self.definitions);
    }
}

impl Print for Join {
    fn print(&self, out: &mut Printer) {
        let is_enclosed = self.alias.is_none() && out.style.parenthesizes;
        out.text_if(self.alias.is_some() || is_enclosed, "(").node(&self.left).line(5);
        out.text_if(matches!(self.condition, JoinCondition::Cross), "CROSS ");
        out.text_if(matches!(self.condition, JoinCondition::Natural), "NATURAL ").text(match self.kind {
            JoinKind::Inner => "JOIN ",
            JoinKind::Left => "LEFT JOIN ",
            JoinKind::Right => "RIGHT JOIN ",
            JoinKind::Full => "FULL JOIN ",
        });
        let is_nested = !out.style.parenthesizes && matches!(&self.right, FromItem::Join(join) if join.alias.is_none());
        out.text_if(is_nested, "(").node(&self.right).text_if(is_nested, ")");
        match &self.condition {
            JoinCondition::Cross | JoinCondition::Natural => {}
            JoinCondition::On(condition) if out.style.parenthesizes => _ = out.text(" ON (").node(condition).text(")"),
            JoinCondition::On(condition) => _ = out.text(" ON ").node(condition),
            JoinCondition::Using { columns, alias } => {
                _ = out.text(" USING ").parenthesized(columns).optional(" AS ", alias)
            }
        }
        out.optional(") AS ", &self.alias).text_if(is_enclosed, ")");
    }
}
