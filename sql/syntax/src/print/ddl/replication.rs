//! CREATE and ALTER of publications and subscriptions.

use crate::ast::{
    AlterPublication, AlterSubscription, CreatePublication, CreateSubscription, PublicationAction, PublicationObject,
    PublicationTable, SubscriptionAction,
};
use crate::print::{Print, Printer};

impl Print for CreatePublication {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE PUBLICATION ").node(&self.name).text_if(self.all_tables, " FOR ALL TABLES");
        out.clause(" FOR ", &self.objects).parenthesized_clause(" WITH ", &self.options);
    }
}

impl Print for PublicationObject {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Table(PublicationTable { relation, columns, filter }) => {
                out.text("TABLE ").node(relation).parenthesized_clause(" ", columns);
                out.parenthesized_clause(" WHERE ", filter.as_slice())
            }
            Self::Schema(Some(name)) => out.text("TABLES IN SCHEMA ").node(name),
            Self::Schema(None) => out.text("TABLES IN SCHEMA CURRENT_SCHEMA"),
        };
    }
}

impl Print for AlterPublication {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER PUBLICATION ").node(&self.name).text(" ");
        match &self.action {
            PublicationAction::Objects(change, objects) => out.text(change.sql()).clause(" ", objects),
            PublicationAction::Options(options) => out.text("SET ").parenthesized(options),
        };
    }
}

impl Print for CreateSubscription {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE SUBSCRIPTION ").node(&self.name).text(" CONNECTION ").string(&self.connection);
        out.clause(" PUBLICATION ", &self.publications).parenthesized_clause(" WITH ", &self.options);
    }
}

impl Print for AlterSubscription {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER SUBSCRIPTION ").node(&self.name).text(" ");
        match &self.action {
            SubscriptionAction::Connection(connection) => out.text("CONNECTION ").string(connection),
            SubscriptionAction::Publications { change, names, options } => {
                out.text(change.sql()).clause(" PUBLICATION ", names).parenthesized_clause(" WITH ", options)
            }
            SubscriptionAction::RefreshPublication(options) => {
                out.text("REFRESH PUBLICATION").parenthesized_clause(" WITH ", options)
            }
            SubscriptionAction::RefreshSequences => out.text("REFRESH SEQUENCES"),
            SubscriptionAction::Enable(enabled) => out.either(*enabled, "ENABLE", "DISABLE"),
            SubscriptionAction::Options(options) => out.text("SET ").parenthesized(options),
            SubscriptionAction::Skip(options) => out.text("SKIP ").parenthesized(options),
        };
    }
}
