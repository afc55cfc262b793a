//! Calls of functions: arguments, and the clauses of aggregates and window functions.

use alluvium_base::error::Result;

use crate::ast::{Argument, Call, Expr, ExprKind, Over, QualifiedName};
use crate::keyword::{Category, Kw};
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Whether a call comes next.
    pub(crate) fn at_call(&self) -> bool {
        let mut places = 1;
        while self.at_offset(places, Tk::Dot) && self.is_name_at(places + 1, |_| true) {
            places += 2;
        }
        let accepts = if places == 1 { Category::names_function } else { Category::names_column };
        self.is_name_at(0, accepts) && self.at_offset(places, Tk::LParen) || self.at_special_call()
    }

    /// Parses a call without WITHIN GROUP, FILTER and OVER, as in FROM and in an index's keys.
    pub(crate) fn windowless_call(&mut self) -> Result<Expr> {
        if self.at_special_call() {
            return self.special_call(false);
        }
        let pos = self.pos();
        let name = self.function_name()?;
        Ok(Expr::new(ExprKind::Call(Box::new(self.call_after_name(name.0)?)), pos))
    }

    /// Parses `([ALL | DISTINCT] arguments [ORDER BY …])` or `(*)`.
    pub(crate) fn call_after_name(&mut self, name: QualifiedName) -> Result<Call> {
        let mut call = Call::new(name, Vec::new());
        self.expect(Tk::LParen)?;
        call.star = self.eat(Tk::Star);
        if !call.star && !self.at(Tk::RParen) {
            let quantifier = self.eat_one_of(&[(Kw::All, false), (Kw::Distinct, true)]);
            call.distinct = quantifier == Some(true);
            loop {
                call.variadic = quantifier.is_none() && self.eat(Kw::Variadic);
                call.args.push(self.call_argument()?);
                if call.variadic || !self.eat(Tk::Comma) {
                    break;
                }
            }
            call.order_by = self.order_by_clause()?;
        }
        self.expect(Tk::RParen)?;
        Ok(call)
    }

    pub(crate) fn at_named_argument(&self) -> bool {
        matches!(self.peek_at(1), Tk::Arrow | Tk::Assign) && self.is_name_at(0, Category::names_function)
    }

    pub(crate) fn call_argument(&mut self) -> Result<Argument> {
        let mut name = None;
        if self.at_named_argument() {
            name = Some(self.type_function_name()?);
            self.advance();
        }
        Ok(Argument { name, value: self.expr()? })
    }

    /// Parses `[WITHIN GROUP (ORDER BY …)] [FILTER (WHERE …)] [OVER …]`.
    pub(crate) fn call_clauses(&mut self, call: &mut Call) -> Result<()> {
        let pos = self.pos();
        if self.eat(Kw::Within) {
            self.expect((Kw::Group, (Tk::LParen, [Kw::Order, Kw::By])))?;
            let order_by = self.list(Self::order_by_item)?;
            self.expect(Tk::RParen)?;
            let conflicts = [
                (!call.order_by.is_empty(), "multiple ORDER BY clauses"),
                (call.distinct, "DISTINCT"),
                (call.variadic, "VARIADIC"),
            ];
            if let Some((_, clause)) = conflicts.into_iter().find(|(is_present, _)| *is_present) {
                return Err(self.syntax_error(pos, format!("cannot use {clause} with WITHIN GROUP")));
            }
            call.order_by = order_by;
            call.within_group = true;
        }
        if self.eat(Kw::Filter) {
            self.expect((Tk::LParen, Kw::Where))?;
            call.filter = Some(self.expr()?);
            self.expect(Tk::RParen)?;
        }
        if self.eat(Kw::Over) {
            let is_named = !self.at(Tk::LParen);
            call.over =
                Some(if is_named { Over::Named(self.ident()?) } else { Over::Window(Box::new(self.window()?)) });
        }
        Ok(())
    }
}
