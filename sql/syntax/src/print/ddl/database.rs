//! Databases, schemas and extensions.

use crate::ast::{
    AlterDatabase, AlterExtension, CreateDatabase, CreateExtension, CreateSchema, DatabaseAction, DatabaseOption,
    DropDatabase, ExtensionAction,
};
use crate::print::{Print, Printer};

impl Print for CreateDatabase {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE DATABASE ").node(&self.name).each_after_space(&self.options);
    }
}

impl Print for DatabaseOption {
    fn print(&self, out: &mut Printer) {
        out.node(&self.name).text(" = ").optional("", &self.value).text_if(self.value.is_none(), "DEFAULT");
    }
}

impl Print for AlterDatabase {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER DATABASE ").node(&self.name);
        match &self.action {
            DatabaseAction::Options(options) => out.text(" WITH").each_after_space(options),
            DatabaseAction::SetTablespace(name) => out.text(" SET TABLESPACE ").node(name),
            DatabaseAction::RefreshCollationVersion => out.text(" REFRESH COLLATION VERSION"),
            DatabaseAction::Setting(clause) => out.text(" ").node(clause),
        };
    }
}

impl Print for DropDatabase {
    fn print(&self, out: &mut Printer) {
        out.text("DROP DATABASE ").if_exists(self.if_exists).node(&self.name).text_if(self.force, " WITH (FORCE)");
    }
}

impl Print for CreateSchema {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE SCHEMA").text_if(self.if_not_exists, " IF NOT EXISTS").optional(" ", &self.name);
        out.optional(" AUTHORIZATION ", &self.owner).each_after_space(&self.elements);
    }
}

impl Print for CreateExtension {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE EXTENSION ").if_not_exists(self.if_not_exists).node(&self.name);
        out.optional(" SCHEMA ", &self.schema);
        if let Some(version) = &self.version {
            out.text(" VERSION ").string(version);
        }
        out.cascade(self.cascade);
    }
}

impl Print for AlterExtension {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER EXTENSION ").node(&self.name);
        match &self.action {
            ExtensionAction::Update(None) => out.text(" UPDATE"),
            ExtensionAction::Update(Some(version)) => out.text(" UPDATE TO ").string(version),
            ExtensionAction::Member { remove, kind, object } => {
                out.either(*remove, " DROP ", " ADD ").text(kind.sql()).text(" ").node(object)
            }
        };
    }
}
