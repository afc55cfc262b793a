//! Greediness of a whole pattern, which decides whether its longest or its shortest match counts.
//!
//! The rules are those of PostgreSQL's manual, "Regular Expression Matching Rules": a branch is as greedy as its first atom
//! that has a preference, a quantifier overrides the preference of its atom, and alternatives are always greedy.

/// The state of one pair of parentheses, or of the whole pattern. `Some(true)` is greedy.
#[derive(Default)]
struct Level {
    settled: Option<bool>,
    /// The preference of the latest atom, which a quantifier may still override.
    latest: Option<bool>,
    /// Offsets behind the greedy quantifiers in the translated text.
    greedy_quantifiers: Vec<usize>,
    /// The number of these that stand before the latest atom.
    before_latest: usize,
}

/// Follows the structure of a pattern while it is translated.
#[derive(Default)]
pub(super) struct Greediness {
    level: Level,
    outer: Vec<Level>,
}

impl Greediness {
    /// Notes an atom other than a group.
    pub fn atom(&mut self) {
        self.level.settled = self.level.settled.or(self.level.latest.take());
        self.level.before_latest = self.level.greedy_quantifiers.len();
    }

    /// Notes an opening parenthesis.
    pub fn open(&mut self) {
        self.atom();
        self.outer.push(std::mem::take(&mut self.level));
    }

    /// Notes a closing parenthesis.
    pub fn close(&mut self) {
        let inner = std::mem::replace(&mut self.level, self.outer.pop().unwrap_or_default());
        self.level.latest = inner.settled.or(inner.latest);
        self.level.greedy_quantifiers.extend(inner.greedy_quantifiers);
    }

    /// Notes a `|`.
    pub fn alternative(&mut self) {
        self.level.settled = Some(true);
    }

    /// Notes the quantifier that `text` ends with. `{1,1}?` asks for the shortest match of its group, so the quantifiers
    /// inside are made lazy.
    pub fn quantifier(&mut self, quantifier: &str, greedy: bool, text: &mut String) {
        if quantifier.starts_with('{') && !quantifier.contains(',') {
            return;
        }
        self.level.latest = Some(greedy);
        if greedy {
            self.level.greedy_quantifiers.push(text.len());
        } else if quantifier == "{1,1}" {
            self.level.greedy_quantifiers.drain(self.level.before_latest..).rev().for_each(|at| text.insert(at, '?'));
        }
    }

    /// Whether the pattern has any greedy quantifier.
    pub fn has_greedy_quantifier(&self) -> bool {
        !self.level.greedy_quantifiers.is_empty()
    }

    /// Whether the whole pattern takes its shortest match.
    pub fn prefers_shortest(&self) -> bool {
        self.level.settled.or(self.level.latest) == Some(false)
    }
}
