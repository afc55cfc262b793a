//! Functions, operators and aggregates: `pg_proc`, `pg_operator`, `pg_aggregate`, from the function registry.
//!
//! Their OIDs are PostgreSQL's own, see [`alluvium_types::functions::framework::oids`]. The functions behind operators and types are listed
//! too, since the other catalogs refer to them.

mod definition;
pub(crate) mod user_routines;

use std::borrow::Cow;
use std::sync::LazyLock;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::framework::oids::{self, OperatorOids, function_oid, operator_oids};
use alluvium_types::functions::framework::registry::{all_aggregates, all_scalars, all_table_functions};
use alluvium_types::functions::system::inspection::returns_record;
use alluvium_types::functions::system::replication::takes_variadic_array;
use alluvium_types::functions::{FunctionRef, ScalarFunction, TableFunction, Volatility, type_functions};
use alluvium_types::text::quote_identifier;
use alluvium_types::{BaseType, DataType, Datum, cast};
use hashbrown::HashMap;

use super::SystemContext;
use super::rows::{Rows, char_array, oid_array, oid_vector, row, system_views, text_array};
use super::types::{self, CSTRING, INDEX_HANDLER, INTERNAL, TABLE_HANDLER, type_name};
use crate::security::acl::Securable;

system_views! {
    pg_proc,
    pg_operator,
    pg_aggregate,
}

/// `pg_language.oid` of `internal`.
const INTERNAL_LANGUAGE: u32 = 12;

/// The functions that RESTRICT of CREATE OPERATOR can name.
pub const RESTRICTION_ESTIMATORS: &[(u32, &str)] = &[
    (101, "eqsel"),
    (102, "neqsel"),
    (103, "scalarltsel"),
    (104, "scalargtsel"),
    (336, "scalarlesel"),
    (337, "scalargesel"),
    (139, "areasel"),
    (1300, "positionsel"),
    (1302, "contsel"),
    (5040, "matchingsel"),
];

/// The functions that JOIN of CREATE OPERATOR can name.
pub const JOIN_ESTIMATORS: &[(u32, &str)] = &[
    (105, "eqjoinsel"),
    (106, "neqjoinsel"),
    (107, "scalarltjoinsel"),
    (108, "scalargtjoinsel"),
    (386, "scalarlejoinsel"),
    (398, "scalargejoinsel"),
    (140, "areajoinsel"),
    (1301, "positionjoinsel"),
    (1303, "contjoinsel"),
    (5041, "matchingjoinsel"),
];

/// An entry of `pg_proc`. Types are OIDs, as some of these functions take types that no value here has.
pub(super) struct Routine {
    pub oid: u32,
    pub name: Cow<'static, str>,
    /// `pg_proc.prokind`: function, aggregate, window function.
    pub kind: &'static str,
    pub args: Vec<u32>,
    pub result: u32,
    variadic: bool,
    pub strict: bool,
    set: bool,
    leakproof: bool,
    pub volatility: Volatility,
    /// The output columns, if the function returns rows of several columns.
    pub columns: &'static [(&'static str, DataType)],
}

impl Routine {
    /// An immutable, strict function.
    fn new(oid: u32, name: impl Into<Cow<'static, str>>, args: Vec<u32>, result: u32) -> Self {
        let kind = "f";
        let volatility = Volatility::Immutable;
        let name = name.into();
        Self {
            oid,
            name,
            kind,
            args,
            result,
            variadic: false,
            strict: true,
            set: false,
            leakproof: false,
            volatility,
            columns: &[],
        }
    }
}

/// Returns whether the planner treats every call of a function as leakproof. The comparison of a date with a timestamp converts the
/// date, which can overflow.
fn is_leakproof(function: &'static ScalarFunction) -> bool {
    let dates = function.args.iter().filter(|arg| arg.base == BaseType::Date).count();
    FunctionRef::builtin(function).is_leakproof() && (dates == 0 || dates == function.args.len())
}

/// The set-returning functions whose rows depend only on their arguments.
const IMMUTABLE_SETS: &str = "_pg_expandarray each generate_series generate_subscripts json_array_elements json_array_elements_text
    json_each json_each_text json_object_keys jsonb_array_elements jsonb_array_elements_text jsonb_each jsonb_each_text jsonb_object_keys
    jsonb_path_query pg_snapshot_xip pgp_armor_headers regexp_matches regexp_split_to_table skeys st_dump st_dumppoints string_to_table
    svals ts_parse ts_token_type txid_snapshot_xip unnest";

