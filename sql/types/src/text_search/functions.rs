//! The functions and operators of full-text search.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::{Polled, poll};

use super::analyzer::{Analyzer, document_vector};
use super::dictionary::Outcome;
use super::headline::{Options, headline};
use super::matching::matches;
use super::objects::{self, PARSER_OID};
use super::parser::{TOKEN_TYPES, Tokens};
use super::position::{Position, WEIGHTS, weight_of};
use super::query_parser::{self, Part};
use super::rank::{self, DEFAULT_WEIGHTS, Weights};
use super::vector::{MAX_POSITIONS, build};
use super::{Operator, Query, Vector, invalid_parameter, json, query, rewrite};
use crate::extension::text_search::{TSQUERY, TSVECTOR};
use crate::functions::framework::define::{array, float8, int4, jsonb, oid, scalar, snapshot, string};
use crate::functions::{
    FunctionRows, ScalarFunction, SnapshotFunction, SnapshotTable, TableBody, TableFunction, ValueContext,
};
use crate::text::split_qualified_name;
use crate::{Array, BaseType, DataType as T, Datum, Parts, Row};

const V: T = T::new(BaseType::Tsvector);
const Q: T = T::new(BaseType::Tsquery);
const CONFIG: T = T::new(BaseType::Regconfig);
const DICTIONARY: T = T::new(BaseType::Regdictionary);
const TEXTS: T = T::array_of(BaseType::Text);
const REALS: T = T::array_of(BaseType::Float4);

/// Defines each function twice: with the default configuration, and with a configuration as its first argument.
macro_rules! configured {
    ($($name:literal [$($arg:expr),*] $result:expr, $body:expr;)*) => {
        &[$(
            scalar($name, &[$($arg),*], $result, |context, args| $body(objects::current(context)?, args, context)).stable(),
            scalar($name, &[CONFIG, $($arg),*], $result, |context, args| $body(oid(&args[0])?, &args[1..], context)),
        )*]
    };
}

/// The functions that analyze texts.
pub(crate) const ANALYSIS: &[ScalarFunction] = configured! {
    "to_tsvector" [T::TEXT] V, to_vector;
    "to_tsvector" [T::JSON] V, json_to_vector;
    "to_tsvector" [T::JSONB] V, json_to_vector;
    "json_to_tsvector" [T::JSON, T::JSONB] V, json_to_vector;
    "jsonb_to_tsvector" [T::JSONB, T::JSONB] V, json_to_vector;
    "to_tsquery" [T::TEXT] Q, standard_query;
    "plainto_tsquery" [T::TEXT] Q, plain_query;
    "phraseto_tsquery" [T::TEXT] Q, phrase_query;
    "websearch_to_tsquery" [T::TEXT] Q, web_query;
    "ts_headline" [T::TEXT, Q] T::TEXT, to_headline;
    "ts_headline" [T::TEXT, Q, T::TEXT] T::TEXT, to_headline;
    "ts_headline" [T::JSON, Q] T::JSON, to_headline;
    "ts_headline" [T::JSON, Q, T::TEXT] T::JSON, to_headline;
    "ts_headline" [T::JSONB, Q] T::JSONB, to_headline;
    "ts_headline" [T::JSONB, Q, T::TEXT] T::JSONB, to_headline;
};

