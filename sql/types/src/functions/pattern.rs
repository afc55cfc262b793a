//! Regular expressions as PostgreSQL has them: its syntax (`translate`), and the longest of the matches that begin
//! first.
//!
//! The `regex` crate finds where a match begins, in linear time. It takes the first alternative, though: where that may
//! not be the longest, `fancy-regex` looks for the end from there. It alone handles back references and look-ahead. A
//! pattern that mixes greedy and lazy parts takes its longest or shortest match as a whole (`greediness`), found by a
//! Pike VM. The libraries choose groups as Perl does, so `groups` finds them anew where that may differ.

mod greediness;
mod groups;
mod scan;
mod translate;

use std::sync::Arc;

use hashbrown::HashMap;
use parking_lot::Mutex;
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::{Anchored, Input, MatchKind};
use smallvec::SmallVec;

use crate::error::{Result, SqlError, SqlState};
use crate::supervision::poll;
use groups::GroupFinder;
use scan::Scanner;
pub use translate::Options;
use translate::translate;

/// Begin and end of the match and of each group in it.
pub type Found = SmallVec<[Option<(usize, usize)>; 4]>;

/// The longest pattern. Compiling does not poll the interrupt, and takes several hundred bytes for each byte of the pattern.
const MAX_PATTERN_BYTES: usize = 256 << 10;

/// A compiled regular expression.
pub struct Pattern {
    /// Absent for back references and look-ahead.
    linear: Option<regex::Regex>,
    /// Where the first alternative may not be the longest match.
    backtracking: Option<fancy_regex::Regex>,
    /// For greedy and lazy parts together: the automaton, and whether the shortest match counts.
    mixed: Option<(PikeVM, bool)>,
    /// Where the libraries may choose other groups than PostgreSQL.
    groups: Option<GroupFinder>,
    /// For searches that may take long.
    scanner: Scanner,
}

#[cold]
pub(super) fn invalid(reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {reason}"))
}

#[cold]
fn too_complex(_: fancy_regex::Error) -> SqlError {
    SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, "regular expression failed: regular expression is too complex")
}

impl Pattern {
    /// Compiles a pattern, or finds it among those that were used lately.
    pub fn new(pattern: &str, options: Options) -> Result<Arc<Pattern>> {
        const KEPT: usize = 256;
        /// The most [`Scanner::weight`] of the kept patterns together. Their memory grows with it.
        const KEPT_WEIGHT: usize = 64 << 10;
        type Compiled = HashMap<(String, Options), Arc<Pattern>>;
        poll()?;
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(invalid("regular expression is too complex"));
        }
        static COMPILED: Mutex<Option<Compiled>> = Mutex::new(None);
        let key = (pattern.to_owned(), options);
        if let Some(found) = COMPILED.lock().as_ref().and_then(|compiled| compiled.get(&key)) {
            return Ok(found.clone());
        }
        let compiled_now = Arc::new(Self::compile(pattern, options)?);
        let mut compiled = COMPILED.lock();
        let compiled = compiled.get_or_insert_default();
        let kept_weight: usize = compiled.iter().map(|(key, kept)| key.0.len() + kept.scanner.weight()).sum();
        if compiled.len() >= KEPT || kept_weight > KEPT_WEIGHT {
            compiled.clear();
        }
        compiled.insert(key, compiled_now.clone());
        Ok(compiled_now)
    }

    fn compile(pattern: &str, options: Options) -> Result<Pattern> {
        const SIZE_LIMIT: usize = 8 << 20;
        let translated = translate(pattern, options)?;
        let linear = if translated.backtracks {
            None
        } else {
            let built = regex::RegexBuilder::new(&translated.text).size_limit(SIZE_LIMIT).build();
            Some(built.map_err(|_| invalid("regular expression is too complex"))?)
        };
        let backtracking = if translated.backtracks || translated.ambiguous && !translated.lazy {
            let mut builder = fancy_regex::RegexBuilder::new(&translated.text);
            let built = builder.leftmost_longest(!translated.lazy).delegate_size_limit(SIZE_LIMIT).build();
            Some(built.map_err(|_| invalid("regular expression is too complex"))?)
        } else {
            None
        };
        let has_greedy_part = translated.ambiguous || translated.greediness.has_greedy_quantifier();
        let mixed = if translated.lazy && has_greedy_part && !translated.backtracks {
            let built =
                PikeVM::builder().configure(PikeVM::config().match_kind(MatchKind::All)).build(&translated.text);
            Some((
                built.map_err(|_| invalid("regular expression is too complex"))?,
                translated.greediness.prefers_shortest(),
            ))
        } else {
            None
        };
        let groups = (linear.is_some() && backtracking.is_some()).then(|| GroupFinder::new(translated.text.clone()));
        Ok(Pattern {
            linear,
            backtracking,
            mixed,
            groups,
            scanner: Scanner::new(translated.text, translated.backtracks),
        })
    }

    /// Whether it matches anywhere.
    pub fn is_match(&self, text: &str) -> Result<bool> {
        if let Some(is_match) = self.scanner.decide(text, 0, true)? {
            return Ok(is_match);
        }
        match (&self.linear, &self.backtracking) {
            (Some(linear), _) => Ok(linear.is_match(text)),
            (None, Some(backtracking)) => backtracking.is_match(text).map_err(too_complex),
            (None, None) => Ok(false),
        }
    }

    /// The first match that begins at `from` or behind it.
    pub fn find(&self, text: &str, from: usize) -> Result<Option<Found>> {
        poll()?;
        if self.scanner.decide(text, from, false)? == Some(false) {
            return Ok(None);
        }
        if let (Some(linear), Some((automaton, shortest))) = (&self.linear, &self.mixed) {
            return Ok(linear.find_at(text, from).map(|found| {
                let input = Input::new(text).range(found.start()..).anchored(Anchored::Yes).earliest(*shortest);
                let mut groups = automaton.create_captures();
                automaton.search(&mut automaton.create_cache(), &input, &mut groups);
                groups.iter().map(|group| group.map(|span| (span.start, span.end))).collect()
            }));
        }
        let Some(backtracking) = &self.backtracking else {
            let captures = self.linear.as_ref().and_then(|linear| linear.captures_at(text, from));
            return Ok(captures.map(|found| {
                (0..found.len()).map(|group| found.get(group).map(|group| (group.start(), group.end()))).collect()
            }));
        };
        let start = match &self.linear {
            None => from,
            Some(linear) => match linear.find_at(text, from) {
                None => return Ok(None),
                Some(found) => found.start(),
            },
        };
        let Some(found) = backtracking.captures_from_pos(text, start).map_err(too_complex)? else { return Ok(None) };
        let mut found: Found = found.iter().map(|group| group.map(|group| (group.start(), group.end()))).collect();
        if let Some(groups) = &self.groups {
            groups.correct(text, &mut found)?;
        }
        Ok(Some(found))
    }

    /// All matches from `from` on; after an empty one the search goes on one character further.
    pub fn find_all(&self, text: &str, from: usize) -> Result<Vec<Found>> {
        let (mut all, mut at) = (Vec::new(), from);
        while at <= text.len() {
            let Some(found) = self.find(text, at)? else { break };
            let (start, end) = found[0].unwrap_or((at, at));
            at = if end > start { end } else { end + text[end..].chars().next().map_or(1, char::len_utf8) };
            all.push(found);
        }
        Ok(all)
    }
}
