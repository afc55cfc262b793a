//! The default parser, which splits a text into words, numbers, addresses, paths and markup. Each rule takes the longest text
//! that it can. A hyphenated word and a URL are followed by their parts.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::LazyLock;

use fancy_regex::Regex;
use icu_normalizer::properties::CanonicalCombiningClassMapBorrowed;

macro_rules! token_types {
    ($($variant:ident $alias:literal $description:literal)*) => {
        /// The types of tokens, in the order of their numbers.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs)]
        pub enum TokenType { $($variant,)* }

        /// All types, with their aliases and descriptions.
        pub const TOKEN_TYPES: &[(TokenType, &str, &str)] = &[$((TokenType::$variant, $alias, $description),)*];
    };
}

token_types! {
    AsciiWord "asciiword" "Word, all ASCII"
    Word "word" "Word, all letters"
    NumWord "numword" "Word, letters and digits"
    Email "email" "Email address"
    Url "url" "URL"
    Host "host" "Host"
    Scientific "sfloat" "Scientific notation"
    Version "version" "Version number"
    NumPart "hword_numpart" "Hyphenated word part, letters and digits"
    Part "hword_part" "Hyphenated word part, all letters"
    AsciiPart "hword_asciipart" "Hyphenated word part, all ASCII"
    Blank "blank" "Space symbols"
    Tag "tag" "XML tag"
    Protocol "protocol" "Protocol head"
    NumCompound "numhword" "Hyphenated word, letters and digits"
    AsciiCompound "asciihword" "Hyphenated word, all ASCII"
    Compound "hword" "Hyphenated word, all letters"
    UrlPath "url_path" "URL path"
    File "file" "File or path name"
    Decimal "float" "Decimal notation"
    Signed "int" "Signed integer"
    Unsigned "uint" "Unsigned integer"
    Entity "entity" "XML entity"
}

use TokenType as T;

use crate::collation::TextSemantics;
use crate::text::characters;

impl TokenType {
    /// Returns the token type's number, counted from 1.
    pub fn id(self) -> u8 {
        self as u8 + 1
    }
}

/// A type of token, and the offset of the token's end.
type Found = (TokenType, usize);

/// The tokens of a text.
pub struct Tokens<'a> {
    text: &'a str,
    letters: Letters,
    at: usize,
    /// The parts of the last token.
    parts: VecDeque<(TokenType, &'a str)>,
    /// Whether the parser is inside a `script` or `style` element, where everything except tags counts as blank.
    in_script: bool,
    /// An offset before which no host name begins. It keeps a long run of labels from taking quadratic time.
    no_host_before: usize,
    /// The offsets that the last failed scan for a path has reached. A scan from behind a slash among them fails too.
    no_path: Range<usize>,
    /// Whether the rest of the text is known to have no `-->`.
    no_comment_end: bool,
}

impl<'a> Iterator for Tokens<'a> {
    type Item = (TokenType, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(part) = self.parts.pop_front() {
            return Some(part);
        }
        let start = self.at;
        let first = self.text[self.at..].chars().next()?;
        let found = match first {
            '<' => self.tag(start + 1).map(|end| (T::Tag, end)),
            _ if self.in_script => None,
            '0'..='9' => Some(self.digits_first(start)),
            _ if self.letters.is_letter(first) => Some(self.host_or_email(start).unwrap_or_else(|| self.word(start))),
            '-' | '+' => self.signed(start),
            '&' => self.entity(start + 1).map(|end| (T::Entity, end)),
            '~' | '/' => self.path(start),
            '.' if matches!(self.byte(start + 1), b'.' | b'/') => self.path(start),
            _ => None,
        };
        let (kind, end) = found.unwrap_or_else(|| {
            let begins = |next: char| self.letters.is_alphanumeric(next) || matches!(next, '-' | '+' | '&' | '/');
            (T::Blank, self.end_of(start + first.len_utf8(), |next| next != '<' && (self.in_script || !begins(next))))
        });
        self.at = self.at.max(end);
        Some((kind, &self.text[start..end]))
    }
}