/// The functions and operators of `tsvector`.
pub(crate) const OF_VECTORS: &[ScalarFunction] = &[
    scalar("@@", &[V, Q], T::BOOL, |_, args| test(&args[0], &args[1])).infix(),
    scalar("@@", &[Q, V], T::BOOL, |_, args| test(&args[1], &args[0])).infix(),
    scalar("@@@", &[V, Q], T::BOOL, |_, args| test(&args[0], &args[1])).infix(),
    scalar("@@@", &[Q, V], T::BOOL, |_, args| test(&args[1], &args[0])).infix(),
    scalar("@@", &[T::TEXT, Q], T::BOOL, |context, args| {
        test(&to_vector(objects::current(context)?, args, context)?, &args[1])
    })
    .infix()
    .stable(),
    scalar("@@", &[T::TEXT, T::TEXT], T::BOOL, |context, args| {
        let configuration = objects::current(context)?;
        test(&to_vector(configuration, args, context)?, &plain_query(configuration, &args[1..], context)?)
    })
    .infix()
    .stable(),
    scalar("ts_match_vq", &[V, Q], T::BOOL, |_, args| test(&args[0], &args[1])),
    scalar("ts_match_qv", &[Q, V], T::BOOL, |_, args| test(&args[1], &args[0])),
    scalar("||", &[V, V], V, concatenate).infix(),
    scalar("tsvector_concat", &[V, V], V, concatenate),
    scalar("length", &[V], T::INT4, |_, args| Ok(Datum::Int4(vector(&args[0])?.entries().len() as i32))),
    scalar("strip", &[V], V, |_, args| of_words(vector(&args[0])?.lexemes().map(|lexeme| (lexeme, Position::NONE)))),
    scalar("setweight", &[V, T::INTERNAL_CHAR], V, set_weight),
    scalar("setweight", &[V, T::INTERNAL_CHAR, TEXTS], V, set_weight),
    scalar("ts_delete", &[V, T::TEXT], V, |_, args| delete(&args[0], &args[1..])),
    scalar("ts_delete", &[V, TEXTS], V, |_, args| delete(&args[0], &array(&args[1])?.elements)),
    scalar("ts_filter", &[V, T::array_of(BaseType::InternalChar)], V, filter),
    scalar("tsvector_to_array", &[V], TEXTS, |_, args| list(T::TEXT, vector(&args[0])?.lexemes().map(text))),
    scalar("array_to_tsvector", &[TEXTS], V, of_array),
    scalar("ts_rank", &[V, Q], T::FLOAT4, |_, args| ranked(rank::by_frequency, args)),
    scalar("ts_rank", &[V, Q, T::INT4], T::FLOAT4, |_, args| ranked(rank::by_frequency, args)),
    scalar("ts_rank", &[REALS, V, Q], T::FLOAT4, |_, args| ranked(rank::by_frequency, args)),
    scalar("ts_rank", &[REALS, V, Q, T::INT4], T::FLOAT4, |_, args| ranked(rank::by_frequency, args)),
    scalar("ts_rank_cd", &[V, Q], T::FLOAT4, |_, args| ranked(rank::by_covers, args)),
    scalar("ts_rank_cd", &[V, Q, T::INT4], T::FLOAT4, |_, args| ranked(rank::by_covers, args)),
    scalar("ts_rank_cd", &[REALS, V, Q], T::FLOAT4, |_, args| ranked(rank::by_covers, args)),
    scalar("ts_rank_cd", &[REALS, V, Q, T::INT4], T::FLOAT4, |_, args| ranked(rank::by_covers, args)),
    scalar("get_current_ts_config", &[], CONFIG, |context, _| objects::current(context).map(Datum::Oid)).stable(),
    scalar("ts_lexize", &[DICTIONARY, T::TEXT], TEXTS, |context, args| {
        lexemes(
            objects::dictionary(oid(&args[0])?, context)?.lexizer(context.text_semantics()?)?.lexize(string(&args[1])?),
        )
    }),
];

