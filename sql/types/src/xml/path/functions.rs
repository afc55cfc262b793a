//! The core function library (XPath 1.0, section 4). Each function takes a time that is linear in its arguments and the document.

use alluvium_base::error::Result;
use alluvium_base::{memory, supervision};
use hashbrown::HashMap;
use xpath_eval::{Axis, Expr, FunctionCall, NodeKind as Kind};

use super::super::escape::append;
use super::super::tree::{Tree, XML_NAMESPACE};
use super::evaluate::{Context, failed};
use super::nodes::{Node, NodeSet};
use super::value::{Value, is_space, number_of, strings};

/// The number of bytes of a text that are read between two interrupt checks.
const PIECE_BYTES: usize = 1 << 16;

impl Context<'_> {
    pub fn call(&self, call: &FunctionCall) -> Result<Value> {
        let tree = self.tree;
        let name = call.name.local.as_str();
        let unknown = || failed(format!("there is no function {name}() with {} arguments", call.args.len()));
        if call.name.prefix.is_some() {
            return Err(unknown());
        }
        Ok(match (name, &call.args[..]) {
            ("last", []) => Value::Number(self.size as f64),
            ("position", []) => Value::Number(self.position as f64),
            ("count", [nodes]) => Value::Number(self.nodes(nodes)?.len() as f64),
            ("id", [ids]) => Value::NodeSet(elements_with_ids(tree, self.value(ids)?)?),
            ("local-name" | "namespace-uri" | "name", args @ ([] | [_])) => {
                let node = match args {
                    [nodes] => self.nodes(nodes)?.first().copied(),
                    _ => Some(self.node),
                };
                let mut out = String::new();
                match (name, node.map(Node::entry)) {
                    (_, None) => {}
                    ("name", Some(at)) => tree.write_name(at, &mut out)?,
                    ("local-name", Some(at)) => append(&mut out, &tree.0[at].name)?,
                    (_, Some(at)) => append(&mut out, tree.uri(at).unwrap_or_default())?,
                }
                Value::String(out)
            }

            ("string", args @ ([] | [_])) => Value::String(self.string_or_own(args)?),
            ("concat", args @ [_, _, ..]) => {
                let mut out = String::new();
                args.iter().try_for_each(|arg| append(&mut out, &self.string(arg)?))?;
                Value::String(out)
            }
            ("starts-with", [text, part]) => Value::Boolean(self.string(text)?.starts_with(&self.string(part)?)),
            ("contains", [text, part]) => Value::Boolean(self.string(text)?.contains(&self.string(part)?)),
            ("substring-before" | "substring-after", [text, part]) => {
                let text = self.string(text)?;
                let (before, after) = text.split_once(&self.string(part)?).unwrap_or_default();
                Value::String(copy(if name == "substring-before" { before } else { after })?)
            }
            ("substring", [text, start, length @ ..]) if length.len() <= 1 => {
                let text = self.string(text)?;
                let start = round(self.number(start)?);
                let end = match length {
                    [length] => start + round(self.number(length)?),
                    _ => f64::INFINITY,
                };
                Value::String(substring(&text, start, end)?)
            }
            ("string-length", args @ ([] | [_])) => Value::Number(self.string_or_own(args)?.chars().count() as f64),
            ("normalize-space", args @ ([] | [_])) => Value::String(normalize_space(&self.string_or_own(args)?)?),
            ("translate", [text, from, to]) => {
                Value::String(translate(&self.string(text)?, &self.string(from)?, &self.string(to)?)?)
            }

            ("boolean", [value]) => Value::Boolean(self.truth(value)?),
            ("not", [value]) => Value::Boolean(!self.truth(value)?),
            ("true", []) => Value::Boolean(true),
            ("false", []) => Value::Boolean(false),
            ("lang", [wanted]) => Value::Boolean(has_language(tree, self.node, &self.string(wanted)?)),

            ("number", []) => Value::Number(number_of(&self.string_or_own(&[])?)?),
            ("number", [value]) => Value::Number(self.number(value)?),
            ("sum", [nodes]) => {
                let add = |sum: f64, text: Result<String>| number_of(&text?).map(|number| sum + number);
                Value::Number(strings(tree, &self.nodes(nodes)?).try_fold(0.0, add)?)
            }
            ("floor", [number]) => Value::Number(self.number(number)?.floor()),
            ("ceiling", [number]) => Value::Number(self.number(number)?.ceil()),
            ("round", [number]) => Value::Number(round(self.number(number)?)),
            _ => return Err(unknown()),
        })
    }

    /// The only argument as a string, or without one the string-value of the context node.
    fn string_or_own(&self, args: &[Expr]) -> Result<String> {
        args.first().map_or_else(|| self.tree.string_value(self.node.entry()), |arg| self.string(arg))
    }
}

