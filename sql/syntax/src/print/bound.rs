//! The nodes that have no syntax. Different nodes give different text, which serves comparisons and diagnostics only.

use super::{Print, Printer};
use crate::ast::{Annotation, Identity, TypedValue};

impl Print for Identity {
    fn print(&self, out: &mut Printer) {
        out.text("{");
        match self {
            Self::Object(oid) => out.text("object ").number(oid),
            Self::Extension(name) => out.text("extension ").name(name),
            Self::Entry(number) => out.text("entry ").number(number),
            Self::Column { relation, position } => out.text("column ").number(position).text(" of ").number(relation),
            Self::Field(position) => out.text("field ").number(position),
            Self::Constraint { table, oid } => out.text("constraint ").number(oid).text(" of ").number(table),
        };
        out.text("}");
    }
}

impl Print for TypedValue {
    fn print(&self, out: &mut Printer) {
        let digits: String = self.bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        // The bytes are in quotes, so that they are hidden wherever string constants are.
        out.text("{value ").string(&digits).text(" of ").number(self.type_oid).text("}");
    }
}

impl Print for Annotation {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::ImplicitCast(to) => out.text("as ").node(to),
            Self::AttributesOf(oid) => out.text("attributes of ").number(oid),
            Self::Using(columns) => out.text("using ").parenthesized(columns),
            Self::Operators(oids) => out.text("operators ").separated(", ", oids, |out, oid| _ = out.number(oid)),
            Self::Casts(oids) => out.text("casts ").separated(", ", oids, |out, oid| _ = out.number(oid)),
            Self::AddedAttribute(oid) => out.text("added attribute of type ").number(oid),
            Self::ProcedureCall => out.text("procedure"),
        };
    }
}
