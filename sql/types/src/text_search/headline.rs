//! `ts_headline`: an excerpt of a document in which the words of a query are highlighted.
//!
//! A cover is a shortest stretch of tokens that matches the query. The excerpt is the best cover, or several, widened or cut to
//! the length that was asked for.

use std::cmp::Reverse;
use std::ops::Range;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::analyzer::Analyzer;
use super::dictionary::Outcome;
use super::matching::{Document, matches};
use super::parser::TokenType as T;
use super::position::Position;
use super::{Operand, Query, invalid_parameter};
use crate::functions::ValueContext;
use crate::functions::framework::define::int4;
use crate::{DataType, text};

/// The last argument of `ts_headline`.
pub(super) struct Options {
    max_words: usize,
    min_words: usize,
    /// Words of at most this many bytes are avoided at the ends of an excerpt.
    short_word: usize,
    /// The maximum number of fragments. 0 selects a single excerpt.
    max_fragments: usize,
    highlights_all: bool,
    start: String,
    stop: String,
    delimiter: String,
}

/// Splits a word, or a text in single or double quotes, off a list of options.
fn option_word(rest: &mut &str, ends: impl Fn(char) -> bool) -> Option<String> {
    let Some(quote) = rest.chars().next().filter(|first| matches!(first, '\'' | '"')) else {
        let word;
        (word, *rest) = rest.split_at(rest.find(|next: char| next.is_whitespace() || ends(next)).unwrap_or(rest.len()));
        return (!word.is_empty()).then(|| word.to_owned());
    };
    let mut pieces = Vec::new();
    while let Some(quoted) = rest.strip_prefix(quote) {
        let piece;
        (piece, *rest) = quoted.split_once(quote)?;
        pieces.push(piece);
    }
    Some(pieces.join(&quote.to_string()))
}

/// Splits `name = value` off a list of options.
fn option(rest: &mut &str) -> Option<(String, String)> {
    let name = option_word(rest, |next| next == '=')?;
    *rest = rest.trim_start().strip_prefix('=')?.trim_start();
    Some((name, option_word(rest, |next| next == ',')?))
}

impl Options {
    pub fn parse(list: &str, context: &ValueContext) -> Result<Self> {
        let mut max_words = 35;
        let mut min_words = 15;
        let mut short_word = 3;
        let mut max_fragments = 0;
        let mut start = "<b>".to_owned();
        let mut stop = "</b>".to_owned();
        let mut delimiter = " ... ".to_owned();
        let mut highlights_all = false;
        let mut rest = list;
        loop {
            rest = rest.trim_start_matches(|next: char| next == ',' || next.is_whitespace());
            if rest.is_empty() {
                break;
            }
            let malformed =
                || SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid parameter list format: \"{list}\""));
            let (name, value) = option(&mut rest).ok_or_else(malformed)?;
            let number = || int4(&text::parse(&value, DataType::INT4, context)?);
            match name.to_ascii_lowercase().as_str() {
                "maxwords" => max_words = number()?,
                "minwords" => min_words = number()?,
                "shortword" => short_word = number()?,
                "maxfragments" => max_fragments = number()?,
                "startsel" => start = value,
                "stopsel" => stop = value,
                "fragmentdelimiter" => delimiter = value,
                "highlightall" => {
                    highlights_all = ["1", "on", "true", "t", "y", "yes"].contains(&&*value.to_ascii_lowercase());
                }
                _ => return Err(invalid_parameter(format!("unrecognized headline parameter: \"{name}\""))),
            }
        }
        let rules = [
            (min_words < max_words, "MinWords must be less than MaxWords"),
            (min_words > 0, "MinWords must be positive"),
            (short_word >= 0, "ShortWord must be >= 0"),
            (max_fragments >= 0, "MaxFragments must be >= 0"),
        ];
        if let Some((_, broken)) = rules.iter().find(|(holds, _)| !holds && !highlights_all) {
            return Err(invalid_parameter(*broken));
        }
        for (name, value) in [("StartSel", &start), ("StopSel", &stop), ("FragmentDelimiter", &delimiter)] {
            if value.len() > i16::MAX as usize {
                return Err(invalid_parameter(format!("value for \"{name}\" is too long")));
            }
        }
        let [max_words, min_words, short_word, max_fragments] =
            [max_words.max(1), min_words, short_word, max_fragments].map(|number| usize::try_from(number).unwrap_or(0));
        Ok(Self { max_words, min_words, short_word, max_fragments, highlights_all, start, stop, delimiter })
    }
}

