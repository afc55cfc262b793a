//! Two rules about tuples that Clippy has no lint for.
//!
//! A function does not pack its parameters into a tuple, and a `let` does not pack several bindings into one. Both forms make the
//! reader pair names with types or values by counting. The checks read tokens, so they also see the code inside macros.

use super::{report, texts};

/// A name, a literal or a punctuation mark.
struct Token<'a> {
    text: &'a str,
    /// The byte offset in the file.
    offset: usize,
}

/// The length of the block comment at the start of `text`. Block comments nest.
fn block_comment_length(text: &str) -> usize {
    let mut depth = 1;
    let mut at = 2;
    while depth > 0 && at < text.len() {
        let change = match text.as_bytes()[at..] {
            [b'/', b'*', ..] => 1,
            [b'*', b'/', ..] => -1,
            _ => 0,
        };
        depth += change;
        at += if change == 0 { 1 } else { 2 };
    }
    at
}

/// The length of the string or character literal at the start of `text`, with its quotes.
fn quoted_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let mut at = 1;
    while at < bytes.len() && bytes[at] != bytes[0] {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    bytes.len().min(at + 1)
}

/// The length of the raw string at the start of `text`, if there is one.
fn raw_string_length(text: &str) -> Option<usize> {
    let marked = text.strip_prefix(['b', 'c']).unwrap_or(text).strip_prefix('r')?;
    let quoted = marked.trim_start_matches('#');
    let content = quoted.strip_prefix('"')?;
    let end = format!("\"{}", "#".repeat(marked.len() - quoted.len()));
    Some(text.len() - content.len() + content.find(&end)? + end.len())
}

/// The length of the token or comment at the start of `text`, which is not empty.
fn token_length(text: &str) -> usize {
    let is_in_name = |character: char| character.is_alphanumeric() || character == '_' || character == '$';
    match text.as_bytes() {
        [b'/', b'/', ..] => text.find('\n').unwrap_or(text.len()),
        [b'/', b'*', ..] => block_comment_length(text),
        [b'"', ..] | [b'\'', b'\\', ..] => quoted_length(text),
        // Any other apostrophe begins a lifetime or a label.
        [b'\'', ..] if text.chars().nth(2) == Some('\'') => quoted_length(text),
        [b'-', b'>', ..] | [b':', b':', ..] => 2,
        _ if text.starts_with(is_in_name) => {
            raw_string_length(text).unwrap_or_else(|| text.len() - text.trim_start_matches(is_in_name).len())
        }
        _ => text.chars().next().map_or(0, char::len_utf8),
    }
}

/// The tokens of Rust code, without its comments.
fn tokens(source: &str) -> Vec<Token<'_>> {
    let mut found = Vec::new();
    let mut rest = source.trim_start();
    while !rest.is_empty() {
        let (text, after) = rest.split_at(token_length(rest));
        if !text.starts_with("//") && !text.starts_with("/*") {
            found.push(Token { text, offset: source.len() - rest.len() });
        }
        rest = after.trim_start();
    }
    found
}

/// The tokens outside brackets, up to the end of the enclosing brackets, each with its index. An opening bracket stands for its
/// whole group.
fn top_level<'a>(tokens: &'a [Token<'a>]) -> impl Iterator<Item = (usize, &'a str)> {
    let mut depth = 0;
    let enclosed = tokens.iter().enumerate().map_while(move |(at, token)| {
        let is_outside = depth == 0;
        depth += i32::from(matches!(token.text, "(" | "[" | "{")) - i32::from(matches!(token.text, ")" | "]" | "}"));
        (depth >= 0).then_some(is_outside.then_some((at, token.text)))
    });
    enclosed.flatten()
}

