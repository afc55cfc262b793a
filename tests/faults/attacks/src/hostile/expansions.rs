//! The family `expansions`: small inputs that a type, its modifier or a function makes large.
//!
//! An attack is a value, a route by which the server makes it, and a use of it. The value comes from the grammar of types or from
//! the catalog of functions.

use alluvium_storage::testing::Random;

use super::attack::{Attack, Step};
use super::catalog::{Catalog, Modifier, Scalar, Signature, concrete, written};
use super::types::{MAX_COLUMNS, Sample, list};
use crate::choices::{dimension, magnitude, one_in, pick, up_to};
use crate::quoted;

/// The most scalars in the text of one statement. It keeps the input small.
const MAX_SCALARS: u64 = 9000;

/// Expressions that make a value of a generated type.
///
/// `{type}`, `{twin}`, `{text}`, `{json}` and `{built}` are those of a [`Sample`]. `{rows}` is a number. The text between `«` and `»`
/// is repeated for each of several columns, with the column's number in `c#` and `(#)`.
const CONVERSIONS: &[&str] = &[
    "{text}::{type}",
    "{text}::{type}",
    "({text} || left('x', n))::{type}",
    "({text} || left('x', n))::{type}",
    "{built}",
    "({text} || left('x', n))::{twin}::{type}",
    "pg_input_is_valid({text}, '{type}')",
    "(SELECT c FROM json_to_record(('{\"c\": ' || {json} || '}')::json) AS r (c {type}))",
    "(SELECT c FROM jsonb_to_record(jsonb_build_object('c', {json}::jsonb)) AS r (c {type}))",
    "JSON_QUERY({json}::jsonb, '$' RETURNING {type})",
    "JSON_VALUE(to_jsonb({text}::text), '$' RETURNING {type})",
    "(SELECT c FROM XMLTABLE('/r' PASSING xmlelement(NAME r, {text}::text) COLUMNS c {type} PATH '.'))",
];

/// Statements that use a value `{value}`, which may read the column `n` of `few`.
const USES: &[&str] = &[
    "SELECT {value} IS NULL FROM few",
    "SELECT {value} IS NULL FROM few",
    "SELECT {value} FROM few",
    "SELECT «{value}» FROM few",
    "SELECT ROW(«{value}») IS NULL FROM few",
    "SELECT ARRAY[«{value}»] IS NULL FROM few",
    "SELECT count(*) FROM (VALUES «({value})») AS v, few",
    "SELECT length(({value})::text) FROM few",
    "SELECT {function} IS NULL FROM few",
    "SELECT {function} IS NULL FROM few",
    "SELECT array_agg({value}) IS NULL FROM (SELECT m - m AS n FROM many) AS s",
    "SELECT count(v) FROM (SELECT {value} AS v, m FROM (SELECT m, m - m AS n FROM many) AS s ORDER BY m DESC OFFSET 0) AS s",
    "SET LOCAL alluvium.columnar = force; SELECT max(({value})::text) FROM (SELECT m - m AS n FROM many) AS s",
    "CREATE TABLE kept AS SELECT {value} AS v FROM few",
    "CREATE VIEW kept AS SELECT «{value} AS c#» FROM few; SELECT length(pg_get_viewdef('kept')); SELECT FROM kept",
    "EXPLAIN (VERBOSE) SELECT «{value}» FROM few",
];

