//! INSERT, UPDATE and DELETE.

use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    AccessExpr, Assignment, AssignmentTarget, BinaryOperator, ConflictTarget, Delete, DoUpdate, Expr, FromTable,
    FunctionArg, FunctionArgExpr, Ident, Insert, ObjectName, ObjectNamePart, ObjectNamePartFunction, OnConflict,
    OnConflictAction, OnInsert, SelectItem, Statement, TableAlias, TableAliasWithoutColumns, TableObject,
    TableWithJoins, Update, UpdateTableFromKind,
};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::super::rewrite::{Overriding, is_word, overriding_clause};
use super::Grammar;
use super::from::{alone, table};
use super::tokens::Parsed;
use super::words::Class;

/// A column in INSERT's list, and the subscripts behind it.
pub fn inserted_part(name: &ObjectName) -> (ObjectName, Option<Vec<AccessExpr>>) {
    let Some((ObjectNamePart::Function(part), column)) = name.0.split_last() else { return (name.clone(), None) };
    let chain = match part.args.as_slice() {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::CompoundFieldAccess { access_chain, .. }))] => {
            Some(access_chain.clone())
        }
        _ => None,
    };
    (ObjectName(column.to_vec()), chain)
}

impl Grammar<'_, '_> {
    pub fn insert(&mut self) -> Parsed<Statement> {
        let insert_token = AttachedToken(self.advance().clone());
        self.expect(Keyword::INTO)?;
        let name = self.qualified_name()?;
        let mut insert = empty_insert(insert_token, name);
        if self.take(Keyword::AS) {
            insert.table_alias = Some(TableAliasWithoutColumns { explicit: true, alias: self.name(Class::Column)? });
        }
        let open = self.position();
        if *self.token() == Token::LParen && !self.parentheses.holds_query(open) {
            insert.columns = self.parenthesized(Self::inserted_column)?;
        }
        insert.settings = self.overriding()?.map(overriding_clause);
        if self.take_all(&[Keyword::DEFAULT, Keyword::VALUES]) {
            insert.source = None;
        } else {
            insert.source = Some(self.query()?);
        }
        if self.take_all(&[Keyword::ON, Keyword::CONFLICT]) {
            insert.on = Some(OnInsert::OnConflict(self.on_conflict()?));
        }
        insert.returning = self.returning()?;
        Ok(Statement::Insert(insert))
    }

    /// `OVERRIDING { SYSTEM | USER } VALUE`, if it comes next.
    pub fn overriding(&mut self) -> Parsed<Option<Overriding>> {
        if !is_word(Some(self.ahead(0)), "overriding") {
            return Ok(None);
        }
        self.advance();
        let overriding = if self.take(Keyword::SYSTEM) {
            Overriding::System
        } else {
            self.expect(Keyword::USER)?;
            Overriding::User
        };
        self.expect(Keyword::VALUE)?;
        Ok(Some(overriding))
    }

