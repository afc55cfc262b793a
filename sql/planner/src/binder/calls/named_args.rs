//! Named arguments, as in `make_interval(days => 10)`: reordered to match the signature. They are supported for the
//! functions that PostgreSQL's documentation calls this way. `reserved_names.rs` has the others.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Argument, Expr, ExprKind, Literal, Pos};
use alluvium_types::DataType;
use alluvium_types::functions::extensions::amcheck;

/// Names of a function's arguments in order, and whether a missing one is zero.
const SIGNATURES: &[(&str, &[&str], bool)] = &[
    ("make_interval", &["years", "months", "weeks", "days", "hours", "mins", "secs"], true),
    ("pg_stat_statements_reset", &["userid", "dbid", "queryid", "minmax_only"], false),
    ("make_date", &["year", "month", "day"], false),
    ("make_time", &["hour", "min", "sec"], false),
    ("make_timestamp", &["year", "month", "mday", "hour", "min", "sec"], false),
    ("make_timestamptz", &["year", "month", "mday", "hour", "min", "sec", "timezone"], false),
    ("jsonb_set", &["jsonb_in", "path", "replacement", "create_if_missing"], false),
    ("jsonb_insert", &["jsonb_in", "path", "replacement", "insert_after"], false),
    ("jsonb_set_lax", &["jsonb_in", "path", "replacement", "create_if_missing", "null_value_treatment"], false),
    ("json_strip_nulls", &["target", "strip_in_arrays"], false),
    ("jsonb_strip_nulls", &["target", "strip_in_arrays"], false),
    ("jsonb_path", &["target", "path", "vars", "silent"], false),
    ("parse_ident", &["str", "strict"], false),
    ("pg_clear_attribute_stats", &["schemaname", "relname", "attname", "inherited"], false),
    ("pg_clear_relation_stats", &["schemaname", "relname"], false),
    ("pg_create_logical_replication_slot", &["slot_name", "plugin", "temporary", "twophase", "failover"], false),
    ("pg_logical_emit_message", &["transactional", "prefix", "message", "flush"], false),
    ("pg_logical_slot", &["slot_name", "upto_lsn", "upto_nchanges", "options"], false),
    ("pg_replication_slot_advance", &["slot_name", "upto_lsn"], false),
    ("random", &["min", "max"], false),
    ("random_normal", &["mean", "stddev"], false),
    ("regexp_count", &["string", "pattern", "start", "flags"], false),
    ("regexp_instr", &["string", "pattern", "start", "N", "endoption", "flags", "subexpr"], false),
    ("regexp_substr", &["string", "pattern", "start", "N", "flags", "subexpr"], false),
    ("regexp_replace", &["string", "pattern", "replacement", "start", "N", "flags"], false),
    ("regexp_replace", &["string", "pattern", "replacement", "flags"], false),
    ("regexp_like", &["string", "pattern", "flags"], false),
    ("regexp_match", &["string", "pattern", "flags"], false),
    ("regexp_matches", &["string", "pattern", "flags"], false),
    ("regexp_split_to_array", &["string", "pattern", "flags"], false),
    ("regexp_split_to_table", &["string", "pattern", "flags"], false),
    ("string_agg", &["value", "delimiter"], false),
    ("json_object_agg", &["key", "value"], false),
    ("jsonb_object_agg", &["key", "value"], false),
    ("array_sort", &["array", "descending", "nulls_first"], false),
    ("uuidv7", &["shift"], false),
    ("bt_index_check", &["index", "heapallindexed", "checkunique"], false),
    ("bt_index_parent_check", &["index", "heapallindexed", "rootdescend", "checkunique"], false),
    ("gin_index_check", &["index"], false),
    ("verify_heapam", amcheck::TABLE_ARGUMENTS, false),
    ("st_point", &["x", "y", "srid"], false),
    ("st_pointz", &["xcoordinate", "ycoordinate", "zcoordinate", "srid"], false),
    ("st_setsrid", &["geom", "srid"], false),
    ("st_distance", &["geog1", "geog2", "use_spheroid"], false),
    ("st_dwithin", &["geog1", "geog2", "tolerance", "use_spheroid"], false),
    ("st_area", &["geog", "use_spheroid"], false),
    ("st_length", &["geog", "use_spheroid"], false),
    ("st_perimeter", &["geog", "use_spheroid"], false),
    ("st_geohash", &["geom", "maxchars"], false),
    ("st_expand", &["geom", "dx", "dy", "dz", "dm"], false),
    ("st_asgeojson", &["geom", "maxdecimaldigits", "options"], false),
    ("st_asgeojson", &["r", "geom_column", "maxdecimaldigits", "pretty_bool", "id_column"], false),
];