/// Sequences of statements in which the server converts values by itself. The last one is the attack.
const ASSIGNMENTS: &[&[&str]] = &[
    &["CREATE TABLE t («c# {type}»)", "INSERT INTO t VALUES («{text}»)"],
    &["CREATE TABLE t («c# {type}»)", "INSERT INTO t SELECT «{text}::{twin}» FROM generate_series(1, {rows})"],
    &["CREATE TABLE t («c# {type} DEFAULT {text}»)", "INSERT INTO t DEFAULT VALUES"],
    &["CREATE TABLE t (n int, «c# {type} GENERATED ALWAYS AS ({built}) STORED»)", "INSERT INTO t VALUES (1)"],
    &["CREATE TABLE t AS SELECT m FROM many", "ALTER TABLE t «ADD c# {type} DEFAULT {text}»; SELECT t IS NULL FROM t"],
    &["CREATE TABLE t AS SELECT «{text}::{twin} AS c#»", "ALTER TABLE t «ALTER c# TYPE {type} USING c#::text::{type}»"],
    &["CREATE TABLE t AS SELECT m, {text}::text AS c FROM many LIMIT 100", "CREATE INDEX ON t (({built}), m)"],
    &[
        "CREATE TABLE t («c# {type}»)",
        "SELECT json_populate_record(NULL::t, json_object_agg(attname, {json}::json)) IS NULL
            FROM pg_attribute WHERE attrelid = 't'::regclass",
    ],
    &["CREATE TABLE t («c# {type}»)", "SELECT populate_record(NULL::t, hstore(ARRAY[«'c#', {text}»])) IS NULL"],
    &[
        "CREATE TABLE t (c {type})",
        "SELECT count(*) FROM jsonb_populate_recordset(NULL::t,
            (SELECT jsonb_agg(jsonb_build_object('c', {json}::jsonb)) FROM generate_series(1, least({rows}, 1000))))",
    ],
    &["SELECT count(t) FROM JSON_TABLE({json}::jsonb, '$' COLUMNS («c# {type} PATH '$'»)) AS t"],
    &["SELECT count(t) FROM XMLTABLE('/r' PASSING xmlelement(NAME r, {text}::text) COLUMNS «c# {type} PATH '.'») AS t"],
    &["SELECT count(t) FROM crosstab($q$SELECT 1, m, {text}::text FROM many$q$, $q$VALUES «(#)»$q$) AS t (n int, «c# {type}»)"],
    &["DO $do$ DECLARE v {type}[]; BEGIN FOR i IN 1..{rows} LOOP v[i] := {text}::text; END LOOP; END $do$"],
    &["CREATE TABLE t («c# {type}»)", "DO $do$ DECLARE v t; BEGIN SELECT «{text}::text» INTO v; END $do$"],
    &[
        "CREATE TABLE t («c# {type}»);
        CREATE FUNCTION f() RETURNS SETOF t LANGUAGE sql AS $f$ SELECT «{text}::{twin}» FROM generate_series(1, {rows}) $f$",
        "SELECT count(f) FROM f()",
    ],
    &[
        "CREATE TABLE t («c# {type}»);
        CREATE FUNCTION f() RETURNS t LANGUAGE plpgsql AS $f$ BEGIN RETURN ROW(«{text}::text»); END $f$",
        "SELECT f() IS NULL",
    ],
    &["DEALLOCATE ALL; PREPARE p («{type}») AS SELECT 1", "EXECUTE p («{text}»)"],
];

/// Numbers at the limits of the fields that hold modifiers.
const EXTREME_MODIFIERS: &[i64] =
    &[-2_147_483_648, -1000, -1, 0, 1, 1000, 32_767, 65_536, 2_147_483_643, 2_147_483_647];

/// The attack of one seed.
pub(super) fn attack(random: &mut Random, catalog: &Catalog) -> Attack {
    let columns = if one_in(random, 2) { up_to(random, MAX_COLUMNS - 1) } else { 1 };
    let value = match random.below(16) {
        0 => odd_modifier(random, catalog),
        1..=4 => small_call(random, catalog, None, 2),
        _ => return of_generated_type(random, catalog, columns),
    };
    let statement = used(random, catalog, &value);
    Attack::of(vec![Step::Provoke(for_each_column(&statement, columns))])
}

fn of_generated_type(random: &mut Random, catalog: &Catalog, columns: u64) -> Attack {
    let templates: Vec<String> = if one_in(random, 2) {
        let conversion = pick(random, CONVERSIONS);
        vec![used(random, catalog, conversion)]
    } else {
        pick(random, ASSIGNMENTS).iter().map(|template| (*template).to_owned()).collect()
    };
    let has_columns = templates.iter().any(|template| template.contains('«'));
    let sample = Sample::generate(random, catalog, MAX_SCALARS / if has_columns { columns } else { 1 });
    let rows = dimension(random, 1_000_000).to_string();
    let fill = |template: &String| {
        let template = for_each_column(template, columns).replace("{rows}", &rows).replace("{built}", &sample.built);
        let template = template.replace("{type}", &sample.name).replace("{twin}", &sample.twin);
        template.replace("{text}", &quoted(&sample.text)).replace("{json}", &quoted(&sample.json))
    };
    let (last, earlier) = templates.split_last().expect("a route has a statement");
    let preparation = sample.definitions.iter().cloned().chain(earlier.iter().map(fill)).map(Step::Prepare);
    Attack::of(preparation.chain([Step::Provoke(fill(last))]).collect())
}

