//! The groups of a match, for patterns with alternatives or with a quantifier on parentheses.
//!
//! The libraries report the path that they tried first, and keep a group from an earlier repetition. PostgreSQL divides the match
//! from the outside in: each part takes the longest text that lets the rest match, and only the last repetition sets groups. This
//! module does the same for a match that the libraries have found. It handles greedy quantifiers without back references.

use std::ops::Range;
use std::sync::OnceLock;

use regex_automata::nfa::thompson::{self, NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;
use regex_syntax::ast::{self, Ast, RepetitionKind, RepetitionRange};

use super::{Found, invalid};
use crate::error::{Result, SqlError};
use crate::supervision::poll;

/// The most memory of all automata of one pattern.
const MAX_BYTES: usize = 16 << 20;
/// The flag that the translation puts at the beginning of a pattern.
const IGNORE_CASE: &str = "(?i)";

/// How the text of a subexpression is divided among its groups.
enum Groups {
    None,
    Capture(usize, Box<Groups>),
    Sequence(Vec<Part>),
    Alternatives(Vec<Part>),
    /// From zero repetitions up to a limit.
    Counted(Box<Part>, u32),
    /// Any number of repetitions. The second part is the whole.
    Unlimited(Box<[Part; 2]>),
}

/// A subexpression, with automata for both directions.
struct Part {
    forward: NFA,
    backward: NFA,
    groups: Groups,
}

fn too_complex<E>(_: E) -> SqlError {
    invalid("regular expression is too complex")
}

/// The least and the most repetitions.
fn bounds(repetition: &ast::Repetition) -> (u32, Option<u32>) {
    match repetition.op.kind {
        RepetitionKind::ZeroOrOne => (0, Some(1)),
        RepetitionKind::ZeroOrMore => (0, None),
        RepetitionKind::OneOrMore => (1, None),
        RepetitionKind::Range(RepetitionRange::Exactly(count)) => (count, Some(count)),
        RepetitionKind::Range(RepetitionRange::AtLeast(least)) => (least, None),
        RepetitionKind::Range(RepetitionRange::Bounded(least, most)) => (least, Some(most)),
    }
}

/// Whether an expression has a capturing group.
fn captures(ast: &Ast) -> bool {
    match ast {
        Ast::Group(group) => group.is_capturing() || captures(&group.ast),
        Ast::Repetition(repetition) => captures(&repetition.ast),
        Ast::Concat(all) => all.asts.iter().any(captures),
        Ast::Alternation(any) => any.asts.iter().any(captures),
        _ => false,
    }
}

struct Builder<'p> {
    flags: &'p str,
    pattern: &'p str,
    bytes_left: usize,
}

impl<'p> Builder<'p> {
    fn text(&self, first: &Ast, last: &Ast) -> &'p str {
        &self.pattern[first.span().start.offset..last.span().end.offset]
    }

    fn part(&mut self, text: &str, groups: Groups) -> Result<Part> {
        let mut compile = |reverse| {
            poll()?;
            let config = thompson::Config::new().which_captures(WhichCaptures::None).reverse(reverse);
            let config = config.nfa_size_limit(Some(self.bytes_left));
            let nfa = NFA::compiler().configure(config).build(&format!("{}{text}", self.flags)).map_err(too_complex)?;
            self.bytes_left = self.bytes_left.saturating_sub(nfa.memory_usage());
            Ok::<_, SqlError>(nfa)
        };
        Ok(Part { forward: compile(false)?, backward: compile(true)?, groups })
    }

    fn part_of(&mut self, ast: &Ast) -> Result<Part> {
        let groups = self.groups(ast)?;
        self.part(self.text(ast, ast), groups)
    }

    fn groups(&mut self, ast: &Ast) -> Result<Groups> {
        crate::stack::check()?;
        Ok(match ast {
            _ if !captures(ast) => Groups::None,
            Ast::Group(group) => match (group.capture_index(), self.groups(&group.ast)?) {
                (Some(number), inner) => Groups::Capture(number as usize, Box::new(inner)),
                (None, inner) => inner,
            },
            // Neighbours without groups count as one part.
            Ast::Concat(all) => {
                let runs = all.asts.chunk_by(|left, right| !captures(left) && !captures(right));
                let parts = runs.map(|run| match run {
                    [first, .., last] => self.part(self.text(first, last), Groups::None),
                    _ => self.part_of(&run[0]),
                });
                Groups::Sequence(parts.collect::<Result<_>>()?)
            }
            Ast::Alternation(any) => {
                Groups::Alternatives(any.asts.iter().map(|ast| self.part_of(ast)).collect::<Result<_>>()?)
            }
            Ast::Repetition(repetition) => {
                let (once, text) = (self.part_of(&repetition.ast)?, self.text(&repetition.ast, &repetition.ast));
                match bounds(repetition) {
                    (0, Some(0)) => Groups::None,
                    (0, Some(most)) => Groups::Counted(Box::new(once), most),
                    (0, None) => Groups::Unlimited(Box::new([once, self.part(self.text(ast, ast), Groups::None)?])),
                    // The earlier repetitions together take as much as they can.
                    (least, most) => {
                        let most = most.map(|most| (most - 1).to_string()).unwrap_or_default();
                        let earlier = self.part(&format!("{text}{{{},{most}}}", least - 1), Groups::None)?;
                        Groups::Sequence(vec![earlier, once])
                    }
                }
            }
            _ => Groups::None,
        })
    }
}

