//! PostgreSQL's OIDs of functions and operators: clients keep some of them, and the system catalogs refer to each other by them.
//!
//! They are facts about PostgreSQL 18, so they stand in two tables of text rather than beside each signature, most of
//! which macros write. `functions.txt` has a name and, for each signature, `oid(arguments)`; `operators.txt` a symbol and
//! `oid/function's oid:function(operands)`. A function of ours that PostgreSQL does not have takes a number of 9000 to 9999,
//! which PostgreSQL leaves to others. Signatures without an entry are not shown in `pg_proc`: variants that PostgreSQL reaches by
//! a cast, and functions that it writes as syntax. Each extension has such tables of its own ([`Oids`]).

use std::sync::LazyLock;

use hashbrown::HashMap;

use crate::DataType;
use crate::functions::extensions::{EXTENSIONS, Oids};
use crate::functions::type_functions::declared_oid;

/// Returns the OID tables of `pg_catalog`, then those of the extensions.
fn tables() -> impl Iterator<Item = Oids> {
    let own = Oids {
        functions: include_str!("functions.txt"),
        operators: include_str!("operators.txt"),
        types: include_str!("types.txt"),
    };
    std::iter::once(own).chain(EXTENSIONS.iter().map(|extension| extension.oids))
}

/// The OIDs in an operator's `pg_operator` row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperatorOids {
    /// `pg_operator.oid`
    pub oid: u32,
    /// `pg_operator.oprcode`
    pub function: u32,
    /// The name of the operator's function.
    pub function_name: &'static str,
}

/// A map keyed by name and argument types, as they are written in the OID tables.
type Signatures<T> = HashMap<(&'static str, &'static str), T>;

/// Returns the entries of an OID table, each with the name before it.
fn entries(text: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let mut name = "";
    text.split_ascii_whitespace().filter_map(move |word| {
        let is_entry = word.ends_with(')');
        if !is_entry {
            name = word;
        }
        is_entry.then_some((name, word))
    })
}

/// Splits an OID table entry such as `1394(float4)` into `1394` and `float4`.
fn signature(entry: &'static str) -> (&'static str, &'static str) {
    entry.strip_suffix(')').and_then(|entry| entry.split_once('(')).expect("an entry is a number and its arguments")
}

fn number(digits: &str) -> u32 {
    digits.parse().expect("an OID is a number")
}

fn functions_of(table: Oids) -> impl Iterator<Item = ((&'static str, &'static str), u32)> {
    entries(table.functions).map(|(name, entry)| {
        let (oid, args) = signature(entry);
        ((name, args), number(oid))
    })
}

fn operators_of(table: Oids) -> impl Iterator<Item = ((&'static str, &'static str), OperatorOids)> {
    entries(table.operators).map(|(symbol, entry)| {
        let (oids, args) = signature(entry);
        let (oid, function) = oids.split_once('/').expect("an operator has two numbers");
        let (function, function_name) = function.split_once(':').expect("an operator's function has a name");
        ((symbol, args), OperatorOids { oid: number(oid), function: number(function), function_name })
    })
}

static FUNCTIONS: LazyLock<Signatures<u32>> = LazyLock::new(|| tables().flat_map(functions_of).collect());

static OPERATORS: LazyLock<Signatures<OperatorOids>> = LazyLock::new(|| tables().flat_map(operators_of).collect());

/// Returns the name of the extension that defines the function with this `pg_proc.oid`, either directly or as the
/// implementation of an operator.
pub fn extension_of_oid(function: u32) -> Option<&'static str> {
    static OWNERS: LazyLock<HashMap<u32, &str>> = LazyLock::new(|| {
        let numbers = |table: Oids| {
            functions_of(table).map(|(_, oid)| oid).chain(operators_of(table).map(|(_, found)| found.function))
        };
        EXTENSIONS.iter().flat_map(|of| numbers(of.oids).map(|oid| (oid, of.name))).collect()
    });
    OWNERS.get(&function).copied()
}

fn arguments(args: &[DataType]) -> String {
    args.iter().map(|data_type| data_type.builtin_internal_name()).collect::<Vec<_>>().join(",")
}

/// `pg_proc.oid` of a function.
pub fn function_oid(name: &str, args: &[DataType]) -> Option<u32> {
    FUNCTIONS.get(&(name, arguments(args).as_str())).copied().or_else(|| declared_oid(name, args))
}

