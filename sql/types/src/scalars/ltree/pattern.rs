//! `lquery`: a pattern for a whole path, with an item for each level or run of levels.

use std::fmt::{self, Write};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::{Polled, poll};

use super::{MAX_LEVELS, Scanner, TERMINATOR, labels};
use crate::functions::strings::string::lower;
use crate::required::Required;

/// The most prefixes in an [`Outline`].
const MAX_PREFIXES: usize = 64;
/// The most items of a pattern from which the prefixes are made.
const MAX_PREFIX_ITEMS: usize = 24;

/// A label in a pattern, with the modifier characters that follow it.
#[derive(Clone, Copy)]
pub(super) struct Word<'a> {
    text: &'a str,
    marks: &'a str,
}

impl<'a> Word<'a> {
    pub fn read(scanner: &mut Scanner<'a>) -> Result<Self> {
        poll()?;
        Ok(Self { text: scanner.label()?, marks: scanner.take_while(|next| matches!(next, '%' | '@' | '*')) })
    }

    /// Returns the bytes with which the stored form of every matching label begins, if the word has such bytes.
    fn beginning(self) -> Option<Vec<u8>> {
        let end = self.marks.is_empty().then_some(TERMINATOR);
        (!self.marks.contains(['%', '@'])).then(|| self.text.bytes().chain(end).collect())
    }

    /// Returns the byte strings that a stored path contains if one of its labels matches the word.
    pub fn required(self) -> Required<Vec<u8>> {
        match self.beginning() {
            Some(bytes) => Required::Part(bytes),
            None if self.marks.contains('@') => Required::NO_CONDITION,
            None => {
                let parts = self.text.split('_').filter(|part| !part.is_empty());
                Required::all(parts.map(|part| Required::Part(part.into())))
            }
        }
    }

    /// Returns whether a label matches the word. The modifier `@` ignores case, `*` matches a prefix, and `%` compares
    /// the underscore-separated words in any order.
    pub fn matches(self, label: &str) -> Result<bool> {
        let same =
            |own: &str, other: &str| if self.marks.contains('*') { other.starts_with(own) } else { other == own };
        let test =
            |own: &str, other: &str| same(own, other) || self.marks.contains('@') && same(&lower(own), &lower(other));
        if !self.marks.contains('%') {
            return Ok(test(self.text, label));
        }
        self.text.split('_').all_polled(|own| Ok(own.is_empty() || label.split('_').any(|other| test(own, other))))
    }
}

impl fmt::Display for Word<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text)?;
        "%@*".chars().filter(|mark| self.marks.contains(*mark)).try_for_each(|mark| f.write_char(mark))
    }
}

struct Item<'a> {
    is_negated: bool,
    /// Alternatives; none for `*`.
    words: Vec<Word<'a>>,
    /// The fewest and the most levels, if they are written.
    repeats: Option<(usize, usize)>,
}

impl<'a> Item<'a> {
    fn read(scanner: &mut Scanner<'a>) -> Result<Self> {
        let is_negated = scanner.eat('!');
        let mut words = Vec::new();
        if is_negated && scanner.rest.chars().next().is_none_or(|next| next == '.') {
            let message = format!("lquery syntax error at character {}", scanner.position());
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).with_detail("Empty labels are not allowed."));
        }
        if is_negated || !scanner.eat('*') {
            words.push(Word::read(scanner)?);
            while scanner.eat('|') {
                words.push(Word::read(scanner)?);
            }
        }
        let repeats = scanner.eat('{').then(|| repeats(scanner)).transpose()?;
        Ok(Self { is_negated, words, repeats })
    }

    fn matches(&self, label: &str) -> Result<bool> {
        Ok(self.words.is_empty() || self.words.iter().any_polled(|word| word.matches(label))? != self.is_negated)
    }
}

/// Parses a quantifier after its opening brace: `n}`, `n,}`, `,m}`, `n,m}` or `,}`.
fn repeats(scanner: &mut Scanner<'_>) -> Result<(usize, usize)> {
    let limit = |scanner: &mut Scanner<'_>, which: &str, least: usize| {
        let before = Scanner { ..*scanner };
        let digits = scanner.take_while(|next| next.is_ascii_digit());
        let (state, detail) = match digits.parse().unwrap_or(usize::MAX) {
            _ if digits.is_empty() => return Ok(None),
            number if number > MAX_LEVELS => (
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("{which} limit ({digits}) exceeds the maximum allowed ({MAX_LEVELS})"),
            ),
            number if number < least => {
                (SqlState::SYNTAX_ERROR, format!("Low limit ({least}) is greater than high limit ({number})"))
            }
            number => return Ok(Some(number)),
        };
        let detail = format!("{detail}, at character {}.", before.position());
        Err(SqlError::new(state, "lquery syntax error").with_detail(detail))
    };
    let low = limit(scanner, "Low", 0)?;
    let high = match scanner.eat(',') {
        true => limit(scanner, "High", low.unwrap_or(0))?.unwrap_or(MAX_LEVELS),
        false => low.ok_or_else(|| scanner.unexpected())?,
    };
    if scanner.eat('}') { Ok((low.unwrap_or(0), high)) } else { Err(scanner.unexpected()) }
}

