//! [`Expr`] → SQL text, as EXPLAIN shows it.

use alluvium_types::functions::strings::collation::{KEY_VALUE, MARKED_PATTERN, SORT_KEY, unmarked};
use alluvium_types::functions::{EvalContext, HIDDEN_ARGUMENT};
use alluvium_types::{DataType, Datum, text};

use crate::plan::{AggregateCall, Expr, SortKey, SubqueryKind};

/// Names of the columns that expressions read.
pub(crate) struct Names<'a> {
    /// The column names of the operator's input row.
    pub input: &'a [String],
    /// The column names of the outer rows, innermost last.
    pub outer: &'a [Vec<String>],
    /// A callback that returns the numbered label of a subquery.
    pub subplans: &'a dyn Fn(&Expr) -> String,
    /// The context used to name user-defined types and to print literals.
    pub eval: &'a EvalContext,
    /// Prints `?` for a constant, and for a list of them.
    pub hides_constants: bool,
    /// The number of parameters that are printed as such. Any further ones stand for constants, and are printed as `?`.
    pub shown_parameters: usize,
}

/// Shows an expression.
pub(crate) fn deparse(expr: &Expr, names: &Names<'_>) -> String {
    let show = |expr: &Expr| deparse(expr, names);
    let list = |exprs: &[Expr]| exprs.iter().map(show).collect::<Vec<_>>().join(", ");
    match expr {
        Expr::Literal { data_type, .. } if names.hides_constants || *data_type == HIDDEN_ARGUMENT => "?".to_owned(),
        Expr::Literal { value: Datum::Collated(key), .. } => literal(&key.value, DataType::TEXT, names.eval),
        Expr::Literal { value, data_type } => literal(&unmarked(value), *data_type, names.eval),
        Expr::Call { function, args, .. } if function.is(&MARKED_PATTERN) => show(&args[0]),
        // The number of the clause means nothing to a reader.
        Expr::Call { function, .. } if function.is(&crate::plan::SAMPLE_SEED) => format!("{}()", function.name()),
        Expr::Call { function, args, .. } if function.is(&SORT_KEY) || function.is(&KEY_VALUE) => match args.get(1) {
            Some(Expr::Literal { value: Datum::Collated(rule), .. }) if let Some(name) = rule.value.as_str() => {
                format!("{} COLLATE {name}", show(&args[0]))
            }
            _ => show(&args[0]),
        },
        Expr::Call { function, args, .. } if function.is_case_mapping() => {
            format!("{}({})", function.name(), show(&args[0]))
        }
        Expr::Call { function, args, data_type } if function.is_widening() => {
            format!("({})::{}", show(&args[0]), data_type.full_name(names.eval))
        }
        Expr::Column { index, .. } => names.input.get(*index).cloned().unwrap_or_else(|| format!("column {index}")),
        Expr::Outer { depth, index, .. } => names
            .outer
            .len()
            .checked_sub(*depth)
            .and_then(|at| names.outer[at].get(*index))
            .cloned()
            .unwrap_or_else(|| format!("outer column {index}")),
        Expr::Parameter { index, .. } if *index >= names.shown_parameters => "?".to_owned(),
        Expr::Parameter { index, .. } => format!("${}", index + 1),
        Expr::Call { function, args, .. } if function.is_operator() => match args.as_slice() {
            [operand] => format!("({} {})", function.name(), show(operand)),
            [left, right] => format!("({} {} {})", show(left), function.name(), show(right)),
            _ => format!("{}({})", function.name(), list(args)),
        },
        Expr::Call { function, args, .. } if function.is_row_null_test() => {
            format!("({} {})", list(args), function.name())
        }
        Expr::Call { function, args, .. } => format!("{}({})", function.name(), list(args)),
        Expr::Cast { expr, to, .. } => format!("({})::{}", show(expr), to.full_name(names.eval)),
        Expr::And(terms) => joined(terms, " AND ", names),
        Expr::Or(terms) => joined(terms, " OR ", names),
        Expr::Not(inner) => format!("(NOT {})", show(inner)),
        Expr::IsNull { expr, negated } => format!("({} IS {}NULL)", show(expr), not(*negated)),
        Expr::BooleanTest { expr, value, negated } => {
            format!("({} IS {}{})", show(expr), not(*negated), if *value { "TRUE" } else { "FALSE" })
        }
        Expr::Distinct { left, right, negated } => {
            format!("({} IS {}DISTINCT FROM {})", show(left), not(*negated), show(right))
        }
        Expr::Case { branches, otherwise, .. } => {
            let mut out = "CASE".to_owned();
            for (condition, result) in branches {
                out.push_str(&format!(" WHEN {} THEN {}", show(condition), show(result)));
            }
            if let Some(otherwise) = otherwise {
                out.push_str(&format!(" ELSE {}", show(otherwise)));
            }
            out + " END"
        }
        Expr::Coalesce { args, .. } => format!("COALESCE({})", list(args)),
        Expr::Extremum { args, greatest, .. } => {
            format!("{}({})", if *greatest { "GREATEST" } else { "LEAST" }, list(args))
        }
        Expr::InList { expr, list: values, negated } => {
            let (operator, quantifier) = if *negated { ("<>", "ALL") } else { ("=", "ANY") };
            let array = array_of(values, names);
            format!("({} {operator} {quantifier} ({array}))", show(expr))
        }
        Expr::Quantified { expr, operator, array, all } => {
            let quantifier = if *all { "ALL" } else { "ANY" };
            format!("({} {} {quantifier} ({}))", show(expr), operator.name(), show(array))
        }
        Expr::ArrayLiteral { elements, .. } => format!("ARRAY[{}]", list(elements)),
        Expr::Subscript { array, indexes, .. } => {
            let indexes: String = indexes.iter().map(|index| format!("[{}]", show(index))).collect();
            format!("({}){indexes}", show(array))
        }
        Expr::Record { fields, .. } => format!("ROW({})", list(fields)),
        Expr::Subquery(subquery) => {
            let name = (names.subplans)(expr);
            let value = |construct: &str| match subquery.correlated {
                true => format!("{construct}({name})"),
                false => format!("({name}).col1"),
            };
            match &subquery.kind {
                SubqueryKind::Exists { negated: true } => format!("(NOT {})", value("EXISTS")),
                SubqueryKind::Exists { negated: false } => value("EXISTS"),
                SubqueryKind::Array => value("ARRAY"),
                SubqueryKind::Scalar => value(""),
                SubqueryKind::Quantified { left, operators, all } => {
                    let operator = operators.first().map_or("=", |operator| operator.name());
                    let quantifier = if *all { "ALL" } else { "ANY" };
                    let columns = (1..=left.len()).map(|at| format!("({name}).col{at}")).collect::<Vec<_>>().join(", ");
                    match left.as_slice() {
                        [left] => format!("({quantifier} ({} {operator} {columns}))", show(left)),
                        left => format!("({quantifier} (ROW({}) {operator} ROW({columns})))", list(left)),
                    }
                }
            }
        }
    }
}

