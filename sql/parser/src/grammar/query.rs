//! Queries: WITH, SELECT, VALUES, set operations, ORDER BY, LIMIT and locks.

use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    AccessExpr, Cte, CteAsMaterialized, Distinct, Expr, Fetch, GroupByExpr, LimitClause, LockClause, LockType,
    NamedWindowDefinition, NamedWindowExpr, NonBlock, ObjectName, Offset, OffsetRows, OrderBy, OrderByKind, Parens,
    Query, Select, SelectFlavor, SelectInto, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, SetOperator,
    SetQuantifier, TableAlias, TableAliasColumnDef, Values, WildcardAdditionalOptions, With,
};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::super::locking::marked;
use super::Grammar;
use super::tokens::Parsed;
use super::words::{Class, label_needs_as};
use crate::parser::FrameExclusion;

impl Grammar<'_, '_> {
    /// A query, or an INSERT, UPDATE or DELETE where one may stand for it.
    pub fn query(&mut self) -> Parsed<Box<Query>> {
        self.deeper()?;
        let with = if self.keyword() == Keyword::WITH { Some(self.with()?) } else { None };
        let body = match self.keyword() {
            Keyword::INSERT => SetExpr::Insert(self.insert()?),
            Keyword::UPDATE => SetExpr::Update(self.update()?),
            Keyword::DELETE => SetExpr::Delete(self.delete()?),
            Keyword::MERGE => SetExpr::Merge(self.merge()?),
            _ => {
                let body = self.set_expression(0)?;
                return self.tail(with, body).map(Box::new);
            }
        };
        Ok(Box::new(Query { with, ..query_of(body) }))
    }

    fn with(&mut self) -> Parsed<With> {
        let with_token = AttachedToken(self.advance().clone());
        let recursive = self.take(Keyword::RECURSIVE);
        Ok(With { with_token, recursive, cte_tables: self.list(Self::common_table)? })
    }

    fn common_table(&mut self) -> Parsed<Cte> {
        let name = self.name(Class::Column)?;
        let mut columns = Vec::new();
        if *self.token() == Token::LParen {
            columns = self.parenthesized(|grammar| {
                Ok(TableAliasColumnDef { name: grammar.name(Class::Column)?, data_type: None })
            })?;
        }
        self.expect(Keyword::AS)?;
        let materialized = if self.take(Keyword::MATERIALIZED) {
            Some(CteAsMaterialized::Materialized)
        } else if self.take_all(&[Keyword::NOT, Keyword::MATERIALIZED]) {
            Some(CteAsMaterialized::NotMaterialized)
        } else {
            None
        };
        self.expect_token(&Token::LParen)?;
        let query = self.query()?;
        if *self.token() != Token::RParen {
            return self.unexpected();
        }
        let closing_paren_token = AttachedToken(self.advance().clone());
        let alias = TableAlias { explicit: false, name, columns, at: None };
        Ok(Cte { alias, query, from: None, materialized, closing_paren_token })
    }

    /// What stands behind a query's body: ORDER BY, then LIMIT, OFFSET, FETCH and locks in any order.
    fn tail(&mut self, with: Option<With>, body: SetExpr) -> Parsed<Query> {
        let mut query = Query { with, ..query_of(body) };
        let order_by = self.order_by()?;
        if !order_by.is_empty() {
            query.order_by = Some(OrderBy { kind: OrderByKind::Expressions(order_by), interpolate: None });
        }
        let (mut limit, mut offset) = (None, None);
        let mut limited = false;
        loop {
            match self.keyword() {
                Keyword::LIMIT if !limited => {
                    limited = true;
                    self.advance();
                    if !self.take(Keyword::ALL) {
                        limit = Some(self.expression()?);
                        if self.take_token(&Token::Comma) {
                            let (offset, limit) = (limit.expect("just read"), self.expression()?);
                            query.limit_clause = Some(LimitClause::OffsetCommaLimit { offset, limit });
                            return Ok(query);
                        }
                    }
                }
                Keyword::FETCH if !limited => {
                    limited = true;
                    query.fetch = Some(self.fetch()?);
                }
                Keyword::OFFSET if offset.is_none() => {
                    self.advance();
                    let value = self.expression()?;
                    let rows = if self.take(Keyword::ROWS) {
                        OffsetRows::Rows
                    } else if self.take(Keyword::ROW) {
                        OffsetRows::Row
                    } else {
                        OffsetRows::None
                    };
                    offset = Some(Offset { value, rows });
                }
                Keyword::FOR => self.lock(&mut query.locks)?,
                _ => break,
            }
        }
        if limit.is_some() || offset.is_some() {
            query.limit_clause = Some(LimitClause::LimitOffset { limit, offset, limit_by: Vec::new() });
        }
        Ok(query)
    }

