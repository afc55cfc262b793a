//! Expressions and location paths (XPath 1.0, sections 2 and 3).

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision;
use xpath_eval::{
    AdditiveOp, Axis, Expr, FilterExpr, MultiplicativeOp, NodeKind as Kind, NodeTest, PathExpr, PrimaryExpr, Step,
};

use super::super::tree::{Tree, XML_NAMESPACE};
use super::nodes::{Node, NodeSet, push};
use super::value::{Value, equate, order};
use super::{INVALID_EXPRESSION, Prefixes};

/// The context of an XPath evaluation.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub tree: &'a Tree,
    pub prefixes: &'a Prefixes<'a>,
    pub node: Node,
    /// The position of `node` among `size` nodes, from 1.
    pub position: usize,
    pub size: usize,
}

/// Returns the error of an XPath expression that is well-formed and cannot be evaluated.
pub(super) fn failed(detail: impl Into<String>) -> SqlError {
    SqlError::new(INVALID_EXPRESSION, "could not create XPath object").with_detail(detail.into())
}

fn into_nodes(value: Value) -> Result<Vec<Node>> {
    match value {
        Value::NodeSet(nodes) => Ok(nodes),
        _ => Err(failed("expected a node-set")),
    }
}

impl Context<'_> {
    pub fn value(&self, expr: &Expr) -> Result<Value> {
        supervision::descend()?;
        let value = match expr {
            Expr::Or(left, right) => Value::Boolean(self.truth(left)? || self.truth(right)?),
            Expr::And(left, right) => Value::Boolean(self.truth(left)? && self.truth(right)?),
            Expr::Equality(left, operator, right) => {
                Value::Boolean(equate(self.tree, self.value(left)?, *operator, self.value(right)?)?)
            }
            Expr::Relational(left, operator, right) => {
                Value::Boolean(order(self.tree, self.value(left)?, *operator, self.value(right)?)?)
            }
            Expr::Additive(left, AdditiveOp::Add, right) => Value::Number(self.number(left)? + self.number(right)?),
            Expr::Additive(left, AdditiveOp::Sub, right) => Value::Number(self.number(left)? - self.number(right)?),
            Expr::Multiplicative(left, operator, right) => {
                let left = self.number(left)?;
                let right = self.number(right)?;
                Value::Number(match operator {
                    MultiplicativeOp::Mul => left * right,
                    MultiplicativeOp::Div => left / right,
                    MultiplicativeOp::Mod => left % right,
                })
            }
            Expr::Negate(operand) => Value::Number(-self.number(operand)?),
            Expr::Union(left, right) => {
                let mut union = NodeSet::default();
                union.extend(self.nodes(left)?)?;
                union.extend(self.nodes(right)?)?;
                Value::NodeSet(union.finish()?)
            }
            Expr::Path(PathExpr::Location(path)) => {
                let start = if path.is_absolute { Node::ROOT } else { self.node };
                Value::NodeSet(self.steps(vec![start], &path.steps)?)
            }
            Expr::Path(PathExpr::Filter(filter)) => self.filtered(filter)?,
            Expr::Path(PathExpr::FilterLocation(filter, path)) => {
                Value::NodeSet(self.steps(into_nodes(self.filtered(filter)?)?, &path.steps)?)
            }
        };
        // Nested calls do their work on the way up, where no descent polls.
        supervision::poll().map(|()| value)
    }

    pub fn truth(&self, expr: &Expr) -> Result<bool> {
        Ok(self.value(expr)?.is_true())
    }

    pub fn number(&self, expr: &Expr) -> Result<f64> {
        self.value(expr)?.into_number(self.tree)
    }

    pub fn string(&self, expr: &Expr) -> Result<String> {
        self.value(expr)?.into_string(self.tree)
    }

    pub fn nodes(&self, expr: &Expr) -> Result<Vec<Node>> {
        into_nodes(self.value(expr)?)
    }

    fn filtered(&self, FilterExpr { primary, predicates }: &FilterExpr) -> Result<Value> {
        let value = match primary {
            PrimaryExpr::Variable(name) => return Err(failed(format!("unbound variable: ${}", name.local))),
            PrimaryExpr::Parenthesized(inner) => self.value(inner)?,
            PrimaryExpr::Literal(text) => Value::String(text.clone()),
            PrimaryExpr::Number(number) => Value::Number(*number),
            PrimaryExpr::Function(call) => self.call(call)?,
        };
        if predicates.is_empty() { Ok(value) } else { self.select(into_nodes(value)?, predicates).map(Value::NodeSet) }
    }

    /// The nodes that pass each predicate in turn. A number stands for a position.
    fn select(&self, mut nodes: Vec<Node>, predicates: &[Expr]) -> Result<Vec<Node>> {
        for predicate in predicates {
            let size = nodes.len();
            let mut kept = 0;
            for position in 1..=size {
                let node = nodes[position - 1];
                let passes = match (Context { node, position, size, ..*self }).value(predicate)? {
                    Value::Number(wanted) => wanted == position as f64,
                    other => other.is_true(),
                };
                nodes[kept] = node;
                kept += usize::from(passes);
            }
            nodes.truncate(kept);
        }
        Ok(nodes)
    }

    fn steps(&self, mut nodes: Vec<Node>, mut steps: &[Step]) -> Result<Vec<Node>> {
        while let [step, rest @ ..] = steps {
            (nodes, steps) = match rest {
                // `//a` is one pass over the descendants, which finds them in document order.
                [next @ Step { axis: Axis::Child, .. }, rest @ ..]
                    if is_any_depth(step) && next.predicates.is_empty() =>
                {
                    (self.step(&nodes, Axis::Descendant, next)?, rest)
                }
                _ => (self.step(&nodes, step.axis, step)?, rest),
            };
        }
        Ok(nodes)
    }

    fn step(&self, from: &[Node], axis: Axis, step: &Step) -> Result<Vec<Node>> {
        let test = Test::new(&step.node_test, axis, self.prefixes)?;
        // After `[1]`, the rest of the axis does not matter.
        let most = match step.predicates.first() {
            Some(Expr::Path(PathExpr::Filter(FilterExpr { primary: PrimaryExpr::Number(position), .. }))) => {
                (*position as usize).max(1)
            }
            _ => usize::MAX,
        };
        let mut found = NodeSet::default();
        for origin in from {
            supervision::poll()?;
            let mut candidates = Vec::new();
            for node in origin.along(axis, self.tree) {
                supervision::poll()?;
                if test.matches(self.tree, node.entry()) {
                    push(&mut candidates, node)?;
                }
                if candidates.len() == most {
                    break;
                }
            }
            let mut selected = self.select(candidates, &step.predicates)?;
            if selected.first() > selected.last() {
                selected.reverse();
            }
            found.extend(selected)?;
        }
        found.finish()
    }
}

