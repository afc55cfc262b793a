//! Well-formedness (XML 1.0, section 2.1). `xmlparser` reads tokens; this module matches tags and expands references.

use std::borrow::Cow;
use std::fmt::Display;
use std::rc::Rc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, supervision};
use hashbrown::{HashMap, HashSet};
use xmlparser::{ElementEnd, EntityDefinition, Stream, Token, Tokenizer, XmlCharExt};

use super::declaration::Declaration;
use super::{INVALID_CONTENT, INVALID_DOCUMENT};

/// The maximum nesting depth of elements.
pub(super) const MAX_DEPTH: usize = 256;
/// The maximum nesting depth of entities.
const MAX_ENTITY_DEPTH: usize = 16;
/// Entities may expand to this many bytes, plus [`EXPANSION_FACTOR`] times the size of the document.
const EXPANSION_BYTES: usize = 1 << 20;
const EXPANSION_FACTOR: usize = 5;
/// The number of bytes that each entity reference counts against the expansion limit, so that empty entities count too.
const REFERENCE_BYTES: usize = 8;

/// The two forms of an `xml` value: document and content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// One element at the top.
    Document,
    /// A document, or any sequence of elements and text.
    Content,
}

impl Shape {
    pub fn document_if(is_document: bool) -> Self {
        if is_document { Self::Document } else { Self::Content }
    }
}

/// A prefix, which may be empty, and a local name.
pub(super) type Name<'a> = (&'a str, &'a str);

