//! Trigrams of words, as the extension `pg_trgm` defines them: text similarity, and the index terms for `LIKE '%…%'`.
//!
//! A word is a run of letters and digits in lower case, with two blanks before it and one behind: "cat" has the trigrams
//! "  c", " ca", "cat" and "at ".

use std::borrow::Cow;
use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError};

use super::{AvailableExtension, ClassDefinition, ClassEntries, Oids, SettingDefinition, SettingValues};
use crate::functions::framework::define::{scalar, session, string};
use crate::functions::strings::string::lower_character;
use crate::functions::{Intrinsic, ScalarFunction, SessionFunction, ValueContext, ValueSetting};
use crate::text::characters;
use crate::{BaseType, DataType as T, Datum, Parts};

/// Three characters.
pub type Trigram = [char; 3];

/// The extension `pg_trgm`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    functions: &[FUNCTIONS],
    operator_classes: &[
        ClassDefinition::new("gin", "gin_trgm_ops", T::TEXT, ClassEntries::Trigrams).optional(),
        ClassDefinition::new("gist", "gist_trgm_ops", T::TEXT, ClassEntries::Trigrams).optional(),
    ],
    settings: &[
        Measure::Whole.definition("0.3", "Similarity threshold of the operator %."),
        Measure::Word.definition("0.6", "Similarity threshold of the operators <% and %>."),
        Measure::StrictWord.definition("0.5", "Similarity threshold of the operators <<% and %>>."),
    ],
    oids: Oids {
        functions: "
            set_limit 9620(float4)
            show_limit 9621()
            show_trgm 9030(text)
            similarity 9031(text,text)
            strict_word_similarity 9622(text,text)
            word_similarity 9627(text,text)",
        operators: "
            % 9708/9709:similarity_op(text,text)
            %> 9710/9711:word_similarity_commutator_op(text,text)
            %>> 9720/9721:strict_word_similarity_commutator_op(text,text)
            <% 9712/9713:word_similarity_op(text,text)
            <-> 9714/9715:similarity_dist(text,text)
            <->> 9716/9717:word_similarity_dist_commutator_op(text,text)
            <->>> 9724/9725:strict_word_similarity_dist_commutator_op(text,text)
            <<% 9722/9723:strict_word_similarity_op(text,text)
            <<-> 9718/9719:word_similarity_dist_op(text,text)
            <<<-> 9726/9727:strict_word_similarity_dist_op(text,text)",
        ..Oids::NONE
    },
    ..AvailableExtension::new("pg_trgm", "1.6", "text similarity measurement and index searching based on trigrams")
};

/// The signatures of the functions of `pg_trgm`.
static FUNCTIONS: &[ScalarFunction] = &[
    scalar("similarity", TEXTS, T::FLOAT4, |context, args| {
        Measure::Whole.of(&args[0], &args[1], context).map(Datum::Float4)
    }),
    scalar("word_similarity", TEXTS, T::FLOAT4, |context, args| {
        Measure::Word.of(&args[0], &args[1], context).map(Datum::Float4)
    }),
    scalar("strict_word_similarity", TEXTS, T::FLOAT4, |context, args| {
        Measure::StrictWord.of(&args[0], &args[1], context).map(Datum::Float4)
    }),
    scalar("show_limit", &[], T::FLOAT4, |context, _| Ok(Datum::Float4(Measure::Whole.threshold(context)? as f32)))
        .stable(),
    session(SessionFunction::SetLimit, &[T::FLOAT4], T::FLOAT4).volatile(),
    scalar("show_trgm", &[T::TEXT], T::array_of(BaseType::Text), |context, args| {
        let found = trigrams(&visible(&args[0], context)?)?;
        let texts = found.iter().map(|trigram| Datum::text(trigram.iter().collect::<String>()));
        Ok(Parts::collect(texts.map(Ok))?.into_list(T::TEXT))
    }),
    scalar("%", TEXTS, T::BOOL, |context, args| Measure::Whole.suffices(&args[0], &args[1], context)).infix().stable(),
    scalar("<%", TEXTS, T::BOOL, |context, args| Measure::Word.suffices(&args[0], &args[1], context)).infix().stable(),
    scalar("%>", TEXTS, T::BOOL, |context, args| Measure::Word.suffices(&args[1], &args[0], context)).infix().stable(),
    scalar("<<%", TEXTS, T::BOOL, |context, args| Measure::StrictWord.suffices(&args[0], &args[1], context))
        .infix()
        .stable(),
    scalar("%>>", TEXTS, T::BOOL, |context, args| Measure::StrictWord.suffices(&args[1], &args[0], context))
        .infix()
        .stable(),
    scalar("<->", TEXTS, T::FLOAT4, |context, args| Measure::Whole.distance(&args[0], &args[1], context)).infix(),
    scalar("<<->", TEXTS, T::FLOAT4, |context, args| Measure::Word.distance(&args[0], &args[1], context)).infix(),
    scalar("<->>", TEXTS, T::FLOAT4, |context, args| Measure::Word.distance(&args[1], &args[0], context)).infix(),
    scalar("<<<->", TEXTS, T::FLOAT4, |context, args| Measure::StrictWord.distance(&args[0], &args[1], context))
        .infix(),
    scalar("<->>>", TEXTS, T::FLOAT4, |context, args| Measure::StrictWord.distance(&args[1], &args[0], context))
        .infix(),
];

