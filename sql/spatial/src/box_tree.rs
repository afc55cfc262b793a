//! A hierarchy of boxes over a list of items, which finds the near pairs of two lists without trying all pairs.
//!
//! A node covers a run of consecutive items. Consecutive edges of a path are near each other, so nothing has to be sorted.

use alluvium_base::error::Result;
use alluvium_base::memory;
use alluvium_base::supervision::poll;

use crate::extent::Extent;

/// The levels of the hierarchy. The first has the boxes of the items, and each box of another covers two boxes of the level before.
pub(crate) struct BoxTree(Vec<Vec<Extent>>);

#[derive(Clone, Copy)]
struct Node {
    level: usize,
    index: usize,
}

impl BoxTree {
    pub fn new(boxes: impl ExactSizeIterator<Item = Extent>) -> Result<Self> {
        let _reserved = memory::reserve(2 * boxes.len() * size_of::<Extent>())?;
        let mut levels = vec![boxes.collect::<Vec<_>>()];
        while let Some(level) = levels.last().filter(|level| level.len() > 1) {
            levels.push(level.chunks(2).map(|pair| pair[0].union(pair[pair.len() - 1])).collect());
        }
        Ok(Self(levels))
    }

    /// Returns the box around all items.
    pub fn extent(&self) -> Option<Extent> {
        self.0.last()?.first().copied()
    }

    /// Calls `visit` for the pairs of items whose boxes are at most `reach` apart. It returns the reach for the rest of the search.
    /// A negative reach ends the search.
    pub fn pairs(
        &self,
        other: &Self,
        mut reach: f64,
        visit: &mut dyn FnMut(usize, usize) -> Result<f64>,
    ) -> Result<()> {
        if self.extent().is_none() || other.extent().is_none() {
            return Ok(());
        }
        let with_gap = |a: Node, b: Node| (self.0[a.level][a.index].gap(&other.0[b.level][b.index]), a, b);
        let [own_root, other_root] = [self, other].map(|tree| Node { level: tree.0.len() - 1, index: 0 });
        let mut pending = vec![with_gap(own_root, other_root)];
        while let Some((gap, a, b)) = pending.pop() {
            poll()?;
            if gap > reach {
                continue;
            }
            if a.level == 0 && b.level == 0 {
                reach = visit(a.index, b.index)?;
                continue;
            }
            let mut halves = if a.level >= b.level {
                self.children(a).map(|child| child.map(|child| with_gap(child, b)))
            } else {
                other.children(b).map(|child| child.map(|child| with_gap(a, child)))
            };
            // The nearer half is searched first, because its results shorten the reach.
            if matches!(halves, [Some(first), Some(second)] if first.0 < second.0) {
                halves.reverse();
            }
            pending.extend(halves.into_iter().flatten());
        }
        Ok(())
    }

    /// Returns whether `test` holds for any pair of items whose boxes are at most `reach` apart.
    pub fn any_pair(
        &self,
        other: &Self,
        reach: f64,
        test: &mut dyn FnMut(usize, usize) -> Result<bool>,
    ) -> Result<bool> {
        let mut found = false;
        self.pairs(other, reach, &mut |a, b| {
            found = test(a, b)?;
            Ok(if found { -1.0 } else { reach })
        })?;
        Ok(found)
    }

    fn children(&self, node: Node) -> [Option<Node>; 2] {
        let level = node.level - 1;
        [2 * node.index, 2 * node.index + 1].map(|index| (index < self.0[level].len()).then_some(Node { level, index }))
    }
}
