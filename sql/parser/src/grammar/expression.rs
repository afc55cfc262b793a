//! Expressions: operators and what binds tighter.

use sqlparser::ast::{BinaryOperator, CastKind, Expr, UnaryOperator};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::Grammar;
use super::tokens::Parsed;

/// How tightly an operator binds; of two, the one with the higher level takes the operand between them.
pub(super) type Level = u8;

pub(super) const LOOSEST: Level = 0;
const OR: Level = 1;
const AND: Level = 2;
const NOT: Level = 3;
const IS: Level = 4;
const COMPARISON: Level = 5;
pub(super) const COMPARISON_AND_TIGHTER: Level = IS;
/// BETWEEN, IN, LIKE and their kin.
pub(super) const MEMBERSHIP: Level = 6;
/// Every operator that is named nowhere else here.
const OTHER: Level = 7;
const ADDITION: Level = 8;
const MULTIPLICATION: Level = 9;
const POWER: Level = 10;
const TIME_ZONE: Level = 11;
const COLLATE: Level = 12;
const SIGN: Level = 13;
const CAST: Level = 14;

/// `a < b < c` is an error at these levels.
fn associates(level: Level) -> bool {
    !matches!(level, IS | COMPARISON | MEMBERSHIP)
}

/// More terms of AND or OR than this become a balanced tree, whose depth is the logarithm of their number.
const LONG_CHAIN: usize = 64;

/// Which LIKE.
#[derive(Clone, Copy)]
enum Pattern {
    Like,
    CaseInsensitive,
    Similar,
}

impl Grammar<'_, '_> {
    pub fn expression(&mut self) -> Parsed<Expr> {
        self.operand(LOOSEST)
    }

    /// An expression whose operators all bind tighter than `floor`.
    pub fn operand(&mut self, floor: Level) -> Parsed<Expr> {
        self.deeper()?;
        let mut expr = self.prefixed()?;
        // The level of the operator just read, if it takes no other of its level after it.
        let mut closed = LOOSEST;
        let mut links = 0;
        while let Some(level) = self.next_operator()
            && level > floor
        {
            if level == closed {
                return self.unexpected();
            }
            expr = match level {
                OR | AND => self.connective(expr, level)?,
                _ => self.applied(expr, level, &mut closed)?,
            };
            links += 1;
            self.room_for_chain(links)?;
        }
        Ok(expr)
    }

    /// The level of the operator that comes next.
    fn next_operator(&self) -> Option<Level> {
        Some(match self.token() {
            Token::Word(word) if word.quote_style.is_none() => match word.keyword {
                Keyword::OR => OR,
                Keyword::AND => AND,
                Keyword::IS | Keyword::NOTNULL => IS,
                Keyword::BETWEEN | Keyword::IN | Keyword::LIKE | Keyword::ILIKE | Keyword::OVERLAPS => MEMBERSHIP,
                Keyword::SIMILAR if self.keyword_ahead(1) == Keyword::TO => MEMBERSHIP,
                Keyword::NOT => match self.keyword_ahead(1) {
                    Keyword::BETWEEN | Keyword::IN | Keyword::LIKE | Keyword::ILIKE | Keyword::SIMILAR => MEMBERSHIP,
                    _ => return None,
                },
                Keyword::AT if self.keyword_ahead(1) == Keyword::TIME => TIME_ZONE,
                Keyword::COLLATE if !self.in_default => COLLATE,
                Keyword::OPERATOR if self.ahead(1).token == Token::LParen => OTHER,
                Keyword::NoKeyword if word.value.eq_ignore_ascii_case("isnull") => IS,
                _ => return None,
            },
            Token::Eq | Token::Neq | Token::Lt | Token::LtEq | Token::Gt | Token::GtEq => COMPARISON,
            Token::Plus | Token::Minus => ADDITION,
            Token::Mul | Token::Div | Token::Mod => MULTIPLICATION,
            Token::Caret => POWER,
            Token::DoubleColon => CAST,
            token if symbol(token).is_some() => OTHER,
            _ => return None,
        })
    }

