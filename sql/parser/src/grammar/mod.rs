//! Postgres' grammar of queries, expressions, INSERT, UPDATE and DELETE, over sqlparser's tokens and trees.
//!
//! sqlparser reads all other statements, and calls [`Postgres`], its dialect here, for every statement, expression and column
//! option in them. Its own grammar of these tries one reading and, where that fails, another: nested calls then take
//! exponential time. Here the next tokens always decide, with what [`Parentheses`] knows of each parenthesis, so that a statement
//! takes time in proportion to its length.

mod call;
mod column;
mod expression;
mod from;
mod merge;
mod operand;
mod parentheses;
mod query;
mod tokens;
mod words;
mod write;

use std::any::TypeId;
use std::cell::Cell;

use sqlparser::ast::{ColumnOption, DescribeAlias, Expr, Query, Statement, WindowSpec};
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

pub use from::ROWS_FROM;
pub use merge::merge_overriding;
use parentheses::Parentheses;
use tokens::Parsed;
use words::Class;
pub use write::inserted_part;

use crate::parser::FrameExclusion;

/// The dialect for one list of tokens.
#[derive(Debug, Default)]
pub(super) struct Postgres {
    parentheses: Parentheses,
    /// How many operands, queries and FROM entries have been read: the work that a statement took.
    steps: Cell<u64>,
}

impl Postgres {
    pub fn new(tokens: &[TokenWithSpan]) -> Self {
        Self { parentheses: Parentheses::of(tokens), steps: Cell::new(0) }
    }

    #[cfg(test)]
    pub fn steps(&self) -> u64 {
        self.steps.get()
    }

    fn grammar<'g, 'p>(&'g self, parser: &'g mut Parser<'p>) -> Grammar<'g, 'p> {
        Grammar { parser, parentheses: &self.parentheses, steps: &self.steps, in_default: false }
    }

    /// Reads a window in parentheses.
    pub fn window(&self, parser: &mut Parser<'_>) -> Parsed<(WindowSpec, FrameExclusion)> {
        self.grammar(parser).window()
    }

    /// Reads a query.
    pub fn query(&self, parser: &mut Parser<'_>) -> Parsed<Box<Query>> {
        self.grammar(parser).query()
    }
}

/// Reads a parser's tokens.
struct Grammar<'g, 'p> {
    parser: &'g mut Parser<'p>,
    parentheses: &'g Parentheses,
    steps: &'g Cell<u64>,
    /// Within a column's DEFAULT, where COLLATE is the next column option.
    in_default: bool,
}

impl Grammar<'_, '_> {
    /// One level deeper, if the stack has room for it.
    fn deeper(&self) -> Parsed<()> {
        self.steps.set(self.steps.get() + 1);
        crate::stack::check().map_err(|_| ParserError::RecursionLimitExceeded)
    }

    /// A chain read in a loop is as deep as it is long once it is a tree.
    fn room_for_chain(&self, links: usize) -> Parsed<()> {
        crate::stack::room_for(links).map_err(|_| ParserError::RecursionLimitExceeded)
    }

    /// A statement that this grammar knows, or `None`.
    fn statement(&mut self) -> Option<Parsed<Statement>> {
        Some(match self.keyword() {
            Keyword::SELECT | Keyword::WITH | Keyword::VALUES | Keyword::TABLE => self.query().map(Statement::Query),
            Keyword::INSERT => self.insert(),
            Keyword::UPDATE => self.update(),
            Keyword::DELETE => self.delete(),
            Keyword::MERGE => self.merge(),
            Keyword::EXPLAIN => self.explain(),
            _ if *self.token() == Token::LParen => self.query().map(Statement::Query),
            _ => return None,
        })
    }

    fn explain(&mut self) -> Parsed<Statement> {
        self.advance();
        let open = self.position();
        let (mut analyze, mut verbose, mut options) = (false, false, None);
        if *self.token() == Token::LParen && !self.parentheses.holds_query(open) {
            options = Some(self.parser.parse_utility_options()?);
        } else {
            analyze = self.take(Keyword::ANALYZE);
            verbose = self.take(Keyword::VERBOSE);
        }
        Ok(Statement::Explain {
            describe_alias: DescribeAlias::Explain,
            analyze,
            verbose,
            query_plan: false,
            estimate: false,
            statement: Box::new(self.parser.parse_statement()?),
            format: None,
            options,
        })
    }
}

/// Answers with a constant.
macro_rules! answers {
    ($answer:literal: $($method:ident),+ $(,)?) => {
        $(fn $method(&self) -> bool {
            $answer
        })+
    };
}

impl Dialect for Postgres {
    fn dialect(&self) -> TypeId {
        TypeId::of::<PostgreSqlDialect>()
    }

    fn identifier_quote_style(&self, _identifier: &str) -> Option<char> {
        Some('"')
    }

    fn is_delimited_identifier_start(&self, char: char) -> bool {
        char == '"'
    }

    fn is_identifier_start(&self, char: char) -> bool {
        char.is_ascii_alphabetic() || char == '_' || !char.is_ascii()
    }

    fn is_identifier_part(&self, char: char) -> bool {
        char.is_ascii_alphanumeric() || char == '$' || char == '_' || !char.is_ascii()
    }

    fn is_custom_operator_part(&self, char: char) -> bool {
        "+-*/<>=~!@#%^&|`?".contains(char)
    }

    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        PostgreSqlDialect {}.is_reserved_for_identifier(keyword)
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        PostgreSqlDialect {}.prec_value(precedence)
    }

    answers!(true:
        supports_unicode_string_literal,
        supports_filter_during_aggregation,
        supports_group_by_expr,
        allow_extract_custom,
        allow_extract_single_quotes,
        supports_create_index_with_clause,
        supports_explain_with_utility_options,
        supports_listen_notify,
        supports_bitwise_shift_operators,
        supports_comment_on,
        supports_load_extension,
        supports_empty_projections,
        supports_nested_comments,
        supports_string_escape_constant,
        supports_array_typedef_with_brackets,
        supports_geometric_types,
        supports_set_names,
        supports_alter_column_type_using,
        supports_notnull_operator,
        supports_interval_options,
        supports_insert_table_alias,
        supports_create_table_like_parenthesized,
    );

    fn parse_statement(&self, parser: &mut Parser<'_>) -> Option<Result<Statement, ParserError>> {
        self.grammar(parser).statement()
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        let mut grammar = self.grammar(parser);
        // The value of a setting or an option, which sqlparser reads as an expression.
        Some(match grammar.keyword() {
            Keyword::ON => grammar.name(Class::Reserved).map(Expr::Identifier),
            _ => grammar.expression(),
        })
    }

    /// [`Dialect::parse_prefix`] has read the whole expression.
    fn get_next_precedence(&self, _parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        Some(Ok(self.prec_unknown()))
    }

    fn parse_column_option(
        &self,
        parser: &mut Parser<'_>,
    ) -> Result<Option<Result<Option<ColumnOption>, ParserError>>, ParserError> {
        Ok(self.grammar(parser).column_option().map(|option| option.map(Some)))
    }
}
