//! Analysis of a text by a configuration: the parser's tokens go through the dictionaries, and become a vector or a query.

use alluvium_base::error::{Result, SqlError, SqlState};
use smallvec::SmallVec;

use super::dictionary::{Lexizer, Outcome};
use super::objects::{self, Mappings};
use super::parser::{TokenType, Tokens};
use super::position::Position;
use super::query_parser::Part;
use super::vector::{self, MAX_POSITIONS};
use super::{MAX_LEXEME_BYTES, Operand, Operator};
use crate::Datum;
use crate::collation::TextSemantics;
use crate::extension::text_search::TSVECTOR;
use crate::functions::ValueContext;

/// A text analyzer: a text search configuration with the dictionaries that it has loaded so far.
pub(super) struct Analyzer<'a> {
    pub context: &'a ValueContext,
    pub semantics: TextSemantics,
    mappings: &'a Mappings,
    lexizers: SmallVec<(u32, Lexizer<'a>), 4>,
}

impl<'a> Analyzer<'a> {
    pub fn new(configuration: u32, context: &'a ValueContext) -> Result<Self> {
        Ok(Self {
            context,
            semantics: context.text_semantics()?,
            mappings: objects::mappings(configuration, context)?,
            lexizers: SmallVec::new(),
        })
    }

    /// The dictionaries for a type of token.
    pub fn dictionaries(&self, kind: TokenType) -> &'a [u32] {
        self.mappings.get(&kind.id()).map_or(&[], Vec::as_slice)
    }

    pub fn lexizer(&mut self, dictionary: u32) -> Result<Lexizer<'a>> {
        if let Some((_, known)) = self.lexizers.iter().find(|(oid, _)| *oid == dictionary) {
            return Ok(*known);
        }
        let lexizer = objects::dictionary(dictionary, self.context)?.lexizer(self.semantics)?;
        self.lexizers.push((dictionary, lexizer));
        Ok(lexizer)
    }

    /// The result of the first dictionary that recognizes a token; never [`Outcome::Filtered`].
    pub fn lexize(&mut self, kind: TokenType, token: &str) -> Result<Outcome> {
        self.context.check_interrupt()?;
        let mut filtered = None;
        for dictionary in self.dictionaries(kind) {
            match self.lexizer(*dictionary)?.lexize(filtered.as_deref().unwrap_or(token)) {
                Outcome::Unknown => {}
                Outcome::Filtered(word) => filtered = Some(word),
                Outcome::Lexeme(word) if word.is_empty() => return Ok(Outcome::StopWord),
                recognized => return Ok(recognized),
            }
        }
        Ok(Outcome::Unknown)
    }

    /// Returns the tokens of a text. Tokens that are too long for a lexeme are skipped with a notice.
    pub fn tokens<'t>(&self, text: &'t str) -> impl Iterator<Item = (TokenType, &'t str)> + use<'a, 't> {
        let context = self.context;
        Tokens::new(text, self.semantics).filter(move |(_, token)| {
            if token.len() > MAX_LEXEME_BYTES {
                let notice = SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "word is too long to be indexed");
                let detail = format!("Words longer than {} characters are ignored.", MAX_LEXEME_BYTES + 1);
                context.notice(notice.with_detail(detail));
            }
            token.len() <= MAX_LEXEME_BYTES
        })
    }

    /// Appends the lexemes of a text. `count` is the number of words so far, which includes stop words.
    pub fn add_words(&mut self, text: &str, count: &mut usize, words: &mut Vec<(String, Position)>) -> Result<()> {
        self.for_each_word(text, count, &mut |lexeme, position, _| words.push((lexeme, position)))
    }

    /// Visits each lexeme of a text with its position, and with whether a query uses it as a prefix.
    fn for_each_word(
        &mut self,
        text: &str,
        count: &mut usize,
        visit: &mut dyn FnMut(String, Position, bool),
    ) -> Result<()> {
        for (kind, token) in self.tokens(text) {
            let outcome = self.lexize(kind, token)?;
            *count += usize::from(!matches!(outcome, Outcome::Unknown));
            let is_prefix = matches!(outcome, Outcome::Prefix(_));
            if let Outcome::Lexeme(lexeme) | Outcome::Prefix(lexeme) = outcome {
                visit(lexeme, Position::new(*count, 0), is_prefix);
            }
        }
        Ok(())
    }

    /// The lexemes of a text joined by an operator, with the weights and the prefix mark given.
    pub fn query(&mut self, text: &str, operator: Operator, weights: u8, prefix: bool) -> Result<Part> {
        let mut words = Vec::new();
        let mut joined = None::<Part>;
        let mut last = 0;
        self.for_each_word(text, &mut 0, &mut |lexeme, position, is_prefix| {
            words.push((lexeme, position, prefix || is_prefix))
        })?;
        for (lexeme, position, prefix) in words {
            let operand = Part::operand(Operand { lexeme: lexeme.as_bytes(), weights, prefix });
            let operator = match operator {
                Operator::Phrase(_) => Operator::Phrase((position.number() - last) as u16),
                other => other,
            };
            joined = Some(match joined {
                Some(left) => left.join(operator, operand)?,
                None => operand,
            });
            last = position.number();
        }
        Ok(joined.unwrap_or_default())
    }
}

/// Builds a `tsvector` from the words that [`Analyzer::add_words`] has found.
pub(super) fn vector_of(words: Vec<(String, Position)>) -> Result<Datum> {
    Ok(TSVECTOR.datum(vector::build(words, MAX_POSITIONS - 1)?))
}

/// The `tsvector` of a document that consists of these texts, by the configuration of an OID.
pub fn document_vector(configuration: u32, texts: &[&str], context: &ValueContext) -> Result<Datum> {
    let mut analyzer = Analyzer::new(configuration, context)?;
    let mut count = 0;
    let mut words = Vec::new();
    texts.iter().try_for_each(|text| analyzer.add_words(text, &mut count, &mut words))?;
    vector_of(words)
}