    /// An operand with the operators before it.
    fn prefixed(&mut self) -> Parsed<Expr> {
        let (op, floor) = match self.token() {
            Token::Word(word) if word.quote_style.is_none() => match word.keyword {
                Keyword::NOT => (UnaryOperator::Not, NOT),
                Keyword::OPERATOR if self.ahead(1).token == Token::LParen => return self.qualified_prefix(),
                _ => return self.primary(),
            },
            Token::Plus => (UnaryOperator::Plus, SIGN),
            Token::Minus => (UnaryOperator::Minus, SIGN),
            token => match symbol(token).as_deref().and_then(unary) {
                Some(op) => (op, OTHER),
                None => return self.primary(),
            },
        };
        self.advance();
        let operand = self.operand(floor)?;
        Ok(match (op, operand) {
            (UnaryOperator::Not, Expr::Exists { subquery, negated: false }) => Expr::Exists { subquery, negated: true },
            // Written out side by side, two symbols would read as one, or as a comment.
            (op, operand @ Expr::UnaryOp { .. }) if op != UnaryOperator::Not => {
                Expr::UnaryOp { op, expr: Box::new(Expr::Nested(Box::new(operand))) }
            }
            (op, operand) => Expr::UnaryOp { op, expr: Box::new(operand) },
        })
    }

    /// `OPERATOR(pg_catalog.-) 5`.
    fn qualified_prefix(&mut self) -> Parsed<Expr> {
        let parts = self.operator_name()?;
        let op = match parts.last().map(String::as_str) {
            Some("+") => UnaryOperator::Plus,
            Some("-") => UnaryOperator::Minus,
            symbol => match symbol.and_then(unary) {
                Some(op) => op,
                None => return self.unexpected(),
            },
        };
        Ok(Expr::UnaryOp { op, expr: Box::new(self.operand(OTHER)?) })
    }

    /// `a AND b AND c …`, a list in the text. The tree has two operands a node: it is balanced when the list is long.
    fn connective(&mut self, first: Expr, level: Level) -> Parsed<Expr> {
        let (keyword, op) =
            if level == AND { (Keyword::AND, BinaryOperator::And) } else { (Keyword::OR, BinaryOperator::Or) };
        let mut terms = vec![first];
        while self.take(keyword) {
            terms.push(self.operand(level)?);
        }
        let join =
            |left: Expr, right: Expr| Expr::BinaryOp { left: Box::new(left), op: op.clone(), right: Box::new(right) };
        while terms.len() > LONG_CHAIN {
            let mut pairs = Vec::with_capacity(terms.len().div_ceil(2));
            let mut rest = terms.into_iter();
            while let Some(left) = rest.next() {
                pairs.push(match rest.next() {
                    Some(right) => join(left, right),
                    None => left,
                });
            }
            terms = pairs;
        }
        Ok(terms.into_iter().reduce(join).expect("at least one term"))
    }

    /// An operator behind its left operand.
    fn applied(&mut self, left: Expr, level: Level, closed: &mut Level) -> Parsed<Expr> {
        *closed = LOOSEST;
        match level {
            CAST => return self.cast(left),
            COLLATE => {
                self.advance();
                return Ok(Expr::Collate { expr: Box::new(left), collation: self.qualified_name()? });
            }
            TIME_ZONE => {
                if !self.take_all(&[Keyword::AT, Keyword::TIME, Keyword::ZONE]) {
                    return self.unexpected();
                }
                let time_zone = Box::new(self.operand(level)?);
                return Ok(Expr::AtTimeZone { timestamp: Box::new(left), time_zone });
            }
            IS => return self.is(left, closed),
            MEMBERSHIP if self.keyword() != Keyword::OVERLAPS => return self.membership(left, closed),
            _ => {}
        }
        let op = self.binary_operator()?;
        if !associates(level) {
            *closed = level;
        }
        if matches!(self.keyword(), Keyword::ANY | Keyword::ALL | Keyword::SOME) && self.ahead(1).token == Token::LParen
        {
            *closed = LOOSEST;
            return self.quantified(left, op);
        }
        let right = Box::new(self.operand(level)?);
        Ok(Expr::BinaryOp { left: Box::new(left), op, right })
    }

    fn cast(&mut self, expr: Expr) -> Parsed<Expr> {
        self.advance();
        let data_type = self.data_type()?;
        Ok(Expr::Cast { kind: CastKind::DoubleColon, expr: Box::new(expr), data_type, array: false, format: None })
    }

    fn binary_operator(&mut self) -> Parsed<BinaryOperator> {
        if self.keyword() == Keyword::OPERATOR {
            return Ok(BinaryOperator::PGCustomBinaryOperator(self.operator_name()?));
        }
        let op = match self.token() {
            Token::Eq => BinaryOperator::Eq,
            Token::Neq => BinaryOperator::NotEq,
            Token::Lt => BinaryOperator::Lt,
            Token::LtEq => BinaryOperator::LtEq,
            Token::Gt => BinaryOperator::Gt,
            Token::GtEq => BinaryOperator::GtEq,
            Token::Plus => BinaryOperator::Plus,
            Token::Minus => BinaryOperator::Minus,
            Token::Mul => BinaryOperator::Multiply,
            Token::Div => BinaryOperator::Divide,
            Token::Mod => BinaryOperator::Modulo,
            Token::Caret => BinaryOperator::PGExp,
            Token::StringConcat => BinaryOperator::StringConcat,
            Token::Word(_) => BinaryOperator::Overlaps,
            token => match symbol(token) {
                Some(symbol) => BinaryOperator::Custom(symbol),
                None => return self.unexpected(),
            },
        };
        self.advance();
        Ok(op)
    }

