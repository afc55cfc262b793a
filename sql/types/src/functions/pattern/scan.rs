//! A search that polls the interrupt. The time of a search is up to the product of the sizes of text and pattern, and the
//! libraries cannot be stopped. Where that product is large, a lazy DFA is stepped over the text first. It answers whether there is a
//! match; only then do the libraries look for its place and its groups, in the part of the text that the DFA has already read.

use std::sync::OnceLock;

use parking_lot::Mutex;
use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};

use crate::error::Result;
use crate::supervision::poll;

/// The product of text bytes and weight that is searched without polling: about 100 ms at worst.
const UNPOLLED_STEPS: usize = 1 << 24;
/// The size limit of a compiled pattern keeps its automaton below this number of states.
const MAX_WEIGHT: usize = 1 << 19;

pub(super) struct Scanner {
    /// The pattern in the syntax of the `regex` crate.
    pattern: String,
    weight: usize,
    /// `None` for a pattern that no DFA matches. Boxed: few patterns ever need one.
    automaton: OnceLock<Option<Box<DFA>>>,
    /// The states that the last search has computed.
    cache: Mutex<Option<Box<Cache>>>,
}

impl Scanner {
    pub fn new(pattern: String, backtracks: bool) -> Self {
        let automaton = if backtracks { OnceLock::from(None) } else { OnceLock::new() };
        Self { weight: weight(&pattern), pattern, automaton, cache: Mutex::new(None) }
    }

    /// An estimate of the states that can be active at once.
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// Whether a match begins at `from` or later. `None` if the search is short, or beyond a DFA: with back references, look-around,
    /// or word boundaries in text that is not ASCII. Unless `earliest`, it reads to the end of the match.
    #[inline]
    pub fn decide(&self, text: &str, from: usize, earliest: bool) -> Result<Option<bool>> {
        if text.len().saturating_sub(from).saturating_mul(self.weight) <= UNPOLLED_STEPS {
            return Ok(None);
        }
        let config = DFA::config().unicode_word_boundary(true).skip_cache_capacity_check(true);
        let build = || DFA::builder().configure(config).build(&self.pattern).ok().map(Box::new);
        let Some(automaton) = self.automaton.get_or_init(build) else { return Ok(None) };
        let kept = self.cache.lock().take();
        let mut cache = kept.unwrap_or_else(|| Box::new(automaton.create_cache()));
        let found = scan(automaton, &mut cache, text, from, earliest);
        *self.cache.lock() = Some(cache);
        found
    }
}

fn scan(automaton: &DFA, cache: &mut Cache, text: &str, from: usize, earliest: bool) -> Result<Option<bool>> {
    let Ok(mut state) = automaton.start_state_forward(cache, &Input::new(text).range(from..)) else { return Ok(None) };
    let mut is_match = false;
    for (at, byte) in text.bytes().enumerate().skip(from) {
        poll()?;
        let Ok(next) = automaton.next_state(cache, state, byte) else { return Ok(None) };
        state = next;
        if state.is_tagged() {
            // A match shows one byte late. An empty one inside a character does not count.
            is_match |= state.is_match() && text.is_char_boundary(at);
            if state.is_quit() || state.is_match() && !is_match {
                return Ok(None);
            }
            if state.is_dead() || is_match && earliest {
                return Ok(Some(is_match));
            }
        }
    }
    Ok(automaton.next_eoi_state(cache, state).ok().map(|last| is_match || last.is_match()))
}

/// The length of the pattern with its counted repetitions written out.
fn weight(pattern: &str) -> usize {
    // The weights of the enclosing groups so far, of this group, and of its last atom.
    let (mut outer, mut group, mut atom) = (Vec::new(), 0usize, 0usize);
    let mut rest = pattern.chars();
    while let Some(next) = rest.next() {
        let added = match next {
            '(' => {
                outer.push(std::mem::take(&mut group));
                0
            }
            ')' => std::mem::replace(&mut group, outer.pop().unwrap_or(0)),
            '\\' => {
                // The braces of `\x{…}` and `\p{…}` are no repetition.
                if rest.next().is_some_and(char::is_alphabetic) && rest.as_str().starts_with('{') {
                    rest.find(|next| *next == '}');
                }
                1
            }
            '{' => {
                let bounds = rest.as_str().split(|next: char| !next.is_ascii_digit()).take(2);
                let times = bounds.filter_map(|bound| bound.parse::<usize>().ok()).max().unwrap_or(1);
                atom.saturating_mul(times)
            }
            _ => 1,
        };
        atom = added.min(MAX_WEIGHT);
        group = (group + atom).min(MAX_WEIGHT);
    }
    (group + outer.iter().sum::<usize>()).clamp(1, MAX_WEIGHT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_polled_search_agrees_with_the_library() {
        for pattern in ["", "a*b|a", "^b", "c$", "(?m)^c", r"\bb", r"\B", "é{2}", "(?i)AB", "x"] {
            let (library, mut scanner) = (regex::Regex::new(pattern).unwrap(), Scanner::new(pattern.into(), false));
            scanner.weight = usize::MAX;
            for text in ["ab", "a b\nc", "bééc", "aé"] {
                for (from, earliest) in [(0, true), (0, false), (1, false)] {
                    let found = scanner.decide(text, from, earliest).unwrap();
                    assert!(found.is_some() || !text.is_ascii(), "{pattern} {text}");
                    let expected = library.is_match_at(text, from);
                    assert_eq!(found.unwrap_or(expected), expected, "{pattern} {text} {from}");
                }
            }
        }
    }

    #[test]
    fn repetitions_multiply_the_weight() {
        assert!(weight(r"a\x{100}b") < 10);
        assert!((10_000..20_000).contains(&weight("(a{1,100}){100}")));
    }
}
