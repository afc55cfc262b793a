//! EXPLAIN of the scans of tables, and of the inner side of an index join.

use alluvium_catalog::access_method::{IndexCondition, KeyColumn};
use alluvium_catalog::{Index, Table};
use alluvium_types::BaseType;
use alluvium_types::functions::Intrinsic;
use alluvium_types::text::quote_identifier;

use super::deparse::{Names, array_of, deparse};
use super::{Shown, aliased, conjunction};
use crate::plan::{Expr, IndexRange, KeyLimit, KeyMatch, Node, Quantifier, Restriction, RowSearch, SAMPLE_SEED};

/// Describes a node that [`Node::table_scan`] recognizes. `names` are the column names of the row that the node's
/// filter reads.
pub(super) fn show(node: &Node, names: &Names<'_>) -> Shown {
    let (table, output, filter) = node.table_scan().expect("the node scans a table");
    let mut shown = match node {
        Node::IndexScan { index, range, covered, .. } | Node::IndexJoin { index, range, covered, .. } => {
            let only = if *covered { " Only" } else { "" };
            let direction = if matches!(node, Node::IndexScan { backward: true, .. }) { " Backward" } else { "" };
            let title = format!("Index{only} Scan{direction} using {}", index_name(table, index.as_deref()));
            leaf(title, "Index Cond", range_terms(table, index.as_deref(), range, names))
        }
        Node::KeyScan {
            search: search @ (RowSearch::Conditions { index, .. } | RowSearch::Listed { index, .. }),
            ..
        } => {
            let title = format!("Index Scan using {}", quote_identifier(&index.name));
            Shown { title, ..row_search(table, search, names) }
        }
        Node::KeyScan {
            search: search @ (RowSearch::Tids(_) | RowSearch::TidRange(_) | RowSearch::Sample(_)), ..
        } => row_search(table, search, names),
        Node::KeyScan { search, .. } => parent("Bitmap Heap Scan", table, std::slice::from_ref(search), names),
        Node::NearestScan { index, ordering, .. } => {
            let title = format!("Index Scan using {}", quote_identifier(&index.name));
            leaf(title, "Order By", vec![operator_term(table, index, ordering, names)])
        }
        Node::VectorScan { index, search, .. } => {
            let title = format!("Vector Scan using {}", quote_identifier(&index.name));
            let mut shown = leaf(title, "Index Cond", range_terms(table, Some(index), &search.prefix, names));
            shown.properties.push(("Order By", operator_term(table, index, &search.ordering, names)));
            shown.properties.extend(search.radius.iter().map(|radius| ("Radius", deparse(radius, names))));
            shown.children.extend(search.keys.iter().map(|keys| (None, row_search(table, keys, names))));
            shown
        }
        _ => titled("Seq Scan".into()),
    };
    shown.title = format!("{} on {}", shown.title, aliased(&table.name, &output.alias));
    shown.properties.extend(filter.map(|filter| ("Filter", deparse(filter, names))));
    shown
}

fn titled(title: String) -> Shown {
    let properties = Vec::new();
    let children = Vec::new();
    Shown { title, properties, children, estimate: None, actual: None, reads: None, never_run: false }
}

fn leaf(title: String, label: &'static str, terms: Vec<String>) -> Shown {
    let properties = if terms.is_empty() { Vec::new() } else { vec![(label, conjunction(terms))] };
    Shown { properties, ..titled(title) }
}

fn parent(title: &str, table: &Table, parts: &[RowSearch], names: &Names<'_>) -> Shown {
    Shown {
        children: parts.iter().map(|part| (None, row_search(table, part, names))).collect(),
        ..titled(title.into())
    }
}

fn row_search(table: &Table, search: &RowSearch, names: &Names<'_>) -> Shown {
    let (index, terms) = match search {
        RowSearch::All { parts, .. } => return parent("BitmapAnd", table, parts, names),
        RowSearch::Any(parts) => return parent("BitmapOr", table, parts, names),
        RowSearch::Tids(tids) => {
            return leaf("Tid Scan".into(), "TID Cond", match_terms(&["ctid".to_owned()], "=", tids, names));
        }
        RowSearch::Sample(sample) => {
            let is_drawn = matches!(&sample.seed, Expr::Call { function, .. } if function.is(&SAMPLE_SEED));
            let seed = (!is_drawn).then(|| format!(" REPEATABLE ({})", deparse(&sample.seed, names)));
            let method = format!("system ({}){}", deparse(&sample.percent, names), seed.unwrap_or_default());
            return Shown { properties: vec![("Sampling", method)], ..titled("Sample Scan".into()) };
        }
        RowSearch::TidRange(range) => {
            let terms =
                range.bounds.iter().map(|bound| limit_term(&["ctid".to_owned()], &bound.limit, names)).collect();
            return leaf("Tid Range Scan".into(), "TID Cond", terms);
        }
        RowSearch::Range { index, range } => (index.as_deref(), range_terms(table, index.as_deref(), range, names)),
        RowSearch::Conditions { index, conditions } => {
            (Some(&**index), conditions.iter().map(|condition| operator_term(table, index, condition, names)).collect())
        }
        RowSearch::Listed { index, condition } => {
            let (column, operator) = column_and_operator(table, index, condition, names);
            (Some(&**index), match_terms(&[column], operator, &condition.value, names))
        }
    };
    leaf(format!("Bitmap Index Scan on {}", index_name(table, index)), "Index Cond", terms)
}