/// The characters that count as letters.
#[derive(Clone, Copy, PartialEq)]
enum Letters {
    Unicode,
    /// The locale `C` cannot classify characters beyond ASCII, and PostgreSQL's parser takes them all for letters.
    AllBeyondAscii,
}

impl Letters {
    fn is_alphanumeric(self, character: char) -> bool {
        character.is_ascii_digit() || self.is_letter(character)
    }

    /// Returns whether a character is a letter. As in the C library, non-ASCII decimal digits count as letters.
    fn is_letter(self, character: char) -> bool {
        static DIGIT: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\p{Nd}").expect("the pattern is valid"));
        let is_digit = || matches!(DIGIT.is_match(character.encode_utf8(&mut [0; 4])), Ok(true));
        characters::is_alphabetic(character)
            || !character.is_ascii() && (self == Self::AllBeyondAscii || character.is_numeric() && is_digit())
    }

    /// Returns whether a character is a letter, a digit or a combining mark.
    fn continues_word(self, character: char) -> bool {
        self.is_alphanumeric(character)
            || !character.is_ascii() && CanonicalCombiningClassMapBorrowed::new().get_u8(character) != 0
    }
}

/// Chooses among three token types, depending on whether the word has only ASCII letters, has other letters, or
/// contains digits.
fn classify(word: &str, [ascii, letters, with_digits]: [TokenType; 3]) -> TokenType {
    match word.bytes().any(|byte| byte.is_ascii_digit()) {
        true => with_digits,
        false if word.is_ascii() => ascii,
        false => letters,
    }
}

fn begins_file_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

impl<'a> Tokens<'a> {
    /// Starts at the beginning of a text.
    pub fn new(text: &'a str, semantics: TextSemantics) -> Self {
        let letters = if semantics.has_ascii_letters() { Letters::AllBeyondAscii } else { Letters::Unicode };
        let parts = VecDeque::new();
        Self { text, letters, at: 0, parts, in_script: false, no_host_before: 0, no_path: 0..0, no_comment_end: false }
    }

    /// The byte at an offset; 0 at the end.
    fn byte(&self, at: usize) -> u8 {
        self.text.as_bytes().get(at).copied().unwrap_or(0)
    }

    /// The offset of the first character from `at` on that fails a test.
    fn end_of(&self, at: usize, test: impl Fn(char) -> bool) -> usize {
        // A token can be as long as a value, and bytes are scanned several times faster than characters.
        let at = at + self.text[at..].bytes().take_while(|byte| byte.is_ascii() && test(char::from(*byte))).count();
        self.text[at..].find(|next| !test(next)).map_or(self.text.len(), |length| at + length)
    }

    /// Returns the end offset of the run of digits at `at`, or `None` if there is no digit.
    fn digits(&self, at: usize) -> Option<usize> {
        self.byte(at).is_ascii_digit().then(|| self.end_of(at, |next| next.is_ascii_digit()))
    }

    /// Returns the end offset of a separator and the digits after it.
    fn digits_after(&self, separator: u8, at: usize) -> Option<usize> {
        (self.byte(at) == separator).then(|| self.digits(at + 1)).flatten()
    }

    fn exponent(&self, at: usize) -> Option<Found> {
        let sign = usize::from(matches!(self.byte(at + 1), b'+' | b'-'));
        let end = matches!(self.byte(at), b'e' | b'E').then(|| self.digits(at + 1 + sign))??;
        Some((T::Scientific, end))
    }

    /// Scans a number whose integer part ends at `at`, if it has a fraction or an exponent.
    fn fraction(&self, at: usize) -> Option<Found> {
        let Some(end) = self.digits_after(b'.', at) else { return self.exponent(at) };
        let further = std::iter::successors(self.digits_after(b'.', end), |end| self.digits_after(b'.', *end));
        further.last().map(|end| (T::Version, end)).or_else(|| self.exponent(end)).or(Some((T::Decimal, end)))
    }

    fn signed(&self, start: usize) -> Option<Found> {
        let end = self.digits(start + 1)?;
        Some(match self.fraction(end) {
            Some((T::Version, _)) => (T::Blank, start + 1),
            found => found.unwrap_or((T::Signed, end)),
        })
    }

