//! Dictionaries, which turn a token into a lexeme. `stop_words.txt` has the Snowball project's lists: a language, then its words.

use std::sync::{Arc, LazyLock, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use hashbrown::{HashMap, HashSet};
use rust_stemmers::Algorithm;
use serde::{Deserialize, Serialize};

use super::word_lists::{STOP_WORD_LIST, SYNONYM_LIST, WordLists};
use super::{invalid_parameter, snowball};
use crate::collation::{TextSemantics, TextVersion};
use crate::functions::extensions::unaccent::unaccent;
use crate::functions::strings::string::lower;

/// The languages that have a stemmer, with their stemmers of the first text version and the OIDs of their configurations. The OID of a
/// language's dictionary is one less.
pub(super) const LANGUAGES: &[(&str, Algorithm, u32)] = &[
    ("arabic", Algorithm::Arabic, 13_152),
    ("danish", Algorithm::Danish, 13_160),
    ("dutch", Algorithm::Dutch, 13_162),
    ("english", Algorithm::English, 13_164),
    ("finnish", Algorithm::Finnish, 13_166),
    ("french", Algorithm::French, 13_168),
    ("german", Algorithm::German, 13_170),
    ("greek", Algorithm::Greek, 13_172),
    ("hungarian", Algorithm::Hungarian, 13_176),
    ("italian", Algorithm::Italian, 13_182),
    ("norwegian", Algorithm::Norwegian, 13_188),
    ("portuguese", Algorithm::Portuguese, 13_190),
    ("romanian", Algorithm::Romanian, 13_192),
    ("russian", Algorithm::Russian, 13_194),
    ("spanish", Algorithm::Spanish, 13_198),
    ("swedish", Algorithm::Swedish, 13_200),
    ("tamil", Algorithm::Tamil, 13_202),
    ("turkish", Algorithm::Turkish, 13_204),
];

/// The length of the longest word that is stemmed.
const MAX_STEMMED_BYTES: usize = 1000;

type StopWords = HashSet<&'static str>;

/// The stop words of a language, if it has any.
pub(super) fn stop_words(language: &str) -> Option<&'static StopWords> {
    static LISTS: LazyLock<HashMap<&str, StopWords>> = LazyLock::new(|| {
        let mut lists = HashMap::<_, StopWords>::new();
        let mut language = "";
        for line in include_str!("stop_words.txt").lines() {
            let mut words = line.split_ascii_whitespace();
            if !line.starts_with(' ') {
                language = words.next().unwrap_or_default();
            }
            lists.entry(language).or_default().extend(words);
        }
        lists
    });
    LISTS.get(language)
}

/// The algorithm of a dictionary. The discriminant is `pg_ts_template.oid`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Template {
    /// Converts words to lower case and removes stop words.
    Simple = 3727,
    /// Converts words to lower case, removes stop words and applies a stemmer.
    Snowball = 13_150,
    /// Removes accents and passes the word on to the next dictionary. It belongs to the extension of its name.
    Unaccent = 9600,
    /// Replaces the words of a list, and passes other words on to the next dictionary.
    Synonym = 3730,
}

impl Template {
    /// All dictionary templates.
    pub const ALL: [Self; 4] = [Self::Simple, Self::Snowball, Self::Unaccent, Self::Synonym];

    /// Returns the value of `pg_ts_template.tmplname`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::Snowball => "snowball",
            Self::Unaccent => "unaccent",
            Self::Synonym => "synonym",
        }
    }
}

/// The definition of a dictionary.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Dictionary {
    /// The dictionary's algorithm.
    pub template: Template,
    /// The dictionary's options, as lower-case names with values.
    options: Vec<(String, String)>,
    /// The lists among the options, which are parsed at their first use. The options therefore never change.
    #[serde(skip)]
    lists: OnceLock<Arc<WordLists>>,
}

/// A dictionary as catalogs and dumps show it: a definition that PostgreSQL accepts, and the options that complete it here.
pub struct PortableDictionary<'a> {
    pub template: Template,
    pub options: Vec<(&'a str, &'a str)>,
    /// The other options. If `template` is among them, they replace the whole definition.
    pub own_options: Vec<(&'a str, &'a str)>,
}