/// Returns the `provolatile` of a set-returning function. A function counts as immutable only if it is known to be so.
fn volatility_of_set(function: &'static TableFunction) -> Volatility {
    let uses_context = match function.name {
        // The steps follow the session's time zone, unless a fourth argument names one.
        "generate_series" => function.args.len() == 3 && function.args[0] == DataType::TIMESTAMPTZ,
        // The name of a parser is looked up in the search path.
        "ts_parse" | "ts_token_type" => function.args[0] == DataType::TEXT,
        _ => false,
    };
    match IMMUTABLE_SETS.split_whitespace().any(|name| name == function.name) && !uses_context {
        true => Volatility::Immutable,
        false => FunctionRef::builtin(function).volatility(),
    }
}

fn type_oids(args: &[DataType]) -> Vec<u32> {
    args.iter().map(|data_type| data_type.oid()).collect()
}

/// Window functions that are no aggregates.
fn window_functions() -> impl Iterator<Item = (&'static str, Vec<DataType>, DataType)> {
    const ELEMENT: DataType = DataType::new(BaseType::AnyElement);
    const COMPATIBLE: DataType = DataType::new(BaseType::AnyCompatible);
    let counts = ["row_number", "rank", "dense_rank"].map(|name| (name, Vec::new(), DataType::INT8));
    let shares = ["percent_rank", "cume_dist"].map(|name| (name, Vec::new(), DataType::FLOAT8));
    let neighbours = ["lag", "lead"].into_iter().flat_map(|name| {
        let with_default = vec![COMPATIBLE, DataType::INT4, COMPATIBLE];
        [
            (name, vec![ELEMENT], ELEMENT),
            (name, vec![ELEMENT, DataType::INT4], ELEMENT),
            (name, with_default, COMPATIBLE),
        ]
    });
    let values = ["first_value", "last_value"].map(|name| (name, vec![ELEMENT], ELEMENT));
    let others =
        [("ntile", vec![DataType::INT4], DataType::INT4), ("nth_value", vec![ELEMENT, DataType::INT4], ELEMENT)];
    counts.into_iter().chain(shares).chain(neighbours).chain(values).chain(others)
}

/// The functions that read and write the values of all types, and their modifiers.
fn functions_of_types() -> Vec<Routine> {
    let mut all = Vec::new();
    for declared in type_functions::declarations() {
        let routine =
            Routine::new(declared.oid, declared.name.as_str(), type_oids(&declared.args), declared.result.oid());
        all.push(Routine { volatility: declared.volatility, ..routine });
    }
    for (oid, name, _) in types::PSEUDO_TYPES {
        let functions = oids::type_functions(name);
        all.push(Routine::new(functions.input, format!("{}in", functions.stem), vec![CSTRING], *oid));
        all.push(Routine::new(functions.output, format!("{}out", functions.stem), vec![*oid], CSTRING));
    }
    all
}

fn plpgsql_handlers() -> [Routine; 3] {
    let handlers = [
        Routine::new(types::PLPGSQL_CALL_HANDLER, "plpgsql_call_handler", Vec::new(), types::LANGUAGE_HANDLER),
        Routine::new(types::PLPGSQL_INLINE_HANDLER, "plpgsql_inline_handler", vec![INTERNAL], DataType::VOID.oid()),
        Routine::new(types::PLPGSQL_VALIDATOR, "plpgsql_validator", vec![DataType::OID.oid()], DataType::VOID.oid()),
    ];
    handlers.map(|handler| Routine { volatility: Volatility::Volatile, strict: !handler.args.is_empty(), ..handler })
}

