//! The built-in functions by name. Calls are resolved through [`crate::functions::Overloads`], which adds those of the catalog.

use std::sync::LazyLock;

use hashbrown::HashMap;

use crate::functions::extensions::EXTENSIONS;
use crate::functions::{AggregateFunction, Builtin, FunctionRef, ScalarFunction, TableFunction};

/// Scalar functions and operators, topic by topic.
static TOPICS: &[&[ScalarFunction]] = &[
    crate::functions::operators::comparison::OPERATORS,
    crate::functions::operators::arithmetic::OPERATORS,
    crate::functions::operators::text::OPERATORS,
    crate::functions::operators::datetime::OPERATORS,
    crate::functions::operators::other::OPERATORS,
    crate::functions::system::administration::FUNCTIONS,
    crate::functions::system::advisory::FUNCTIONS,
    crate::functions::system::advisory::UNLOCK_ALL,
    crate::functions::containers::array::FUNCTIONS,
    crate::functions::containers::array_order::FUNCTIONS,
    crate::functions::strings::binary_string::FUNCTIONS,
    crate::functions::strings::byte_string::FUNCTIONS,
    crate::functions::strings::collation::FUNCTIONS,
    crate::functions::hash::FUNCTIONS,
    crate::functions::aggregates::steps::FUNCTIONS,
    crate::functions::system::hierarchy::FUNCTIONS,
    crate::functions::system::stored_extensions::FUNCTIONS,
    crate::functions::strings::bits::FUNCTIONS,
    crate::functions::datetime::CLOCK,
    crate::functions::datetime::MOMENTS,
    crate::functions::datetime::periods::FUNCTIONS,
    crate::functions::datetime::extract::FUNCTIONS,
    crate::functions::datetime::make::FUNCTIONS,
    crate::functions::datetime::truncate::FUNCTIONS,
    crate::functions::enumeration::FUNCTIONS,
    crate::functions::datetime::format_datetime::FUNCTIONS,
    crate::functions::numbers::format_number::FUNCTIONS,
    crate::functions::datetime::parse_datetime::FUNCTIONS,
    crate::functions::input::FUNCTIONS,
    crate::functions::strings::unicode::FUNCTIONS,
    crate::functions::uuids::FUNCTIONS,
    crate::functions::documents::json::FUNCTIONS,
    crate::functions::documents::json_build::FUNCTIONS,
    crate::functions::documents::json_member::FUNCTIONS,
    crate::functions::documents::json_path::FUNCTIONS,
    crate::functions::documents::json_nulls::FUNCTIONS,
    crate::functions::documents::jsonpath::FUNCTIONS,
    crate::functions::numbers::math::FLOAT_FUNCTIONS,
    crate::functions::numbers::math::FUNCTIONS,
    crate::functions::misc::FUNCTIONS,
    crate::functions::system::trigger::FUNCTIONS,
    crate::functions::numbers::money::FUNCTIONS,
    crate::functions::network::FUNCTIONS,
    crate::functions::system::privileges::FUNCTIONS,
    crate::functions::system::privileges::MEMBERSHIP,
    crate::functions::numbers::random::FUNCTIONS,
    crate::functions::containers::range::INT4,
    crate::functions::containers::range::INT8,
    crate::functions::containers::range::NUMERIC,
    crate::functions::containers::range::DATE,
    crate::functions::containers::range::TIMESTAMP,
    crate::functions::containers::range::TIMESTAMPTZ,
    crate::functions::containers::range::USER_DEFINED,
    crate::functions::strings::regexp::FUNCTIONS,
    crate::functions::system::session::FUNCTIONS,
    crate::functions::system::usage::FUNCTIONS,
    crate::functions::system::inspection::FUNCTIONS,
    crate::functions::system::object_address::FUNCTIONS,
    crate::functions::system::statistics_views::FUNCTIONS,
    crate::functions::system::ingest::FUNCTIONS,
    crate::functions::system::large_object::FUNCTIONS,
    crate::functions::extensions::cron::FUNCTIONS,
    crate::functions::strings::string::FUNCTIONS,
    crate::functions::strings::text_parts::PARTS,
    crate::functions::strings::text_parts::SEARCHES,
];

/// All scalar functions: [`TOPICS`], followed by the functions of extensions, those of extension types, and the input and
/// output functions of all types.
static SCALARS: LazyLock<Vec<&[ScalarFunction]>> = LazyLock::new(|| {
    let of_types = crate::TYPES.iter().filter_map(|info| info.base.extension()).flat_map(|of| of.functions);
    let listed = TOPICS.iter().chain(EXTENSIONS.iter().flat_map(|of| of.functions)).chain(of_types);
    listed.copied().chain([crate::functions::type_functions::FUNCTIONS.as_slice()]).collect()
});

