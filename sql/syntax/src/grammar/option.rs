//! Options of utility statements, and their values.

use alluvium_base::error::Result;

use crate::ast::{Ident, OptionValue, UtilityOption};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::print::Print;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses `(name [value], …)`.
    pub(crate) fn utility_options(&mut self) -> Result<Vec<UtilityOption>> {
        self.parenthesized_list(|parser| {
            let name = match parser.analyze_option() {
                Some(option) => option.name,
                None => parser.non_reserved_word()?,
            };
            let has_value = !matches!(parser.peek(), Tk::Comma | Tk::RParen);
            Ok(UtilityOption { name, value: has_value.then(|| parser.scalar_option_value()).transpose()? })
        })
    }

    /// Consumes `ANALYZE` or `ANALYSE` as an option without a value.
    pub(crate) fn analyze_option(&mut self) -> Option<UtilityOption> {
        let name = Ident::at("analyze", self.pos());
        (self.eat(Kw::Analyze) || self.eat(Kw::Analyse)).then_some(UtilityOption { name, value: None })
    }

    /// Parses a number, a string or a word.
    pub(crate) fn scalar_option_value(&mut self) -> Result<OptionValue> {
        if self.at_number() {
            return Ok(OptionValue::Number(self.signed_number()?.to_sql()));
        }
        self.boolean_or_string().map(OptionValue::Text)
    }

    /// Parses a string, or a word that is not reserved. `TRUE`, `FALSE` and `ON` count as words.
    pub(crate) fn boolean_or_string(&mut self) -> Result<String> {
        match self.keyword() {
            Some(Kw::True | Kw::False | Kw::On) => Ok(self.label()?.name),
            _ => self.name_or_string(),
        }
    }

    /// Parses a string, or a word that is not reserved.
    pub(crate) fn name_or_string(&mut self) -> Result<String> {
        if self.at(Tk::String) { self.string() } else { Ok(self.non_reserved_word()?.name) }
    }
}
