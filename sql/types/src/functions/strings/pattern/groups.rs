//! Division of a match among its groups.
//!
//! A match is divided from the outside in and from left to right: each part takes the longest text, or if it is lazy the shortest,
//! that lets the rest match. Only the last repetition sets groups. The automaton says which divisions are possible, so the first
//! one succeeds unless a back reference rejects it.

use std::ops::Range;

use alluvium_base::error::Result;
use alluvium_base::supervision::descend;
use hashbrown::HashSet;

use super::Found;
use super::automaton::{Fragment, Part, Structure};
use super::classes::cases;
use super::simulation::Simulation;
use super::tree::{Bounds, Direction};

impl Simulation<'_> {
    /// Fills in the match that starts at a position. Returns false if there is none.
    pub fn match_at(&mut self, start: usize, found: &mut Found) -> Result<bool> {
        let root = &self.automaton.root;
        let may_fail = self.automaton.has_back_references;
        let mut ends = Vec::new();
        self.run(root.fragment, Direction::Forward, start, self.text.len(), &mut |end| {
            if !may_fail {
                ends.clear();
            }
            ends.push(end);
            may_fail || !root.is_lazy
        })?;
        self.first_of(ends, root.is_lazy, found, |this, end, found| {
            found[0] = Some((start, end));
            this.assign(root, start..end, found)
        })
    }

    /// Tries ascending positions in the order of preference. An attempt that fails leaves no groups behind.
    fn first_of(
        &mut self,
        mut positions: Vec<usize>,
        is_lazy: bool,
        found: &mut Found,
        mut attempt: impl FnMut(&mut Self, usize, &mut Found) -> Result<bool>,
    ) -> Result<bool> {
        if !is_lazy {
            positions.reverse();
        }
        let before = self.automaton.has_back_references.then(|| found.clone());
        for position in positions {
            if attempt(self, position, found)? {
                return Ok(true);
            }
            before.iter().for_each(|before| found.clone_from(before));
        }
        Ok(false)
    }

    /// The positions between `from` and `limit` at which a match of a fragment is complete, in the order of reading.
    fn ends(&mut self, fragment: Fragment, direction: Direction, from: usize, limit: usize) -> Result<Vec<usize>> {
        let mut ends = Vec::new();
        self.run(fragment, direction, from, limit, &mut |end| {
            ends.push(end);
            true
        })?;
        Ok(ends)
    }

    /// Sets the capture groups of a subexpression that matches exactly `span`. Returns whether its back references
    /// match.
    fn assign(&mut self, part: &Part, span: Range<usize>, found: &mut Found) -> Result<bool> {
        descend()?;
        match &part.structure {
            Structure::Plain => Ok(true),
            Structure::Capture(number, inner) => {
                found[*number] = Some((span.start, span.end));
                self.assign(inner, span, found)
            }
            Structure::Sequence(parts) => self.sequence(parts, span, found),
            Structure::Alternatives(parts) => {
                self.first_of((0..parts.len()).collect(), true, found, |this, at, found| {
                    let ends = this.ends(parts[at].fragment, Direction::Forward, span.start, span.end)?;
                    Ok(ends.last() == Some(&span.end) && this.assign(&parts[at], span.clone(), found)?)
                })
            }
            Structure::Repetition(bounds, once) => self.repetition(once, *bounds, span, found),
            Structure::BackReference(bounds, number) => {
                Ok(found[*number].is_some_and(|(start, end)| self.repeats(start..end, *bounds, span)))
            }
        }
    }

    fn sequence(&mut self, parts: &[Part], span: Range<usize>, found: &mut Found) -> Result<bool> {
        let first = &parts[0];
        let rest = &parts[1..];
        let (Some(second), Some(last)) = (rest.first(), rest.last()) else { return self.assign(first, span, found) };
        let mut splits = self.ends(first.fragment, Direction::Forward, span.start, span.end)?;
        if let [earliest, _, ..] = splits[..] {
            let fragment = Fragment { entry: second.fragment.entry, exit: last.fragment.exit };
            let starts = self.ends(fragment, Direction::Backward, span.end, earliest)?;
            splits.retain(|split| starts.binary_search_by(|start| split.cmp(start)).is_ok());
        }
        self.first_of(splits, first.is_lazy, found, |this, split, found| {
            Ok(this.assign(first, span.start..split, found)? && this.sequence(rest, split..span.end, found)?)
        })
    }

    /// Divides `span` among the repetitions of a subexpression, by a depth-first search for the end of each one. The
    /// search follows the greediness of the repeated subexpression.
    fn repetition(&mut self, once: &Part, bounds: Bounds, span: Range<usize>, found: &mut Found) -> Result<bool> {
        let may_be_absent = bounds.least == 0 && span.is_empty();
        if may_be_absent && once.is_lazy {
            return Ok(true);
        }
        let least = bounds.least.max(1) as usize;
        let most = bounds.most.map_or(usize::MAX, |most| most as usize);
        // Positions from which the end cannot be reached, each with the repetitions before it as far as their number matters.
        let mut dead_ends = HashSet::new();
        let key = |at: usize, done: usize| (at, if bounds.most.is_some() { done } else { done.min(least) });
        let text = self.text;
        let before = found.clone();
        let mut starts = vec![span.start];
        let mut rejected = None;
        while let Some(&start) = starts.last() {
            let count = starts.len();
            // A repetition is empty only where too few characters are left for the least number.
            let may_be_empty = count < least && text[start..span.end].chars().nth(least - count).is_none();
            let mut chosen = None;
            self.run(once.fragment, Direction::Forward, start, span.end, &mut |end| {
                let is_new = rejected.is_none_or(|last| if once.is_lazy { end > last } else { end < last });
                let is_possible = match end == span.end {
                    true => count >= least,
                    false => count < most && (end > start || may_be_empty) && !dead_ends.contains(&key(end, count)),
                };
                chosen = (is_new && is_possible).then_some(end).or(chosen);
                !once.is_lazy || chosen.is_none()
            })?;
            let Some(end) = chosen else {
                dead_ends.insert(key(start, count - 1));
                rejected = starts.pop();
                continue;
            };
            if end == span.end || self.automaton.has_back_references {
                found.clone_from(&before);
                if !self.assign(once, start..end, found)? {
                    rejected = Some(end);
                    continue;
                }
            }
            if end == span.end {
                return Ok(true);
            }
            starts.push(end);
            rejected = None;
        }
        found.clone_from(&before);
        Ok(may_be_absent)
    }

    /// Whether `span` consists of repetitions of the text of a group.
    fn repeats(&self, group: Range<usize>, Bounds { least, most }: Bounds, span: Range<usize>) -> bool {
        let group = &self.text[group];
        let text = &self.text[span];
        if group.is_empty() {
            return text.is_empty();
        }
        let fold = |character| if self.options.ignore_case { cases(character, self.options)[0] } else { character };
        let mut rest = text.chars();
        let mut count = 0u32;
        while !rest.as_str().is_empty() {
            if !group.chars().all(|expected| rest.next().map(fold) == Some(fold(expected))) {
                return false;
            }
            count += 1;
        }
        count >= least && most.is_none_or(|most| count <= most)
    }
}
