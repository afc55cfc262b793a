//! Unsupported statements. They are recognised by their first keywords, and the rest is skipped.

use alluvium_base::error::Result;

use crate::ast::{Statement, Unsupported};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

/// The unsupported commands. A command is listed before any command whose name is a prefix of its name.
const COMMANDS: &[&str] = &[
    "ALTER FOREIGN DATA WRAPPER",
    "ALTER OPERATOR FAMILY",
    "ALTER SERVER",
    "ALTER TABLESPACE",
    "ALTER USER MAPPING",
    "CREATE ACCESS METHOD",
    "CREATE CONVERSION",
    "CREATE FOREIGN DATA WRAPPER",
    "CREATE FOREIGN TABLE",
    "CREATE LANGUAGE",
    "CREATE OPERATOR CLASS",
    "CREATE OPERATOR FAMILY",
    "CREATE RULE",
    "CREATE SERVER",
    "CREATE TABLESPACE",
    "CREATE TEXT SEARCH PARSER",
    "CREATE TEXT SEARCH TEMPLATE",
    "CREATE TRANSFORM",
    "CREATE USER MAPPING",
    "DROP USER MAPPING",
    "IMPORT FOREIGN SCHEMA",
    "LOAD",
    "SECURITY LABEL",
];

/// The words that may stand between CREATE and the kind of object, in their order.
const MODIFIERS: [Kw; 5] = [Kw::Or, Kw::Replace, Kw::Trusted, Kw::Procedural, Kw::Default];

impl Parser<'_> {
    /// Parses one of the unsupported [`COMMANDS`]. Otherwise reports a syntax error at the first word that matches no
    /// command.
    pub(crate) fn unsupported_statement(&mut self) -> Result<Unsupported> {
        let start = self.pos();
        let mut modifiers = 0;
        for modifier in MODIFIERS {
            modifiers += usize::from(self.at(Kw::Create) && self.at_offset(1 + modifiers, modifier));
        }
        let place = |word: usize| if word == 0 { 0 } else { word + modifiers };
        let mut longest = 0;
        for command in COMMANDS {
            let fits = |&(index, word): &(usize, &str)| {
                self.keyword_at(place(index)).is_some_and(|keyword| keyword.as_str().eq_ignore_ascii_case(word))
            };
            let words = command.split(' ').enumerate().take_while(fits).count();
            if words == command.split(' ').count() {
                self.skip(place(words));
                self.skip_rest_of_statement()?;
                return Ok(self.unsupported(*command, start));
            }
            longest = longest.max(words);
        }
        self.skip(place(longest));
        self.unexpected()
    }

    /// Parses `{PREPARE TRANSACTION | COMMIT PREPARED | ROLLBACK PREPARED} 'identifier'`.
    pub(crate) fn two_phase_statement(&mut self) -> Result<Statement> {
        let start = self.pos();
        let command = self.expect_one_of(&[
            (Kw::Prepare, Unsupported::PREPARE_TRANSACTION),
            (Kw::Commit, "COMMIT PREPARED"),
            (Kw::Rollback, "ROLLBACK PREPARED"),
        ])?;
        self.advance();
        self.string()?;
        Ok(Statement::Unsupported(Box::new(self.unsupported(command, start))))
    }

    /// Consumes one or more tokens, up to a semicolon outside parentheses. Semicolons inside parentheses separate the
    /// actions of a rule.
    fn skip_rest_of_statement(&mut self) -> Result<()> {
        let mut depth = 0_usize;
        loop {
            match self.peek() {
                Tk::LParen => depth += 1,
                Tk::RParen if depth > 0 => depth -= 1,
                Tk::Semicolon if depth > 0 => {}
                Tk::RParen | Tk::Semicolon | Tk::Other | Tk::Error | Tk::End => return self.unexpected(),
                _ => {}
            }
            self.advance();
            if depth == 0 && self.at_statement_end() {
                return Ok(());
            }
        }
    }
}