fn index_name(table: &Table, index: Option<&Index>) -> String {
    let primary = table.primary_key.as_ref().map_or("rowid", |key| key.name.as_str());
    quote_identifier(index.map_or(primary, |index| index.name.as_str()))
}

/// A column or an expression of an index.
fn key_name(table: &Table, index: &Index, at: usize, names: &Names<'_>) -> String {
    let name = index.column_name(table, &index.columns[at], names.eval);
    if names.hides_constants { alluvium_syntax::without_literals(&name) } else { name }
}

fn operator_term(table: &Table, index: &Index, condition: &IndexCondition<Expr>, names: &Names<'_>) -> String {
    let (column, operator) = column_and_operator(table, index, condition, names);
    format!("({column} {operator} {})", deparse(&condition.value, names))
}

fn column_and_operator<V>(
    table: &Table,
    index: &Index,
    condition: &IndexCondition<V>,
    names: &Names<'_>,
) -> (String, &'static str) {
    let column = key_name(table, index, condition.column, names);
    let symbol = match (condition.operator, condition.value_type.base) {
        (Intrinsic::Contains, BaseType::Geometry) if !condition.value_type.array => "~",
        (Intrinsic::ContainedBy, BaseType::Geometry) if !condition.value_type.array => "@",
        (operator, _) => operator.symbol().expect("indexes are searched by operators"),
    };
    (column, symbol)
}

fn range_terms(table: &Table, index: Option<&Index>, range: &IndexRange, names: &Names<'_>) -> Vec<String> {
    let name = |(at, key): (usize, &KeyColumn)| match index.filter(|index| at < index.columns.len()) {
        Some(index) => key_name(table, index, at, names),
        None => table.columns[key.column].name.clone(),
    };
    let columns: Vec<String> = table.entry_columns(index).iter().enumerate().map(name).collect();
    let mut terms = Vec::new();
    for at in 0..=range.leading.len() {
        terms.extend(
            range.leading.get(at).into_iter().flat_map(|values| match_terms(&columns[at..], "=", values, names)),
        );
        let bounds = range.bounds.iter().filter(|bound| bound.column == at);
        terms.extend(bounds.map(|bound| limit_term(&columns[at..], &bound.limit, names)));
    }
    terms
}

/// Formats the search conditions on the first of `columns`.
fn match_terms(columns: &[String], operator: &str, values: &KeyMatch, names: &Names<'_>) -> Vec<String> {
    let column = &columns[0];
    vec![match values {
        KeyMatch::Equal(value) => format!("({column} {operator} {})", deparse(value, names)),
        KeyMatch::Null => format!("({column} IS NULL)"),
        KeyMatch::List(list) | KeyMatch::Paired(list) => {
            format!("({column} {operator} ANY ({}))", array_of(list, names))
        }
        KeyMatch::Array(array) => format!("({column} {operator} ANY ({}))", deparse(array, names)),
        KeyMatch::Skip => return Vec::new(),
    }]
}

/// Formats a bound that begins at the first of `columns`.
fn limit_term(columns: &[String], limit: &KeyLimit, names: &Names<'_>) -> String {
    let (end, operator) = match limit {
        KeyLimit::Lower(end) => (end, if end.included { ">=" } else { ">" }),
        KeyLimit::Upper(end) => (end, if end.included { "<=" } else { "<" }),
        KeyLimit::Within(set) => return restriction_term(&columns[0], set, &|value| deparse(value, names)),
    };
    let values: Vec<String> = end.values.iter().map(|value| deparse(value, names)).collect();
    match values.as_slice() {
        [] => format!("({} IS NOT NULL)", columns[0]),
        [value] => format!("({} {operator} {value})", columns[0]),
        _ => format!("(ROW({}) {operator} ROW({}))", columns[..values.len()].join(", "), values.join(", ")),
    }
}

/// Formats a restriction of `operand`. `text` formats its arguments.
pub(super) fn restriction_term(
    operand: &str,
    restriction: &Restriction<Expr>,
    text: &dyn Fn(&Expr) -> String,
) -> String {
    let each = |parts: &[Restriction<Expr>]| {
        parts.iter().map(|part| restriction_term(operand, part, text)).collect::<Vec<_>>()
    };
    match restriction {
        Restriction::All(parts) => conjunction(each(parts)),
        Restriction::Any(parts) if parts.is_empty() => "false".into(),
        Restriction::Any(parts) => format!("({})", each(parts).join(" OR ")),
        Restriction::Null { negated: false } => format!("({operand} IS NULL)"),
        Restriction::Null { negated: true } => format!("({operand} IS NOT NULL)"),
        Restriction::Is(value) => format!("({operand} = {value})"),
        Restriction::Test(test) => {
            let operator = test.kind.symbol();
            let argument = text(&test.argument);
            match test.quantifier {
                None => format!("({operand} {operator} {argument})"),
                Some(Quantifier::Any) => format!("({operand} {operator} ANY ({argument}))"),
                Some(Quantifier::All) => format!("({operand} {operator} ALL ({argument}))"),
            }
        }
    }
}