/// All built-in routines, with each OID listed once. Operators may share a function with each other, and with functions
/// of another name.
static ROUTINES: LazyLock<Vec<Routine>> = LazyLock::new(|| {
    // These come first, because a call of one can have another result type than its declaration.
    let mut all = functions_of_types();
    for function in all_scalars().filter(|function| !function.operator) {
        let Some(oid) = FunctionRef::builtin(function).oid() else { continue };
        let routine = Routine::new(oid, function.name, type_oids(function.args), function.result.oid());
        let variadic = function.variadic;
        let strict = function.strict;
        let volatility = function.volatility;
        all.push(Routine { variadic, strict, volatility, leakproof: is_leakproof(function), ..routine });
    }
    for function in all_aggregates() {
        let Some(oid) = FunctionRef::builtin(function).oid() else { continue };
        let routine = Routine::new(oid, function.name, type_oids(function.args), function.result.oid());
        all.push(Routine { kind: "a", strict: false, ..routine });
    }
    for (name, args, result) in window_functions() {
        let Some(oid) = function_oid(name, &args) else { continue };
        all.push(Routine { kind: "w", ..Routine::new(oid, name, type_oids(&args), result.oid()) });
    }
    for function in all_table_functions() {
        let Some(oid) = FunctionRef::builtin(function).oid() else { continue };
        let (result, columns) = match function.columns {
            [(_, data_type)] => (data_type.oid(), &[][..]),
            columns => (DataType::RECORD.oid(), columns),
        };
        let routine = Routine::new(oid, function.name, type_oids(function.args), result);
        let variadic = takes_variadic_array(function.name, function.args.len());
        let volatility = volatility_of_set(function);
        all.push(Routine { set: !returns_record(function.name), columns, variadic, volatility, ..routine });
    }
    for (function, found) in operators() {
        let routine =
            Routine::new(found.function, found.function_name, type_oids(function.args), function.result.oid());
        all.push(Routine { volatility: function.volatility, leakproof: is_leakproof(function), ..routine });
    }
    for (from, to) in types::casts() {
        if let Some(oid) = types::cast_function(from, to) {
            let routine = Routine::new(oid, to.builtin_internal_name(), vec![from.oid()], to.oid());
            let volatility = if cast::is_immutable(from, to) { Volatility::Immutable } else { Volatility::Stable };
            all.push(Routine { volatility, ..routine });
        }
    }
    for (oid, name) in super::text_search::SUPPORT_FUNCTIONS {
        all.push(Routine::new(*oid, *name, vec![INTERNAL], INTERNAL));
    }
    all.push(Routine::new(3, "heap_tableam_handler", vec![INTERNAL], TABLE_HANDLER));
    for (oid, method) in [(330, "bt"), (331, "hash"), (332, "gist"), (333, "gin"), (334, "spg"), (335, "brin")] {
        all.push(Routine::new(oid, format!("{method}handler"), vec![INTERNAL], INDEX_HANDLER));
    }
    for (oid, language) in [(2246, "internal"), (2247, "c"), (2248, "sql")] {
        let name = format!("fmgr_{language}_validator");
        all.push(Routine::new(oid, name, vec![DataType::OID.oid()], DataType::VOID.oid()));
    }
    all.extend(
        RESTRICTION_ESTIMATORS
            .iter()
            .map(|(oid, name)| Routine::new(*oid, *name, vec![INTERNAL, 26, INTERNAL, 23], DataType::FLOAT8.oid())),
    );
    all.extend(JOIN_ESTIMATORS.iter().map(|(oid, name)| {
        Routine::new(*oid, *name, vec![INTERNAL, 26, INTERNAL, 21, INTERNAL], DataType::FLOAT8.oid())
    }));
    all.extend(plpgsql_handlers());
    all.push(Routine::new(6179, "array_subscript_handler", vec![INTERNAL], INTERNAL));
    all.push(Routine::new(6180, "raw_array_subscript_handler", vec![INTERNAL], INTERNAL));
    all.push(Routine::new(2597, "domain_in", vec![CSTRING, 26, 23], DataType::new(BaseType::Any).oid()));
    all.push(Routine::new(2598, "domain_recv", vec![INTERNAL, 26, 23], DataType::new(BaseType::Any).oid()));
    let mut seen = hashbrown::HashSet::new();
    all.retain(|routine| seen.insert(routine.oid));
    all
});

/// Returns all built-in functions.
pub(super) fn routines() -> impl Iterator<Item = &'static Routine> {
    ROUTINES.iter()
}

