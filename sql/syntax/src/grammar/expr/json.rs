//! The functions of SQL/JSON.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    Call, Expr, ExprKind, JsonBehavior, JsonCall, JsonColumn, JsonFunction, JsonOptions, JsonReturning, JsonTablePath,
    JsonValue, JsonWrapper, Pos, QualifiedName,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

/// The function that a keyword names in an expression.
pub(crate) fn json_function(keyword: Kw) -> Option<JsonFunction> {
    Some(match keyword {
        Kw::Json => JsonFunction::Parse,
        Kw::JsonObject => JsonFunction::Object,
        Kw::JsonArray => JsonFunction::Array,
        Kw::JsonObjectagg => JsonFunction::ObjectAgg,
        Kw::JsonArrayagg => JsonFunction::ArrayAgg,
        Kw::JsonScalar => JsonFunction::Scalar,
        Kw::JsonSerialize => JsonFunction::Serialize,
        Kw::JsonExists => JsonFunction::Exists,
        Kw::JsonValue => JsonFunction::Value,
        Kw::JsonQuery => JsonFunction::Query,
        _ => return None,
    })
}

impl Parser<'_> {
    /// Parses the rest of a call after its keyword. `has_clauses` allows FILTER and OVER after an aggregate.
    pub(crate) fn json_call(&mut self, function: JsonFunction, has_clauses: bool, pos: Pos) -> Result<Expr> {
        let mut call = Box::new(JsonCall::new(function));
        self.parenthesized(|parser| parser.json_arguments(&mut call))?;
        if has_clauses && matches!(function, JsonFunction::ObjectAgg | JsonFunction::ArrayAgg) && !self.at(Kw::Within) {
            let mut clauses = Call::new(QualifiedName::system(function.name(), pos), Vec::new());
            self.call_clauses(&mut clauses)?;
            call.filter = clauses.filter;
            call.over = clauses.over;
        }
        Ok(Expr::new(ExprKind::Json(call), pos))
    }

    fn json_arguments(&mut self, call: &mut JsonCall) -> Result<()> {
        use JsonFunction::*;
        match call.function {
            Object | Array if self.at(Tk::RParen) || self.at(Kw::Returning) => {}
            Array if !self.at(Tk::LParen) && self.at_query() => call.query = Some(self.query()?),
            Object | Array | ObjectAgg | ArrayAgg => self.json_constructor_arguments(call)?,
            Parse => {
                call.args.push(self.json_value()?);
                call.unique_keys = self.json_uniqueness();
            }
            Scalar => call.args.push(self.json_plain_value()?),
            Serialize => call.args.push(self.json_value()?),
            Exists | Value | Query | Table => self.json_query_arguments(call)?,
        }
        if call.function.takes_returning() {
            call.returning = self.after(Kw::Returning, Self::json_returning)?;
        }
        if matches!(call.function, Exists | Value | Query | Table) {
            call.options = self.json_options(call.function)?;
        }
        Ok(())
    }

    fn json_constructor_arguments(&mut self, call: &mut JsonCall) -> Result<()> {
        let has_keys = !call.function.omits_nulls();
        loop {
            if has_keys {
                call.args.push(self.json_plain_value()?);
                if !self.eat(Kw::Value) {
                    self.expect(Tk::Colon)?;
                }
            }
            call.args.push(self.json_value()?);
            if !matches!(call.function, JsonFunction::Object | JsonFunction::Array) || !self.eat(Tk::Comma) {
                break;
            }
        }
        if call.function == JsonFunction::ArrayAgg {
            call.order_by = self.order_by_clause()?;
        }
        if let Some(absent) = self.eat_one_of(&[(Kw::Null, false), (Kw::Absent, true)]) {
            self.expect([Kw::On, Kw::Null])?;
            call.absent_on_null = absent;
        }
        call.unique_keys = has_keys && self.json_uniqueness();
        Ok(())
    }

    /// Parses `document, path [PASSING …]`, with the columns of JSON_TABLE.
    fn json_query_arguments(&mut self, call: &mut JsonCall) -> Result<()> {
        call.args.push(self.json_value()?);
        self.expect(Tk::Comma)?;
        let mut rows = None;
        if call.function != JsonFunction::Table {
            call.args.push(self.json_plain_value()?);
        } else if self.at(Tk::String) {
            rows = Some((self.string()?, self.after(Kw::As, Self::ident)?));
        } else {
            let message = "only string constants are supported in JSON_TABLE path specification";
            return Err(self.error(self.pos(), SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if self.eat(Kw::Passing) {
            call.passing = self.list(|parser| {
                let value = parser.json_value()?;
                parser.expect(Kw::As)?;
                Ok((value, parser.label()?))
            })?;
        }
        if let Some((path, name)) = rows {
            call.table = Some(JsonTablePath { path, name, columns: self.json_columns()? });
        }
        Ok(())
    }

    fn json_columns(&mut self) -> Result<Vec<JsonColumn>> {
        self.expect(Kw::Columns)?;
        self.parenthesized_list(|parser| parser.nested(Self::json_column))
    }

    fn json_column(&mut self) -> Result<JsonColumn> {
        if self.eat([Kw::Nested, Kw::Path]) || self.at_offset(1, Tk::String) && self.eat(Kw::Nested) {
            let path = self.string()?;
            let name = self.after(Kw::As, Self::ident)?;
            return Ok(JsonColumn::Nested(JsonTablePath { path, name, columns: self.json_columns()? }));
        }
        let name = self.ident()?;
        if self.eat([Kw::For, Kw::Ordinality]) {
            return Ok(JsonColumn::Ordinality(name));
        }
        let returning = self.json_returning()?;
        let exists = !returning.format_json && self.eat(Kw::Exists);
        let path = self.after(Kw::Path, Self::string)?;
        let options = Box::new(self.json_options(if exists { JsonFunction::Exists } else { JsonFunction::Query })?);
        Ok(JsonColumn::Value { name, returning, exists, path, options })
    }

    fn json_plain_value(&mut self) -> Result<JsonValue> {
        Ok(JsonValue { expr: self.expr()?, format_json: false })
    }

    fn json_value(&mut self) -> Result<JsonValue> {
        Ok(JsonValue { expr: self.expr()?, format_json: self.json_format()? })
    }

    fn json_returning(&mut self) -> Result<JsonReturning> {
        Ok(JsonReturning { type_name: self.type_name()?, format_json: self.json_format()? })
    }

    /// Parses `[FORMAT JSON [ENCODING UTF8]]`.
    fn json_format(&mut self) -> Result<bool> {
        let found = self.eat([Kw::Format, Kw::Json]);
        if found && self.eat(Kw::Encoding) && !self.eat_word("utf8") {
            return Err(self.error(self.pos(), SqlState::FEATURE_NOT_SUPPORTED, "unsupported JSON encoding"));
        }
        Ok(found)
    }

    /// Parses `[{WITH | WITHOUT} UNIQUE [KEYS]]`.
    pub(crate) fn json_uniqueness(&mut self) -> bool {
        let unique_keys = self.eat([Kw::With, Kw::Unique]);
        if unique_keys || self.eat([Kw::Without, Kw::Unique]) {
            self.eat(Kw::Keys);
        }
        unique_keys
    }

    fn json_options(&mut self, function: JsonFunction) -> Result<JsonOptions> {
        let mut options = JsonOptions::default();
        if function == JsonFunction::Query {
            options.wrapper = self.json_wrapper()?;
            options.omit_quotes = self.eat_one_of(&[(Kw::Keep, false), (Kw::Omit, true)]);
            if options.omit_quotes.is_some() {
                self.expect(Kw::Quotes)?;
                self.eat([Kw::On, Kw::Scalar, Kw::String]);
            }
        }
        options.on_error = self.json_behavior()?;
        if matches!(function, JsonFunction::Value | JsonFunction::Query)
            && options.on_error.is_some()
            && self.eat([Kw::On, Kw::Empty])
        {
            options.on_empty = std::mem::replace(&mut options.on_error, self.json_behavior()?);
        }
        if options.on_error.is_some() {
            self.expect([Kw::On, Kw::Error])?;
        }
        Ok(options)
    }

    fn json_wrapper(&mut self) -> Result<Option<JsonWrapper>> {
        use JsonWrapper::*;
        let wrapper = match self.eat_one_of(&[(Kw::With, true), (Kw::Without, false)]) {
            None => return Ok(None),
            Some(false) => Without,
            Some(true) => self
                .eat_one_of(&[(Kw::Conditional, Conditional), (Kw::Unconditional, Unconditional)])
                .unwrap_or(Unconditional),
        };
        self.eat(Kw::Array);
        self.expect(Kw::Wrapper)?;
        Ok(Some(wrapper))
    }

    fn json_behavior(&mut self) -> Result<Option<JsonBehavior>> {
        let behavior = match self.keyword() {
            Some(Kw::Error) => JsonBehavior::Error,
            Some(Kw::Null) => JsonBehavior::Null,
            Some(Kw::True) => JsonBehavior::True,
            Some(Kw::False) => JsonBehavior::False,
            Some(Kw::Unknown) => JsonBehavior::Unknown,
            _ if self.eat([Kw::Empty, Kw::Object]) => return Ok(Some(JsonBehavior::EmptyObject)),
            _ if self.eat([Kw::Empty, Kw::Array]) || self.eat(Kw::Empty) => return Ok(Some(JsonBehavior::EmptyArray)),
            _ => return Ok(self.after(Kw::Default, Self::expr)?.map(JsonBehavior::Default)),
        };
        self.advance();
        Ok(Some(behavior))
    }
}