    /// `OPERATOR(schema.symbol)`, as its parts.
    fn operator_name(&mut self) -> Parsed<Vec<String>> {
        self.advance();
        self.expect_token(&Token::LParen)?;
        let mut parts = Vec::new();
        loop {
            let part = self.advance().token.to_string();
            parts.push(part);
            if !self.take_token(&Token::Period) {
                break;
            }
        }
        self.expect_token(&Token::RParen)?;
        Ok(parts)
    }

    /// `ANY (…)` and `ALL (…)` behind an operator.
    fn quantified(&mut self, left: Expr, compare_op: BinaryOperator) -> Parsed<Expr> {
        let quantifier = self.keyword();
        self.advance();
        let open = self.position();
        self.expect_token(&Token::LParen)?;
        let right = if self.parentheses.holds_query(open) { Expr::Subquery(self.query()?) } else { self.expression()? };
        self.expect_token(&Token::RParen)?;
        let (left, right) = (Box::new(left), Box::new(right));
        Ok(match quantifier {
            Keyword::ALL => Expr::AllOp { left, compare_op, right },
            _ => Expr::AnyOp { left, compare_op, right, is_some: quantifier == Keyword::SOME },
        })
    }

    /// `IS …`, `ISNULL`, `NOTNULL`.
    fn is(&mut self, expr: Expr, closed: &mut Level) -> Parsed<Expr> {
        let expr = Box::new(expr);
        match self.keyword() {
            Keyword::IS => _ = self.advance(),
            Keyword::NOTNULL => {
                self.advance();
                return Ok(Expr::IsNotNull(expr));
            }
            _ => {
                self.advance();
                return Ok(Expr::IsNull(expr));
            }
        }
        let negated = self.take(Keyword::NOT);
        if self.take_all(&[Keyword::DISTINCT, Keyword::FROM]) {
            let other = Box::new(self.operand(IS)?);
            *closed = IS;
            return Ok(if negated { Expr::IsNotDistinctFrom(expr, other) } else { Expr::IsDistinctFrom(expr, other) });
        }
        let test = match (self.keyword(), negated) {
            (Keyword::NULL, false) => Expr::IsNull(expr),
            (Keyword::NULL, true) => Expr::IsNotNull(expr),
            (Keyword::TRUE, false) => Expr::IsTrue(expr),
            (Keyword::TRUE, true) => Expr::IsNotTrue(expr),
            (Keyword::FALSE, false) => Expr::IsFalse(expr),
            (Keyword::FALSE, true) => Expr::IsNotFalse(expr),
            (Keyword::UNKNOWN, false) => Expr::IsUnknown(expr),
            (Keyword::UNKNOWN, true) => Expr::IsNotUnknown(expr),
            (keyword, _) => {
                use sqlparser::ast::NormalizationForm as Form;
                let form = match keyword {
                    Keyword::NFC => Some(Form::NFC),
                    Keyword::NFD => Some(Form::NFD),
                    Keyword::NFKC => Some(Form::NFKC),
                    Keyword::NFKD => Some(Form::NFKD),
                    _ => None,
                };
                if form.is_some() {
                    self.advance();
                }
                if self.keyword() != Keyword::NORMALIZED {
                    return self.unexpected();
                }
                Expr::IsNormalized { expr, form, negated }
            }
        };
        self.advance();
        Ok(test)
    }

    /// `[NOT] IN`, `BETWEEN`, `LIKE`, `ILIKE`, `SIMILAR TO`.
    fn membership(&mut self, expr: Expr, closed: &mut Level) -> Parsed<Expr> {
        let negated = self.take(Keyword::NOT);
        match self.advance_keyword() {
            Keyword::IN => self.member(expr, negated),
            Keyword::BETWEEN => {
                *closed = MEMBERSHIP;
                self.between(expr, negated)
            }
            Keyword::LIKE => self.like(expr, Pattern::Like, negated, closed),
            Keyword::ILIKE => self.like(expr, Pattern::CaseInsensitive, negated, closed),
            _ => {
                self.expect(Keyword::TO)?;
                self.like(expr, Pattern::Similar, negated, closed)
            }
        }
    }

