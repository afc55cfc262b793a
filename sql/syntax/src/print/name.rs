//! Names, references and types.

use std::fmt;

use super::{Print, Printer};
use crate::ast::{
    CollationName, ColumnRef, Dml, Expr, FunctionName, Ident, IntervalField, Literal, OperatorName, QualifiedName,
    Query, RelationRef, TypeName, TypedColumn, Unsupported,
};
use crate::keyword::{Category, Kw};

macro_rules! display_as_sql {
    ($($node:ty),+) => {
        $(impl fmt::Display for $node {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.to_sql())
            }
        })+
    };
}

display_as_sql!(Ident, QualifiedName, RelationRef, FunctionName, OperatorName, CollationName, ColumnRef);
display_as_sql!(TypeName, Literal, Expr, Query, Dml);

impl Print for Ident {
    fn print(&self, out: &mut Printer) {
        match &self.identity {
            Some(identity) => out.node(identity),
            None => out.name(&self.name),
        };
    }
}

impl Print for QualifiedName {
    fn print(&self, out: &mut Printer) {
        out.optional("", &self.identity);
        // The name of an object with an OID may be out of date.
        if self.oid().is_some() {
            return;
        }
        for qualifier in &self.qualifiers {
            out.name(qualifier).text(".");
        }
        out.name(&self.name);
    }
}

impl Print for RelationRef {
    fn print(&self, out: &mut Printer) {
        out.text_if(self.only, "ONLY ").node(&self.name);
    }
}

impl Print for FunctionName {
    fn print(&self, out: &mut Printer) {
        let name = &self.0.name;
        match Kw::of(name).filter(|_| self.0.qualifiers.is_empty() && self.0.identity.is_none()) {
            None => out.node(&self.0),
            // Before a parenthesis these unreserved keywords begin other things.
            Some(Kw::Operator | Kw::Cube | Kw::Rollup) => out.quoted(name, '"'),
            Some(_) if out.style.indents => out.name(name),
            Some(_) => out.name_as(name, Category::names_function),
        };
    }
}

impl Print for OperatorName {
    fn print(&self, out: &mut Printer) {
        out.optional("", &self.0.identity);
        let is_qualified = !self.0.qualifiers.is_empty();
        out.text_if(is_qualified, "OPERATOR(");
        for qualifier in &self.0.qualifiers {
            out.name(qualifier).text(".");
        }
        out.text(&self.0.name).text_if(is_qualified, ")");
    }
}

impl Print for CollationName {
    fn print(&self, out: &mut Printer) {
        out.node(&self.0);
    }
}

impl Print for ColumnRef {
    fn print(&self, out: &mut Printer) {
        if out.style.of_domain && !self.star && matches!(self.parts.as_slice(), [only] if only.name == "value") {
            out.text("VALUE");
            return;
        }
        out.separated(".", &self.parts, |out, part| part.print(out));
        out.text_if(self.star && !self.parts.is_empty(), ".").text_if(self.star, "*");
    }
}

impl Print for Unsupported {
    fn print(&self, out: &mut Printer) {
        out.text(&self.text);
    }
}

impl Print for TypedColumn {
    fn print(&self, out: &mut Printer) {
        out.node(&self.name).text(" ").node(&self.type_name).optional(" COLLATE ", &self.collation);
    }
}

impl Print for TypeName {
    fn print(&self, out: &mut Printer) {
        let (before, after) = keyword_spelling(self).unwrap_or_default();
        if before.is_empty() {
            out.node(&self.name);
        }
        out.text(before);
        if let Some((first, last)) = self.fields {
            out.text(" ").node(&first);
            if last != first {
                out.text(" to ").node(&last);
            }
        }
        let comma = if out.style.indents { "," } else { ", " };
        out.text_if(!self.modifiers.is_empty(), "(").separated(comma, &self.modifiers, |out, value| value.print(out));
        out.text_if(!self.modifiers.is_empty(), ")").text(after);
        for bound in &self.array_bounds {
            out.text("[").text(&bound.map(|bound| bound.to_string()).unwrap_or_default()).text("]");
        }
    }
}

/// Returns the SQL keyword spelling of a type, as the words before and after its modifiers. Returns `None` if no such
/// spelling means exactly this type.
fn keyword_spelling(type_name: &TypeName) -> Option<(&'static str, &'static str)> {
    let is_plain = type_name.modifiers.is_empty();
    let has_length = matches!(type_name.modifiers.as_slice(), [only] if matches!(only.as_literal(), Some(Literal::Integer(0..=0x7FFF_FFFF))));
    Some(match type_name.name.name.as_str() {
        _ if !type_name.name.is_system() => return None,
        "int2" if is_plain => ("smallint", ""),
        "int4" if is_plain => ("integer", ""),
        "int8" if is_plain => ("bigint", ""),
        "float4" if is_plain => ("real", ""),
        "float8" if is_plain => ("double precision", ""),
        "bool" if is_plain => ("boolean", ""),
        "json" if is_plain => ("json", ""),
        "numeric" => ("numeric", ""),
        "bit" if !is_plain => ("bit", ""),
        "varbit" => ("bit varying", ""),
        "bpchar" if has_length => ("character", ""),
        _ if !is_plain && !has_length => return None,
        "varchar" => ("character varying", ""),
        "time" => ("time", " without time zone"),
        "timetz" => ("time", " with time zone"),
        "timestamp" => ("timestamp", " without time zone"),
        "timestamptz" => ("timestamp", " with time zone"),
        "interval" => ("interval", ""),
        _ => return None,
    })
}

impl Print for IntervalField {
    fn print(&self, out: &mut Printer) {
        out.text(["year", "month", "day", "hour", "minute", "second"][*self as usize]);
    }
}
