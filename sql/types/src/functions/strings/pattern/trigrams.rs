//! The trigrams that every match of a regular expression contains.
//!
//! The syntax tree is walked from left to right with the set of *tails*, the pairs of characters that may precede the current
//! position. If all tails and all possible next characters are known, the text has one of the trigrams that they form. As in
//! [`crate::functions::extensions::trigram`], letters are in lower case, and every character between words counts as a blank.

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use super::tree::{Anchor, Bounds, Kind, Node};
use super::{MAX_PATTERN_BYTES, Options, syntax, too_complex};
use crate::functions::extensions::trigram::Trigram;
use crate::functions::strings::string::lower_character;
use crate::required::Required;
use crate::text::characters;

/// The most members of a bracket expression that are listed. A larger set counts as an unknown character.
const MAX_MEMBERS: usize = 32;
/// The most tails, and the most alternative trigrams, at one position.
const MAX_CHOICES: usize = 16;
/// The most nodes and trigrams of one walk. The rest of the pattern then counts as unknown text.
const MAX_STEPS: usize = 8192;
/// The most repetitions of a subexpression that are walked. Further ones form no new trigrams.
const MAX_REPETITIONS: u32 = 3;

/// The two characters before a position. `None` stands for any character.
type Tail = [Option<char>; 2];
type Tails = BTreeSet<Tail>;

const UNKNOWN: Tail = [None; 2];
const BEFORE_WORD: Tail = [Some(' '); 2];

/// Returns the trigrams that a text must have to match a pattern. Fails with 2201B if the pattern is invalid.
pub fn required_trigrams(pattern: &str, ignore_case: bool) -> Result<Required<Trigram>> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(too_complex());
    }
    let mut options = Options { ignore_case, ..Options::default() };
    let (tree, _) = syntax::parse(options.take_prefixes(pattern)?, options)?;
    Walk { tails: [UNKNOWN].into(), steps: 0 }.node(&tree)
}

/// A position in the pattern. Each method returns the condition of the part that it passes.
struct Walk {
    tails: Tails,
    steps: usize,
}

impl Walk {
    fn node(&mut self, node: &Node) -> Result<Required<Trigram>> {
        alluvium_base::supervision::descend()?;
        self.steps += 1;
        Ok(match &node.kind {
            _ if self.steps > MAX_STEPS => self.unknown_text(),
            Kind::Char(character) => self.one_of(&[*character]),
            Kind::Set(set) => {
                let members = set.class.iter().flat_map(|range| range.start()..=range.end());
                let members: Vec<char> = members.take(MAX_MEMBERS + 1).collect();
                if members.len() > MAX_MEMBERS { self.unknown_text() } else { self.one_of(&members) }
            }
            Kind::Anchor(Anchor::TextStart | Anchor::LineStart) => {
                self.tails = [BEFORE_WORD].into();
                Required::NO_CONDITION
            }
            Kind::Anchor(Anchor::TextEnd | Anchor::LineEnd) => self.trigrams_ending_in(&[' '].into()),
            // The words of a pattern depend on the locale, and need not be those of the index.
            Kind::Anchor(_) | Kind::Around { .. } => Required::NO_CONDITION,
            Kind::BackReference(..) => self.unknown_text(),
            Kind::Group(_, inner) => self.node(inner)?,
            Kind::Repetition(bounds, inner) => self.repetition(*bounds, inner)?,
            Kind::Sequence(nodes) => {
                Required::all(nodes.iter().map(|node| self.node(node)).collect::<Result<Vec<_>>>()?)
            }
            Kind::Alternatives(nodes) => self.alternatives(nodes)?,
        })
    }

    fn unknown_text(&mut self) -> Required<Trigram> {
        self.tails = [UNKNOWN].into();
        Required::NO_CONDITION
    }

    fn one_of(&mut self, characters: &[char]) -> Required<Trigram> {
        let indexed =
            |character: &char| if characters::is_alphanumeric(*character) { lower_character(*character) } else { ' ' };
        let characters: BTreeSet<char> = characters.iter().map(indexed).collect();
        let required = self.trigrams_ending_in(&characters);
        let mut tails = Tails::new();
        for next in characters {
            tails.extend(self.tails.iter().map(|tail| if next == ' ' { BEFORE_WORD } else { [tail[1], Some(next)] }));
        }
        self.set_tails(tails);
        required
    }

    fn trigrams_ending_in(&mut self, characters: &BTreeSet<char>) -> Required<Trigram> {
        let count = self.tails.len() * characters.len();
        if count > MAX_CHOICES {
            return Required::NO_CONDITION;
        }
        self.steps += count;
        let trigram = |tail: Tail, next: char| match tail {
            // No trigram ends in two blanks.
            [Some(first), Some(second)] if second != ' ' || next != ' ' => Required::Part([first, second, next]),
            _ => Required::NO_CONDITION,
        };
        Required::any(self.tails.iter().flat_map(|tail| characters.iter().map(move |next| trigram(*tail, *next))))
    }

    fn alternatives(&mut self, nodes: &[Node]) -> Result<Required<Trigram>> {
        let before = self.tails.clone();
        let mut after = Tails::new();
        let mut conditions = Vec::new();
        for node in nodes {
            self.tails.clone_from(&before);
            conditions.push(self.node(node)?);
            after.extend(&self.tails);
        }
        self.set_tails(after);
        Ok(Required::any(conditions))
    }

    fn repetition(&mut self, bounds: Bounds, inner: &Node) -> Result<Required<Trigram>> {
        let certain = bounds.least.min(MAX_REPETITIONS);
        let conditions = (0..certain).map(|_| self.node(inner)).collect::<Result<Vec<_>>>()?;
        let further = bounds.most.unwrap_or(u32::MAX).saturating_sub(certain);
        let mut after = self.tails.clone();
        if further >= 1 {
            self.node(inner)?;
            after.extend(&self.tails);
        }
        // Any longer match ends in two repetitions, whatever precedes them.
        if further >= 2 {
            self.unknown_text();
            self.node(inner)?;
            self.node(inner)?;
            after.extend(&self.tails);
        }
        self.set_tails(after);
        Ok(Required::all(conditions))
    }

    /// Replaces the tails. If there are too many, their first and then their second characters are forgotten.
    fn set_tails(&mut self, mut tails: Tails) {
        if tails.len() > MAX_CHOICES {
            tails = tails.iter().map(|tail| [None, tail[1]]).collect();
        }
        self.tails = if tails.len() > MAX_CHOICES { [UNKNOWN].into() } else { tails };
    }
}
