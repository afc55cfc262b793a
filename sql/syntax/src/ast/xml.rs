//! The functions of SQL/XML, and XMLTABLE.

use super::{Expr, Ident, TypeName};

/// An SQL/XML function, with those of its clauses that are not expressions.
#[derive(Clone, Debug, PartialEq)]
pub enum XmlFunction {
    /// `XMLCONCAT(args)`.
    Concat,
    /// `XMLELEMENT(NAME name, XMLATTRIBUTES(named), args)`.
    Element(Ident),
    /// `XMLEXISTS(path PASSING document)`.
    Exists,
    /// `XMLFOREST(named)`.
    Forest,
    /// `XMLPARSE({DOCUMENT | CONTENT} text [{PRESERVE | STRIP} WHITESPACE])`. As in PostgreSQL, white space is always kept.
    Parse { is_document: bool, preserves_whitespace: bool },
    /// `XMLPI(NAME target [, text])`.
    Instruction(Ident),
    /// `XMLROOT(value, VERSION version [, STANDALONE …])`. The version NO VALUE is a null, and STANDALONE NO VALUE is `Some(None)`.
    Root { standalone: Option<Option<bool>> },
    /// `XMLSERIALIZE({DOCUMENT | CONTENT} value AS type [[NO] INDENT])`.
    Serialize { is_document: bool, to: TypeName, indents: bool },
    /// `XMLTABLE(XMLNAMESPACES(named), path PASSING document COLUMNS …)`.
    Table(Vec<XmlColumn>),
}

impl XmlFunction {
    /// Returns the function's keyword in lower case, which is also the name of its output column.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Concat => "xmlconcat",
            Self::Element(_) => "xmlelement",
            Self::Exists => "xmlexists",
            Self::Forest => "xmlforest",
            Self::Parse { .. } => "xmlparse",
            Self::Instruction(_) => "xmlpi",
            Self::Root { .. } => "xmlroot",
            Self::Serialize { .. } => "xmlserialize",
            Self::Table(_) => "xmltable",
        }
    }
}

/// A call of an SQL/XML function.
#[derive(Clone, Debug, PartialEq)]
pub struct XmlCall {
    pub function: XmlFunction,
    /// Attributes, elements of a forest, or namespaces.
    pub named: Vec<XmlNamed>,
    /// The other expressions, in written order.
    pub args: Vec<Expr>,
}

/// `value [AS name]`.
#[derive(Clone, Debug, PartialEq)]
pub struct XmlNamed {
    pub value: Expr,
    pub name: Ident,
    /// Whether the name was omitted and is taken from the column that supplies the value.
    pub is_implied: bool,
}

/// A column of XMLTABLE.
#[derive(Clone, Debug, PartialEq)]
pub struct XmlColumn {
    pub name: Ident,
    /// The column's type. `None` for a `FOR ORDINALITY` column, which has no other clause.
    pub type_name: Option<TypeName>,
    /// `PATH`. Without it, the name is the path.
    pub path: Option<Expr>,
    /// `DEFAULT`.
    pub default: Option<Expr>,
    /// `NOT NULL`.
    pub not_null: bool,
}
