//! The built-in functions by name. Calls are resolved through [`super::Overloads`], which adds those of the catalog.

use std::sync::LazyLock;

use hashbrown::HashMap;

use super::{AggregateFunction, Builtin, FunctionRef, ScalarFunction, TableFunction};

/// Scalar functions and operators, topic by topic.
static TOPICS: &[&[ScalarFunction]] = &[
    super::operators::comparison::OPERATORS,
    super::operators::arithmetic::OPERATORS,
    super::operators::text::OPERATORS,
    super::operators::datetime::OPERATORS,
    super::operators::other::OPERATORS,
    super::administration::FUNCTIONS,
    super::advisory::FUNCTIONS,
    super::advisory::UNLOCK_ALL,
    super::array::FUNCTIONS,
    super::array_order::FUNCTIONS,
    super::binary_string::FUNCTIONS,
    super::byte_string::FUNCTIONS,
    super::collation::FUNCTIONS,
    super::hash::FUNCTIONS,
    super::hierarchy::FUNCTIONS,
    super::bits::FUNCTIONS,
    super::datetime::CLOCK,
    super::datetime::MOMENTS,
    super::datetime::periods::FUNCTIONS,
    super::datetime::extract::FUNCTIONS,
    super::datetime::make::FUNCTIONS,
    super::datetime::truncate::FUNCTIONS,
    super::enumeration::FUNCTIONS,
    super::extensions::FUNCTIONS,
    super::format_datetime::FUNCTIONS,
    super::format_number::FUNCTIONS,
    super::parse_datetime::FUNCTIONS,
    super::input::FUNCTIONS,
    super::unicode::FUNCTIONS,
    super::uuids::FUNCTIONS,
    super::hstore::BOTH,
    super::hstore::FUNCTIONS,
    super::json::FUNCTIONS,
    super::json_build::FUNCTIONS,
    super::json_member::FUNCTIONS,
    super::json_path::FUNCTIONS,
    super::json_nulls::FUNCTIONS,
    super::jsonpath::FUNCTIONS,
    super::math::FLOAT_FUNCTIONS,
    super::math::FUNCTIONS,
    super::misc::FUNCTIONS,
    super::trigger::FUNCTIONS,
    super::trigram::FUNCTIONS,
    super::unaccent::FUNCTIONS,
    super::crypt::FUNCTIONS,
    super::distance::OPERATORS,
    super::money::FUNCTIONS,
    super::network::FUNCTIONS,
    super::privileges::FUNCTIONS,
    super::privileges::MEMBERSHIP,
    super::random::FUNCTIONS,
    super::range::INT4,
    super::range::INT8,
    super::range::NUMERIC,
    super::range::DATE,
    super::range::TIMESTAMP,
    super::range::TIMESTAMPTZ,
    super::range::USER_DEFINED,
    super::regexp::FUNCTIONS,
    super::session::FUNCTIONS,
    super::string::FUNCTIONS,
    super::citext::FUNCTIONS,
];

/// [`TOPICS`], then the functions of extension types.
static SCALARS: LazyLock<Vec<&[ScalarFunction]>> = LazyLock::new(|| {
    let extensions = crate::TYPES.iter().filter_map(|info| info.base.extension());
    TOPICS.iter().chain(extensions.flat_map(|of| of.functions)).copied().collect()
});

static AGGREGATES: &[&[AggregateFunction]] = &[
    super::aggregates::basic::AGGREGATES,
    super::aggregates::statistics::AGGREGATES,
    super::aggregates::collect::AGGREGATES,
    super::aggregates::ordered_set::AGGREGATES,
    super::aggregates::json::AGGREGATES,
    super::aggregates::json::VARIANTS,
    super::aggregates::ranges::AGGREGATES,
];

