//! SET and RESET, and the options of utility statements.

use super::{Print, Printer};
use crate::ast::{OptionValue, Set, SetAction, SettingClause, SettingValue, UtilityOption};

impl Print for Set {
    fn print(&self, out: &mut Printer) {
        out.text("SET ").text_if(self.local, "LOCAL ");
        match &self.action {
            SetAction::Setting { name, value } => out.setting_name(name).text(" ").node(value),
            SetAction::Transaction(modes) => out.text("TRANSACTION ").node(modes),
            SetAction::SessionCharacteristics(modes) => out.text("SESSION CHARACTERISTICS AS TRANSACTION ").node(modes),
            SetAction::Snapshot(identifier) => out.text("TRANSACTION SNAPSHOT ").string(identifier),
        };
    }
}

impl Print for SettingClause {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Set { name, value } => out.text("SET ").setting_name(name).text(" ").node(value),
            Self::Reset(name) => out.text("RESET ").setting_name(name),
            Self::ResetAll => out.text("RESET ALL"),
        };
    }
}

impl Print for SettingValue {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Default => out.text("TO DEFAULT"),
            Self::Current => out.text("FROM CURRENT"),
            Self::List(values) => out.text("TO ").list(values),
        };
    }
}

impl Printer {
    /// Prints the name of a setting, or `ALL`.
    pub(super) fn setting_or_all(&mut self, name: Option<&str>) -> &mut Self {
        match name {
            Some(name) => self.setting_name(name),
            None => self.text("ALL"),
        }
    }

    /// Prints the name of a setting, split at its dots. A dot that would leave an empty part stays inside quotes.
    fn setting_name(&mut self, name: &str) -> &mut Self {
        let mut start = 0;
        for (dot, _) in name.match_indices('.') {
            if dot > start && dot + 1 < name.len() {
                self.name(&name[start..dot]).text(".");
                start = dot + 1;
            }
        }
        self.name(&name[start..])
    }
}

impl Print for UtilityOption {
    fn print(&self, out: &mut Printer) {
        match self.name.name.as_str() {
            keyword @ ("analyze" | "freeze" | "full" | "verbose") => out.text(keyword),
            name => out.name(name),
        };
        out.optional(" ", &self.value);
    }
}

impl Print for OptionValue {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Text(text) => out.string(text),
            Self::Number(number) => out.text(number),
            Self::Star => out.text("*"),
            Self::List(words) => out.text("(").separated(", ", words, |out, word| _ = out.string(word)).text(")"),
        };
    }
}
