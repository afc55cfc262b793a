//! The stored form of jsonb: random documents against `serde_json`'s tree, damaged bytes, and the bounds.

use std::hash::{DefaultHasher, Hasher};

use alluvium_base::error::Result;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use super::*;
use crate::functions::documents::{self, json_nulls, json_path, jsonpath};
use crate::functions::{EvalContext, FunctionRef, ScalarFunction};
use crate::{Array, BaseType, DataType as T, Datum};

const KEYS: [&str; 9] = ["", "a", "b", "z", "aa", "ab", "é", "\"\n", "a longer key"];
const NUMBERS: [&str; 9] =
    ["0", "0.00", "1", "1.0", "1.50", "-0.5", "10", "10.0", "123456789012345678901234567890123456789012.10"];
const TEXTS: T = T::array_of(BaseType::Text);

fn pick(random: &mut StdRng, from: &[&'static str]) -> &'static str {
    from[random.random_range(0..from.len())]
}

fn random_tree(random: &mut StdRng, levels: u32) -> Value {
    let count: usize = random.random_range(0..6);
    let kinds: u32 = if levels == 0 { 5 } else { 11 };
    match random.random_range(0..kinds) {
        0 => Value::Null,
        1 => Value::Bool(random.random()),
        2 | 3 => serde_json::from_str(pick(random, &NUMBERS)).unwrap(),
        4 => Value::String(pick(random, &KEYS).repeat(if count == 0 { 25 } else { 1 })),
        5..=7 => Value::Array((0..count).map(|_| random_tree(random, levels - 1)).collect()),
        _ => {
            let members = (0..count).map(|_| (pick(random, &KEYS).to_owned(), random_tree(random, levels - 1)));
            Value::Object(members.collect())
        }
    }
}

fn stored(tree: &Value) -> Jsonb {
    parse_jsonb(&tree.to_string()).unwrap()
}

fn printed(value: JsonRef<'_>) -> Result<String> {
    let mut out = String::new();
    format(value, &mut out)?;
    Ok(out)
}

fn hashed(document: &Jsonb) -> u64 {
    let mut state = DefaultHasher::new();
    hash(document.root(), &mut state);
    state.finish()
}

fn texts(words: &[&str]) -> Datum {
    Array::unchecked_list(T::TEXT, words.iter().map(Datum::text).collect())
}

fn functions() -> impl Iterator<Item = &'static ScalarFunction> {
    [documents::json::FUNCTIONS, json_nulls::FUNCTIONS, json_path::FUNCTIONS, jsonpath::FUNCTIONS].into_iter().flatten()
}

/// The children of a tree in the order of jsonb. Those of an array have empty keys.
fn children(tree: &Value) -> Vec<(&str, &Value)> {
    let mut children: Vec<_> = match tree {
        Value::Array(items) => items.iter().map(|item| ("", item)).collect(),
        Value::Object(members) => members.iter().map(|(key, value)| (key.as_str(), value)).collect(),
        _ => Vec::new(),
    };
    children.sort_by_key(|&(key, _)| (key.len(), key));
    children
}

/// A value whose derived order is that of nested jsonb values: kind, number, string, size, children.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SortKey(u8, Option<Numeric>, Option<String>, usize, Vec<(String, SortKey)>);

fn sort_key(tree: &Value) -> SortKey {
    let kind = match tree {
        Value::Null => 0,
        Value::String(_) => 1,
        Value::Number(_) => 2,
        Value::Bool(value) => 3 + u8::from(*value),
        Value::Array(_) => 5,
        Value::Object(_) => 6,
    };
    let number = tree.as_number().map(|number| Numeric::parse(number.as_str()).unwrap());
    let below: Vec<_> = children(tree).into_iter().map(|(key, child)| (key.to_owned(), sort_key(child))).collect();
    SortKey(kind, number, tree.as_str().map(str::to_owned), below.len(), below)
}

fn tree_contains(a: &Value, b: &Value) -> bool {
    if (a.is_array() && b.is_array()) || (a.is_object() && b.is_object()) {
        children(b).iter().all(|(y, b)| children(a).iter().any(|(x, a)| x == y && tree_contains(a, b)))
    } else {
        sort_key(a) == sort_key(b)
    }
}

fn check_reading(value: JsonRef<'_>, tree: &Value) {
    assert_eq!(&serde_json::from_str::<Value>(&printed(value).unwrap()).unwrap(), tree);
    assert_eq!(value, stored(tree).root(), "{tree}");
    for key in KEYS {
        assert_eq!(value.get(key).is_some(), tree.get(key).is_some(), "{key} in {tree}");
    }
    let children = children(tree);
    assert_eq!(value.as_array().and_then(|items| items.get(children.len())), None);
    for (at, (key, child)) in children.into_iter().enumerate() {
        let found = value.as_array().map_or(value.get(key), |items| items.get(at)).unwrap();
        assert!(value.as_object().is_none_or(|members| members.member(at) == Some((key, found))), "{key} in {tree}");
        check_reading(found, child);
    }
}

#[test]
fn reading_agrees_with_the_tree() {
    for seed in 0..300 {
        let tree = random_tree(&mut StdRng::seed_from_u64(seed), 3);
        check_reading(stored(&tree).root(), &tree);
    }
    // Both sides of each change of width.
    for length in (245..260).chain(65_525..65_540) {
        let tree = serde_json::json!({"b": [true], "a": ["x".repeat(length), null]});
        check_reading(stored(&tree).root(), &tree);
    }
}

#[test]
fn order_hash_and_containment_agree_with_the_tree() {
    let mut random = StdRng::seed_from_u64(1);
    let trees: Vec<_> = (0..150).map(|at| random_tree(&mut random, at % 3)).collect();
    let key = |tree: &Value| (!tree.as_array().is_some_and(Vec::is_empty), sort_key(tree));
    let cases: Vec<_> = trees.iter().map(|tree| (tree, stored(tree), key(tree))).collect();
    for (a, stored_a, key_a) in &cases {
        for (b, stored_b, key_b) in &cases {
            assert_eq!(compare(stored_a.root(), stored_b.root()), key_a.cmp(key_b), "{a} and {b}");
            assert_eq!(hashed(stored_a) == hashed(stored_b), key_a == key_b, "{a} and {b}");
            let is_bare = a.is_array() && !b.is_array() && !b.is_object();
            let expected = if is_bare { tree_contains(a, &serde_json::json!([b])) } else { tree_contains(a, b) };
            assert_eq!(contains(stored_a.root(), stored_b.root()).unwrap(), expected, "{a} @> {b}");
        }
    }
}

#[test]
fn edits_give_the_bytes_of_the_edited_tree() {
    let context = EvalContext::detached();
    let check = |name: &str, types: &[T], args: &[Datum], expected: &Value| {
        let function = functions().find(|function| function.name == name && function.args == types).unwrap();
        let result = FunctionRef::builtin(function).call(&context, args, types).unwrap();
        assert!(result.is_identical(&Datum::Jsonb(stored(expected))), "{name} should give {expected}");
    };
    let datum = |tree: &Value| Datum::Jsonb(stored(tree));
    let wrapped = |inner: &Value| serde_json::json!({"a": [1.5, inner], "b": null});
    for seed in 0..400 {
        let random = &mut StdRng::seed_from_u64(seed);
        let tree = random_tree(random, 3);
        let new = random_tree(random, 2);
        let key = pick(random, &KEYS);
        let mut set = tree.clone();
        let mut deleted = tree.clone();
        let mut joined = tree.clone();
        let (step, addition) = match &mut deleted {
            Value::Object(members) => {
                members.shift_remove(key);
                set[key] = new.clone();
                joined[key] = new.clone();
                (key, Value::Object([(key.to_owned(), new.clone())].into_iter().collect()))
            }
            Value::Array(items) if !items.is_empty() => {
                items.pop();
                set[items.len()] = new.clone();
                joined.as_array_mut().unwrap().push(new.clone());
                ("-1", Value::Array(vec![new.clone()]))
            }
            _ => continue,
        };
        let args = [datum(&wrapped(&tree)), texts(&["a", "1", step]), datum(&new)];
        check("jsonb_set", &[T::JSONB, TEXTS, T::JSONB], &args, &wrapped(&set));
        check("#-", &[T::JSONB, TEXTS], &args[..2], &wrapped(&deleted));
        check("#>", &[T::JSONB, TEXTS], &[datum(&wrapped(&set)), args[1].clone()], &new);
        check("||", &[T::JSONB, T::JSONB], &[datum(&tree), datum(&addition)], &joined);
        let (of, operand) = if tree.is_object() { (T::TEXT, Datum::text(key)) } else { (T::INT4, Datum::Int4(-1)) };
        check("-", &[T::JSONB, of], &[datum(&tree), operand], &deleted);
    }
}

#[test]
fn the_format_is_as_documented() {
    let document = parse_jsonb(r#"{"bb": 0, "c": [-0.0, true], "bb": "x"}"#).unwrap();
    assert_eq!(document.bytes(), b"c0.0\x02\x04\x04\x05\x02\x01\x00\x15bbx\x01\x01\x0c\x0e\x10\x04\x02\x00\x16");
}

#[test]
fn flipped_bits_give_an_error_or_an_answer() {
    let context = EvalContext::detached();
    let mut refused = 0;
    let mut answered = 0;
    for seed in 0..1000 {
        let random = &mut StdRng::seed_from_u64(seed);
        let intact = stored(&random_tree(random, 3));
        let mut bytes = intact.bytes().to_vec();
        for _ in 0..=seed % 3 {
            let at = random.random_range(0..bytes.len());
            bytes[at] ^= 1u8 << random.random_range(0..8u8);
        }
        let Ok(damaged) = Jsonb::from_bytes(&bytes) else { continue };
        match printed(damaged.root()) {
            Ok(_) => answered += 1,
            Err(error) => {
                assert_eq!(error.state(), SqlState::DATA_CORRUPTED, "seed {seed}");
                refused += 1;
            }
        }
        let order = compare(damaged.root(), intact.root());
        assert_eq!(compare(intact.root(), damaged.root()), order.reverse(), "seed {seed}");
        // The rest must only return.
        hashed(&damaged);
        let _ = crate::codec::put_json(damaged.root(), &mut Vec::new());
        let argument = |of: &T| match of.base {
            _ if of.array => texts(&["0", "a"]),
            BaseType::Jsonb => Datum::Jsonb(damaged.clone()),
            BaseType::Jsonpath => Datum::text("$.** ? (@[last] + 1 > 1 || exists (@.keyvalue()))"),
            BaseType::Int4 => Datum::Int4(-1),
            BaseType::Bool => Datum::Bool(true),
            _ => Datum::text("a"),
        };
        for function in functions().filter(|function| function.args[0] == T::JSONB && !function.name.ends_with("_tz")) {
            let args: Vec<_> = function.args.iter().map(argument).collect();
            let _ = FunctionRef::builtin(function).call(&context, &args, function.args);
        }
        for function in documents::json::TABLE_FUNCTIONS.iter().filter(|function| function.args[0] == T::JSONB) {
            let rows = FunctionRef::builtin(function).open(&context, &[argument(&T::JSONB)]);
            assert!(rows.map_or(0, Iterator::count) <= bytes.len(), "seed {seed}");
        }
    }
    assert!(refused > 50 && answered > 50, "{refused} refused, {answered} answered");
}

#[test]
fn a_search_reads_no_other_value() {
    let mut bytes = parse_jsonb(r#"{"a": "x", "b": "y"}"#).unwrap().bytes().to_vec();
    bytes[1] = 0xFF;
    let document = Jsonb::from_bytes(&bytes).unwrap();
    assert_eq!(document.root().get("b").and_then(JsonRef::as_str), Some("y"));
    assert_eq!(printed(document.root()).unwrap_err().state(), SqlState::DATA_CORRUPTED);
}

#[test]
fn damaged_ends_do_not_repeat_a_child() {
    // Children that overlap on every level would make a walk exponential.
    let document = Jsonb::from_bytes(b"x\x01\x02\x00\x02\x03\x01\x00\x15").unwrap();
    let items: Vec<_> = document.root().as_array().unwrap().iter().map(JsonRef::as_str).collect();
    assert_eq!(items, [Some("x"), None, None]);
}

#[test]
fn height_is_bounded_in_writing_and_in_reading() {
    let wrap = |inner: &Jsonb| Draft::Array(vec![Draft::Stored(inner.root())]).build();
    let deepest = (0..MAX_DEPTH).fold(parse_jsonb("1").unwrap(), |inner, _| wrap(&inner).unwrap());
    assert_eq!(wrap(&deepest).unwrap_err().state(), SqlState::STATEMENT_TOO_COMPLEX);
    for height in [MAX_DEPTH - 1, MAX_DEPTH + 1] {
        let mut bytes = deepest.bytes().to_vec();
        let at = bytes.len() - 3;
        bytes[at..at + 2].copy_from_slice(&(height as u16).to_le_bytes());
        let error = Jsonb::from_bytes(&bytes).and_then(|document| printed(document.root())).unwrap_err();
        assert_eq!(error.state(), SqlState::DATA_CORRUPTED, "{height}");
    }
}
