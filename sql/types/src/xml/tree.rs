//! A document as the nodes of XPath's data model, in one array in document order, and the text of those nodes.

use std::rc::Rc;

use alluvium_base::error::Result;
use alluvium_base::{memory, supervision};
use hashbrown::{HashMap, HashSet};
use xpath_eval::NodeKind as Kind;

use super::INVALID_DOCUMENT;
use super::escape::{Place, append, escape};
use super::reader::{self, Event, Name, Shape, malformed};

pub(super) const XML_NAMESPACE: &str = "http://www.w3.org/XML/1998/namespace";

/// The position in the tree of the built-in namespace declaration for the prefix `xml`, which belongs to the root.
const BUILTIN: usize = 1;

/// A node. An element is followed by its declarations of namespaces, its attributes and its descendants.
pub(super) struct Entry {
    pub kind: Kind,
    pub parent: usize,
    /// The position after the node's last descendant.
    pub end: usize,
    /// The local name, the target of an instruction, or the prefix of a declaration.
    pub name: Rc<str>,
    /// The position of the namespace declaration that applies to the node's name.
    namespace: Option<usize>,
    /// The text; empty for the root and for elements.
    pub value: String,
    /// Whether the node is a CDATA section. As in PostgreSQL, such a section is a text node separate from its
    /// neighbours.
    is_cdata: bool,
}

/// A parsed XML document. The root is at position 0.
pub(super) struct Tree(pub Vec<Entry>);

impl Tree {
    /// Parses a document. Fails with 2200M if it is malformed or uses an undeclared prefix.
    pub fn parse(text: &str) -> Result<Self> {
        let mut builder = Builder::default();
        builder.add(Kind::Root, "", "")?;
        builder.declare("xml", XML_NAMESPACE)?;
        reader::read(text, Shape::Document, &mut |event| builder.take(event))
            .map_err(|error| reader::restate(error, INVALID_DOCUMENT, "could not parse XML document"))?;
        builder.entries[0].end = builder.entries.len();
        Ok(Self(builder.entries))
    }

    /// Returns the namespace declarations and attributes of a node.
    pub fn properties(&self, at: usize) -> impl Iterator<Item = usize> + '_ {
        (at + 1..self.0[at].end).take_while(|next| matches!(self.0[*next].kind, Kind::Namespace | Kind::Attribute))
    }

    pub fn children(&self, at: usize) -> impl Iterator<Item = usize> + '_ {
        let within = move |next: usize| (next < self.0[at].end).then_some(next);
        std::iter::successors(within(at + 1 + self.properties(at).count()), move |child| within(self.0[*child].end))
    }

    /// The namespace of a node's name.
    pub fn uri(&self, at: usize) -> Option<&str> {
        self.0[at].namespace.map(|declaration| self.0[declaration].value.as_str())
    }

    /// Returns the namespace declarations in scope at an element.
    pub fn namespaces(&self, at: usize) -> Vec<usize> {
        let ancestors = std::iter::successors(Some(at), |at| (*at > 0).then(|| self.0[*at].parent));
        let declared =
            ancestors.flat_map(|at| self.properties(at).take_while(|at| self.0[*at].kind == Kind::Namespace));
        let mut prefixes = HashSet::new();
        let mut found: Vec<_> =
            declared.filter(|at| prefixes.insert(&*self.0[*at].name) && !self.0[*at].value.is_empty()).collect();
        found.sort_unstable();
        found
    }

    /// The string-value of a node (XPath 1.0, section 5).
    pub fn string_value(&self, at: usize) -> Result<String> {
        let mut out = String::new();
        append(&mut out, &self.0[at].value)?;
        for entry in self.0[at + 1..self.0[at].end].iter().filter(|entry| entry.kind == Kind::Text) {
            append(&mut out, &entry.value)?;
        }
        Ok(out)
    }

    /// Appends a node as a value of its own.
    pub fn write(&self, at: usize, out: &mut String) -> Result<()> {
        let entry = &self.0[at];
        match entry.kind {
            Kind::Root => self.children(at).try_for_each(|child| {
                self.write_markup(child, &[], out)?;
                append(out, "\n")
            }),
            Kind::Attribute | Kind::Namespace | Kind::Text if !entry.is_cdata => {
                escape(&entry.value, Place::Value, out)
            }
            _ => {
                let mut seen = HashSet::new();
                let used = self.0[at..entry.end].iter().filter_map(|entry| entry.namespace);
                let inherited: Vec<_> =
                    used.filter(|used| (BUILTIN + 1..at).contains(used) && seen.insert(*used)).collect();
                self.write_markup(at, &inherited, out)
            }
        }
    }

    /// Appends a child node. An element also gets the `inherited` namespace declarations.
    fn write_markup(&self, at: usize, inherited: &[usize], out: &mut String) -> Result<()> {
        supervision::descend()?;
        let Entry { kind, name, value, is_cdata, .. } = &self.0[at];
        let parts: [&str; 5] = match kind {
            Kind::Element => return self.write_element(at, inherited, out),
            Kind::Comment => ["<!--", "", "", value, "-->"],
            Kind::ProcessingInstruction => ["<?", name, if value.is_empty() { "" } else { " " }, value, "?>"],
            _ if *is_cdata => ["<![CDATA[", "", "", value, "]]>"],
            _ => return escape(value, Place::Node, out),
        };
        parts.into_iter().try_for_each(|part| append(out, part))
    }

    fn write_element(&self, at: usize, inherited: &[usize], out: &mut String) -> Result<()> {
        out.push('<');
        self.write_name(at, out)?;
        let of_kind = |kind| self.properties(at).filter(move |at| self.0[*at].kind == kind);
        for property in of_kind(Kind::Namespace).chain(inherited.iter().copied()).chain(of_kind(Kind::Attribute)) {
            out.push_str(match &self.0[property] {
                Entry { kind: Kind::Attribute, .. } => " ",
                Entry { name, .. } if name.is_empty() => " xmlns",
                _ => " xmlns:",
            });
            self.write_name(property, out)?;
            out.push_str("=\"");
            escape(&self.0[property].value, Place::NodeAttribute, out)?;
            out.push('"');
        }
        if self.children(at).next().is_none() {
            return append(out, "/>");
        }
        out.push('>');
        self.children(at).try_for_each(|child| self.write_markup(child, &[], out))?;
        out.push_str("</");
        self.write_name(at, out)?;
        append(out, ">")
    }

    /// Appends the name of a node, with its prefix.
    pub fn write_name(&self, at: usize, out: &mut String) -> Result<()> {
        let prefix = self.0[at].namespace.map_or("", |declaration| &self.0[declaration].name);
        [prefix, if prefix.is_empty() { "" } else { ":" }, &self.0[at].name]
            .into_iter()
            .try_for_each(|part| append(out, part))
    }
}