/// The name of the extension that has a function's OID, or else a type of its signature.
fn extension_of(routine: &Routine) -> Option<&'static str> {
    let mut types = routine.args.iter().copied().chain([routine.result]).filter_map(DataType::from_oid);
    oids::extension_of_oid(routine.oid).or_else(|| types.find_map(DataType::extension))
}

/// Returns every built-in function, with the name of its extension if it has one.
pub(super) fn with_extensions() -> impl Iterator<Item = (&'static Routine, Option<&'static str>)> {
    static EXTENSIONS: LazyLock<Vec<Option<&str>>> = LazyLock::new(|| ROUTINES.iter().map(extension_of).collect());
    ROUTINES.iter().zip(EXTENSIONS.iter().copied())
}

fn routine(oid: u32) -> Option<&'static Routine> {
    static BY_OID: LazyLock<HashMap<u32, &'static Routine>> =
        LazyLock::new(|| ROUTINES.iter().map(|routine| (routine.oid, routine)).collect());
    BY_OID.get(&oid).copied()
}

/// The OID of every function whose signature can be written, with the name of its extension if it has one.
pub(crate) fn functions_with_extensions() -> impl Iterator<Item = (u32, Option<&'static str>)> {
    let has_no_name = |arg: &u32| types::PSEUDO_TYPES.iter().any(|(oid, ..)| oid == arg);
    let named = with_extensions().filter(move |(routine, _)| !routine.args.iter().any(has_no_name));
    named.map(|(routine, extension)| (routine.oid, extension))
}

/// Returns the functions with this name: the OID and the number of arguments of each.
pub(crate) fn signatures_of(name: &str) -> impl Iterator<Item = (u32, usize)> + use<> {
    static BY_NAME: LazyLock<HashMap<&str, Vec<(u32, usize)>>> = LazyLock::new(|| {
        let mut by_name: HashMap<&str, Vec<_>> = HashMap::new();
        routines().for_each(|found| by_name.entry(&*found.name).or_default().push((found.oid, found.args.len())));
        by_name
    });
    BY_NAME.get(name).into_iter().flatten().copied()
}

/// The kind and the name of a function, for messages.
pub fn function_noun_and_name(oid: u32) -> Option<(&'static str, &'static str)> {
    routine(oid).map(|found| (if found.kind == "a" { "aggregate" } else { "function" }, &*found.name))
}

/// A query that calls a function with its parameters, for a client that knows only the function's OID.
pub struct DirectCall {
    pub text: String,
    /// The OIDs of the parameters' types.
    pub parameters: Vec<u32>,
}

