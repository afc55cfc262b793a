//! Simulation of an automaton with all its states at once. It takes time in proportion to the states times the characters read,
//! and polls the interrupt at each character.

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;
use smallvec::SmallVec;

use super::Options;
use super::automaton::{Automaton, Fragment, Label, StateId};
use super::classes::Set;
use super::tree::{Anchor, Direction};

type States = SmallVec<StateId, 16>;

/// The simulation of a regular expression's automaton over a text. Positions are byte offsets.
pub(super) struct Simulation<'a> {
    pub automaton: &'a Automaton,
    pub text: &'a str,
    pub options: Options,
    /// For each state, the last step that has reached it. A look-around has states of its own.
    reached_in: Vec<u64>,
    steps: u64,
}

/// The state of the simulation at one position of the text.
struct Step {
    number: u64,
    at: usize,
    direction: Direction,
    goal: StateId,
    /// The character that is read.
    next: Option<char>,
}

impl<'a> Simulation<'a> {
    pub fn new(automaton: &'a Automaton, text: &'a str, options: Options) -> Self {
        Self { automaton, text, options, reached_in: Vec::new(), steps: 0 }
    }

    fn beside(&self, at: usize, direction: Direction) -> Option<char> {
        match direction {
            Direction::Forward => self.text[at..].chars().next(),
            Direction::Backward => self.text[..at].chars().next_back(),
        }
    }

    fn step(&mut self, at: usize, direction: Direction, goal: StateId) -> Result<Step> {
        poll()?;
        self.reached_in.resize(self.automaton.states(), 0);
        self.steps += 1;
        Ok(Step { number: self.steps, at, direction, goal, next: self.beside(at, direction) })
    }

    /// Follows the edges from a state, and adds the states after the next character to `after`. Returns whether the goal is
    /// reached before that character.
    fn follow(&mut self, state: StateId, step: &Step, after: &mut States) -> Result<bool> {
        let automaton = self.automaton;
        let mut pending = States::from([state]);
        let mut is_reached = false;
        while let Some(state) = pending.pop() {
            if std::mem::replace(&mut self.reached_in[state as usize], step.number) == step.number {
                continue;
            }
            if state == step.goal {
                is_reached = true;
                continue;
            }
            for edge in automaton.edges(state, step.direction) {
                let (passes, states) = match &edge.label {
                    Label::Char(character) => (step.next == Some(*character), &mut *after),
                    Label::Set(set) => (step.next.is_some_and(|next| set.contains(next)), &mut *after),
                    Label::Empty => (true, &mut pending),
                    Label::Anchor(anchor) => (self.holds(*anchor, step.at), &mut pending),
                    Label::Around { direction, negated, inner } => {
                        (self.has_match(*inner, *direction, step.at)? != *negated, &mut pending)
                    }
                };
                if passes {
                    states.push(edge.states.ends(step.direction).1);
                }
            }
        }
        Ok(is_reached)
    }

    fn holds(&self, anchor: Anchor, at: usize) -> bool {
        let before = self.beside(at, Direction::Backward);
        let after = self.beside(at, Direction::Forward);
        let is_word = |side: Option<char>| {
            side.zip(Set::named("word", self.options)).is_some_and(|(side, word)| word.contains(side))
        };
        match anchor {
            Anchor::TextStart => before.is_none(),
            Anchor::TextEnd => after.is_none(),
            Anchor::LineStart => before.is_none_or(|before| before == '\n'),
            Anchor::LineEnd => after.is_none_or(|after| after == '\n'),
            Anchor::WordStart => !is_word(before) && is_word(after),
            Anchor::WordEnd => is_word(before) && !is_word(after),
            Anchor::WordBoundary => is_word(before) != is_word(after),
            Anchor::NoWordBoundary => is_word(before) == is_word(after),
        }
    }

    fn has_match(&mut self, fragment: Fragment, direction: Direction, at: usize) -> Result<bool> {
        alluvium_base::stack::check()?;
        let limit = if direction == Direction::Forward { self.text.len() } else { 0 };
        let mut is_found = false;
        self.run(fragment, direction, at, limit, &mut |_| {
            is_found = true;
            false
        })?;
        Ok(is_found)
    }

    /// Reads from `at` towards `limit`, and calls `matched` wherever a match of the fragment is complete, until it returns false.
    pub fn run(
        &mut self,
        fragment: Fragment,
        direction: Direction,
        mut at: usize,
        limit: usize,
        matched: &mut dyn FnMut(usize) -> bool,
    ) -> Result<()> {
        let (first, goal) = fragment.ends(direction);
        let mut states = States::from([first]);
        let mut after = States::new();
        while !states.is_empty() {
            let step = self.step(at, direction, goal)?;
            let mut is_reached = false;
            for state in states.drain(..) {
                is_reached |= self.follow(state, &step, &mut after)?;
            }
            if is_reached && !matched(at) || at == limit {
                break;
            }
            let width = step.next.map_or(0, char::len_utf8);
            at = if direction == Direction::Forward { at + width } else { at - width };
            std::mem::swap(&mut states, &mut after);
        }
        Ok(())
    }

    /// The first position from `at` on at which a match of the whole automaton starts. With `any`, some such position.
    pub fn first_start(&mut self, mut at: usize, any: bool) -> Result<Option<usize>> {
        let whole = self.automaton.root.fragment;
        // Each state has the earliest start that leads to it, and the list is in that order.
        let mut states = Vec::new();
        let mut after = Vec::new();
        let mut successors = States::new();
        let mut first: Option<usize> = None;
        while first.is_none() || !any && !states.is_empty() {
            let step = self.step(at, Direction::Forward, whole.exit)?;
            states.push((whole.entry, at));
            for (state, start) in states.drain(..) {
                if first.is_some_and(|first| first <= start) {
                    break;
                }
                if self.follow(state, &step, &mut successors)? {
                    first = Some(start);
                }
                after.extend(successors.drain(..).map(|successor| (successor, start)));
            }
            let Some(next) = step.next else { break };
            at += next.len_utf8();
            std::mem::swap(&mut states, &mut after);
        }
        Ok(first)
    }
}
