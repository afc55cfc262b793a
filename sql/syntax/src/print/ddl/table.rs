//! CREATE of relations.

use crate::ast::{
    ColumnDefinition, CreateIndex, CreateSequence, CreateTable, CreateTableAs, CreateView, ForeignOption,
    PartitionBound, RowSource, SequenceOption, SequenceOptionKind, TableElement, TableOrigin, TableStorage,
};
use crate::print::{Print, Printer};

impl Printer {
    /// Prints each clause after a space.
    fn table_storage(&mut self, storage: &TableStorage) -> &mut Self {
        self.optional(" USING ", &storage.access_method).parenthesized_clause(" WITH ", &storage.options);
        if let Some(action) = storage.on_commit {
            self.text(" ON COMMIT ").text(action.sql());
        }
        self.optional(" TABLESPACE ", &storage.tablespace)
    }
}

impl Print for CreateTable {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE ").persistence_word(self.persistence).text("TABLE ");
        out.if_not_exists(self.if_not_exists).node(&self.name);
        match &self.origin {
            None => out.text(" ").parenthesized(&self.elements),
            Some(TableOrigin::Type(name)) => out.text(" OF ").node(name).parenthesized_clause(" ", &self.elements),
            Some(TableOrigin::Partition { parent, bound }) => {
                out.text(" PARTITION OF ").node(parent).parenthesized_clause(" ", &self.elements).text(" ").node(bound)
            }
        };
        out.parenthesized_clause(" INHERITS ", &self.inherits);
        if let Some(by) = &self.partition_by {
            out.text(" PARTITION BY ").text(by.strategy.sql()).text(" ").parenthesized(&by.keys);
        }
        out.table_storage(&self.storage);
    }
}

impl Print for TableElement {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Column(column) => out.node(column),
            Self::ColumnOptions(name, qualifiers) => out.node(name).text(" WITH OPTIONS").qualifiers(qualifiers),
            Self::Constraint(constraint) => out.node(constraint),
            Self::Like(like) => {
                like.options.iter().fold(out.text("LIKE ").node(&like.source), |out, (option, included)| {
                    out.either(*included, " INCLUDING ", " EXCLUDING ").text(option.sql())
                })
            }
        };
    }
}

impl Print for ColumnDefinition {
    fn print(&self, out: &mut Printer) {
        out.node(&self.name).text(" ").node(&self.data_type);
        out.optional(" STORAGE ", &self.storage).optional(" COMPRESSION ", &self.compression);
        out.parenthesized_clause(" OPTIONS ", &self.foreign_options).qualifiers(&self.qualifiers);
    }
}

impl Print for ForeignOption {
    fn print(&self, out: &mut Printer) {
        match &self.value {
            Some(value) => out.text_if(self.replace, "SET ").node(&self.name).text(" ").string(value),
            None => out.text("DROP ").node(&self.name),
        };
    }
}

impl Print for PartitionBound {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Default => out.text("DEFAULT"),
            Self::List(values) => out.text("FOR VALUES IN ").parenthesized(values),
            Self::Range { from, to } => out.text("FOR VALUES FROM ").parenthesized(from).text(" TO ").parenthesized(to),
            Self::Hash { modulus, remainder } => {
                out.text("FOR VALUES WITH (MODULUS ").number(modulus).text(", REMAINDER ").number(remainder).text(")")
            }
        };
    }
}

impl Print for CreateTableAs {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE ").persistence_word(self.persistence).either(
            self.materialized,
            "MATERIALIZED VIEW ",
            "TABLE ",
        );
        out.if_not_exists(self.if_not_exists).node(&self.name).parenthesized_clause(" ", &self.columns);
        out.table_storage(&self.storage).text(" AS ");
        match &self.source {
            RowSource::Query(query) => out.node(query),
            RowSource::Execute(execute) => out.node(execute),
        };
        out.text_if(!self.with_data, " WITH NO DATA");
    }
}

impl Print for CreateView {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE ").text_if(self.or_replace, "OR REPLACE ").persistence_word(self.persistence);
        out.text("VIEW ").node(&self.name).parenthesized_clause(" ", &self.columns);
        out.parenthesized_clause(" WITH ", &self.options).text(" AS ").node(&self.query);
        if let Some(option) = self.check_option {
            out.text(" WITH ").text(option.sql()).text(" CHECK OPTION");
        }
    }
}

impl Print for CreateIndex {
    fn print(&self, out: &mut Printer) {
        out.either(self.unique, "CREATE UNIQUE INDEX", "CREATE INDEX").text_if(self.concurrently, " CONCURRENTLY");
        out.text_if(self.if_not_exists, " IF NOT EXISTS").optional(" ", &self.name);
        out.text(" ON ").node(&self.table).optional(" USING ", &self.method).text(" ").parenthesized(&self.keys);
        out.parenthesized_clause(" INCLUDE ", &self.include).text_if(self.nulls_not_distinct, " NULLS NOT DISTINCT");
        out.parenthesized_clause(" WITH ", &self.options).optional(" TABLESPACE ", &self.tablespace);
        out.optional(" WHERE ", &self.predicate);
    }
}

impl Print for CreateSequence {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE ").persistence_word(self.persistence).text("SEQUENCE ");
        out.if_not_exists(self.if_not_exists).node(&self.name).each_after_space(&self.options);
    }
}

impl Print for SequenceOption {
    fn print(&self, out: &mut Printer) {
        use SequenceOptionKind::*;
        match &self.kind {
            As(name) => out.text("AS ").node(name),
            Cache(value) => out.text("CACHE ").node(value),
            Cycle(cycle) => out.either(*cycle, "CYCLE", "NO CYCLE"),
            Increment(value) => out.text("INCREMENT BY ").node(value),
            Logged(logged) => out.either(*logged, "LOGGED", "UNLOGGED"),
            MaxValue(value) => out.either(value.is_some(), "MAXVALUE", "NO MAXVALUE").optional(" ", value),
            MinValue(value) => out.either(value.is_some(), "MINVALUE", "NO MINVALUE").optional(" ", value),
            OwnedBy(column) => out.text("OWNED BY ").node(column),
            Name(name) => out.text("SEQUENCE NAME ").node(name),
            Start(value) => out.text("START WITH ").node(value),
            Restart(value) => out.text("RESTART").optional(" WITH ", value),
        };
    }
}