    fn digits_first(&mut self, start: usize) -> Found {
        let end = self.end_of(start, |next| next.is_ascii_digit());
        let found = self.exponent(end).or_else(|| self.host_or_email(start)).or_else(|| self.fraction(end));
        match found {
            Some(found) => found,
            None if self.text[end..].starts_with(|next| self.letters.continues_word(next)) => self.word(start),
            None => (self.byte(end) == b'/').then(|| self.path(end)).flatten().unwrap_or((T::Unsigned, end)),
        }
    }

    /// Scans a word, or a longer token that begins with one.
    fn word(&mut self, start: usize) -> Found {
        let end = self.end_of(start, |next| self.letters.continues_word(next));
        let kind = classify(&self.text[start..end], [T::AsciiWord, T::Word, T::NumWord]);
        let longer = match (self.byte(end), kind) {
            (b'-', _) => self.compound(start, end),
            (_, T::Word) => None,
            (b'@', _) => self.email(end),
            (b'/', _) => self.path(end),
            (b'.', _) if begins_file_name(self.byte(end + 1)) => self.path(end + 1),
            (b':', T::AsciiWord) if self.text[end..].starts_with("://") => Some((T::Protocol, end + 3)),
            _ => None,
        };
        longer.unwrap_or((kind, end))
    }

    /// Scans a hyphenated word whose first part ends at `first_end`. A number is not a part.
    fn compound(&mut self, start: usize, first_end: usize) -> Option<Found> {
        let text = self.text;
        let mut end = first_end;
        let continues = |tokens: &Self, at: usize| {
            tokens.byte(at) == b'-' && text[at + 1..].starts_with(|next| tokens.letters.is_alphanumeric(next))
        };
        while continues(self, end) {
            let part_end = self.end_of(end + 1, |next| self.letters.continues_word(next));
            if self.digits(end + 1) == Some(part_end) {
                break;
            }
            end = part_end;
        }
        if end == first_end {
            return None;
        }
        for part in text[start..end].split('-') {
            self.parts.extend([(classify(part, [T::AsciiPart, T::Part, T::NumPart]), part), (T::Blank, "-")]);
        }
        // The hyphen before such a number is not its sign.
        if continues(self, end) {
            self.at = end + 1;
        } else {
            self.parts.pop_back();
        }
        Some((classify(&text[start..end], [T::AsciiCompound, T::Compound, T::NumCompound]), end))
    }

    /// Scans ASCII labels that are joined by `.`, `-` or `_`. Returns their end, and that of the longest host name among
    /// them with its port. A host name ends with a dot and two letters or more.
    fn labels(&self, start: usize) -> (usize, Option<usize>) {
        let mut at = start;
        let mut host = None;
        loop {
            let end = self.end_of(at, |next| next.is_ascii_alphanumeric());
            let is_domain = at > start && self.byte(at - 1) == b'.' && end - at >= 2;
            if is_domain && self.text[at..end].bytes().all(|byte| byte.is_ascii_alphabetic()) {
                host = Some(self.digits_after(b':', end).unwrap_or(end));
            }
            if end == at || !matches!(self.byte(end), b'.' | b'-' | b'_') || !self.byte(end + 1).is_ascii_alphanumeric()
            {
                return (end, host);
            }
            at = end + 1;
        }
    }

    /// Scans an email address whose `@` is expected at `at`.
    fn email(&self, at: usize) -> Option<Found> {
        let end = (self.byte(at) == b'@').then(|| self.labels(at + 1).1)??;
        Some((T::Email, end))
    }

    fn host_or_email(&mut self, start: usize) -> Option<Found> {
        if start < self.no_host_before {
            return None;
        }
        let (labels_end, host_end) = self.labels(start);
        if let Some(found) = self.email(labels_end) {
            return Some(found);
        }
        let Some(host_end) = host_end else {
            self.no_host_before = labels_end;
            return None;
        };
        let in_url = |next: char| next.is_ascii_graphic() && !"\"<>\\^`{|}".contains(next);
        let end = if self.byte(host_end) == b'/' { self.end_of(host_end, in_url) } else { host_end };
        if end <= host_end + 1 {
            return Some((T::Host, host_end));
        }
        let text = self.text;
        self.parts.extend([(T::Host, &text[start..host_end]), (T::UrlPath, &text[host_end..end])]);
        Some((T::Url, end))
    }