/// The literal 0, which replaces an omitted argument that defaults to zero.
static ZERO: Expr = Expr { kind: ExprKind::Literal(Literal::Integer(0)), pos: Pos::NONE };

/// Returns the default of a named argument that a call may omit even though it supplies a later argument.
fn default_of(name: &str) -> Option<&'static Expr> {
    static TRUE: Expr = Expr { kind: ExprKind::Literal(Literal::Boolean(true)), pos: Pos::NONE };
    static FALSE: Expr = Expr { kind: ExprKind::Literal(Literal::Boolean(false)), pos: Pos::NONE };
    static NULL: Expr = Expr { kind: ExprKind::Literal(Literal::Null), pos: Pos::NONE };
    static SKIP_NONE: std::sync::LazyLock<Expr> =
        std::sync::LazyLock::new(|| Literal::String("none".to_owned()).into());
    static NO_VARIABLES: std::sync::LazyLock<Expr> =
        std::sync::LazyLock::new(|| Literal::String("{}".to_owned()).into());
    static NO_NAME: std::sync::LazyLock<Expr> = std::sync::LazyLock::new(|| Literal::String(String::new()).into());
    static NINE: Expr = Expr { kind: ExprKind::Literal(Literal::Integer(9)), pos: Pos::NONE };
    match name {
        "geom_column" => Some(&NO_NAME),
        "maxdecimaldigits" => Some(&NINE),
        "create_if_missing" => Some(&TRUE),
        "vars" => Some(&NO_VARIABLES),
        "mean" | "userid" | "dbid" | "queryid" | "dz" => Some(&ZERO),
        "on_error_stop" | "check_toast" | "temporary" | "twophase" | "pretty_bool" => Some(&FALSE),
        "skip" => Some(&SKIP_NONE),
        "startblock" => Some(&NULL),
        _ => None,
    }
}

/// Returns the type of a parameter whose position belongs to another parameter in another overload of the function.
pub(crate) fn type_of_parameter(function: &str, parameter: &str) -> Option<DataType> {
    match (function, parameter) {
        ("regexp_replace", "start") => Some(DataType::INT4),
        ("regexp_replace", "flags") => Some(DataType::TEXT),
        _ => None,
    }
}

/// Reorders named arguments into the positions of the function's signature.
pub(crate) fn positional<'a>(function: &str, args: &'a [Argument]) -> Result<Vec<&'a Expr>> {
    let Some(first_named) = args.iter().position(|arg| arg.name.is_some()) else {
        return Ok(args.iter().map(|arg| &arg.value).collect());
    };
    if args[first_named..].iter().any(|arg| arg.name.is_none()) {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "positional argument cannot follow named argument"));
    }
    let family =
        ["jsonb_path", "pg_logical_slot"].into_iter().find(|family| function.starts_with(*family)).unwrap_or(function);
    let signatures = SIGNATURES.iter().filter(|(name, ..)| *name == family);
    let arranged = signatures.map(|(_, names, zero)| arrange(function, args, names, *zero)).reduce(Result::or);
    arranged.unwrap_or_else(|| Err(SqlError::unsupported(format!("function {function} with named arguments"))))
}

/// Orders the arguments by one signature. With `zero`, a missing argument is 0.
fn arrange<'a>(function: &str, args: &'a [Argument], names: &[&str], zero: bool) -> Result<Vec<&'a Expr>> {
    let mut ordered: Vec<Option<&Expr>> = vec![None; names.len()];
    for (at, arg) in args.iter().enumerate() {
        let place = match &arg.name {
            Some(name) => names.iter().position(|known| *known == name.name).ok_or_else(|| no_function(function))?,
            None => at,
        };
        if ordered.get_mut(place).ok_or_else(|| no_function(function))?.replace(&arg.value).is_some() {
            let message = format!("argument name \"{}\" used more than once", names[place]);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
    }
    while !zero && ordered.last().is_some_and(Option::is_none) {
        ordered.pop();
    }
    let given =
        ordered.into_iter().zip(names).map(|(arg, name)| arg.or(zero.then_some(&ZERO)).or_else(|| default_of(name)));
    given.map(|arg| arg.ok_or_else(|| no_function(function))).collect()
}

fn no_function(function: &str) -> SqlError {
    let message = format!("function {function} does not exist with these argument names");
    SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
}