    /// `FETCH { FIRST | NEXT } [n] { ROW | ROWS } { ONLY | WITH TIES }`.
    fn fetch(&mut self) -> Parsed<Fetch> {
        self.advance();
        if !self.take(Keyword::FIRST) {
            self.expect(Keyword::NEXT)?;
        }
        let quantity = match self.keyword() {
            Keyword::ROW | Keyword::ROWS => None,
            _ => Some(self.primary()?),
        };
        if !self.take(Keyword::ROW) {
            self.expect(Keyword::ROWS)?;
        }
        let with_ties = self.take_all(&[Keyword::WITH, Keyword::TIES]);
        if !with_ties {
            self.expect(Keyword::ONLY)?;
        }
        Ok(Fetch { with_ties, percent: false, quantity })
    }

    /// `FOR { [NO KEY] UPDATE | [KEY] SHARE } [OF a, b] [NOWAIT | SKIP LOCKED]`: one clause for each name.
    fn lock(&mut self, locks: &mut Vec<LockClause>) -> Parsed<()> {
        self.advance();
        if self.take_all(&[Keyword::READ, Keyword::ONLY]) {
            return Ok(());
        }
        let no_key = self.take(Keyword::NO);
        let key = if no_key { self.expect(Keyword::KEY).map(|()| true)? } else { self.take(Keyword::KEY) };
        let lock_type = if no_key || !key && self.keyword() == Keyword::UPDATE {
            self.expect(Keyword::UPDATE)?;
            LockType::Update
        } else {
            self.expect(Keyword::SHARE)?;
            LockType::Share
        };
        let names = if self.take(Keyword::OF) { self.list(Self::qualified_name)? } else { Vec::new() };
        let nonblock = if self.take(Keyword::NOWAIT) {
            Some(NonBlock::Nowait)
        } else if self.take(Keyword::SKIP) {
            self.expect(Keyword::LOCKED)?;
            Some(NonBlock::SkipLocked)
        } else {
            None
        };
        let named = |name: Option<ObjectName>| {
            let of = if key { Some(marked(name)) } else { name };
            LockClause { lock_type, of, nonblock }
        };
        if names.is_empty() {
            locks.push(named(None));
        } else {
            locks.extend(names.into_iter().map(|name| named(Some(name))));
        }
        Ok(())
    }

    /// Queries with UNION, INTERSECT and EXCEPT between; INTERSECT binds tighter.
    fn set_expression(&mut self, floor: u8) -> Parsed<SetExpr> {
        self.deeper()?;
        let mut left = self.simple_query()?;
        let mut links = 0;
        loop {
            let (op, level) = match self.keyword() {
                Keyword::UNION => (SetOperator::Union, 1),
                Keyword::EXCEPT => (SetOperator::Except, 1),
                Keyword::INTERSECT => (SetOperator::Intersect, 2),
                _ => break,
            };
            if level <= floor {
                break;
            }
            self.advance();
            let set_quantifier = if self.take(Keyword::ALL) {
                SetQuantifier::All
            } else if self.take(Keyword::DISTINCT) {
                SetQuantifier::Distinct
            } else {
                SetQuantifier::None
            };
            let right = Box::new(self.set_expression(level)?);
            left = SetExpr::SetOperation { left: Box::new(left), op, set_quantifier, right };
            links += 1;
            self.room_for_chain(links)?;
        }
        Ok(left)
    }

