//! XPath 1.0, by `xpath-eval` over a [`Tree`].
//!
//! An expression can take exponential time, and the library has no way to stop. But it calls [`Node`] at every step, and
//! each predicate is made to read a variable. Both poll for interrupts, and unwind with the error to [`Path::evaluate`].
//! This is no panic, so nothing is logged.

use std::cmp::Ordering;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{stack, supervision};
use hashbrown::HashMap;
use xpath_eval::{
    EvaluationContext, ExpandedName, Expr, FilterExpr, MultiplicativeOp, NodeKind, PathExpr, PrimaryExpr, QName, Value,
};

use super::tree::{Tree, XML_NAMESPACE};

/// The longest expression. The library parses it without a poll.
pub(super) const MAX_BYTES: usize = 1 << 20;
/// The deepest nesting of parentheses and brackets in an expression.
pub(super) const MAX_NESTING: usize = 100;
/// The most characters of an expression that are outside of literals and neither letters nor digits. Each operator has one,
/// and adds a level to the library's recursion.
pub(super) const MAX_SEPARATORS: usize = 5000;
/// The longest second argument of `translate`, in characters. The library searches it for each character of the first.
pub(super) const MAX_TRANSLATED: usize = 256;

const INVALID_EXPRESSION: SqlState = SqlState::new("10608");

/// The namespace of each prefix that an expression may use.
pub(super) type Prefixes<'a> = HashMap<&'a str, &'a str>;

/// A parsed expression.
pub(super) struct Path(Expr);

impl Path {
    /// Parses an expression. 10608 if it is malformed, and 54001 if it is too complex.
    pub fn parse(text: &str) -> Result<Self> {
        check_size(text)?;
        let mut expr = xpath_eval::parse(text).map_err(|error| {
            SqlError::new(INVALID_EXPRESSION, "invalid XPath expression").with_detail(error.to_string())
        })?;
        make_interruptible(&mut expr)?;
        Ok(Self(expr))
    }

    /// The value at a context node. Node-sets are in document order.
    pub fn evaluate<'a>(&self, node: Node<'a>, prefixes: &Prefixes<'_>) -> Result<Value<Node<'a>>> {
        let failed =
            |detail: String| SqlError::new(INVALID_EXPRESSION, "could not create XPath object").with_detail(detail);
        let lookup = |prefix: &str| {
            let uri = prefixes.get(prefix).copied().or((prefix == "xml").then_some(XML_NAMESPACE));
            Some(or_unwind(uri.ok_or_else(|| failed(format!("undefined namespace prefix \"{prefix}\"")))).to_owned())
        };
        let variable = |name: &QName| {
            or_unwind(supervision::poll());
            name.local.is_empty().then_some(Value::<Node<'a>>::Number(1.0))
        };
        let mut context = EvaluationContext::new(node);
        context.variables = Some(&variable);
        context.namespaces = Some(&lookup);
        match catch_unwind(AssertUnwindSafe(|| xpath_eval::evaluate(&self.0, &context))) {
            Ok(value) => value.map_err(|error| failed(error.to_string())),
            Err(payload) => Err(payload.downcast().map_or_else(|panic| resume_unwind(panic), |error| *error)),
        }
    }
}

/// The value of a result. An error unwinds to [`Path::evaluate`].
fn or_unwind<T>(result: Result<T>) -> T {
    result.unwrap_or_else(|error| resume_unwind(Box::new(error)))
}

/// Bounds the recursion of the library's parser and evaluator.
fn check_size(text: &str) -> Result<()> {
    let too_complex = || SqlError::new(SqlState::new("54001"), "XPath expression is too complex");
    if text.len() > MAX_BYTES {
        return Err(too_complex());
    }
    let (mut quote, mut separators, mut nesting, mut deepest) = (None, 0, 0usize, 0);
    for c in text.chars() {
        match (quote, c) {
            (Some(open), _) => quote = quote.filter(|_| c != open),
            (None, '\'' | '"') => quote = Some(c),
            (None, '(' | '[') => nesting += 1,
            (None, ')' | ']') => nesting = nesting.saturating_sub(1),
            _ => {}
        }
        separators += usize::from(quote.is_none() && !c.is_alphanumeric());
        deepest = deepest.max(nesting);
    }
    if deepest > MAX_NESTING || separators > MAX_SEPARATORS {
        return Err(too_complex());
    }
    stack::room_for(4 * deepest + separators)
}

/// Adds a poll to each predicate, and refuses calls of `translate` that could take quadratic time without one.
fn make_interruptible(expr: &mut Expr) -> Result<()> {
    let mut pending = vec![expr];
    while let Some(expr) = pending.pop() {
        let (filter, path) = match expr {
            Expr::Or(left, right)
            | Expr::And(left, right)
            | Expr::Union(left, right)
            | Expr::Equality(left, _, right)
            | Expr::Relational(left, _, right)
            | Expr::Additive(left, _, right)
            | Expr::Multiplicative(left, _, right) => {
                pending.extend([&mut **left, &mut **right]);
                continue;
            }
            Expr::Negate(operand) => {
                pending.push(&mut **operand);
                continue;
            }
            Expr::Path(PathExpr::Location(path)) => (None, Some(path)),
            Expr::Path(PathExpr::Filter(filter)) => (Some(filter), None),
            Expr::Path(PathExpr::FilterLocation(filter, path)) => (Some(filter), Some(path)),
        };
        let (primary, own) = filter.map(|FilterExpr { primary, predicates }| (primary, predicates)).unzip();
        let of_steps = path.into_iter().flat_map(|path| &mut path.steps).map(|step| &mut step.predicates);
        for predicate in own.into_iter().chain(of_steps).flatten() {
            add_poll(predicate);
            pending.push(predicate);
        }
        match primary {
            Some(PrimaryExpr::Parenthesized(inner)) => pending.push(&mut **inner),
            Some(PrimaryExpr::Function(call)) => {
                if call.name.local == "translate" && !call.args.get(1).is_none_or(is_short_literal) {
                    return Err(SqlError::unsupported(format!(
                        "translate() of XPath with a second argument other than a literal of at most {MAX_TRANSLATED} characters"
                    )));
                }
                // Calls can nest deeply without a predicate between them. `substring(x, 1)` is `x`.
                if call.name.local == "translate" && call.args.len() == 3 {
                    let args = std::mem::take(&mut call.args);
                    let mut whole = call.clone();
                    call.args = args;
                    whole.name.local = "substring".to_owned();
                    whole.args = call.args.pop().into_iter().chain([polled_one()]).collect();
                    let primary = PrimaryExpr::Function(whole);
                    call.args.push(Expr::Path(PathExpr::Filter(FilterExpr { primary, predicates: Vec::new() })));
                }
                pending.extend(&mut call.args);
            }
            _ => {}
        }
    }
    Ok(())
}

/// The variable without a name. Its value is 1, and reading it checks for an interrupt.
fn polled_one() -> Expr {
    let primary = PrimaryExpr::Variable(QName { prefix: None, local: String::new() });
    Expr::Path(PathExpr::Filter(FilterExpr { primary, predicates: Vec::new() }))
}

/// Joins a predicate with [`polled_one`]. A number stays one, since it means a position.
fn add_poll(predicate: &mut Expr) {
    let one = polled_one();
    let own = Box::new(std::mem::replace(predicate, one.clone()));
    *predicate = match is_number(&own) {
        true => Expr::Multiplicative(Box::new(one), MultiplicativeOp::Mul, own),
        false => Expr::And(Box::new(one), own),
    };
}

fn is_number(expr: &Expr) -> bool {
    const NUMERIC: &[&str] =
        &["ceiling", "count", "floor", "last", "number", "position", "round", "string-length", "sum"];
    match expr {
        Expr::Additive(..) | Expr::Multiplicative(..) | Expr::Negate(_) => true,
        Expr::Path(PathExpr::Filter(filter)) => match &filter.primary {
            PrimaryExpr::Number(_) => true,
            PrimaryExpr::Parenthesized(inner) => is_number(inner),
            PrimaryExpr::Function(call) => NUMERIC.contains(&call.name.local.as_str()),
            PrimaryExpr::Literal(_) | PrimaryExpr::Variable(_) => false,
        },
        _ => false,
    }
}

fn is_short_literal(expr: &Expr) -> bool {
    matches!(expr, Expr::Path(PathExpr::Filter(FilterExpr { primary: PrimaryExpr::Literal(text), .. }))
        if text.chars().count() <= MAX_TRANSLATED)
}

/// A node of a tree. The methods of its trait may be called only within [`Path::evaluate`].
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    tree: &'a Tree,
    pub at: usize,
    /// For a namespace node, its element, which may be a descendant of the one with the declaration.
    owner: Option<usize>,
}