    /// A column that INSERT gives, or a part of one: `a[1]`. The subscripts travel as the argument of a function in its name.
    pub fn inserted_column(&mut self) -> Parsed<ObjectName> {
        let mut name = self.qualified_name()?;
        if *self.token() == Token::LBracket
            && let Some(column) = name.0.last().and_then(|part| part.as_ident()).cloned()
        {
            let part = self.indirection(Expr::Identifier(column), Vec::new())?;
            let args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(part))];
            name.0.push(ObjectNamePart::Function(ObjectNamePartFunction { name: Ident::new("part"), args }));
        }
        Ok(name)
    }

    fn on_conflict(&mut self) -> Parsed<OnConflict> {
        let conflict_target = if self.take_all(&[Keyword::ON, Keyword::CONSTRAINT]) {
            Some(ConflictTarget::OnConstraint(ObjectName::from(vec![self.name(Class::Column)?])))
        } else if *self.token() == Token::LParen {
            Some(ConflictTarget::Columns(self.parenthesized(|grammar| grammar.name(Class::Column))?))
        } else {
            None
        };
        self.expect(Keyword::DO)?;
        if self.take(Keyword::NOTHING) {
            return Ok(OnConflict { conflict_target, action: OnConflictAction::DoNothing });
        }
        self.expect(Keyword::UPDATE)?;
        self.expect(Keyword::SET)?;
        let assignments = self.list(Self::assignment)?;
        let selection = self.selection()?;
        Ok(OnConflict { conflict_target, action: OnConflictAction::DoUpdate(DoUpdate { assignments, selection }) })
    }

    pub fn update(&mut self) -> Parsed<Statement> {
        let update_token = AttachedToken(self.advance().clone());
        let target = self.target()?;
        self.expect(Keyword::SET)?;
        let assignments = self.list(Self::assignment)?;
        let from = if self.take(Keyword::FROM) { Some(UpdateTableFromKind::AfterSet(self.from()?)) } else { None };
        let selection = self.selection()?;
        Ok(Statement::Update(Update {
            update_token,
            optimizer_hints: Vec::new(),
            table: target,
            assignments,
            from,
            selection,
            returning: self.returning()?,
            output: None,
            or: None,
            order_by: Vec::new(),
            limit: None,
        }))
    }

    pub fn delete(&mut self) -> Parsed<Statement> {
        let delete_token = AttachedToken(self.advance().clone());
        self.expect(Keyword::FROM)?;
        let target = self.target()?;
        let using = if self.take(Keyword::USING) { Some(self.from()?) } else { None };
        let selection = self.selection()?;
        Ok(Statement::Delete(Delete {
            delete_token,
            optimizer_hints: Vec::new(),
            tables: Vec::new(),
            from: FromTable::WithFromKeyword(vec![target]),
            using,
            selection,
            returning: self.returning()?,
            output: None,
            order_by: Vec::new(),
            limit: None,
        }))
    }

    /// The table that UPDATE and DELETE write to; SET is no alias.
    pub fn target(&mut self) -> Parsed<TableWithJoins> {
        let only = self.take(Keyword::ONLY);
        let parenthesized = only && self.take_token(&Token::LParen);
        let name = self.qualified_name()?;
        if parenthesized {
            self.expect_token(&Token::RParen)?;
        }
        let _ = self.take_token(&Token::Mul);
        let explicit = self.take(Keyword::AS);
        let aliased = explicit || (self.is_name(Class::Column) && self.keyword() != Keyword::SET);
        let alias = match aliased {
            true => Some(TableAlias { explicit, name: self.name(Class::Column)?, columns: Vec::new(), at: None }),
            false => None,
        };
        Ok(alone(table(name, alias, None, false)))
    }

    /// `column = value` and `(a, b) = (…)`.
    pub fn assignment(&mut self) -> Parsed<Assignment> {
        let target = match self.token() {
            Token::LParen => AssignmentTarget::Tuple(self.parenthesized(Self::qualified_name)?),
            _ => AssignmentTarget::ColumnName(self.qualified_name()?),
        };
        // A part of a column, `a[1] = value`, is written as the value `a[1] := value` for the column.
        let part = match &target {
            AssignmentTarget::ColumnName(name) if *self.token() == Token::LBracket => {
                let column = name.0.last().and_then(|part| part.as_ident()).cloned();
                column.map(|column| self.indirection(Expr::Identifier(column), Vec::new())).transpose()?
            }
            _ => None,
        };
        self.expect_token(&Token::Eq)?;
        let value = self.expression()?;
        let value = match part {
            Some(part) => {
                Expr::BinaryOp { left: Box::new(part), op: BinaryOperator::Assignment, right: Box::new(value) }
            }
            None => value,
        };
        Ok(Assignment { target, value })
    }

    fn selection(&mut self) -> Parsed<Option<Expr>> {
        if self.take(Keyword::WHERE) { self.expression().map(Some) } else { Ok(None) }
    }

    fn returning(&mut self) -> Parsed<Option<Vec<SelectItem>>> {
        if self.take(Keyword::RETURNING) { self.select_list().map(Some) } else { Ok(None) }
    }
}

fn empty_insert(insert_token: AttachedToken, name: ObjectName) -> Insert {
    Insert {
        insert_token,
        optimizer_hints: Vec::new(),
        or: None,
        ignore: false,
        into: true,
        table: TableObject::TableName(name),
        table_alias: None,
        columns: Vec::new(),
        overwrite: false,
        source: None,
        assignments: Vec::new(),
        partitioned: None,
        after_columns: Vec::new(),
        has_table_keyword: false,
        on: None,
        returning: None,
        output: None,
        replace_into: false,
        priority: None,
        insert_alias: None,
        settings: None,
        format_clause: None,
        multi_table_insert_type: None,
        multi_table_into_clauses: Vec::new(),
        multi_table_when_clauses: Vec::new(),
        multi_table_else_clause: None,
    }
}