/// Finds the groups in the matches of one pattern.
pub(super) struct GroupFinder {
    /// The pattern in the syntax of the `regex` crate.
    translated: String,
    /// Compiled for the first match, because a mere test needs none.
    groups: OnceLock<Groups>,
}

impl GroupFinder {
    pub fn new(translated: String) -> Self {
        Self { translated, groups: OnceLock::new() }
    }

    /// Replaces the groups of a match.
    pub fn correct(&self, text: &str, found: &mut Found) -> Result<()> {
        let [Some((start, end)), _, ..] = found[..] else { return Ok(()) };
        let groups = match self.groups.get() {
            Some(groups) => groups,
            None => {
                let flags = if self.translated.starts_with(IGNORE_CASE) { IGNORE_CASE } else { "" };
                let pattern = &self.translated[flags.len()..];
                let ast = ast::parse::Parser::new().parse(pattern).map_err(too_complex)?;
                let groups = Builder { flags, pattern, bytes_left: MAX_BYTES }.groups(&ast)?;
                self.groups.get_or_init(|| groups)
            }
        };
        found[1..].fill(None);
        groups.assign(text.as_bytes(), start..end, found)
    }
}

impl Groups {
    /// Sets the groups of the subexpression, which matches exactly the bytes `span` of the text.
    fn assign(&self, text: &[u8], span: Range<usize>, found: &mut Found) -> Result<()> {
        let (start, end) = (span.start, span.end);
        // A set of positions has a flag for each from `start` to `end`.
        let only_end = || (start..=end).map(|at| at == end).collect::<Vec<_>>();
        match self {
            Self::None => Ok(()),
            Self::Capture(number, inner) => {
                found[*number] = Some((start, end));
                inner.assign(text, span, found)
            }
            Self::Sequence(parts) => {
                let mut ends = vec![only_end()];
                for part in parts[1..].iter().rev() {
                    ends.push(part.starts(text, start, &ends[ends.len() - 1])?);
                }
                let mut at = start;
                for (part, ends) in parts.iter().zip(ends.iter().rev()) {
                    let next = part.longest(text, at..end, |at| ends[at - start])?.ok_or_else(lost)?;
                    part.groups.assign(text, at..next, found)?;
                    at = next;
                }
                Ok(())
            }
            Self::Alternatives(parts) => {
                for part in parts {
                    if part.longest(text, start..end, |at| at == end)?.is_some() {
                        return part.groups.assign(text, span, found);
                    }
                }
                Err(lost())
            }
            Self::Counted(once, most) => {
                // The fewest repetitions that lead from each position to the end.
                let mut reached = only_end();
                let mut needed: Vec<u32> = reached.iter().map(|is_end| if *is_end { 0 } else { u32::MAX }).collect();
                for count in 1..*most {
                    if !reached.contains(&true) {
                        break;
                    }
                    reached = once.starts(text, start, &reached)?;
                    for (is_new, needed) in reached.iter_mut().zip(&mut needed) {
                        *is_new &= *needed > count;
                        *needed = if *is_new { count } else { *needed };
                    }
                }
                once.assign_last(text, span, found, |done, at| needed[at - start] < most.saturating_sub(done))
            }
            Self::Unlimited(parts) => {
                let [once, whole] = &**parts;
                let reached = whole.starts(text, start, &only_end())?;
                once.assign_last(text, span, found, |_, at| reached[at - start])
            }
        }
    }
}