#[derive(Default)]
struct Builder {
    entries: Vec<Entry>,
    /// The position of the innermost open element, or of the root.
    current: usize,
    /// The namespace declarations of each prefix that are in scope, innermost last.
    scopes: HashMap<Rc<str>, Vec<usize>>,
    /// All names, so that each is allocated once.
    names: HashSet<Rc<str>>,
}

impl Builder {
    fn take(&mut self, event: Event<'_>) -> Result<()> {
        match event {
            Event::Open(name, attributes) => return self.open(name, attributes),
            Event::Close => self.close(),
            Event::Doctype(text) => return reader::refuse_attribute_lists(text),
            Event::Text("") => {}
            Event::Text(text) => return self.text(text, false),
            Event::Cdata(text) => return self.text(text, true),
            Event::Comment(text) => _ = self.add(Kind::Comment, "", text)?,
            Event::Instruction(target, text) => _ = self.add(Kind::ProcessingInstruction, target, text)?,
        }
        Ok(())
    }

    fn add(&mut self, kind: Kind, name: &str, value: &str) -> Result<usize> {
        supervision::poll()?;
        let at = self.entries.len();
        let growth = if at == self.entries.capacity() { 2 * at * size_of::<Entry>() } else { 0 };
        let _reserved = memory::reserve(growth + value.len())?;
        let name = self.names.get_or_insert_with(name, |name| name.into()).clone();
        let parent = self.current;
        let value = value.to_owned();
        self.entries.push(Entry { kind, parent, end: at + 1, name, namespace: None, value, is_cdata: false });
        Ok(at)
    }

    fn text(&mut self, text: &str, is_cdata: bool) -> Result<()> {
        if let Some(last) = self.entries.last_mut()
            && (last.kind, last.parent, last.is_cdata, is_cdata) == (Kind::Text, self.current, false, false)
        {
            return append(&mut last.value, text);
        }
        let at = self.add(Kind::Text, "", text)?;
        self.entries[at].is_cdata = is_cdata;
        Ok(())
    }

    fn declare(&mut self, prefix: &str, uri: &str) -> Result<()> {
        let at = self.add(Kind::Namespace, prefix, uri)?;
        self.scopes.entry(self.entries[at].name.clone()).or_default().push(at);
        Ok(())
    }

    fn open(&mut self, name: Name<'_>, attributes: &[(Name<'_>, String)]) -> Result<()> {
        let (prefix, local) = name;
        let element = self.add(Kind::Element, local, "")?;
        self.current = element;
        for (name, uri) in attributes {
            match declared_prefix(*name) {
                Some("xml") if uri == XML_NAMESPACE => {}
                Some(prefix) if matches!(prefix, "xml" | "xmlns") || !prefix.is_empty() && uri.is_empty() => {
                    return Err(malformed(format!("invalid declaration of the namespace prefix \"{prefix}\"")));
                }
                Some(_) if uri.contains(['<', '>', '"', ' ']) => {
                    return Err(malformed(format!("\"{uri}\" is not a valid URI")));
                }
                Some(prefix) => self.declare(prefix, uri)?,
                None => {}
            }
        }
        self.entries[element].namespace = self.resolve(prefix)?;
        for ((prefix, local), value) in attributes.iter().filter(|(name, _)| declared_prefix(*name).is_none()) {
            let at = self.add(Kind::Attribute, local, value)?;
            self.entries[at].namespace = if prefix.is_empty() { None } else { self.resolve(prefix)? };
        }
        Ok(())
    }

    fn close(&mut self) {
        for declaration in self.entries[self.current + 1..].iter().take_while(|entry| entry.kind == Kind::Namespace) {
            self.scopes.get_mut(&declaration.name).and_then(Vec::pop);
        }
        self.entries[self.current].end = self.entries.len();
        self.current = self.entries[self.current].parent;
    }

    /// The declaration that gives a prefix its namespace.
    fn resolve(&self, prefix: &str) -> Result<Option<usize>> {
        match self.scopes.get(prefix).and_then(|scope| scope.last()) {
            None if !prefix.is_empty() => Err(malformed(format!("the namespace prefix \"{prefix}\" is not defined"))),
            found => Ok(found.copied().filter(|at| !self.entries[*at].value.is_empty())),
        }
    }
}

/// The prefix that an attribute declares; empty for the default namespace.
fn declared_prefix(name: Name<'_>) -> Option<&str> {
    match name {
        ("", "xmlns") => Some(""),
        ("xmlns", prefix) => Some(prefix),
        _ => None,
    }
}