/// Returns the argument types of the functions of a name that PostgreSQL or one of its extensions has, and whose calls are answered here by
/// a cast or by a function with other parameters. `unlisted.txt` has these signatures.
pub fn unlisted_signatures(name: &str) -> impl Iterator<Item = Vec<DataType>> {
    let own = entries(include_str!("unlisted.txt")).filter(move |(listed, _)| *listed == name);
    let data_type = |name: &str| DataType::from_name(name).expect("unlisted.txt names built-in types");
    own.map(move |(_, entry)| signature(entry).1.split(',').map(data_type).collect())
}

/// Returns the OIDs of an operator. A prefix operator has one operand.
pub fn operator_oids(symbol: &str, operands: &[DataType]) -> Option<OperatorOids> {
    OPERATORS.get(&(symbol, arguments(operands).as_str())).copied()
}

/// Returns the OIDs of the operator that a signature implements. Each built-in range type has signatures of its own, which
/// all stand for PostgreSQL's polymorphic operators.
pub fn implemented_operator(symbol: &str, operands: &[DataType]) -> Option<OperatorOids> {
    let polymorphic = |operand: &DataType| match operand.base {
        base if base.is_multirange() => DataType::ANYMULTIRANGE,
        base if base.range_subtype().is_some() => DataType::ANYRANGE,
        _ => DataType::ANYELEMENT,
    };
    operator_oids(symbol, operands)
        .or_else(|| operator_oids(symbol, &operands.iter().map(polymorphic).collect::<Vec<_>>()))
}

/// The functions that read and write a type's values, as `pg_type` names them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct TypeFunctions {
    /// The common prefix of the functions' names, such as `int4` for `int4in` or `date_` for `date_in`.
    pub stem: &'static str,
    pub input: u32,
    pub output: u32,
    /// The OID of the binary input function, or 0 if the type has no binary form.
    pub receive: u32,
    pub send: u32,
    /// The OID of the modifier input function, or 0 if the type takes no modifier.
    pub modifier_input: u32,
    pub modifier_output: u32,
}

static TYPES: LazyLock<HashMap<&'static str, TypeFunctions>> = LazyLock::new(|| {
    let entry = |line: &'static str| {
        let mut words = line.split_ascii_whitespace();
        let name = words.next()?;
        let stem = words.next()?.strip_suffix("in")?;
        let mut next = || words.next().map_or(0, number);
        let input = next();
        let output = next();
        let receive = next();
        let send = next();
        let modifier_input = next();
        let modifier_output = next();
        Some((name, TypeFunctions { stem, input, output, receive, send, modifier_input, modifier_output }))
    };
    tables().flat_map(|table| table.types.lines()).filter_map(entry).collect()
});

/// Returns the input and output functions of a type, given its `pg_type.typname`. All array types share the generic
/// array functions.
pub fn type_functions(name: &str) -> TypeFunctions {
    let array = TypeFunctions {
        stem: "array_",
        input: 750,
        output: 751,
        receive: 2400,
        send: 2401,
        ..TypeFunctions::default()
    };
    if name.starts_with('_') { array } else { TYPES.get(name).copied().unwrap_or_default() }
}

/// All types with their functions, by name.
pub fn all_type_functions() -> impl Iterator<Item = (&'static str, TypeFunctions)> {
    let mut all: Vec<_> = TYPES.iter().map(|(name, functions)| (*name, *functions)).collect();
    all.sort_unstable_by_key(|(name, _)| *name);
    all.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The functions that are special syntax in PostgreSQL.
    const SYNTAX: &[&str] = &[
        "current_catalog",
        "current_date",
        "current_role",
        "current_time",
        "current_timestamp",
        "localtime",
        "localtimestamp",
        "user",
    ];

    #[test]
    fn every_function_has_a_number() {
        let of_types = crate::functions::type_functions::declarations().iter().map(|found| found.name.as_str());
        let known: hashbrown::HashSet<&str> = FUNCTIONS.keys().map(|(name, _)| *name).chain(of_types).collect();
        let names = super::super::registry::names().into_iter().flatten();
        let missing: Vec<_> = names.filter(|name| !known.contains(name) && !SYNTAX.contains(name)).collect();
        assert!(missing.is_empty(), "functions.txt lacks the OIDs (pg_proc.oid of PostgreSQL 18) of {missing:?}");
    }
}