static TABLE_FUNCTIONS: &[&[TableFunction]] = &[
    super::administration::TABLE_FUNCTIONS,
    super::array::TABLE_FUNCTIONS,
    super::check::TABLE_FUNCTIONS,
    super::input::TABLE_FUNCTIONS,
    crate::extension::snapshot::TABLE_FUNCTIONS,
    super::hstore::TABLE_FUNCTIONS,
    super::json::TABLE_FUNCTIONS,
    &super::json_member::TABLE_FUNCTIONS,
    super::jsonpath::TABLE_FUNCTIONS,
    super::hierarchy::TABLE_FUNCTIONS,
    super::range::TABLE_FUNCTIONS,
    super::regexp::TABLE_FUNCTIONS,
    super::series::TABLE_FUNCTIONS,
    super::session::TABLE_FUNCTIONS,
    super::citext::TABLE_FUNCTIONS,
    crate::text_search::functions::TABLE_FUNCTIONS,
];

type ByName<T> = HashMap<&'static str, Vec<FunctionRef<T>>>;

fn by_name<T: Builtin>(groups: &'static [&'static [T]], name: impl Fn(&T) -> Option<&'static str>) -> ByName<T> {
    let mut names: ByName<T> = HashMap::new();
    for function in groups.iter().flat_map(|group| group.iter()) {
        if let Some(name) = name(function) {
            names.entry(name).or_default().push(FunctionRef::builtin(function));
        }
    }
    names
}

/// The name that a function is called by. An operator has that of its function in `pg_proc`, unless a function has it itself.
fn callable_name(function: &ScalarFunction) -> Option<&'static str> {
    static OWN: LazyLock<hashbrown::HashSet<&str>> = LazyLock::new(|| names().into_iter().flatten().collect());
    match function.operator {
        true => Some(super::oids::operator_oids(function.name, function.args)?.function_name)
            .filter(|name| !OWN.contains(name)),
        false => Some(function.name),
    }
}

macro_rules! lookups {
    ($($(#[$doc:meta])* $name:ident: $type:ty = $groups:expr, $key:expr;)*) => {
        $($(#[$doc])*
        pub fn $name(name: &str) -> &'static [FunctionRef<$type>] {
            static NAMES: LazyLock<ByName<$type>> = LazyLock::new(|| by_name($groups, $key));
            NAMES.get(name).map_or(&[], Vec::as_slice)
        })*
    };
}

lookups! {
    /// Scalar functions of a name.
    functions: ScalarFunction = &SCALARS, callable_name;
    /// Operators of a symbol.
    operators: ScalarFunction = &SCALARS, |function| function.operator.then_some(function.name);
    /// Aggregates of a name.
    aggregates: AggregateFunction = AGGREGATES, |function| Some(function.name);
    /// Set-returning functions of a name.
    table_functions: TableFunction = TABLE_FUNCTIONS, |function| Some(function.name);
}

/// Every scalar function and operator.
pub fn all_scalars() -> impl Iterator<Item = &'static ScalarFunction> {
    SCALARS.iter().flat_map(|group| group.iter())
}

/// Every aggregate.
pub fn all_aggregates() -> impl Iterator<Item = &'static AggregateFunction> {
    AGGREGATES.iter().flat_map(|group| group.iter())
}

/// Every set-returning function.
pub fn all_table_functions() -> impl Iterator<Item = &'static TableFunction> {
    TABLE_FUNCTIONS.iter().flat_map(|group| group.iter())
}

/// Names of all functions, sorted: scalar ones (operators aside), aggregates, set-returning ones.
pub fn names() -> [std::collections::BTreeSet<&'static str>; 3] {
    let scalars = SCALARS.iter().copied().flatten().filter(|function| !function.operator).map(|function| function.name);
    let aggregates = AGGREGATES.iter().copied().flatten().map(|function| function.name);
    let table_functions = TABLE_FUNCTIONS.iter().copied().flatten().map(|function| function.name);
    [scalars.collect(), aggregates.collect(), table_functions.collect()]
}
