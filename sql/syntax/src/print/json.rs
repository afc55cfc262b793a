//! The functions of SQL/JSON.

use super::{Print, Printer};
use crate::ast::{
    JsonBehavior, JsonCall, JsonColumn, JsonFunction, JsonOptions, JsonReturning, JsonTablePath, JsonValue, JsonWrapper,
};

impl Print for JsonCall {
    fn print(&self, out: &mut Printer) {
        if let Some(table) = &self.table {
            return out.json_table(self, table);
        }
        let has_keys = matches!(self.function, JsonFunction::Object | JsonFunction::ObjectAgg);
        out.text(&self.function.name().to_ascii_uppercase()).text("(").optional("", &self.query);
        for (at, arg) in self.args.iter().enumerate() {
            out.text_if(at > 0, if has_keys && at % 2 == 1 { " : " } else { ", " }).node(arg);
        }
        out.text_if(!self.passing.is_empty(), " PASSING ");
        out.separated(", ", &self.passing, |out, (value, name)| _ = out.node(value).text(" AS ").node(name));
        out.clause(" ORDER BY ", &self.order_by);
        if self.absent_on_null != self.function.omits_nulls() {
            out.text(if self.absent_on_null { " ABSENT ON NULL" } else { " NULL ON NULL" });
        }
        out.text_if(self.unique_keys, " WITH UNIQUE KEYS");
        let is_empty = self.args.is_empty() && self.query.is_none();
        out.optional(if is_empty { "RETURNING " } else { " RETURNING " }, &self.returning)
            .node(&self.options)
            .text(")");
        out.filter_and_window(&self.filter, &self.over);
    }
}

impl Printer {
    /// Prints JSON_TABLE. The indented style gives each variable and each column a line.
    fn json_table(&mut self, call: &JsonCall, table: &JsonTablePath) {
        self.text("JSON_TABLE(").margin += 4;
        self.break_line().list(&call.args).text(", ").string(&table.path).optional(" AS ", &table.name);
        if !call.passing.is_empty() {
            self.text(" ").break_line().text("PASSING ").margin += 4;
            self.separated(", ", &call.passing, |out, (value, name)| {
                _ = out.break_line().node(value).text(" AS ").node(name)
            });
            self.margin -= 4;
        }
        self.json_columns(&table.columns).node(&call.options).margin -= 4;
        self.break_line().text(")");
    }

    fn json_columns(&mut self, columns: &[JsonColumn]) -> &mut Self {
        self.text(" ").break_line().text("COLUMNS (").margin += 4;
        self.separated(", ", columns, |out, column| _ = out.break_line().node(column)).margin -= 4;
        self.break_line().text(")")
    }
}

impl Print for JsonValue {
    fn print(&self, out: &mut Printer) {
        out.node(&self.expr).text_if(self.format_json, " FORMAT JSON");
    }
}

impl Print for JsonReturning {
    fn print(&self, out: &mut Printer) {
        out.node(&self.type_name).text_if(self.format_json, " FORMAT JSON");
    }
}

/// Each clause is printed with a space before it.
impl Print for JsonOptions {
    fn print(&self, out: &mut Printer) {
        out.text(match self.wrapper {
            None => "",
            Some(JsonWrapper::Without) => " WITHOUT WRAPPER",
            Some(JsonWrapper::Conditional) => " WITH CONDITIONAL WRAPPER",
            Some(JsonWrapper::Unconditional) => " WITH UNCONDITIONAL WRAPPER",
        });
        out.text(self.omit_quotes.map_or("", |omit| if omit { " OMIT QUOTES" } else { " KEEP QUOTES" }));
        out.optional(" ", &self.on_empty).text_if(self.on_empty.is_some(), " ON EMPTY");
        out.optional(" ", &self.on_error).text_if(self.on_error.is_some(), " ON ERROR");
    }
}

impl Print for JsonBehavior {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Error => out.text("ERROR"),
            Self::Null => out.text("NULL"),
            Self::True => out.text("TRUE"),
            Self::False => out.text("FALSE"),
            Self::Unknown => out.text("UNKNOWN"),
            Self::EmptyArray => out.text("EMPTY ARRAY"),
            Self::EmptyObject => out.text("EMPTY OBJECT"),
            Self::Default(value) => out.text("DEFAULT ").node(value),
        };
    }
}

impl Print for JsonColumn {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Ordinality(name) => out.node(name).text(" FOR ORDINALITY"),
            Self::Value { name, returning, exists, path, options } => {
                out.node(name).text(" ").node(returning).text_if(*exists, " EXISTS");
                if let Some(path) = path {
                    out.text(" PATH ").string(path);
                }
                out.node(options)
            }
            Self::Nested(nested) => {
                out.text("NESTED PATH ").string(&nested.path).optional(" AS ", &nested.name);
                out.json_columns(&nested.columns)
            }
        };
    }
}
