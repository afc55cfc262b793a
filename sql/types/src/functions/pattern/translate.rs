//! PostgreSQL's advanced regular expressions → the syntax that the crates read.

use super::greediness::Greediness;
use super::invalid;
use crate::error::{Result, SqlError};

/// Options of the functions' flags and of `(?…)` at the beginning of a pattern.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Options {
    /// `i`
    pub ignore_case: bool,
    /// `.` and negated brackets do not match a newline (`n`, `p`).
    pub dots_end_at_newline: bool,
    /// `^` and `$` match at each line (`n`, `w`).
    pub anchors_at_lines: bool,
    /// Blanks and comments in the pattern are left out (`x`).
    pub expanded: bool,
    /// No character is special (`q`).
    pub literal: bool,
    /// POSIX basic syntax (`b`), which is refused.
    pub basic: bool,
}

impl Options {
    /// Takes one letter; false when it is none.
    pub fn take(&mut self, letter: char) -> bool {
        match letter {
            'i' => self.ignore_case = true,
            'c' => self.ignore_case = false,
            'n' | 'm' => (self.dots_end_at_newline, self.anchors_at_lines) = (true, true),
            'p' => (self.dots_end_at_newline, self.anchors_at_lines) = (true, false),
            'w' => (self.dots_end_at_newline, self.anchors_at_lines) = (false, true),
            's' => (self.dots_end_at_newline, self.anchors_at_lines) = (false, false),
            'x' => self.expanded = true,
            't' => self.expanded = false,
            'q' => self.literal = true,
            'b' | 'e' => self.basic = letter == 'b',
            _ => return false,
        }
        true
    }
}

/// A pattern in the crates' syntax.
pub struct Translated {
    pub text: String,
    /// Back references or look-ahead.
    pub backtracks: bool,
    /// The first alternative may not be the longest match.
    pub ambiguous: bool,
    /// It has quantifiers that prefer few.
    pub lazy: bool,
    pub(super) greediness: Greediness,
}

struct Translator<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    options: Options,
    out: Translated,
    /// Capturing groups so far, and the highest that a back reference names.
    groups: u32,
    referred: u32,
}

/// What stands before a place in the pattern.
#[derive(Clone, Copy, PartialEq)]
enum Before {
    /// Nothing that could be repeated.
    Nothing,
    Atom,
    /// A group: repeating it makes the match ambiguous.
    Group,
    Quantifier,
}

pub fn translate(pattern: &str, mut options: Options) -> Result<Translated> {
    let mut pattern = pattern;
    if let Some(rest) = pattern.strip_prefix("***:") {
        pattern = rest;
    } else if let Some(rest) = pattern.strip_prefix("***=") {
        (pattern, options.literal) = (rest, true);
    }
    if let Some((letters, rest)) = pattern.strip_prefix("(?").and_then(|rest| rest.split_once(')'))
        && !letters.is_empty()
        && letters.bytes().all(|byte| byte.is_ascii_lowercase())
        && !options.literal
    {
        if !letters.chars().all(|letter| options.take(letter)) {
            return Err(invalid("invalid embedded option"));
        }
        pattern = rest;
    }
    let text = if options.ignore_case { "(?i)".to_owned() } else { String::new() };
    let out = Translated { text, backtracks: false, ambiguous: false, lazy: false, greediness: Greediness::default() };
    let mut translator = Translator { rest: pattern.chars().peekable(), options, out, groups: 0, referred: 0 };
    if options.literal {
        pattern.chars().for_each(|character| translator.literal(character));
        return Ok(translator.out);
    }
    if options.basic {
        return Err(SqlError::unsupported("a basic regular expression (flag \"b\")"));
    }
    translator.run()?;
    if translator.referred > translator.groups {
        return Err(invalid("invalid backreference number"));
    }
    Ok(translator.out)
}

