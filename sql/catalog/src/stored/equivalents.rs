//! The forms that PostgreSQL's parser puts in the place of others, and that it therefore shows.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{
    Call, ColumnRef, Expr, ExprKind, FunctionName, Grouping, LikeKind, Literal, OperatorName, Pos, QualifiedName,
    Query, QueryBody, Test,
};
use alluvium_syntax::{Print, Visitor, VisitorMut, Walk};
use alluvium_types::functions::extensions::extension_of_type;
use alluvium_types::functions::{EvalContext, FunctionKind, Overloads};
use alluvium_types::{DataType, text};

use super::{annotations, identity};

/// A visitor that rewrites expressions into the equivalent forms that PostgreSQL displays. It expects a bound
/// definition whose annotations have been removed and whose constants are text.
pub(super) struct Equivalents;

fn operator(symbol: &str) -> OperatorName {
    OperatorName(QualifiedName::new(None, symbol))
}

/// The extension of the type that an operand is cast to, unless that is an array.
fn extension_of(operand: &Expr) -> Option<&'static str> {
    annotations::cast_type(operand)
        .filter(|to| to.array_bounds.is_empty())
        .and_then(|to| extension_of_type(&to.name.name))
}

/// The operator that syntax implies. Beside a cast to an extension's type it is the extension's, which may need its schema.
fn operator_beside(symbol: &str, right: &Expr) -> OperatorName {
    let mut name = operator(symbol);
    if let Some(extension) = extension_of(right) {
        identity::set_extension(&mut name.0, extension);
    }
    name
}

pub(super) fn binary(left: Expr, symbol: &str, right: Expr) -> Expr {
    let op = operator_beside(symbol, &right);
    ExprKind::Binary { left: Box::new(left), op, right: Box::new(annotations::plain_operand(right)) }.into()
}

fn cast(operand: Expr, to: DataType) -> Expr {
    ExprKind::Cast { operand: Box::new(operand), to: Box::new(identity::type_name(to)) }.into()
}

fn not(operand: ExprKind) -> Expr {
    ExprKind::Not(Box::new(operand.into())).into()
}

/// The properties of an expression that decide whether it may be written twice.
#[derive(Default)]
pub(super) struct Parts {
    pub reads_column: bool,
    has_call: bool,
    /// Whether the expression contains a subquery, a function that may return a set, or a form that repeats its own
    /// operand.
    pub is_complex: bool,
}

impl Parts {
    pub fn of(expr: &Expr) -> Result<Self> {
        let mut parts = Self::default();
        expr.walk(&mut parts)?;
        Ok(parts)
    }
}

impl Visitor for Parts {
    fn query(&mut self, _: &Query) -> Result<()> {
        self.is_complex = true;
        Ok(())
    }

    fn expr(&mut self, expr: &Expr) -> Result<()> {
        self.is_complex |= matches!(expr.kind, ExprKind::Between { .. } | ExprKind::InList { .. });
        Ok(())
    }

    fn column(&mut self, ColumnRef { star, .. }: &ColumnRef) -> Result<()> {
        self.reads_column = true;
        self.is_complex |= *star;
        Ok(())
    }

    fn function(&mut self, FunctionName(name): &FunctionName) -> Result<()> {
        let is_core = name.is_system() && name.identity.is_none();
        self.has_call = true;
        self.is_complex |= !is_core || Overloads::builtin(&name.name).has(FunctionKind::Table);
        Ok(())
    }
}

/// The name of the type of a constant or a cast, unless that is an array.
fn evident_type(expr: &Expr) -> Option<String> {
    let data_type = match &expr.kind {
        ExprKind::Cast { to, .. } => return to.array_bounds.is_empty().then(|| to.to_sql()),
        ExprKind::Literal(Literal::Integer(value)) if i32::try_from(*value).is_ok() => DataType::INT4,
        ExprKind::Literal(Literal::Integer(_)) => DataType::INT8,
        ExprKind::Literal(Literal::Numeric(_)) => DataType::NUMERIC,
        ExprKind::Literal(Literal::Boolean(_)) => DataType::BOOL,
        _ => return None,
    };
    Some(identity::type_name(data_type).to_sql())
}

/// Returns the type name of a list of constants or casts, if all items have the same type.
fn uniform_type(list: &[Expr]) -> Option<String> {
    let first = evident_type(list.first()?)?;
    list.iter().all(|item| evident_type(item).as_ref() == Some(&first)).then_some(first)
}