/// The functions and operators of `tsquery`.
pub(crate) const OF_QUERIES: &[ScalarFunction] = &[
    scalar("&&", &[Q, Q], Q, |_, args| join(Operator::And, args)).infix(),
    scalar("||", &[Q, Q], Q, |_, args| join(Operator::Or, args)).infix(),
    scalar("<->", &[Q, Q], Q, |_, args| join(Operator::Phrase(1), args)).infix(),
    scalar("!!", &[Q], Q, negate).infix(),
    scalar("@>", &[Q, Q], T::BOOL, |_, args| contains(&args[0], &args[1])).infix(),
    scalar("<@", &[Q, Q], T::BOOL, |_, args| contains(&args[1], &args[0])).infix(),
    scalar("tsquery_and", &[Q, Q], Q, |_, args| join(Operator::And, args)),
    scalar("tsquery_or", &[Q, Q], Q, |_, args| join(Operator::Or, args)),
    scalar("tsquery_not", &[Q], Q, negate),
    scalar("tsquery_phrase", &[Q, Q], Q, |_, args| join(Operator::Phrase(1), args)),
    scalar("tsquery_phrase", &[Q, Q, T::INT4], Q, |_, args| join(query_parser::phrase(int4(&args[2])?.into())?, args)),
    scalar("numnode", &[Q], T::INT4, |_, args| Ok(Datum::Int4(query(&args[0])?.nodes().count() as i32))),
    scalar("querytree", &[Q], T::TEXT, |_, args| {
        let whole = query(&args[0])?;
        let mut out = String::new();
        query::format(&whole.indexable()?, &mut out);
        Ok(Datum::text(if out.is_empty() && !whole.0.is_empty() { "T" } else { &out }))
    }),
    snapshot("ts_rewrite", &[Q, T::TEXT], Q, SnapshotFunction::TsRewrite),
    scalar("ts_rewrite", &[Q, Q, Q], Q, |_, args| {
        Ok(TSQUERY.datum(rewrite::rewrite(query(&args[0])?, query(&args[1])?, query(&args[2])?)?))
    }),
];

const TOKEN_TYPE_COLUMNS: &[(&str, T)] = &[("tokid", T::INT4), ("alias", T::TEXT), ("description", T::TEXT)];
const TOKEN_COLUMNS: &[(&str, T)] = &[("tokid", T::INT4), ("token", T::TEXT)];
const COUNT_COLUMNS: &[(&str, T)] = &[("word", T::TEXT), ("ndoc", T::INT4), ("nentry", T::INT4)];
const DEBUG_COLUMNS: &[(&str, T)] = &[
    ("alias", T::TEXT),
    ("description", T::TEXT),
    ("token", T::TEXT),
    ("dictionaries", T::array_of(BaseType::Regdictionary)),
    ("dictionary", DICTIONARY),
    ("lexemes", TEXTS),
];

/// The set-returning functions.
pub(crate) static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "unnest",
        args: &[V],
        columns: &[("lexeme", T::TEXT), ("positions", T::array_of(BaseType::Int2)), ("weights", TEXTS)],
        body: TableBody::Plain(|_, args| strictly(args, || unnest(vector(&args[0])?))),
    },
    TableFunction {
        name: "ts_stat",
        args: &[T::TEXT],
        columns: COUNT_COLUMNS,
        body: TableBody::Snapshot(SnapshotTable::TsStat),
    },
    TableFunction {
        name: "ts_stat",
        args: &[T::TEXT, T::TEXT],
        columns: COUNT_COLUMNS,
        body: TableBody::Snapshot(SnapshotTable::TsStat),
    },
    TableFunction {
        name: "ts_token_type",
        args: &[T::OID],
        columns: TOKEN_TYPE_COLUMNS,
        body: TableBody::Plain(token_types),
    },
    TableFunction {
        name: "ts_token_type",
        args: &[T::TEXT],
        columns: TOKEN_TYPE_COLUMNS,
        body: TableBody::Plain(token_types),
    },
    TableFunction {
        name: "ts_parse",
        args: &[T::OID, T::TEXT],
        columns: TOKEN_COLUMNS,
        body: TableBody::Plain(tokens),
    },
    TableFunction {
        name: "ts_parse",
        args: &[T::TEXT, T::TEXT],
        columns: TOKEN_COLUMNS,
        body: TableBody::Plain(tokens),
    },
    TableFunction {
        name: "ts_debug",
        args: &[T::TEXT],
        columns: DEBUG_COLUMNS,
        body: TableBody::Plain(|context, args| {
            strictly(args, || debug(objects::current(context)?, string(&args[0])?, context))
        }),
    },
    TableFunction {
        name: "ts_debug",
        args: &[CONFIG, T::TEXT],
        columns: DEBUG_COLUMNS,
        body: TableBody::Plain(|context, args| strictly(args, || debug(oid(&args[0])?, string(&args[1])?, context))),
    },
];

fn vector(value: &Datum) -> Result<Vector<'_>> {
    TSVECTOR.bytes(value).map(Vector::new)
}

