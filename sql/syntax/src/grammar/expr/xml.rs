//! The functions of SQL/XML, and XMLTABLE.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{Expr, ExprKind, Literal, Pos, XmlCall, XmlColumn, XmlFunction, XmlNamed};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses the parenthesized arguments after the keyword of an SQL/XML function.
    pub(crate) fn xml_call(&mut self, keyword: Kw, pos: Pos) -> Result<Expr> {
        let mut named = Vec::new();
        let mut args = Vec::new();
        let function = self.parenthesized(|parser| parser.xml_arguments(keyword, &mut named, &mut args))?;
        Ok(Expr::new(ExprKind::Xml(Box::new(XmlCall { function, named, args })), pos))
    }

    fn xml_arguments(&mut self, keyword: Kw, named: &mut Vec<XmlNamed>, args: &mut Vec<Expr>) -> Result<XmlFunction> {
        const SHAPES: &[(Kw, bool)] = &[(Kw::Document, true), (Kw::Content, false)];
        Ok(match keyword {
            Kw::Xmlconcat => {
                *args = self.list(Self::expr)?;
                XmlFunction::Concat
            }
            Kw::Xmlelement => {
                self.expect(Kw::Name)?;
                let name = self.label()?;
                if self.at_offset(2, Tk::LParen) && self.at_offset(1, Kw::Xmlattributes) && self.eat(Tk::Comma) {
                    self.advance();
                    *named = self.parenthesized_list(|parser| parser.xml_named("attribute"))?;
                }
                *args = self.after(Tk::Comma, |parser| parser.list(Self::expr))?.unwrap_or_default();
                XmlFunction::Element(name)
            }
            Kw::Xmlexists => {
                *args = self.xml_search()?;
                XmlFunction::Exists
            }
            Kw::Xmlforest => {
                *named = self.list(|parser| parser.xml_named("element"))?;
                XmlFunction::Forest
            }
            Kw::Xmlparse => {
                let is_document = self.expect_one_of(SHAPES)?;
                args.push(self.expr()?);
                let preserves_whitespace =
                    !self.eat([Kw::Strip, Kw::Whitespace]) && self.eat([Kw::Preserve, Kw::Whitespace]);
                XmlFunction::Parse { is_document, preserves_whitespace }
            }
            Kw::Xmlpi => {
                self.expect(Kw::Name)?;
                let target = self.label()?;
                args.extend(self.after(Tk::Comma, Self::expr)?);
                XmlFunction::Instruction(target)
            }
            Kw::Xmlroot => {
                args.push(self.expr()?);
                self.expect(Tk::Comma)?;
                self.expect(Kw::Version)?;
                args.push(if self.eat([Kw::No, Kw::Value]) { Literal::Null.into() } else { self.expr()? });
                XmlFunction::Root { standalone: self.after(Tk::Comma, Self::xml_standalone)? }
            }
            Kw::Xmlserialize => {
                let is_document = self.expect_one_of(SHAPES)?;
                args.push(self.expr()?);
                self.expect(Kw::As)?;
                let to = self.simple_type_name()?;
                let indents = !self.eat([Kw::No, Kw::Indent]) && self.eat(Kw::Indent);
                XmlFunction::Serialize { is_document, to, indents }
            }
            _ => {
                if self.at_offset(1, Tk::LParen) && self.eat(Kw::Xmlnamespaces) {
                    *named = self.parenthesized_list(Self::xml_namespace)?;
                    self.expect(Tk::Comma)?;
                }
                *args = self.xml_search()?;
                self.expect(Kw::Columns)?;
                XmlFunction::Table(self.list(Self::xml_column)?)
            }
        })
    }

    fn xml_named(&mut self, kind: &str) -> Result<XmlNamed> {
        let pos = self.pos();
        let value = self.expr()?;
        if let Some(name) = self.after(Kw::As, Self::label)? {
            return Ok(XmlNamed { value, name, is_implied: false });
        }
        match &value.kind {
            ExprKind::Column(column) if let Some(name) = column.parts.last().cloned() => {
                Ok(XmlNamed { value, name, is_implied: true })
            }
            _ => Err(self.syntax_error(pos, format!("unnamed XML {kind} value must be a column reference"))),
        }
    }

    fn xml_standalone(&mut self) -> Result<Option<bool>> {
        self.expect(Kw::Standalone)?;
        if self.eat([Kw::No, Kw::Value]) {
            return Ok(None);
        }
        self.expect_one_of(&[(Kw::Yes, true), (Kw::No, false)]).map(Some)
    }

    /// Parses `path PASSING [BY REF] document [BY REF]`. BY REF and BY VALUE mean nothing.
    fn xml_search(&mut self) -> Result<Vec<Expr>> {
        let mechanism = |parser: &mut Self| parser.eat([Kw::By, Kw::Ref]) || parser.eat([Kw::By, Kw::Value]);
        let path = self.restricted_expr()?;
        self.expect(Kw::Passing)?;
        mechanism(self);
        let document = self.restricted_expr()?;
        mechanism(self);
        Ok(vec![path, document])
    }

    fn xml_namespace(&mut self) -> Result<XmlNamed> {
        if self.at(Kw::Default) {
            return Err(self.error(self.pos(), SqlState::FEATURE_NOT_SUPPORTED, "DEFAULT namespace is not supported"));
        }
        let value = self.restricted_expr()?;
        self.expect(Kw::As)?;
        Ok(XmlNamed { value, name: self.label()?, is_implied: false })
    }

    fn xml_column(&mut self) -> Result<XmlColumn> {
        let mut column = XmlColumn { name: self.ident()?, type_name: None, path: None, default: None, not_null: false };
        if self.eat([Kw::For, Kw::Ordinality]) {
            return Ok(column);
        }
        column.type_name = Some(self.type_name()?);
        let mut has_nullability = false;
        loop {
            let pos = self.pos();
            if let Some(option) = self.eat_one_of(&[(Kw::Path, "PATH"), (Kw::Default, "DEFAULT")]) {
                let clause = if option == "PATH" { &mut column.path } else { &mut column.default };
                if clause.replace(self.restricted_expr()?).is_some() {
                    let scope = if option == "PATH" { " per column" } else { "" };
                    return Err(self.syntax_error(pos, format!("only one {option} value{scope} is allowed")));
                }
            } else if self.at(Kw::Null) || self.at([Kw::Not, Kw::Null]) {
                column.not_null = self.eat(Kw::Not);
                self.advance();
                if std::mem::replace(&mut has_nullability, true) {
                    let name = &column.name.name;
                    let message =
                        format!("conflicting or redundant NULL / NOT NULL declarations for column \"{name}\"");
                    return Err(self.syntax_error(pos, message));
                }
            } else {
                return Ok(column);
            }
        }
    }
}