/// Rewrites IN as a comparison with an array of constants, or as one comparison for each column.
pub(super) fn in_list(operand: &Expr, list: &[Expr], negated: bool) -> Result<Option<Expr>> {
    let symbol = if negated { "<>" } else { "=" };
    let mut columns = 0;
    for item in list {
        columns += usize::from(Parts::of(item)?.reads_column);
    }
    if matches!(operand.kind, ExprKind::Row { .. }) {
        return Ok(None);
    }
    // IN has no place for the schema of an operator.
    let is_marked = annotations::is_extension_operand;
    let needs_schema = columns > 0 && (extension_of(operand).is_some() || list.iter().any(is_marked));
    if (needs_schema || columns + 1 >= list.len()) && !Parts::of(operand)?.is_complex {
        let mut terms = list.iter().map(|item| binary(operand.clone(), symbol, item.clone()));
        return Ok(match list.len() {
            1 => terms.next(),
            _ if negated => Some(ExprKind::And(terms.collect()).into()),
            _ => Some(ExprKind::Or(terms.collect()).into()),
        });
    }
    let is_array = (columns == 0 && list.len() > 1) || list.iter().all(is_marked);
    let Some(element) = uniform_type(list).filter(|_| is_array) else { return Ok(None) };
    let mut array = Expr::from(ExprKind::Array(list.iter().cloned().map(annotations::plain_operand).collect()));
    if element == "character varying" && evident_type(operand).is_some_and(|name| name == "text") {
        array = cast(array, DataType::TEXT.to_array());
    }
    let left = Box::new(operand.clone());
    let array = Box::new(array);
    Ok(Some(ExprKind::QuantifiedArray { left, op: operator_beside(symbol, &list[0]), all: negated, array }.into()))
}

/// A constant that needs neither quotes nor a cast.
fn bare_constant(text: &str, type_name: &str) -> Option<Literal> {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    Some(match (type_name, text) {
        ("bool", "t" | "f") => Literal::Boolean(text == "t"),
        ("int4", _) if is_digits(text) => Literal::Integer(text.parse().ok()?),
        ("numeric", _) if text.split_once('.').is_some_and(|(whole, _)| is_digits(whole)) => {
            Literal::Numeric(text.to_owned())
        }
        _ => return None,
    })
}

/// The text of a constant as its type prints it.
fn canonical(written: &str, data_type: DataType) -> Result<String> {
    let eval = EvalContext::detached();
    text::to_string(&text::parse(written, data_type, &eval)?, data_type, &eval)
}

pub(super) fn equivalent(expr: &mut Expr) -> Result<Option<Expr>> {
    let quoted = |text: String, data_type| cast(Literal::String(text).into(), data_type);
    // A key of ORDER BY or GROUP BY, where an integer is a position and a list in parentheses is no row.
    let is_key = !expr.pos.is_stored();
    Ok(Some(match &mut expr.kind {
        ExprKind::Like { operand, kind, pattern, escape, negated } => {
            let (symbols, function) = match kind {
                LikeKind::Like => (["~~", "!~~"], escape.is_some().then_some("like_escape")),
                LikeKind::ILike => (["~~*", "!~~*"], escape.is_some().then_some("like_escape")),
                LikeKind::SimilarTo => (["~", "!~"], Some("similar_to_escape")),
            };
            let op = operator_beside(symbols[usize::from(*negated)], pattern);
            let mut pattern = annotations::plain_operand(annotations::take(pattern));
            if let Some(function) = function {
                let args = [pattern].into_iter().chain(escape.take().map(|escape| *escape)).collect();
                pattern = ExprKind::Call(Box::new(Call::new(QualifiedName::system(function, Pos::NONE), args))).into();
            }
            ExprKind::Binary { left: Box::new(annotations::take(operand)), op, right: Box::new(pattern) }.into()
        }
        ExprKind::Between { operand, low, high, negated, symmetric: false } if !Parts::of(operand)?.is_complex => {
            let (above, below) = if *negated { ("<", ">") } else { (">=", "<=") };
            let terms = vec![
                binary(Expr::clone(operand), above, annotations::take(low)),
                binary(annotations::take(operand), below, annotations::take(high)),
            ];
            Expr::from(if *negated { ExprKind::Or(terms) } else { ExprKind::And(terms) })
        }
        ExprKind::InList { operand, list, negated } => return in_list(operand, list, *negated),
        ExprKind::InQuery { negated: negated @ true, .. }
        | ExprKind::Distinct { negated: negated @ true, .. }
        | ExprKind::Is { test: Test::Json { .. }, negated: negated @ true, .. } => {
            *negated = false;
            not(annotations::take(expr).kind)
        }
        ExprKind::QuantifiedQuery { left, op, all: false, query } if *op == operator("=") => {
            ExprKind::InQuery { operand: Box::new(annotations::take(left)), query: query.clone(), negated: false }
                .into()
        }
        ExprKind::Row { explicit, .. } => {
            *explicit |= !is_key;
            return Ok(None);
        }
        ExprKind::Literal(Literal::Integer(value)) if *value < 0 || i32::try_from(*value).is_err() => {
            quoted(value.to_string(), if i32::try_from(*value).is_ok() { DataType::INT4 } else { DataType::INT8 })
        }
        ExprKind::Literal(Literal::Numeric(digits)) => {
            let digits = canonical(digits, DataType::NUMERIC)?;
            bare_constant(&digits, "numeric").map_or_else(|| quoted(digits, DataType::NUMERIC), Expr::from)
        }
        ExprKind::Literal(Literal::Bits(digits)) => quoted(canonical(digits, DataType::BIT)?, DataType::BIT),
        ExprKind::Cast { operand, to } if to.modifiers.is_empty() => match &operand.kind {
            ExprKind::Literal(Literal::String(text)) if !is_key && to.array_bounds.is_empty() => {
                return Ok(bare_constant(text, &to.name.name).map(Expr::from));
            }
            ExprKind::Literal(Literal::Integer(0..=0x7FFF_FFFF)) if !is_key && to.to_sql() == "integer" => {
                annotations::take(operand)
            }
            ExprKind::Array(elements) if uniform_type(elements).is_some_and(|name| name + "[]" == to.to_sql()) => {
                annotations::take(operand)
            }
            _ => return Ok(None),
        },
        _ => return Ok(None),
    }))
}

