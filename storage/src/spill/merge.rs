//! [`Merge`]: several runs read as one.

use std::sync::Arc;

use super::{Run, RunCursor, SpillError};

/// A merge of several cursors in key order. For equal keys, the entry of the earlier cursor comes first.
#[derive(Debug)]
pub struct Merge {
    cursors: Vec<RunCursor>,
    /// A heap of the positioned cursors, with the next cursor to read on top. Each element holds the [`head`] of the
    /// cursor's key and the cursor's index.
    heap: Vec<(u128, usize)>,
    forward: bool,
}

impl Merge {
    /// Merges cursors that are already positioned. All of them move in the same direction.
    pub fn new(cursors: Vec<RunCursor>, forward: bool) -> Self {
        let heap =
            cursors.iter().enumerate().filter_map(|(number, cursor)| Some((head(cursor.key()?), number))).collect();
        let mut merge = Self { cursors, heap, forward };
        for position in (0..merge.heap.len() / 2).rev() {
            merge.sift_down(position);
        }
        merge
    }

    /// Merges whole runs, starting at their first keys.
    pub fn of_runs<'r>(runs: impl IntoIterator<Item = &'r Arc<Run>>) -> Result<Self, SpillError> {
        let cursors = runs.into_iter().map(|run| {
            let mut cursor = run.cursor();
            cursor.seek_from(std::ops::Bound::Unbounded)?;
            Ok(cursor)
        });
        Ok(Self::new(cursors.collect::<Result<_, SpillError>>()?, true))
    }

    /// Returns the current entry.
    pub fn entry(&self) -> Option<(&[u8], Option<&[u8]>)> {
        self.cursors[self.heap.first()?.1].entry()
    }

    /// Moves past the current entry.
    pub fn advance(&mut self) -> Result<(), SpillError> {
        let Some(&(_, top)) = self.heap.first() else { return Ok(()) };
        let cursor = &mut self.cursors[top];
        if self.forward {
            cursor.forward()?
        } else {
            cursor.backward()?
        }
        match cursor.key() {
            Some(key) => self.heap[0].0 = head(key),
            None => _ = self.heap.swap_remove(0),
        }
        self.sift_down(0);
        Ok(())
    }

    /// Moves past all entries with the current key.
    pub fn advance_key(&mut self) -> Result<(), SpillError> {
        let Some((key, _)) = self.entry() else { return Ok(()) };
        if self.heap.len() == 1 {
            return self.advance();
        }
        let key = key.to_vec();
        while self.entry().is_some_and(|(next, _)| next == key) {
            self.advance()?;
        }
        Ok(())
    }

    fn comes_before(&self, a: usize, b: usize) -> bool {
        let (a_head, a) = self.heap[a];
        let (b_head, b) = self.heap[b];
        let order = a_head.cmp(&b_head).then_with(|| self.cursors[a].key().cmp(&self.cursors[b].key()));
        let order = if self.forward { order } else { order.reverse() };
        order.then(a.cmp(&b)).is_lt()
    }

    fn sift_down(&mut self, mut at: usize) {
        loop {
            let child = 2 * at + 1;
            if child >= self.heap.len() {
                return;
            }
            let right = child + 1;
            let first = if right < self.heap.len() && self.comes_before(right, child) { right } else { child };
            if !self.comes_before(first, at) {
                return;
            }
            self.heap.swap(at, first);
            at = first;
        }
    }
}

/// The first bytes of a key, padded with zeros, as a number. It decides most comparisons.
fn head(key: &[u8]) -> u128 {
    if let Some(head) = key.first_chunk() {
        return u128::from_be_bytes(*head);
    }
    let mut head = [0; size_of::<u128>()];
    head[..key.len()].copy_from_slice(key);
    u128::from_be_bytes(head)
}
