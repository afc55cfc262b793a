//! Queries: WITH, SELECT, VALUES, set operations, and the clauses that sort, limit and lock their rows.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::ast::{
    ColumnRef, Cte, CycleClause, Direction, Expr, ExprKind, FromItem, Grouping, Literal, LockStrength, LockWait,
    Locking, OrderBy, Persistence, Pos, Query, QueryBody, SearchClause, Select, SelectInto, SetOperator, Target, With,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses a query with all its clauses.
    pub(crate) fn query(&mut self) -> Result<Box<Query>> {
        self.nested(|parser| {
            let with = parser.with()?;
            parser.query_after_with(with)
        })
    }

    pub(super) fn query_after_with(&mut self, with: Option<With>) -> Result<Box<Query>> {
        let mut query = self.set_operations(false)?;
        self.query_clauses(&mut query)?;
        if let Some(with) = with {
            self.refuse_second(query.with.is_some(), "WITH", with.pos)?;
            query.with = Some(with);
        }
        Ok(query)
    }

    /// Parses `[WITH [RECURSIVE] …]`.
    pub(super) fn with(&mut self) -> Result<Option<With>> {
        let pos = self.pos();
        if !self.eat(Kw::With) {
            return Ok(None);
        }
        let recursive = !self.at_offset(1, Kw::As) && !self.at_offset(1, Tk::LParen) && self.eat(Kw::Recursive);
        Ok(Some(With { recursive, ctes: self.list(Self::cte)?, pos }))
    }

    fn cte(&mut self) -> Result<Cte> {
        let name = self.ident()?;
        let columns = self.optional_ident_list()?;
        self.expect(Kw::As)?;
        let materialized = if self.eat([Kw::Not, Kw::Materialized]) {
            Some(false)
        } else {
            self.eat(Kw::Materialized).then_some(true)
        };
        let body = self.parenthesized(Self::dml)?;
        let search = self.after(Kw::Search, Self::search_clause)?;
        let cycle = self.after(Kw::Cycle, Self::cycle_clause)?;
        Ok(Cte { name, columns, materialized, body, search, cycle })
    }

    fn search_clause(&mut self) -> Result<Box<SearchClause>> {
        let breadth_first = self.expect_one_of(&[(Kw::Depth, false), (Kw::Breadth, true)])?;
        self.expect([Kw::First, Kw::By])?;
        let columns = self.list(Self::ident)?;
        self.expect(Kw::Set)?;
        Ok(Box::new(SearchClause { breadth_first, columns, sequence: self.ident()? }))
    }

    fn cycle_clause(&mut self) -> Result<Box<CycleClause>> {
        let columns = self.list(Self::ident)?;
        self.expect(Kw::Set)?;
        let mark = self.ident()?;
        let values = self.after(Kw::To, |parser| {
            let found = parser.operand()?;
            parser.expect(Kw::Default)?;
            Ok((found, parser.operand()?))
        })?;
        self.expect(Kw::Using)?;
        Ok(Box::new(CycleClause { columns, mark, values, path: self.ident()? }))
    }

    /// Parses a chain of set operations, or only of INTERSECT, which binds tighter.
    fn set_operations(&mut self, only_intersect: bool) -> Result<Box<Query>> {
        let mut left = self.simple_query()?;
        loop {
            let op = match self.keyword() {
                Some(Kw::Intersect) => SetOperator::Intersect,
                Some(Kw::Union) if !only_intersect => SetOperator::Union,
                Some(Kw::Except) if !only_intersect => SetOperator::Except,
                _ => return Ok(left),
            };
            self.advance();
            let all = !self.eat(Kw::Distinct) && self.eat(Kw::All);
            let right = if op == SetOperator::Intersect {
                self.simple_query()?
            } else {
                self.nested(|parser| parser.set_operations(true))?
            };
            let pos = left.pos;
            left = Box::new(Query::new(QueryBody::SetOperation { op, all, left, right }, pos));
            self.add_level()?;
        }
    }

    fn simple_query(&mut self) -> Result<Box<Query>> {
        let pos = self.pos();
        let body = if self.at(Tk::LParen) {
            return self.parenthesized(Self::query);
        } else if self.eat(Kw::Values) {
            QueryBody::Values(self.list(|parser| parser.parenthesized_list(Self::expr))?)
        } else if self.eat(Kw::Table) {
            let from = vec![FromItem::Relation { relation: self.relation_ref()?, alias: None, sample: None }];
            QueryBody::Select(Box::new(Select { targets: vec![star(pos)], from, ..Select::default() }))
        } else {
            QueryBody::Select(self.select()?)
        };
        Ok(Box::new(Query::new(body, pos)))
    }

    fn select(&mut self) -> Result<Box<Select>> {
        self.expect(Kw::Select)?;
        let mut select = Box::<Select>::default();
        if !self.eat(Kw::All) && self.eat(Kw::Distinct) {
            select.distinct =
                Some(self.after(Kw::On, |parser| parser.parenthesized_list(Self::expr))?.unwrap_or_default());
        }
        if select.distinct.is_some() || !self.at_end_of_targets() {
            select.targets = self.list(Self::target)?;
        }
        if self.eat(Kw::Into) {
            let persistence = if self.is_name_at(1, |category| category.names_column()) || self.at_offset(1, Kw::Table)
            {
                self.persistence()
            } else {
                Persistence::Permanent
            };
            self.eat(Kw::Table);
            select.into = Some(Box::new(SelectInto { name: self.qualified_name()?, persistence }));
        }
        select.from = self.table_list(Kw::From)?;
        select.filter = self.after(Kw::Where, Self::expr)?;
        if self.eat(Kw::Group) {
            self.expect(Kw::By)?;
            select.group_distinct = !self.eat(Kw::All) && self.eat(Kw::Distinct);
            select.group_by = self.list(Self::grouping)?;
        }
        select.having = self.after(Kw::Having, Self::expr)?;
        if self.eat(Kw::Window) {
            select.windows = self.list(|parser| {
                let name = parser.ident()?;
                parser.expect(Kw::As)?;
                Ok((name, parser.window()?))
            })?;
        }
        Ok(select)
    }

    /// Parses `[[LOCAL | GLOBAL] TEMPORARY | UNLOGGED]`.
    pub(crate) fn persistence(&mut self) -> Persistence {
        let scope = usize::from(matches!(self.keyword(), Some(Kw::Local | Kw::Global)));
        if matches!(self.keyword_at(scope), Some(Kw::Temp | Kw::Temporary)) {
            self.skip(scope + 1);
            return Persistence::Temporary;
        }
        if self.eat(Kw::Unlogged) { Persistence::Unlogged } else { Persistence::Permanent }
    }

    /// Whether the next token follows an output list, which may be empty.
    fn at_end_of_targets(&self) -> bool {
        use Kw::*;
        match self.peek() {
            Tk::Keyword(Into | From | Where | Group | Having | Window | Union | Intersect | Except) => true,
            Tk::Keyword(Order | Limit | Offset | Fetch | For | On | Returning | With | Create | Grant) => true,
            kind => matches!(kind, Tk::End | Tk::Semicolon | Tk::RParen),
        }
    }

    /// Parses an entry of SELECT's or RETURNING's list.
    pub(super) fn target(&mut self) -> Result<Target> {
        let pos = self.pos();
        if self.eat(Tk::Star) {
            return Ok(star(pos));
        }
        let expr = self.target_expr()?;
        let has_alias = self.eat(Kw::As)
            || matches!(self.peek(), Tk::Word | Tk::QuotedName)
            || self.keyword().is_some_and(Kw::is_bare_label);
        Ok(Target { expr, alias: if has_alias { Some(self.label()?) } else { None } })
    }

    /// Parses an entry of GROUP BY.
    pub(super) fn grouping(&mut self) -> Result<Grouping> {
        if self.eat([Tk::LParen, Tk::RParen]) {
            return Ok(Grouping::Empty);
        }
        if self.eat([Kw::Grouping, Kw::Sets]) {
            return self.parenthesized_list(|parser| parser.nested(Self::grouping)).map(Grouping::Sets);
        }
        if self.at_offset(1, Tk::LParen) && self.eat(Kw::Rollup) {
            return self.parenthesized_list(Self::expr).map(Grouping::Rollup);
        }
        if self.at_offset(1, Tk::LParen) && self.eat(Kw::Cube) {
            return self.parenthesized_list(Self::expr).map(Grouping::Cube);
        }
        self.expr().map(Grouping::Expr)
    }

    /// Parses `[ORDER BY …]`.
    pub(super) fn order_by_clause(&mut self) -> Result<Vec<OrderBy>> {
        if !self.eat(Kw::Order) {
            return Ok(Vec::new());
        }
        self.expect(Kw::By)?;
        self.list(Self::order_by_item)
    }

    pub(crate) fn order_by_item(&mut self) -> Result<OrderBy> {
        let expr = self.expr()?;
        let direction = match self.eat_one_of(&[(Kw::Asc, true), (Kw::Desc, false)]) {
            Some(true) => Direction::Ascending,
            Some(false) => Direction::Descending,
            None => self.after(Kw::Using, Self::operator_name)?.map_or(Direction::Default, Direction::Using),
        };
        Ok(OrderBy { expr, direction, nulls_first: self.nulls_order() })
    }

    /// Parses `[NULLS FIRST | NULLS LAST]`, and returns whether nulls come first.
    pub(crate) fn nulls_order(&mut self) -> Option<bool> {
        if self.eat([Kw::Nulls, Kw::First]) { Some(true) } else { self.eat([Kw::Nulls, Kw::Last]).then_some(false) }
    }

    /// Parses ORDER BY, followed by the limit and locking clauses in either order. The query may already have some of
    /// these clauses inside its parentheses.
    fn query_clauses(&mut self, query: &mut Query) -> Result<()> {
        let order_by = self.order_by_clause()?;
        if let Some(first) = order_by.first() {
            self.refuse_second(!query.order_by.is_empty(), "ORDER BY", first.expr.start())?;
            query.order_by = order_by;
        }
        let has_locks = self.locking_clauses(query)?;
        let has_offset = self.offset_clause(query)?;
        self.limit_clause(query)?;
        if !has_offset {
            self.offset_clause(query)?;
        }
        if !has_locks {
            self.locking_clauses(query)?;
        }
        let message = if query.with_ties && query.order_by.is_empty() {
            "WITH TIES cannot be specified without ORDER BY clause"
        } else if query.with_ties && query.locking.iter().any(|lock| lock.wait == LockWait::SkipLocked) {
            "SKIP LOCKED and WITH TIES options cannot be used together"
        } else {
            return Ok(());
        };
        Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
    }

    fn refuse_second(&self, has_one: bool, clause: &str, pos: Pos) -> Result<()> {
        if has_one { Err(self.syntax_error(pos, format!("multiple {clause} clauses not allowed"))) } else { Ok(()) }
    }

    fn offset_clause(&mut self, query: &mut Query) -> Result<bool> {
        let Some(offset) = self.after(Kw::Offset, Self::expr)? else { return Ok(false) };
        self.eat_one_of(&[(Kw::Row, ()), (Kw::Rows, ())]);
        self.refuse_second(query.offset.is_some(), "OFFSET", offset.start())?;
        query.offset = Some(Box::new(offset));
        Ok(true)
    }

    /// Parses `LIMIT count`, or `FETCH {FIRST | NEXT} [count] {ROW | ROWS} {ONLY | WITH TIES}`.
    fn limit_clause(&mut self, query: &mut Query) -> Result<()> {
        let pos = self.pos();
        let constant = |literal| Expr::new(ExprKind::Literal(literal), pos);
        let limit = if self.eat(Kw::Limit) {
            let limit = if self.eat(Kw::All) { constant(Literal::Null) } else { self.expr()? };
            if self.at(Tk::Comma) {
                let error = self.syntax_error(pos, "LIMIT #,# syntax is not supported");
                return Err(error.with_hint("Use separate LIMIT and OFFSET clauses."));
            }
            limit
        } else if self.eat(Kw::Fetch) {
            self.expect_one_of(&[(Kw::First, ()), (Kw::Next, ())])?;
            let limit = match self.peek() {
                Tk::Keyword(Kw::Row | Kw::Rows) => constant(Literal::Integer(1)),
                Tk::Plus | Tk::Minus => constant(self.signed_number()?),
                _ => self.operand()?,
            };
            self.expect_one_of(&[(Kw::Row, ()), (Kw::Rows, ())])?;
            query.with_ties = self.eat(Kw::With);
            self.expect(if query.with_ties { Kw::Ties } else { Kw::Only })?;
            limit
        } else {
            return Ok(());
        };
        self.refuse_second(query.limit.is_some(), "LIMIT", limit.start())?;
        query.limit = Some(Box::new(limit));
        Ok(())
    }

    /// Parses any number of `FOR UPDATE` and the like, or `FOR READ ONLY`. Returns whether there were any.
    fn locking_clauses(&mut self, query: &mut Query) -> Result<bool> {
        let found = self.at(Kw::For);
        if found && !self.eat([Kw::For, Kw::Read, Kw::Only]) {
            while self.eat(Kw::For) {
                query.locking.push(self.locking()?);
            }
        }
        Ok(found)
    }

    fn locking(&mut self) -> Result<Locking> {
        use LockStrength::*;
        let strength = self.expect_one_of(&[
            (Kw::Update, Update),
            (Kw::No, NoKeyUpdate),
            (Kw::Share, Share),
            (Kw::Key, KeyShare),
        ])?;
        match strength {
            NoKeyUpdate => self.expect([Kw::Key, Kw::Update])?,
            KeyShare => self.expect(Kw::Share)?,
            Update | Share => {}
        }
        let of = self.after(Kw::Of, |parser| parser.list(Self::qualified_name))?.unwrap_or_default();
        let wait = self.eat_one_of(&[(Kw::Nowait, LockWait::NoWait), (Kw::Skip, LockWait::SkipLocked)]);
        if wait == Some(LockWait::SkipLocked) {
            self.expect(Kw::Locked)?;
        }
        Ok(Locking { strength, of, wait: wait.unwrap_or(LockWait::Wait) })
    }
}

fn star(pos: Pos) -> Target {
    Target { expr: Expr::new(ExprKind::Column(ColumnRef { parts: Vec::new(), star: true }), pos), alias: None }
}
