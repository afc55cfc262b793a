//! Generates steps by expanding a `.grammar` file at random, from its rule `run`.
//!
//! A rule is `name:` at the start of a line, followed by one alternative or by indented lines that begin with `|`. `3|` gives an
//! alternative three times the weight. Other indented lines continue the line above, and `#` begins a comment line.
//! An alternative is text with these directives, which nest and are expanded from left to right:
//!
//! | directive | expansion |
//! |---|---|
//! | `{name}` | the variable of that name, or else an alternative of that rule; the name may contain directives |
//! | `{name := text}` | nothing; sets a variable for the rest of the alternative and the rules that it uses |
//! | `{a\|b\|c}` | one of the texts; a double bar is SQL's operator |
//! | `{3..7}` | a number from 3 to 7 |
//! | `{#}` | a number that is new in this run |
//! | `{repeat 5: text}` | five expansions of the text |
//! | `{send options: text}` | nothing; appends a step (see [`step`] for the options) |
//!
//! `\{` and `\}` stand for braces.

use std::collections::HashMap;

use alluvium_storage::testing::Random;

use super::step::{Step, Way};

/// The alternatives of each rule, with their weights.
pub struct Grammar(HashMap<String, Vec<(u64, String)>>);

impl Grammar {
    /// Reads the rules. Panics on a malformed line.
    pub fn parse(text: &str) -> Grammar {
        let mut rules = HashMap::<String, Vec<(u64, String)>>::new();
        let mut current = "";
        for line in text.lines().filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#')) {
            let mut body = line.trim();
            if !line.starts_with(' ') {
                (current, body) = line.split_once(':').unwrap_or_else(|| panic!("not a rule: {line}"));
                assert!(rules.insert(current.to_owned(), Vec::new()).is_none(), "two rules are named {current}");
            }
            let alternatives = rules.get_mut(current).expect("a grammar begins with a rule");
            let weighted = body.split_once('|').filter(|(weight, _)| weight.bytes().all(|byte| byte.is_ascii_digit()));
            match (weighted, alternatives.last_mut()) {
                (Some((weight, text)), _) => alternatives.push((weight.parse().unwrap_or(1), text.trim().to_owned())),
                (None, Some((_, text))) => text.extend([" ", body]),
                (None, None) if body.is_empty() => {}
                (None, None) => alternatives.push((1, body.trim().to_owned())),
            }
        }
        Grammar(rules)
    }

    /// The steps of a run.
    pub fn steps(&self, seed: u64) -> Vec<Step> {
        let mut expansion =
            Expansion { grammar: self, random: Random(seed), variables: Vec::new(), serial: 0, steps: Vec::new() };
        let unsent = expansion.named("run");
        assert!(unsent.is_empty(), "text outside of any step: {unsent}");
        expansion.steps
    }
}

struct Expansion<'g> {
    grammar: &'g Grammar,
    random: Random,
    /// Innermost last.
    variables: Vec<(&'g str, String)>,
    serial: u64,
    steps: Vec<Step>,
}

impl<'g> Expansion<'g> {
    fn text(&mut self, mut text: &'g str) -> String {
        let mut out = String::new();
        while let Some(brace) = text.find(['{', '}']) {
            let before = &text[..brace];
            let rest = &text[brace + 1..];
            if let Some(before) = before.strip_suffix('\\') {
                out.extend([before, &text[brace..=brace]]);
                text = rest;
            } else {
                let end = unnested(rest, b'}').unwrap_or_else(|| panic!("unbalanced braces: {text}"));
                out.push_str(before);
                out.push_str(&self.directive(&rest[..end]));
                text = &rest[end + 1..];
            }
        }
        out + text
    }