/// Rounds to the nearest integer, with ties rounded up. A negative number never becomes a positive zero.
fn round(number: f64) -> f64 {
    // Adding a half first would round the sum: 0.49999999999999994 would become 1.
    let below = number.floor();
    if number - below >= 0.5 { below + 1.0 } else { below }.copysign(number)
}

fn copy(text: &str) -> Result<String> {
    let _reserved = memory::reserve(text.len())?;
    Ok(text.to_owned())
}

/// Splits a text into short pieces, and checks for an interrupt before each piece.
fn pieces(mut text: &str) -> impl Iterator<Item = Result<&str>> {
    std::iter::from_fn(move || {
        let (piece, rest) = text.split_at(text.floor_char_boundary(PIECE_BYTES));
        text = rest;
        (!piece.is_empty()).then(|| supervision::poll().map(|()| piece))
    })
}

/// Builds a text by calling `convert` for each character of `text`.
fn map_characters(text: &str, mut convert: impl FnMut(char, &mut String)) -> Result<String> {
    let mut out = String::new();
    let mut converted = String::new();
    for piece in pieces(text) {
        converted.clear();
        piece?.chars().for_each(|c| convert(c, &mut converted));
        append(&mut out, &converted)?;
    }
    Ok(out)
}

/// The characters from the position `start` on and before `end`. The first has the position 1, and NaN selects none.
fn substring(text: &str, start: f64, end: f64) -> Result<String> {
    let mut position = 0.0;
    map_characters(text, |c, out| {
        position += 1.0;
        if start <= position && position < end {
            out.push(c);
        }
    })
}

fn normalize_space(text: &str) -> Result<String> {
    let mut has_word = false;
    let mut is_after_word = false;
    map_characters(text, |c, out| {
        if !is_space(c) {
            if has_word && !is_after_word {
                out.push(' ');
            }
            out.push(c);
            has_word = true;
        }
        is_after_word = !is_space(c);
    })
}

fn translate(text: &str, from: &str, to: &str) -> Result<String> {
    // It has at most one entry for each character of Unicode.
    let mut replacements = HashMap::new();
    let mut to = to.chars();
    for piece in pieces(from) {
        piece?.chars().for_each(|c| _ = replacements.entry(c).or_insert(to.next()));
    }
    map_characters(text, |c, out| out.extend(replacements.get(&c).copied().unwrap_or(Some(c))))
}

fn is_xml_attribute(tree: &Tree, at: usize, name: &str) -> bool {
    tree.0[at].kind == Kind::Attribute && *tree.0[at].name == *name && tree.uri(at) == Some(XML_NAMESPACE)
}

/// The first element with each `xml:id` that a value lists between spaces.
fn elements_with_ids(tree: &Tree, ids: Value) -> Result<Vec<Node>> {
    let mut elements = HashMap::new();
    for (at, entry) in tree.0.iter().enumerate() {
        supervision::poll()?;
        if is_xml_attribute(tree, at, "id") {
            elements.entry(entry.value.as_str()).or_insert(Node::at(entry.parent));
        }
    }
    let mut found = NodeSet::default();
    let mut add = |list: String| {
        list.split(is_space).try_for_each(|id| {
            supervision::poll()?;
            found.extend(elements.get(id).copied().filter(|_| !id.is_empty()))
        })
    };
    match ids {
        Value::NodeSet(nodes) => strings(tree, &nodes).try_for_each(|list| add(list?))?,
        scalar => add(scalar.into_string(tree)?)?,
    }
    found.finish()
}

/// Whether the nearest `xml:lang` names a language, or a variety of it.
fn has_language(tree: &Tree, node: Node, wanted: &str) -> bool {
    let mut attributes = node.along(Axis::AncestorOrSelf, tree).flat_map(|node| tree.properties(node.entry()));
    let language = attributes.find(|at| is_xml_attribute(tree, *at, "lang")).map(|at| tree.0[at].value.as_str());
    let parts = language.and_then(|language| language.split_at_checked(wanted.len()));
    parts.is_some_and(|(start, rest)| start.eq_ignore_ascii_case(wanted) && (rest.is_empty() || rest.starts_with('-')))
}
