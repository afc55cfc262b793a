//! The nodes of a [`Tree`], the axes between them (XPath 1.0, section 2.2), and sets of them.

use std::collections::BTreeSet;
use std::iter::{empty, once, successors};

use alluvium_base::error::Result;
use alluvium_base::{memory, supervision};
use xpath_eval::{Axis, NodeKind as Kind};

use super::super::tree::Tree;

/// A node. Nodes compare in document order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::xml) struct Node {
    /// The node's position in the tree. A namespace node has the position of its element.
    place: usize,
    /// The declaration of a namespace node, which may be that of an ancestor of its element. It is 0 for any other node.
    declaration: usize,
}

impl Node {
    pub const ROOT: Self = Self::at(0);

    /// Returns the node at a position of the tree, which must not hold a namespace declaration.
    pub(super) const fn at(place: usize) -> Self {
        Self { place, declaration: 0 }
    }

    /// Returns the position of the tree entry that holds the node's kind, name and text.
    pub fn entry(self) -> usize {
        if self.declaration > 0 { self.declaration } else { self.place }
    }

    fn parent(self, tree: &Tree) -> Option<Self> {
        match self {
            Self::ROOT => None,
            Self { place, declaration: 1.. } => Some(Self::at(place)),
            Self { place, .. } => Some(Self::at(tree.0[place].parent)),
        }
    }

    /// The nodes on an axis, the nearest first. Any one of them is found in a time that is linear in the document.
    pub(super) fn along(self, axis: Axis, tree: &Tree) -> Box<dyn Iterator<Item = Self> + '_> {
        let is_property = move |at: usize| matches!(tree.0[at].kind, Kind::Attribute | Kind::Namespace);
        let content = move |at: usize| (!is_property(at)).then_some(Self::at(at));
        let at = self.entry();
        let entry = &tree.0[at];
        // An attribute or a namespace node comes after its element, and before the children of that element.
        let after = if is_property(at) { self.place + 1 } else { entry.end };
        match axis {
            Axis::SelfAxis => Box::new(once(self)),
            Axis::Parent => Box::new(self.parent(tree).into_iter()),
            Axis::Ancestor => Box::new(successors(self.parent(tree), |node| node.parent(tree))),
            Axis::AncestorOrSelf => Box::new(successors(Some(self), |node| node.parent(tree))),
            Axis::Child => Box::new(tree.children(at).map(Self::at)),
            Axis::Descendant => Box::new((at + 1..entry.end).filter_map(content)),
            Axis::DescendantOrSelf => Box::new(once(self).chain((at + 1..entry.end).filter_map(content))),
            Axis::Attribute => {
                Box::new(tree.properties(at).filter(|at| tree.0[*at].kind == Kind::Attribute).map(Self::at))
            }
            Axis::Namespace if entry.kind == Kind::Element => {
                Box::new(tree.namespaces(at).into_iter().map(move |declaration| Self { place: at, declaration }))
            }
            Axis::Following => Box::new((after..tree.0.len()).filter_map(content)),
            // An ancestor ends after this node.
            Axis::Preceding => {
                Box::new((0..self.place).rev().filter(move |at| tree.0[*at].end <= self.place).filter_map(content))
            }
            Axis::Namespace => Box::new(empty()),
            Axis::FollowingSibling | Axis::PrecedingSibling if is_property(at) || self == Self::ROOT => {
                Box::new(empty())
            }
            Axis::FollowingSibling => {
                let next = move |at: &usize| Some(tree.0[*at].end).filter(|next| *next < tree.0[entry.parent].end);
                Box::new(successors(next(&at), next).map(Self::at))
            }
            Axis::PrecedingSibling => {
                // The entry before a node is its parent, a property of that parent, or within the previous sibling.
                let previous = move |at: &usize| {
                    let mut above = successors(Some(at - 1), |at| Some(tree.0[*at].parent));
                    let found = above.find(|at| *at == entry.parent || tree.0[*at].parent == entry.parent);
                    found.filter(|at| *at != entry.parent && !is_property(*at))
                };
                Box::new(successors(previous(&at), previous).map(Self::at))
            }
        }
    }
}

/// Appends a node, within the limits of memory and of the size of values.
pub(super) fn push(nodes: &mut Vec<Node>, node: Node) -> Result<()> {
    supervision::poll()?;
    let _reserved = memory::reserve_value(if nodes.len() == nodes.capacity() { size_of_val(&nodes[..]) } else { 0 })?;
    nodes.push(node);
    Ok(())
}

/// A node-set that is being collected. It holds no node twice, and orders its nodes without one long sort.
#[derive(Default)]
pub(super) struct NodeSet {
    /// The nodes that have come in document order.
    ascending: Vec<Node>,
    /// The nodes that arrived out of document order. Each precedes the last node of `ascending`.
    late: BTreeSet<Node>,
}

impl NodeSet {
    pub(super) fn extend(&mut self, nodes: impl IntoIterator<Item = Node>) -> Result<()> {
        for node in nodes {
            if self.ascending.last().is_none_or(|last| *last < node) {
                push(&mut self.ascending, node)?;
                continue;
            }
            supervision::poll()?;
            if self.ascending.binary_search(&node).is_err() {
                self.late.insert(node);
                memory::check_value_bytes(self.late.len() * size_of::<Node>())?;
            }
        }
        Ok(())
    }

    /// The nodes in document order.
    pub(super) fn finish(self) -> Result<Vec<Node>> {
        if self.late.is_empty() {
            return Ok(self.ascending);
        }
        let mut late = self.late.into_iter().peekable();
        let mut all = Vec::new();
        for node in self.ascending {
            while let Some(earlier) = late.next_if(|earlier| *earlier < node) {
                push(&mut all, earlier)?;
            }
            push(&mut all, node)?;
        }
        Ok(all)
    }
}
