//! The first values of the hostile generator: large, deep or repetitive ones of each type. Functions make further ones of them.

use alluvium_storage::testing::Random;

use crate::choices::{magnitude, pick};

/// Expressions by type. `#` stands for a size, and `~~` for a depth of nesting.
const RECIPES: &[(&str, &[&str])] = &[
    (
        "text",
        &[
            "repeat('a', #)",
            "repeat('a', #) || 'b'",
            "repeat('é ', #)",
            "repeat('a,', #)",
            "repeat('%a', #)",
            "repeat('9', #)",
            "repeat(chr(1), #)",
            "repeat('\\1\\&', #)",
            "repeat('(', ~~) || 'a' || repeat(')', ~~)",
            "repeat('(a*)', ~~) || 'b'",
            "(SELECT string_agg(md5(n::text), ' ') FROM generate_series(1, # / 32) n)",
            "'a'",
            "''",
            "'g'",
            "'a*b|a'",
            "'(a{1,99}){1,99}b'",
            "'(a*)*\\1b'",
            "'%' || # || 's'",
        ],
    ),
    ("integer", &["#", "-#", "~~", "0", "1", "2147483647", "-2147483647"]),
    ("bigint", &["#", "9223372036854775807", "1"]),
    ("smallint", &["32767", "1"]),
    ("double precision", &["#", "1e308", "0.5", "'NaN'"]),
    ("boolean", &["true", "false"]),
    ("numeric", &["#", "repeat('9', least(#, 131000))", "'1.' || repeat('3', least(#, 16000))", "1e-16000", "0.5"]),
    ("bytea", &["convert_to(repeat('a', #), 'UTF8')", "convert_to(repeat(chr(1), #) || 'b', 'UTF8')"]),
    ("bit varying", &["repeat('10', #)"]),
    ("bit", &["repeat('10', #)::varbit"]),
    (
        "jsonb",
        &[
            "repeat('[', least(~~, 990)) || repeat(']', least(~~, 990))",
            "repeat('{\"a\":', least(~~, 990)) || '1' || repeat('}', least(~~, 990))",
            "repeat('[', 900) || repeat('1,', #) || '1' || repeat(']', 900)",
            "'[' || repeat('1e9999,', #) || '1]'",
            "(SELECT jsonb_object_agg(n, n) FROM generate_series(1, # / 32) n)",
            "(SELECT jsonb_agg(n) FROM generate_series(1, # / 32) n)",
            "'[1]'",
        ],
    ),
    ("json", &["repeat('[', ~~) || repeat(']', ~~)", "'[' || repeat('\"a\",', #) || '1]'"]),
    (
        "jsonpath",
        &[
            "'$' || repeat('.**', ~~)",
            "'$' || repeat('[*]', #)",
            "'$' || repeat('.keyvalue()', ~~)",
            "'1' || repeat(' + 1', #)",
            "repeat('!', #) || '(1 == 1)'",
            "'$.** ? (@ == $.**)'",
        ],
    ),
    (
        "text[]",
        &[
            "array_fill('0'::text, ARRAY[#])",
            "array_fill('a'::text, ARRAY[~~])",
            "array_fill(repeat('a', #), ARRAY[~~])",
            "'{0}'",
        ],
    ),
    ("integer[]", &["ARRAY(SELECT generate_series(1, # / 8))", "array_fill(0, ARRAY[#])", "ARRAY[#]", "ARRAY[#, #]"]),
    ("tsvector", &["(SELECT string_agg('a' || n || ':1,2', ' ') FROM generate_series(1, # / 32) n)", "'a:1'"]),
    (
        "tsquery",
        &["'a' || repeat(' <-> a:*', #)", "repeat('!', #) || 'a'", "repeat('(a | ', ~~) || 'b' || repeat(')', ~~)"],
    ),
    ("regconfig", &["'english'", "'simple'"]),
    (
        "hstore",
        &[
            "(SELECT hstore(array_agg(n::text), array_agg(n::text)) FROM generate_series(1, # / 32) n)",
            "hstore('a', repeat('a', #))",
        ],
    ),
    ("xml", &["'<a>' || repeat('<b c=\"1\">d</b>', # / 16) || '</a>'", "'<a>' || repeat('&lt;', # / 4) || '</a>'"]),
    ("ltree", &["repeat('a.', least(#, 65000)) || 'b'"]),
    ("lquery", &["repeat('*.a.', least(#, 30000)) || 'c'", "repeat('c|', #) || 'a%@*'"]),
    ("ltxtquery", &["repeat('c | ', #) || 'd'", "repeat('!', #) || 'a'"]),
    ("int4multirange", &["(SELECT range_agg(int4range(2 * n, 2 * n + 1)) FROM generate_series(1, # / 32) n)"]),
    ("int4range", &["int4range(0, #)"]),
    ("interval", &["'1 microsecond'", "'178000000 years'"]),
    ("timestamp with time zone", &["'4713-01-01 BC'", "'294276-01-01'"]),
    ("timestamp without time zone", &["'4713-01-01 BC'", "'294276-01-01'"]),
    ("date", &["'4713-01-01 BC'", "'5874897-01-01'"]),
];

/// One of the types that have recipes.
pub(super) fn any_type(random: &mut Random) -> &'static str {
    match pick(random, RECIPES).0 {
        // Without a modifier, a column of this type holds a single bit.
        "bit" => "bit varying",
        name => name,
    }
}

/// Whether there are recipes for a type.
pub(super) fn is_known(data_type: &str) -> bool {
    RECIPES.iter().any(|(name, _)| *name == data_type)
}

/// An expression of a type, with sizes of up to `digits` digits. A type without recipes is read from a hostile text.
pub(super) fn value(random: &mut Random, data_type: &str, digits: u64) -> String {
    let (_, recipes) = RECIPES.iter().find(|(name, _)| *name == data_type).unwrap_or(&RECIPES[0]);
    let recipe = pick(random, recipes);
    let size = magnitude(random, digits);
    let depth = magnitude(random, digits.min(5));
    let target = if data_type == "bit" { "varbit" } else { data_type };
    format!("({})::{target}", recipe.replace('#', &size.to_string()).replace("~~", &depth.to_string()))
}
