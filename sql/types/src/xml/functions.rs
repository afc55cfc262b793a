//! The functions of XML that are called by name.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::declaration::Concatenation;
use super::escape::{Place, append, escape, write_value};
use super::path::{Node, Path, Prefixes, Value};
use super::reader::{Shape, is_well_formed};
use super::tree::Tree;
use super::{TYPE as X, datum, forms, shape_of, text};
use crate::functions::framework::define::{array, scalar, snapshot, string};
use crate::functions::{AggregateFunction, AggregateState, ScalarFunction, SnapshotFunction, ValueContext};
use crate::{BaseType, DataType as T, Datum, Parts};

const TEXTS: T = T::array_of(BaseType::Text);

pub(super) static FUNCTIONS: &[ScalarFunction] = &[
    scalar("xmlcomment", &[T::TEXT], X, |_, args| {
        let comment = string(&args[0])?;
        if comment.contains("--") || comment.ends_with('-') {
            return Err(SqlError::new(SqlState::new("2200S"), "invalid XML comment"));
        }
        datum(&format!("<!--{comment}-->"))
    }),
    scalar("xmltext", &[T::TEXT], X, |_, args| {
        let mut out = String::new();
        escape(string(&args[0])?, Place::Text, &mut out)?;
        datum(&out)
    }),
    scalar("xmlconcat2", &[X, X], X, |_, args| forms::concatenate(args)).nullable(),
    scalar("xml_is_well_formed", &[T::TEXT], T::BOOL, |context, args| test(args, shape_of(context))).stable(),
    scalar("xml_is_well_formed_content", &[T::TEXT], T::BOOL, |_, args| test(args, Shape::Content)),
    scalar("xml_is_well_formed_document", &[T::TEXT], T::BOOL, |_, args| test(args, Shape::Document)),
    scalar("xpath", &[T::TEXT, X], T::array_of(BaseType::Xml), xpath),
    scalar("xpath", &[T::TEXT, X, TEXTS], T::array_of(BaseType::Xml), xpath),
    scalar("xpath_exists", &[T::TEXT, X], T::BOOL, exists),
    scalar("xpath_exists", &[T::TEXT, X, TEXTS], T::BOOL, exists),
    scalar("xmlexists", &[T::TEXT, X], T::BOOL, exists),
    snapshot("query_to_xml", &[T::TEXT, T::BOOL, T::BOOL, T::TEXT], X, SnapshotFunction::QueryToXml),
    snapshot("table_to_xml", &[T::REGCLASS, T::BOOL, T::BOOL, T::TEXT], X, SnapshotFunction::TableToXml),
];

macro_rules! mappings {
    ($($name:literal($($arg:expr),*))*) => {
        /// The other functions that map tables to XML. They are not supported, and fail with 0A000.
        pub(super) static MAPPINGS: &[ScalarFunction] = &[$(
            scalar($name, &[$($arg,)* T::BOOL, T::BOOL, T::TEXT], X, |_, _| Err(SqlError::unsupported(concat!($name, "()"))))
                .volatile(),
        )*];
    };
}

mappings! {
    "cursor_to_xml"(T::new(BaseType::Refcursor), T::INT4)
    "cursor_to_xmlschema"(T::new(BaseType::Refcursor))
    "database_to_xml"()
    "database_to_xml_and_xmlschema"()
    "database_to_xmlschema"()
    "query_to_xml_and_xmlschema"(T::TEXT)
    "query_to_xmlschema"(T::TEXT)
    "schema_to_xml"(T::new(BaseType::Name))
    "schema_to_xml_and_xmlschema"(T::new(BaseType::Name))
    "schema_to_xmlschema"(T::new(BaseType::Name))
    "table_to_xml_and_xmlschema"(T::new(BaseType::Regclass))
    "table_to_xmlschema"(T::new(BaseType::Regclass))
}

/// `xmlagg`
pub(crate) static AGGREGATES: &[AggregateFunction] =
    &[AggregateFunction { name: "xmlagg", args: &[X], result: X, state: || Box::<Concatenation>::default() }];

impl AggregateState for Concatenation {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if args[0].is_null() { Ok(()) } else { self.push(text(&args[0])?) }
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        self.value()
    }

    fn resumable(&self) -> bool {
        true
    }

    fn memory_bytes(&self) -> usize {
        64 + self.body.capacity()
    }
}

fn test(args: &[Datum], shape: Shape) -> Result<Datum> {
    is_well_formed(string(&args[0])?, shape).map(Datum::Bool)
}

/// Evaluates an expression, with the arguments of `xpath`, and gives its value to `finish`.
fn search(args: &[Datum], finish: impl FnOnce(&Tree, Value) -> Result<Datum>) -> Result<Datum> {
    let prefixes = args.get(2).map(prefixes).transpose()?.unwrap_or_default();
    let path = string(&args[0])?;
    if path.is_empty() {
        return Err(SqlError::new(SqlState::new("10608"), "empty XPath expression"));
    }
    let tree = Tree::parse(text(&args[1])?)?;
    finish(&tree, Path::parse(path)?.evaluate(&tree, Node::ROOT, &prefixes)?)
}

/// Reads an array of pairs of a prefix and a URI.
fn prefixes(pairs: &Datum) -> Result<Prefixes<'_>> {
    let pairs = array(pairs)?;
    if !matches!(pairs.dimensions[..], [] | [_, (2, _)]) {
        return Err(SqlError::new(SqlState::new("22000"), "invalid array for XML namespace mapping")
            .with_detail("The array must be two-dimensional with length of the second axis equal to 2."));
    }
    if pairs.elements.iter().any(Datum::is_null) {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "neither namespace name nor URI may be null"));
    }
    pairs.elements.as_chunks::<2>().0.iter().map(|pair| Ok((string(&pair[0])?, string(&pair[1])?))).collect()
}

fn xpath(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    search(args, |tree, value| {
        let mut out = String::new();
        let mut elements = Parts::default();
        match &value {
            Value::NodeSet(nodes) => {
                for node in nodes {
                    out.clear();
                    tree.write(node.entry(), &mut out)?;
                    elements.push(datum(&out)?)?;
                }
            }
            Value::Boolean(truth) => append(&mut out, &truth.to_string())?,
            Value::Number(number) => write_value(context, &Datum::Float8(*number), T::FLOAT8, true, &mut out)?,
            Value::String(text) => escape(text, Place::Value, &mut out)?,
        }
        if !matches!(value, Value::NodeSet(_)) {
            elements.push(datum(&out)?)?;
        }
        Ok(elements.into_list(X))
    })
}

/// Returns whether an XPath expression has any value other than an empty node-set.
pub(super) fn exists(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    search(args, |_, value| Ok(Datum::Bool(!matches!(value, Value::NodeSet(nodes) if nodes.is_empty()))))
}
