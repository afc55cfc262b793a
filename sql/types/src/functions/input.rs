//! Functions that examine text as input: `pg_input_is_valid`, `pg_input_error_info`, `to_regprocedure` and `parse_ident`.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::framework::define::{boolean, scalar, string};
use super::{ScalarFunction, TableFunction, ValueContext};
use crate::functions::TableBody;
use crate::{BaseType, DataType as T, Datum, Parts, text};

const TEXTS: T = T::array_of(BaseType::Text);

/// The signatures of the functions that examine text as input, such as `pg_input_is_valid`.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("pg_input_is_valid", &[T::TEXT, T::TEXT], T::BOOL, |context, args| {
        Ok(Datum::Bool(input_error(context, args)?.is_none()))
    })
    .stable(),
    scalar("to_regprocedure", &[T::TEXT], T::REGPROCEDURE, |context, args| look_up(context, &args[0], T::REGPROCEDURE))
        .stable(),
    scalar("to_regoper", &[T::TEXT], T::REGOPER, |context, args| look_up(context, &args[0], T::REGOPER)).stable(),
    scalar("to_regoperator", &[T::TEXT], T::REGOPERATOR, |context, args| look_up(context, &args[0], T::REGOPERATOR))
        .stable(),
    scalar("parse_ident", &[T::TEXT], TEXTS, parse_ident),
    scalar("parse_ident", &[T::TEXT, T::BOOL], TEXTS, parse_ident),
];

/// The input-checking functions that return several columns.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "pg_input_error_info",
    args: &[T::TEXT, T::TEXT],
    columns: &[("message", T::TEXT), ("detail", T::TEXT), ("hint", T::TEXT), ("sql_error_code", T::TEXT)],
    body: TableBody::Plain(|context, args| {
        let error = if args.iter().any(Datum::is_null) { None } else { input_error(context, args)? };
        let fields = error.as_ref().map(|error| {
            [
                Some(error.message()),
                error.fields().detail.as_deref(),
                error.fields().hint.as_deref(),
                Some(error.code()),
            ]
        });
        let row = fields.unwrap_or_default().map(|field| field.map_or(Datum::Null, Datum::text));
        Ok(Box::new(std::iter::once(Ok(Vec::from(row)))))
    }),
}];

/// The error of reading the first argument as the type that the second names. Errors that are not about the value are raised.
fn input_error(context: &ValueContext, args: &[Datum]) -> Result<Option<SqlError>> {
    let to = text::type_by_name(string(&args[1])?, context)?;
    let value = match text::parse(string(&args[0])?, to, context) {
        Err(error) if ["22", "23", "3F", "42"].iter().any(|class| error.code().starts_with(class)) => {
            return Ok(Some(error));
        }
        read => read?,
    };
    match context.check_domain(&value, to) {
        // The condition of a constraint could not be evaluated.
        Err(error) if !error.code().starts_with("23") => Err(error),
        checked => Ok(checked.err()),
    }
}

/// Looks up a function or operator by name. Returns NULL if there is no match or more than one.
fn look_up(context: &ValueContext, name: &Datum, kind: T) -> Result<Datum> {
    text::find_object(string(name)?, kind.base, context)
}

fn parse_ident(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let whole = string(&args[0])?;
    let strict = args.get(1).map_or(Ok(true), boolean)?;
    let invalid =
        || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("string is not a valid identifier: \"{whole}\""));
    let begins_word = |first: char| first.is_ascii_alphabetic() || first == '_' || !first.is_ascii();
    let mut parts = Parts::default();
    let mut rest = whole.trim_ascii_start();
    loop {
        let end = if rest.starts_with('"') {
            let (name, after) = text::quoted_identifier(rest)
                .ok_or_else(|| invalid().with_detail("String has unclosed double quotes."))?;
            if name.is_empty() {
                return Err(invalid().with_detail("Quoted identifier must not be empty."));
            }
            parts.push(Datum::text(name))?;
            rest.len() - after.len()
        } else if rest.starts_with(begins_word) {
            let end = rest
                .find(|next: char| !begins_word(next) && !next.is_ascii_digit() && next != '$')
                .unwrap_or(rest.len());
            parts.push(Datum::text(rest[..end].to_ascii_lowercase()))?;
            end
        } else if rest.starts_with('.') {
            return Err(invalid().with_detail("No valid identifier before \".\"."));
        } else {
            return Err(if parts.is_empty() {
                invalid()
            } else {
                invalid().with_detail("No valid identifier after \".\".")
            });
        };
        rest = rest[end..].trim_ascii_start();
        match rest.strip_prefix('.') {
            Some(after) => rest = after.trim_ascii_start(),
            None if strict && !rest.is_empty() => return Err(invalid()),
            None => return Ok(parts.into_list(T::TEXT)),
        }
    }
}