fn lost() -> SqlError {
    SqlError::internal("a match of a regular expression cannot be divided among its groups")
}

impl Part {
    /// Repeats the part over a span, and sets the groups of the last repetition. `may_end` is given the number of earlier
    /// repetitions and a position.
    fn assign_last(
        &self,
        text: &[u8],
        span: Range<usize>,
        found: &mut Found,
        may_end: impl Fn(u32, usize) -> bool,
    ) -> Result<()> {
        let (mut at, mut done) = (span.start, 0u32);
        loop {
            match self.longest(text, at..span.end, |next| may_end(done, next))? {
                Some(next) if next == span.end => return self.groups.assign(text, at..next, found),
                Some(next) if next > at => (at, done) = (next, done.saturating_add(1)),
                None if span.is_empty() => return Ok(()),
                _ => return Err(lost()),
            }
        }
    }

    /// The last accepted position within `span` at which a match from the start of the span ends.
    fn longest(&self, text: &[u8], span: Range<usize>, accepts: impl Fn(usize) -> bool) -> Result<Option<usize>> {
        let (mut run, mut longest) = (Run::new(&self.forward, text), None);
        run.pending.push(self.forward.start_anchored());
        for at in span.start..=span.end {
            if run.settle(at)? && accepts(at) {
                longest = Some(at);
            }
            if text[..span.end].get(at).is_none_or(|byte| !run.step(*byte)) {
                break;
            }
        }
        Ok(longest)
    }

    /// The positions at which a match begins that ends at one of `ends`. Both sets begin at the position `first`.
    fn starts(&self, text: &[u8], first: usize, ends: &[bool]) -> Result<Vec<bool>> {
        let (mut run, mut starts) = (Run::new(&self.backward, text), vec![false; ends.len()]);
        for offset in (0..ends.len()).rev() {
            run.pending.extend(ends[offset].then(|| self.backward.start_anchored()));
            starts[offset] = run.settle(first + offset)?;
            if offset > 0 {
                run.step(text[first + offset - 1]);
            }
        }
        Ok(starts)
    }
}

/// The simulation of an automaton, with all its states at once (Thompson, *Regular expression search algorithm*, 1968).
struct Run<'r> {
    nfa: &'r NFA,
    text: &'r [u8],
    /// The states reached, whose empty transitions have not been followed.
    pending: Vec<StateID>,
    /// The states that wait for a byte.
    active: Vec<StateID>,
    /// For each state, the last position at which it was reached.
    reached_at: Vec<usize>,
}

impl<'r> Run<'r> {
    fn new(nfa: &'r NFA, text: &'r [u8]) -> Self {
        Self { nfa, text, pending: Vec::new(), active: Vec::new(), reached_at: vec![usize::MAX; nfa.states().len()] }
    }

    /// Follows the empty transitions at a position. Returns whether a match is complete there.
    fn settle(&mut self, at: usize) -> Result<bool> {
        poll()?;
        let mut is_match = false;
        while let Some(id) = self.pending.pop() {
            if std::mem::replace(&mut self.reached_at[id.as_usize()], at) == at {
                continue;
            }
            match self.nfa.state(id) {
                State::Look { look, next } => {
                    let look = if self.nfa.is_reverse() { look.reversed() } else { *look };
                    self.pending.extend(self.nfa.look_matcher().matches(look, self.text, at).then_some(*next));
                }
                State::Union { alternates } => self.pending.extend_from_slice(alternates),
                State::BinaryUnion { alt1, alt2 } => self.pending.extend([*alt1, *alt2]),
                State::Capture { next, .. } => self.pending.push(*next),
                State::Match { .. } => is_match = true,
                State::ByteRange { .. } | State::Sparse(_) | State::Dense(_) | State::Fail => self.active.push(id),
            }
        }
        Ok(is_match)
    }

    /// Reads a byte. Returns whether any state is left.
    fn step(&mut self, byte: u8) -> bool {
        self.pending.extend(self.active.drain(..).filter_map(|id| match self.nfa.state(id) {
            State::ByteRange { trans } => trans.matches_byte(byte).then_some(trans.next),
            State::Sparse(transitions) => transitions.matches_byte(byte),
            State::Dense(transitions) => transitions.matches_byte(byte),
            _ => None,
        }));
        !self.pending.is_empty()
    }
}