impl DirectCall {
    /// Builds the query for a function's OID. Fails with 42883 for an unknown OID, and with 0A000 unless the function
    /// is a plain function with one result.
    pub fn new(catalog: &crate::Catalog, oid: u32) -> Result<Self> {
        let undefined =
            || SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist"));
        let (schema, name, parameters, is_variadic, is_plain) = if let Some(own) = catalog.function(oid) {
            let parameters: Vec<u32> = own.inputs().map(|input| input.data_type.declared_oid()).collect();
            let is_variadic = own.inputs().any(|input| input.mode == crate::ParameterMode::Variadic);
            let is_plain = own.kind == crate::RoutineKind::Function && !own.returns_set;
            (own.schema, own.name.as_str(), parameters, is_variadic, is_plain)
        } else {
            let own = routine(oid).ok_or_else(undefined)?;
            let schema = catalog.schema_of_builtin(extension_of(own)).ok_or_else(undefined)?;
            (schema, &*own.name, own.args.clone(), own.variadic, own.kind == "f" && !own.set)
        };
        if !is_plain {
            let message = format!("cannot call function \"{name}\" via fastpath interface");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let mark = |number: usize| if is_variadic && number == parameters.len() { "VARIADIC " } else { "" };
        let list: Vec<String> = (1..=parameters.len()).map(|number| format!("{}${number}", mark(number))).collect();
        let schema = quote_identifier(catalog.schema_name(schema).ok_or_else(undefined)?);
        Ok(Self { text: format!("SELECT {schema}.{}({})", quote_identifier(name), list.join(", ")), parameters })
    }
}

/// Operators that PostgreSQL has too, with their numbers.
pub(super) fn operators() -> impl Iterator<Item = (&'static ScalarFunction, OperatorOids)> {
    static ALL: LazyLock<Vec<(&ScalarFunction, OperatorOids)>> = LazyLock::new(|| {
        let operators = all_scalars().filter(|function| function.operator);
        operators.filter_map(|function| Some((function, operator_oids(function.name, function.args)?))).collect()
    });
    ALL.iter().copied()
}

fn pg_proc(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (routine, extension) in with_extensions().filter(|(routine, _)| context.wants(routine.oid, &routine.name)) {
        let Some(schema) = context.catalog.schema_of_builtin(extension) else { continue };
        if !rows.admits("pronamespace", schema) || !rows.admits("proname", &*routine.name) {
            continue;
        }
        let volatility = match routine.volatility {
            Volatility::Immutable => "i",
            Volatility::Stable => "s",
            Volatility::Volatile => "v",
        };
        let last = routine.args.last().filter(|_| routine.variadic).copied().unwrap_or(0);
        let last = DataType::from_oid(last).and_then(|array| array.element()).map_or(last, |element| element.oid());
        // With output columns or a variadic argument, the modes of all arguments are listed.
        let mut types = Datum::Null;
        let mut modes = Datum::Null;
        let mut names = Datum::Null;
        if !routine.columns.is_empty() || routine.variadic {
            let outputs = routine.columns.iter().map(|(_, data_type)| data_type.oid());
            types = oid_array(routine.args.iter().copied().chain(outputs));
            let mode = |number: usize| if routine.variadic && number == routine.args.len() { "v" } else { "i" };
            modes = char_array((1..=routine.args.len()).map(mode).chain(routine.columns.iter().map(|_| "o")));
        }
        if !routine.columns.is_empty() {
            names = text_array(routine.args.iter().map(|_| "").chain(routine.columns.iter().map(|(name, _)| *name)));
        }
        row!(rows,
            oid: routine.oid, proname: &*routine.name, pronamespace: schema, proowner: 10u32,
            prolang: INTERNAL_LANGUAGE, procost: 1.0f32, prorows: if routine.set { 1000.0f32 } else { 0.0 },
            provariadic: last, prokind: routine.kind, proisstrict: routine.strict, proretset: routine.set,
            provolatile: volatility, proparallel: "s", pronargs: routine.args.len() as i16,
            prorettype: routine.result, proargtypes: oid_vector(routine.args.iter().copied()), proallargtypes: types,
            proargmodes: modes, proargnames: names, prosrc: &*routine.name, proleakproof: routine.leakproof,
            proacl: context.built_in_acl(Securable::Function, routine.oid));
    }
    super::routines::user_routines::add_functions(context, rows)
}

/// Returns the operator that gives the same result when the operands are exchanged.
fn commutator(symbol: &str) -> Option<&'static str> {
    let symmetric = ["=", "<>", "+", "*", "&", "|", "#", "&&", "-|-"].map(|symbol| (symbol, symbol));
    let mut pairs = symmetric.into_iter().chain([("<", ">"), ("<=", ">="), ("@>", "<@")]);
    pairs.find_map(|(one, other)| match symbol {
        _ if symbol == one => Some(other),
        _ if symbol == other => Some(one),
        _ => None,
    })
}

/// Returns the operator that gives the opposite result.
fn negator(symbol: &str) -> Option<&'static str> {
    let pairs = [("=", "<>"), ("<", ">="), (">", "<="), ("~~", "!~~"), ("~~*", "!~~*"), ("~", "!~"), ("~*", "!~*")];
    pairs.into_iter().find_map(|(one, other)| match symbol {
        _ if symbol == one => Some(other),
        _ if symbol == other => Some(one),
        _ => None,
    })
}

/// Returns the built-in operator with this OID.
pub(crate) fn builtin_operator(oid: u32) -> Option<&'static ScalarFunction> {
    static BY_OID: LazyLock<HashMap<u32, &ScalarFunction>> =
        LazyLock::new(|| operators().map(|(function, found)| (found.oid, function)).collect());
    BY_OID.get(&oid).copied()
}