/// A token of the document. A token that matches several operands is listed once for each operand.
#[derive(Clone, Copy)]
struct Token<'a> {
    kind: T,
    text: &'a str,
    position: usize,
    /// The lexeme of the query operand that matches the token. The lexeme's address identifies the operand.
    operand: Option<&'a [u8]>,
    is_repeated: bool,
    is_shown: bool,
}

impl Token<'_> {
    /// Returns whether the token is followed by its parts, which are shown instead of it.
    fn has_parts(&self) -> bool {
        matches!(self.kind, T::Url | T::NumCompound | T::AsciiCompound | T::Compound)
    }

    /// Returns 1 if the token counts towards the length of an excerpt, and 0 otherwise.
    fn words(&self) -> usize {
        usize::from(!self.has_parts() && !matches!(self.kind, T::Blank | T::Tag))
    }

    fn is_hit(&self) -> bool {
        self.operand.is_some() && !self.is_repeated
    }
}

/// A run of tokens, with a list of the tokens that match query operands.
struct Stretch<'a>(&'a [Token<'a>], &'a [usize]);

impl Stretch<'_> {
    fn find(&self, operand: Operand<'_>) -> impl Iterator<Item = usize> {
        let is_own = move |token: &&Token<'_>| token.operand.is_some_and(|own| std::ptr::eq(own, operand.lexeme));
        self.1.iter().map(|at| &self.0[*at]).filter(is_own).map(|token| token.position)
    }
}

impl Document for Stretch<'_> {
    fn contains(&self, operand: Operand<'_>) -> bool {
        self.find(operand).next().is_some()
    }

    fn positions(&self, operand: Operand<'_>) -> Option<Vec<usize>> {
        Some(self.find(operand).collect())
    }
}

/// Returns the least length from 1 to `most` that suffices, by an exponential search. Greater lengths are assumed to suffice too.
fn least_length(most: usize, suffices: &dyn Fn(usize) -> Result<bool>) -> Result<Option<usize>> {
    let mut too_short = 0;
    let mut enough = None;
    while too_short + 1 < enough.unwrap_or(most + 1) {
        let length = enough.map_or((2 * too_short + 1).min(most), |enough| usize::midpoint(too_short, enough));
        if suffices(length)? {
            enough = Some(length);
        } else {
            too_short = length;
        }
    }
    Ok(enough)
}

struct Headline<'a> {
    tokens: Vec<Token<'a>>,
    options: &'a Options,
    context: &'a ValueContext,
}

