//! Addresses of objects, DROP, COMMENT, and the forms of ALTER that all kinds share.

use crate::ast::{
    AlterObject, Comment, Definition, DefinitionValue, DropObjects, Ident, ObjectAction, ObjectAddress, ObjectKind,
    OperatorName, RoutineParameter, RoutineSignature, TypeName,
};
use crate::print::{Print, Printer};

impl Printer {
    /// Prints `[schema.]symbol`.
    pub(crate) fn operator_symbol(&mut self, OperatorName(name): &OperatorName) -> &mut Self {
        name.qualifiers.iter().fold(self, |out, part| out.name(part).text(".")).text(&name.name)
    }

    pub(super) fn depends_on(&mut self, extension: &Ident, remove: bool) -> &mut Self {
        self.text_if(remove, "NO ").text("DEPENDS ON EXTENSION ").node(extension)
    }

    fn operand_type(&mut self, operand: &Option<TypeName>) -> &mut Self {
        self.optional("", operand).text_if(operand.is_none(), "NONE")
    }
}

impl Printer {
    /// Prints the words that identify an object of the given kind. An aggregate without parameters is written with
    /// `(*)`.
    fn object_address(&mut self, kind: ObjectKind, object: &ObjectAddress) -> &mut Self {
        match object {
            ObjectAddress::Routine(RoutineSignature { name, parameters: Some(parameters), ordered })
                if kind == ObjectKind::Aggregate && parameters.is_empty() && ordered.is_empty() =>
            {
                self.node(name).text("(*)")
            }
            _ => self.node(object),
        }
    }
}

impl Print for ObjectAddress {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Name(name) => out.node(name),
            Self::Type(name) => out.node(name),
            Self::Routine(signature) => out.node(signature),
            Self::Operator { name, left, right } => {
                out.operator_symbol(name).text(" (").operand_type(left).text(", ").operand_type(right).text(")")
            }
            Self::Cast { from, to } => out.text("(").node(from).text(" AS ").node(to).text(")"),
            Self::Transform { data_type, language } => {
                out.text("FOR ").node(data_type).text(" LANGUAGE ").node(language)
            }
            Self::OfMethod { name, method } => out.node(name).text(" USING ").node(method),
            Self::OnRelation { name, relation } => out.node(name).text(" ON ").node(relation),
            Self::OnDomain { name, domain } => out.node(name).text(" ON DOMAIN ").node(domain),
            Self::Number(number) => out.node(number),
        };
    }
}

impl Print for RoutineSignature {
    fn print(&self, out: &mut Printer) {
        out.node(&self.name);
        if let Some(parameters) = &self.parameters {
            let order_by = if parameters.is_empty() { "ORDER BY " } else { " ORDER BY " };
            out.text("(").list(parameters).clause(order_by, &self.ordered).text(")");
        }
    }
}

impl Print for RoutineParameter {
    fn print(&self, out: &mut Printer) {
        if let Some(mode) = self.mode {
            out.text(mode.sql()).text(" ");
        }
        if let Some(name) = &self.name {
            out.name(&name.name).text(" ");
        }
        out.node(&self.data_type).text_if(self.of_column, "%TYPE");
    }
}

impl Print for Definition {
    fn print(&self, out: &mut Printer) {
        out.optional("", &self.namespace).text_if(self.namespace.is_some(), ".").node(&self.name);
        match &self.value {
            None => out,
            Some(DefinitionValue::Name(name)) => out.text(" = ").node(name),
            Some(DefinitionValue::Operator(name)) => out.text(" = ").node(name),
            Some(DefinitionValue::Literal(value)) => out.text(" = ").node(value),
        };
    }
}

impl Print for DropObjects {
    fn print(&self, out: &mut Printer) {
        out.text("DROP ").text(self.kind.sql()).text(" ").text_if(self.concurrently, "CONCURRENTLY ");
        out.if_exists(self.if_exists)
            .separated(", ", &self.objects, |out, object| _ = out.object_address(self.kind, object))
            .cascade(self.cascade);
    }
}

impl Print for Comment {
    fn print(&self, out: &mut Printer) {
        out.text("COMMENT ON ").text(self.kind.sql()).text(" ").object_address(self.kind, &self.object);
        out.text(" IS ").string_or_null(&self.text);
    }
}

impl Print for AlterObject {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER ")
            .text(self.kind.sql())
            .text(" ")
            .if_exists(self.if_exists)
            .object_address(self.kind, &self.object)
            .text(" ");
        match &self.action {
            ObjectAction::Rename(name) => out.text("RENAME TO ").node(name),
            ObjectAction::Owner(role) => out.text("OWNER TO ").node(role),
            ObjectAction::SetSchema(name) => out.text("SET SCHEMA ").node(name),
            ObjectAction::Depends { extension, remove } => out.depends_on(extension, *remove),
            ObjectAction::RefreshVersion => out.text("REFRESH VERSION"),
            ObjectAction::SetStatistics(target) => out.statistics_target(*target),
        };
    }
}
