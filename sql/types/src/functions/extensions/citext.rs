//! String functions that ignore case when their arguments are of type citext.

use alluvium_base::error::Result;

use super::{AvailableExtension, ClassDefinition, ClassEntries, Oids};
use crate::functions::framework::define::{int4, scalar, string};
use crate::functions::strings::regexp;
use crate::functions::strings::string::{lower, translate, upper};
use crate::functions::strings::text_parts::position;
use crate::functions::{FunctionRows, ScalarFunction, TableBody, TableFunction, ValueContext};
use crate::{BaseType, DataType as T, Datum};

const C: T = T::CITEXT;
const S: T = T::TEXT;
const TEXTS: T = T::array_of(BaseType::Text);

/// The extension `citext`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    types: &[BaseType::Citext],
    functions: &[FUNCTIONS],
    table_functions: TABLE_FUNCTIONS,
    operator_classes: &[ClassDefinition::new("btree", "citext_pattern_ops", C, ClassEntries::Ordered).optional()],
    caseless_type: Some(BaseType::Citext),
    collated_functions: &["citext_cmp", "citext_larger", "citext_smaller"],
    oids: Oids {
        functions: "
            citext_cmp 9750(citext,citext)
            citext_larger 9751(citext,citext)
            citext_smaller 9752(citext,citext)",
        types: "citext citextin 15780 15781 15782 15783",
        ..Oids::NONE
    },
    ..AvailableExtension::new("citext", "1.8", "data type for case-insensitive character strings")
};

/// The signatures of the case-insensitive string functions of `citext`.
static FUNCTIONS: &[ScalarFunction] = &[
    scalar("citext_cmp", &[C, C], T::INT4, |_, args| Ok(Datum::Int4(args[0].compare(&args[1]) as i32))),
    scalar("citext_larger", &[C, C], C, |_, args| Ok(args[usize::from(args[0].compare(&args[1]).is_le())].clone())),
    scalar("citext_smaller", &[C, C], C, |_, args| Ok(args[usize::from(args[0].compare(&args[1]).is_ge())].clone())),
    scalar("~<~", &[C, C], T::BOOL, |_, args| Ok(Datum::Bool(args[0].compare(&args[1]).is_lt()))).infix(),
    scalar("~<=~", &[C, C], T::BOOL, |_, args| Ok(Datum::Bool(args[0].compare(&args[1]).is_le()))).infix(),
    scalar("~>~", &[C, C], T::BOOL, |_, args| Ok(Datum::Bool(args[0].compare(&args[1]).is_gt()))).infix(),
    scalar("~>=~", &[C, C], T::BOOL, |_, args| Ok(Datum::Bool(args[0].compare(&args[1]).is_ge()))).infix(),
    scalar("regexp_match", &[C, C], TEXTS, single_match),
    scalar("regexp_match", &[C, C, S], TEXTS, single_match),
    scalar("regexp_replace", &[C, C, S], S, replace),
    scalar("regexp_replace", &[C, C, S, S], S, replace),
    scalar("regexp_split_to_array", &[C, C], TEXTS, split_to_array),
    scalar("regexp_split_to_array", &[C, C, S], TEXTS, split_to_array),
    scalar("replace", &[C, C, C], S, |_, args| regexp::replace(args, "giq", 1, None)),
    scalar("split_part", &[C, C, T::INT4], S, split_part),
    scalar("strpos", &[C, C], T::INT4, |_, args| position(&lower(string(&args[0])?), &lower(string(&args[1])?))),
    scalar("translate", &[C, C, S], S, |_, args| {
        let from = string(&args[1])?;
        let to = string(&args[2])?;
        Ok(Datum::text(translate(&translate(string(&args[0])?, &lower(from), to)?, &upper(from), to)?))
    }),
];

/// The set-returning functions of `citext`.
static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "regexp_matches",
        args: &[C, C],
        columns: &[("regexp_matches", TEXTS)],
        body: TableBody::Plain(matches),
    },
    TableFunction {
        name: "regexp_matches",
        args: &[C, C, S],
        columns: &[("regexp_matches", TEXTS)],
        body: TableBody::Plain(matches),
    },
    TableFunction {
        name: "regexp_split_to_table",
        args: &[C, C],
        columns: &[("regexp_split_to_table", S)],
        body: TableBody::Plain(split_to_table),
    },
    TableFunction {
        name: "regexp_split_to_table",
        args: &[C, C, S],
        columns: &[("regexp_split_to_table", S)],
        body: TableBody::Plain(split_to_table),
    },
];

/// Prefixes the given regular expression flags with `i`. A `c` among the given flags overrides it.
fn flags(given: Option<&Datum>) -> Datum {
    given.map_or(Some(""), Datum::as_str).map_or(Datum::Null, |flags| Datum::text(format!("i{flags}")))
}

/// Returns the text, pattern and flags arguments for a regular expression function.
fn with_flags(args: &[Datum]) -> [Datum; 3] {
    [args[0].clone(), args[1].clone(), flags(args.get(2))]
}

fn single_match(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    regexp::single_match(args, string(&flags(args.get(2)))?)
}

fn replace(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    regexp::replace(args, string(&flags(args.get(3)))?, 1, None)
}

fn split_to_array(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    regexp::split(&with_flags(args), "regexp_split_to_array").and_then(regexp::texts)
}

fn matches(context: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    regexp::matches(context, &with_flags(args))
}

fn split_to_table(context: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    regexp::split_to_table(context, &with_flags(args))
}

/// Implements `split_part` for citext. Unlike the function for text, it returns NULL for a field that does not exist.
fn split_part(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let parts = match (string(&args[0])?, string(&args[1])?) {
        ("", _) => Vec::new(),
        (text, "") => vec![Datum::text(text)],
        _ => regexp::split(&[args[0].clone(), args[1].clone(), Datum::text("iq")], "split_part")?,
    };
    let index = usize::try_from(i64::from(int4(&args[2])?) - 1).ok();
    Ok(index.and_then(|index| parts.into_iter().nth(index)).unwrap_or(Datum::Null))
}
