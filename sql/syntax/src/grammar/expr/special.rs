//! Functions with a syntax of their own: CAST, COALESCE, EXTRACT, CURRENT_DATE and the like.

use alluvium_base::error::Result;

use crate::ast::{Argument, Call, Expr, ExprKind, Literal, Pos, QualifiedName, SpecialForm, TypeName, ValueFunction};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

pub(crate) const NORMAL_FORMS: &[(Kw, &str)] =
    &[(Kw::Nfc, "NFC"), (Kw::Nfd, "NFD"), (Kw::Nfkc, "NFKC"), (Kw::Nfkd, "NFKD")];

/// Builds a call of a function of `pg_catalog` that is written with keywords.
pub(crate) fn sql_call(name: &str, args: Vec<Expr>, pos: Pos) -> Expr {
    let call = Call { sql_syntax: true, ..Call::new(QualifiedName::system(name, pos), args) };
    Expr::new(ExprKind::Call(Box::new(call)), pos)
}

pub(crate) fn text_constant(text: &str, pos: Pos) -> Expr {
    Expr::new(ExprKind::Literal(Literal::String(text.to_owned())), pos)
}

fn value_function(keyword: Kw) -> Option<ValueFunction> {
    Some(match keyword {
        Kw::CurrentDate => ValueFunction::CurrentDate,
        Kw::CurrentTime => ValueFunction::CurrentTime,
        Kw::CurrentTimestamp => ValueFunction::CurrentTimestamp,
        Kw::Localtime => ValueFunction::LocalTime,
        Kw::Localtimestamp => ValueFunction::LocalTimestamp,
        Kw::CurrentRole => ValueFunction::CurrentRole,
        Kw::CurrentUser => ValueFunction::CurrentUser,
        Kw::SessionUser => ValueFunction::SessionUser,
        Kw::SystemUser => ValueFunction::SystemUser,
        Kw::User => ValueFunction::User,
        Kw::CurrentCatalog => ValueFunction::CurrentCatalog,
        Kw::CurrentSchema => ValueFunction::CurrentSchema,
        _ => return None,
    })
}

impl Kw {
    /// Whether the keyword before a parenthesis is a function of SQL/JSON or SQL/XML, or MERGE_ACTION.
    fn is_function_syntax(self) -> bool {
        use Kw::*;
        super::json::json_function(self).is_some()
            || matches!(self, MergeAction | Xmlconcat | Xmlelement | Xmlexists | Xmlforest | Xmlparse)
            || matches!(self, Xmlpi | Xmlroot | Xmlserialize)
    }
}