impl Translator<'_> {
    fn literal(&mut self, character: char) {
        // `\<` and `\>` are word boundaries to the crates.
        if character.is_ascii_punctuation() && !matches!(character, '<' | '>') {
            self.out.text.push('\\');
        }
        self.out.text.push(character);
    }

    fn push(&mut self, text: &str) {
        self.out.text.push_str(text);
    }

    fn run(&mut self) -> Result<()> {
        let (mut depth, mut before) = (0u32, Before::Nothing);
        while let Some(character) = self.rest.next() {
            before = match character {
                '(' => {
                    depth += 1;
                    self.out.greediness.open();
                    self.open()?;
                    Before::Nothing
                }
                ')' => {
                    depth = depth.checked_sub(1).ok_or_else(|| invalid("parentheses () not balanced"))?;
                    self.out.greediness.close();
                    self.out.text.push(')');
                    Before::Group
                }
                '|' => {
                    self.out.ambiguous = true;
                    self.out.greediness.alternative();
                    self.out.text.push('|');
                    Before::Nothing
                }
                '*' | '+' | '?' => {
                    self.quantify(character.encode_utf8(&mut [0; 4]), before)?;
                    Before::Quantifier
                }
                '{' if self.rest.peek().is_some_and(char::is_ascii_digit) => {
                    let bounds = self.bounds()?;
                    self.quantify(&bounds, before)?;
                    Before::Quantifier
                }
                '.' => {
                    self.push(if self.options.dots_end_at_newline { "(?-s:.)" } else { "(?s:.)" });
                    Before::Atom
                }
                '^' => {
                    self.push(if self.options.anchors_at_lines { "(?m:^)" } else { "\\A" });
                    Before::Nothing
                }
                '$' => {
                    self.push(if self.options.anchors_at_lines { "(?m:$)" } else { "\\z" });
                    Before::Nothing
                }
                '[' => {
                    self.bracket()?;
                    Before::Atom
                }
                '\\' => self.escape()?,
                ' ' | '\t' | '\n' | '\r' if self.options.expanded => before,
                '#' if self.options.expanded => {
                    while self.rest.next_if(|next| *next != '\n').is_some() {}
                    before
                }
                other => {
                    self.literal(other);
                    Before::Atom
                }
            };
            if before == Before::Atom {
                self.out.greediness.atom();
            }
        }
        if depth > 0 { Err(invalid("parentheses () not balanced")) } else { Ok(()) }
    }

    /// What follows an opening parenthesis.
    fn open(&mut self) -> Result<()> {
        if self.rest.next_if_eq(&'?').is_none() {
            self.groups += 1;
            self.out.text.push('(');
            return Ok(());
        }
        let kind = match self.rest.next() {
            Some(':') => "(?:",
            Some('=') => "(?=",
            Some('!') => "(?!",
            Some('<') => match self.rest.next() {
                Some('=') => "(?<=",
                Some('!') => "(?<!",
                _ => return Err(invalid("quantifier operand invalid")),
            },
            _ => return Err(invalid("quantifier operand invalid")),
        };
        self.out.backtracks |= kind != "(?:";
        self.push(kind);
        Ok(())
    }

    fn quantify(&mut self, quantifier: &str, before: Before) -> Result<()> {
        match before {
            Before::Nothing | Before::Quantifier => return Err(invalid("quantifier operand invalid")),
            Before::Group => self.out.ambiguous = true,
            Before::Atom => {}
        }
        self.push(quantifier);
        let greedy = self.rest.next_if_eq(&'?').is_none();
        self.out.greediness.quantifier(quantifier, greedy, &mut self.out.text);
        if !greedy {
            self.out.lazy = true;
            self.out.text.push('?');
        }
        Ok(())
    }

    /// `{m}`, `{m,}` or `{m,n}` behind its brace.
    fn bounds(&mut self) -> Result<String> {
        let mut text = String::new();
        while let Some(next) = self.rest.next_if(|next| next.is_ascii_digit() || *next == ',') {
            text.push(next);
        }
        if self.rest.next_if_eq(&'}').is_none() {
            return Err(invalid("braces {} not balanced"));
        }
        let number = |digits: &str| digits.parse::<u32>().ok().filter(|number| *number <= 255);
        let valid = match text.split_once(',') {
            None => number(&text).is_some(),
            Some((least, "")) => number(least).is_some(),
            Some((least, most)) => number(least).zip(number(most)).is_some_and(|(least, most)| least <= most),
        };
        if valid { Ok(format!("{{{text}}}")) } else { Err(invalid("invalid repetition count(s)")) }
    }

    /// A character written with a backslash; the backslash is gone. `None`: it is no character.
    fn character(&mut self, escape: char) -> Result<Option<char>> {
        let wrong = || invalid("invalid escape \\ sequence");
        let code = match escape {
            'a' => 0x07,
            'b' => 0x08,
            'e' => 0x1B,
            'f' => 0x0C,
            'n' => 0x0A,
            'r' => 0x0D,
            't' => 0x09,
            'v' => 0x0B,
            'B' => u32::from('\\'),
            '0' => self.digits(8, 2).unwrap_or(0),
            'c' => u32::from(self.rest.next().ok_or_else(wrong)?) & 0x1F,
            'x' => self.digits(16, 8).ok_or_else(wrong)?,
            'u' => self.digits(16, 4).ok_or_else(wrong)?,
            'U' => self.digits(16, 8).ok_or_else(wrong)?,
            other if other.is_alphanumeric() => return Ok(None),
            other => u32::from(other),
        };
        char::from_u32(code).map(Some).ok_or_else(wrong)
    }

    fn digits(&mut self, radix: u32, most: usize) -> Option<u32> {
        let (mut value, mut count) = (0u32, 0);
        while count < most
            && let Some(digit) = self.rest.peek().and_then(|next| next.to_digit(radix))
        {
            value = value.wrapping_mul(radix).wrapping_add(digit);
            count += 1;
            self.rest.next();
        }
        (count > 0).then_some(value)
    }

    fn escape(&mut self) -> Result<Before> {
        let wrong = || invalid("invalid escape \\ sequence");
        let escape = self.rest.next().ok_or_else(wrong)?;
        let constraint = match escape {
            'A' => "\\A",
            'Z' => "\\z",
            'm' => "\\b{start}",
            'M' => "\\b{end}",
            'y' => "\\b",
            'Y' => "\\B",
            _ => "",
        };
        if !constraint.is_empty() {
            self.push(constraint);
            return Ok(Before::Nothing);
        }
        match escape {
            'd' | 's' | 'w' | 'D' | 'S' | 'W' => {
                self.out.text.push('\\');
                self.out.text.push(escape);
            }
            '1'..='9' => {
                let mut number = escape as u32 - '0' as u32;
                while let Some(digit) = self.rest.peek().and_then(|next| next.to_digit(10))
                    && number * 10 + digit <= self.groups
                {
                    number = number * 10 + digit;
                    self.rest.next();
                }
                self.referred = self.referred.max(number);
                self.out.backtracks = true;
                self.push(&format!("(?:\\{number})"));
            }
            escape => {
                let character = self.character(escape)?.ok_or_else(wrong)?;
                self.literal(character);
            }
        }
        Ok(Before::Atom)
    }

    /// `[…]` behind its bracket.
    fn bracket(&mut self) -> Result<()> {
        let unbalanced = || invalid("brackets [] not balanced");
        let word = |this: &mut Self, text: &str, becomes: &str| {
            let mut ahead = this.rest.clone();
            let found = text.chars().all(|expected| ahead.next() == Some(expected));
            if found {
                this.rest = ahead;
                this.push(becomes);
            }
            found
        };
        if word(self, "[:<:]]", "\\b{start}") || word(self, "[:>:]]", "\\b{end}") {
            return Ok(());
        }
        self.out.text.push('[');
        if self.rest.next_if_eq(&'^').is_some() {
            self.push(if self.options.dots_end_at_newline { "^\\n" } else { "^" });
        }
        let mut first = true;
        loop {
            let next = self.rest.next().ok_or_else(unbalanced)?;
            if next == ']' && !first {
                break;
            }
            first = false;
            let Some(low) = self.member(next)? else { continue };
            // A minus before the closing bracket is itself.
            let mut ahead = self.rest.clone();
            if ahead.next() == Some('-') && ahead.peek().is_some_and(|next| *next != ']') {
                self.rest.next();
                let next = self.rest.next().ok_or_else(unbalanced)?;
                let high = self.member(next)?.filter(|high| *high >= low);
                let high = high.ok_or_else(|| invalid("invalid character range"))?;
                self.literal(low);
                self.out.text.push('-');
                self.literal(high);
            } else {
                self.literal(low);
            }
        }
        self.out.text.push(']');
        Ok(())
    }

    /// One character of a bracket expression; `None` when it was a class, which has been written.
    fn member(&mut self, next: char) -> Result<Option<char>> {
        const CLASSES: [&str; 13] = [
            "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space", "upper",
            "xdigit",
        ];
        match next {
            '[' if matches!(self.rest.peek(), Some(':' | '.' | '=')) => {
                let kind = self.rest.next().unwrap_or(':');
                let mut name = String::new();
                loop {
                    match self.rest.next().ok_or_else(|| invalid("brackets [] not balanced"))? {
                        end if end == kind && self.rest.next_if_eq(&']').is_some() => break,
                        other => name.push(other),
                    }
                }
                if kind != ':' {
                    let mut characters = name.chars();
                    return match (characters.next(), characters.next()) {
                        (Some(single), None) => Ok(Some(single)),
                        _ => Err(invalid("invalid collating element")),
                    };
                }
                match name.as_str() {
                    // Letters of every alphabet, as in a UTF-8 locale.
                    "alpha" => self.push("\\p{Alphabetic}"),
                    "alnum" => self.push("\\p{Alphabetic}\\p{Nd}"),
                    "lower" if !self.options.ignore_case => self.push("\\p{Lowercase}"),
                    "upper" if !self.options.ignore_case => self.push("\\p{Uppercase}"),
                    "lower" | "upper" => self.push("\\p{Alphabetic}"),
                    "graph" => self.push("[^\\s\\p{Cc}\\p{Cn}]"),
                    "print" => self.push("[^\\p{Cc}\\p{Cn}\\p{Zl}\\p{Zp}]"),
                    "word" => self.push("\\w"),
                    name if CLASSES.contains(&name) => self.push(&format!("[:{name}:]")),
                    _ => return Err(invalid("invalid character class")),
                }
                Ok(None)
            }
            '\\' => {
                let escape = self.rest.next().ok_or_else(|| invalid("invalid escape \\ sequence"))?;
                if matches!(escape, 'd' | 's' | 'w' | 'D' | 'S' | 'W') {
                    self.out.text.push('\\');
                    self.out.text.push(escape);
                    return Ok(None);
                }
                match self.character(escape)? {
                    Some(character) => Ok(Some(character)),
                    None => Err(invalid("invalid escape \\ sequence")),
                }
            }
            other => Ok(Some(other)),
        }
    }
}