const TEXTS: &[T] = &[T::TEXT, T::TEXT];

/// The ways in which the similarity of two texts is measured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    /// The similarity of the whole texts.
    Whole,
    /// The similarity between the first text and the most similar extent of the second.
    Word,
    /// The similarity between the first text and the most similar sequence of whole words in the second.
    StrictWord,
}

impl Measure {
    /// The measure that an operator compares with its threshold.
    pub fn of_operator(operator: Intrinsic) -> Option<Self> {
        match operator {
            Intrinsic::Similar => Some(Self::Whole),
            Intrinsic::SimilarWordIn | Intrinsic::HasSimilarWord => Some(Self::Word),
            Intrinsic::StrictlySimilarWordIn | Intrinsic::HasStrictlySimilarWord => Some(Self::StrictWord),
            _ => None,
        }
    }

    const fn definition(self, default: &'static str, effect: &'static str) -> SettingDefinition {
        let threshold = SettingDefinition::new(self.setting(), SettingValues::Real(0.0, 1.0), default, effect);
        SettingDefinition { changes_plans: true, ..threshold }
    }

    /// Returns the name of the setting that holds the threshold.
    pub const fn setting(self) -> &'static str {
        match self {
            Self::Whole => "pg_trgm.similarity_threshold",
            Self::Word => "pg_trgm.word_similarity_threshold",
            Self::StrictWord => "pg_trgm.strict_word_similarity_threshold",
        }
    }

    /// Returns the minimum similarity at which the operators of this measure return true.
    pub fn threshold(self, context: &ValueContext) -> Result<f64> {
        let value = context.setting(ValueSetting::SimilarityThreshold(self))?;
        value.parse().map_err(|_| SqlError::internal(format!("{} is {value}", self.setting())))
    }

    fn of(self, a: &Datum, b: &Datum, context: &ValueContext) -> Result<f32> {
        let a = &visible(a, context)?;
        let b = &visible(b, context)?;
        match self {
            Self::Whole => similarity(a, b),
            Self::Word | Self::StrictWord => word_similarity(a, b, self == Self::StrictWord, context),
        }
    }

    fn suffices(self, a: &Datum, b: &Datum, context: &ValueContext) -> Result<Datum> {
        Ok(Datum::Bool(f64::from(self.of(a, b, context)?) >= self.threshold(context)?))
    }

    fn distance(self, a: &Datum, b: &Datum, context: &ValueContext) -> Result<Datum> {
        Ok(Datum::Float4(1.0 - self.of(a, b, context)?))
    }
}

/// Returns a text as the locale `C` divides it into words: each character beyond ASCII becomes a blank.
pub fn ascii_words(text: &str) -> String {
    text.replace(|character: char| !character.is_ascii(), " ")
}

