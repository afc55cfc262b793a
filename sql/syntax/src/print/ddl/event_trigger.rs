//! CREATE and ALTER EVENT TRIGGER.

use crate::ast::{AlterEventTrigger, CreateEventTrigger};
use crate::print::{Print, Printer};

impl Print for CreateEventTrigger {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE EVENT TRIGGER ").node(&self.name).text(" ON ").node(&self.event);
        for (at, (variable, values)) in self.filters.iter().enumerate() {
            out.either(at == 0, " WHEN ", " AND ").node(variable).text(" IN (");
            out.separated(", ", values, |out, value| _ = out.string(value)).text(")");
        }
        out.text(" EXECUTE FUNCTION ").node(&self.function).text("()");
    }
}

impl Print for AlterEventTrigger {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER EVENT TRIGGER ").node(&self.name).text(" ").text(self.mode.sql());
    }
}
