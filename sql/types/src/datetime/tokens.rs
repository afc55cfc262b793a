//! The tokenizer for the input of dates, times, timestamps and intervals.

/// A token of a date, time, timestamp or interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// Digits alone.
    Number(String),
    /// Digits, point, digits. The digits on either side may be missing.
    Decimal(String),
    /// Digits with colons, and a fraction.
    Time(String),
    /// A separator, which is `-`, `/` or `.`, and the parts that it joins; lower case.
    Date(char, Vec<String>),
    /// Letters, lower case; zone names with their digits and punctuation.
    Word(String),
    /// A sign and what follows: a word, or digits with colons, points and hyphens, such as a zone offset.
    Signed(char, String),
}

/// Splits the text into tokens. Returns `None` if a character belongs to no token.
pub(super) fn tokenize(text: &str) -> Option<Vec<Token>> {
    // Far beyond any date, time or interval; PostgreSQL has room for a few hundred bytes.
    const MAX_BYTES: usize = 4096;
    let text = text.trim_ascii();
    if text.len() > MAX_BYTES || !text.is_ascii() {
        return None;
    }
    let lower = text.to_ascii_lowercase();
    let mut rest = lower.as_str();
    let mut tokens = Vec::new();
    loop {
        rest = rest.trim_start_matches(is_separator);
        let Some(first) = rest.chars().next() else { return Some(tokens) };
        let (token, length) = match first {
            '0'..='9' => match packed_time(rest, tokens.last()) {
                Some(length) => (Token::Number(rest[..length].to_owned()), length),
                None => number(rest)?,
            },
            '.' => {
                let length = 1 + span(&rest[1..], |c| c.is_ascii_digit());
                (Token::Decimal(rest[..length].to_owned()), length)
            }
            'a'..='z' => word(rest),
            '+' | '-' => {
                let after = rest[1..].trim_ascii_start();
                let skipped = rest.len() - after.len();
                let taken = match after.chars().next()? {
                    '0'..='9' => span(after, |c| c.is_ascii_digit() || matches!(c, ':' | '.' | '-')),
                    'a'..='z' => span(after, |c| c.is_ascii_lowercase()),
                    _ => return None,
                };
                (Token::Signed(first, after[..taken].to_owned()), skipped + taken)
            }
            _ => return None,
        };
        tokens.push(token);
        rest = &rest[length..];
    }
}

/// White space, and punctuation that cannot begin a token.
fn is_separator(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b' || c.is_ascii_punctuation() && !matches!(c, '+' | '-' | '.')
}

/// Returns the length of a time without separators that is followed by a negative zone offset, as in
/// `20011227t040506-08`. Such a time must follow a date without separators, or a T. A Julian day, which follows a J,
/// is split from its offset in the same way.
fn packed_time(text: &str, before: Option<&Token>) -> Option<usize> {
    let digits = span(text, |c| c.is_ascii_digit());
    let expected = match before {
        Some(Token::Word(word)) if word == "j" => return text[digits..].starts_with('-').then_some(digits),
        Some(Token::Number(date)) => date.len() == 8,
        Some(Token::Word(word)) => word == "t",
        _ => false,
    };
    (expected && matches!(digits, 4 | 6) && text[digits..].starts_with('-')).then_some(digits)
}

fn span(text: &str, belongs: impl Fn(char) -> bool) -> usize {
    text.find(|c| !belongs(c)).unwrap_or(text.len())
}

fn word(text: &str) -> (Token, usize) {
    let letters = span(text, |c| c.is_ascii_lowercase());
    // A month name may begin a date: jan-08-1999.
    if let Some(separator @ '-') = text[letters..].chars().next()
        && text[letters + 1..].starts_with(|c: char| c.is_ascii_digit())
        && super::parse::month_of(&text[..letters]).is_some()
    {
        let length = span(text, |c| c.is_ascii_alphanumeric() || c == separator);
        return (Token::Date(separator, text[..length].split(separator).map(str::to_owned).collect()), length);
    }
    let length = match text[letters..].starts_with('/') {
        // Zone names: america/new_york, etc/gmt+5.
        true => span(text, |c| c.is_ascii_alphanumeric() || matches!(c, '/' | '_' | '-' | '+')),
        false => letters,
    };
    let length = if text[length..].starts_with('.') { length + 1 } else { length };
    (Token::Word(text[..length].trim_end_matches('.').to_owned()), length)
}

fn number(text: &str) -> Option<(Token, usize)> {
    let digits = span(text, |c| c.is_ascii_digit());
    let mut after = text[digits..].chars();
    match (after.next(), after.next()) {
        (Some(':'), _) => {
            let length = span(text, |c| c.is_ascii_digit() || matches!(c, ':' | '.'));
            Some((Token::Time(text[..length].to_owned()), length))
        }
        (Some(separator @ ('-' | '/' | '.')), next)
            if separator != '.' || next.is_some_and(|c| c.is_ascii_alphanumeric()) =>
        {
            let letters_allowed = separator != '.';
            let belongs = |c: char| c.is_ascii_digit() || c == separator || letters_allowed && c.is_ascii_lowercase();
            let mut length = span(text, belongs);
            // 1999-01-08t04:05 : the letter belongs to the time.
            if let Some(at) = text[..length].rfind('t')
                && text[at + 1..].starts_with(|c: char| c.is_ascii_digit())
                && text[..at].ends_with(|c: char| c.is_ascii_digit())
            {
                length = at;
            }
            let mut parts: Vec<String> = text[..length].split(separator).map(str::to_owned).collect();
            // A zone glued to a date: 1999-01-08z.
            if let Some(last) = parts.last_mut() {
                let digits = span(last, |c| c.is_ascii_digit());
                if digits > 0 && digits < last.len() {
                    length -= last.len() - digits;
                    last.truncate(digits);
                }
            }
            if separator == '.' && parts.len() == 2 {
                return Some((Token::Decimal(text[..length].to_owned()), length));
            }
            Some((Token::Date(separator, parts), length))
        }
        (Some('.'), _) => Some((Token::Decimal(text[..=digits].to_owned()), digits + 1)),
        _ => Some((Token::Number(text[..digits].to_owned()), digits)),
    }
}
