//! Expressions with operators, by precedence climbing.

pub(crate) mod call;
pub(crate) mod json;
pub(crate) mod operand;
pub(crate) mod special;
pub(crate) mod window;
pub(crate) mod xml;

use alluvium_base::error::Result;

use self::special::{NORMAL_FORMS, sql_call, text_constant};
use super::name::negated;
use crate::ast::{Expr, ExprKind, JsonKind, LikeKind, OperatorName, QualifiedName, Test};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::precedence::Level;
use crate::token::Tk;

/// The operators that an expression may have outside parentheses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operators {
    All,
    /// All operators are allowed, but a keyword at the end of a select list entry is read as its label.
    InTarget,
    /// Only symbolic operators, casts and IS DISTINCT FROM are allowed. These cannot be confused with a keyword that
    /// follows the expression.
    Restricted,
}

impl Parser<'_> {
    /// Parses any expression.
    pub(crate) fn expr(&mut self) -> Result<Expr> {
        self.expr_above(Level::Loosest, Operators::All)
    }

    /// Parses the expression of an entry of SELECT's or RETURNING's list.
    pub(super) fn target_expr(&mut self) -> Result<Expr> {
        self.expr_above(Level::Loosest, Operators::InTarget)
    }

    /// Parses an expression that a keyword such as NOT, AND, IN or COLLATE may follow.
    pub(crate) fn restricted_expr(&mut self) -> Result<Expr> {
        self.expr_above(Level::Loosest, Operators::Restricted)
    }

    /// Parses an expression whose infix and postfix operators bind tighter than `floor`.
    fn expr_above(&mut self, floor: Level, operators: Operators) -> Result<Expr> {
        self.nested(|parser| {
            let mut expr = parser.prefixed(operators)?;
            let mut closed = None;
            while let Some(level) = parser.next_level(operators).filter(|&level| level > floor) {
                if closed == Some(level) {
                    return parser.unexpected();
                }
                expr = parser.apply_operator(expr, level, operators)?;
                closed = (!level.associates() && ends_in_operand(&expr)).then_some(level);
                parser.add_level()?;
            }
            Ok(expr)
        })
    }

    fn boxed_above(&mut self, floor: Level, operators: Operators) -> Result<Box<Expr>> {
        self.expr_above(floor, operators).map(Box::new)
    }

    /// Returns the precedence level of the infix or postfix operator that comes next.
    fn next_level(&self, operators: Operators) -> Option<Level> {
        Some(match self.peek() {
            Tk::Eq | Tk::NotEq | Tk::Lt | Tk::LtEq | Tk::Gt | Tk::GtEq => Level::Comparison,
            Tk::Plus | Tk::Minus => Level::Addition,
            Tk::Star | Tk::Slash | Tk::Percent => Level::Multiplication,
            Tk::Caret => Level::Power,
            Tk::DoubleColon => Level::Cast,
            Tk::Operator => Level::Other,
            Tk::Keyword(keyword) => match (keyword, self.keyword_at(1)) {
                (Kw::Operator, _) if self.at_offset(1, Tk::LParen) => Level::Other,
                _ if operators == Operators::InTarget && keyword.is_bare_label() && self.ends_target(1) => return None,
                (Kw::Is, _) => Level::Is,
                _ if operators == Operators::Restricted => return None,
                (Kw::Or, _) => Level::Or,
                (Kw::And, _) => Level::And,
                (Kw::Isnull | Kw::Notnull, _) => Level::Is,
                (Kw::Between | Kw::In | Kw::Like | Kw::Ilike, _) | (Kw::Similar, Some(Kw::To)) => Level::Membership,
                (Kw::Not, Some(Kw::Between | Kw::In | Kw::Like | Kw::Ilike | Kw::Similar)) => Level::Membership,
                (Kw::At, Some(Kw::Time | Kw::Local)) => Level::TimeZone,
                (Kw::Collate, _) => Level::Collate,
                _ => return None,
            },
            _ => return None,
        })
    }

    fn ends_target(&self, places: usize) -> bool {
        matches!(self.peek_at(places), Tk::Comma | Tk::End | Tk::Semicolon | Tk::RParen | Tk::Keyword(Kw::From))
    }

    /// Parses an operand with its prefix operators.
    fn prefixed(&mut self, operators: Operators) -> Result<Expr> {
        let pos = self.pos();
        let floor = match self.peek() {
            Tk::Plus | Tk::Minus => Level::Sign,
            Tk::Operator => Level::Other,
            Tk::Keyword(Kw::Operator) if self.at_offset(1, Tk::LParen) => Level::Other,
            Tk::Keyword(Kw::Not) if operators != Operators::Restricted => {
                self.advance();
                return Ok(Expr::new(ExprKind::Not(self.boxed_above(Level::Not, operators)?), pos));
            }
            Tk::Keyword(Kw::Default) if operators != Operators::Restricted => {
                self.advance();
                return Ok(Expr::new(ExprKind::Default, pos));
            }
            _ => return self.operand(),
        };
        let op = self.operator_name()?;
        let operand = self.boxed_above(floor, operators)?;
        let is_minus = op.0.name == "-" && op.0.qualifiers.is_empty();
        Ok(match operand.as_literal().filter(|_| is_minus).and_then(negated) {
            Some(number) => Expr::new(ExprKind::Literal(number), pos),
            None => Expr::new(ExprKind::Unary { op, operand }, pos),
        })
    }

    /// Parses the next operator, which has the precedence `level`, with its remaining operands, and applies it to
    /// `left`.
    fn apply_operator(&mut self, left: Expr, level: Level, operators: Operators) -> Result<Expr> {
        let pos = self.pos();
        let kind = match level {
            Level::Or | Level::And => return self.connective(left, level),
            Level::Is => return self.is_test(left, operators),
            Level::TimeZone => return self.at_time_zone(left),
            Level::Membership => self.membership(Box::new(left)),
            Level::Cast | Level::Collate => self.cast_or_collate(Box::new(left)),
            _ => self.infix(Box::new(left), level, operators),
        };
        Ok(Expr::new(kind?, pos))
    }

    fn cast_or_collate(&mut self, operand: Box<Expr>) -> Result<ExprKind> {
        Ok(match self.advance().kind {
            Tk::DoubleColon => ExprKind::Cast { operand, to: Box::new(self.type_name()?) },
            _ => ExprKind::Collate { operand, collation: self.collation_name()? },
        })
    }

    fn infix(&mut self, left: Box<Expr>, level: Level, operators: Operators) -> Result<ExprKind> {
        let op = self.operator_name()?;
        if operators != Operators::Restricted && self.at_quantifier() {
            return self.quantified(left, op);
        }
        Ok(ExprKind::Binary { left, op, right: self.boxed_above(level, operators)? })
    }

    /// Parses `a AND b AND c` or `a OR b OR c`, as one node.
    fn connective(&mut self, first: Expr, level: Level) -> Result<Expr> {
        let (mut terms, pos) = match (first, level) {
            (Expr { kind: ExprKind::And(terms), pos }, Level::And) => (terms, pos),
            (Expr { kind: ExprKind::Or(terms), pos }, Level::Or) => (terms, pos),
            (first, _) => (vec![first], self.pos()),
        };
        while self.eat(if level == Level::And { Kw::And } else { Kw::Or }) {
            terms.push(self.expr_above(level, Operators::All)?);
        }
        Ok(Expr::new(if level == Level::And { ExprKind::And(terms) } else { ExprKind::Or(terms) }, pos))
    }

    fn at_time_zone(&mut self, value: Expr) -> Result<Expr> {
        let pos = self.pos();
        if self.eat([Kw::At, Kw::Local]) {
            return Ok(sql_call("timezone", vec![value], pos));
        }
        self.expect([Kw::At, Kw::Time, Kw::Zone])?;
        Ok(sql_call("timezone", vec![self.expr_above(Level::TimeZone, Operators::All)?, value], pos))
    }

    fn at_quantifier(&self) -> bool {
        matches!(self.keyword(), Some(Kw::Any | Kw::SomeKw | Kw::All))
    }

    /// Parses `ANY (…)`, `SOME (…)` or `ALL (…)`.
    fn quantified(&mut self, left: Box<Expr>, op: OperatorName) -> Result<ExprKind> {
        let all = self.advance().kind == Tk::Keyword(Kw::All);
        if self.at_subquery() {
            return Ok(ExprKind::QuantifiedQuery { left, op, all, query: self.parenthesized(Self::query)? });
        }
        Ok(ExprKind::QuantifiedArray { left, op, all, array: Box::new(self.parenthesized(Self::expr)?) })
    }

    /// Parses `IS …`, `ISNULL` or `NOTNULL`.
    fn is_test(&mut self, operand: Expr, operators: Operators) -> Result<Expr> {
        const TESTS: &[(Kw, Test)] =
            &[(Kw::Null, Test::Null), (Kw::True, Test::True), (Kw::False, Test::False), (Kw::Unknown, Test::Unknown)];
        let pos = self.pos();
        if let Some(negated) = self.eat_one_of(&[(Kw::Isnull, false), (Kw::Notnull, true)]) {
            return Ok(Expr::new(ExprKind::Is { operand: Box::new(operand), test: Test::Null, negated }, pos));
        }
        self.expect(Kw::Is)?;
        let negated = self.eat(Kw::Not);
        let kind = if self.eat(Kw::Distinct) {
            self.expect(Kw::From)?;
            ExprKind::Distinct { left: Box::new(operand), right: self.boxed_above(Level::Is, operators)?, negated }
        } else if self.eat(Kw::Document) {
            ExprKind::Is { operand: Box::new(operand), test: Test::Document, negated }
        } else if operators == Operators::Restricted {
            return self.unexpected();
        } else if let Some(test) = self.eat_one_of(TESTS) {
            ExprKind::Is { operand: Box::new(operand), test, negated }
        } else if self.eat(Kw::Json) {
            ExprKind::Is { operand: Box::new(operand), test: self.json_test(), negated }
        } else {
            let form = self.eat_one_of(NORMAL_FORMS).map(|form| text_constant(form, pos));
            self.expect(Kw::Normalized)?;
            let test = sql_call("is_normalized", [operand].into_iter().chain(form).collect(), pos);
            if negated { ExprKind::Not(Box::new(test)) } else { test.kind }
        };
        Ok(Expr::new(kind, pos))
    }

    /// Parses the words after `IS JSON`.
    fn json_test(&mut self) -> Test {
        use JsonKind::*;
        let kinds = [(Kw::Value, Value), (Kw::Array, Array), (Kw::Object, Object), (Kw::Scalar, Scalar)];
        let kind = self.eat_one_of(&kinds).unwrap_or(Value);
        Test::Json { kind, unique_keys: self.json_uniqueness() }
    }

    /// Parses `[NOT] IN`, `BETWEEN`, `LIKE`, `ILIKE` or `SIMILAR TO`.
    fn membership(&mut self, operand: Box<Expr>) -> Result<ExprKind> {
        let pos = self.pos();
        let negated = self.eat(Kw::Not);
        match self.advance().kind {
            Tk::Keyword(Kw::In) if self.at_subquery() => {
                Ok(ExprKind::InQuery { operand, query: self.parenthesized(Self::query)?, negated })
            }
            Tk::Keyword(Kw::In) => {
                Ok(ExprKind::InList { operand, list: self.parenthesized_list(Self::expr)?, negated })
            }
            Tk::Keyword(Kw::Between) => {
                let symmetric = !self.eat(Kw::Asymmetric) && self.eat(Kw::Symmetric);
                let low = Box::new(self.restricted_expr()?);
                self.expect(Kw::And)?;
                let high = self.boxed_above(Level::Membership, Operators::All)?;
                Ok(ExprKind::Between { operand, low, high, negated, symmetric })
            }
            Tk::Keyword(keyword @ (Kw::Like | Kw::Ilike)) if self.at_quantifier() => {
                let name = [if negated { "!" } else { "" }, if keyword == Kw::Like { "~~" } else { "~~*" }].concat();
                self.quantified(operand, OperatorName(QualifiedName::at(Vec::new(), name, pos)))
            }
            Tk::Keyword(Kw::Like) => self.pattern_match(operand, LikeKind::Like, negated),
            Tk::Keyword(Kw::Ilike) => self.pattern_match(operand, LikeKind::ILike, negated),
            _ => {
                self.expect(Kw::To)?;
                self.pattern_match(operand, LikeKind::SimilarTo, negated)
            }
        }
    }

    fn pattern_match(&mut self, operand: Box<Expr>, kind: LikeKind, negated: bool) -> Result<ExprKind> {
        let pattern = self.boxed_above(Level::Membership, Operators::All)?;
        let escape = self.after(Kw::Escape, |parser| parser.boxed_above(Level::Membership, Operators::All))?;
        Ok(ExprKind::Like { operand, kind, pattern, escape, negated })
    }
}

/// Whether the next operator could also belong to the expression's last operand.
fn ends_in_operand(expr: &Expr) -> bool {
    use ExprKind::*;
    matches!(expr.kind, Binary { .. } | Distinct { .. } | Between { .. } | Like { .. })
}