/// Shows a sort key.
pub(crate) fn sort_key(key: &SortKey, names: &Names<'_>) -> String {
    let mut out = deparse(&key.expr, names);
    if key.descending {
        out.push_str(" DESC");
    }
    if key.nulls_first != key.descending {
        out.push_str(if key.nulls_first { " NULLS FIRST" } else { " NULLS LAST" });
    }
    out
}

/// Shows an aggregate call.
pub(crate) fn aggregate(call: &AggregateCall, names: &Names<'_>) -> String {
    let args: Vec<String> = call.args.iter().map(|arg| deparse(arg, names)).collect();
    let args = if args.is_empty() { "*".to_owned() } else { args.join(", ") };
    let distinct = if call.distinct { "DISTINCT " } else { "" };
    let order: Vec<String> = call.order_by.iter().map(|key| sort_key(key, names)).collect();
    let order = if order.is_empty() { String::new() } else { format!(" ORDER BY {}", order.join(", ")) };
    let filter =
        call.filter.as_ref().map_or(String::new(), |filter| format!(" FILTER (WHERE {})", deparse(filter, names)));
    format!("{}({distinct}{args}{order}){filter}", call.function.name())
}

fn joined(terms: &[Expr], word: &str, names: &Names<'_>) -> String {
    format!("({})", terms.iter().map(|term| deparse(term, names)).collect::<Vec<_>>().join(word))
}

fn not(negated: bool) -> &'static str {
    if negated { "NOT " } else { "" }
}

fn literal(value: &Datum, data_type: DataType, eval: &EvalContext) -> String {
    if value.is_null() {
        return format!("NULL::{}", data_type.full_name(eval));
    }
    let shown = text::to_string(value, data_type, &eval.without_session()).unwrap_or_else(|_| "...".into());
    match value {
        Datum::Bool(value) => value.to_string(),
        Datum::Int4(value) if *value >= 0 => shown,
        Datum::Numeric(_) if !shown.starts_with(['-', 'N', 'I']) => shown,
        _ => format!("'{}'::{}", shown.replace('\'', "''"), data_type.full_name(eval)),
    }
}

fn literal_array(values: &[Expr], eval: &EvalContext) -> Option<String> {
    let mut shown = Vec::with_capacity(values.len());
    let mut element = None;
    for value in values {
        let Expr::Literal { value, data_type } = value else { return None };
        element.get_or_insert(if matches!(value, Datum::Collated(_)) { DataType::TEXT } else { *data_type });
        shown.push(if value.is_null() {
            "NULL".to_owned()
        } else {
            let text = text::to_string(value, *data_type, &eval.without_session()).ok()?;
            let plain = !text.is_empty()
                && !text.eq_ignore_ascii_case("null")
                && !text.contains(['"', '\\', '{', '}', ','])
                && !text.contains(char::is_whitespace);
            if plain { text } else { format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")) }
        });
    }
    Some(format!("'{{{}}}'::{}", shown.join(",").replace('\'', "''"), element?.bare().to_array().name(eval)))
}

/// The values of a list, written as an array.
pub(super) fn array_of(values: &[Expr], names: &Names<'_>) -> String {
    let constant = match names.hides_constants {
        true => values.iter().all(|value| matches!(value, Expr::Literal { .. })).then(|| "?".to_owned()),
        false => literal_array(values, names.eval),
    };
    constant.unwrap_or_else(|| {
        format!("ARRAY[{}]", values.iter().map(|value| deparse(value, names)).collect::<Vec<_>>().join(", "))
    })
}
