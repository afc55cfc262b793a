//! Operands: literals, names, parentheses, CASE, arrays, and the types of casts.

use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    AccessExpr, Array, CaseWhen, CastKind, DataType, Expr, Function, FunctionArguments, Ident, Interval, ObjectName,
    ObjectNamePart, Subscript, TypedString, Value,
};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::Grammar;
use super::tokens::Parsed;
use super::words::{Class, class};

impl Grammar<'_, '_> {
    pub fn primary(&mut self) -> Parsed<Expr> {
        match self.token() {
            Token::Word(word) => match class(word) {
                Class::Reserved => self.reserved(),
                _ => self.named(),
            },
            Token::LParen => self.parenthesis(),
            Token::Placeholder(_) => {
                let value = Expr::Value(self.parser.parse_value()?);
                self.indirection(value, Vec::new())
            }
            // A national literal is `character`.
            Token::NationalStringLiteral(_) => {
                let mut value = self.parser.parse_value()?;
                if let Value::NationalStringLiteral(text) = value.value {
                    value.value = Value::SingleQuotedString(text);
                }
                let data_type = DataType::Custom(ObjectName::from(vec![Ident::new("bpchar")]), Vec::new());
                Ok(Expr::TypedString(TypedString { data_type, value, uses_odbc_syntax: false }))
            }
            token if is_literal(token) => Ok(Expr::Value(self.parser.parse_value()?)),
            _ => self.unexpected(),
        }
    }

    /// An expression that begins with a reserved word.
    fn reserved(&mut self) -> Parsed<Expr> {
        match self.keyword() {
            Keyword::TRUE | Keyword::FALSE | Keyword::NULL => Ok(Expr::Value(self.parser.parse_value()?)),
            Keyword::CASE => self.case(),
            Keyword::CAST => {
                self.advance();
                self.expect_token(&Token::LParen)?;
                let expr = Box::new(self.expression()?);
                self.expect(Keyword::AS)?;
                let data_type = self.data_type()?;
                self.expect_token(&Token::RParen)?;
                Ok(Expr::Cast { kind: CastKind::Cast, expr, data_type, array: false, format: None })
            }
            Keyword::ARRAY => self.array(),
            // In VALUES and SET it stands for the column's default.
            Keyword::DEFAULT => Ok(Expr::Identifier(self.name(Class::Reserved)?)),
            Keyword::CURRENT_CATALOG
            | Keyword::CURRENT_DATE
            | Keyword::CURRENT_ROLE
            | Keyword::CURRENT_TIME
            | Keyword::CURRENT_TIMESTAMP
            | Keyword::CURRENT_USER
            | Keyword::LOCALTIME
            | Keyword::LOCALTIMESTAMP
            | Keyword::SESSION_USER
            | Keyword::USER => {
                let name = ObjectName::from(vec![self.name(Class::Reserved)?]);
                if *self.token() == Token::LParen {
                    return self.call(name);
                }
                Ok(Expr::Function(Function { args: FunctionArguments::None, ..super::call::function(name) }))
            }
            _ => self.unexpected(),
        }
    }

    /// An expression that begins with a name: a column, a call, a typed literal.
    fn named(&mut self) -> Parsed<Expr> {
        if self.is_typed_literal() {
            return self.typed_literal();
        }
        if self.ahead(1).token == Token::LParen
            && let Some(special) = self.special_call()
        {
            return special;
        }
        let first = self.name(Class::Function)?;
        let mut parts = vec![first];
        while *self.token() == Token::Period {
            match self.ahead(1).token {
                Token::Word(_) => {
                    self.advance();
                    parts.push(self.name(Class::Reserved)?);
                }
                Token::Mul => {
                    self.advance();
                    let star = self.advance().clone();
                    return Ok(Expr::QualifiedWildcard(ObjectName::from(parts), AttachedToken(star)));
                }
                _ => {
                    self.advance();
                    return self.unexpected();
                }
            }
        }
        if *self.token() == Token::LParen {
            return self.call(ObjectName(parts.into_iter().map(ObjectNamePart::Identifier).collect()));
        }
        if *self.token() != Token::LBracket {
            return Ok(match parts.len() {
                1 => Expr::Identifier(parts.remove(0)),
                _ => Expr::CompoundIdentifier(parts),
            });
        }
        let rest = parts.split_off(1).into_iter().map(|part| AccessExpr::Dot(Expr::Identifier(part))).collect();
        self.indirection(Expr::Identifier(parts.remove(0)), rest)
    }

