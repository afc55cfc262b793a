//! Nondeterministic automaton of a pattern, by Thompson's construction (*Regular expression search algorithm*, 1968).
//!
//! Edges read whole characters and can be followed in both directions. Each subexpression that matters to the groups is a
//! [`Fragment`], which can be run alone. A back reference is approximated by the expression of its group, without constraints.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::supervision::descend;
use smallvec::SmallVec;

use super::classes::Set;
use super::too_complex;
use super::tree::{Anchor, Bounds, Direction, Kind, Node, Traits};

/// The maximum number of edges, after counted repetitions are expanded. This many take about 30 MiB.
const MAX_EDGES: usize = 1 << 18;

pub(super) type StateId = u32;

/// A part of the automaton. None of its edges leads into `entry` or out of `exit`.
#[derive(Clone, Copy)]
pub(super) struct Fragment {
    pub entry: StateId,
    pub exit: StateId,
}

impl Fragment {
    /// The first and the last state for a direction.
    pub fn ends(self, direction: Direction) -> (StateId, StateId) {
        match direction {
            Direction::Forward => (self.entry, self.exit),
            Direction::Backward => (self.exit, self.entry),
        }
    }
}

pub(super) enum Label {
    Empty,
    Char(char),
    Set(Arc<Set>),
    Anchor(Anchor),
    Around { direction: Direction, negated: bool, inner: Fragment },
}

pub(super) struct Edge {
    pub label: Label,
    pub states: Fragment,
}

/// A subexpression of a regular expression.
pub(super) struct Part {
    pub fragment: Fragment,
    /// Whether the subexpression prefers its shortest match.
    pub is_lazy: bool,
    pub structure: Structure,
}

/// The way in which a match of a [`Part`] is divided.
pub(super) enum Structure {
    /// The part has neither groups nor back references.
    Plain,
    Capture(usize, Box<Part>),
    /// A concatenation. The exit state of each part is the entry state of the next.
    Sequence(Vec<Part>),
    Alternatives(Vec<Part>),
    Repetition(Bounds, Box<Part>),
    BackReference(Bounds, usize),
}

pub(super) struct Automaton {
    graph: Graph,
    pub root: Part,
    pub has_back_references: bool,
}

impl Automaton {
    /// Builds the automaton for a syntax tree. Fails with 2201B if the automaton would be too large.
    pub fn new(tree: &Node) -> Result<Self> {
        let mut graph = Graph::default();
        let whole = graph.fragment();
        let root = graph.part(tree, whole)?;
        Ok(Self { graph, root, has_back_references: tree.traits.back_references })
    }

    pub fn states(&self) -> usize {
        self.graph.adjacent.len()
    }

    /// The edges that leave a state in a direction.
    #[inline]
    pub fn edges(&self, state: StateId, direction: Direction) -> impl Iterator<Item = &Edge> {
        self.graph.adjacent[state as usize][direction as usize].iter().map(|edge| &self.graph.edges[*edge as usize])
    }

    pub fn memory_bytes(&self) -> usize {
        size_of_val(&*self.graph.edges) + size_of_val(&*self.graph.adjacent) + self.graph.set_bytes
    }
}

#[derive(Default)]
struct Graph {
    edges: Vec<Edge>,
    /// For each state and direction, the edges that leave it.
    adjacent: Vec<[SmallVec<u32, 2>; 2]>,
    /// The size of the sets of characters, each counted once.
    set_bytes: usize,
    /// The number of back references whose groups are being copied.
    copying: usize,
}

impl Graph {
    fn state(&mut self) -> StateId {
        self.adjacent.push(Default::default());
        (self.adjacent.len() - 1) as StateId
    }

    fn fragment(&mut self) -> Fragment {
        Fragment { entry: self.state(), exit: self.state() }
    }

    fn edge(&mut self, label: Label, states: Fragment) -> Result<()> {
        if self.edges.len() == MAX_EDGES {
            return Err(too_complex());
        }
        for direction in [Direction::Forward, Direction::Backward] {
            self.adjacent[states.ends(direction).0 as usize][direction as usize].push(self.edges.len() as u32);
        }
        self.edges.push(Edge { label, states });
        Ok(())
    }

    fn empty(&mut self, entry: StateId, exit: StateId) -> Result<()> {
        self.edge(Label::Empty, Fragment { entry, exit })
    }

    /// Divides a fragment of the automaton into `count` consecutive ones.
    fn divide(&mut self, whole: Fragment, count: usize) -> Vec<Fragment> {
        let mut entry = whole.entry;
        let next = |number| {
            let exit = if number == count { whole.exit } else { self.state() };
            Fragment { entry: std::mem::replace(&mut entry, exit), exit }
        };
        (1..=count).map(next).collect()
    }

