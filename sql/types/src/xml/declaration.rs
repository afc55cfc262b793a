//! The XML declaration, `<?xml version="1.0" …?>`, and the concatenation of values that have one.

use alluvium_base::error::Result;
use xmlparser::{Stream, XmlCharExt};

use super::escape::append;

/// The pseudo-attributes of an XML declaration. All are `None` for a value without one.
#[derive(Clone, Copy, Default)]
pub(super) struct Declaration<'a> {
    pub version: Option<&'a str>,
    pub encoding: Option<&'a str>,
    pub standalone: Option<bool>,
}

impl<'a> Declaration<'a> {
    /// Splits a text into its XML declaration and the text after it. Returns `None` if it is malformed.
    pub fn split(text: &'a str) -> Option<(Self, &'a str)> {
        // `<?xml-stylesheet` begins a processing instruction.
        let Some(rest) = text.strip_prefix("<?xml").filter(|rest| !rest.starts_with(|c: char| c.is_xml_name())) else {
            return Some((Self::default(), text));
        };
        let mut stream = Stream::from(rest);
        let version = Some(attribute(&mut stream, "version")?);
        let encoding = attribute(&mut stream, "encoding");
        let standalone = match attribute(&mut stream, "standalone") {
            Some("yes") => Some(true),
            Some("no") => Some(false),
            Some(_) => return None,
            None => None,
        };
        stream.skip_spaces();
        let body = rest[stream.pos()..].strip_prefix("?>")?;
        rest[..stream.pos()].is_ascii().then_some((Self { version, encoding, standalone }, body))
    }

    /// Splits the declaration off a stored value, like [`Self::split`]. XMLROOT can create a value with a malformed
    /// declaration, which then counts as text.
    pub fn of_value(text: &'a str) -> (Self, &'a str) {
        Self::split(text).unwrap_or((Self::default(), text))
    }

    /// Returns the XML declaration as text, without the encoding. It is empty if it would only state defaults.
    pub fn printed(self) -> String {
        let version = self.version.unwrap_or("1.0");
        match self.standalone {
            None if version == "1.0" => String::new(),
            None => format!("<?xml version=\"{version}\"?>"),
            Some(true) => format!("<?xml version=\"{version}\" standalone=\"yes\"?>"),
            Some(false) => format!("<?xml version=\"{version}\" standalone=\"no\"?>"),
        }
    }
}

/// Consumes ` name="value"` if it comes next.
fn attribute<'a>(stream: &mut Stream<'a>, name: &'static str) -> Option<&'a str> {
    let mut ahead = *stream;
    ahead.consume_spaces().ok()?;
    ahead.skip_string(name.as_bytes()).ok()?;
    ahead.consume_eq().ok()?;
    let quote = ahead.consume_quote().ok()?;
    let value = ahead.consume_bytes(|_, byte| byte != quote).as_str();
    ahead.consume_byte(quote).ok()?;
    *stream = ahead;
    Some(value)
}

/// Appends an `xml` value as the type's output function prints it.
pub(super) fn print(text: &str, out: &mut String) {
    let (declaration, body) = Declaration::of_value(text);
    let printed = declaration.printed();
    out.push_str(&printed);
    // The line of a declaration that is left out goes with it.
    out.push_str(if printed.is_empty() { body.strip_prefix('\n').unwrap_or(body) } else { body });
}

/// A concatenation of XML values, with one declaration that is valid for all of them.
#[derive(Default)]
pub(super) struct Concatenation {
    /// The common version and `standalone`. `None` before the first value.
    common: Option<(Option<String>, Option<bool>)>,
    pub body: String,
}

impl Concatenation {
    pub fn push(&mut self, text: &str) -> Result<()> {
        let (Declaration { version, standalone, .. }, body) = Declaration::of_value(text);
        self.common = Some(match self.common.take() {
            None => (version.map(str::to_owned), standalone),
            Some((known, all)) => {
                (known.filter(|known| Some(known.as_str()) == version), all.zip(standalone).map(|(a, b)| a && b))
            }
        });
        append(&mut self.body, body)
    }

    /// Returns the concatenated value, or NULL if there was no input.
    pub fn value(&self) -> Result<crate::Datum> {
        let Some((version, standalone)) = &self.common else { return Ok(crate::Datum::Null) };
        let mut text = Declaration { version: version.as_deref(), encoding: None, standalone: *standalone }.printed();
        append(&mut text, &self.body)?;
        super::datum(&text)
    }
}
