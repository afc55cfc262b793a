//! Searches by the `regex-automata` crate, for small patterns without look-around and back references.
//!
//! Whether and where a match starts does not depend on the matching rules. Nor do its end and its groups, if the pattern only
//! repeats single characters and has one preference. A search of the library cannot be interrupted, so it gets a short text, or the
//! part of a long one in which a lazy DFA that polls has found a match.
//!
//! Finding groups costs far more for each byte than finding a match. A final `.*` matches any text, so the library does not get it.
//!
//! The library takes as long to compile a pattern as the simulation takes for some kilobytes. So it compiles only once the pattern has
//! been given that much text, which one that is built from a user's input seldom is.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;
use parking_lot::Mutex;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, NFA, WhichCaptures};
use regex_automata::util::primitives::NonMaxUsize;
use regex_automata::{Input, meta};
use regex_syntax::hir::{Capture, Class, Hir, HirKind, Look, Repetition};
use smallvec::SmallVec;

use super::Found;
use super::tree::{Anchor, Bounds, Kind, Node};

/// The largest product of text bytes and states that is searched without checking for interrupts: about 100 ms at
/// worst.
const UNPOLLED_STEPS: usize = 1 << 23;
/// The maximum number of nodes and character ranges in the syntax tree. With the limits on its depth and on the
/// compiled size, this keeps compilation by `regex-automata` to milliseconds.
const MAX_TREE_SIZE: usize = 1 << 14;
const MAX_TREE_DEPTH: usize = 64;
const MAX_NFA_BYTES: usize = 1 << 20;
/// The work of the simulation after which a pattern is compiled, in units of one byte of text.
const COMPILATION_WORK: usize = 4096;

/// The result of a search.
pub(super) enum Outcome {
    /// `regex-automata` has not compiled the pattern, or cannot decide without a long search.
    Unknown,
    NoMatch,
    StartsAt(usize),
    /// The match and its groups have been filled in.
    Complete,
}

/// The end of a pattern that takes all remaining text, such as `.*$` or `(.*)`.
#[derive(Clone, Copy)]
struct Tail {
    /// The number of the group that captures the tail.
    group: Option<usize>,
}

pub(super) struct Prefilter {
    /// The pattern without a final part that matches all remaining text, such as `.*$`.
    expression: Hir,
    tail: Option<Tail>,
    /// The compiled expression, once it pays. It holds `None` if the library finds it too large.
    regex: OnceLock<Option<meta::Regex>>,
    /// The work that has been left to the simulation before then.
    simulated_work: AtomicUsize,
    /// Whether `regex-automata` finds the same match end and groups as PostgreSQL.
    is_exact: bool,
    /// Whether the pattern has word boundary anchors. `regex-automata` is configured to treat only ASCII characters as
    /// word characters.
    pub has_word_anchors: bool,
    unpolled_bytes: usize,
    /// The DFA, which is built when the first long text is searched.
    dfa: OnceLock<Option<Box<DFA>>>,
    /// The states that the last search of the DFA has computed.
    cache: Mutex<Option<Box<Cache>>>,
}

#[derive(Default)]
struct Translation {
    size: usize,
    /// The number of alternations and repeated groups, for which `regex-automata` may divide a match differently from
    /// PostgreSQL.
    ambiguities: usize,
}

impl Translation {
    fn node(&mut self, node: &Node, depth: usize) -> Option<Hir> {
        self.size += if let Kind::Set(set) = &node.kind { set.class.ranges().len() } else { 1 };
        if self.size > MAX_TREE_SIZE || depth > MAX_TREE_DEPTH {
            return None;
        }
        let mut all = |nodes: &[Node]| nodes.iter().map(|node| self.node(node, depth + 1)).collect::<Option<Vec<_>>>();
        Some(match &node.kind {
            Kind::Around { .. } | Kind::BackReference(..) => return None,
            Kind::Char(character) => Hir::literal(character.to_string().into_bytes()),
            Kind::Set(set) => Hir::class(Class::Unicode(set.class.clone())),
            Kind::Anchor(anchor) => Hir::look(match anchor {
                Anchor::TextStart => Look::Start,
                Anchor::TextEnd => Look::End,
                Anchor::LineStart => Look::StartLF,
                Anchor::LineEnd => Look::EndLF,
                Anchor::WordStart => Look::WordStartAscii,
                Anchor::WordEnd => Look::WordEndAscii,
                Anchor::WordBoundary => Look::WordAscii,
                // The library would also find it inside a character.
                Anchor::NoWordBoundary => return None,
            }),
            Kind::Sequence(nodes) => Hir::concat(all(nodes)?),
            Kind::Alternatives(nodes) => {
                let alternatives = Hir::alternation(all(nodes)?);
                self.ambiguities += 1;
                alternatives
            }
            Kind::Group(None, inner) => self.node(inner, depth + 1)?,
            Kind::Group(Some(number), inner) => {
                Hir::capture(Capture { index: *number as u32, name: None, sub: Box::new(self.node(inner, depth + 1)?) })
            }
            Kind::Repetition(bounds, inner) => {
                self.ambiguities += usize::from(matches!(inner.kind, Kind::Group(..)));
                let greedy = node.traits.greedy != Some(false);
                let sub = Box::new(self.node(inner, depth + 1)?);
                Hir::repetition(Repetition { min: bounds.least, max: bounds.most, greedy, sub })
            }
        })
    }
}