    /// Scans a file name or a path that continues at `at`, with a slash or with a component.
    fn path(&mut self, mut at: usize) -> Option<Found> {
        let mut longest = None;
        at += usize::from(self.byte(at) == b'/');
        if self.no_path.contains(&at) && self.text[..at].ends_with('/') {
            return None;
        }
        let start = at;
        loop {
            if self.text[at..].starts_with("..") {
                at += 2;
                if self.text[at..].chars().next().is_none_or(|next| next == '/' || next.is_whitespace()) {
                    longest = Some(at);
                }
            } else {
                let is_marked = matches!(self.byte(at), b'.' | b'~');
                at += usize::from(is_marked);
                if !is_marked && !begins_file_name(self.byte(at)) {
                    break;
                }
                while begins_file_name(self.byte(at)) {
                    at = self.end_of(at, |next| next.is_ascii_alphanumeric() || matches!(next, '_' | '-'));
                    longest = Some(at);
                    at += usize::from(self.byte(at) == b'.' && begins_file_name(self.byte(at + 1)));
                }
            }
            if self.byte(at) != b'/' {
                break;
            }
            at += 1;
        }
        if longest.is_none() {
            self.no_path = start..at + 1;
        }
        longest.map(|end| (T::File, end))
    }

    /// Returns the end offset of an XML name.
    fn name(&self, at: usize) -> Option<usize> {
        let begins = self.byte(at).is_ascii_alphabetic() || matches!(self.byte(at), b':' | b'_');
        begins.then(|| {
            self.end_of(at, |next| self.letters.is_alphanumeric(next) || matches!(next, ':' | '_' | '.' | '-'))
        })
    }

    /// Returns the end offset of an entity that continues at `at`, after its `&`.
    fn entity(&self, at: usize) -> Option<usize> {
        let end = match self.text.as_bytes()[at..] {
            [b'#', b'x' | b'X', digit, ..] if digit.is_ascii_hexdigit() => {
                self.end_of(at + 2, |next| next.is_ascii_hexdigit())
            }
            _ => self.digits_after(b'#', at).or_else(|| self.name(at))?,
        };
        (self.byte(end) == b';').then_some(end + 1)
    }

    /// Returns the end offset of a tag, a declaration or a comment that continues at `at`, after its `<`.
    fn tag(&mut self, at: usize) -> Option<usize> {
        let name_start = match self.text.as_bytes()[at..] {
            [b'!', b'-', b'-', ..] => {
                let length = if self.no_comment_end { None } else { self.text[at + 3..].find("-->") };
                self.no_comment_end = length.is_none();
                return Some(at + 3 + length? + 3);
            }
            [b'!', b'D' | b'd', ..] | [b'?', b'x', ..] => return self.attributes(at + 2),
            [b'/', letter, ..] if letter.is_ascii_alphabetic() => at + 1,
            _ => at,
        };
        let end = self.name(name_start)?;
        if self.text[end..].starts_with("/>") {
            return Some(end + 2);
        }
        if !self.text[end..].starts_with(|next: char| next == '>' || next.is_whitespace()) {
            return None;
        }
        if ["script", "style"].iter().any(|name| name.eq_ignore_ascii_case(&self.text[name_start..end])) {
            self.in_script = name_start == at;
        }
        self.attributes(end)
    }

    /// Returns the end offset of the attributes of a tag, and of its `>`.
    fn attributes(&self, mut at: usize) -> Option<usize> {
        loop {
            at = self.end_of(at, |next| {
                next.is_ascii_alphanumeric() || next.is_whitespace() || "=-_#/:.&?%~".contains(next)
            });
            let quote = match self.byte(at) {
                b'>' => return Some(at + 1),
                quote @ (b'\'' | b'"') => quote,
                _ => return None,
            };
            at += 1;
            while *self.text.as_bytes().get(at)? != quote {
                at += 1 + usize::from(self.byte(at) == b'\\');
            }
            at += 1;
        }
    }
}