impl Parser<'_> {
    /// Returns whether a function with special syntax, such as CAST or EXTRACT, comes next.
    pub(crate) fn at_special_call(&self) -> bool {
        use Kw::*;
        let (Some(keyword), opens) = (self.keyword(), self.at_offset(1, Tk::LParen)) else { return false };
        match keyword {
            Cast => true,
            Collation => self.at_offset(1, For),
            CurrentSchema => !opens,
            Coalesce | Greatest | Least | Nullif | Grouping | Extract | Normalize => opens,
            Overlay | Position | Substring | Treat | Trim => opens,
            _ => value_function(keyword).is_some() || opens && keyword.is_function_syntax(),
        }
    }

    /// Whether the arguments of `json_object(…)` have the syntax of SQL/JSON. An ordinary function has the same name.
    fn has_json_clauses(&self) -> bool {
        let end = self.past_parentheses(1) - 1;
        let mut places = 2;
        let mut brackets = 0usize;
        let mut follows_operand = false;
        while places < end {
            let kind = self.peek_at(places);
            match kind {
                Tk::LBracket => brackets += 1,
                Tk::RBracket => brackets = brackets.saturating_sub(1),
                Tk::Colon if brackets == 0 => return true,
                Tk::Keyword(Kw::Returning | Kw::Unique) => return true,
                Tk::Keyword(Kw::Value | Kw::Format) if follows_operand => return true,
                _ => {}
            }
            follows_operand = matches!(
                kind,
                Tk::Keyword(Kw::Null) | Tk::LParen | Tk::RBracket | Tk::String | Tk::Integer | Tk::Parameter
            ) || self.is_name_at(places, |category| category.names_column());
            places = if kind == Tk::LParen { self.past_parentheses(places) } else { places + 1 };
        }
        end == 2
    }

    /// Parses a function with special syntax, such as CAST or EXTRACT. `has_clauses` allows FILTER and OVER after an
    /// aggregate.
    pub(crate) fn special_call(&mut self, has_clauses: bool) -> Result<Expr> {
        let (pos, Some(keyword)) = (self.pos(), self.keyword()) else { return self.unexpected() };
        let is_ordinary = keyword == Kw::JsonObject && !self.has_json_clauses();
        self.advance();
        if is_ordinary {
            let args = self.parenthesized_list(Self::call_argument)?;
            let call = Call { args, ..Call::new(QualifiedName::system(keyword.as_str(), pos), Vec::new()) };
            return Ok(Expr::new(ExprKind::Call(Box::new(call)), pos));
        }
        if let Some(function) = value_function(keyword) {
            use ValueFunction::*;
            let has_precision =
                matches!(function, CurrentTime | CurrentTimestamp | LocalTime | LocalTimestamp) && self.at(Tk::LParen);
            let precision = if has_precision { Some(self.parenthesized(Self::unsigned_integer)?) } else { None };
            return Ok(Expr::new(ExprKind::Value { function, precision }, pos));
        }
        if let Some(function) = super::json::json_function(keyword) {
            return self.json_call(function, has_clauses, pos);
        }
        if keyword == Kw::MergeAction {
            self.expect([Tk::LParen, Tk::RParen])?;
            return Ok(Expr::new(ExprKind::Special { form: SpecialForm::MergeAction, args: Vec::new() }, pos));
        }
        if keyword.is_function_syntax() {
            return self.xml_call(keyword, pos);
        }
        if keyword == Kw::Collation {
            self.expect(Kw::For)?;
        }
        self.parenthesized(|parser| match keyword {
            Kw::Cast | Kw::Treat => parser.cast_arguments(keyword, pos),
            Kw::Collation => Ok(sql_call("pg_collation_for", vec![parser.expr()?], pos)),
            Kw::Extract => parser.extract_arguments(pos),
            Kw::Normalize => parser.normalize_arguments(pos),
            Kw::Position => parser.position_arguments(pos),
            Kw::Overlay | Kw::Substring => parser.substring_or_overlay(keyword, pos),
            Kw::Trim => parser.trim_arguments(pos),
            _ => parser.special_form(keyword, pos),
        })
    }

    fn special_form(&mut self, keyword: Kw, pos: Pos) -> Result<Expr> {
        let form = match keyword {
            Kw::Coalesce => SpecialForm::Coalesce,
            Kw::Greatest => SpecialForm::Greatest,
            Kw::Least => SpecialForm::Least,
            Kw::Grouping => SpecialForm::Grouping,
            _ => SpecialForm::NullIf,
        };
        let args = match form {
            SpecialForm::NullIf => vec![self.expr()?, self.expr_after(Tk::Comma)?],
            _ => self.list(Self::expr)?,
        };
        Ok(Expr::new(ExprKind::Special { form, args }, pos))
    }

    fn expr_after(&mut self, pattern: impl crate::parser::Pattern) -> Result<Expr> {
        self.expect(pattern)?;
        self.expr()
    }

    /// Parses `value AS type`. TREAT calls the function that has the type's name.
    fn cast_arguments(&mut self, keyword: Kw, pos: Pos) -> Result<Expr> {
        let operand = self.expr()?;
        self.expect(Kw::As)?;
        let to = Box::new(self.type_name()?);
        let kind = match keyword {
            Kw::Cast => ExprKind::Cast { operand: Box::new(operand), to },
            _ => ExprKind::Call(Box::new(Call::new(QualifiedName::system(&to.name.name, pos), vec![operand]))),
        };
        Ok(Expr::new(kind, pos))
    }

    fn extract_arguments(&mut self, pos: Pos) -> Result<Expr> {
        let field_pos = self.pos();
        let field = if self.at(Tk::String) { self.string()? } else { self.ident()?.name };
        Ok(sql_call("extract", vec![text_constant(&field, field_pos), self.expr_after(Kw::From)?], pos))
    }

    fn normalize_arguments(&mut self, pos: Pos) -> Result<Expr> {
        let mut args = vec![self.expr()?];
        if self.eat(Tk::Comma) {
            args.push(text_constant(self.expect_one_of(NORMAL_FORMS)?, pos));
        }
        Ok(sql_call("normalize", args, pos))
    }

    fn position_arguments(&mut self, pos: Pos) -> Result<Expr> {
        let needle = self.restricted_expr()?;
        self.expect(Kw::In)?;
        Ok(sql_call("position", vec![self.restricted_expr()?, needle], pos))
    }

    /// Parses the arguments of SUBSTRING or OVERLAY, which may be separated by keywords or by commas.
    fn substring_or_overlay(&mut self, keyword: Kw, pos: Pos) -> Result<Expr> {
        let mut args = if self.at(Tk::RParen) { Vec::new() } else { self.list(Self::call_argument)? };
        if self.at(Tk::RParen) || !matches!(args.as_slice(), [Argument { name: None, .. }]) {
            let name = QualifiedName { pos, ..QualifiedName::new(None, keyword.as_str()) };
            return Ok(Expr::new(ExprKind::Call(Box::new(Call { args, ..Call::new(name, Vec::new()) })), pos));
        }
        let mut args = vec![args.remove(0).value];
        if keyword == Kw::Overlay {
            args.extend([self.expr_after(Kw::Placing)?, self.expr_after(Kw::From)?]);
            args.extend(self.after(Kw::For, Self::expr)?);
        } else if self.eat(Kw::Similar) {
            args.extend([self.expr()?, self.expr_after(Kw::Escape)?]);
        } else if self.eat(Kw::From) {
            args.push(self.expr()?);
            args.extend(self.after(Kw::For, Self::expr)?);
        } else {
            let length = self.expr_after(Kw::For)?;
            // Without the cast, a length of type text would choose the function that matches a pattern.
            args.extend(match self.after(Kw::From, Self::expr)? {
                Some(start) => [start, length],
                None => {
                    let to = Box::new(TypeName::new(QualifiedName::system("int4", pos)));
                    [Literal::Integer(1).into(), Expr::new(ExprKind::Cast { operand: Box::new(length), to }, pos)]
                }
            });
        }
        Ok(sql_call(keyword.as_str(), args, pos))
    }

    /// Parses `[BOTH | LEADING | TRAILING] [[characters] FROM] text, …`.
    fn trim_arguments(&mut self, pos: Pos) -> Result<Expr> {
        let name = self.eat_one_of(&[(Kw::Both, "btrim"), (Kw::Leading, "ltrim"), (Kw::Trailing, "rtrim")]);
        let has_from = self.eat(Kw::From);
        let mut args = self.list(Self::expr)?;
        if !has_from && args.len() == 1 && self.eat(Kw::From) {
            args.splice(..0, self.list(Self::expr)?);
        }
        Ok(sql_call(name.unwrap_or("btrim"), args, pos))
    }
}
