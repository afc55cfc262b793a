//! Calls: arguments, what may stand behind a call, and the functions with a syntax of their own.

use sqlparser::ast::{
    DuplicateTreatment, Expr, ExtractSyntax, Function, FunctionArg, FunctionArgExpr, FunctionArgOperator,
    FunctionArgumentClause, FunctionArgumentList, FunctionArguments, Ident, ObjectName, OrderByExpr, OrderByOptions,
    TrimWhereField, WindowFrame, WindowFrameBound, WindowFrameUnits, WindowSpec, WindowType,
};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::super::rewrite::is_word;
use super::Grammar;
use super::expression::MEMBERSHIP;
use super::tokens::Parsed;
use super::words::Class;
use crate::parser::FrameExclusion;

impl Grammar<'_, '_> {
    /// A call; its parenthesis comes next.
    pub fn call(&mut self, name: ObjectName) -> Parsed<Expr> {
        let list = self.arguments()?;
        let mut call = Function { args: FunctionArguments::List(list), ..function(name) };
        if self.take_all(&[Keyword::WITHIN, Keyword::GROUP]) {
            self.expect_token(&Token::LParen)?;
            call.within_group = self.order_by()?;
            if call.within_group.is_empty() {
                return self.unexpected();
            }
            self.expect_token(&Token::RParen)?;
        }
        if self.keyword() == Keyword::FILTER && self.ahead(1).token == Token::LParen {
            self.advance();
            self.advance();
            self.expect(Keyword::WHERE)?;
            call.filter = Some(Box::new(self.expression()?));
            self.expect_token(&Token::RParen)?;
        }
        if self.take(Keyword::OVER) {
            call.over = Some(match self.token() {
                Token::LParen => match self.window()? {
                    (window, FrameExclusion::None) => WindowType::WindowSpec(window),
                    (window, exclude) => WindowType::NamedWindow(carried(&window, exclude)),
                },
                _ => WindowType::NamedWindow(self.name(Class::Column)?),
            });
        }
        Ok(Expr::Function(call))
    }

    /// `([DISTINCT] a, b => c ORDER BY d)`.
    pub fn arguments(&mut self) -> Parsed<FunctionArgumentList> {
        self.expect_token(&Token::LParen)?;
        let mut list = FunctionArgumentList { duplicate_treatment: None, args: Vec::new(), clauses: Vec::new() };
        if self.take_token(&Token::RParen) {
            return Ok(list);
        }
        if self.take_token(&Token::Mul) {
            self.expect_token(&Token::RParen)?;
            list.args.push(FunctionArg::Unnamed(FunctionArgExpr::Wildcard));
            return Ok(list);
        }
        if self.take(Keyword::DISTINCT) {
            list.duplicate_treatment = Some(DuplicateTreatment::Distinct);
        } else if self.take(Keyword::ALL) {
            list.duplicate_treatment = Some(DuplicateTreatment::All);
        }
        list.args = self.list(Self::argument)?;
        let order_by = self.order_by()?;
        if !order_by.is_empty() {
            list.clauses.push(FunctionArgumentClause::OrderBy(order_by));
        }
        self.expect_token(&Token::RParen)?;
        Ok(list)
    }

    fn argument(&mut self) -> Parsed<FunctionArg> {
        let operator = match self.ahead(1).token {
            Token::RArrow => Some(FunctionArgOperator::RightArrow),
            Token::Assignment => Some(FunctionArgOperator::Assignment),
            _ => None,
        };
        if let Some(operator) = operator
            && self.is_name(Class::Function)
        {
            let name = self.name(Class::Function)?;
            self.advance();
            return Ok(FunctionArg::Named { name, arg: self.expression()?.into(), operator });
        }
        Ok(FunctionArg::Unnamed(self.expression()?.into()))
    }

    /// ORDER BY, if it comes next.
    pub fn order_by(&mut self) -> Parsed<Vec<OrderByExpr>> {
        if !self.take_all(&[Keyword::ORDER, Keyword::BY]) {
            return Ok(Vec::new());
        }
        self.list(|grammar| {
            let expr = grammar.expression()?;
            let mut options = OrderByOptions { asc: None, nulls_first: None };
            if grammar.take(Keyword::ASC) {
                options.asc = Some(true);
            } else if grammar.take(Keyword::DESC) {
                options.asc = Some(false);
            } else if grammar.keyword() == Keyword::USING {
                // Another operator than these two needs an operator class.
                options.asc = match grammar.ahead(1).token {
                    Token::Lt => Some(true),
                    Token::Gt => Some(false),
                    _ => return grammar.unexpected(),
                };
                grammar.advance();
                grammar.advance();
            }
            if grammar.take_all(&[Keyword::NULLS, Keyword::FIRST]) {
                options.nulls_first = Some(true);
            } else if grammar.take_all(&[Keyword::NULLS, Keyword::LAST]) {
                options.nulls_first = Some(false);
            }
            Ok(OrderByExpr { expr, options, with_fill: None })
        })
    }