static AGGREGATES: LazyLock<Vec<&[AggregateFunction]>> =
    LazyLock::new(|| AGGREGATE_TOPICS.iter().copied().chain(EXTENSIONS.iter().map(|of| of.aggregates)).collect());

static TABLE_FUNCTIONS: LazyLock<Vec<&[TableFunction]>> =
    LazyLock::new(|| TABLE_TOPICS.iter().copied().chain(EXTENSIONS.iter().map(|of| of.table_functions)).collect());

static AGGREGATE_TOPICS: &[&[AggregateFunction]] = &[
    crate::functions::aggregates::basic::AGGREGATES,
    crate::functions::aggregates::statistics::AGGREGATES,
    crate::functions::strings::bits::AGGREGATES,
    crate::functions::aggregates::collect::AGGREGATES,
    crate::functions::aggregates::ordered_set::AGGREGATES,
    crate::functions::aggregates::json::AGGREGATES,
    crate::functions::aggregates::json::VARIANTS,
    crate::functions::aggregates::ranges::AGGREGATES,
    crate::xml::AGGREGATES,
];

static TABLE_TOPICS: &[&[TableFunction]] = &[
    crate::functions::system::administration::TABLE_FUNCTIONS,
    crate::functions::containers::array::TABLE_FUNCTIONS,
    crate::functions::system::check::TABLE_FUNCTIONS,
    crate::functions::system::inspection::RECORD_FUNCTIONS,
    crate::functions::system::inspection::TABLE_FUNCTIONS,
    crate::functions::system::object_address::TABLE_FUNCTIONS,
    crate::functions::system::statistics_views::TABLE_FUNCTIONS,
    crate::functions::system::ingest::TABLE_FUNCTIONS,
    crate::functions::system::key_ranges::TABLE_FUNCTIONS,
    crate::functions::input::TABLE_FUNCTIONS,
    crate::extension::snapshot::TABLE_FUNCTIONS,
    crate::functions::documents::json::TABLE_FUNCTIONS,
    &crate::functions::documents::json_member::TABLE_FUNCTIONS,
    crate::functions::documents::jsonpath::TABLE_FUNCTIONS,
    crate::functions::system::hierarchy::TABLE_FUNCTIONS,
    crate::functions::system::stored_extensions::TABLE_FUNCTIONS,
    crate::functions::containers::range::TABLE_FUNCTIONS,
    crate::functions::strings::regexp::TABLE_FUNCTIONS,
    crate::functions::numbers::series::TABLE_FUNCTIONS,
    crate::functions::system::replication::TABLE_FUNCTIONS,
    crate::functions::system::session::TABLE_FUNCTIONS,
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

/// Returns the name by which a function can be called. An operator can be called by the name of its `pg_proc` function,
/// unless another built-in function has that name.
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
    /// Scalar functions with the given name.
    functions: ScalarFunction = &SCALARS, callable_name;
    /// The built-in operators with the given symbol.
    operators: ScalarFunction = &SCALARS, |function| function.operator.then_some(function.name);
    /// Aggregates with the given name.
    aggregates: AggregateFunction = &AGGREGATES, |function| Some(function.name);
    /// Set-returning functions with the given name.
    table_functions: TableFunction = &TABLE_FUNCTIONS, |function| Some(function.name);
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

/// Every function that can be called by a name: that name, and the name of the function's extension.
pub(crate) fn callable() -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    let scalars = all_scalars().filter_map(|found| Some((callable_name(found)?, extension_of(found))));
    let aggregates = all_aggregates().map(|found| (found.name, extension_of(found)));
    scalars.chain(aggregates).chain(all_table_functions().map(|found| (found.name, extension_of(found))))
}

/// Returns the extension that lists a function or, failing that, the extension that provides a type in the function's
/// signature.
pub(super) fn extension_of<F: Builtin>(function: &'static F) -> Option<&'static str> {
    let signature = function.signature();
    let listing = EXTENSIONS.iter().find(|extension| extension.lists(function)).map(|extension| extension.name);
    listing.or_else(|| signature.args.iter().chain([&signature.result]).find_map(|of| of.extension()))
}

/// Names of all functions, sorted: scalar ones (operators aside), aggregates, set-returning ones.
pub fn names() -> [std::collections::BTreeSet<&'static str>; 3] {
    let scalars = SCALARS.iter().copied().flatten().filter(|function| !function.operator).map(|function| function.name);
    let aggregates = AGGREGATES.iter().copied().flatten().map(|function| function.name);
    let table_functions = TABLE_FUNCTIONS.iter().copied().flatten().map(|function| function.name);
    [scalars.collect(), aggregates.collect(), table_functions.collect()]
}
