//! The type `xml`, the constructors of SQL/XML, and XPath 1.0.
//!
//! A value is its text as it was given, in UTF-8. It is parsed again for each search.
//!
//! ```text
//! text ─ xmlparser ─▶ reader (well-formedness, entities) ─▶ tree (namespaces) ─▶ path (XPath) ─▶ nodes as text
//! ```
//!
//! No file or URL is ever read: external entities are empty, and external DTDs are ignored.

mod declaration;
mod escape;
mod forms;
mod functions;
mod indent;
mod mapping;
mod path;
mod reader;
mod table;
#[cfg(test)]
mod tests;
mod tree;

use alluvium_base::error::{Result, SqlError, SqlState};
pub use escape::name_of_identifier;
pub use forms::Form;
pub(crate) use functions::AGGREGATES;
pub use mapping::rows_to_xml;
pub use table::{ColumnKind, table_rows};

use self::declaration::Declaration;
use self::reader::Shape;
use crate::cast::CastContext;
use crate::extension::{Cast, ExtensionType, Order};
use crate::functions::ValueContext;
use crate::{BaseType, DataType, Datum, TypeInfo};

/// The data type `xml`.
pub const TYPE: DataType = DataType::new(BaseType::Xml);

const INVALID_DOCUMENT: SqlState = SqlState::new("2200M");
const INVALID_CONTENT: SqlState = SqlState::new("2200N");

/// `xml`. Its order serves only hashing, since the type has no `=`.
pub static XML: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::Xml, "xml", 143),
    input: |text, context| reader::check(text, shape_of(context)).map(|()| text.into()),
    output: |value, _, out| declaration::print(&String::from_utf8_lossy(value), out),
    receive: |message| Ok(Some(receive(message, Shape::Content)?.into())),
    send: |value, out| {
        let mut text = String::new();
        declaration::print(&String::from_utf8_lossy(value), &mut text);
        out.extend_from_slice(text.as_bytes());
    },
    order: Order::BYTEWISE,
    modifier: None,
    casts: &[
        to_string(BaseType::Text, |value| Ok(Datum::text(text(value)?))),
        to_string(BaseType::Varchar, |value| Ok(Datum::text(text(value)?))),
        to_string(BaseType::Bpchar, |value| Ok(Datum::Bpchar(text(value)?.into()))),
    ],
    functions: &[functions::FUNCTIONS, functions::MAPPINGS],
};

/// Whether a function is one of the mappings of tables to XML that are not supported.
pub(crate) fn is_mapping(name: &str) -> bool {
    functions::MAPPINGS.iter().any(|function| function.name == name)
}

/// A cast that keeps the XML declaration as it is written, unlike the output function.
const fn to_string(to: BaseType, convert: fn(&Datum) -> Result<Datum>) -> Cast {
    Cast { from: BaseType::Xml, to, context: CastContext::Assignment, convert }
}

/// Returns the form, document or content, that `xmloption` requires.
fn shape_of(context: &ValueContext) -> Shape {
    Shape::document_if(context.formats.now().xml_is_document)
}

/// Binary input under `xmloption`.
pub(crate) fn decode(message: &[u8], context: &ValueContext) -> Result<Datum> {
    datum(receive(message, shape_of(context))?)
}

/// The text of a binary message. Its encoding is that of its declaration, not the client's.
fn receive(message: &[u8], shape: Shape) -> Result<&str> {
    let start = message.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    if let Some((Declaration { encoding: Some(name), .. }, _)) = Declaration::split(start)
        && !name.replace('-', "").eq_ignore_ascii_case("utf8")
        && !message.is_ascii()
    {
        return Err(SqlError::unsupported(format!("binary input of XML in the encoding {name}")));
    }
    let invalid = |_| SqlError::new(SqlState::new("22021"), "invalid byte sequence for encoding \"UTF8\"");
    let text = std::str::from_utf8(message).map_err(invalid)?;
    reader::check(text, shape).map(|()| text)
}

/// The text of a value.
fn text(value: &Datum) -> Result<&str> {
    std::str::from_utf8(XML.bytes(value)?).map_err(|_| SqlError::internal("an XML value is not UTF-8"))
}

/// Creates an XML value from a text, without checking the text. Fails with 54000 beyond the size limit of values.
fn datum(text: &str) -> Result<Datum> {
    let _reserved = alluvium_base::memory::reserve_value(text.len())?;
    Ok(XML.datum(text.as_bytes()))
}
