//! XMLSERIALIZE with INDENT. An element without text has each child on a line of its own; any other stays on one line.

use alluvium_base::error::Result;
use alluvium_base::supervision;

use super::declaration::Declaration;
use super::escape::{Place, append, escape};
use super::reader::{self, Event, Name, Shape};

/// A node, with its markup and text as they are written.
enum Part {
    Text(String),
    Cdata(String),
    /// A comment, an instruction or a document type.
    Other(String),
    Element(Element),
}

#[derive(Default)]
struct Element {
    name: String,
    attributes: String,
    /// Whether `xml:space` is `preserve` here.
    keeps_blanks: bool,
    children: Vec<Part>,
}

impl Part {
    fn is_text(&self) -> bool {
        matches!(self, Self::Text(_) | Self::Cdata(_))
    }
}

/// Returns the indented text of a value. Fails with 2200M if it is malformed.
pub(super) fn indent(text: &str, shape: Shape) -> Result<String> {
    let mut current = Element::default();
    let mut ancestors = Vec::new();
    let mut has_doctype = false;
    reader::read(text, shape, &mut |event| {
        has_doctype |= matches!(event, Event::Doctype(_));
        add(event, &mut current, &mut ancestors)
    })?;
    let mut out = String::new();
    let (declaration, _) = Declaration::of_value(text);
    if let Some(version) = declaration.version.filter(|_| shape == Shape::Document) {
        let standalone =
            declaration.standalone.map_or("", |yes| if yes { " standalone=\"yes\"" } else { " standalone=\"no\"" });
        out = format!("<?xml version=\"{version}\" encoding=\"UTF-8\"{standalone}?>\n");
    }
    for (at, part) in current.children.iter().enumerate() {
        if at > 0 && !matches!(part, Part::Text(_)) {
            out.push('\n');
        }
        write(part, Some(0), &mut out)?;
    }
    if has_doctype && shape == Shape::Content {
        out.push('\n');
    }
    Ok(out)
}

fn qualified(name: Name<'_>) -> String {
    let (prefix, local) = name;
    if prefix.is_empty() { local.to_owned() } else { format!("{prefix}:{local}") }
}

/// Adds an event to the innermost open element.
fn add(event: Event<'_>, current: &mut Element, ancestors: &mut Vec<Element>) -> Result<()> {
    let part = match event {
        Event::Open(name, attributes) => {
            let mut element =
                Element { name: qualified(name), keeps_blanks: current.keeps_blanks, ..Element::default() };
            for (name, value) in attributes {
                append(&mut element.attributes, &format!(" {}=\"", qualified(*name)))?;
                escape(value, Place::Attribute, &mut element.attributes)?;
                element.attributes.push('"');
                if *name == ("xml", "space") {
                    element.keeps_blanks = value == "preserve";
                }
            }
            ancestors.push(std::mem::replace(current, element));
            return Ok(());
        }
        Event::Close => {
            let parent = ancestors.pop().expect("the reader closes only open elements");
            let mut element = std::mem::replace(current, parent);
            remove_blanks(&mut element);
            Part::Element(element)
        }
        Event::Text("") => return Ok(()),
        Event::Text(text) => {
            if let Some(Part::Text(earlier)) = current.children.last_mut() {
                return escape(text, Place::Node, earlier);
            }
            let mut escaped = String::new();
            escape(text, Place::Node, &mut escaped)?;
            Part::Text(escaped)
        }
        Event::Cdata(text) => Part::Cdata(format!("<![CDATA[{text}]]>")),
        Event::Comment(text) => Part::Other(format!("<!--{text}-->")),
        Event::Instruction(target, "") => Part::Other(format!("<?{target}?>")),
        Event::Instruction(target, text) => Part::Other(format!("<?{target} {text}?>")),
        Event::Doctype(text) => {
            reader::refuse_attribute_lists(text)?;
            Part::Other(text.to_owned())
        }
    };
    current.children.push(part);
    Ok(())
}

/// Removes the white space between children, up to the first other text.
fn remove_blanks(element: &mut Element) {
    let mut keeps = element.keeps_blanks || element.children.len() == 1;
    element.children.retain(|child| {
        let Part::Text(text) = child else { return true };
        keeps |= !text.trim_ascii().is_empty();
        keeps
    });
}

/// Appends a node. Its `level` of indentation is `None` within an element that has text.
fn write(part: &Part, level: Option<usize>, out: &mut String) -> Result<()> {
    supervision::descend()?;
    let Element { name, attributes, children, .. } = match part {
        Part::Text(text) | Part::Cdata(text) | Part::Other(text) => return append(out, text),
        Part::Element(element) => element,
    };
    append(out, &format!("<{name}{attributes}"))?;
    if children.is_empty() {
        return append(out, "/>");
    }
    out.push('>');
    let level = level.filter(|_| !children.iter().any(Part::is_text));
    let line = |level: Option<usize>| level.map_or_else(String::new, |level| format!("\n{}", "  ".repeat(level)));
    let inner = level.map(|level| level + 1);
    for child in children {
        append(out, &line(inner))?;
        write(child, inner, out)?;
    }
    append(out, &format!("{}</{name}>", line(level)))
}