    /// `(name PARTITION BY … ORDER BY … frame EXCLUDE …)`. The tree of a window has no place for EXCLUDE.
    pub fn window(&mut self) -> Parsed<(WindowSpec, FrameExclusion)> {
        self.expect_token(&Token::LParen)?;
        let mut exclude = FrameExclusion::None;
        let mut window =
            WindowSpec { window_name: None, partition_by: Vec::new(), order_by: Vec::new(), window_frame: None };
        let begins_clause =
            |keyword| matches!(keyword, Keyword::PARTITION | Keyword::ROWS | Keyword::RANGE | Keyword::GROUPS);
        if self.is_name(Class::Column) && !begins_clause(self.keyword()) {
            window.window_name = Some(self.name(Class::Column)?);
        }
        if self.take_all(&[Keyword::PARTITION, Keyword::BY]) {
            window.partition_by = self.list(Self::expression)?;
        }
        window.order_by = self.order_by()?;
        let units = match self.keyword() {
            Keyword::ROWS => Some(WindowFrameUnits::Rows),
            Keyword::RANGE => Some(WindowFrameUnits::Range),
            Keyword::GROUPS => Some(WindowFrameUnits::Groups),
            _ => None,
        };
        if let Some(units) = units {
            self.advance();
            window.window_frame = Some(self.frame(units)?);
            if self.take(Keyword::EXCLUDE) {
                exclude = self.exclusion()?;
            }
        }
        self.expect_token(&Token::RParen)?;
        Ok((window, exclude))
    }

    fn exclusion(&mut self) -> Parsed<FrameExclusion> {
        if self.take_all(&[Keyword::CURRENT, Keyword::ROW]) {
            Ok(FrameExclusion::CurrentRow)
        } else if self.take(Keyword::GROUP) {
            Ok(FrameExclusion::Group)
        } else if self.take(Keyword::TIES) {
            Ok(FrameExclusion::Ties)
        } else if self.keyword() == Keyword::NO && is_word(Some(self.ahead(1)), "others") {
            self.advance();
            self.advance();
            Ok(FrameExclusion::None)
        } else {
            self.unexpected()
        }
    }

    fn frame(&mut self, units: WindowFrameUnits) -> Parsed<WindowFrame> {
        if !self.take(Keyword::BETWEEN) {
            return Ok(WindowFrame { units, start_bound: self.frame_bound()?, end_bound: None });
        }
        let start_bound = self.frame_bound()?;
        self.expect(Keyword::AND)?;
        Ok(WindowFrame { units, start_bound, end_bound: Some(self.frame_bound()?) })
    }

    fn frame_bound(&mut self) -> Parsed<WindowFrameBound> {
        if self.take_all(&[Keyword::CURRENT, Keyword::ROW]) {
            return Ok(WindowFrameBound::CurrentRow);
        }
        let distance = match self.keyword() {
            Keyword::UNBOUNDED => {
                self.advance();
                None
            }
            _ => Some(Box::new(self.expression()?)),
        };
        if self.take(Keyword::PRECEDING) {
            Ok(WindowFrameBound::Preceding(distance))
        } else if self.take(Keyword::FOLLOWING) {
            Ok(WindowFrameBound::Following(distance))
        } else {
            self.unexpected()
        }
    }

    /// The functions with words between their arguments. The word comes next and a parenthesis behind it.
    pub fn special_call(&mut self) -> Option<Parsed<Expr>> {
        let parse = match self.keyword() {
            Keyword::EXISTS => Self::exists,
            Keyword::EXTRACT => Self::extract,
            Keyword::POSITION => Self::position_in,
            Keyword::SUBSTRING => Self::substring,
            Keyword::OVERLAY => Self::overlay,
            Keyword::TRIM => Self::trim,
            _ => return None,
        };
        self.advance();
        self.advance();
        Some(parse(self).and_then(|expr| {
            self.expect_token(&Token::RParen)?;
            Ok(expr)
        }))
    }

