//! Operands: constants, column references, parentheses, rows, arrays and CASE.

use alluvium_base::error::{Result, SqlState};

use super::special::sql_call;
use crate::ast::{Call, ColumnRef, Expr, ExprKind, Ident, Literal, Pos, QualifiedName, Step, TypeName};
use crate::keyword::{Category, Kw};
use crate::parser::Parser;
use crate::token::Tk;
use crate::unquote;

impl Parser<'_> {
    /// Parses an expression that has no operator outside parentheses.
    pub(crate) fn operand(&mut self) -> Result<Expr> {
        match self.peek() {
            Tk::Word | Tk::QuotedName => self.named_operand(),
            Tk::LParen => self.parenthesized_operand(),
            Tk::Parameter => self.parameter_operand(),
            Tk::Keyword(Kw::Case) => self.case_expr(),
            Tk::Keyword(Kw::Array) => self.array_expr(),
            Tk::Keyword(Kw::Exists) if self.at_offset(1, Tk::LParen) => self.exists_expr(),
            Tk::Keyword(Kw::Row) if self.at_offset(1, Tk::LParen) => {
                let pos = self.pos();
                let fields = self.row_fields()?;
                self.row_or_overlaps(fields, true, pos)
            }
            Tk::Keyword(Kw::Null | Kw::True | Kw::False) => self.constant_operand(),
            Tk::Keyword(_) if self.at_special_call() => self.special_call(true),
            Tk::Keyword(_) if self.at_keyword_type_constant() => self.keyword_type_constant(),
            Tk::Keyword(_) => self.named_operand(),
            _ => self.constant_operand(),
        }
    }

    fn constant_operand(&mut self) -> Result<Expr> {
        let pos = self.pos();
        let token = self.token_at(0);
        let literal = match token.kind {
            Tk::Integer | Tk::Decimal => unquote::number(self.text())?,
            Tk::String => Literal::String(unquote::string(token, self.source())?),
            Tk::Bits => Literal::Bits(unquote::bits(self.text())),
            Tk::Keyword(Kw::Null) => Literal::Null,
            Tk::Keyword(Kw::True) => Literal::Boolean(true),
            Tk::Keyword(Kw::False) => Literal::Boolean(false),
            _ => return self.unexpected(),
        };
        self.advance();
        Ok(Expr::new(ExprKind::Literal(literal), pos))
    }

    fn parameter_operand(&mut self) -> Result<Expr> {
        let pos = self.pos();
        let text = self.text();
        let Ok(number) = text[1..].parse() else {
            return Err(self.error(pos, SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {text}")));
        };
        self.advance();
        self.indirection(Expr::new(ExprKind::Parameter(number), pos))
    }

    fn exists_expr(&mut self) -> Result<Expr> {
        let pos = self.pos();
        self.advance();
        Ok(Expr::new(ExprKind::Exists(self.parenthesized(Self::query)?), pos))
    }

    /// Parses a column reference, a call, or a constant after its type's name.
    fn named_operand(&mut self) -> Result<Expr> {
        let first =
            if matches!(self.peek_at(1), Tk::LParen | Tk::String) && self.is_name_at(0, Category::names_function) {
                self.type_function_name()?
            } else if self.at_ident() {
                self.non_reserved_word()?
            } else {
                self.type_function_name()?;
                return self.unexpected();
            };
        let pos = first.pos;
        let mut parts = vec![first];
        while self.eat(Tk::Dot) {
            if self.eat(Tk::Star) {
                self.refuse_steps_after_star()?;
                return Ok(Expr::new(ExprKind::Column(ColumnRef { parts, star: true }), pos));
            }
            parts.push(self.label()?);
        }
        match self.peek() {
            Tk::LParen | Tk::String => self.call_or_typed_constant(parts, pos),
            _ => self.indirection(Expr::new(ExprKind::Column(ColumnRef { parts, star: false }), pos)),
        }
    }

    fn call_or_typed_constant(&mut self, parts: Vec<Ident>, pos: Pos) -> Result<Expr> {
        let mut qualifiers: Vec<String> = parts.into_iter().map(|part| part.name).collect();
        let name = qualifiers.pop().expect("a name has a part");
        let name = self.at_most_three_parts(QualifiedName::at(qualifiers, name, pos))?;
        if self.at(Tk::String) {
            return self.typed_constant(TypeName::new(name));
        }
        let mut call = Box::new(self.call_after_name(name)?);
        let is_plain = !call.distinct && !call.variadic && call.order_by.is_empty() && !call.args.is_empty();
        if self.at(Tk::String) && is_plain && call.args.iter().all(|arg| arg.name.is_none()) {
            let Call { name, args, .. } = *call;
            let modifiers = args.into_iter().map(|arg| arg.value).collect();
            return self.typed_constant(TypeName { modifiers, ..TypeName::new(name.0) });
        }
        self.call_clauses(&mut call)?;
        Ok(Expr::new(ExprKind::Call(call), pos))
    }

    /// Parses the string of `type 'string'`.
    fn typed_constant(&mut self, to: TypeName) -> Result<Expr> {
        if !self.at(Tk::String) {
            return self.unexpected();
        }
        let pos = to.name.pos;
        Ok(Expr::new(ExprKind::Cast { operand: Box::new(self.constant_operand()?), to: Box::new(to) }, pos))
    }

    fn keyword_type_constant(&mut self) -> Result<Expr> {
        let Some(to) = self.keyword_type()? else { return self.unexpected() };
        let takes_fields = to.name.name == "interval" && to.modifiers.is_empty();
        let mut constant = self.typed_constant(to)?;
        if takes_fields && let ExprKind::Cast { to, .. } = &mut constant.kind {
            self.interval_qualifier(to)?;
        }
        Ok(constant)
    }

    fn indirection(&mut self, base: Expr) -> Result<Expr> {
        if !matches!(self.peek(), Tk::LBracket | Tk::Dot) {
            return Ok(base);
        }
        let pos = base.pos;
        Ok(Expr::new(ExprKind::Indirection { base: Box::new(base), steps: self.steps()? }, pos))
    }

    /// Parses any number of `[index]`, `[lower:upper]` and `.field`, and at most one `.*` after them.
    pub(crate) fn steps(&mut self) -> Result<Vec<Step>> {
        let mut steps = Vec::new();
        loop {
            if self.eat(Tk::LBracket) {
                steps.push(self.subscript()?);
                self.expect(Tk::RBracket)?;
            } else if self.eat([Tk::Dot, Tk::Star]) {
                self.refuse_steps_after_star()?;
                steps.push(Step::Star);
            } else if self.eat(Tk::Dot) {
                steps.push(Step::Field(self.label()?));
            } else {
                return Ok(steps);
            }
            self.add_level()?;
        }
    }

    fn refuse_steps_after_star(&self) -> Result<()> {
        match self.peek() {
            Tk::LBracket | Tk::Dot => Err(self.error_near("improper use of \"*\"")),
            _ => Ok(()),
        }
    }

    fn subscript(&mut self) -> Result<Step> {
        let lower = if self.at(Tk::Colon) { None } else { Some(self.expr()?) };
        Ok(match (self.eat(Tk::Colon), lower) {
            (false, Some(index)) => Step::Index(index),
            (_, lower) => Step::Slice(lower, if self.at(Tk::RBracket) { None } else { Some(self.expr()?) }),
        })
    }

    /// Parses `(expression)`, `(a, b)` or `(query)`.
    fn parenthesized_operand(&mut self) -> Result<Expr> {
        let pos = self.pos();
        if self.at_subquery() {
            let query = self.parenthesized(Self::query)?;
            return self.indirection(Expr::new(ExprKind::Subquery(query), pos));
        }
        let mut fields = self.parenthesized_list(Self::expr)?;
        if fields.len() > 1 { self.row_or_overlaps(fields, false, pos) } else { self.indirection(fields.remove(0)) }
    }

    /// Parses the fields of `ROW(…)` or of `(a, b)`.
    fn row_fields(&mut self) -> Result<Vec<Expr>> {
        if self.eat(Kw::Row) && self.eat([Tk::LParen, Tk::RParen]) {
            return Ok(Vec::new());
        }
        self.parenthesized_list(Self::expr)
    }

    fn row_or_overlaps(&mut self, mut fields: Vec<Expr>, explicit: bool, pos: Pos) -> Result<Expr> {
        let operator = self.pos();
        if !self.eat(Kw::Overlaps) {
            return Ok(Expr::new(ExprKind::Row { fields, explicit }, pos));
        }
        let right_pos = self.pos();
        let right = self.row_fields()?;
        for (side, count, pos) in [("left", fields.len(), pos), ("right", right.len(), right_pos)] {
            if count != 2 {
                let message = format!("wrong number of parameters on {side} side of OVERLAPS expression");
                return Err(self.syntax_error(pos, message));
            }
        }
        fields.extend(right);
        Ok(sql_call("overlaps", fields, operator))
    }

    fn case_expr(&mut self) -> Result<Expr> {
        let pos = self.pos();
        self.advance();
        let operand = if self.at(Kw::When) { None } else { Some(Box::new(self.expr()?)) };
        let mut branches = Vec::new();
        while branches.is_empty() || self.at(Kw::When) {
            self.expect(Kw::When)?;
            let condition = self.expr()?;
            self.expect(Kw::Then)?;
            branches.push((condition, self.expr()?));
        }
        let otherwise = self.after(Kw::Else, Self::expr)?.map(Box::new);
        self.expect(Kw::End)?;
        Ok(Expr::new(ExprKind::Case { operand, branches, otherwise }, pos))
    }

    /// Parses `ARRAY[…]` or `ARRAY(query)`.
    fn array_expr(&mut self) -> Result<Expr> {
        let pos = self.pos();
        self.advance();
        if self.at(Tk::LParen) {
            return Ok(Expr::new(ExprKind::ArrayQuery(self.parenthesized(Self::query)?), pos));
        }
        Ok(Expr { pos, ..self.array_elements()? })
    }

    /// Parses `[a, b]` or `[[…], […]]`.
    fn array_elements(&mut self) -> Result<Expr> {
        let pos = self.pos();
        self.expect(Tk::LBracket)?;
        let elements = match self.peek() {
            Tk::RBracket => Vec::new(),
            Tk::LBracket => self.list(|parser| parser.nested(Self::array_elements))?,
            _ => self.list(Self::expr)?,
        };
        self.expect(Tk::RBracket)?;
        Ok(Expr::new(ExprKind::Array(elements), pos))
    }
}
