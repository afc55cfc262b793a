//! MERGE.

use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    Expr, Merge, MergeAction, MergeClause, MergeClauseKind, MergeInsertExpr, MergeInsertKind, MergeUpdateExpr,
    Statement, Value, Values,
};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::super::rewrite::Overriding;
use super::Grammar;
use super::tokens::Parsed;

/// The OVERRIDING clause of an INSERT in MERGE, which stands in a field that only Oracle's has.
pub fn merge_overriding(insert: &MergeInsertExpr) -> Option<Overriding> {
    match insert.insert_predicate.as_ref()? {
        Expr::Value(value) if value.value == Value::Boolean(true) => Some(Overriding::System),
        _ => Some(Overriding::User),
    }
}

impl Grammar<'_, '_> {
    pub fn merge(&mut self) -> Parsed<Statement> {
        let merge_token = AttachedToken(self.advance().clone());
        self.expect(Keyword::INTO)?;
        let table = self.target()?.relation;
        self.expect(Keyword::USING)?;
        let source = self.factor()?;
        self.expect(Keyword::ON)?;
        let on = Box::new(self.expression()?);
        let mut clauses = Vec::new();
        while self.keyword() == Keyword::WHEN {
            clauses.push(self.merge_clause()?);
        }
        if clauses.is_empty() {
            return self.unexpected();
        }
        let optimizer_hints = Vec::new();
        Ok(Statement::Merge(Merge {
            merge_token,
            optimizer_hints,
            into: true,
            table,
            source,
            on,
            clauses,
            output: None,
        }))
    }

    fn merge_clause(&mut self) -> Parsed<MergeClause> {
        let when_token = AttachedToken(self.advance().clone());
        let matched = !self.take(Keyword::NOT);
        self.expect(Keyword::MATCHED)?;
        let predicate = if self.take(Keyword::AND) { Some(self.expression()?) } else { None };
        self.expect(Keyword::THEN)?;
        let action = if self.take_all(&[Keyword::DO, Keyword::NOTHING]) {
            // An update of nothing.
            MergeAction::Update(update(when_token.clone(), Vec::new()))
        } else if matched && self.keyword() == Keyword::DELETE {
            MergeAction::Delete { delete_token: AttachedToken(self.advance().clone()) }
        } else if matched {
            if self.keyword() != Keyword::UPDATE {
                return self.unexpected();
            }
            let update_token = AttachedToken(self.advance().clone());
            self.expect(Keyword::SET)?;
            MergeAction::Update(update(update_token, self.list(Self::assignment)?))
        } else {
            MergeAction::Insert(self.merge_insert()?)
        };
        let clause_kind = if matched { MergeClauseKind::Matched } else { MergeClauseKind::NotMatched };
        Ok(MergeClause { when_token, clause_kind, predicate, action })
    }

    fn merge_insert(&mut self) -> Parsed<MergeInsertExpr> {
        if self.keyword() != Keyword::INSERT {
            return self.unexpected();
        }
        let insert_token = AttachedToken(self.advance().clone());
        let mut columns = Vec::new();
        if *self.token() == Token::LParen {
            columns = self.parenthesized(Self::inserted_column)?;
        }
        let overriding = self.overriding()?;
        let kind_token = AttachedToken(self.token_ahead());
        let kind = if self.take_all(&[Keyword::DEFAULT, Keyword::VALUES]) {
            MergeInsertKind::Row
        } else {
            self.expect(Keyword::VALUES)?;
            let rows = vec![self.row()?];
            MergeInsertKind::Values(Values { explicit_row: false, value_keyword: false, rows })
        };
        let insert_predicate = overriding.map(|kind| Expr::Value(Value::Boolean(kind == Overriding::System).into()));
        Ok(MergeInsertExpr { insert_token, columns, kind_token, kind, insert_predicate })
    }
}

fn update(update_token: AttachedToken, assignments: Vec<sqlparser::ast::Assignment>) -> MergeUpdateExpr {
    MergeUpdateExpr { update_token, assignments, update_predicate: None, delete_predicate: None }
}