    fn advance_keyword(&mut self) -> Keyword {
        let keyword = self.keyword();
        self.advance();
        keyword
    }

    fn member(&mut self, expr: Expr, negated: bool) -> Parsed<Expr> {
        let open = self.position();
        self.expect_token(&Token::LParen)?;
        let expr = Box::new(expr);
        let member = if self.parentheses.holds_query(open) {
            Expr::InSubquery { expr, subquery: self.query()?, negated }
        } else {
            Expr::InList { expr, list: self.list(Self::expression)?, negated }
        };
        self.expect_token(&Token::RParen)?;
        Ok(member)
    }

    fn between(&mut self, expr: Expr, negated: bool) -> Parsed<Expr> {
        let symmetric = self.take(Keyword::SYMMETRIC);
        if !symmetric {
            let _ = self.take(Keyword::ASYMMETRIC);
        }
        let mut low = self.operand(MEMBERSHIP)?;
        if symmetric {
            low = Expr::UnaryOp { op: UnaryOperator::PGPrefixFactorial, expr: Box::new(low) };
        }
        self.expect(Keyword::AND)?;
        let high = Box::new(self.operand(MEMBERSHIP)?);
        Ok(Expr::Between { expr: Box::new(expr), negated, low: Box::new(low), high })
    }

    fn like(&mut self, expr: Expr, kind: Pattern, negated: bool, closed: &mut Level) -> Parsed<Expr> {
        if matches!(self.keyword(), Keyword::ANY | Keyword::ALL | Keyword::SOME) {
            let op = match (kind, negated) {
                (Pattern::Like, false) => BinaryOperator::PGLikeMatch,
                (Pattern::Like, true) => BinaryOperator::PGNotLikeMatch,
                (Pattern::CaseInsensitive, false) => BinaryOperator::PGILikeMatch,
                (Pattern::CaseInsensitive, true) => BinaryOperator::PGNotILikeMatch,
                (Pattern::Similar, _) => return self.unexpected(),
            };
            return self.quantified(expr, op);
        }
        let mut pattern = self.operand(MEMBERSHIP)?;
        let mut escape_char = None;
        if self.take(Keyword::ESCAPE) {
            match self.operand(MEMBERSHIP)? {
                Expr::Value(value) if value.value.clone().into_string().is_some() => escape_char = Some(value),
                // The tree has room for a literal only; anything else is applied to the pattern as Postgres does it.
                escape => {
                    let name = if matches!(kind, Pattern::Similar) { "similar_to_escape" } else { "like_escape" };
                    pattern = super::call::plain(name, vec![pattern, escape]);
                    if matches!(kind, Pattern::Similar) {
                        let op = if negated { "!~" } else { "~" };
                        let op = BinaryOperator::Custom(op.to_owned());
                        return Ok(Expr::BinaryOp { left: Box::new(expr), op, right: Box::new(pattern) });
                    }
                }
            }
        }
        *closed = MEMBERSHIP;
        let (expr, pattern) = (Box::new(expr), Box::new(pattern));
        Ok(match kind {
            Pattern::Like => Expr::Like { negated, any: false, expr, pattern, escape_char },
            Pattern::CaseInsensitive => Expr::ILike { negated, any: false, expr, pattern, escape_char },
            Pattern::Similar => Expr::SimilarTo { negated, expr, pattern, escape_char },
        })
    }
}

fn unary(symbol: &str) -> Option<UnaryOperator> {
    Some(match symbol {
        "~" => UnaryOperator::BitwiseNot,
        "@" => UnaryOperator::PGAbs,
        "|/" => UnaryOperator::PGSquareRoot,
        "||/" => UnaryOperator::PGCubeRoot,
        // The mark of BETWEEN SYMMETRIC's lower bound in the text of views.
        "!!" => UnaryOperator::PGPrefixFactorial,
        _ => return None,
    })
}

/// The symbol of a token that is an operator.
pub(super) fn symbol(token: &Token) -> Option<String> {
    match token {
        Token::EOF
        | Token::Word(_)
        | Token::Number(..)
        | Token::Char(_)
        | Token::Placeholder(_)
        | Token::Whitespace(_)
        | Token::Comma
        | Token::LParen
        | Token::RParen
        | Token::Period
        | Token::Colon
        | Token::DoubleColon
        | Token::Assignment
        | Token::RArrow
        | Token::SemiColon
        | Token::Backslash
        | Token::LBracket
        | Token::RBracket
        | Token::LBrace
        | Token::RBrace => None,
        token => {
            let text = token.to_string();
            text.chars().all(|char| "+-*/<>=~!@#%^&|`?".contains(char)).then_some(text)
        }
    }
}
