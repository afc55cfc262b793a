//! Evaluation of a query on a document.

use alluvium_base::error::Result;
use alluvium_base::supervision::descend;

use super::{Node, Operand, Operator, Query, Vector};

/// The words that a query is tested on: a vector, or a stretch of a document.
pub(super) trait Document {
    /// Whether the operand matches a word.
    fn contains(&self, operand: Operand<'_>) -> bool;
    /// Returns the positions of the words that the operand matches, in any order. Returns `None` if one of these words
    /// has no positions.
    fn positions(&self, operand: Operand<'_>) -> Option<Vec<usize>>;
}

impl Document for Vector<'_> {
    fn contains(&self, operand: Operand<'_>) -> bool {
        self.find(operand).any(|entry| entry.is_stripped() || entry.positions().any(|at| operand.accepts(at.weight())))
    }

    fn positions(&self, operand: Operand<'_>) -> Option<Vec<usize>> {
        let mut found = Vec::new();
        for entry in self.find(operand) {
            if entry.is_stripped() {
                return None;
            }
            found.extend(entry.positions().filter(|at| operand.accepts(at.weight())).map(|at| at.number()));
        }
        Some(found)
    }
}

/// Whether a document matches. A phrase does not match words without positions.
pub(super) fn matches(query: Query<'_>, document: &impl Document) -> Result<bool> {
    descend()?;
    Ok(match query.node() {
        Node::Empty => false,
        Node::Operand(operand) => document.contains(operand),
        Node::Not(operand) => !matches(operand, document)?,
        Node::Binary(Operator::And, left, right) => matches(left, document)? && matches(right, document)?,
        Node::Binary(Operator::Or, left, right) => matches(left, document)? || matches(right, document)?,
        Node::Binary(Operator::Phrase(_), ..) => locate(query, document)?.is_some_and(|found| !found.is_empty()),
    })
}

/// The set of positions at which matches of a part of a phrase end.
#[derive(Default)]
struct Matches {
    /// The listed positions, in ascending order and without duplicates.
    listed: Vec<usize>,
    /// Whether the set is all positions that are not listed.
    complement: bool,
    /// The distance from the first word of a match to its last.
    width: usize,
}

impl Matches {
    fn is_empty(&self) -> bool {
        self.listed.is_empty() && !self.complement
    }

    /// Returns whether the set contains `position` after being shifted by `shift`.
    fn has(&self, position: usize, shift: usize) -> bool {
        position.checked_sub(shift).is_some_and(|own| self.listed.binary_search(&own).is_ok()) != self.complement
    }
}

fn sorted(mut positions: Vec<usize>) -> Vec<usize> {
    positions.sort();
    positions.dedup();
    positions
}

/// The matches of a part of a phrase; `None` if they depend on a word without positions.
fn locate(query: Query<'_>, document: &impl Document) -> Result<Option<Matches>> {
    descend()?;
    let (operator, left, right) = match query.node() {
        Node::Empty => return Ok(Some(Matches::default())),
        Node::Operand(operand) => {
            return Ok(document
                .positions(operand)
                .map(|found| Matches { listed: sorted(found), ..Matches::default() }));
        }
        Node::Not(operand) => {
            return Ok(locate(operand, document)?.map(|found| Matches { complement: !found.complement, ..found }));
        }
        Node::Binary(operator, left, right) => (operator, left, right),
    };
    let is_union = operator == Operator::Or;
    let decides = |side: &Option<Matches>| !is_union && side.as_ref().is_some_and(Matches::is_empty);
    let left = locate(left, document)?;
    let right = if decides(&left) { None } else { locate(right, document)? };
    if decides(&left) || decides(&right) {
        return Ok(Some(Matches::default()));
    }
    let Some((left, right)) = left.zip(right) else { return Ok(None) };
    let [left_width, right_width] = [&left, &right].map(|side| if side.is_empty() { 0 } else { side.width });
    let (width, right_shift) = match operator {
        Operator::Phrase(distance) => (left_width + usize::from(distance) + right_width, 0),
        // The narrower operand is aligned with the beginning of the wider one.
        _ => (left_width.max(right_width), left_width.saturating_sub(right_width)),
    };
    let left_shift = width - left_width;
    let combine = |a: bool, b: bool| if is_union { a || b } else { a && b };
    let complement = combine(left.complement, right.complement);
    let candidates = left.listed.iter().map(|at| at + left_shift).chain(right.listed.iter().map(|at| at + right_shift));
    let listed = candidates.filter(|at| combine(left.has(*at, left_shift), right.has(*at, right_shift)) != complement);
    Ok(Some(Matches { listed: sorted(listed.collect()), complement, width }))
}
