//! Tokens: keywords, operators, numbers, and quoting.

use super::{check, check_same};
use crate::{Category, Kw};

#[test]
fn keywords_are_found_in_any_case() {
    assert_eq!(Kw::of("Current_DATE"), Some(Kw::CurrentDate));
    assert_eq!(Kw::of("selects"), None);
    assert_eq!(Kw::of(""), None);
    assert_eq!(Kw::Left.category(), Category::TypeOrFunctionName);
}

#[test]
fn operators_end_where_postgres_ends_them() {
    check(&[
        ("select 1>-a", "SELECT 1 > -a"),
        ("select a*-+b", "SELECT a * -(+b)"),
        ("select a@-b", "SELECT a @- b"),
        ("select a!=b", "SELECT a <> b"),
        ("select a+/*c*/b", "SELECT a + b"),
        ("select a<--c\nb", "SELECT a < b"),
        ("select /* a /* b */ c */ 1", "SELECT 1"),
        ("select /* a", "42601 unterminated /* comment at or near \"/* a\" @8"),
    ]);
}

#[test]
fn numbers_have_one_value_in_every_base() {
    check(&[
        ("select 0x1F, 0o17, 0b101, 1_000, 1_0.5e1_0", "SELECT 31, 15, 5, 1000, 10.5e10"),
        ("select 0x10000000000000000", "SELECT 18446744073709551616"),
        ("select -9223372036854775808, - -1, (-1)::int", "SELECT -9223372036854775808, 1, (-1)::integer"),
        ("select 0x", "42601 invalid hexadecimal integer at or near \"0x\" @8"),
        ("select 1_", "42601 trailing junk after numeric literal at or near \"1_\" @8"),
        ("select $1a", "42601 trailing junk after parameter at or near \"$1a\" @8"),
    ]);
}

#[test]
fn every_quoting_gives_the_same_value() {
    check_same(&[
        (r"select e'a\'\101\x42\u00e9\n'", "select 'a''ABé\n'"),
        (r"select u&'d\0061t\+000061\\'", r"select 'data\'"),
        ("select u&'!D83D!DE00' uescape '!'", "select '😀'"),
        (r#"select U&"\0041""b""#, r#"select "A""b""#),
        ("select $a$ $$ ' $a$", "select ' $$ '' '"),
        (r"select '\'' || (select 1) --'", r"select $$\' || (select 1) --$$"),
        (format!("select {}é", "A".repeat(62)).as_str(), format!("select {}", "a".repeat(62)).as_str()),
    ]);
    check(&[
        (r"select e'\u12'", "22025 invalid Unicode escape @8"),
        (r"select e'\xff'", "22021 invalid byte sequence for encoding \"UTF8\": 0xff"),
        (r"select u&'\D83Dx'", "42601 invalid Unicode surrogate pair @8"),
        (r"select e'\", r#"42601 unterminated quoted string at or near "e'\" @8"#),
        (r#"select """#, r#"42601 zero-length delimited identifier at or near """" @8"#),
    ]);
}