/// Returns a text without the letters that the database's locale lacks.
fn visible<'a>(text: &'a Datum, context: &ValueContext) -> Result<Cow<'a, str>> {
    let text = string(text)?;
    let is_reduced = !text.is_ascii() && context.text_semantics()?.has_ascii_letters();
    Ok(if is_reduced { ascii_words(text).into() } else { text.into() })
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|char: char| !characters::is_alphanumeric(char)).filter(|word| !word.is_empty())
}

/// The number of bits that a character has at most.
const CHAR_BITS: u32 = 21;

/// Returns the trigrams of a text in ascending order, each once.
pub fn trigrams(text: &str) -> Result<Vec<Trigram>> {
    let mut packed: Vec<u64> = packed_trigrams(text)?.into_iter().collect();
    packed.sort_unstable();
    let char_at = |packed: u64, place: u32| char::from_u32((packed >> (place * CHAR_BITS)) as u32 % (1 << CHAR_BITS));
    Ok(packed
        .into_iter()
        .map(|packed| [2, 1, 0].map(|place| char_at(packed, place).expect("a character was packed")))
        .collect())
}

/// Returns the trigrams of a text, each as one number. The numbers are ordered like the trigrams.
fn packed_trigrams(text: &str) -> Result<hashbrown::HashSet<u64>> {
    /// A longer text repeats many of its trigrams, so its set grows only as needed.
    const RESERVED_TRIGRAMS: usize = 448;
    let mut found = hashbrown::HashSet::with_capacity(RESERVED_TRIGRAMS.min(text.len() + 1));
    let pack = |trigram: Trigram| trigram.iter().fold(0, |packed, char| (packed << CHAR_BITS) | u64::from(*char));
    for word in words(text) {
        for_each_trigram(word, |trigram| _ = found.insert(pack(trigram)))?;
    }
    Ok(found)
}

/// Visits the trigrams of a whole word, which may be of any length.
fn for_each_trigram(word: &str, mut visit: impl FnMut(Trigram)) -> Result<()> {
    let mut last = [' '; 3];
    for next in word.chars().map(lower_character).chain([' ']) {
        alluvium_base::supervision::poll()?;
        last = [last[1], last[2], next];
        visit(last);
    }
    Ok(())
}

/// Adds the trigrams of a word. `starts`, `ends`: whether the word is known to start and to end here.
fn add(word: &str, starts: bool, ends: bool, found: &mut impl Extend<Trigram>) {
    let blanks = |known: bool, count| std::iter::repeat_n(' ', if known { count } else { 0 });
    let padded: Vec<char> = blanks(starts, 2).chain(word.chars().map(lower_character)).chain(blanks(ends, 1)).collect();
    found.extend(padded.windows(3).map(|window| [window[0], window[1], window[2]]));
}

/// Returns the trigrams that a text must contain to match a pattern of LIKE, or of ILIKE under any provider.
pub fn of_pattern(pattern: &str, ignores_case: bool) -> BTreeSet<Trigram> {
    /// A character of the pattern, or a wildcard.
    #[derive(Clone, Copy, PartialEq)]
    enum Part {
        Letter(char),
        Other,
        Wildcard,
    }
    let mut parts = Vec::new();
    let mut chars = pattern.chars();
    while let Some(char) = chars.next() {
        let char = match char {
            '%' | '_' => {
                parts.push(Part::Wildcard);
                continue;
            }
            '\\' => chars.next().unwrap_or('\\'),
            char => char,
        };
        parts.push(match char {
            // The full case mapping has two forms of sigma, and adds a combining dot to `İ`. Trigrams do neither.
            'Σ' | 'σ' | 'ς' | 'İ' | '\u{307}' if ignores_case => Part::Wildcard,
            _ if characters::is_alphanumeric(char) => Part::Letter(char),
            _ => Part::Other,
        });
    }
    let mut found = BTreeSet::new();
    let mut at = 0;
    while at < parts.len() {
        let word: String =
            parts[at..].iter().map_while(|p| if let Part::Letter(c) = p { Some(*c) } else { None }).collect();
        if word.is_empty() {
            at += 1;
            continue;
        }
        let end = at + word.chars().count();
        let starts = at == 0 || parts[at - 1] == Part::Other;
        let ends = parts.get(end).is_none_or(|part| *part == Part::Other);
        add(&word, starts, ends, &mut found);
        at = end;
    }
    found
}

