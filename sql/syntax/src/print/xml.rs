//! The functions of SQL/XML, and XMLTABLE.

use super::{Print, Printer};
use crate::ast::{Expr, ExprKind, Literal, XmlCall, XmlColumn, XmlFunction, XmlNamed};

impl Print for XmlCall {
    fn print(&self, out: &mut Printer) {
        let shape = |is_document: &bool| if *is_document { "DOCUMENT " } else { "CONTENT " };
        out.text(&self.function.name().to_ascii_uppercase()).text("(");
        match &self.function {
            XmlFunction::Concat => out.list(&self.args),
            XmlFunction::Element(name) | XmlFunction::Instruction(name) => out
                .text("NAME ")
                .node(name)
                .parenthesized_clause(", XMLATTRIBUTES", &self.named)
                .clause(", ", &self.args),
            XmlFunction::Exists => search(&self.args, out),
            XmlFunction::Forest => out.list(&self.named),
            XmlFunction::Parse { is_document, preserves_whitespace } => {
                let whitespace = if *preserves_whitespace { " PRESERVE WHITESPACE" } else { " STRIP WHITESPACE" };
                out.text(shape(is_document)).list(&self.args).text(whitespace)
            }
            XmlFunction::Root { standalone } => {
                out.node(&self.args[0]).text(", VERSION ");
                match &self.args[1].kind {
                    ExprKind::Literal(Literal::Null) => out.text("NO VALUE"),
                    _ => out.node(&self.args[1]),
                };
                out.text(match standalone {
                    None => "",
                    Some(None) => ", STANDALONE NO VALUE",
                    Some(Some(true)) => ", STANDALONE YES",
                    Some(Some(false)) => ", STANDALONE NO",
                })
            }
            XmlFunction::Serialize { is_document, to, indents } => {
                out.text(shape(is_document)).list(&self.args).text(" AS ").node(to);
                if *indents { out.text(" INDENT") } else { out.spelled(" NO INDENT", "") }
            }
            XmlFunction::Table(columns) => {
                if !self.named.is_empty() {
                    out.text("XMLNAMESPACES (").separated(", ", &self.named, |out, XmlNamed { value, name, .. }| {
                        out.restricted_expr(value).text(" AS ").node(name);
                    });
                    out.text("), ");
                }
                search(&self.args, out).clause(" COLUMNS ", columns)
            }
        }
        .text(")");
    }
}

fn enclosed<'p>(expr: &Expr, out: &'p mut Printer) -> &'p mut Printer {
    out.text("(").node(expr).text(")")
}

fn search<'p>(args: &[Expr], out: &'p mut Printer) -> &'p mut Printer {
    out.separated(" PASSING ", args, |out, arg| _ = enclosed(arg, out))
}

/// An implied name is printed explicitly once it differs from the value's name, so that it survives renaming the
/// column.
impl Print for XmlNamed {
    fn print(&self, out: &mut Printer) {
        let has_name = matches!(&self.value.kind, ExprKind::Column(column)
            if column.parts.last().is_some_and(|last| last.name == self.name.name));
        out.node(&self.value);
        // PostgreSQL shows every name, but a colon and a leading `xml` are escaped only in an implied one.
        let is_escaped = self.name.name.contains(':') || self.name.name.to_ascii_lowercase().starts_with("xml");
        if !self.is_implied || !has_name || out.style.indents && !is_escaped {
            out.text(" AS ").node(&self.name);
        }
    }
}

impl Print for XmlColumn {
    fn print(&self, out: &mut Printer) {
        out.node(&self.name).optional(" ", &self.type_name).text_if(self.type_name.is_none(), " FOR ORDINALITY");
        for (keyword, clause) in [(" DEFAULT ", &self.default), (" PATH ", &self.path)] {
            if let Some(expr) = clause {
                enclosed(expr, out.text(keyword));
            }
        }
        out.text_if(self.not_null, " NOT NULL");
    }
}