    fn directive(&mut self, body: &'g str) -> String {
        let (word, rest) = body.split_at(body.find([' ', ':']).unwrap_or(body.len()));
        if let Some(value) = rest.strip_prefix(" :=").filter(|_| !word.contains(['{', '|'])) {
            let value = self.text(value.trim());
            self.variables.push((word, value));
            return String::new();
        }
        if let ("send" | "repeat", Some((head, text))) = (word, rest.split_once(':')) {
            let head = self.text(head);
            if word == "repeat" {
                let count: usize = head.trim().parse().expect("a number of repetitions");
                return (0..count).map(|_| self.text(text)).collect();
            }
            let text = self.text(text);
            self.steps.push(step(&head, text.trim()));
            return String::new();
        }
        let choices = choices(body);
        if choices.len() > 1 {
            let chosen = self.random.below(choices.len() as u64) as usize;
            return self.text(choices[chosen]);
        }
        let name = self.text(body);
        if name == "#" {
            self.serial += 1;
            return self.serial.to_string();
        }
        match name.split_once("..").map(|(low, high)| (low.parse::<i64>(), high.parse::<i64>())) {
            Some((Ok(low), Ok(high))) => (low + self.random.below(high.abs_diff(low) + 1) as i64).to_string(),
            _ => self.named(&name),
        }
    }

    fn named(&mut self, name: &str) -> String {
        if let Some((_, value)) = self.variables.iter().rfind(|(variable, _)| *variable == name) {
            return value.clone();
        }
        let grammar = self.grammar;
        let alternatives = grammar.0.get(name).unwrap_or_else(|| panic!("no rule or variable is named {name:?}"));
        let mut lots = alternatives.iter().flat_map(|(weight, text)| (0..*weight).map(move |_| text));
        let drawn = self.random.below(alternatives.iter().map(|(weight, _)| weight).sum());
        let scope = self.variables.len();
        let text = self.text(lots.nth(drawn as usize).expect("drawn below the sum of the weights"));
        self.variables.truncate(scope);
        text.trim().to_owned()
    }
}

/// Position of the first `wanted` outside of nested directives, escaped braces and double bars.
fn unnested(text: &str, wanted: u8) -> Option<usize> {
    let mut position = 0;
    let mut depth = 0;
    loop {
        match text.as_bytes()[position..] {
            [] => return None,
            [b'\\', b'{' | b'}', ..] | [b'|', b'|', ..] => position += 1,
            [byte, ..] if byte == wanted && depth == 0 => return Some(position),
            [b'{', ..] => depth += 1,
            [b'}', ..] => depth -= 1,
            _ => {}
        }
        position += 1;
    }
}

fn choices(mut text: &str) -> Vec<&str> {
    let mut choices = Vec::new();
    while let Some(bar) = unnested(text, b'|') {
        choices.push(&text[..bar]);
        text = &text[bar + 1..];
    }
    choices.push(text);
    choices
}

/// The step of a `send`. Its options are the number of a connection (0 by default), a [`Way`], and the rules of [`Step`] for comparing.
fn step(options: &str, text: &str) -> Step {
    let mut step = Step::simple(0, text);
    for option in options.split_whitespace() {
        match option.split_once('=').unwrap_or((option, "")) {
            ("extended", "") => step.way = Way::Extended,
            ("start", "") => step.way = Way::Start,
            ("finish", "") => step.way = Way::Finish,
            ("ordered", "") => step.is_ordered = true,
            ("probe", "") => step.is_probe = true,
            ("alluvium", state) => step.alluvium_may_raise.push(state.to_owned()),
            ("postgres", state) => step.postgres_may_raise.push(state.to_owned()),
            _ => step.connection = option.parse().unwrap_or_else(|_| panic!("unknown option {option:?}")),
        }
    }
    step
}

#[test]
fn directives_expand() {
    let rules = "run: {x := a}{send 1 ordered: {rule {x}} {x}\n  {repeat 2:{#}} {7..7} {\\{||\\}|\\{||\\}}}\n\
                 rule a:\n  0| never\n  2| {x := b}{send: first}{x}";
    let second = Step { is_ordered: true, ..Step::simple(1, "b a 12 7 {||}") };
    assert_eq!(Grammar::parse(rules).steps(1), [Step::simple(0, "first"), second]);
}
