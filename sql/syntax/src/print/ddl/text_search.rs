//! Statements that define the objects of full-text search.

use crate::ast::{AlterTextSearch, CreateTextSearch, TextSearchAction};
use crate::print::{Print, Printer};

impl Print for CreateTextSearch {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE ").text(self.kind.sql()).text(" ").node(&self.name).text(" ").parenthesized(&self.options);
    }
}

impl Print for AlterTextSearch {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER ").text(self.kind.sql()).text(" ").node(&self.name);
        match &self.action {
            TextSearchAction::Options(options) => out.text(" ").parenthesized(options),
            TextSearchAction::Map { alters, tokens, dictionaries } => {
                out.text(if *alters { " ALTER" } else { " ADD" });
                out.clause(" MAPPING FOR ", tokens).clause(" WITH ", dictionaries)
            }
            TextSearchAction::Replace { tokens, old, new } => {
                out.text(" ALTER MAPPING").clause(" FOR ", tokens).text(" REPLACE ").node(old).text(" WITH ").node(new)
            }
            TextSearchAction::Unmap { if_exists, tokens } => {
                out.text(" DROP MAPPING").text_if(*if_exists, " IF EXISTS").clause(" FOR ", tokens)
            }
        };
    }
}
