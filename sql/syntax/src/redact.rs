//! [`StatementText`]: the text of a statement outside its session, and the forms in which readers get it.
//!
//! A literal is as secret as a parameter, and a comment may quote one. The type therefore implements neither `Display` nor
//! `Serialize`: code that shows or stores a text has to name a [`Disclosure`].
//!
//! | reader | disclosure |
//! |---|---|
//! | the statement's own session; the advisor, which plans and replays it | `Whole` |
//! | `pg_stat_activity` and the server log, which have PostgreSQL's rules | `WithoutPasswords` |
//! | the views of the advisor and of the history of plans | [`Disclosure::to_role`] |
//! | the admin API and the audit log | `WithoutValues` |
//!
//! Unlike [`crate::shape()`], which extracts the values that a plan can take as parameters, this module removes every literal in every
//! quoting, and never falls back to the original text.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::Arc;

use crate::keyword::Kw;
use crate::lexer::{Lexer, tokenize_with};
use crate::token::{Tk, Token};

/// The longest text that [`without_literals`] does not cut, in bytes.
const MAX_WHOLE_BYTES: usize = 16 << 10;
/// The number of bytes that `without_literals` keeps of a text longer than `MAX_WHOLE_BYTES`.
const PREFIX_BYTES: usize = 1 << 10;

/// The level of redaction with which a [`StatementText`] is shown to a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disclosure {
    /// The text as it was sent.
    Whole,
    /// The whole text, unless it contains the word "password", or both "subscription" and "connection". Such a text is shown
    /// without values. The words count anywhere, because they may be inside the body of a DO block.
    WithoutPasswords,
    /// The text without comments, and with `$1` … in place of its literals. It ends with `…` at a lexical error.
    WithoutValues,
}

impl Disclosure {
    /// Returns the redaction level for a role that may see that a statement has run. Even the statement's own role gets
    /// no values, because sessions that share a role may keep secrets from each other.
    pub fn to_role(is_superuser: bool) -> Self {
        if is_superuser { Self::Whole } else { Self::WithoutValues }
    }
}

/// The text of a statement, for use outside its session. The text may contain secrets, so code that shows or stores it
/// must choose a `Disclosure`. Clones share the text.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct StatementText {
    text: Arc<str>,
    is_nonconforming: bool,
}

impl StatementText {
    /// Wraps a statement text in which a backslash is an ordinary character of `'…'`.
    pub fn new(text: impl Into<Arc<str>>) -> Self {
        Self { text: text.into(), is_nonconforming: false }
    }

    /// Wraps a statement text from a session with `standard_conforming_strings = off`. The standard rules would end a
    /// string at `\'`, and show its rest.
    pub fn nonconforming(text: impl Into<Arc<str>>) -> Self {
        Self { text: text.into(), is_nonconforming: true }
    }

    /// Returns the length of the whole text, in bytes.
    pub fn bytes(&self) -> usize {
        self.text.len()
    }

    /// Returns whether `self` equals the result of [`StatementText::new`] for `text`.
    pub fn is(&self, text: &str) -> bool {
        !self.is_nonconforming && *self.text == *text
    }

    /// Returns whether [`Disclosure::WithoutPasswords`] hides the values in this text.
    pub fn may_have_password(&self) -> bool {
        let bytes = self.text.as_bytes();
        let has = |word: &str| bytes.windows(word.len()).any(|window| window.eq_ignore_ascii_case(word.as_bytes()));
        has("password") || (has("subscription") && has("connection"))
    }

    /// Returns the statement text, redacted as `disclosure` requires. A long text is not truncated.
    pub fn show(&self, disclosure: Disclosure) -> Cow<'_, str> {
        match disclosure {
            Disclosure::Whole => Cow::Borrowed(&self.text),
            Disclosure::WithoutPasswords if !self.may_have_password() => Cow::Borrowed(&self.text),
            Disclosure::WithoutPasswords | Disclosure::WithoutValues => {
                let lexer = Lexer::new(&self.text, 0);
                let lexer = if self.is_nonconforming { lexer.nonconforming() } else { lexer };
                Cow::Owned(redact(&self.text, lexer, Removed::Values))
            }
        }
    }
}

/// Debug output reaches logs through the messages of panics, so it has no values.
impl std::fmt::Debug for StatementText {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(&self.show(Disclosure::WithoutValues), formatter)
    }
}

/// The text as `pg_stat_statements` has it: with its comments, and with `$1` … in place of its literals, numbered after its own
/// parameters. A long text is cut, and so is one with a lexical error such as an unterminated string; `…` marks the cut.
pub fn without_literals(text: &str) -> String {
    let is_long = text.len() > MAX_WHOLE_BYTES;
    let text = if is_long { &text[..text.floor_char_boundary(PREFIX_BYTES)] } else { text };
    let mut shown = redact(text, Lexer::new(text, 0), Removed::Literals);
    if is_long && !shown.ends_with('…') {
        shown.push('…');
    }
    shown
}