fn query(value: &Datum) -> Result<Query<'_>> {
    TSQUERY.bytes(value).map(Query)
}

fn text(lexeme: &[u8]) -> Datum {
    Datum::text(String::from_utf8_lossy(lexeme))
}

fn list(element: T, elements: impl IntoIterator<Item = Datum>) -> Result<Datum> {
    Ok(Parts::collect(elements.into_iter().map(Ok))?.into_list(element))
}

fn of_words<'a>(words: impl Iterator<Item = (&'a [u8], Position)>) -> Result<Datum> {
    Ok(TSVECTOR.datum(build(words.collect(), MAX_POSITIONS)?))
}

fn to_vector(configuration: u32, args: &[Datum], context: &ValueContext) -> Result<Datum> {
    document_vector(configuration, &[string(&args[0])?], context)
}

fn json_to_vector(configuration: u32, args: &[Datum], context: &ValueContext) -> Result<Datum> {
    let kinds = args.get(1).map_or_else(|| Ok(vec![json::Scalar::String]), |filter| json::selected(jsonb(filter)?))?;
    json::vector(&mut Analyzer::new(configuration, context)?, &args[0], &kinds)
}

fn to_query(
    configuration: u32,
    args: &[Datum],
    context: &ValueContext,
    read: impl FnOnce(&mut Analyzer<'_>, &str) -> Result<Part>,
) -> Result<Datum> {
    let text = string(&args[0])?;
    Ok(TSQUERY.datum(read(&mut Analyzer::new(configuration, context)?, text)?.finish(text, context)))
}

fn standard_query(configuration: u32, args: &[Datum], context: &ValueContext) -> Result<Datum> {
    to_query(configuration, args, context, |analyzer, text| {
        query_parser::standard(text, &mut |word, weights, prefix| {
            analyzer.query(word, Operator::Phrase(1), weights, prefix)
        })
    })
}

fn web_query(configuration: u32, args: &[Datum], context: &ValueContext) -> Result<Datum> {
    to_query(configuration, args, context, |analyzer, text| {
        query_parser::web(text, &mut |words, _, _| analyzer.query(words, Operator::Phrase(1), 0, false))
    })
}

fn plain_query(configuration: u32, args: &[Datum], context: &ValueContext) -> Result<Datum> {
    to_query(configuration, args, context, |analyzer, text| analyzer.query(text, Operator::And, 0, false))
}

fn phrase_query(configuration: u32, args: &[Datum], context: &ValueContext) -> Result<Datum> {
    to_query(configuration, args, context, |analyzer, text| analyzer.query(text, Operator::Phrase(1), 0, false))
}

fn to_headline(configuration: u32, args: &[Datum], context: &ValueContext) -> Result<Datum> {
    let options = Options::parse(args.get(2).map_or(Ok(""), string)?, context)?;
    let mut analyzer = Analyzer::new(configuration, context)?;
    let query = query(&args[1])?;
    let mut of_text = |text: &str| headline(&mut analyzer, text, query, &options);
    match &args[0] {
        document @ (Datum::Json(_) | Datum::Jsonb(_)) => json::map_strings(document, of_text),
        text => of_text(string(text)?).map(Datum::text),
    }
}

fn test(document: &Datum, condition: &Datum) -> Result<Datum> {
    matches(query(condition)?, &vector(document)?).map(Datum::Bool)
}

/// Concatenates two `tsvector` values. The positions of the second follow the positions of the first.
fn concatenate(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let first = vector(&args[0])?;
    let second = vector(&args[1])?;
    let last = first.words().map(|(_, at)| at.number()).max().unwrap_or(0);
    let moved = |at: Position| if at == Position::NONE { at } else { Position::new(at.number() + last, at.weight()) };
    of_words(first.words().chain(second.words().map(|(lexeme, at)| (lexeme, moved(at)))))
}

/// The texts that are not NULL, sorted.
fn lexeme_set(texts: &[Datum]) -> Vec<&[u8]> {
    let mut set: Vec<_> = texts.iter().filter_map(Datum::as_str).map(str::as_bytes).collect();
    set.sort_unstable();
    set
}

fn set_weight(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let letter = string(&args[1])?.chars().next().unwrap_or_default();
    let unknown = || SqlError::internal(format!("unrecognized weight: {}", u32::from(letter)));
    let weight = weight_of(letter).ok_or_else(unknown)?;
    let only = args.get(2).map(array).transpose()?.map(|lexemes| lexeme_set(&lexemes.elements));
    of_words(vector(&args[0])?.words().map(|(lexeme, at)| {
        let is_chosen = only.as_ref().is_none_or(|only| only.binary_search(&lexeme).is_ok());
        (lexeme, if is_chosen { Position::new(at.number(), weight) } else { at })
    }))
}

fn delete(from: &Datum, lexemes: &[Datum]) -> Result<Datum> {
    let deleted = lexeme_set(lexemes);
    of_words(vector(from)?.words().filter(|(lexeme, _)| deleted.binary_search(lexeme).is_err()))
}

fn null_element(of: &str) -> SqlError {
    SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("{of} array may not contain nulls"))
}

