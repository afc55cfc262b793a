//! The extension `fuzzystrmatch`: edit distances, and codes for the sound of English words.

mod daitch_mokotoff;
mod double_metaphone;
mod metaphone;
mod word;

use alluvium_base::error::{Result, SqlError, SqlState};
use double_metaphone::double_metaphone;

use super::{AvailableExtension, Oids};
use crate::functions::framework::define::{int4, scalar, string};
use crate::functions::{ScalarFunction, ValueContext};
use crate::{BaseType, DataType as T, Datum, Parts};

/// The longest argument of `levenshtein` in characters, and the longest argument and result of `metaphone` in bytes.
const MAX_LENGTH: usize = 255;
/// The length of a Soundex code.
const SOUNDEX_LENGTH: usize = 4;

/// The extension `fuzzystrmatch`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    functions: &[FUNCTIONS],
    oids: Oids {
        functions: "
            levenshtein 15700(text,text) 15701(text,text,int4,int4,int4)
            levenshtein_less_equal 15702(text,text,int4) 15703(text,text,int4,int4,int4,int4)
            metaphone 15704(text,int4)
            soundex 15705(text)
            text_soundex 15706(text)
            difference 15707(text,text)
            dmetaphone 15708(text)
            dmetaphone_alt 15709(text)
            daitch_mokotoff 15710(text)",
        ..Oids::NONE
    },
    ..AvailableExtension::new("fuzzystrmatch", "1.2", "determine similarities and distance between strings")
};

static FUNCTIONS: &[ScalarFunction] = &[
    scalar("levenshtein", &[T::TEXT, T::TEXT], T::INT4, distance),
    scalar("levenshtein", &[T::TEXT, T::TEXT, T::INT4, T::INT4, T::INT4], T::INT4, distance),
    scalar("levenshtein_less_equal", &[T::TEXT, T::TEXT, T::INT4], T::INT4, bounded_distance),
    scalar(
        "levenshtein_less_equal",
        &[T::TEXT, T::TEXT, T::INT4, T::INT4, T::INT4, T::INT4],
        T::INT4,
        bounded_distance,
    ),
    scalar("daitch_mokotoff", &[T::TEXT], T::array_of(BaseType::Text), |_, args| {
        let codes = Parts::collect(daitch_mokotoff::codes(string(&args[0])?)?.into_iter().map(Datum::text).map(Ok))?;
        Ok(if codes.is_empty() { Datum::Null } else { codes.into_list(T::TEXT) })
    }),
    scalar("metaphone", &[T::TEXT, T::INT4], T::TEXT, checked_metaphone),
    scalar("soundex", &[T::TEXT], T::TEXT, |_, args| Ok(Datum::text(soundex(string(&args[0])?)))),
    scalar("text_soundex", &[T::TEXT], T::TEXT, |_, args| Ok(Datum::text(soundex(string(&args[0])?)))),
    scalar("difference", &[T::TEXT, T::TEXT], T::INT4, |_, args| {
        let a = soundex(string(&args[0])?);
        let b = soundex(string(&args[1])?);
        Ok(Datum::Int4((0..SOUNDEX_LENGTH).map(|at| i32::from(a.as_bytes().get(at) == b.as_bytes().get(at))).sum()))
    }),
    scalar("dmetaphone", &[T::TEXT], T::TEXT, |_, args| {
        Ok(Datum::text(double_metaphone(string(&args[0])?)[0].as_str()))
    }),
    scalar("dmetaphone_alt", &[T::TEXT], T::TEXT, |_, args| {
        Ok(Datum::text(double_metaphone(string(&args[0])?)[1].as_str()))
    }),
];

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The least cost of the edits that turn the first text into the second. The costs of an insertion, a deletion and a substitution
/// follow them, or are all 1.
fn edit_cost(args: &[Datum]) -> Result<i64> {
    let from = string(&args[0])?;
    let to = string(&args[1])?;
    let cost = |at: usize| args.get(at).map_or(Ok(1), int4).map(i64::from);
    let insert = cost(2)?;
    let delete = cost(3)?;
    let substitute = cost(4)?;
    let from_length = from.chars().count();
    let to_length = to.chars().count();
    if from.is_empty() || to.is_empty() {
        return Ok(to_length as i64 * insert + from_length as i64 * delete);
    }
    if from_length.max(to_length) > MAX_LENGTH {
        return Err(invalid(format!("levenshtein argument exceeds maximum length of {MAX_LENGTH} characters")));
    }
    // The cost of turning each prefix of `from` into the part of `to` that has been read.
    let mut costs: Vec<i64> = (0..=from_length as i64).map(|length| length * delete).collect();
    for wanted in to.chars() {
        let mut diagonal = costs[0];
        costs[0] += insert;
        for (at, found) in from.chars().enumerate() {
            let kept = diagonal + if found == wanted { 0 } else { substitute };
            diagonal = costs[at + 1];
            costs[at + 1] = kept.min(diagonal + insert).min(costs[at] + delete);
        }
    }
    Ok(costs[from_length])
}

fn as_integer(cost: i64) -> Result<Datum> {
    i32::try_from(cost)
        .map(Datum::Int4)
        .map_err(|_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range"))
}

fn distance(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    as_integer(edit_cost(args)?)
}

/// Returns the edit distance, capped at one more than the bound in the last argument. A negative bound means no limit.
fn bounded_distance(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let (others, bound) = args.split_at(args.len() - 1);
    let cost = edit_cost(others)?;
    let bound = i64::from(int4(&bound[0])?);
    as_integer(if bound < 0 { cost } else { cost.min(bound + 1) })
}

fn checked_metaphone(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let text = string(&args[0])?;
    let length = usize::try_from(int4(&args[1])?).unwrap_or(0);
    let too_long = |what: &str| Err(invalid(format!("{what} exceeds the maximum length of {MAX_LENGTH} bytes")));
    match (text.len(), length) {
        (0, _) => Ok(Datum::text("")),
        (bytes, _) if bytes > MAX_LENGTH => too_long("argument"),
        (_, 0) => Err(SqlError::new(SqlState::ZERO_LENGTH_CHARACTER_STRING, "output cannot be empty string")),
        _ if length > MAX_LENGTH => too_long("output"),
        _ => Ok(Datum::text(metaphone::metaphone(text, length))),
    }
}

/// Returns the Soundex code: the first letter and the classes of the next three consonants. Adjacent consonants of one
/// class count once. The code is empty if the text has no letter.
fn soundex(text: &str) -> String {
    const CLASSES: [(&str, char); 6] =
        [("BFPV", '1'), ("CGJKQSXZ", '2'), ("DT", '3'), ("L", '4'), ("MN", '5'), ("R", '6')];
    let class =
        |letter: char| CLASSES.iter().find(|(letters, _)| letters.contains(letter)).map_or(letter, |(_, class)| *class);
    let letters =
        text.chars().skip_while(|first| !first.is_ascii_alphabetic()).map(|letter| letter.to_ascii_uppercase());
    let Some(first) = letters.clone().next() else { return String::new() };
    let pairs = letters.clone().zip(letters.skip(1));
    let digits = pairs
        .filter(|(before, letter)| class(*letter) != *letter && class(*letter) != class(*before))
        .map(|(_, letter)| class(letter));
    std::iter::once(first).chain(digits).chain(std::iter::repeat('0')).take(SOUNDEX_LENGTH).collect()
}
