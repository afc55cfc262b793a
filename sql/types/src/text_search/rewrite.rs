//! `ts_rewrite`: replacement of a part of a query. Chains of AND and OR are flattened and sorted, so that a target matches
//! whatever the order of its operands.

use std::cmp::{Ordering, Reverse};

use alluvium_base::error::Result;
use alluvium_base::supervision::descend;

use super::query::{NOT, negate};
use super::{Node, Operand, Operator, Query};

#[derive(Clone)]
struct Tree<'a> {
    /// The root node. If it is an operator, its operands are in `children`.
    root: Node<'a>,
    /// The operands of the root, from right to left.
    children: Vec<Tree<'a>>,
    /// Whether this subtree is a substitute, which is not searched for further matches.
    is_final: bool,
}

impl<'a> Tree<'a> {
    fn new(query: Query<'a>, normalizes: bool) -> Result<Self> {
        descend()?;
        let mut tree = Self { root: query.node(), children: Vec::new(), is_final: false };
        let mut open = match tree.root {
            Node::Empty | Node::Operand(_) => Vec::new(),
            Node::Not(operand) => vec![operand],
            Node::Binary(_, left, right) => vec![left, right],
        };
        let chain = tree.commutative().filter(|_| normalizes);
        while let Some(operand) = open.pop() {
            match operand.node() {
                Node::Binary(operator, left, right) if Some(operator) == chain => open.extend([left, right]),
                _ => tree.children.push(Self::new(operand, normalizes)?),
            }
        }
        if chain.is_some() {
            tree.children.sort_by(Self::compare);
        }
        Ok(tree)
    }

    fn commutative(&self) -> Option<Operator> {
        match self.root {
            Node::Binary(operator @ (Operator::And | Operator::Or), ..) => Some(operator),
            _ => None,
        }
    }

    /// Compares two trees in PostgreSQL's order, which is visible in the rewritten query. Weights and prefixes are
    /// ignored.
    fn compare(&self, other: &Self) -> Ordering {
        let key = |tree: &Self| {
            let ((code, distance), operand) = match tree.root {
                Node::Empty => ((0, 0), None),
                Node::Operand(operand) => ((0, 0), Some(operand)),
                Node::Not(_) => ((NOT, 0), None),
                Node::Binary(operator, ..) => (operator.code(), None),
            };
            let head = Reverse((code, tree.children.len(), operand.map(Operand::checksum)));
            ((head, operand.map(|operand| operand.lexeme)), Reverse(distance))
        };
        let own = key(self);
        let others = key(other);
        let mut children = self.children.iter().zip(&other.children).map(|(a, b)| a.compare(b));
        (own.0.cmp(&others.0))
            .then_with(|| children.find(|order| order.is_ne()).unwrap_or(Ordering::Equal))
            .then(own.1.cmp(&others.1))
    }

    /// Sorts the operands of every AND and OR, those of a substitute too.
    fn sort(&mut self) {
        self.children.iter_mut().for_each(Self::sort);
        if self.commutative().is_some() {
            self.children.sort_by(Self::compare);
        }
    }

    /// The tree with each occurrence of `target` replaced; `None` if nothing is left.
    fn replace(mut self, target: &Self, substitute: Option<&Self>) -> Result<Option<Self>> {
        descend()?;
        if self.is_final {
            return Ok(Some(self));
        }
        if self.compare(target).is_eq() {
            return Ok(substitute.cloned());
        }
        if self.commutative().is_some() && self.commutative() == target.commutative() {
            let mut wanted = target.children.iter().peekable();
            let is_other = |child: &&Self| wanted.next_if(|next| next.compare(child).is_eq()).is_none();
            let others: Vec<Self> = self.children.iter().filter(is_other).chain(substitute).cloned().collect();
            if wanted.next().is_none() {
                self.children = others;
                self.sort();
            }
        }
        for child in std::mem::take(&mut self.children) {
            self.children.extend(child.replace(target, substitute)?);
        }
        Ok(match (self.root, self.children.len()) {
            (Node::Not(_), 0) | (Node::Binary(..), 0 | 1) => self.children.pop(),
            _ => Some(self),
        })
    }

    fn to_query(&self) -> Result<Vec<u8>> {
        descend()?;
        match (self.root, self.children.as_slice()) {
            (Node::Operand(operand), _) => Ok(operand.to_query()),
            (Node::Not(_), [operand]) => Ok(negate(operand.to_query()?)),
            (Node::Binary(operator, ..), [first, second, others @ ..]) => {
                let mut children = std::iter::once(second).chain(others.iter().rev());
                children.try_fold(first.to_query()?, |right, left| operator.join(left.to_query()?, &right))
            }
            _ => Ok(Vec::new()),
        }
    }
}

/// The stored query in which each occurrence of `target` is replaced. An empty substitute removes it.
pub(super) fn rewrite(query: Query<'_>, target: Query<'_>, substitute: Query<'_>) -> Result<Vec<u8>> {
    if query.0.is_empty() || target.0.is_empty() {
        return Ok(query.0.to_vec());
    }
    let tree = Tree { is_final: true, ..Tree::new(substitute, false)? };
    let substitute = (!substitute.0.is_empty()).then_some(tree);
    let replaced = Tree::new(query, true)?.replace(&Tree::new(target, true)?, substitute.as_ref())?;
    replaced.map_or(Ok(Vec::new()), |tree| tree.to_query())
}