    /// `[index]`, `[from:to]`, `.field` and `.*` behind an operand.
    pub(super) fn indirection(&mut self, root: Expr, mut chain: Vec<AccessExpr>) -> Parsed<Expr> {
        loop {
            if self.take_token(&Token::LBracket) {
                chain.push(AccessExpr::Subscript(self.subscript()?));
            } else if self.take_token(&Token::Period) {
                if *self.token() == Token::Mul {
                    let star = self.advance().clone();
                    chain.push(AccessExpr::Dot(Expr::Wildcard(AttachedToken(star))));
                    break;
                }
                chain.push(AccessExpr::Dot(Expr::Identifier(self.name(Class::Reserved)?)));
            } else {
                break;
            }
        }
        Ok(if chain.is_empty() {
            root
        } else {
            Expr::CompoundFieldAccess { root: Box::new(root), access_chain: chain }
        })
    }

    fn subscript(&mut self) -> Parsed<Subscript> {
        let bound = |grammar: &mut Self| match grammar.token() {
            Token::Colon | Token::RBracket => Ok(None),
            _ => grammar.expression().map(Some),
        };
        let lower = bound(self)?;
        let subscript = if self.take_token(&Token::Colon) {
            Subscript::Slice { lower_bound: lower, upper_bound: bound(self)?, stride: None }
        } else {
            match lower {
                Some(index) => Subscript::Index { index },
                None => return self.unexpected(),
            }
        };
        self.expect_token(&Token::RBracket)?;
        Ok(subscript)
    }

    /// `(expression)`, `(a, b)`, `(query)`.
    fn parenthesis(&mut self) -> Parsed<Expr> {
        let open = self.position();
        self.advance();
        let in_default = std::mem::take(&mut self.in_default);
        let inner = if self.parentheses.holds_query(open) {
            Expr::Subquery(self.query()?)
        } else {
            let first = self.expression()?;
            if *self.token() == Token::Comma {
                let mut fields = vec![first];
                while self.take_token(&Token::Comma) {
                    fields.push(self.expression()?);
                }
                Expr::Tuple(fields)
            } else {
                match first {
                    first @ (Expr::Nested(_) | Expr::Tuple(_) | Expr::Subquery(_)) => first,
                    first => Expr::Nested(Box::new(first)),
                }
            }
        };
        self.expect_token(&Token::RParen)?;
        self.in_default = in_default;
        match self.token() {
            Token::LBracket | Token::Period => self.indirection(inner, Vec::new()),
            _ => Ok(inner),
        }
    }

    fn case(&mut self) -> Parsed<Expr> {
        let case_token = AttachedToken(self.advance().clone());
        let operand = match self.keyword() {
            Keyword::WHEN => None,
            _ => Some(Box::new(self.expression()?)),
        };
        let mut conditions = Vec::new();
        while self.take(Keyword::WHEN) {
            let condition = self.expression()?;
            self.expect(Keyword::THEN)?;
            conditions.push(CaseWhen { condition, result: self.expression()? });
        }
        if conditions.is_empty() {
            return self.unexpected();
        }
        let else_result = if self.take(Keyword::ELSE) { Some(Box::new(self.expression()?)) } else { None };
        if self.keyword() != Keyword::END {
            return self.unexpected();
        }
        let end_token = AttachedToken(self.advance().clone());
        Ok(Expr::Case { case_token, end_token, operand, conditions, else_result })
    }

    /// `ARRAY[…]` and `ARRAY(query)`.
    fn array(&mut self) -> Parsed<Expr> {
        let name = self.name(Class::Reserved)?;
        if self.take_token(&Token::LBracket) {
            return self.elements(true);
        }
        self.expect_token(&Token::LParen)?;
        let query = self.query()?;
        self.expect_token(&Token::RParen)?;
        let args = FunctionArguments::Subquery(query);
        Ok(Expr::Function(Function { args, ..super::call::function(ObjectName::from(vec![name])) }))
    }

