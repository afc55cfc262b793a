//! Syntax tree → SQL text that parses to an equal tree. Keywords are in upper case, and names are quoted where needed.

mod bound;
mod call;
mod copy;
mod ddl;
mod dml;
mod expr;
mod json;
mod name;
mod policy;
mod query;
mod routine;
mod setting;
mod statement;
mod transaction;
mod trigger;
mod xml;

use crate::keyword::{Category, Kw};

/// A node that can be written as SQL.
pub trait Print {
    /// Appends the node, with no space before or after it.
    fn print(&self, out: &mut Printer);

    /// The node as SQL.
    fn to_sql(&self) -> String {
        let mut out = Printer::default();
        self.print(&mut out);
        out.finish()
    }
}

impl<T: Print + ?Sized> Print for Box<T> {
    fn print(&self, out: &mut Printer) {
        (**self).print(out);
    }
}

/// The ways in which the display of a definition differs from plain SQL. All give text of the same meaning.
#[derive(Clone, Copy, Debug, Default)]
pub struct Style {
    /// Whether every operator stands in parentheses with its operands.
    pub parenthesizes: bool,
    /// Whether the layout, the spellings and the least parentheses are those of PostgreSQL's `pg_get_viewdef`.
    pub indents: bool,
    /// Whether the column `value` is written in upper case, as in the condition of a domain.
    pub of_domain: bool,
}

/// SQL text under construction. Methods add no spaces of their own, and can be chained.
#[derive(Debug, Default)]
pub struct Printer {
    text: String,
    style: Style,
    /// The indentation of the current place: 8 for each query around it, and 4 for each CASE.
    margin: usize,
    /// The name that is written for the role SESSION_USER.
    session_user: Option<String>,
}

impl Printer {
    /// A printer with a style.
    pub fn new(style: Style) -> Self {
        Self { style, ..Self::default() }
    }

    /// Indents all lines after the first by `margin` more spaces.
    pub fn with_margin(self, margin: usize) -> Self {
        Self { margin, ..self }
    }

    /// A printer that writes a name wherever SESSION_USER specifies a role.
    pub fn naming_session_user(session_user: Option<String>) -> Self {
        Self { session_user, ..Self::default() }
    }

    /// Prints a space or, in the indented style, starts a line that is indented by `indent` more than its query.
    fn line(&mut self, indent: usize) -> &mut Self {
        if self.style.indents { self.new_line(self.margin.saturating_sub(8), indent) } else { self.text(" ") }
    }

    /// Prints a new line at the margin, in the indented style only.
    fn break_line(&mut self) -> &mut Self {
        if self.style.indents { self.new_line(self.margin, 0) } else { self }
    }

    fn new_line(&mut self, margin: usize, indent: usize) -> &mut Self {
        // The indentation is bounded, so that the text does not grow with the square of the depth.
        let width = if margin < 40 { margin } else { (margin - 40) / 4 % 40 };
        self.text.truncate(self.text.trim_end_matches(' ').len());
        self.text("\n").text(&" ".repeat(width + indent))
    }

    /// Prints `indented` in the indented style, and `plain` in any other style.
    fn spelled(&mut self, indented: &str, plain: &str) -> &mut Self {
        self.text(if self.style.indents { indented } else { plain })
    }

    /// Returns the printed text.
    pub fn finish(self) -> String {
        self.text
    }

    /// Prints keywords, punctuation and spaces, as they are.
    pub fn text(&mut self, text: &str) -> &mut Self {
        self.text.push_str(text);
        self
    }

    /// Prints the text if the condition holds.
    pub fn text_if(&mut self, condition: bool, text: &str) -> &mut Self {
        if condition { self.text(text) } else { self }
    }

    pub fn number(&mut self, number: impl std::fmt::Display) -> &mut Self {
        self.text(&number.to_string())
    }

    /// Prints an identifier, in quotes unless it is in lower case and at most an unreserved keyword.
    pub fn name(&mut self, name: &str) -> &mut Self {
        self.name_as(name, |category| category == Category::Unreserved)
    }

    /// Prints an identifier in a place that accepts keywords of some categories.
    pub(crate) fn name_as(&mut self, name: &str, accepts: fn(Category) -> bool) -> &mut Self {
        let is_plain = name.starts_with(|first: char| first.is_ascii_lowercase() || first == '_')
            && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
            && Kw::of(name).is_none_or(|keyword| accepts(keyword.category()));
        if is_plain { self.text(name) } else { self.quoted(name, '"') }
    }

    /// Prints a string constant.
    pub fn string(&mut self, value: &str) -> &mut Self {
        self.quoted(value, '\'')
    }

    fn quoted(&mut self, value: &str, quote: char) -> &mut Self {
        self.text.push(quote);
        for character in value.chars() {
            if character == quote {
                self.text.push(quote);
            }
            self.text.push(character);
        }
        self.text.push(quote);
        self
    }

    pub fn node(&mut self, node: &(impl Print + ?Sized)) -> &mut Self {
        node.print(self);
        self
    }

    /// Prints the prefix and the node, if there is one.
    pub fn optional(&mut self, prefix: &str, node: &Option<impl Print>) -> &mut Self {
        match node {
            Some(node) => self.text(prefix).node(node),
            None => self,
        }
    }

    /// Prints `a, b`.
    pub fn list(&mut self, nodes: &[impl Print]) -> &mut Self {
        self.separated(", ", nodes, |out, node| node.print(out))
    }

    /// Prints the prefix and `a, b`, unless the list is empty.
    pub fn clause(&mut self, prefix: &str, nodes: &[impl Print]) -> &mut Self {
        self.text_if(!nodes.is_empty(), prefix).list(nodes)
    }

    /// Prints `(a, b)`.
    pub fn parenthesized(&mut self, nodes: &[impl Print]) -> &mut Self {
        self.text("(").list(nodes).text(")")
    }

    /// Prints the prefix and `(a, b)`, unless the list is empty.
    pub fn parenthesized_clause(&mut self, prefix: &str, nodes: &[impl Print]) -> &mut Self {
        if nodes.is_empty() { self } else { self.text(prefix).parenthesized(nodes) }
    }

    /// Prints items with a separator between them.
    pub fn separated<T>(&mut self, separator: &str, items: &[T], mut print: impl FnMut(&mut Self, &T)) -> &mut Self {
        for (index, item) in items.iter().enumerate() {
            self.text_if(index > 0, separator);
            print(self, item);
        }
        self
    }
}
