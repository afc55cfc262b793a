//! INSERT, UPDATE, DELETE and MERGE.

use super::{Print, Printer};
use crate::ast::{
    Assignment, ColumnTarget, ConflictAction, ConflictKey, ConflictTarget, Dml, FromItem, Insert, Merge, MergeAction,
    MergeClause, MergeWhen, OnConflict, Overriding, QueryBody, Returning, With, WriteTarget,
};

impl Print for Dml {
    fn print(&self, out: &mut Printer) {
        let margin = out.margin;
        match self {
            Self::Query(query) => query.print(out),
            Self::Insert(insert) => insert.print(out),
            Self::Update(update) => {
                out.command(&update.with, "UPDATE ").changed(&update.target).clause(" SET ", &update.assignments);
                out.sources("FROM ", &update.from).on_line(2, "WHERE ", &update.filter).returning(&update.returning);
            }
            Self::Delete(delete) => {
                out.command(&delete.with, "DELETE FROM ").changed(&delete.target).sources("USING ", &delete.using);
                out.on_line(2, "WHERE ", &delete.filter).returning(&delete.returning);
            }
            Self::Merge(merge) => merge.print(out),
        }
        out.margin = margin;
    }
}

impl Printer {
    /// Prints the beginning of a data change, and raises the margin for its clauses.
    fn command(&mut self, with: &Option<With>, keywords: &str) -> &mut Self {
        self.with_clause(with).spelled(" ", "").margin += 8;
        self.text(keywords)
    }

    /// Prints the target of UPDATE, DELETE or MERGE. Its alias needs AS only if it could be taken for the keyword SET.
    fn changed(&mut self, target: &WriteTarget) -> &mut Self {
        match &target.alias {
            Some(alias) if self.style.indents && alias.name != "set" => {
                self.node(&target.relation).text(" ").node(alias)
            }
            _ => self.node(target),
        }
    }

    fn sources(&mut self, keyword: &str, items: &[FromItem]) -> &mut Self {
        if items.is_empty() { self } else { self.line(3).text(keyword).lines(items) }
    }

    fn returning(&mut self, returning: &Returning) -> &mut Self {
        if returning.targets.is_empty() {
            return self;
        }
        self.line(2).text("RETURNING");
        let Returning { old, new, .. } = returning;
        if old.is_some() || new.is_some() {
            self.text(" WITH (").optional("OLD AS ", old).text_if(old.is_some() && new.is_some(), ", ");
            self.optional("NEW AS ", new).text(")");
        }
        self.text(" ").lines(&returning.targets)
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
        out.command(&self.with, "INSERT INTO ").node(&self.target).insert_columns(&self.columns, self.overriding);
        match &self.source {
            None => out.text(" DEFAULT VALUES"),
            Some(source) => match &source.body {
                QueryBody::Values(rows) if source.is_bare() && rows.len() == 1 => {
                    out.line(2).text("VALUES ").parenthesized(&rows[0])
                }
                QueryBody::Values(_) if source.is_bare() => out.spelled("", " ").node(source),
                _ => out.text(" ").node(source),
            },
        };
        out.optional(" ", &self.on_conflict).returning(&self.returning);
    }
}

impl Print for OnConflict {
    fn print(&self, out: &mut Printer) {
        out.text("ON CONFLICT");
        match &self.target {
            Some(ConflictTarget::Keys { keys, predicate }) => {
                _ = out.spelled("", " ").parenthesized(keys).on_line(2, "WHERE ", predicate)
            }
            Some(ConflictTarget::Constraint(name)) => _ = out.text(" ON CONSTRAINT ").node(name),
            None => {}
        }
        match &self.action {
            ConflictAction::Nothing => out.text(" DO NOTHING"),
            ConflictAction::Update { assignments, filter } => {
                out.clause(" DO UPDATE SET ", assignments).on_line(2, "WHERE ", filter)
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
        out.command(&self.with, "MERGE INTO ").changed(&self.target).line(3).text("USING ").node(&self.source);
        out.line(3).text("ON ").node(&self.condition);
        for clause in &self.clauses {
            out.line(3).node(clause);
        }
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
        out.on_line(4, "AND ", &self.condition).line(4).text("THEN ");
        match &self.action {
            MergeAction::Nothing => out.text("DO NOTHING"),
            MergeAction::Update(assignments) => out.clause("UPDATE SET ", assignments),
            MergeAction::Delete => out.text("DELETE"),
            MergeAction::Insert { columns, overriding, values } => {
                out.text("INSERT").insert_columns(columns, *overriding);
                match values {
                    Some(values) => out.line(5).text("VALUES ").parenthesized(values),
                    None => out.text(" DEFAULT VALUES"),
                }
            }
        };
    }
}