/// A part of a document, with its references expanded and its line ends normalized.
pub(super) enum Event<'a> {
    Open(Name<'a>, &'a [(Name<'a>, String)]),
    Close,
    Text(&'a str),
    Cdata(&'a str),
    Comment(&'a str),
    Instruction(&'a str, &'a str),
    /// The declaration of the document type, as it is written.
    Doctype(&'a str),
}

/// Fails with 2200M or 2200N unless a text is well-formed. Namespaces are not checked.
pub(super) fn check(text: &str, shape: Shape) -> Result<()> {
    if shape == Shape::Content && Declaration::split(text).is_none() {
        return Err(SqlError::new(INVALID_CONTENT, "invalid XML content: invalid XML declaration"));
    }
    read(text, shape, &mut |_| Ok(())).map_err(|error| match shape {
        Shape::Document => restate(error, INVALID_DOCUMENT, "invalid XML document"),
        Shape::Content => restate(error, INVALID_CONTENT, "invalid XML content"),
    })
}

/// Whether a text is well-formed. Fails only for an interrupt or a limit.
pub(super) fn is_well_formed(text: &str, shape: Shape) -> Result<bool> {
    match read(text, shape, &mut |_| Ok(())) {
        Err(error) if error.state() == INVALID_DOCUMENT => Ok(false),
        other => other.map(|()| true),
    }
}

/// Fails with 0A000 if a document type declares attributes. The reader skips such declarations, although they can add attributes and
/// namespaces to an element, and change the white space in its values.
pub(super) fn refuse_attribute_lists(doctype: &str) -> Result<()> {
    if doctype.contains("<!ATTLIST") {
        return Err(SqlError::unsupported("an ATTLIST declaration in an XML document")
            .with_hint("Remove the declaration, and write the attributes in their elements."));
    }
    Ok(())
}

/// The error of [`read`] for malformed text.
pub(super) fn malformed(reason: impl Display) -> SqlError {
    SqlError::new(INVALID_DOCUMENT, reason.to_string())
}

/// Turns the message of a [`malformed`] into the detail of another error.
pub(super) fn restate(error: SqlError, state: SqlState, message: &str) -> SqlError {
    if error.state() != INVALID_DOCUMENT {
        return error;
    }
    SqlError::new(state, message).with_detail(error.message().to_owned())
}

/// Passes the parts of a text to `sink`, in order.
pub(super) fn read(text: &str, shape: Shape, sink: &mut dyn FnMut(Event<'_>) -> Result<()>) -> Result<()> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let (declaration, body) = Declaration::split(text).ok_or_else(|| malformed("malformed XML declaration"))?;
    let body = with_newlines(body)?;
    let mut reader = Reader {
        sink,
        entities: HashMap::new(),
        has_external_dtd: false,
        depth: 0,
        entity_depth: 0,
        spare_bytes: EXPANSION_BYTES + EXPANSION_FACTOR * text.len(),
    };
    if shape == Shape::Content && !has_doctype(&body)? {
        return reader.fragment(&body);
    }
    if let Some(version) = declaration.version.filter(|version| !version.starts_with("1.")) {
        return Err(malformed(format!("unsupported version \"{version}\"")));
    }
    match reader.tokens(Tokenizer::from(&*body))? {
        0 => Err(malformed("the document has no element")),
        _ => Ok(()),
    }
}

/// Normalizes all line endings to a single newline.
fn with_newlines(text: &str) -> Result<Cow<'_, str>> {
    if !text.contains('\r') {
        return Ok(text.into());
    }
    let _reserved = memory::reserve(text.len())?;
    let mut out = String::with_capacity(text.len());
    for (number, line) in text.split('\r').enumerate() {
        supervision::poll()?;
        if number > 0 && !line.starts_with('\n') {
            out.push('\n');
        }
        out.push_str(line);
    }
    Ok(out.into())
}

fn has_doctype(body: &str) -> Result<bool> {
    for token in Tokenizer::from(body).map_while(Result::ok) {
        supervision::poll()?;
        if !matches!(token, Token::Comment { .. } | Token::ProcessingInstruction { .. }) {
            return Ok(matches!(token, Token::DtdStart { .. } | Token::EmptyDtd { .. }));
        }
    }
    Ok(false)
}

struct Reader<'s> {
    sink: &'s mut dyn FnMut(Event<'_>) -> Result<()>,
    /// The replacement text of each general entity.
    entities: HashMap<String, Rc<str>>,
    /// Whether a DTD that is not read may declare entities.
    has_external_dtd: bool,
    depth: usize,
    entity_depth: usize,
    /// The bytes that entities may still expand to.
    spare_bytes: usize,
}

impl Reader<'_> {
    fn fragment(&mut self, text: &str) -> Result<()> {
        self.tokens(Tokenizer::from_fragment(text, 0..text.len())).map(drop)
    }

    /// Reads balanced markup. Returns the number of its elements.
    fn tokens(&mut self, tokens: Tokenizer<'_>) -> Result<usize> {
        let mut open = Vec::<Name<'_>>::new();
        let mut attributes = Vec::new();
        let whole = tokens.stream().span().as_str();
        let mut elements = 0;
        let mut dtd_start = None::<usize>;
        for token in tokens {
            supervision::poll()?;
            match token.map_err(malformed)? {
                Token::Declaration { .. } => return Err(malformed("misplaced XML declaration")),
                Token::ProcessingInstruction { target, .. } if target.eq_ignore_ascii_case("xml") => {
                    return Err(malformed("misplaced XML declaration"));
                }
                Token::ProcessingInstruction { .. } | Token::Comment { .. } if dtd_start.is_some() => {}
                Token::ProcessingInstruction { target, content, .. } => {
                    (self.sink)(Event::Instruction(&target, content.map_or("", |content| content.as_str())))?;
                }
                Token::Comment { text, .. } => (self.sink)(Event::Comment(&text))?,
                Token::DtdStart { external_id, span, .. } => {
                    dtd_start = Some(span.start());
                    self.has_external_dtd = external_id.is_some();
                }
                Token::EmptyDtd { external_id, span, .. } => {
                    self.has_external_dtd = external_id.is_some();
                    (self.sink)(Event::Doctype(span.as_str()))?;
                }
                Token::DtdEnd { span } => {
                    (self.sink)(Event::Doctype(&whole[dtd_start.take().unwrap_or(span.start())..span.end()]))?;
                }
                Token::EntityDeclaration { name, definition, span } => {
                    let is_parameter = span["<!ENTITY".len()..].trim_start().starts_with('%');
                    if !is_parameter {
                        self.declare(&name, definition)?;
                    }
                }
                Token::ElementStart { prefix, local, .. } => open.push((prefix.as_str(), local.as_str())),
                Token::Attribute { prefix, local, value, .. } => {
                    let mut expanded = String::new();
                    self.attribute_value(&value, &mut expanded)?;
                    attributes.push(((prefix.as_str(), local.as_str()), expanded));
                }
                Token::ElementEnd { end: ElementEnd::Close(prefix, local), .. } => {
                    if open.pop() != Some((prefix.as_str(), local.as_str())) {
                        return Err(malformed(format!("the end tag \"{local}\" matches no start tag")));
                    }
                    self.close()?;
                }
                Token::ElementEnd { end, .. } => {
                    let name = if end == ElementEnd::Empty { open.pop() } else { open.last().copied() };
                    self.open(name.ok_or_else(|| malformed("a tag has no name"))?, &attributes)?;
                    attributes.clear();
                    elements += 1;
                    if end == ElementEnd::Empty {
                        self.close()?;
                    }
                }
                Token::Text { text } => self.text(&text)?,
                Token::Cdata { text, .. } => (self.sink)(Event::Cdata(&text))?,
            }
        }
        open.last().map_or(Ok(elements), |(_, local)| Err(malformed(format!("the element \"{local}\" does not end"))))
    }

    fn open(&mut self, name: Name<'_>, attributes: &[(Name<'_>, String)]) -> Result<()> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(malformed(format!("elements are nested more than {MAX_DEPTH} deep")));
        }
        let mut seen = HashSet::new();
        for (name, _) in attributes {
            supervision::poll()?;
            if attributes.len() > 1 && !seen.insert(name) {
                return Err(malformed(format!("the attribute \"{}\" is repeated", name.1)));
            }
        }
        (self.sink)(Event::Open(name, attributes))
    }

    fn close(&mut self) -> Result<()> {
        self.depth -= 1;
        (self.sink)(Event::Close)
    }

    /// Notes an entity. References to characters are expanded now, and those to entities where it is used.
    fn declare(&mut self, name: &str, definition: EntityDefinition<'_>) -> Result<()> {
        let mut replacement = String::new();
        if let EntityDefinition::EntityValue(value) = definition {
            let mut rest = value.as_str();
            while let Some((before, reference)) = next_reference(&mut rest)? {
                replacement.push_str(before);
                match character(reference).filter(|_| reference.starts_with('#')) {
                    Some(c) => replacement.push(c),
                    None => replacement.extend(["&", reference, ";"]),
                }
            }
            replacement.push_str(rest);
        }
        self.entities.entry(name.to_owned()).or_insert_with(|| replacement.into());
        Ok(())
    }

    fn text(&mut self, mut rest: &str) -> Result<()> {
        while let Some((before, reference)) = next_reference(&mut rest)? {
            (self.sink)(Event::Text(before))?;
            match character(reference) {
                Some(c) => (self.sink)(Event::Text(c.encode_utf8(&mut [0; 4])))?,
                None => self.expand(reference, Self::fragment)?,
            }
        }
        (self.sink)(Event::Text(rest))
    }

    fn attribute_value(&mut self, mut rest: &str, out: &mut String) -> Result<()> {
        if rest.contains('<') {
            return Err(malformed("\"<\" is not allowed in an attribute"));
        }
        let spaced = |c| if matches!(c, '\t' | '\n' | '\r') { ' ' } else { c };
        while let Some((before, reference)) = next_reference(&mut rest)? {
            out.extend(before.chars().map(spaced));
            match character(reference) {
                Some(c) => out.push(c),
                None => self.expand(reference, |reader, text| reader.attribute_value(text, out))?,
            }
        }
        out.extend(rest.chars().map(spaced));
        Ok(())
    }

    /// Reads the replacement text of an entity with `read`.
    fn expand(&mut self, name: &str, read: impl FnOnce(&mut Self, &str) -> Result<()>) -> Result<()> {
        supervision::descend()?;
        let replacement = match self.entities.get(name) {
            Some(replacement) => replacement.clone(),
            None if self.has_external_dtd => return Ok(()),
            None => return Err(malformed(format!("the entity \"{name}\" is not defined"))),
        };
        let spare_bytes = self.spare_bytes.checked_sub(replacement.len() + REFERENCE_BYTES);
        self.spare_bytes = spare_bytes.ok_or_else(|| malformed("entities expand to too much text"))?;
        if self.entity_depth == MAX_ENTITY_DEPTH {
            return Err(malformed(format!("entities are nested more than {MAX_ENTITY_DEPTH} deep")));
        }
        self.entity_depth += 1;
        read(self, &replacement)?;
        self.entity_depth -= 1;
        Ok(())
    }
}

/// Consumes the text up to the next reference, and the reference. The latter is returned without `&` and `;`.
fn next_reference<'a>(rest: &mut &'a str) -> Result<Option<(&'a str, &'a str)>> {
    let Some((before, after)) = rest.split_once('&') else { return Ok(None) };
    supervision::poll()?;
    let is_name = |name: &str| {
        let mut stream = Stream::from(name);
        stream.consume_name().is_ok() && stream.at_end()
    };
    let found = after.split_once(';').filter(|(reference, _)| character(reference).is_some() || is_name(reference));
    let (reference, after) = found.ok_or_else(|| malformed("malformed reference after \"&\""))?;
    *rest = after;
    Ok(Some((before, reference)))
}

/// The character of a numeric reference or of a predefined entity.
fn character(reference: &str) -> Option<char> {
    let (digits, radix) = match reference {
        "lt" => return Some('<'),
        "gt" => return Some('>'),
        "amp" => return Some('&'),
        "quot" => return Some('"'),
        "apos" => return Some('\''),
        _ => reference.strip_prefix("#x").map(|digits| (digits, 16)).or(reference.strip_prefix('#').zip(Some(10)))?,
    };
    let code = u32::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))?;
    char::from_u32(code).filter(|c| c.is_xml_char())
}