/// Whether a step is the one that `//` abbreviates.
fn is_any_depth(step: &Step) -> bool {
    step.axis == Axis::DescendantOrSelf && step.node_test == NodeTest::Node && step.predicates.is_empty()
}

/// A node test whose prefix has been resolved. A part that is `None` is not tested.
#[derive(Default)]
struct Test<'a> {
    kind: Option<Kind>,
    namespace: Option<Option<&'a str>>,
    name: Option<&'a str>,
}

impl<'a> Test<'a> {
    fn new(test: &'a NodeTest, axis: Axis, prefixes: &Prefixes<'a>) -> Result<Self> {
        let resolve = |prefix: &str| {
            let uri = prefixes.get(prefix).copied().or((prefix == "xml").then_some(XML_NAMESPACE));
            uri.ok_or_else(|| failed(format!("undefined namespace prefix \"{prefix}\"")))
        };
        let of_kind = |kind| Self { kind: Some(kind), ..Self::default() };
        let principal = of_kind(match axis {
            Axis::Attribute => Kind::Attribute,
            Axis::Namespace => Kind::Namespace,
            _ => Kind::Element,
        });
        Ok(match test {
            NodeTest::AnyName => principal,
            NodeTest::NamespaceWildcard(prefix) => Self { namespace: Some(Some(resolve(prefix)?)), ..principal },
            NodeTest::QName(name) => {
                let namespace = Some(name.prefix.as_deref().map(resolve).transpose()?);
                Self { namespace, name: Some(&name.local), ..principal }
            }
            NodeTest::Node => Self::default(),
            NodeTest::Text => of_kind(Kind::Text),
            NodeTest::Comment => of_kind(Kind::Comment),
            NodeTest::ProcessingInstruction(target) => {
                Self { name: target.as_deref(), ..of_kind(Kind::ProcessingInstruction) }
            }
        })
    }

    fn matches(&self, tree: &Tree, at: usize) -> bool {
        let entry = &tree.0[at];
        self.kind.is_none_or(|kind| kind == entry.kind)
            && self.name.is_none_or(|name| *name == *entry.name)
            && self.namespace.is_none_or(|uri| uri == tree.uri(at))
    }
}
