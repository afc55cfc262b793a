//! The data definition language.

mod alter_table;
mod constraint;
mod data_type;
mod database;
mod event_trigger;
mod maintenance;
mod object;
mod replication;
mod role;
mod statistics;
mod table;
mod text_search;

use super::{Print, Printer};
use crate::ast::{Ddl, Persistence};

impl Print for Ddl {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::CreateTable(statement) => statement.print(out),
            Self::CreateTableAs(statement) => statement.print(out),
            Self::CreateView(statement) => statement.print(out),
            Self::CreateIndex(statement) => statement.print(out),
            Self::CreateSequence(statement) => statement.print(out),
            Self::CreateSchema(statement) => statement.print(out),
            Self::CreateDatabase(statement) => statement.print(out),
            Self::CreateRole(statement) => statement.print(out),
            Self::CreateType(statement) => statement.print(out),
            Self::CreateDomain(statement) => statement.print(out),
            Self::CreateRoutine(statement) => statement.print(out),
            Self::AlterRoutine(statement) => statement.print(out),
            Self::CreateAggregate(statement) => statement.print(out),
            Self::AlterOperator(statement) => statement.print(out),
            Self::CreateOperator(statement) => statement.print(out),
            Self::CreateCast(statement) => statement.print(out),
            Self::CreateExtension(statement) => statement.print(out),
            Self::CreateStatistics(statement) => statement.print(out),
            Self::CreateCollation(statement) => statement.print(out),
            Self::CreateTextSearch(statement) => statement.print(out),
            Self::AlterTextSearch(statement) => statement.print(out),
            Self::AlterTable(statement) => statement.print(out),
            Self::MoveAll(statement) => statement.print(out),
            Self::AlterType(statement) => statement.print(out),
            Self::AlterDomain(statement) => statement.print(out),
            Self::AlterDatabase(statement) => statement.print(out),
            Self::AlterSystem(clause) => clause.print(out.text("ALTER SYSTEM ")),
            Self::AlterRole(statement) => statement.print(out),
            Self::AlterExtension(statement) => statement.print(out),
            Self::AlterObject(statement) => statement.print(out),
            Self::AlterDefaultPrivileges(statement) => statement.print(out),
            Self::Drop(statement) => statement.print(out),
            Self::DropRole(statement) => statement.print(out),
            Self::DropDatabase(statement) => statement.print(out),
            Self::DropOwned(statement) => statement.print(out),
            Self::ReassignOwned(statement) => statement.print(out),
            Self::Grant(statement) => statement.print(out),
            Self::GrantRole(statement) => statement.print(out),
            Self::Comment(statement) => statement.print(out),
            Self::Truncate(statement) => statement.print(out),
            Self::Refresh(statement) => statement.print(out),
            Self::Vacuum(statement) => statement.print(out),
            Self::Reindex(statement) => statement.print(out),
            Self::CreateTrigger(statement) => statement.print(out),
            Self::CreatePolicy(statement) => statement.print(out),
            Self::AlterPolicy(statement) => statement.print(out),
            Self::CreatePublication(statement) => statement.print(out),
            Self::AlterPublication(statement) => statement.print(out),
            Self::CreateSubscription(statement) => statement.print(out),
            Self::AlterSubscription(statement) => statement.print(out),
            Self::CreateEventTrigger(statement) => statement.print(out),
            Self::AlterEventTrigger(statement) => statement.print(out),
            Self::Cluster(statement) => statement.print(out),
        }
    }
}

impl Printer {
    fn if_exists(&mut self, given: bool) -> &mut Self {
        self.text_if(given, "IF EXISTS ")
    }

    fn if_not_exists(&mut self, given: bool) -> &mut Self {
        self.text_if(given, "IF NOT EXISTS ")
    }

    fn cascade(&mut self, given: bool) -> &mut Self {
        self.text_if(given, " CASCADE")
    }

    /// Prints `yes` if the condition holds, and `no` otherwise.
    fn either(&mut self, condition: bool, yes: &str, no: &str) -> &mut Self {
        self.text(if condition { yes } else { no })
    }

    /// Prints `yes` for `Some(true)`, `no` for `Some(false)`, and nothing for `None`.
    fn tristate(&mut self, value: Option<bool>, yes: &str, no: &str) -> &mut Self {
        self.text(value.map_or("", |value| if value { yes } else { no }))
    }

    /// Prints the word before the kind of a new relation, with a space after it.
    fn persistence_word(&mut self, persistence: Persistence) -> &mut Self {
        self.text(match persistence {
            Persistence::Permanent => "",
            Persistence::Temporary => "TEMPORARY ",
            Persistence::Unlogged => "UNLOGGED ",
        })
    }

    /// Prints each node after a space.
    fn each_after_space(&mut self, nodes: &[impl Print]) -> &mut Self {
        nodes.iter().fold(self, |out, node| out.text(" ").node(node))
    }

    /// Prints a string constant, or `NULL`.
    fn string_or_null(&mut self, value: &Option<String>) -> &mut Self {
        match value {
            Some(value) => self.string(value),
            None => self.text("NULL"),
        }
    }
}