    fn simple_query(&mut self) -> Parsed<SetExpr> {
        if self.take_token(&Token::LParen) {
            let query = self.query()?;
            self.expect_token(&Token::RParen)?;
            return Ok(SetExpr::Query(query));
        }
        match self.keyword() {
            Keyword::SELECT => self.select().map(|select| SetExpr::Select(Box::new(select))),
            Keyword::VALUES => {
                self.advance();
                let rows = self.list(Self::row)?;
                Ok(SetExpr::Values(Values { explicit_row: false, value_keyword: false, rows }))
            }
            Keyword::TABLE => {
                let mut select = empty_select(AttachedToken(self.advance().clone()));
                let relation = self.relation(false)?;
                select.projection.push(SelectItem::Wildcard(WildcardAdditionalOptions::default()));
                select.from.push(super::from::alone(relation));
                Ok(SetExpr::Select(Box::new(select)))
            }
            _ => self.unexpected(),
        }
    }

    /// A row of VALUES.
    pub fn row(&mut self) -> Parsed<Parens<Vec<Expr>>> {
        if *self.token() != Token::LParen {
            return self.unexpected();
        }
        let opening_token = AttachedToken(self.advance().clone());
        let content = self.list(Self::expression)?;
        if *self.token() != Token::RParen {
            return self.unexpected();
        }
        Ok(Parens { opening_token, content, closing_token: AttachedToken(self.advance().clone()) })
    }

    fn select(&mut self) -> Parsed<Select> {
        let mut select = empty_select(AttachedToken(self.advance().clone()));
        if self.take(Keyword::DISTINCT) {
            select.distinct = Some(match self.take(Keyword::ON) {
                true => Distinct::On(self.parenthesized(Self::expression)?),
                false => Distinct::Distinct,
            });
        } else {
            let _ = self.take(Keyword::ALL);
        }
        if !self.ends_select_list() {
            select.projection = self.select_list()?;
        }
        if self.take(Keyword::INTO) {
            select.into = Some(self.new_table()?);
        }
        if self.take(Keyword::FROM) {
            select.from = self.from()?;
        }
        if self.take(Keyword::WHERE) {
            select.selection = Some(self.expression()?);
        }
        if self.take_all(&[Keyword::GROUP, Keyword::BY]) {
            let _ = self.take(Keyword::ALL);
            select.group_by = GroupByExpr::Expressions(self.list(Self::group)?, Vec::new());
        }
        if self.take(Keyword::HAVING) {
            select.having = Some(self.expression()?);
        }
        if self.take(Keyword::WINDOW) {
            select.named_window = self.list(|grammar| {
                let name = grammar.name(Class::Column)?;
                grammar.expect(Keyword::AS)?;
                let window = match grammar.window()? {
                    (window, FrameExclusion::None) => NamedWindowExpr::WindowSpec(window),
                    (window, exclude) => NamedWindowExpr::NamedWindow(super::call::carried(&window, exclude)),
                };
                Ok(NamedWindowDefinition(name, window))
            })?;
        }
        Ok(select)
    }

    /// A select list may be empty.
    fn ends_select_list(&self) -> bool {
        matches!(self.token(), Token::EOF | Token::RParen | Token::SemiColon)
            || matches!(
                self.keyword(),
                Keyword::INTO
                    | Keyword::FROM
                    | Keyword::WHERE
                    | Keyword::GROUP
                    | Keyword::HAVING
                    | Keyword::WINDOW
                    | Keyword::UNION
                    | Keyword::INTERSECT
                    | Keyword::EXCEPT
                    | Keyword::ORDER
                    | Keyword::LIMIT
                    | Keyword::OFFSET
                    | Keyword::FETCH
                    | Keyword::FOR
            )
    }