    /// An array's elements behind the bracket; inner arrays may leave the word ARRAY out.
    fn elements(&mut self, named: bool) -> Parsed<Expr> {
        self.deeper()?;
        let mut elem = Vec::new();
        while *self.token() != Token::RBracket {
            elem.push(if self.take_token(&Token::LBracket) { self.elements(false)? } else { self.expression()? });
            if !self.take_token(&Token::Comma) {
                break;
            }
            if *self.token() == Token::RBracket {
                return self.unexpected();
            }
        }
        self.expect_token(&Token::RBracket)?;
        Ok(Expr::Array(Array { elem, named }))
    }

    /// Whether a type with a string behind it comes next: `date '2024-01-01'`, `timestamp(3) with time zone '…'`.
    fn is_typed_literal(&self) -> bool {
        let mut at = 1;
        while self.ahead(at).token == Token::Period && matches!(self.ahead(at + 1).token, Token::Word(_)) {
            at += 2;
        }
        let first = if at == 1 { self.keyword() } else { Keyword::NoKeyword };
        let has_second_word = match first {
            Keyword::DOUBLE => self.keyword_ahead(at) == Keyword::PRECISION,
            Keyword::CHARACTER | Keyword::CHAR | Keyword::BIT => self.keyword_ahead(at) == Keyword::VARYING,
            _ => false,
        };
        at += usize::from(has_second_word);
        if self.ahead(at).token == Token::LParen {
            let open = self.position() + at;
            match self.parentheses.closing(open) {
                Some(closing) => at += closing - open + 1,
                None => return false,
            }
        }
        if matches!(first, Keyword::TIME | Keyword::TIMESTAMP)
            && matches!(self.keyword_ahead(at), Keyword::WITH | Keyword::WITHOUT)
        {
            at += 3;
        }
        is_string(&self.ahead(at).token)
    }

    fn typed_literal(&mut self) -> Parsed<Expr> {
        if self.keyword() == Keyword::INTERVAL {
            return self.interval();
        }
        let data_type = self.parser.parse_data_type()?;
        let value = self.parser.parse_value()?;
        Ok(Expr::TypedString(TypedString { data_type, value, uses_odbc_syntax: false }))
    }

    /// `INTERVAL '…' [fields]`, `INTERVAL(precision) '…'`.
    fn interval(&mut self) -> Parsed<Expr> {
        self.advance();
        let mut precision = None;
        if self.take_token(&Token::LParen) {
            precision = Some(self.parser.parse_literal_uint()?);
            self.expect_token(&Token::RParen)?;
        }
        let value = Box::new(Expr::Value(self.parser.parse_value()?));
        let mut interval = Interval {
            value,
            leading_field: None,
            leading_precision: None,
            last_field: None,
            fractional_seconds_precision: None,
        };
        if precision.is_none() && self.is_interval_field() {
            interval.leading_field = Some(self.parser.parse_date_time_field()?);
            if self.take(Keyword::TO) {
                interval.last_field = Some(self.parser.parse_date_time_field()?);
            }
            if self.take_token(&Token::LParen) {
                interval.fractional_seconds_precision = Some(self.parser.parse_literal_uint()?);
                self.expect_token(&Token::RParen)?;
            }
        }
        let interval = Expr::Interval(interval);
        let Some(precision) = precision else { return Ok(interval) };
        let data_type = DataType::Interval { fields: None, precision: Some(precision) };
        Ok(Expr::Cast { kind: CastKind::DoubleColon, expr: Box::new(interval), data_type, array: false, format: None })
    }

    fn is_interval_field(&self) -> bool {
        matches!(
            self.keyword(),
            Keyword::YEAR | Keyword::MONTH | Keyword::DAY | Keyword::HOUR | Keyword::MINUTE | Keyword::SECOND
        )
    }

    /// A type's name.
    pub fn data_type(&mut self) -> Parsed<DataType> {
        if !matches!(self.token(), Token::Word(word) if class(word) != Class::Reserved) {
            return self.unexpected();
        }
        self.parser.parse_data_type()
    }
}

pub(super) fn is_string(token: &Token) -> bool {
    matches!(
        token,
        Token::SingleQuotedString(_)
            | Token::EscapedStringLiteral(_)
            | Token::DollarQuotedString(_)
            | Token::UnicodeStringLiteral(_)
    )
}

fn is_literal(token: &Token) -> bool {
    is_string(token)
        || matches!(token, Token::Number(..) | Token::HexStringLiteral(_) | Token::SingleQuotedByteStringLiteral(_))
}