/// A dictionary's result for a token.
pub(super) enum Outcome {
    /// The token is not recognized, and is passed to the next dictionary.
    Unknown,
    /// The next dictionary gets this in the place of the token.
    Filtered(String),
    StopWord,
    Lexeme(String),
    /// A lexeme that a query uses as a prefix.
    Prefix(String),
}

/// The stemmer of a language in a text version.
#[derive(Clone, Copy)]
enum Stemmer {
    First(Algorithm),
    Second(snowball::Stemmer),
}

impl Stemmer {
    fn of(language: &str, version: TextVersion) -> Option<Self> {
        let (name, algorithm, _) = LANGUAGES.iter().find(|(known, ..)| known.eq_ignore_ascii_case(language))?;
        match version {
            TextVersion::First => Some(Self::First(*algorithm)),
            TextVersion::Second => snowball::Stemmer::of(name).map(Self::Second),
        }
    }

    fn stem(self, word: &str) -> String {
        let by_crate = |algorithm, word: &str| rust_stemmers::Stemmer::create(algorithm).stem(word).into_owned();
        match self {
            // Later releases of Snowball fold this letter.
            Self::First(Algorithm::Russian) => by_crate(Algorithm::Russian, &word.replace('ё', "е")),
            Self::First(algorithm) => by_crate(algorithm, word),
            Self::Second(stemmer) => stemmer.stem(word),
        }
    }
}

/// A text search dictionary with parsed options, ready to turn tokens into lexemes.
#[derive(Clone, Copy)]
pub(super) struct Lexizer<'a> {
    template: Template,
    stop_words: Option<&'static StopWords>,
    semantics: TextSemantics,
    stemmer: Option<Stemmer>,
    /// Whether words other than stop words are recognized.
    accepts: bool,
    is_case_sensitive: bool,
    lists: Option<&'a WordLists>,
}

impl Dictionary {
    /// Creates a definition without checking its options.
    pub fn new(template: Template, options: Vec<(String, String)>) -> Self {
        Self { template, options, lists: OnceLock::new() }
    }

    /// Returns the options, as lower-case names with values.
    pub fn options(&self) -> &[(String, String)] {
        &self.options
    }

