//! Names and numbers.

use alluvium_base::error::Result;

use crate::ast::{CollationName, FunctionName, Ident, Literal, OperatorName, Pos, QualifiedName, RelationRef};
use crate::keyword::{Category, Kw};
use crate::parser::Parser;
use crate::token::Tk;
use crate::unquote;

impl Parser<'_> {
    /// Parses the name of a column, a table or most other objects.
    pub(crate) fn ident(&mut self) -> Result<Ident> {
        self.name(Category::names_column)
    }

    pub(crate) fn at_ident(&self) -> bool {
        self.is_name_at(0, Category::names_column)
    }

    /// Parses any word, as after AS or a dot.
    pub(crate) fn label(&mut self) -> Result<Ident> {
        self.name(|_| true)
    }

    pub(crate) fn non_reserved_word(&mut self) -> Result<Ident> {
        self.name(|category| category != Category::Reserved)
    }

    /// Parses the name of a type, a function or a function's parameter.
    pub(crate) fn type_function_name(&mut self) -> Result<Ident> {
        self.name(Category::names_function)
    }

    /// Parses `(a, b)`.
    pub(crate) fn ident_list(&mut self) -> Result<Vec<Ident>> {
        self.parenthesized_list(Self::ident)
    }

    /// Parses `[(a, b)]`.
    pub(crate) fn optional_ident_list(&mut self) -> Result<Vec<Ident>> {
        if self.at(Tk::LParen) { self.ident_list() } else { Ok(Vec::new()) }
    }

    /// Parses a name of any number of parts.
    pub(crate) fn any_name(&mut self) -> Result<QualifiedName> {
        let first = self.ident()?;
        self.further_parts(first)
    }

    pub(super) fn further_parts(&mut self, first: Ident) -> Result<QualifiedName> {
        let mut name = QualifiedName::from(first);
        while self.eat(Tk::Dot) {
            let part = self.label()?.name;
            name.qualifiers.push(std::mem::replace(&mut name.name, part));
        }
        Ok(name)
    }

    /// Parses `[[database.]schema.]name`.
    pub(crate) fn qualified_name(&mut self) -> Result<QualifiedName> {
        let name = self.any_name()?;
        self.at_most_three_parts(name)
    }

    pub(super) fn at_most_three_parts(&self, name: QualifiedName) -> Result<QualifiedName> {
        if name.qualifiers.len() > 2 {
            let message = format!("improper qualified name (too many dotted names): {}", name.dotted());
            return Err(self.syntax_error(name.pos, message));
        }
        Ok(name)
    }

    /// Parses `name [*]`, `ONLY name` or `ONLY (name)`.
    pub(crate) fn relation_ref(&mut self) -> Result<RelationRef> {
        let only = self.eat(Kw::Only);
        let name = if only && self.at(Tk::LParen) {
            self.parenthesized(Self::qualified_name)?
        } else {
            self.qualified_name()?
        };
        if !only {
            self.eat(Tk::Star);
        }
        Ok(RelationRef { name, only })
    }

    pub(crate) fn function_name(&mut self) -> Result<FunctionName> {
        if self.at_offset(1, Tk::Dot) {
            return self.qualified_name().map(FunctionName);
        }
        Ok(FunctionName(self.type_function_name()?.into()))
    }

    pub(crate) fn collation_name(&mut self) -> Result<CollationName> {
        self.qualified_name().map(CollationName)
    }

    /// Whether an operator's symbol comes next.
    pub(crate) fn at_operator(&self) -> bool {
        use Tk::*;
        matches!(
            self.peek(),
            Operator | Plus | Minus | Star | Slash | Percent | Caret | Eq | Lt | Gt | LtEq | GtEq | NotEq
        )
    }

    /// Parses a symbol, or `OPERATOR([schema.]symbol)`.
    pub(crate) fn operator_name(&mut self) -> Result<OperatorName> {
        let pos = self.pos();
        if self.eat(Kw::Operator) {
            let OperatorName(name) = self.parenthesized(Self::bare_operator_name)?;
            return Ok(OperatorName(QualifiedName { pos, ..name }));
        }
        self.operator_symbol(Vec::new(), pos)
    }

    /// Parses `[schema.]symbol`.
    pub(crate) fn bare_operator_name(&mut self) -> Result<OperatorName> {
        let pos = self.pos();
        let mut qualifiers = Vec::new();
        while self.at_ident() {
            qualifiers.push(self.ident()?.name);
            self.expect(Tk::Dot)?;
        }
        self.operator_symbol(qualifiers, pos)
    }

    fn operator_symbol(&mut self, qualifiers: Vec<String>, pos: Pos) -> Result<OperatorName> {
        if !self.at_operator() {
            return self.unexpected();
        }
        let name = if self.at(Tk::NotEq) { "<>" } else { self.text() }.to_owned();
        self.advance();
        Ok(OperatorName(QualifiedName::at(qualifiers, name, pos)))
    }

    /// Parses an integer constant that fits `integer`.
    pub(crate) fn unsigned_integer(&mut self) -> Result<u32> {
        if self.at(Tk::Integer)
            && let Literal::Integer(value @ 0..=0x7FFF_FFFF) = unquote::number(self.text())?
        {
            self.advance();
            return Ok(value as u32);
        }
        self.unexpected()
    }

    /// Parses an integer constant that fits `integer`, with an optional sign.
    pub(crate) fn signed_integer(&mut self) -> Result<i32> {
        let is_negative = self.minus_sign();
        self.unsigned_integer().map(|value| if is_negative { -(value as i32) } else { value as i32 })
    }

    /// Whether a number comes next, with or without a sign.
    pub(crate) fn at_number(&self) -> bool {
        let sign = usize::from(matches!(self.peek(), Tk::Plus | Tk::Minus));
        matches!(self.peek_at(sign), Tk::Integer | Tk::Decimal)
    }

    /// Parses any number with an optional sign.
    pub(crate) fn signed_number(&mut self) -> Result<Literal> {
        let is_negative = self.minus_sign();
        if !matches!(self.peek(), Tk::Integer | Tk::Decimal) {
            return self.unexpected();
        }
        let number = unquote::number(self.advance().text(self.source()))?;
        Ok(if is_negative { negated(&number).unwrap_or(number) } else { number })
    }

    /// Consumes a sign, and returns whether it was a minus.
    fn minus_sign(&mut self) -> bool {
        !self.eat(Tk::Plus) && self.eat(Tk::Minus)
    }
}

/// The negative of a constant, if it is a number.
pub(crate) fn negated(literal: &Literal) -> Option<Literal> {
    let text = match literal {
        Literal::Integer(i64::MIN) => i64::MIN.unsigned_abs().to_string(),
        Literal::Integer(value) => return Some(Literal::Integer(-value)),
        Literal::Numeric(text) => text.strip_prefix('-').map_or_else(|| format!("-{text}"), str::to_owned),
        _ => return None,
    };
    Some(text.parse().map_or(Literal::Numeric(text), Literal::Integer))
}