/// Removes the alias `?column?` from the outputs of a query whose names are never read.
pub(super) fn omit_placeholder_names(query: &mut Query) {
    if let QueryBody::Select(select) = &mut query.body {
        select.targets.iter_mut().for_each(|target| _ = target.alias.take_if(|alias| alias.name == "?column?"));
    }
}

fn grouping_keys<'e>(groupings: &'e mut [Grouping], keys: &mut Vec<&'e mut Expr>) {
    let mut open: Vec<&mut Grouping> = groupings.iter_mut().collect();
    while let Some(grouping) = open.pop() {
        match grouping {
            Grouping::Expr(key) => keys.push(key),
            Grouping::Rollup(list) | Grouping::Cube(list) => keys.extend(list),
            Grouping::Sets(sets) => open.extend(sets),
            Grouping::Empty => {}
        }
    }
}

impl VisitorMut for Equivalents {
    /// Replaces keys that refer to an output by its number with the output's expression. Also clears the source
    /// position of all keys, to distinguish them from other nodes.
    fn query(&mut self, query: &mut Query) -> Result<()> {
        let QueryBody::Select(select) = &mut query.body else { return Ok(()) };
        // Under grouping sets, two outputs of the same expression can differ.
        let has_sets = select.group_by.iter().any(|key| !matches!(key, Grouping::Expr(_)));
        let mut keys: Vec<&mut Expr> = query.order_by.iter_mut().map(|key| &mut key.expr).collect();
        keys.extend(select.distinct.iter_mut().flatten());
        grouping_keys(&mut select.group_by, &mut keys);
        for key in keys {
            if let Some(Literal::Integer(position @ 1..)) = key.as_literal()
                && let Some(target) = select.targets.get(*position as usize - 1).filter(|_| !has_sets)
                && !matches!(target.expr.kind, ExprKind::Row { .. })
                && let Parts { is_complex: false, reads_column, has_call } = Parts::of(&target.expr)?
                && (reads_column || has_call)
            {
                key.clone_from(&target.expr);
            }
            key.pos = Pos::NONE;
            if let ExprKind::Row { fields, explicit: false } = &mut key.kind {
                fields.iter_mut().for_each(|field| field.pos = Pos::NONE);
            }
        }
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some(equivalent) = equivalent(expr)? {
            *expr = equivalent;
        }
        // The outputs of a subquery in an expression need no names.
        if let ExprKind::Exists(query)
        | ExprKind::Subquery(query)
        | ExprKind::ArrayQuery(query)
        | ExprKind::InQuery { query, .. }
        | ExprKind::QuantifiedQuery { query, .. } = &mut expr.kind
        {
            omit_placeholder_names(query);
        }
        Ok(())
    }
}