fn filter(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let mut kept = [false; 4];
    for element in &array(&args[1])?.elements {
        let letter = element.as_str().ok_or_else(|| null_element("weight"))?;
        let unknown = || invalid_parameter(format!("unrecognized weight: \"{letter}\""));
        kept[letter.chars().next().and_then(weight_of).ok_or_else(unknown)?] = true;
    }
    of_words(vector(&args[0])?.words().filter(|(_, at)| *at != Position::NONE && kept[at.weight()]))
}

fn of_array(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let elements = &array(&args[0])?.elements;
    match elements.iter().map(Datum::as_str).find(|lexeme| lexeme.is_none_or(str::is_empty)) {
        Some(None) => Err(null_element("lexeme")),
        Some(_) => {
            Err(SqlError::new(SqlState::ZERO_LENGTH_CHARACTER_STRING, "lexeme array may not contain empty strings"))
        }
        None => of_words(lexeme_set(elements).into_iter().map(|lexeme| (lexeme, Position::NONE))),
    }
}

fn rank_weights(given: &Array) -> Result<Weights> {
    let refuse = |state, what: &str| Err(SqlError::new(state, format!("array of weight {what}")));
    if given.dimensions.len() != 1 {
        return refuse(SqlState::ARRAY_SUBSCRIPT_ERROR, "must be one-dimensional");
    }
    if given.elements.len() < DEFAULT_WEIGHTS.len() {
        return refuse(SqlState::ARRAY_SUBSCRIPT_ERROR, "is too short");
    }
    if given.elements.iter().any(Datum::is_null) {
        return refuse(SqlState::NULL_VALUE_NOT_ALLOWED, "must not contain nulls");
    }
    let mut weights = DEFAULT_WEIGHTS;
    for (weight, given) in weights.iter_mut().zip(&given.elements) {
        match float8(given)? as f32 {
            given if given > 1.0 => return Err(invalid_parameter("weight out of range")),
            given if given >= 0.0 => *weight = given,
            _ => {}
        }
    }
    Ok(weights)
}

fn ranked(rank: fn(&Weights, Vector<'_>, Query<'_>, i32) -> Result<f32>, args: &[Datum]) -> Result<Datum> {
    let (weights, args) = match args {
        [Datum::Array(weights), rest @ ..] => (rank_weights(weights)?, rest),
        _ => (DEFAULT_WEIGHTS, args),
    };
    rank(&weights, vector(&args[0])?, query(&args[1])?, args.get(2).map_or(Ok(0), int4)?).map(Datum::Float4)
}

/// The word that a dictionary makes of a text, if it makes one.
pub(crate) fn filtered(dictionary: u32, text: &str, context: &ValueContext) -> Result<Option<String>> {
    Ok(match objects::dictionary(dictionary, context)?.lexizer(context.text_semantics()?)?.lexize(text) {
        Outcome::Lexeme(word) | Outcome::Prefix(word) | Outcome::Filtered(word) => Some(word),
        Outcome::Unknown | Outcome::StopWord => None,
    })
}