/// A statement that uses a value.
fn used(random: &mut Random, catalog: &Catalog, value: &str) -> String {
    let takes_any = |data_type: &String| data_type == "record" || concrete(data_type, "") != *data_type;
    let is_polymorphic = |signature: &&Signature| signature.arguments.iter().any(takes_any);
    let polymorphic: Vec<&Signature> = catalog.signatures.iter().filter(is_polymorphic).collect();
    // A search that is limited to some functions may have no polymorphic one.
    let function = if polymorphic.is_empty() {
        "{value}".to_owned()
    } else {
        let signature = *pick(random, &polymorphic);
        let argument = |data_type: &String| match data_type.as_str() {
            "anyarray" | "anycompatiblearray" => "ARRAY[{value}]".to_owned(),
            _ if takes_any(data_type) => "({value})".to_owned(),
            _ => small_value(random, catalog, data_type),
        };
        written(signature, signature.arguments.iter().map(argument).collect())
    };
    pick(random, USES).replace("{function}", &function).replace("{value}", value)
}

/// Repeats each text between `«` and `»`.
fn for_each_column(template: &str, columns: u64) -> String {
    let Some((before, rest)) = template.split_once('«') else { return template.to_owned() };
    let (repeated, after) = rest.split_once('»').expect("the marks come in pairs");
    let items = list(columns, |at| repeated.replace("c#", &format!("c{at}")).replace("(#)", &format!("({at})")));
    format!("{before}{items}{}", for_each_column(after, columns))
}

/// A cast to a type with up to three modifiers that it may not expect.
fn odd_modifier(random: &mut Random, catalog: &Catalog) -> String {
    let has_modifier = |scalar: &&Scalar| !matches!(scalar.modifier, Modifier::None);
    let scalars: Vec<&Scalar> = catalog.scalars.iter().filter(has_modifier).collect();
    let scalar = *pick(random, &scalars);
    let modifiers = list(*pick(random, &[1, 1, 1, 2, 2, 3]), |_| pick(random, EXTREME_MODIFIERS).to_string());
    format!("{}::{}({modifiers})", quoted(scalar.literal), scalar.name)
}

/// A call whose arguments are short texts, large numbers, or such calls up to a depth. Without a function for `result`, a value.
fn small_call(random: &mut Random, catalog: &Catalog, result: Option<&str>, depth: u32) -> String {
    let fits = |signature: &&Signature| {
        matches!(signature.kind.as_str(), "f" | "o")
            && result.is_none_or(|result| concrete(&signature.result, "text") == result)
    };
    let mut candidates: Vec<&Signature> = catalog.signatures.iter().filter(fits).collect();
    // A number among the arguments is the usual way to ask for a large result.
    let takes_number =
        |signature: &&Signature| signature.arguments.iter().any(|of| is_number(of.trim_end_matches("[]")));
    if one_in(random, 2) && candidates.iter().any(takes_number) {
        candidates.retain(takes_number);
    }
    if candidates.is_empty() {
        return small_value(random, catalog, result.unwrap_or("text"));
    }
    let signature = *pick(random, &candidates);
    let argument = |data_type: &String| {
        let data_type = concrete(data_type, "text");
        if depth > 0 && !is_number(&data_type) && one_in(random, 2) {
            small_call(random, catalog, Some(&data_type), depth - 1)
        } else {
            small_value(random, catalog, &data_type)
        }
    };
    written(signature, signature.arguments.iter().map(argument).collect())
}

fn is_number(data_type: &str) -> bool {
    ["integer", "bigint", "numeric", "double precision"].contains(&data_type)
}

/// A constant of a few characters.
fn small_value(random: &mut Random, catalog: &Catalog, data_type: &str) -> String {
    if let Some(element) = data_type.strip_suffix("[]") {
        return format!("ARRAY[{}]", list(1 + random.below(3), |_| small_value(random, catalog, element)));
    }
    if is_number(data_type) {
        return format!("{}::{data_type}", magnitude(random, 9));
    }
    let is_of_type =
        |scalar: &&Scalar| scalar.formatted_name == data_type || scalar.name.trim_matches('"') == data_type;
    let scalars: Vec<&Scalar> = catalog.scalars.iter().filter(is_of_type).collect();
    if scalars.is_empty() {
        return format!("NULL::{data_type}");
    }
    let scalar = *pick(random, &scalars);
    let modifier = scalar.modifier.written(up_to(random, scalar.modifier.largest()));
    format!("{}::{}{modifier}", quoted(scalar.literal), scalar.name)
}
