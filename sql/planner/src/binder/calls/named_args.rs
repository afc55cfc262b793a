//! Named arguments, as in `make_interval(days => 10)`: reordered to match the signature. Every built-in function whose
//! parameters have names in PostgreSQL must be listed here. Otherwise, a user's routine can capture a call with these names.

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
    ("aclexplode", &["acl"], false),
    ("cursor_to_xml", &["cursor", "count", "nulls", "tableforest", "targetns"], false),
    ("cursor_to_xmlschema", &["cursor", "nulls", "tableforest", "targetns"], false),
    ("database_to_xml", &["nulls", "tableforest", "targetns"], false),
    ("database_to_xml_and_xmlschema", &["nulls", "tableforest", "targetns"], false),
    ("database_to_xmlschema", &["nulls", "tableforest", "targetns"], false),
    ("json_array_elements", &["from_json"], false),
    ("json_array_elements_text", &["from_json"], false),
    ("json_each", &["from_json"], false),
    ("json_each_text", &["from_json"], false),
    ("json_extract_path", &["from_json", "path_elems"], false),
    ("json_extract_path_text", &["from_json", "path_elems"], false),
    ("json_object_agg_strict", &["key", "value"], false),
    ("json_object_agg_unique", &["key", "value"], false),
    ("json_object_agg_unique_strict", &["key", "value"], false),
    ("json_populate_record", &["base", "from_json", "use_json_as_text"], false),
    ("json_populate_recordset", &["base", "from_json", "use_json_as_text"], false),
    ("jsonb_array_elements", &["from_json"], false),
    ("jsonb_array_elements_text", &["from_json"], false),
    ("jsonb_each", &["from_json"], false),
    ("jsonb_each_text", &["from_json"], false),
    ("jsonb_extract_path", &["from_json", "path_elems"], false),
    ("jsonb_extract_path_text", &["from_json", "path_elems"], false),
    ("jsonb_object_agg_strict", &["key", "value"], false),
    ("jsonb_object_agg_unique", &["key", "value"], false),
    ("jsonb_object_agg_unique_strict", &["key", "value"], false),
    ("pg_create_physical_replication_slot", &["slot_name", "immediately_reserve", "temporary"], false),
    ("pg_extension_update_paths", &["name"], false),
    ("pg_get_acl", &["classid", "objid", "objsubid"], false),
    ("pg_get_object_address", &["type", "object_names", "object_args"], false),
    ("pg_get_publication_tables", &["pubname"], false),
    ("pg_get_sequence_data", &["sequence_oid"], false),
    ("pg_identify_object", &["classid", "objid", "objsubid"], false),
    ("pg_identify_object_as_address", &["classid", "objid", "objsubid"], false),
    ("pg_input_error_info", &["value", "type_name"], false),
    ("pg_options_to_table", &["options_array"], false),
    ("pg_partition_ancestors", &["partitionid"], false),
    ("pg_partition_tree", &["rootrelid"], false),
    ("pg_restore_attribute_stats", &["kwargs"], false),
    ("pg_restore_relation_stats", &["kwargs"], false),
    ("pg_sequence_parameters", &["sequence_oid"], false),
    ("pg_stat_file", &["filename", "missing_ok"], false),
    ("pg_stat_get_activity", &["pid"], false),
    ("pg_stat_reset_shared", &["target"], false),
    ("pg_terminate_backend", &["pid", "timeout"], false),
    ("pg_xact_commit_timestamp_origin", &["xid"], false),
    ("query_to_xml", &["query", "nulls", "tableforest", "targetns"], false),
    ("query_to_xml_and_xmlschema", &["query", "nulls", "tableforest", "targetns"], false),
    ("query_to_xmlschema", &["query", "nulls", "tableforest", "targetns"], false),
    ("schema_to_xml", &["schema", "nulls", "tableforest", "targetns"], false),
    ("schema_to_xml_and_xmlschema", &["schema", "nulls", "tableforest", "targetns"], false),
    ("schema_to_xmlschema", &["schema", "nulls", "tableforest", "targetns"], false),
    ("table_to_xml", &["tbl", "nulls", "tableforest", "targetns"], false),
    ("table_to_xml_and_xmlschema", &["tbl", "nulls", "tableforest", "targetns"], false),
    ("table_to_xmlschema", &["tbl", "nulls", "tableforest", "targetns"], false),
    ("ts_debug", &["config", "document"], false),
    ("ts_debug", &["document"], false),
    ("ts_parse", &["parser_name", "txt"], false),
    ("ts_parse", &["parser_oid", "txt"], false),
    ("ts_stat", &["query", "weights"], false),
    ("ts_token_type", &["parser_name"], false),
    ("ts_token_type", &["parser_oid"], false),
    ("unnest", &["tsvector"], false),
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
        ("regexp_replace", "flags") | ("ts_parse" | "ts_token_type", "parser_name") => Some(DataType::TEXT),
        ("ts_parse" | "ts_token_type", "parser_oid") => Some(DataType::OID),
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