fn items(text: &str) -> Result<Vec<Item<'_>>> {
    Scanner::new("lquery", text).levels("lquery items", Item::read)
}

/// Parses an `lquery` from text into its stored form.
pub(crate) fn parse(text: &str) -> Result<Vec<u8>> {
    let canonical = items(text)?.into_iter().map(|Item { is_negated, words, repeats }| {
        let repeats = match repeats {
            Some((low, high)) if low == high => format!("{{{low}}}"),
            Some((low, high)) if !words.is_empty() || (low, high) != (0, MAX_LEVELS) => {
                let shown = |limit: usize, default| if limit == default { String::new() } else { limit.to_string() };
                format!("{{{},{}}}", shown(low, 0), shown(high, MAX_LEVELS))
            }
            _ => String::new(),
        };
        let words = words.iter().map(Word::to_string).reduce(|list, word| list + "|" + &word);
        format!("{}{}{repeats}", if is_negated { "!" } else { "" }, words.as_deref().unwrap_or("*"))
    });
    Ok(canonical.collect::<Vec<_>>().join(".").into_bytes())
}

/// Whether a stored path matches a stored pattern.
pub(super) fn matches(path: &[u8], pattern: &[u8]) -> Result<bool> {
    let labels: Vec<&str> = labels(path).collect();
    // Whether the items so far match the first labels, for each number of labels.
    let mut matched: Vec<bool> = (0..=labels.len()).map(|count| count == 0).collect();
    for item in items(&String::from_utf8_lossy(pattern))? {
        let (fewest, most) = item.repeats.unwrap_or(if item.words.is_empty() { (0, MAX_LEVELS) } else { (1, 1) });
        // The number of matching labels that end here, and the last beginning that is far enough back.
        let mut run = 0;
        let mut start = None;
        let ends = (0..matched.len()).map(|end| {
            run = if end > 0 && item.matches(labels[end - 1])? { run + 1 } else { 0 };
            start = end.checked_sub(fewest).filter(|at| matched[*at]).or(start);
            Ok(start.is_some_and(|start| end - start <= most.min(run)))
        });
        matched = ends.collect::<Result<_>>()?;
        poll()?;
        if !matched.contains(&true) {
            break;
        }
    }
    Ok(matched[labels.len()])
}

/// The properties of all stored paths that match a pattern.
pub struct Outline {
    /// A path begins with one of these prefixes.
    pub prefixes: Vec<Vec<u8>>,
    /// The byte strings that a path contains besides its prefix. None of them is empty.
    pub contents: Required<Vec<u8>>,
}

/// Returns the outline of a stored pattern.
pub fn outline(pattern: &[u8]) -> Result<Outline> {
    let text = String::from_utf8_lossy(pattern);
    let items = items(&text)?;
    let is_certain = |item: &&Item<'_>| {
        !item.is_negated && !item.words.is_empty() && item.repeats.is_none_or(|(fewest, _)| fewest > 0)
    };
    let mut prefixes = vec![Vec::new()];
    let mut used = 0;
    for item in items.iter().take(MAX_PREFIX_ITEMS).take_while(is_certain) {
        let labels: Option<Vec<_>> = item.words.iter().map(|word| word.beginning()).collect();
        let Some(labels) = labels.filter(|labels| labels.len() * prefixes.len() <= MAX_PREFIXES) else { break };
        let longer = prefixes.iter().flat_map(|prefix| labels.iter().map(move |label| [&prefix[..], label].concat()));
        prefixes = longer.collect();
        used += 1;
        // The next item begins at an unknown position.
        if item.repeats.is_some() || item.words.iter().any(|word| !word.marks.is_empty()) {
            break;
        }
    }
    let rest = items[used..].iter().filter(is_certain);
    let contents = Required::all(rest.map(|item| Required::any(item.words.iter().map(|word| word.required()))));
    Ok(Outline { prefixes, contents })
}
