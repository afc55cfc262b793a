//! INSERT, UPDATE, DELETE and MERGE.

use super::{Print, Printer};
use crate::ast::{
    Assignment, ColumnTarget, ConflictAction, ConflictKey, ConflictTarget, Dml, Insert, Merge, MergeAction,
    MergeClause, MergeWhen, OnConflict, Overriding, Returning, WriteTarget,
};

impl Print for Dml {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Query(query) => query.print(out),
            Self::Insert(insert) => insert.print(out),
            Self::Update(update) => {
                out.with_clause(&update.with).text("UPDATE ").node(&update.target).clause(" SET ", &update.assignments);
                out.clause(" FROM ", &update.from).optional(" WHERE ", &update.filter).returning(&update.returning);
            }
            Self::Delete(delete) => {
                out.with_clause(&delete.with)
                    .text("DELETE FROM ")
                    .node(&delete.target)
                    .clause(" USING ", &delete.using);
                out.optional(" WHERE ", &delete.filter).returning(&delete.returning);
            }
            Self::Merge(merge) => merge.print(out),
        }
    }
}

impl Printer {
    fn returning(&mut self, returning: &Returning) -> &mut Self {
        self.text_if(!returning.targets.is_empty(), " RETURNING");
        let Returning { old, new, .. } = returning;
        if old.is_some() || new.is_some() {
            self.text(" WITH (").optional("OLD AS ", old).text_if(old.is_some() && new.is_some(), ", ");
            self.optional("NEW AS ", new).text(")");
        }
        self.clause(" ", &returning.targets)
    }

    fn insert_columns(&mut self, columns: &[ColumnTarget], overriding: Option<Overriding>) -> &mut Self {
        self.parenthesized_clause(" ", columns).text(match overriding {
            Some(Overriding::System) => " OVERRIDING SYSTEM VALUE",
            Some(Overriding::User) => " OVERRIDING USER VALUE",
            None => "",
        })
    }
}

impl Print for WriteTarget {
    fn print(&self, out: &mut Printer) {
        out.node(&self.relation).optional(" AS ", &self.alias);
    }
}

impl Print for ColumnTarget {
    fn print(&self, out: &mut Printer) {
        out.node(&self.column).separated("", &self.steps, |out, step| step.print(out));
    }
}

impl Print for Assignment {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Single(target, value) => out.node(target).text(" = ").node(value),
            Self::Multiple(targets, value) => out.parenthesized(targets).text(" = ").node(value),
        };
    }
}

impl Print for Insert {
    fn print(&self, out: &mut Printer) {
        out.with_clause(&self.with)
            .text("INSERT INTO ")
            .node(&self.target)
            .insert_columns(&self.columns, self.overriding);
        out.optional(" ", &self.source).text_if(self.source.is_none(), " DEFAULT VALUES");
        out.optional(" ", &self.on_conflict).returning(&self.returning);
    }
}

impl Print for OnConflict {
    fn print(&self, out: &mut Printer) {
        out.text("ON CONFLICT");
        match &self.target {
            Some(ConflictTarget::Keys { keys, predicate }) => {
                _ = out.text(" ").parenthesized(keys).optional(" WHERE ", predicate)
            }
            Some(ConflictTarget::Constraint(name)) => _ = out.text(" ON CONSTRAINT ").node(name),
            None => {}
        }
        match &self.action {
            ConflictAction::Nothing => out.text(" DO NOTHING"),
            ConflictAction::Update { assignments, filter } => {
                out.clause(" DO UPDATE SET ", assignments).optional(" WHERE ", filter)
            }
        };
    }
}

impl Print for ConflictKey {
    fn print(&self, out: &mut Printer) {
        out.index_key(&self.expr).optional(" COLLATE ", &self.collation).optional(" ", &self.class);
    }
}

impl Print for Merge {
    fn print(&self, out: &mut Printer) {
        out.with_clause(&self.with).text("MERGE INTO ").node(&self.target).text(" USING ").node(&self.source);
        out.text(" ON ").node(&self.condition).text(" ").separated(" ", &self.clauses, |out, clause| clause.print(out));
        out.returning(&self.returning);
    }
}

impl Print for MergeClause {
    fn print(&self, out: &mut Printer) {
        out.text(match self.when {
            MergeWhen::Matched => "WHEN MATCHED",
            MergeWhen::NotMatched => "WHEN NOT MATCHED",
            MergeWhen::NotMatchedBySource => "WHEN NOT MATCHED BY SOURCE",
        });
        out.optional(" AND ", &self.condition).text(" THEN ");
        match &self.action {
            MergeAction::Nothing => out.text("DO NOTHING"),
            MergeAction::Update(assignments) => out.clause("UPDATE SET ", assignments),
            MergeAction::Delete => out.text("DELETE"),
            MergeAction::Insert { columns, overriding, values } => {
                out.text("INSERT").insert_columns(columns, *overriding);
                match values {
                    Some(values) => out.text(" VALUES ").parenthesized(values),
                    None => out.text(" DEFAULT VALUES"),
                }
            }
        };
    }
}
