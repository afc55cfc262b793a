//! INSERT, UPDATE, DELETE and MERGE.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    Assignment, ColumnTarget, ConflictAction, ConflictKey, ConflictTarget, Delete, Dml, Expr, ExprKind, Insert, Merge,
    MergeAction, MergeClause, MergeWhen, OnConflict, Overriding, RelationRef, Returning, Update, With, WriteTarget,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Whether a statement that [`Parser::dml`] reads comes next.
    pub(crate) fn at_dml(&self) -> bool {
        use Kw::*;
        matches!(
            self.peek(),
            Tk::LParen | Tk::Keyword(Select | Values | Table | With | Insert | Update | Delete | Merge)
        )
    }

    /// Parses a query, INSERT, UPDATE, DELETE or MERGE.
    pub(crate) fn dml(&mut self) -> Result<Dml> {
        self.nested(|parser| {
            let with = parser.with()?;
            match parser.keyword() {
                Some(Kw::Insert) => parser.insert(with).map(Dml::Insert),
                Some(Kw::Update) => parser.update(with).map(Dml::Update),
                Some(Kw::Delete) => parser.delete(with).map(Dml::Delete),
                Some(Kw::Merge) => parser.merge(with).map(Dml::Merge),
                _ => parser.query_after_with(with).map(Dml::Query),
            }
        })
    }

    fn insert(&mut self, with: Option<With>) -> Result<Box<Insert>> {
        self.expect([Kw::Insert, Kw::Into])?;
        let relation = RelationRef { name: self.qualified_name()?, only: false };
        let target = WriteTarget::new(relation, self.after(Kw::As, Self::ident)?);
        let (columns, overriding) = self.insert_columns()?;
        let source = if self.default_values(&columns, overriding)? { None } else { Some(self.query()?) };
        let on_conflict = self.conflict_clause()?;
        Ok(Box::new(Insert { with, target, columns, overriding, source, on_conflict, returning: self.returning()? }))
    }

    /// Parses `[(columns)] [OVERRIDING … VALUE]`.
    fn insert_columns(&mut self) -> Result<(Vec<ColumnTarget>, Option<Overriding>)> {
        let has_columns = self.at(Tk::LParen) && !self.at_query();
        let columns = if has_columns { self.parenthesized_list(Self::column_target)? } else { Vec::new() };
        let overriding = self.after(Kw::Overriding, |parser| {
            let kind = parser.expect_one_of(&[(Kw::System, Overriding::System), (Kw::User, Overriding::User)])?;
            parser.expect(Kw::Value).map(|()| kind)
        })?;
        Ok((columns, overriding))
    }

    /// Consumes `DEFAULT VALUES`, which may follow neither columns nor OVERRIDING.
    fn default_values(&mut self, columns: &[ColumnTarget], overriding: Option<Overriding>) -> Result<bool> {
        let found = columns.is_empty() && overriding.is_none() && self.eat(Kw::Default);
        if found {
            self.expect(Kw::Values)?;
        }
        Ok(found)
    }

    fn column_target(&mut self) -> Result<ColumnTarget> {
        Ok(ColumnTarget { column: self.ident()?, steps: self.nested(Self::steps)? })
    }

    fn conflict_clause(&mut self) -> Result<Option<OnConflict>> {
        let pos = self.pos();
        if !self.eat(Kw::On) {
            return Ok(None);
        }
        self.expect(Kw::Conflict)?;
        let target = if self.at(Tk::LParen) {
            let keys = self.parenthesized_list(Self::conflict_key)?;
            Some(ConflictTarget::Keys { keys, predicate: self.after(Kw::Where, Self::expr)? })
        } else if self.eat(Kw::On) {
            self.expect(Kw::Constraint)?;
            Some(ConflictTarget::Constraint(self.ident()?))
        } else {
            None
        };
        self.expect(Kw::Do)?;
        let action = if self.eat(Kw::Nothing) {
            ConflictAction::Nothing
        } else {
            self.expect(Kw::Update)?;
            ConflictAction::Update { assignments: self.assignments()?, filter: self.after(Kw::Where, Self::expr)? }
        };
        Ok(Some(OnConflict { target, action, pos }))
    }

    fn conflict_key(&mut self) -> Result<ConflictKey> {
        let pos = self.pos();
        let expr = match self.peek() {
            Tk::LParen => self.parenthesized(Self::expr)?,
            _ if self.at_call() => self.windowless_call()?,
            _ => Expr::column(self.ident()?),
        };
        let collation = self.after(Kw::Collate, Self::collation_name)?;
        let class = if self.at_ident() && !self.at(Kw::Nulls) { Some(self.qualified_name()?) } else { None };
        let clause = match self.keyword() {
            Some(Kw::Asc | Kw::Desc) => "ASC/DESC",
            Some(Kw::Nulls) => "NULLS FIRST/LAST",
            _ => return Ok(ConflictKey { expr, collation, class }),
        };
        Err(self.error(
            pos,
            SqlState::INVALID_COLUMN_REFERENCE,
            format!("{clause} is not allowed in ON CONFLICT clause"),
        ))
    }

    /// Parses `SET a = 1, (b, c) = …`.
    fn assignments(&mut self) -> Result<Vec<Assignment>> {
        self.expect(Kw::Set)?;
        self.list(|parser| {
            if parser.at(Tk::LParen) {
                let targets = parser.parenthesized_list(Self::column_target)?;
                parser.expect(Tk::Eq)?;
                return Ok(Assignment::Multiple(targets, parser.expr()?));
            }
            let target = parser.column_target()?;
            parser.expect(Tk::Eq)?;
            Ok(Assignment::Single(target, parser.expr()?))
        })
    }

    fn returning(&mut self) -> Result<Returning> {
        if !self.eat(Kw::Returning) {
            return Ok(Returning::default());
        }
        let mut old = None;
        let mut new = None;
        if self.eat(Kw::With) {
            self.parenthesized_list(|parser| {
                let pos = parser.pos();
                let word = parser.expect_one_of(&[(Kw::Old, "OLD"), (Kw::New, "NEW")])?;
                parser.expect(Kw::As)?;
                match (if word == "OLD" { &mut old } else { &mut new }).replace(Box::new(parser.ident()?)) {
                    Some(_) => Err(parser.syntax_error(pos, format!("{word} cannot be specified multiple times"))),
                    None => Ok(()),
                }
            })?;
        }
        Ok(Returning { old, new, targets: self.list(Self::target)? })
    }

    /// Parses the table of UPDATE, DELETE or MERGE. Its alias needs AS if it is `set`.
    fn write_target(&mut self) -> Result<WriteTarget> {
        let relation = self.relation_ref()?;
        let has_alias = self.eat(Kw::As) || self.at_ident() && !self.at(Kw::Set);
        Ok(WriteTarget::new(relation, if has_alias { Some(self.ident()?) } else { None }))
    }

    /// Parses `[WHERE condition | WHERE CURRENT OF cursor]`.
    fn write_filter(&mut self) -> Result<Option<Expr>> {
        self.after(Kw::Where, |parser| {
            let pos = parser.pos();
            match parser.after([Kw::Current, Kw::Of], Self::ident)? {
                Some(cursor) => Ok(Expr::new(ExprKind::CurrentOf(cursor), pos)),
                None => parser.expr(),
            }
        })
    }

    fn update(&mut self, with: Option<With>) -> Result<Box<Update>> {
        self.expect(Kw::Update)?;
        let target = self.write_target()?;
        let assignments = self.assignments()?;
        let from = self.table_list(Kw::From)?;
        Ok(Box::new(Update {
            with,
            target,
            assignments,
            from,
            filter: self.write_filter()?,
            returning: self.returning()?,
        }))
    }

    fn delete(&mut self, with: Option<With>) -> Result<Box<Delete>> {
        self.expect([Kw::Delete, Kw::From])?;
        let target = self.write_target()?;
        let using = self.table_list(Kw::Using)?;
        Ok(Box::new(Delete { with, target, using, filter: self.write_filter()?, returning: self.returning()? }))
    }

    fn merge(&mut self, with: Option<With>) -> Result<Box<Merge>> {
        self.expect([Kw::Merge, Kw::Into])?;
        let target = self.write_target()?;
        self.expect(Kw::Using)?;
        let source = self.joined_table()?;
        self.expect(Kw::On)?;
        let condition = self.expr()?;
        let mut clauses = vec![self.merge_clause()?];
        while self.at(Kw::When) {
            clauses.push(self.merge_clause()?);
        }
        Ok(Box::new(Merge { with, target, source, condition, clauses, returning: self.returning()? }))
    }

    fn merge_clause(&mut self) -> Result<MergeClause> {
        self.expect(Kw::When)?;
        let mut when = if self.eat(Kw::Not) { MergeWhen::NotMatched } else { MergeWhen::Matched };
        self.expect(Kw::Matched)?;
        if when == MergeWhen::NotMatched && self.eat(Kw::By) {
            when = self.expect_one_of(&[(Kw::Target, when), (Kw::Source, MergeWhen::NotMatchedBySource)])?;
        }
        let condition = self.after(Kw::And, Self::expr)?;
        self.expect(Kw::Then)?;
        let action = if self.eat(Kw::Do) {
            self.expect(Kw::Nothing)?;
            MergeAction::Nothing
        } else if when == MergeWhen::NotMatched {
            self.merge_insert()?
        } else if self.eat(Kw::Delete) {
            MergeAction::Delete
        } else {
            self.expect(Kw::Update)?;
            MergeAction::Update(self.assignments()?)
        };
        Ok(MergeClause { when, condition, action })
    }

    fn merge_insert(&mut self) -> Result<MergeAction> {
        self.expect(Kw::Insert)?;
        let (columns, overriding) = self.insert_columns()?;
        let mut values = None;
        if !self.default_values(&columns, overriding)? {
            self.expect(Kw::Values)?;
            values = Some(self.parenthesized_list(Self::expr)?);
        }
        Ok(MergeAction::Insert { columns, overriding, values })
    }
}