    /// The items of SELECT and RETURNING.
    pub fn select_list(&mut self) -> Parsed<Vec<SelectItem>> {
        self.list(|grammar| {
            if *grammar.token() == Token::Mul {
                let wildcard_token = AttachedToken(grammar.advance().clone());
                return Ok(SelectItem::Wildcard(WildcardAdditionalOptions { wildcard_token, ..Default::default() }));
            }
            let expr = grammar.expression()?;
            let alias = if grammar.take(Keyword::AS) {
                Some(grammar.name(Class::Reserved)?)
            } else {
                match grammar.token() {
                    Token::Word(word) if !label_needs_as(word) => Some(grammar.name(Class::Reserved)?),
                    _ => None,
                }
            };
            Ok(match (expr, alias) {
                // A star is expanded even if it has a label.
                (Expr::QualifiedWildcard(name, wildcard_token), _) => SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    WildcardAdditionalOptions { wildcard_token, ..Default::default() },
                ),
                // `(row).*`
                (Expr::CompoundFieldAccess { root, mut access_chain }, _)
                    if matches!(access_chain.last(), Some(AccessExpr::Dot(Expr::Wildcard(_)))) =>
                {
                    access_chain.pop();
                    let row =
                        if access_chain.is_empty() { *root } else { Expr::CompoundFieldAccess { root, access_chain } };
                    SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(row), Default::default())
                }
                (expr, None) => SelectItem::UnnamedExpr(expr),
                (expr, Some(alias)) => SelectItem::ExprWithAlias { expr, alias },
            })
        })
    }

    fn new_table(&mut self) -> Parsed<SelectInto> {
        let temporary = self.take(Keyword::TEMPORARY) || self.take(Keyword::TEMP);
        let unlogged = !temporary && self.take(Keyword::UNLOGGED);
        let table = self.take(Keyword::TABLE);
        Ok(SelectInto { temporary, unlogged, table, name: self.qualified_name()? })
    }

    /// An item of GROUP BY.
    fn group(&mut self) -> Parsed<Expr> {
        if self.take_all(&[Keyword::GROUPING, Keyword::SETS]) {
            return Ok(Expr::GroupingSets(self.parenthesized(Self::grouping_set)?));
        }
        let opens = self.ahead(1).token == Token::LParen;
        if opens && self.take(Keyword::CUBE) {
            return Ok(Expr::Cube(self.parenthesized(Self::grouping_set)?));
        }
        if opens && self.take(Keyword::ROLLUP) {
            return Ok(Expr::Rollup(self.parenthesized(Self::grouping_set)?));
        }
        if *self.token() == Token::LParen && self.ahead(1).token == Token::RParen {
            self.advance();
            self.advance();
            return Ok(Expr::Tuple(Vec::new()));
        }
        self.expression()
    }

    /// `(a, b)`, `a`, `()`, or sets within sets.
    fn grouping_set(&mut self) -> Parsed<Vec<Expr>> {
        Ok(match self.group()? {
            Expr::Tuple(fields) => fields,
            Expr::Nested(inner) => vec![*inner],
            item => vec![item],
        })
    }
}

fn query_of(body: SetExpr) -> Query {
    Query {
        with: None,
        body: Box::new(body),
        order_by: None,
        limit_clause: None,
        fetch: None,
        locks: Vec::new(),
        for_clause: None,
        settings: None,
        format_clause: None,
        pipe_operators: Vec::new(),
    }
}

fn empty_select(select_token: AttachedToken) -> Select {
    Select {
        select_token,
        optimizer_hints: Vec::new(),
        distinct: None,
        select_modifiers: None,
        top: None,
        top_before_distinct: false,
        projection: Vec::new(),
        exclude: None,
        into: None,
        from: Vec::new(),
        lateral_views: Vec::new(),
        prewhere: None,
        selection: None,
        connect_by: Vec::new(),
        group_by: GroupByExpr::Expressions(Vec::new(), Vec::new()),
        cluster_by: Vec::new(),
        distribute_by: Vec::new(),
        sort_by: Vec::new(),
        having: None,
        named_window: Vec::new(),
        qualify: None,
        window_before_qualify: false,
        value_table_mode: None,
        flavor: SelectFlavor::Standard,
    }
}