    /// Adds the edges of an expression between two states.
    fn connect(&mut self, node: &Node, fragment: Fragment) -> Result<()> {
        descend()?;
        match &node.kind {
            Kind::Char(character) => self.edge(Label::Char(*character), fragment),
            Kind::Set(set) => {
                self.set_bytes += if Arc::strong_count(set) == 1 { size_of_val(set.class.ranges()) } else { 0 };
                self.edge(Label::Set(set.clone()), fragment)
            }
            Kind::Anchor(_) | Kind::Around { .. } if self.copying > 0 => self.edge(Label::Empty, fragment),
            Kind::Anchor(anchor) => self.edge(Label::Anchor(*anchor), fragment),
            Kind::Around { direction, negated, inner: node } => {
                let inner = self.fragment();
                self.connect(node, inner)?;
                self.edge(Label::Around { direction: *direction, negated: *negated, inner }, fragment)
            }
            Kind::Group(_, inner) => self.connect(inner, fragment),
            Kind::BackReference(_, group) => {
                self.copying += 1;
                self.connect(group, fragment)?;
                self.copying -= 1;
                Ok(())
            }
            Kind::Repetition(bounds, inner) => self.repeat(inner, *bounds, fragment),
            Kind::Sequence(nodes) => self.chain(nodes, fragment),
            Kind::Alternatives(nodes) => nodes.iter().try_for_each(|node| self.connect(node, fragment)),
        }
    }

    fn chain(&mut self, nodes: &[Node], whole: Fragment) -> Result<()> {
        if nodes.is_empty() {
            return self.edge(Label::Empty, whole);
        }
        nodes.iter().zip(self.divide(whole, nodes.len())).try_for_each(|(node, piece)| self.connect(node, piece))
    }

    fn repeat(&mut self, node: &Node, Bounds { least, most }: Bounds, whole: Fragment) -> Result<()> {
        // Without an upper bound, the last copy is a loop.
        let copies = most.unwrap_or(least.max(1));
        let mut at = whole.entry;
        for done in 0..copies {
            if done >= least {
                self.empty(at, whole.exit)?;
            }
            let is_loop = most.is_none() && done + 1 == copies;
            let copy = if is_loop { self.fragment() } else { Fragment { entry: at, exit: self.state() } };
            self.connect(node, copy)?;
            if is_loop {
                self.empty(at, copy.entry)?;
                self.empty(copy.exit, copy.entry)?;
            }
            at = copy.exit;
        }
        self.empty(at, whole.exit)
    }

    /// Adds the edges of an expression like [`Graph::connect`], and returns the expression's structure.
    fn part(&mut self, node: &Node, fragment: Fragment) -> Result<Part> {
        descend()?;
        let is_lazy = node.traits.greedy == Some(false);
        let structure = match &node.kind {
            Kind::Group(None, inner) => return self.part(inner, fragment),
            Kind::Group(Some(number), inner) => Structure::Capture(*number, Box::new(self.part(inner, fragment)?)),
            Kind::Sequence(nodes) if node.traits.has_groups() => Structure::Sequence(self.sequence(nodes, fragment)?),
            Kind::Alternatives(nodes) if node.traits.has_groups() => {
                let branch = |node| {
                    let own = self.fragment();
                    self.empty(fragment.entry, own.entry)?;
                    self.empty(own.exit, fragment.exit)?;
                    self.part(node, own)
                };
                Structure::Alternatives(nodes.iter().map(branch).collect::<Result<_>>()?)
            }
            // Only the last repetition sets groups, and the earlier ones together have the preference of the quantifier.
            Kind::Repetition(Bounds { least: least @ 1.., most }, inner)
                if node.traits.captures && !node.traits.back_references =>
            {
                let earlier = Bounds { least: least - 1, most: most.map(|most| most - 1) };
                let last = self.state();
                let first = Fragment { exit: last, ..fragment };
                self.repeat(inner, earlier, first)?;
                let first = Part { fragment: first, is_lazy, structure: Structure::Plain };
                Structure::Sequence(vec![first, self.part(inner, Fragment { entry: last, ..fragment })?])
            }
            kind => {
                self.connect(node, fragment)?;
                match kind {
                    Kind::BackReference(number, _) => Structure::BackReference(Bounds::ONCE, *number),
                    Kind::Repetition(bounds, inner) if let Kind::BackReference(number, _) = inner.kind => {
                        Structure::BackReference(*bounds, number)
                    }
                    Kind::Repetition(bounds, inner) if node.traits.has_groups() => {
                        let once = self.fragment();
                        Structure::Repetition(*bounds, Box::new(self.part(inner, once)?))
                    }
                    _ => Structure::Plain,
                }
            }
        };
        Ok(Part { fragment, is_lazy, structure })
    }

    /// Builds the parts of a branch. Adjacent nodes without groups are merged into one part as long as they agree in
    /// greediness.
    fn sequence(&mut self, nodes: &[Node], whole: Fragment) -> Result<Vec<Part>> {
        let mut pieces = Vec::new();
        let mut start = 0;
        let mut run = Traits::default();
        for (at, node) in nodes.iter().enumerate() {
            run = run.then(node.traits);
            if run.has_groups() || run.mixed {
                pieces.extend([&nodes[start..at], &nodes[at..=at]]);
                start = at + 1;
                run = Traits::default();
            }
        }
        pieces.push(&nodes[start..]);
        pieces.retain(|piece| !piece.is_empty());
        let fragments = self.divide(whole, pieces.len());
        let part = |(piece, fragment): (&[Node], Fragment)| match piece {
            [node] => self.part(node, fragment),
            _ => {
                self.chain(piece, fragment)?;
                let is_lazy = piece.iter().any(|node| node.traits.greedy == Some(false));
                Ok(Part { fragment, is_lazy, structure: Structure::Plain })
            }
        };
        pieces.into_iter().zip(fragments).map(part).collect()
    }
}
