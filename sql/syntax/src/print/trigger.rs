//! CREATE TRIGGER.

use super::{Print, Printer};
use crate::ast::{CreateTrigger, TriggerEvent, TriggerTiming};

impl Print for CreateTrigger {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE ").text_if(self.or_replace, "OR REPLACE ").text_if(self.constraint.is_some(), "CONSTRAINT ");
        out.text("TRIGGER ").node(&self.name).text(match self.timing {
            TriggerTiming::Before => " BEFORE ",
            TriggerTiming::After => " AFTER ",
            TriggerTiming::InsteadOf => " INSTEAD OF ",
        });
        out.separated(" OR ", &self.events, |out, event| event.print(out)).text(" ON ").node(&self.table);
        if let Some(constraint) = &self.constraint {
            out.optional(" FROM ", &constraint.referenced).text_if(constraint.deferrable, " DEFERRABLE");
            out.text_if(constraint.initially_deferred, " INITIALLY DEFERRED");
        }
        out.text_if(!self.transitions.is_empty(), " REFERENCING");
        for transition in &self.transitions {
            out.text(if transition.new { " NEW" } else { " OLD" });
            out.text(if transition.table { " TABLE AS " } else { " ROW AS " }).node(&transition.name);
        }
        out.text(if self.for_each_row { " FOR EACH ROW" } else { " FOR EACH STATEMENT" });
        out.parenthesized_clause(" WHEN ", self.condition.as_slice());
        out.text(" EXECUTE FUNCTION ").node(&self.function).text("(");
        out.separated(", ", &self.arguments, |out, argument| _ = out.string(argument)).text(")");
    }
}

impl Print for TriggerEvent {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Insert => out.text("INSERT"),
            Self::Update(columns) => out.text("UPDATE").clause(" OF ", columns),
            Self::Delete => out.text("DELETE"),
            Self::Truncate => out.text("TRUNCATE"),
        };
    }
}