impl Headline<'_> {
    fn words(&self, range: Range<usize>) -> usize {
        self.tokens[range].iter().map(Token::words).sum()
    }

    fn hits(&self, range: Range<usize>) -> usize {
        self.tokens[range].iter().filter(|token| token.is_hit()).count()
    }

    /// Whether an excerpt should not begin or end with a token.
    fn is_bad_end(&self, at: usize) -> bool {
        let token = &self.tokens[at];
        let is_number = matches!(token.kind, T::Scientific | T::Version | T::Decimal | T::Signed | T::Unsigned);
        let is_word = token.words() == 1 && !is_number && !matches!(token.kind, T::Protocol | T::Entity);
        !token.is_hit() && (!is_word || token.text.len() <= self.options.short_word)
    }

    /// The end of the first `count` words of a range, or else of the range.
    fn end_of_words(&self, range: Range<usize>, count: usize) -> usize {
        let mut end = range.start;
        let mut words = 0;
        while end < range.end && words < count {
            words += self.tokens[end].words();
            end += 1;
        }
        end
    }

    /// Returns the covers in the order of the document. No cover contains another one.
    fn covers(&self, query: Query<'_>) -> Result<Vec<Range<usize>>> {
        let matched: Vec<usize> = (0..self.tokens.len()).filter(|at| self.tokens[*at].operand.is_some()).collect();
        // The positions in `matched` at which the entries of each word begin, and the end of the last word.
        let bounds: Vec<usize> = (0..=matched.len())
            .filter(|at| matched.get(*at).is_none_or(|token| !self.tokens[*token].is_repeated))
            .collect();
        let count = bounds.len() - 1;
        let holds = |first: usize, end: usize| {
            self.context.check_interrupt()?;
            matches(query, &Stretch(&self.tokens, &matched[bounds[first]..bounds[end]]))
        };
        let mut covers = Vec::new();
        if !holds(0, count)? {
            return Ok(covers);
        }
        let mut next = 0;
        while let Some(length) = least_length(count - next, &|length| holds(next, next + length))? {
            let end = next + length;
            let first = end - least_length(length, &|length| holds(end - length, end))?.unwrap_or(length);
            covers.push(matched[bounds[first]]..matched[bounds[end] - 1] + 1);
            next = first + 1;
        }
        Ok(covers)
    }

    /// Truncates a cover to the maximum number of words, or extends it to the minimum. It is extended forwards first.
    fn excerpt(&self, cover: &Range<usize>) -> Range<usize> {
        let Options { min_words, max_words, .. } = *self.options;
        let mut start = cover.start;
        let mut end = self.end_of_words(cover.clone(), max_words);
        let mut words = self.words(start..end);
        let is_done = |words: usize, at: usize| words >= max_words || words >= min_words && !self.is_bad_end(at);
        if words >= max_words {
            let mut at = end.min(cover.end - 1);
            while words > min_words && at > start && self.is_bad_end(at) {
                words -= self.tokens[at].words();
                end = at;
                at -= 1;
            }
            return start..end;
        }
        while end < self.tokens.len() && !is_done(words, end - 1) {
            words += self.tokens[end].words();
            end += 1;
        }
        let is_short = words < min_words;
        while is_short && start > 0 && !is_done(words, start) {
            start -= 1;
            words += self.tokens[start].words();
        }
        start..end
    }

    /// Chooses the best excerpt. The criteria, in order, are containing the whole cover, having the most hits, and
    /// ending on a suitable word.
    fn best_excerpt(&self, covers: &[Range<usize>]) -> Result<Option<Range<usize>>> {
        let mut rated = Vec::with_capacity(covers.len());
        for cover in covers {
            self.context.check_interrupt()?;
            let excerpt = self.excerpt(cover);
            let rating = (excerpt.end >= cover.end, self.hits(excerpt.clone()), !self.is_bad_end(excerpt.end - 1));
            rated.push((excerpt, rating));
        }
        Ok(rated.into_iter().min_by_key(|(_, rating)| Reverse(*rating)).map(|(excerpt, _)| excerpt))
    }

    /// Splits the covers (spans that match the query) into fragments that are short enough, and that begin and end with
    /// query words. Returns each fragment with its length and its number of query words.
    fn fragments(&self, covers: &[Range<usize>]) -> Result<Vec<(Range<usize>, usize, usize)>> {
        let mut fragments = Vec::new();
        for cover in covers {
            let mut next = cover.start;
            while next < cover.end {
                self.context.check_interrupt()?;
                let start = (next..cover.end).find(|at| self.tokens[*at].is_hit()).unwrap_or(cover.end - 1);
                let limit = self.end_of_words(start..cover.end, self.options.max_words);
                let mut words = self.words(start..limit);
                next = cover.end;
                if limit + 1 < cover.end {
                    next = 1 + (start..=limit).rfind(|at| self.tokens[*at].is_hit()).unwrap_or(start);
                    words = words.saturating_sub(self.words(next..limit + 1));
                }
                fragments.push((start..next, words, self.hits(start..next)));
            }
        }
        Ok(fragments)
    }

    /// A fragment with as much context on either side as fits, up to the fragments that are already shown.
    fn widened(&self, fragment: Range<usize>, mut words: usize) -> Range<usize> {
        let max_words = self.options.max_words;
        let Range { mut start, mut end } = fragment.clone();
        let half_way = words + max_words.saturating_sub(words) / 2;
        while start > 0 && words < half_way && !self.tokens[start - 1].is_shown {
            start -= 1;
            words += self.tokens[start].words();
        }
        while start < fragment.start && self.is_bad_end(start) {
            words -= self.tokens[start].words();
            start += 1;
        }
        while words < max_words && self.tokens.get(end).is_some_and(|token| !token.is_shown) {
            words += self.tokens[end].words();
            end += 1;
        }
        while end > fragment.end && self.is_bad_end(end - 1) {
            end -= 1;
        }
        start..end
    }

    /// Selects for the headline the fragments with the most query words, the shortest first.
    fn show_fragments(&mut self, covers: &[Range<usize>]) -> Result<()> {
        let mut fragments = self.fragments(covers)?;
        fragments.sort_by_key(|(_, words, hits)| (Reverse(*hits), *words));
        let mut shown: Vec<Range<usize>> = Vec::new();
        for (fragment, words, _) in fragments {
            self.context.check_interrupt()?;
            if shown.len() == self.options.max_fragments {
                break;
            }
            if shown.iter().all(|other| other.end <= fragment.start || fragment.end <= other.start) {
                let widened = self.widened(fragment, words);
                self.show(widened.clone());
                shown.push(widened);
            }
        }
        Ok(())
    }

    fn show(&mut self, range: Range<usize>) {
        self.tokens[range].iter_mut().for_each(|token| token.is_shown = !token.is_repeated);
    }

    fn print(&self) -> String {
        let Options { highlights_all, start, stop, delimiter, .. } = self.options;
        let mut out = String::new();
        let mut has_begun = false;
        let mut in_fragment = false;
        for token in self.tokens.iter().filter(|token| !token.is_repeated) {
            if token.is_shown && has_begun && !in_fragment {
                out.push_str(delimiter);
            }
            has_begun = has_begun || token.is_shown;
            in_fragment = token.is_shown;
            match token.kind {
                _ if !token.is_shown || token.has_parts() => {}
                T::Tag if !highlights_all => out.push(' '),
                _ if token.is_hit() => out.extend([start.as_str(), token.text, stop.as_str()]),
                _ => out.push_str(token.text),
            }
        }
        out
    }
}