impl<'a> Node<'a> {
    pub fn root(tree: &'a Tree) -> Self {
        Self { tree, at: 0, owner: None }
    }

    fn other(self, at: usize) -> Self {
        or_unwind(supervision::poll());
        Self { at, owner: None, ..self }
    }

    /// Its place in document order.
    fn rank(self) -> (usize, usize) {
        self.owner.map_or((self.at, 0), |owner| (owner, self.at))
    }
}

impl PartialEq for Node<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.rank() == other.rank()
    }
}

impl Eq for Node<'_> {}

impl<'a> xpath_eval::Node<'a> for Node<'a> {
    fn kind(self) -> NodeKind {
        or_unwind(supervision::poll());
        self.tree.0[self.at].kind
    }

    fn parent(self) -> Option<Self> {
        (self.at > 0).then(|| self.other(self.owner.unwrap_or(self.tree.0[self.at].parent)))
    }

    fn children(self) -> impl Iterator<Item = Self> + 'a {
        self.tree.children(self.at).map(move |at| self.other(at))
    }

    fn attributes(self) -> impl Iterator<Item = Self> + 'a {
        self.tree.properties(self.at).map(move |at| self.other(at)).filter(|node| node.kind() == NodeKind::Attribute)
    }

    fn namespaces(self) -> impl Iterator<Item = Self> + 'a {
        let found = if self.kind() == NodeKind::Element { self.tree.namespaces(self.at) } else { Vec::new() };
        found.into_iter().map(move |at| Self { owner: Some(self.at), ..self.other(at) })
    }

    fn expanded_name(self) -> Option<ExpandedName> {
        (!matches!(self.kind(), NodeKind::Root | NodeKind::Comment | NodeKind::Text)).then(|| ExpandedName {
            namespace_uri: self.tree.uri(self.at).map(str::to_owned),
            local_name: self.tree.0[self.at].name.to_string(),
        })
    }

    fn has_expanded_name(self, uri: Option<&str>, local: &str) -> bool {
        *self.tree.0[self.at].name == *local && self.tree.uri(self.at) == uri
    }

    fn string_value(self) -> String {
        or_unwind(supervision::poll().and_then(|()| self.tree.string_value(self.at)))
    }

    fn document_order(self, other: Self) -> Ordering {
        or_unwind(supervision::poll());
        self.rank().cmp(&other.rank())
    }

    fn is_id_attribute(self) -> bool {
        self.has_expanded_name(Some(XML_NAMESPACE), "id")
    }
}
