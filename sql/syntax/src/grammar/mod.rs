//! The grammar, by recursive descent: each production is a method of `Parser`.

mod copy;
mod cursor;
mod ddl;
mod dml;
mod expr;
mod from;
mod name;
mod option;
mod plpgsql;
mod query;
mod setting;
mod statement;
mod transaction;
mod type_name;
mod unsupported;
mod utility;

use alluvium_base::error::Result;
pub(crate) use name::negated;
pub use plpgsql::parse_plpgsql;
pub use statement::parse;

use crate::ast::{Expr, Query};
use crate::parser::Parser;
use crate::token::Tk;

/// Parses a stored query: the definition of a view.
pub fn parse_query(text: &str) -> Result<Box<Query>> {
    parse_whole(text, Parser::query)
}

/// Parses a stored statement of a routine's body.
pub fn parse_dml(text: &str) -> Result<crate::ast::Dml> {
    parse_whole(text, Parser::dml)
}

/// Parses a stored expression, such as a default or a check condition.
pub fn parse_expression(text: &str) -> Result<Expr> {
    parse_whole(text, Parser::expr)
}

/// Parses a text that consists of the name of a type, such as `timestamp(3) with time zone[]`.
pub fn parse_type_name(text: &str) -> Result<crate::ast::TypeName> {
    parse_whole(text, Parser::type_name)
}

fn parse_whole<'s, T>(text: &'s str, production: fn(&mut Parser<'s>) -> Result<T>) -> Result<T> {
    let mut parser = Parser::new(text)?;
    let node = production(&mut parser)?;
    parser.expect(Tk::End)?;
    Ok(node)
}
