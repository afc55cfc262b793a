//! The rows of XMLTABLE, as texts that the binder converts to the types of the columns.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::escape::{Place, escape};
use super::path::{Node, Path, Prefixes, Value};
use super::tree::Tree;
use crate::functions::framework::define::{array, int4, string};
use crate::functions::{FunctionRows, TableBody, TableFunction, TableFunctionRef, ValueContext};
use crate::{BaseType, DataType as T, Datum, Parts};

const TEXTS: T = T::array_of(BaseType::Text);

static ROWS: TableFunction = TableFunction {
    name: "xmltable",
    args: &[super::TYPE, T::TEXT, TEXTS, TEXTS, T::array_of(BaseType::Int4)],
    columns: &[("texts", TEXTS), ("ordinal", T::INT4)],
    body: TableBody::Plain(open),
};

/// Returns the function behind XMLTABLE. Its arguments are the document, the row path, alternating prefixes and URIs,
/// the column paths, and the [`ColumnKind`] of each column. Each result row has the texts of the columns and its
/// 1-based row number.
pub fn table_rows() -> TableFunctionRef {
    TableFunctionRef::builtin(&ROWS)
}

/// The class of a column's type, which decides the text of an XPath value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnKind {
    /// Nodes keep their markup, and there may be several.
    Xml,
    /// A truth value is 1 or 0.
    Number,
    /// Any other type.
    Other,
}

fn open(_: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    if args[0].is_null() {
        return Ok(Box::new(std::iter::empty()));
    }
    let tree = Tree::parse(super::text(&args[0])?)?;
    let pairs = array(&args[2])?.elements.as_chunks::<2>().0.iter();
    let prefixes: Prefixes<'_> =
        pairs.map(|pair| Ok((string(&pair[0])?, required(&pair[1], "namespace URI")?))).collect::<Result<_>>()?;
    let row_path = path(&args[1], "row")?;
    let columns = array(&args[3])?.elements.iter().zip(&array(&args[4])?.elements);
    let columns: Vec<_> =
        columns.map(|(text, kind)| Ok((path(text, "column")?, int4(kind)?))).collect::<Result<_>>()?;
    let mut rows = Vec::new();
    if let Value::NodeSet(nodes) = row_path.evaluate(&tree, Node::ROOT, &prefixes)? {
        for (node, ordinal) in nodes.into_iter().zip(1..) {
            alluvium_base::supervision::poll()?;
            let texts = columns.iter().map(|(path, kind)| cell(&tree, path.evaluate(&tree, node, &prefixes)?, *kind));
            rows.push(Ok(vec![Parts::collect(texts)?.into_list(T::TEXT), Datum::Int4(ordinal)]));
        }
    }
    Ok(Box::new(rows.into_iter()))
}

fn required<'a>(value: &'a Datum, subject: &str) -> Result<&'a str> {
    if value.is_null() {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("{subject} must not be null")));
    }
    string(value)
}

fn path(text: &Datum, of: &str) -> Result<Path> {
    match required(text, &format!("{of} filter expression"))? {
        "" => Err(SqlError::new(SqlState::new("22000"), format!("{of} path filter must not be empty string"))),
        text => Path::parse(text),
    }
}

/// The text of a column; NULL for an empty node-set.
fn cell(tree: &Tree, value: Value, kind: i32) -> Result<Datum> {
    let is_xml = kind == ColumnKind::Xml as i32;
    let mut out = String::new();
    match value {
        Value::NodeSet(nodes) => match nodes[..] {
            [] => return Ok(Datum::Null),
            _ if is_xml => nodes.iter().try_for_each(|node| tree.write(node.entry(), &mut out))?,
            [node] => out = tree.string_value(node.entry())?,
            _ => {
                let message = "more than one value returned by column XPath expression";
                return Err(SqlError::new(SqlState::new("21000"), message));
            }
        },
        Value::String(text) if is_xml => escape(&text, Place::Value, &mut out)?,
        Value::Boolean(truth) if kind == ColumnKind::Number as i32 => out = u8::from(truth).to_string(),
        scalar => out = scalar.into_string(tree)?,
    }
    Ok(Datum::text(out))
}