    fn exists(&mut self) -> Parsed<Expr> {
        Ok(Expr::Exists { subquery: self.query()?, negated: false })
    }

    fn extract(&mut self) -> Parsed<Expr> {
        let field = self.parser.parse_date_time_field()?;
        self.expect(Keyword::FROM)?;
        Ok(Expr::Extract { field, syntax: ExtractSyntax::From, expr: Box::new(self.expression()?) })
    }

    fn position_in(&mut self) -> Parsed<Expr> {
        let expr = Box::new(self.operand(MEMBERSHIP)?);
        self.expect(Keyword::IN)?;
        Ok(Expr::Position { expr, r#in: Box::new(self.operand(MEMBERSHIP)?) })
    }

    fn substring(&mut self) -> Parsed<Expr> {
        let expr = self.expression()?;
        if *self.token() == Token::Comma {
            return self.rest_of_call("substring", expr);
        }
        if self.take(Keyword::SIMILAR) {
            let pattern = self.expression()?;
            self.expect(Keyword::ESCAPE)?;
            return Ok(plain("substring", vec![expr, pattern, self.expression()?]));
        }
        let (mut from, mut length) = (None, None);
        for _ in 0..2 {
            if from.is_none() && self.take(Keyword::FROM) {
                from = Some(Box::new(self.expression()?));
            } else if length.is_none() && self.take(Keyword::FOR) {
                length = Some(Box::new(self.expression()?));
            }
        }
        Ok(Expr::Substring {
            expr: Box::new(expr),
            substring_from: from,
            substring_for: length,
            special: false,
            shorthand: false,
        })
    }

    fn overlay(&mut self) -> Parsed<Expr> {
        let expr = self.expression()?;
        if *self.token() == Token::Comma {
            return self.rest_of_call("overlay", expr);
        }
        self.expect(Keyword::PLACING)?;
        let overlay_what = Box::new(self.expression()?);
        self.expect(Keyword::FROM)?;
        let overlay_from = Box::new(self.expression()?);
        let overlay_for = if self.take(Keyword::FOR) { Some(Box::new(self.expression()?)) } else { None };
        Ok(Expr::Overlay { expr: Box::new(expr), overlay_what, overlay_from, overlay_for })
    }

    fn trim(&mut self) -> Parsed<Expr> {
        let trim_where = match self.keyword() {
            Keyword::BOTH => Some(TrimWhereField::Both),
            Keyword::LEADING => Some(TrimWhereField::Leading),
            Keyword::TRAILING => Some(TrimWhereField::Trailing),
            _ => None,
        };
        if trim_where.is_some() {
            self.advance();
        }
        let mut trim_what = None;
        if !self.take(Keyword::FROM) {
            let first = self.expression()?;
            if !self.take(Keyword::FROM) {
                let mut characters = Vec::new();
                while self.take_token(&Token::Comma) {
                    characters.push(self.expression()?);
                }
                let trim_characters = (!characters.is_empty()).then_some(characters);
                return Ok(Expr::Trim { trim_where, trim_what: None, expr: Box::new(first), trim_characters });
            }
            trim_what = Some(Box::new(first));
        }
        Ok(Expr::Trim { trim_where, trim_what, expr: Box::new(self.expression()?), trim_characters: None })
    }

    /// The arguments behind the first, of a function that is called like any other here.
    fn rest_of_call(&mut self, name: &str, first: Expr) -> Parsed<Expr> {
        let mut args = vec![first];
        while self.take_token(&Token::Comma) {
            args.push(self.expression()?);
        }
        Ok(plain(name, args))
    }
}

/// A window with EXCLUDE, as the name of a window that no user can give: its own text.
pub(super) fn carried(window: &WindowSpec, exclude: FrameExclusion) -> Ident {
    Ident::new(format!("({window} EXCLUDE {})", exclude.sql()))
}

/// A function's node without arguments.
pub(super) fn function(name: ObjectName) -> Function {
    Function {
        name,
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::None,
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    }
}

/// A call of a function by name.
pub(super) fn plain(name: &str, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))).collect();
    let list = FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() };
    Expr::Function(Function {
        args: FunctionArguments::List(list),
        ..function(ObjectName::from(vec![Ident::new(name)]))
    })
}