/// The headline of a text. If the query does not match, it is the text's beginning.
pub(super) fn headline(analyzer: &mut Analyzer<'_>, text: &str, query: Query<'_>, options: &Options) -> Result<String> {
    let operands = query.operands().collect::<Vec<_>>();
    let mut tokens = Vec::new();
    let mut count = 0;
    for (kind, text) in analyzer.tokens(text) {
        let outcome = analyzer.lexize(kind, text)?;
        count += usize::from(!matches!(outcome, Outcome::Unknown));
        let matches = |operand: &&Operand<'_>| matches!(&outcome, Outcome::Lexeme(own) | Outcome::Prefix(own) if operand.matches(own.as_bytes()));
        let mut matching = operands.iter().filter(matches).map(|operand| operand.lexeme);
        let position = count.min(Position::MAX);
        let operand = matching.next();
        let token = Token { kind, text, position, operand, is_repeated: false, is_shown: false };
        tokens.push(token);
        tokens.extend(matching.map(|operand| Token { operand: Some(operand), is_repeated: true, ..token }));
    }
    let all = 0..tokens.len();
    let mut headline = Headline { tokens, options, context: analyzer.context };
    if options.highlights_all && options.max_fragments == 0 {
        headline.show(all);
        return Ok(headline.print());
    }
    let covers = headline.covers(query)?;
    if options.max_fragments > 0 && !covers.is_empty() {
        headline.show_fragments(&covers)?;
    } else {
        let beginning = 0..headline.end_of_words(all, options.min_words);
        headline.show(headline.best_excerpt(&covers)?.unwrap_or(beginning));
    }
    Ok(headline.print())
}