fn pg_operator(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    super::routines::user_routines::add_operators(context, rows);
    for (function, found) in operators().filter(|(function, found)| context.wants(found.oid, function.name)) {
        let Some(schema) = context.catalog.schema_of_builtin(FunctionRef::builtin(function).extension()) else {
            continue;
        };
        let (kind, left, right) = match function.args {
            [right] => ("l", None, right),
            [left, right] => ("b", Some(left), right),
            _ => continue,
        };
        let related = |symbol: Option<&str>, operands: &[DataType]| {
            symbol
                .filter(|_| left.is_some())
                .and_then(|symbol| operator_oids(symbol, operands))
                .map_or(0, |found| found.oid)
        };
        let exchanged = || function.args.iter().rev().copied().collect::<Vec<_>>();
        let equality = FunctionRef::builtin(function).is_equality();
        row!(rows,
            oid: found.oid, oprname: function.name, oprnamespace: schema, oprowner: 10u32, oprkind: kind,
            oprcanmerge: equality, oprcanhash: equality, oprleft: left.map_or(0, |left| left.oid()),
            oprright: right.oid(), oprresult: function.result.oid(),
            oprcom: related(commutator(function.name), &exchanged()),
            oprnegate: related(negator(function.name), function.args), oprcode: found.function);
    }
    Ok(())
}

fn pg_aggregate(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    super::routines::user_routines::add_aggregates(context, rows);
    let existing = with_extensions().filter(|(_, extension)| context.catalog.schema_of_builtin(*extension).is_some());
    for (routine, _) in existing.filter(|(routine, _)| routine.kind == "a") {
        let (kind, direct) = match &*routine.name {
            "percentile_cont" | "percentile_disc" => ("o", 1i16),
            "mode" => ("o", 0),
            _ => ("n", 0),
        };
        row!(rows,
            aggfnoid: routine.oid, aggkind: kind, aggnumdirectargs: direct, aggfinalmodify: "r",
            aggmfinalmodify: "r");
    }
    Ok(())
}

/// A function's name as `regproc` shows it: qualified where the name alone would not tell which is meant.
pub fn function_name(oid: u32) -> Option<String> {
    let routine = routine(oid)?;
    let name = quote_identifier(&routine.name);
    let alone = ROUTINES.iter().filter(|other| other.name == routine.name).count() == 1;
    Some(if alone { name } else { format!("pg_catalog.{name}") })
}

/// The name and the argument types of a function of an extension, and the name of that extension.
pub(crate) fn extension_function(oid: u32) -> Option<(&'static str, Vec<DataType>, &'static str)> {
    let routine = routine(oid)?;
    Some((&routine.name, function_argument_types(oid)?, extension_of(routine)?))
}

/// Returns the argument types of a built-in function.
pub(crate) fn function_argument_types(oid: u32) -> Option<Vec<DataType>> {
    routine(oid)?.args.iter().copied().map(DataType::from_oid).collect()
}

/// A function's name and arguments as `regprocedure` shows them.
pub fn function_signature(oid: u32) -> Option<String> {
    let routine = routine(oid)?;
    let args: Vec<_> = routine.args.iter().map(|data_type| type_name(*data_type)).collect();
    Some(format!("{}({})", quote_identifier(&routine.name), args.join(",")))
}

/// Looks up the only built-in function with a name. `text` is the name as messages show it. Fails with 42883 if there is
/// none, and with 42725 if there are several.
pub fn function_by_name(name: &str, text: &str) -> Result<u32> {
    let mut found = ROUTINES.iter().filter(|routine| routine.name == name);
    match (found.next(), found.next()) {
        (Some(routine), None) => Ok(routine.oid),
        (None, _) => Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function \"{text}\" does not exist"))),
        (Some(_), Some(_)) => {
            Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("more than one function named \"{text}\"")))
        }
    }
}

/// Returns the OID and the argument types of each built-in function with a name.
pub fn signatures_of_function(name: &str) -> impl Iterator<Item = (u32, Vec<DataType>)> {
    let named = ROUTINES.iter().filter(move |routine| routine.name == name);
    named.filter_map(|routine| Some((routine.oid, function_argument_types(routine.oid)?)))
}

/// The function of a name with these arguments: OIDs of types. For `regprocedure`.
pub fn function_by_signature(name: &str, args: &[u32]) -> Option<u32> {
    ROUTINES.iter().find(|routine| routine.name == name && routine.args == args).map(|routine| routine.oid)
}