    /// Divides the definition into the part that PostgreSQL accepts and the rest.
    pub fn portable(&self) -> PortableDictionary<'_> {
        let all = self.options.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        if self.template == Template::Synonym {
            // PostgreSQL's template needs a file. The substitute passes every word on, as an empty list of synonyms would.
            let own_options = all.chain([("template", self.template.name())]).collect();
            return PortableDictionary { template: Template::Simple, options: vec![("accept", "false")], own_options };
        }
        let (own_options, options) = all.partition(|(name, _)| *name == STOP_WORD_LIST);
        PortableDictionary { template: self.template, options, own_options }
    }

    /// Checks the options.
    pub fn validate(&self) -> Result<()> {
        self.lexizer(TextSemantics::DEFAULT).map(drop)
    }

    pub(super) fn lexizer(&self, semantics: TextSemantics) -> Result<Lexizer<'_>> {
        let template = self.template;
        let mut lexizer = Lexizer {
            template,
            semantics,
            stop_words: None,
            stemmer: None,
            accepts: true,
            is_case_sensitive: false,
            lists: None,
        };
        let mut has_list = false;
        for (at, (name, value)) in self.options.iter().enumerate() {
            let shown = match (template, name.as_str()) {
                (Template::Simple | Template::Snowball, "stopwords") => {
                    let missing = || unsupported_file("stop-word", value, STOP_WORD_LIST);
                    lexizer.stop_words = Some(stop_words(value).ok_or_else(missing)?);
                    "StopWords"
                }
                (Template::Simple | Template::Snowball, STOP_WORD_LIST) | (Template::Synonym, SYNONYM_LIST) => {
                    has_list = true;
                    name.as_str()
                }
                (Template::Synonym, "synonyms") => return Err(unsupported_file("synonym", value, SYNONYM_LIST)),
                (Template::Synonym, "casesensitive") => {
                    let invalid = |_| SqlError::new(SqlState::SYNTAX_ERROR, "casesensitive requires a Boolean value");
                    lexizer.is_case_sensitive = crate::text::parse_bool(value).map_err(invalid)?;
                    "CaseSensitive"
                }
                (Template::Simple, "accept") => {
                    let invalid = |_| SqlError::new(SqlState::SYNTAX_ERROR, "accept requires a Boolean value");
                    lexizer.accepts = crate::text::parse_bool(value).map_err(invalid)?;
                    "Accept"
                }
                (Template::Snowball, "language") => {
                    let found = Stemmer::of(value, semantics.version());
                    let message =
                        || format!("no Snowball stemmer available for language \"{value}\" and encoding \"UTF8\"");
                    lexizer.stemmer = Some(found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, message()))?);
                    "Language"
                }
                (Template::Unaccent, "rules") if value == "unaccent" => "Rules",
                (Template::Unaccent, "rules") => {
                    return Err(SqlError::unsupported(format!("the unaccent rules file \"{value}\"")));
                }
                _ => {
                    let of = match template {
                        Template::Simple => "simple dictionary",
                        Template::Snowball => "Snowball",
                        Template::Unaccent => "Unaccent",
                        Template::Synonym => "synonym",
                    };
                    return Err(invalid_parameter(format!("unrecognized {of} parameter: \"{name}\"")));
                }
            };
            if self.options[..at].iter().any(|(earlier, _)| earlier == name) {
                return Err(invalid_parameter(format!("multiple {shown} parameters")));
            }
        }
        if has_list {
            lexizer.lists = Some(self.lists(lexizer.is_case_sensitive)?);
        }
        match template {
            Template::Synonym if !has_list => Err(invalid_parameter(format!("missing {SYNONYM_LIST} parameter"))),
            Template::Snowball if lexizer.stemmer.is_none() => Err(invalid_parameter("missing Language parameter")),
            Template::Unaccent if self.options.is_empty() => Err(invalid_parameter("missing Rules parameter")),
            _ => Ok(lexizer),
        }
    }

    fn lists(&self, is_case_sensitive: bool) -> Result<&WordLists> {
        if let Some(lists) = self.lists.get() {
            return Ok(lists);
        }
        let parsed = WordLists::parse(&self.options, is_case_sensitive)?;
        Ok(self.lists.get_or_init(|| Arc::new(parsed)))
    }
}

fn unsupported_file(kind: &str, name: &str, option: &str) -> SqlError {
    SqlError::unsupported(format!("the {kind} file \"{name}\""))
        .with_hint(format!("The server reads no files. Give the contents of the file in the option {option}."))
}

/// Converts a word of a list to lower case.
pub(super) fn fold_case(word: &str) -> String {
    // The one letter whose lower case is two characters in Unicode and one in the C library.
    if word.contains('İ') { lower(&word.replace('İ', "i")) } else { lower(word) }
}

impl Lexizer<'_> {
    pub fn lexize(&self, token: &str) -> Outcome {
        if self.template == Template::Unaccent {
            return Some(unaccent(token)).filter(|plain| plain != token).map_or(Outcome::Unknown, Outcome::Filtered);
        }
        // The lists are parsed once for all locales, so a token is looked up in them by their own case mapping.
        let listed = || if self.is_case_sensitive { token.to_owned() } else { fold_case(token) };
        if self.template == Template::Synonym {
            return match self.lists.and_then(|lists| lists.synonyms.get(&listed())) {
                Some(synonym) if synonym.is_prefix => Outcome::Prefix(synonym.lexeme.clone()),
                Some(synonym) => Outcome::Lexeme(synonym.lexeme.clone()),
                None => Outcome::Unknown,
            };
        }
        let word = self.semantics.fold(token);
        let is_listed = self.lists.is_some_and(|lists| lists.stop_words.contains(&listed()));
        if word.is_empty() || is_listed || self.stop_words.is_some_and(|list| list.contains(word.as_str())) {
            return Outcome::StopWord;
        }
        match self.stemmer.filter(|_| word.len() <= MAX_STEMMED_BYTES) {
            Some(stemmer) => {
                let stem = stemmer.stem(&word);
                Outcome::Lexeme(if stem.is_empty() { word } else { stem })
            }
            None if self.accepts => Outcome::Lexeme(word),
            None => Outcome::Unknown,
        }
    }
}
