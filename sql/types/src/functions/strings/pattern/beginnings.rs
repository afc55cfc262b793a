//! The fixed texts with which the matches of an anchored regular expression begin.

use alluvium_base::error::Result;
use alluvium_base::supervision::descend;

use super::tree::{Anchor, Kind, Node};
use super::{MAX_PATTERN_BYTES, Options, syntax, too_complex};

/// The most beginnings of one pattern. Alternatives that would give more end the beginnings before them.
const MAX_BEGINNINGS: usize = 64;
/// The length at which a beginning is cut off.
const MAX_BEGINNING_BYTES: usize = 1024;

/// The fixed beginning of the texts that match one way through a pattern.
#[derive(Clone)]
pub(crate) struct Beginning {
    pub text: String,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Neither a character nor `^` has been passed.
    Unanchored,
    /// The beginning holds all characters up to this place in the pattern.
    Growing,
    /// Any characters may follow.
    Stopped,
    /// No character may follow.
    Whole,
}

impl Beginning {
    /// Returns whether the beginning is the whole text.
    pub fn is_whole(&self) -> bool {
        self.state == State::Whole
    }

    fn is_open(&self) -> bool {
        matches!(self.state, State::Unanchored | State::Growing)
    }

    /// Passes a part of the pattern that is not examined further.
    fn pass(&mut self, part: &Kind) {
        match (self.state, part) {
            (State::Stopped | State::Whole, _) => {}
            (_, Kind::Anchor(Anchor::TextStart)) => self.state = State::Growing,
            (State::Growing, Kind::Anchor(Anchor::TextEnd)) => self.state = State::Whole,
            // A constraint consumes nothing. Without it, the pattern only has more matches.
            (_, Kind::Anchor(_) | Kind::Around { .. }) => {}
            (State::Growing, _) if self.text.len() >= MAX_BEGINNING_BYTES => self.state = State::Stopped,
            (State::Growing, _) if let Some(character) = only_character(part) => self.text.push(character),
            _ => self.state = State::Stopped,
        }
    }
}

/// Returns beginnings of which every text that matches a pattern has at least one. A beginning may be empty. Fails with 2201B if
/// the pattern is invalid.
pub(crate) fn beginnings(pattern: &str, mut options: Options) -> Result<Vec<Beginning>> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(too_complex());
    }
    let (tree, _) = syntax::parse(options.take_prefixes(pattern)?, options)?;
    let mut found = vec![Beginning { text: String::new(), state: State::Unanchored }];
    extend(&mut found, &tree)?;
    Ok(found)
}

fn extend(found: &mut Vec<Beginning>, node: &Node) -> Result<()> {
    descend()?;
    match &node.kind {
        _ if !found.iter().any(Beginning::is_open) => return Ok(()),
        Kind::Group(_, inner) => return extend(found, inner),
        Kind::Sequence(parts) => return parts.iter().try_for_each(|part| extend(found, part)),
        Kind::Alternatives(branches) if let Some(all) = through_branches(found, branches)? => {
            *found = all;
            return Ok(());
        }
        // The first repetition is certain.
        Kind::Repetition(bounds, inner) if bounds.least > 0 => extend(found, inner)?,
        _ => {}
    }
    found.iter_mut().for_each(|beginning| beginning.pass(&node.kind));
    Ok(())
}

/// Extends the beginnings by each branch. Returns `None` if the results are too many.
fn through_branches(found: &[Beginning], branches: &[Node]) -> Result<Option<Vec<Beginning>>> {
    let mut all = Vec::new();
    for branch in branches {
        let mut own = found.to_vec();
        extend(&mut own, branch)?;
        all.append(&mut own);
        if all.len() > MAX_BEGINNINGS {
            return Ok(None);
        }
    }
    Ok(Some(all))
}

/// Returns the character that a literal or a bracket expression such as `[.]` stands for.
fn only_character(part: &Kind) -> Option<char> {
    match part {
        Kind::Char(character) => Some(*character),
        Kind::Set(set) if let [range] = set.class.ranges() => (range.start() == range.end()).then(|| range.start()),
        _ => None,
    }
}
