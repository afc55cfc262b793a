//! [`TextVersion`]: the stored version of the way in which a database treats text.
//!
//! Indexes, partition bounds, constraints and generated columns depend on the order, the letters and the stems of text. A database
//! therefore keeps the behaviour with which it was created, until `ALTER DATABASE … TEXT_VERSION` converts it.

use serde::{Deserialize, Serialize};

use super::case;
use crate::functions::strings::string::lower;

/// A version of the behaviour of text. The default is that of a catalog row that names none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TextVersion {
    /// The behaviour of 0.4.0 and 0.5.0. Locales of the C library sort as in ICU, the locale `C` has the letters of Unicode, `jsonb`
    /// sorts by bytes, ILIKE maps each character by itself, and the stemmers are those of the crate `rust-stemmers`.
    #[default]
    First = 1,
    /// The behaviour of PostgreSQL 18.
    Second = 2,
}

impl TextVersion {
    /// The version of new databases.
    pub const CURRENT: Self = Self::Second;
}

/// The behaviour of text in a database, for the functions that take no collation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextSemantics {
    version: TextVersion,
    has_ascii_letters: bool,
    folding: Folding,
}

/// The way in which a dictionary converts a word to lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Folding {
    ByCharacter,
    Ascii,
    Full,
    Turkic,
}

impl TextSemantics {
    /// The behaviour of a new database with the default locale.
    pub const DEFAULT: Self =
        Self { version: TextVersion::CURRENT, has_ascii_letters: false, folding: Folding::ByCharacter };

    /// `case` names the [case mapping rules](case) of the database's default collation.
    pub fn new(version: TextVersion, has_ascii_letters: bool, case: Option<&str>) -> Self {
        let folding = match case.filter(|_| version > TextVersion::First) {
            None | Some(case::SIMPLE) => Folding::ByCharacter,
            Some(case::ASCII) => Folding::Ascii,
            Some(rules) if case::is_turkic(rules) => Folding::Turkic,
            Some(_) => Folding::Full,
        };
        Self { version, has_ascii_letters, folding }
    }

    /// Returns the database's text version.
    pub fn version(self) -> TextVersion {
        self.version
    }

    /// Returns whether LC_CTYPE is `C`, under which only ASCII characters have classes.
    pub fn has_ascii_letters(self) -> bool {
        self.has_ascii_letters
    }

    /// Converts a word to lower case for a dictionary.
    pub(crate) fn fold(self, word: &str) -> String {
        match self.folding {
            Folding::ByCharacter => lower(word),
            Folding::Ascii => case::lower(word, case::ASCII),
            Folding::Full => case::lower(word, case::ROOT),
            Folding::Turkic => case::lower(word, "tr"),
        }
    }
}
