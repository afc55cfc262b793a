//! Regular expressions with PostgreSQL's syntax and matching rules (its manual, "POSIX Regular Expressions").
//!
//! A pattern is parsed (`syntax`) and compiled into a nondeterministic automaton (`automaton`). Its simulation (`simulation`) finds
//! the first match, and `groups` divides the match among the groups and checks back references. All of these poll the interrupt.
//! The `regex-automata` crate is faster but has Perl's rules and cannot be interrupted; `prefilter` uses it where neither matters.

mod automaton;
mod beginnings;
mod classes;
mod escapes;
mod groups;
mod options;
mod prefilter;
mod simulation;
mod syntax;
#[cfg(test)]
mod tests;
mod tree;
mod trigrams;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::poll;
use automaton::Automaton;
pub(crate) use beginnings::beginnings;
pub use classes::Classes;
pub(crate) use classes::{UNICODE_VERSION, is_assigned};
use hashbrown::{Equivalent, HashMap};
pub use options::Options;
use parking_lot::Mutex;
use prefilter::{Outcome, Prefilter};
use simulation::Simulation;
use smallvec::SmallVec;
pub use trigrams::required_trigrams;

/// Byte offsets of the start and the end of a match, and then of each group.
pub type Found = SmallVec<Option<(usize, usize)>, 4>;

/// The longest pattern. Its syntax tree takes about a hundred bytes for each byte.
const MAX_PATTERN_BYTES: usize = 256 << 10;
/// The maximum number of patterns in the cache. `CACHED_BYTES` limits their memory.
const CACHED_PATTERNS: usize = 256;
const CACHED_BYTES: usize = 16 << 20;

/// A compiled regular expression.
pub struct Pattern {
    automaton: Automaton,
    prefilter: Option<Prefilter>,
    /// The number of capturing groups.
    groups: usize,
    options: Options,
}

#[cold]
fn invalid(reason: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {reason}"))
}

#[cold]
fn too_complex() -> SqlError {
    invalid("regular expression is too complex")
}

#[derive(Default)]
struct Cache {
    patterns: HashMap<(String, Options), Arc<Pattern>>,
    bytes: usize,
}

static CACHE: Mutex<Option<Cache>> = Mutex::new(None);

/// Counts the memory of a new pattern, or of one that has grown. A full cache is emptied first.
fn grow_cache(bytes: usize, new: Option<((String, Options), Arc<Pattern>)>) {
    let mut guard = CACHE.lock();
    let cache = guard.get_or_insert_default();
    let is_full = new.is_some() && cache.patterns.len() >= CACHED_PATTERNS || cache.bytes > CACHED_BYTES;
    let evicted = is_full.then(|| std::mem::take(cache));
    cache.bytes += bytes;
    cache.patterns.extend(new);
    drop((guard, evicted));
}

/// A borrowed key of the cache. It has the hash of the owned one.
#[derive(Hash)]
struct Key<'a>(&'a str, Options);

impl Equivalent<(String, Options)> for Key<'_> {
    fn equivalent(&self, key: &(String, Options)) -> bool {
        let (pattern, options) = key;
        self.0 == pattern.as_str() && self.1 == *options
    }
}

impl Pattern {
    /// Compiles a pattern, or finds it in the cache of the process. Fails with 2201B if it is invalid or too large.
    pub fn new(pattern: &str, options: Options) -> Result<Arc<Pattern>> {
        poll()?;
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(too_complex());
        }
        if let Some(found) = CACHE.lock().as_ref().and_then(|cache| cache.patterns.get(&Key(pattern, options))) {
            return Ok(found.clone());
        }
        let compiled = Arc::new(Self::compile(pattern, options)?);
        let bytes = pattern.len() + compiled.automaton.memory_bytes();
        grow_cache(bytes, Some(((pattern.to_owned(), options), compiled.clone())));
        Ok(compiled)
    }

    fn compile(pattern: &str, mut options: Options) -> Result<Pattern> {
        let (tree, groups) = syntax::parse(options.take_prefixes(pattern)?, options)?;
        let automaton = Automaton::new(&tree)?;
        let prefilter = Prefilter::new(&tree, automaton.states());
        Ok(Pattern { automaton, prefilter, groups, options })
    }

    /// Returns whether the pattern matches anywhere in the text.
    pub fn is_match(&self, text: &str) -> Result<bool> {
        let mut matches = self.matches(text, 0);
        if let Some(prefilter) = matches.prefilter
            && let Some(is_match) = prefilter.is_match(text)?
        {
            return Ok(is_match);
        }
        match self.automaton.has_back_references {
            true => Ok(matches.search()?.is_some()),
            false => Ok(matches.simulation.first_start(0, true)?.is_some()),
        }
    }

    /// The first match that begins at the byte `from` or after it.
    pub fn find(&self, text: &str, from: usize) -> Result<Option<Found>> {
        self.matches(text, from).next().transpose()
    }

    /// All matches from the byte `from` on. After an empty one the search continues one character further.
    pub fn matches<'a>(&'a self, text: &'a str, from: usize) -> Matches<'a> {
        let applies = |prefilter: &&Prefilter| {
            !prefilter.has_word_anchors || self.options.classes == Classes::Ascii || text.is_ascii()
        };
        Matches {
            pattern: self,
            prefilter: self.prefilter.as_ref().filter(applies),
            simulation: Simulation::new(&self.automaton, text, self.options),
            from,
        }
    }
}

/// The matches of a pattern in a text.
pub struct Matches<'a> {
    pattern: &'a Pattern,
    prefilter: Option<&'a Prefilter>,
    simulation: Simulation<'a>,
    from: usize,
}

impl Matches<'_> {
    /// The position one character after `at`, which may be the end of the text.
    fn after(&self, at: usize) -> usize {
        at + self.simulation.text[at..].chars().next().map_or(1, char::len_utf8)
    }

    fn search(&mut self) -> Result<Option<Found>> {
        let text = self.simulation.text;
        while self.from <= text.len() {
            poll()?;
            let mut found: Found = std::iter::repeat_n(None, self.pattern.groups + 1).collect();
            let start = match self.prefilter.map_or(Ok(Outcome::Unknown), |it| it.find(text, self.from, &mut found))? {
                Outcome::Complete => return Ok(Some(found)),
                Outcome::StartsAt(start) => Some(start),
                Outcome::NoMatch => None,
                Outcome::Unknown => self.simulation.first_start(self.from, false)?,
            };
            let Some(start) = start else { break };
            if self.simulation.match_at(start, &mut found)? {
                return Ok(Some(found));
            }
            self.from = self.after(start);
        }
        Ok(None)
    }
}

impl Iterator for Matches<'_> {
    type Item = Result<Found>;

    fn next(&mut self) -> Option<Self::Item> {
        let found = self.search();
        self.from = match found.as_ref().ok().and_then(|found| found.as_ref()?[0]) {
            Some((start, end)) if end > start => end,
            Some((_, end)) => self.after(end),
            None => usize::MAX,
        };
        found.transpose()
    }
}