/// Returns whether a pattern repeats a fixed-length group just before its first capture, or has an optional one as that capture, in a
/// way that PostgreSQL and `regex-automata` match identically. Examples are `^https?://(?:www\.)?(.*)$` and `^(www\.)?(.*)$`. The
/// repetition can begin at only one position, and the match must reach the end of the text. Both engines therefore take the most
/// repetitions that let the rest match.
fn skips_prefix(tree: &Node) -> bool {
    let Kind::Sequence(nodes) = &tree.kind else { return false };
    let Some(capture) = nodes.iter().position(|node| node.traits.captures) else { return false };
    let (before, repeated) = match (&nodes[..capture], &nodes[capture].kind) {
        (before, Kind::Repetition(Bounds { least: 0, most: Some(1) }, optional)) => match &optional.kind {
            Kind::Group(Some(_), inner) => (before, &**inner),
            _ => return false,
        },
        ([before @ .., Node { kind: Kind::Repetition(_, repeated), .. }], Kind::Group(Some(_), _))
            if matches!(repeated.kind, Kind::Group(..)) =>
        {
            (before, &**repeated)
        }
        _ => return false,
    };
    let has_one_end = |at: usize| match (&nodes[at].kind, &nodes[at + 1].kind) {
        (Kind::Anchor(_), _) => true,
        (Kind::Repetition(_, inner), Kind::Char(next)) => matches!(&inner.kind, Kind::Char(own) if own != next),
        _ => has_fixed_length(&nodes[at]),
    };
    tree.traits.greedy == Some(true)
        && matches!(nodes[nodes.len() - 1].kind, Kind::Anchor(Anchor::TextEnd))
        && has_fixed_length(repeated)
        && (0..before.len()).all(has_one_end)
}

/// Whether a node is a series of at least one single character.
fn has_fixed_length(node: &Node) -> bool {
    match &node.kind {
        Kind::Group(None, inner) => has_fixed_length(inner),
        Kind::Sequence(nodes) => !nodes.is_empty() && nodes.iter().all(has_fixed_length),
        other => matches!(other, Kind::Char(_) | Kind::Set(_)),
    }
}

/// Splits off a tail that matches all remaining text, and returns both parts. The tail never fails, so `regex-automata`
/// matches the first part in the same way without it.
fn split_tail(expression: &Hir) -> Option<(Hir, Tail)> {
    let HirKind::Concat(parts) = expression.kind() else { return None };
    let is_anchored = matches!(parts.last()?.kind(), HirKind::Look(Look::End));
    let (last, head) = parts[..parts.len() - usize::from(is_anchored)].split_last()?;
    let (last, group) = match last.kind() {
        HirKind::Capture(capture) => (&*capture.sub, Some(capture.index as usize)),
        _ => (last, None),
    };
    let HirKind::Repetition(Repetition { min: 0, max: None, greedy, sub }) = last.kind() else { return None };
    let HirKind::Class(Class::Unicode(class)) = sub.kind() else { return None };
    let is_any = matches!(class.ranges(), [all] if all.start() == '\0' && all.end() == char::MAX);
    (is_any && (*greedy || is_anchored)).then(|| (Hir::concat(head.to_vec()), Tail { group }))
}

impl Prefilter {
    /// Creates a prefilter. Returns `None` if the pattern is large or `regex-automata` cannot match it. `states` is the
    /// number of states in the pattern's automaton.
    pub fn new(tree: &Node, states: usize) -> Option<Self> {
        let mut translation = Translation::default();
        let expression = translation.node(tree, 0)?;
        // The library copies the slots of all groups with each state.
        let groups = expression.properties().explicit_captures_len();
        let is_exact = translation.ambiguities == usize::from(skips_prefix(tree)) && !tree.traits.mixed && groups <= 32;
        let (head, tail) = split_tail(&expression).unzip();
        let expression = head.unwrap_or(expression);
        Some(Self {
            regex: OnceLock::new(),
            simulated_work: AtomicUsize::new(0),
            is_exact,
            has_word_anchors: expression.properties().look_set().contains_word(),
            unpolled_bytes: UNPOLLED_STEPS / states,
            expression,
            tail,
            dfa: OnceLock::new(),
            cache: Mutex::new(None),
        })
    }

    #[cfg(test)]
    pub fn poll_beyond(&mut self, bytes: usize) {
        self.unpolled_bytes = bytes;
    }