/// Whether the tokens after a `fn` declare a parameter with a tuple pattern. The pattern of a tuple struct has a name and is allowed.
fn has_tuple_parameter(tokens: &[Token<'_>]) -> bool {
    // The bounds of generic parameters may have parentheses of their own.
    let mut angle_depth = 0;
    let list = top_level(tokens).find(|(_, text)| {
        angle_depth += i32::from(*text == "<") - i32::from(*text == ">");
        angle_depth == 0 && *text == "("
    });
    let Some((open, _)) = list else { return false };
    let parameters: Vec<_> = top_level(&tokens[open + 1..]).map(|(_, text)| text).collect();
    parameters.starts_with(&["(", ":"])
        || parameters.windows(3).any(|texts| matches!(texts, ["," | "&" | "mut" | "@" | "[", "(", ":"]))
}

/// Whether the tokens after a `let` are a statement that binds a tuple pattern to a tuple literal.
fn binds_tuple_literal(tokens: &[Token<'_>]) -> bool {
    let mut rest = top_level(tokens);
    if !matches!(rest.next(), Some((_, "(")))
        || !matches!(rest.find(|(_, text)| matches!(*text, "=" | ";")), Some((_, "=")))
    {
        return false;
    }
    let Some((open, "(")) = rest.next() else { return false };
    matches!(rest.next(), Some((_, ";"))) && top_level(&tokens[open + 1..]).any(|(_, text)| text == ",")
}

/// A form that code must not have.
struct Rule {
    /// The keyword with which the form begins.
    keyword: &'static str,
    /// The test of the tokens after the keyword.
    is_broken: fn(&[Token<'_>]) -> bool,
}

impl Rule {
    /// The numbers of the lines at which some code breaks the rule.
    fn lines(&self, source: &str) -> Vec<usize> {
        let tokens = tokens(source);
        let broken =
            (0..tokens.len()).filter(|at| tokens[*at].text == self.keyword && (self.is_broken)(&tokens[at + 1..]));
        broken.map(|at| source[..tokens[at].offset].matches('\n').count() + 1).collect()
    }

    /// The places at which the repository breaks the rule.
    fn offenders(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (path, source) in texts(&[".rs"]) {
            found.extend(self.lines(&source).iter().map(|line| format!("{path}:{line}")));
        }
        found
    }
}

#[test]
fn no_parameter_is_a_tuple_pattern() {
    let rule = Rule { keyword: "fn", is_broken: has_tuple_parameter };
    for refused in [
        "fn f((a, b): (A, B)) {}",
        "fn f<'a>(\n    &'a self,\n    (a, mut b): Pair<'a>,\n) {}",
        "fn f(x: X, &(a, _): &(A, B)) {}",
        "fn f<F: Fn(A) -> Vec<B>>(f: F, (a, b): (A, B)) {}",
    ] {
        assert_eq!(rule.lines(refused), [1], "{refused}");
    }
    for allowed in [
        "fn f(pair: (A, B), map: Map<K, (A, B)>, g: fn((A, B))) -> (A, B) {}",
        "fn f(State(state): Shared, Path((a, b)): Path<(A, B)>) {}",
        "fn f() { g(|x, (a, b): (A, B)| a) }",
        "// fn f((a, b): (A, B)) {}",
    ] {
        assert!(rule.lines(allowed).is_empty(), "{allowed}");
    }
    report("a group of parameters is a struct or separate parameters, not a tuple", &rule.offenders());
}

#[test]
fn no_statement_binds_a_tuple_literal() {
    let rule = Rule { keyword: "let", is_broken: binds_tuple_literal };
    for refused in [
        "let (a, b) = (x, y);",
        "let (mut a, b): (A, [B; 2]) =\n    (f(x, y), { g(); z });",
        r#"let (a, b) = (')', "\");");"#,
        r#"f::<'a>('"', '\'', 'é', r"\", "//"); let (a, b) = (x, y);"#,
    ] {
        assert_eq!(rule.lines(refused), [1], "{refused}");
    }
    for allowed in [
        "let (a, b) = f(x, y); let pair = (x, y); let (c, d); pair = (x, y);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "if let (Some(a), 1) = (x, y) { f() };",
        "let (a, b) = (x, y).min(z);",
        "let (a, b) = (self.f)(x, y);",
        "/* /* nested */ let (a, b) = (x, y); */",
        r##"f(br#"" let (a, b) = (x, y);"#, "let (a, b) = (x, y);")"##,
    ] {
        assert!(rule.lines(allowed).is_empty(), "{allowed}");
    }
    report("each value is bound by a `let` of its own", &rule.offenders());
}
