//! FROM: tables, subqueries, functions, joins.

use sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Join, JoinConstraint, JoinOperator, ObjectName,
    TableAlias, TableAliasColumnDef, TableFactor, TableFunctionArgs, TableSample, TableSampleKind, TableSampleMethod,
    TableSampleModifier, TableSampleQuantity, TableSampleSeed, TableSampleSeedModifier, TableWithJoins,
};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::super::rewrite::is_word;
use super::Grammar;
use super::tokens::Parsed;
use super::words::Class;

/// The name under which `ROWS FROM (…)` stands in the tree: a function whose arguments are the calls.
pub const ROWS_FROM: &str = "ROWS FROM";

impl Grammar<'_, '_> {
    pub fn from(&mut self) -> Parsed<Vec<TableWithJoins>> {
        self.list(Self::joined)
    }

    /// A table with its joins.
    fn joined(&mut self) -> Parsed<TableWithJoins> {
        let relation = self.factor()?;
        let mut joins = Vec::new();
        while let Some(join) = self.join()? {
            joins.push(join);
            self.room_for_chain(joins.len())?;
        }
        Ok(TableWithJoins { relation, joins })
    }

    fn join(&mut self) -> Parsed<Option<Join>> {
        if self.take(Keyword::CROSS) {
            self.expect(Keyword::JOIN)?;
            let join_operator = JoinOperator::CrossJoin(JoinConstraint::None);
            return Ok(Some(Join { relation: self.factor()?, global: false, join_operator }));
        }
        let natural = self.take(Keyword::NATURAL);
        let Some(operator) = self.join_operator()? else {
            return if natural { self.unexpected() } else { Ok(None) };
        };
        let mut relation = self.factor()?;
        if natural {
            return Ok(Some(Join { relation, global: false, join_operator: operator(JoinConstraint::Natural) }));
        }
        // `a JOIN b JOIN c ON … ON …`: the inner join belongs to the right side.
        if !matches!(self.keyword(), Keyword::ON | Keyword::USING) {
            self.deeper()?;
            let mut joins = Vec::new();
            while !matches!(self.keyword(), Keyword::ON | Keyword::USING) {
                match self.join()? {
                    Some(join) => joins.push(join),
                    None => return self.unexpected(),
                }
            }
            let table_with_joins = Box::new(TableWithJoins { relation, joins });
            relation = TableFactor::NestedJoin { table_with_joins, alias: None };
        }
        let constraint = if self.take(Keyword::ON) {
            JoinConstraint::On(self.expression()?)
        } else {
            self.advance();
            let columns = self.parenthesized(|grammar| Ok(ObjectName::from(vec![grammar.name(Class::Column)?])))?;
            JoinConstraint::Using(columns)
        };
        Ok(Some(Join { relation, global: false, join_operator: operator(constraint) }))
    }

    fn join_operator(&mut self) -> Parsed<Option<fn(JoinConstraint) -> JoinOperator>> {
        let kind = self.keyword();
        let operator: fn(JoinConstraint) -> JoinOperator = match kind {
            Keyword::JOIN => JoinOperator::Join,
            Keyword::INNER => JoinOperator::Inner,
            Keyword::LEFT => JoinOperator::Left,
            Keyword::RIGHT => JoinOperator::Right,
            Keyword::FULL => JoinOperator::FullOuter,
            _ => return Ok(None),
        };
        self.advance();
        if kind == Keyword::JOIN {
            return Ok(Some(operator));
        }
        if kind != Keyword::INNER {
            let _ = self.take(Keyword::OUTER);
        }
        self.expect(Keyword::JOIN)?;
        Ok(Some(operator))
    }

    /// One entry of FROM.
    pub fn factor(&mut self) -> Parsed<TableFactor> {
        self.deeper()?;
        let lateral = self.take(Keyword::LATERAL);
        let open = self.position();
        if *self.token() == Token::LParen {
            self.advance();
            if lateral || self.parentheses.holds_query(open) {
                let subquery = self.query()?;
                self.expect_token(&Token::RParen)?;
                return Ok(TableFactor::Derived { lateral, subquery, alias: self.alias()?, sample: None });
            }
            let table_with_joins = Box::new(self.joined()?);
            if table_with_joins.joins.is_empty() && !matches!(table_with_joins.relation, TableFactor::NestedJoin { .. })
            {
                return self.unexpected();
            }
            self.expect_token(&Token::RParen)?;
            return Ok(TableFactor::NestedJoin { table_with_joins, alias: self.alias()? });
        }
        if self.keyword() == Keyword::ROWS && self.keyword_ahead(1) == Keyword::FROM {
            return self.rows_from(lateral);
        }
        self.relation(true)
    }