/// The parts of a text that [`redact`] removes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Removed {
    /// The literals, and the unquoted values of an application's own settings.
    Literals,
    /// The literals, the unquoted values of an application's own settings, and the comments.
    Values,
}

fn redact(text: &str, lexer: Lexer<'_>, removed: Removed) -> String {
    let (tokens, _) = tokenize_with(lexer);
    let parameters = tokens.iter().filter(|token| token.kind == Tk::Parameter);
    let mut number =
        parameters.filter_map(|token| token.text(text)[1..].parse::<u32>().ok()).max().map_or(0, u64::from);
    let mut shown = String::new();
    let mut copied = 0;
    for (position, token) in tokens.iter().enumerate() {
        let gap = &text[copied..token.start as usize];
        copied = token.end as usize;
        if token.kind == Tk::Error {
            // An error in a UESCAPE clause begins after its string, which is in no token.
            shown.push_str(&gap[..gap.len() - gap.trim_start().len()]);
            shown.push('…');
            break;
        }
        if removed == Removed::Literals || gap.trim_start().is_empty() {
            shown.push_str(gap);
        } else if position > 0 && token.kind != Tk::End {
            // The comment may be all that separates two tokens.
            shown.push(' ');
        }
        let before = &tokens[..position];
        let is_hidden = match token.kind {
            Tk::String | Tk::Bits | Tk::Integer | Tk::Decimal => true,
            Tk::QuotedName if expects_password(before) => true,
            Tk::Word | Tk::QuotedName | Tk::Keyword(_) => expects_custom_setting(before, text),
            _ => false,
        };
        if is_hidden {
            number += 1;
            write!(shown, "${number}").expect("writing to a String cannot fail");
        } else {
            shown.push_str(token.text(text));
        }
    }
    shown
}

/// Whether a password or a connection string follows these tokens. It is a common mistake to put one in double quotes.
fn expects_password(before: &[Token]) -> bool {
    before.last().is_some_and(|token| matches!(token.kind, Tk::Keyword(Kw::Password | Kw::Connection)))
}

/// Whether these tokens end like `SET LOCAL app.tenant =`. The word that follows is a string, although it has no quotes.
fn expects_custom_setting(before: &[Token], text: &str) -> bool {
    let Some((assignment, mut rest)) = before.split_last() else { return false };
    if !matches!(assignment.kind, Tk::Eq | Tk::Keyword(Kw::To)) {
        return false;
    }
    // The dot may be inside a quoted name.
    let mut is_qualified = rest.last().is_some_and(|name| name.kind == Tk::QuotedName && name.text(text).contains('.'));
    while let [qualifier @ .., Token { kind: Tk::Dot, .. }, _] = rest {
        is_qualified = true;
        rest = qualifier;
    }
    is_qualified && matches!(rest, [.., Token { kind: Tk::Keyword(Kw::Set | Kw::Local | Kw::Session), .. }, _])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_is_left_in_any_spelling() {
        for (text, wanted) in [
            ("SELECT 'a', E'b\\'', $x$c$x$, U&'d', X'1f', 1.5e3, $2", "SELECT $3, $4, $5, $6, $7, $8, $2"),
            ("/* a /* b */ */ SELECT/**/a -- c\nFROM t; -- d", "SELECT a FROM t;"),
            ("SELECT 'a' -- b\n'c'", "SELECT $1"),
            ("SELECT a /* open", "SELECT a …"),
            ("SELECT a /* b */ 'open", "SELECT a …"),
            ("SET LOCAL app.a.b = first; SET app.c TO \"B\"", "SET LOCAL app.a.b = $1; SET app.c TO $2"),
            ("SET \"app.a\" = first; SET \"TimeZone\" = utc", "SET \"app.a\" = $1; SET \"TimeZone\" = utc"),
            ("SET work_mem = DEFAULT; SELECT t.a = b", "SET work_mem = DEFAULT; SELECT t.a = b"),
        ] {
            let text = StatementText::new(text);
            assert_eq!(text.show(Disclosure::WithoutValues), wanted);
            assert_eq!(format!("{text:?}"), format!("{wanted:?}"));
        }
        let escaped = StatementText::nonconforming(r"SELECT 'it\'s my \'key'");
        assert_eq!(escaped.show(Disclosure::WithoutValues), "SELECT $1");
    }

    #[test]
    fn only_the_form_of_pg_stat_statements_keeps_comments_and_is_cut() {
        assert_eq!(without_literals("SELECT /* a */ 1 -- b"), "SELECT /* a */ $1 -- b");
        assert_eq!(without_literals("SET app.tenant = first"), "SET app.tenant = $1");
        let long = format!("SELECT {}last", "a, ".repeat(MAX_WHOLE_BYTES));
        assert_eq!(without_literals(&long).len(), PREFIX_BYTES + "…".len());
        assert_eq!(StatementText::new(long.as_str()).show(Disclosure::WithoutValues), long);
    }
}
