//! Types, domains and collations.

use crate::ast::{
    AlterDomain, AlterType, AttributeAction, CollationSource, CreateCollation, CreateDomain, CreateType, DomainAction,
    TypeAction, TypeDefinition,
};
use crate::print::{Print, Printer};

impl Print for CreateType {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE TYPE ").node(&self.name);
        match &self.definition {
            TypeDefinition::Shell => out,
            TypeDefinition::Base(definitions) => out.text(" ").parenthesized(definitions),
            TypeDefinition::Composite(fields) => out.text(" AS ").parenthesized(fields),
            TypeDefinition::Enum(labels) => {
                out.text(" AS ENUM (").separated(", ", labels, |out, label| _ = out.string(label)).text(")")
            }
            TypeDefinition::Range(definitions) => out.text(" AS RANGE ").parenthesized(definitions),
        };
    }
}

impl Print for AlterType {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER TYPE ").node(&self.name).text(" ");
        match &self.action {
            TypeAction::AddValue { if_not_exists, label, neighbour } => {
                out.text("ADD VALUE ").if_not_exists(*if_not_exists).string(label);
                neighbour.iter().fold(out, |out, (side, label)| out.text(" ").text(side.sql()).text(" ").string(label))
            }
            TypeAction::RenameValue { from, to } => out.text("RENAME VALUE ").string(from).text(" TO ").string(to),
            TypeAction::RenameAttribute { from, to, cascade } => {
                out.text("RENAME ATTRIBUTE ").node(from).text(" TO ").node(to).cascade(*cascade)
            }
            TypeAction::Attributes(actions) => {
                out.separated(", ", actions, |out, (action, cascade)| _ = out.node(action).cascade(*cascade))
            }
            TypeAction::Set(definitions) => out.text("SET ").parenthesized(definitions),
        };
    }
}

impl Print for AttributeAction {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Add(field) => out.text("ADD ATTRIBUTE ").node(field),
            Self::Drop { if_exists, name } => out.text("DROP ATTRIBUTE ").if_exists(*if_exists).node(name),
            Self::SetType { name, data_type, collation } => {
                out.text("ALTER ATTRIBUTE ").node(name).text(" TYPE ").node(data_type).optional(" COLLATE ", collation)
            }
        };
    }
}

impl Print for CreateDomain {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE DOMAIN ").node(&self.name).text(" AS ").node(&self.data_type).qualifiers(&self.qualifiers);
    }
}

impl Print for AlterDomain {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER DOMAIN ").node(&self.name).text(" ");
        match &self.action {
            DomainAction::SetDefault(Some(value)) => out.text("SET DEFAULT ").node(value),
            DomainAction::SetDefault(None) => out.text("DROP DEFAULT"),
            DomainAction::SetNotNull(set) => out.either(*set, "SET NOT NULL", "DROP NOT NULL"),
            DomainAction::AddConstraint(constraint) => out.text("ADD ").node(constraint),
            DomainAction::DropConstraint { if_exists, name, cascade } => {
                out.text("DROP CONSTRAINT ").if_exists(*if_exists).node(name).cascade(*cascade)
            }
            DomainAction::ValidateConstraint(name) => out.text("VALIDATE CONSTRAINT ").node(name),
            DomainAction::RenameConstraint { from, to } => {
                out.text("RENAME CONSTRAINT ").node(from).text(" TO ").node(to)
            }
        };
    }
}

impl Print for CreateCollation {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE COLLATION ").if_not_exists(self.if_not_exists).node(&self.name);
        match &self.source {
            CollationSource::Options(definitions) => out.text(" ").parenthesized(definitions),
            CollationSource::Copy(collation) => out.text(" FROM ").node(collation),
        };
    }
}