    /// A table or a function by name.
    pub fn relation(&mut self, aliased: bool) -> Parsed<TableFactor> {
        let mut parenthesized = false;
        if self.take(Keyword::ONLY) {
            parenthesized = self.take_token(&Token::LParen);
        }
        let name = if self.ahead(1).token == Token::LParen {
            ObjectName::from(vec![self.name(Class::Function)?])
        } else {
            self.qualified_name()?
        };
        if parenthesized {
            self.expect_token(&Token::RParen)?;
        }
        if aliased && *self.token() == Token::LParen {
            let args = self.arguments()?.args;
            let with_ordinality = self.take_all(&[Keyword::WITH, Keyword::ORDINALITY]);
            let alias = self.alias()?;
            return Ok(table(name, alias, Some(TableFunctionArgs { args, settings: None }), with_ordinality));
        }
        // `t *` includes the tables that inherit from it, as `t` does.
        let _ = self.take_token(&Token::Mul);
        let alias = if aliased { self.alias()? } else { None };
        let mut relation = table(name, alias, None, false);
        if self.take(Keyword::TABLESAMPLE)
            && let TableFactor::Table { sample, .. } = &mut relation
        {
            *sample = Some(TableSampleKind::AfterTableAlias(Box::new(self.sample()?)));
        }
        Ok(relation)
    }

    /// `method (percentage) [REPEATABLE (seed)]`.
    fn sample(&mut self) -> Parsed<TableSample> {
        let name = match self.token() {
            _ if is_word(Some(self.ahead(0)), "bernoulli") => TableSampleMethod::Bernoulli,
            _ if is_word(Some(self.ahead(0)), "system") => TableSampleMethod::System,
            _ => return self.unexpected(),
        };
        self.advance();
        self.expect_token(&Token::LParen)?;
        let value = self.expression()?;
        self.expect_token(&Token::RParen)?;
        let mut seed = None;
        if self.take(Keyword::REPEATABLE) {
            self.expect_token(&Token::LParen)?;
            let Expr::Value(value) = self.expression()? else { return self.unexpected() };
            self.expect_token(&Token::RParen)?;
            seed = Some(TableSampleSeed { modifier: TableSampleSeedModifier::Repeatable, value });
        }
        let quantity = Some(TableSampleQuantity { parenthesized: true, value, unit: None });
        let modifier = TableSampleModifier::TableSample;
        Ok(TableSample { modifier, name: Some(name), quantity, seed, bucket: None, offset: None })
    }

    /// `ROWS FROM (f(…), g(…)) [WITH ORDINALITY]`.
    fn rows_from(&mut self, lateral: bool) -> Parsed<TableFactor> {
        self.advance();
        self.advance();
        let args = self.parenthesized(|grammar| {
            let name = grammar.qualified_name()?;
            let args = FunctionArguments::List(grammar.arguments()?);
            let call = sqlparser::ast::Function { args, ..super::call::function(name) };
            Ok(FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(call))))
        })?;
        let with_ordinality = self.take_all(&[Keyword::WITH, Keyword::ORDINALITY]);
        let name = ObjectName::from(vec![Ident::new(ROWS_FROM)]);
        Ok(TableFactor::Function { lateral, name, args, with_ordinality, alias: self.alias()? })
    }

    /// `[AS] name [(columns)]`, and `AS (column type, …)`.
    fn alias(&mut self) -> Parsed<Option<TableAlias>> {
        let explicit = self.take(Keyword::AS);
        let name = if explicit && *self.token() == Token::LParen {
            Ident::new("")
        } else if explicit || self.is_name(Class::Column) {
            self.name(Class::Column)?
        } else {
            return Ok(None);
        };
        let mut columns = Vec::new();
        if *self.token() == Token::LParen {
            columns = self.parenthesized(|grammar| {
                let name = grammar.name(Class::Column)?;
                let typed = !matches!(grammar.token(), Token::Comma | Token::RParen);
                let data_type = if typed { Some(grammar.data_type()?) } else { None };
                Ok(TableAliasColumnDef { name, data_type })
            })?;
        }
        Ok(Some(TableAlias { explicit, name, columns, at: None }))
    }
}

pub(super) fn table(
    name: ObjectName,
    alias: Option<TableAlias>,
    args: Option<TableFunctionArgs>,
    with_ordinality: bool,
) -> TableFactor {
    TableFactor::Table {
        name,
        alias,
        args,
        with_hints: Vec::new(),
        version: None,
        with_ordinality,
        partitions: Vec::new(),
        json_path: None,
        sample: None,
        index_hints: Vec::new(),
    }
}

pub(super) fn alone(relation: TableFactor) -> TableWithJoins {
    TableWithJoins { relation, joins: Vec::new() }
}
