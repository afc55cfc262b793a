//! The stop words and synonyms that a dictionary has in its options, where PostgreSQL names a file.
//!
//! The lists are a part of the dictionary's catalog row, so transactions, replicas, branches and dumps need nothing more for them.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::poll;
use hashbrown::{HashMap, HashSet};

use super::dictionary::fold_case;
use super::{MAX_LEXEME_BYTES, invalid_parameter};

/// The name of the option that lists stop words.
pub(super) const STOP_WORD_LIST: &str = "stopword_list";
/// The name of the option that lists synonyms.
pub(super) const SYNONYM_LIST: &str = "synonym_list";
/// The maximum length of a list.
const MAX_LIST_BYTES: usize = 1 << 20;

/// The replacement of a word.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Synonym {
    pub lexeme: String,
    /// Whether a query matches all words that begin with the lexeme. The list marks such a synonym with `*`.
    pub is_prefix: bool,
}

/// The parsed lists of one dictionary.
#[derive(Debug, Default)]
pub(super) struct WordLists {
    pub stop_words: HashSet<String>,
    pub synonyms: HashMap<String, Synonym>,
}

impl WordLists {
    /// Parses the lists among a dictionary's options. Line breaks and commas separate the entries of a list.
    pub fn parse(options: &[(String, String)], is_case_sensitive: bool) -> Result<Self> {
        let mut lists = Self::default();
        for (name, text) in options.iter().filter(|(name, _)| name == STOP_WORD_LIST || name == SYNONYM_LIST) {
            if text.len() > MAX_LIST_BYTES {
                let message = format!("{name} is longer than {MAX_LIST_BYTES} bytes");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            for entry in text.split(['\n', ',']).map(str::trim).filter(|entry| !entry.is_empty()) {
                poll()?;
                let words = entry
                    .split_whitespace()
                    .map(|word| if is_case_sensitive { word.to_owned() } else { fold_case(word) });
                if name == STOP_WORD_LIST {
                    lists.stop_words.extend(words);
                } else {
                    lists.add_synonym(entry, &words.take(3).collect::<Vec<_>>())?;
                }
            }
        }
        Ok(lists)
    }

    fn add_synonym(&mut self, entry: &str, words: &[String]) -> Result<()> {
        let [word, replacement] = words else {
            return Err(invalid_parameter(format!("invalid entry \"{entry}\" in {SYNONYM_LIST}"))
                .with_hint("An entry is a word and its synonym. Separate entries by commas or line breaks."));
        };
        let prefix = replacement.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        let synonym = Synonym { lexeme: prefix.unwrap_or(replacement).to_owned(), is_prefix: prefix.is_some() };
        if synonym.lexeme.len() > MAX_LEXEME_BYTES {
            let message = format!("synonym of \"{word}\" is longer than {MAX_LEXEME_BYTES} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        if self.synonyms.get(word).is_some_and(|known| *known != synonym) {
            return Err(invalid_parameter(format!("word \"{word}\" has more than one synonym")));
        }
        self.synonyms.insert(word.clone(), synonym);
        Ok(())
    }
}