/// An upper bound of every [`Measure`], if the second text has `shared` of the `count` trigrams of the first.
pub fn greatest_similarity(shared: usize, count: usize) -> f32 {
    shared as f32 / count.max(1) as f32
}

/// Returns the fraction of the trigrams of two texts that both texts share, from 0 to 1.
fn similarity(a: &str, b: &str) -> Result<f32> {
    let a = packed_trigrams(a)?;
    let b = packed_trigrams(b)?;
    let shared = a.intersection(&b).count();
    let all = a.len() + b.len() - shared;
    Ok(if all == 0 { 0.0 } else { shared as f32 / all as f32 })
}

/// The similarity of `word` and the best stretch of the trigrams of `text`. As in PostgreSQL the search is greedy: the stretch is
/// extended at its end, and its beginning moves on whenever that makes it more similar.
fn word_similarity(word: &str, text: &str, whole_words: bool, context: &ValueContext) -> Result<f32> {
    let wanted = trigrams(word)?;
    let mut sequence = Vec::<Trigram>::new();
    let mut starts = Vec::<usize>::new();
    for word in words(text) {
        starts.push(sequence.len());
        for_each_trigram(word, |trigram| sequence.push(trigram))?;
    }
    let is_wanted: Vec<bool> = sequence.iter().map(|trigram| wanted.binary_search(trigram).is_ok()).collect();
    let Some(first) = (0..sequence.len()).find(|at| whole_words || is_wanted[*at]) else { return Ok(0.0) };
    // The last occurrences of the trigrams so far. Only these change the similarity, so that repetitions cost nothing.
    let mut lasts = BTreeSet::<usize>::new();
    let mut latest = hashbrown::HashMap::new();
    let next_word = |from: usize| starts.get(starts.partition_point(|start| *start < from)).copied();
    let mut best = 0.0f32;
    let mut start = first;
    for end in first..sequence.len() {
        context.check_interrupt()?;
        if let Some(earlier) = latest.insert(sequence[end], end) {
            lasts.remove(&earlier);
        }
        lasts.insert(end);
        if !if whole_words { next_word(end + 1).unwrap_or(sequence.len()) == end + 1 } else { is_wanted[end] } {
            continue;
        }
        let mut shared = 0;
        let mut others = 0;
        let mut highest = 0.0;
        let earliest = start;
        let mut within = lasts.range(earliest..).rev().copied().peekable();
        while let Some(at) = within.next() {
            shared += usize::from(is_wanted[at]);
            others += usize::from(!is_wanted[at]);
            let similarity = shared as f32 / (wanted.len() + others) as f32;
            if similarity >= highest {
                // The beginnings from `from` to `at` are equally good, and the first of them is taken.
                let from = within.peek().map_or(earliest, |before| before + 1);
                let beginning = if whole_words { next_word(from) } else { Some(from) };
                if let Some(beginning) = beginning.filter(|beginning| *beginning <= at) {
                    highest = similarity;
                    start = beginning;
                }
            }
        }
        best = best.max(highest);
    }
    Ok(best)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_as_similar_as_pg_trgm_says() {
        for (a, b, expected) in
            [("word", "two words", 0.363_636_37), ("cat", "Cat!", 1.0), ("", "x", 0.0), ("ab", "xy", 0.0)]
        {
            assert_eq!(similarity(a, b).unwrap(), expected, "{a} {b}");
        }
    }

    #[test]
    fn every_text_that_matches_a_pattern_has_the_trigrams_of_the_pattern() {
        let check = |pattern: &str, expected: &[&str]| {
            let found: Vec<String> =
                of_pattern(pattern, false).iter().map(|trigram| trigram.iter().collect()).collect();
            assert_eq!(found, expected, "{pattern}");
        };
        check("%foobar%", &["bar", "foo", "oba", "oob"]);
        check("foo%", &["  f", " fo", "foo"]);
        check("%a b%", &["  b"]);
        check("%foo bar", &["  b", " ba", "ar ", "bar", "foo", "oo "]);
        check("%ab%", &[]);
        check("a\\_b%", &["  a", "  b", " a "]);
    }
}
