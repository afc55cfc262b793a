//! Column options that Postgres reads in more forms than sqlparser.

use sqlparser::ast::{ColumnOption, Expr, GeneratedAs, SequenceOptions, Value};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;

use super::Grammar;
use super::expression::COMPARISON_AND_TIGHTER;
use super::tokens::Parsed;

impl Grammar<'_, '_> {
    /// `DEFAULT value` or `GENERATED … AS IDENTITY`; `None` for the others.
    pub fn column_option(&mut self) -> Option<Parsed<ColumnOption>> {
        if self.take(Keyword::DEFAULT) {
            self.in_default = true;
            return Some(self.operand(COMPARISON_AND_TIGHTER).map(ColumnOption::Default));
        }
        let always = [Keyword::GENERATED, Keyword::ALWAYS, Keyword::AS, Keyword::IDENTITY];
        let by_default = [Keyword::GENERATED, Keyword::BY, Keyword::DEFAULT, Keyword::AS, Keyword::IDENTITY];
        let generated_as = if self.take_all(&always) {
            GeneratedAs::Always
        } else if self.take_all(&by_default) {
            GeneratedAs::ByDefault
        } else {
            return self.at_foreign_option().then(|| self.unexpected());
        };
        Some(self.sequence_options().map(|options| ColumnOption::Generated {
            generated_as,
            sequence_options: Some(options),
            generation_expr: None,
            generation_expr_mode: None,
            generated_keyword: true,
        }))
    }

    /// Whether a column option of another dialect comes next. sqlparser skips most of these words without a trace.
    fn at_foreign_option(&self) -> bool {
        use Keyword::*;
        match self.keyword() {
            AUTO_INCREMENT | AUTOINCREMENT | IDENTITY | ASC | DESC | ON | AS | SRID | COMMENT | INVISIBLE
            | CHARACTER => true,
            GENERATED => self.parser.peek_nth_token_ref(3).token != Token::LParen,
            _ => false,
        }
    }

    /// `(START [WITH] 1 INCREMENT [BY] 1 …)`, which may be left out.
    fn sequence_options(&mut self) -> Parsed<Vec<SequenceOptions>> {
        let mut options = Vec::new();
        if !self.take_token(&Token::LParen) {
            return Ok(options);
        }
        while !self.take_token(&Token::RParen) {
            let no = self.take(Keyword::NO);
            let keyword = self.keyword();
            self.advance();
            options.push(match (keyword, no) {
                (Keyword::START, false) => {
                    let with = self.take(Keyword::WITH);
                    SequenceOptions::StartWith(self.integer()?, with)
                }
                (Keyword::INCREMENT, false) => {
                    let by = self.take(Keyword::BY);
                    SequenceOptions::IncrementBy(self.integer()?, by)
                }
                (Keyword::MINVALUE, true) => SequenceOptions::MinValue(None),
                (Keyword::MINVALUE, false) => SequenceOptions::MinValue(Some(self.integer()?)),
                (Keyword::MAXVALUE, true) => SequenceOptions::MaxValue(None),
                (Keyword::MAXVALUE, false) => SequenceOptions::MaxValue(Some(self.integer()?)),
                (Keyword::CACHE, false) => SequenceOptions::Cache(self.integer()?),
                (Keyword::CYCLE, no) => SequenceOptions::Cycle(no),
                _ => {
                    self.parser.prev_token();
                    return self.unexpected();
                }
            });
        }
        Ok(options)
    }

    /// An integer with its sign.
    fn integer(&mut self) -> Parsed<Expr> {
        let negative = self.take_token(&Token::Minus);
        if !negative {
            let _ = self.take_token(&Token::Plus);
        }
        let Token::Number(digits, _) = self.token() else { return self.unexpected() };
        let digits = if negative { format!("-{digits}") } else { digits.clone() };
        let span = self.advance().span;
        Ok(Expr::Value(Value::Number(digits, false).with_span(span)))
    }
}