    #[cfg(test)]
    pub fn is_compiled(&self) -> bool {
        self.regex.get().is_some()
    }

    /// Returns the compiled expression for a search of so many bytes, or `None` if that search is left to the simulation.
    fn regex_for(&self, text_bytes: usize) -> Option<&meta::Regex> {
        if let Some(regex) = self.regex.get() {
            return regex.as_ref();
        }
        // A search has a fixed cost, and the simulation may take quadratic time to divide a match among the groups.
        let bytes = text_bytes.min(COMPILATION_WORK);
        let work = 16 + bytes + bytes * bytes / 16;
        if self.simulated_work.fetch_add(work, Ordering::Relaxed) + work < COMPILATION_WORK {
            return None;
        }
        self.regex.get_or_init(|| self.compile()).as_ref()
    }

    fn compile(&self) -> Option<meta::Regex> {
        let captures = if self.is_exact { WhichCaptures::All } else { WhichCaptures::Implicit };
        let config = meta::Config::new().which_captures(captures).nfa_size_limit(Some(MAX_NFA_BYTES));
        let regex = meta::Builder::new().configure(config).build_from_hir(&self.expression).ok()?;
        super::grow_cache(regex.memory_usage(), None);
        Some(regex)
    }

    /// Whether the pattern matches anywhere; `None` if the library cannot tell.
    pub fn is_match(&self, text: &str) -> Result<Option<bool>> {
        let Some(regex) = self.regex_for(text.len()) else { return Ok(None) };
        match text.len() <= self.unpolled_bytes {
            true => Ok(Some(regex.is_match(text))),
            false => Ok(self.polled_end(text, 0, true)?.map(|end| end.is_some())),
        }
    }

    /// Searches from the byte `from` on.
    pub fn find(&self, text: &str, from: usize, found: &mut Found) -> Result<Outcome> {
        let Some(regex) = self.regex_for(text.len() - from) else { return Ok(Outcome::Unknown) };
        let mut input = Input::new(text).range(from..);
        if text.len() - from > self.unpolled_bytes {
            match self.polled_end(text, from, false)? {
                Some(None) => return Ok(Outcome::NoMatch),
                Some(Some(end)) if end - from <= self.unpolled_bytes => input.set_end(end),
                _ => return Ok(Outcome::Unknown),
            }
        }
        if !self.is_exact {
            return Ok(regex.search(&input).map_or(Outcome::NoMatch, |first| Outcome::StartsAt(first.start())));
        }
        let mut slots: SmallVec<Option<NonMaxUsize>, 8> =
            std::iter::repeat_n(None, regex.group_info().slot_len()).collect();
        if regex.search_slots(&input, &mut slots).is_none() {
            return Ok(Outcome::NoMatch);
        }
        for (group, ends) in found.iter_mut().zip(slots.chunks(2)) {
            *group = ends[0].zip(ends[1]).map(|(start, end)| (start.get(), end.get()));
        }
        if let (Some(tail), Some((start, end))) = (self.tail, found[0]) {
            found[0] = Some((start, text.len()));
            if let Some(group) = tail.group {
                found[group] = Some((end, text.len()));
            }
        }
        Ok(Outcome::Complete)
    }

    /// Returns the end of the first match that `regex-automata` finds or, with `earliest`, the end of any match. `None`
    /// if the DFA gives up.
    fn polled_end(&self, text: &str, from: usize, earliest: bool) -> Result<Option<Option<usize>>> {
        let build = || {
            let config = thompson::Config::new().which_captures(WhichCaptures::None);
            let nfa = NFA::compiler().configure(config).build_from_hir(&self.expression).ok()?;
            DFA::builder().build_from_nfa(nfa).ok().map(Box::new)
        };
        let Some(dfa) = self.dfa.get_or_init(build) else { return Ok(None) };
        let kept = self.cache.lock().take();
        let mut cache = kept.unwrap_or_else(|| Box::new(dfa.create_cache()));
        let end = scan(dfa, &mut cache, text, from, earliest);
        *self.cache.lock() = Some(cache);
        end
    }
}

fn scan(dfa: &DFA, cache: &mut Cache, text: &str, from: usize, earliest: bool) -> Result<Option<Option<usize>>> {
    let Ok(mut state) = dfa.start_state_forward(cache, &Input::new(text).range(from..)) else { return Ok(None) };
    let mut end = None;
    for (at, byte) in (from..).zip(&text.as_bytes()[from..]) {
        poll()?;
        let Ok(next) = dfa.next_state(cache, state, *byte) else { return Ok(None) };
        state = next;
        // A match shows one byte late.
        if state.is_match() {
            end = Some(at);
        }
        if state.is_dead() || earliest && end.is_some() {
            return Ok(Some(end));
        }
    }
    Ok(dfa.next_eoi_state(cache, state).ok().map(|last| last.is_match().then_some(text.len()).or(end)))
}
