//! Calls and windows.

use super::{Print, Printer};
use crate::ast::{Argument, Call, Expr, Frame, FrameBound, FrameExclusion, FrameUnits, Literal, Over, Window};
use crate::keyword::Kw;
use crate::precedence::Level;

impl Print for Call {
    fn print(&self, out: &mut Printer) {
        if self.sql_syntax && print_sql_syntax(self, out).is_some() {
            return;
        }
        out.node(&self.name).text("(").text_if(self.star, "*").text_if(self.distinct, "DISTINCT ");
        for (index, arg) in self.args.iter().enumerate() {
            out.text_if(index > 0, ", ").text_if(self.variadic && index + 1 == self.args.len(), "VARIADIC ").node(arg);
        }
        out.clause(if self.within_group { ") WITHIN GROUP (ORDER BY " } else { " ORDER BY " }, &self.order_by)
            .text(")");
        out.filter_and_window(&self.filter, &self.over);
    }
}

impl Printer {
    /// Prints the clauses after the arguments of an aggregate or window function.
    pub(super) fn filter_and_window(&mut self, filter: &Option<Expr>, over: &Option<Over>) {
        self.optional(" FILTER (WHERE ", filter).text_if(filter.is_some(), ")");
        match over {
            Some(Over::Named(name)) => self.text(" OVER ").node(name),
            Some(Over::Window(window)) => self.text(" OVER ").node(window),
            None => self,
        };
    }
}

/// Prints a call with its keywords. `None`, with nothing printed, if the function has no such form for these arguments.
fn print_sql_syntax(call: &Call, out: &mut Printer) -> Option<()> {
    let args: Vec<&Expr> = call.args.iter().map(|arg| &arg.value).collect();
    let name = call.name.0.name.as_str();
    match (name, args.as_slice()) {
        ("timezone", &[zone, value]) => {
            out.left_operand(value, Level::TimeZone).text(" AT TIME ZONE ").right_operand(zone, Level::TimeZone)
        }
        ("timezone", &[value]) => out.left_operand(value, Level::TimeZone).text(" AT LOCAL"),
        ("overlaps", [_, _, _, _]) => {
            out.parenthesized(&call.args[..2]).text(" OVERLAPS ").parenthesized(&call.args[2..])
        }
        ("is_normalized", &[value]) => out.left_operand(value, Level::Is).text(" IS NORMALIZED"),
        ("is_normalized", &[value, form]) => {
            let form = text_of(form)?;
            out.left_operand(value, Level::Is).text(" IS ").text(form).text(" NORMALIZED")
        }
        ("normalize", &[value]) => out.text("NORMALIZE(").node(value).text(")"),
        ("normalize", &[value, form]) => {
            let form = text_of(form)?;
            out.text("NORMALIZE(").node(value).text(", ").text(form).text(")")
        }
        ("pg_collation_for", &[value]) => out.text("COLLATION FOR (").node(value).text(")"),
        ("extract", &[field, value]) => {
            let field = text_of(field)?;
            let is_word = (1..32).contains(&field.len()) && field.bytes().all(|byte| byte.is_ascii_lowercase());
            out.text("EXTRACT(");
            if is_word { out.name(field) } else { out.string(field) }.text(" FROM ").node(value).text(")")
        }
        ("position", &[text, needle]) if out.style.indents => {
            out.text("POSITION((").node(needle).text(") IN (").node(text).text("))")
        }
        ("position", &[text, needle]) => {
            out.text("POSITION(").restricted_expr(needle).text(" IN ").restricted_expr(text).text(")")
        }
        ("substring", [_, _] | [_, _, _]) => with_keywords(out, &["SUBSTRING(", " FROM ", " FOR "], &args),
        ("overlay", [_, _, _] | [_, _, _, _]) => {
            with_keywords(out, &["OVERLAY(", " PLACING ", " FROM ", " FOR "], &args)
        }
        ("btrim" | "ltrim" | "rtrim", [_, ..]) => {
            out.text(match name {
                "ltrim" => "TRIM(LEADING",
                "rtrim" => "TRIM(TRAILING",
                _ => "TRIM(BOTH",
            });
            match args[..] {
                [text, characters] => with_keywords(out, &[" ", " FROM "], &[characters, text]),
                _ => out.clause(" FROM ", &call.args).text(")"),
            }
        }
        _ => return None,
    };
    Some(())
}

/// Prints each argument after its keyword, and the closing parenthesis.
fn with_keywords<'p>(out: &'p mut Printer, keywords: &[&str], args: &[&Expr]) -> &'p mut Printer {
    for (keyword, arg) in keywords.iter().zip(args) {
        out.text(keyword).node(*arg);
    }
    out.text(")")
}

fn text_of(expr: &Expr) -> Option<&str> {
    match expr.as_literal()? {
        Literal::String(text) => Some(text),
        _ => None,
    }
}

impl Print for Argument {
    fn print(&self, out: &mut Printer) {
        out.optional("", &self.name).text_if(self.name.is_some(), " => ").node(&self.value);
    }
}

impl Print for Window {
    fn print(&self, out: &mut Printer) {
        let start = out.text("(").text.len();
        if let Some(base) = &self.base {
            match Kw::of(&base.name) {
                Some(Kw::Partition | Kw::Rows | Kw::Range | Kw::Groups) => out.quoted(&base.name, '"'),
                _ => out.node(base),
            };
        }
        let space = |out: &mut Printer, has_clause: bool| _ = out.text_if(has_clause && out.text.len() > start, " ");
        space(out, !self.partition_by.is_empty());
        out.text_if(!self.partition_by.is_empty(), "PARTITION BY ").keys(&self.partition_by);
        space(out, !self.order_by.is_empty());
        out.clause("ORDER BY ", &self.order_by);
        space(out, self.frame.is_some());
        out.optional("", &self.frame).text(")");
    }
}

impl Print for Frame {
    fn print(&self, out: &mut Printer) {
        out.text(match self.units {
            FrameUnits::Rows => "ROWS",
            FrameUnits::Range => "RANGE",
            FrameUnits::Groups => "GROUPS",
        });
        out.text(" BETWEEN ").node(&self.start).text(" AND ").node(&self.end).text(match self.exclusion {
            FrameExclusion::None => "",
            FrameExclusion::CurrentRow => " EXCLUDE CURRENT ROW",
            FrameExclusion::Group => " EXCLUDE GROUP",
            FrameExclusion::Ties => " EXCLUDE TIES",
        });
    }
}

impl Print for FrameBound {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::UnboundedPreceding => out.text("UNBOUNDED PRECEDING"),
            Self::CurrentRow => out.text("CURRENT ROW"),
            Self::UnboundedFollowing => out.text("UNBOUNDED FOLLOWING"),
            Self::Preceding(offset) | Self::Following(offset) => {
                match offset.as_name() {
                    Some(column) => out.quoted(&column.name, '"'),
                    None => out.restricted_expr(offset),
                };
                out.text(if matches!(self, Self::Preceding(_)) { " PRECEDING" } else { " FOLLOWING" })
            }
        };
    }
}