/// A dictionary's result as `ts_lexize` shows it.
fn lexemes(outcome: Outcome) -> Result<Datum> {
    match outcome {
        Outcome::Unknown => Ok(Datum::Null),
        Outcome::StopWord => list(T::TEXT, []),
        Outcome::Lexeme(word) | Outcome::Prefix(word) | Outcome::Filtered(word) => list(T::TEXT, [Datum::text(word)]),
    }
}

fn join(operator: Operator, args: &[Datum]) -> Result<Datum> {
    Ok(TSQUERY.datum(operator.join(query(&args[0])?.0.to_vec(), query(&args[1])?.0)?))
}

fn negate(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(TSQUERY.datum(query::negate(query(&args[0])?.0.to_vec())))
}

/// Whether a query has all lexemes of another.
fn contains(whole: &Datum, part: &Datum) -> Result<Datum> {
    let lexemes: hashbrown::HashSet<&[u8]> = query(whole)?.operands().map(|operand| operand.lexeme).collect();
    Ok(Datum::Bool(query(part)?.operands().all(|operand| lexemes.contains(operand.lexeme))))
}

/// The rows of a function that returns none for a NULL argument.
fn strictly(args: &[Datum], rows: impl FnOnce() -> Result<Vec<Row>>) -> Result<FunctionRows> {
    let rows = if args.iter().any(Datum::is_null) { Vec::new() } else { rows()? };
    Ok(Box::new(rows.into_iter().map(Ok)))
}

fn unnest(vector: Vector<'_>) -> Result<Vec<Row>> {
    let rows = vector.entries().map(|entry| {
        if entry.is_stripped() {
            return Ok(vec![text(entry.lexeme), Datum::Null, Datum::Null]);
        }
        let numbers = entry.positions().map(|at| Datum::Int2(at.number() as i16));
        let weights = entry.positions().map(|at| Datum::text(WEIGHTS[at.weight()].to_string()));
        Ok(vec![text(entry.lexeme), list(T::INT2, numbers)?, list(T::TEXT, weights)?])
    });
    rows.collect()
}

/// Fails with 42704 unless an OID or a name is that of the default parser.
fn require_parser(parser: &Datum) -> Result<()> {
    let name = match parser {
        Datum::Oid(PARSER_OID) => return Ok(()),
        Datum::Oid(oid) => oid.to_string(),
        name => split_qualified_name(string(name)?)?.join("."),
    };
    match name.as_str() {
        "default" | "pg_catalog.default" => Ok(()),
        _ => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("text search parser \"{name}\" does not exist"))),
    }
}

fn token_types(_: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    strictly(args, || {
        require_parser(&args[0])?;
        let rows = TOKEN_TYPES.iter().map(|(kind, alias, description)| {
            vec![Datum::Int4(kind.id().into()), Datum::text(alias), Datum::text(description)]
        });
        Ok(rows.collect())
    })
}

fn tokens(context: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    strictly(args, || {
        require_parser(&args[0])?;
        let tokens = Tokens::new(string(&args[1])?, context.text_semantics()?);
        tokens.map_polled(|(kind, token)| vec![Datum::Int4(kind.id().into()), Datum::text(token)]).collect()
    })
}

/// Returns a row for each token, with its dictionaries and the first dictionary that recognizes it.
fn debug(configuration: u32, document: &str, context: &ValueContext) -> Result<Vec<Row>> {
    let mut analyzer = Analyzer::new(configuration, context)?;
    let mut rows = Vec::new();
    for (kind, token) in Tokens::new(document, analyzer.semantics) {
        poll()?;
        let dictionaries = analyzer.dictionaries(kind);
        let mut found = [Datum::Null, Datum::Null];
        for dictionary in dictionaries {
            let result = lexemes(analyzer.lexizer(*dictionary)?.lexize(token))?;
            if !result.is_null() {
                found = [Datum::Oid(*dictionary), result];
                break;
            }
        }
        let (_, alias, description) = TOKEN_TYPES[kind as usize];
        let all = list(DICTIONARY, dictionaries.iter().copied().map(Datum::Oid))?;
        rows.push([alias, description, token].into_iter().map(Datum::text).chain([all]).chain(found).collect());
    }
    Ok(rows)
}
