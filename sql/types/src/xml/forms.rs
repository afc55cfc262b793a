//! The functions behind the syntax of SQL/XML. Only the binder calls them; no call by name reaches them.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::declaration::{Concatenation, Declaration};
use super::escape::{Place, append, escape, write_value};
use super::indent::indent;
use super::reader::{self, Shape};
use super::{datum, functions, text};
use crate::functions::framework::define::{boolean, int4, string, typed};
use crate::functions::{FunctionRef, ScalarFunction, ValueContext, Volatility};
use crate::{BaseType, DataType, Datum};

/// An internal function behind the SQL/XML syntax. Each variant documents its arguments. Names have already been
/// converted to XML names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// XMLCONCAT, which takes values of type xml.
    Concat,
    /// XMLELEMENT, which takes the name, the number of attributes, the name and value of each, then the content.
    Element,
    /// XMLFOREST, which takes names and values alternately.
    Forest,
    /// XMLPARSE, which takes a text, and whether it must be a document.
    Parse,
    /// XMLPI, which takes the target and optionally the text.
    Instruction,
    /// XMLROOT, which takes a value, its version and optionally STANDALONE. NULL stands for STANDALONE NO VALUE.
    Root,
    /// XMLSERIALIZE, which takes a value, whether it must be a document, and INDENT.
    Serialize,
    /// IS DOCUMENT, which takes a value.
    IsDocument,
    /// XMLEXISTS, which takes an XPath expression and a document.
    Exists,
    /// The check of a NOT NULL column of XMLTABLE, which takes the value and the column's name.
    NotNull,
}

const ANY: DataType = DataType::new(BaseType::Any);

type Body = fn(&ValueContext, &[Datum], &[DataType]) -> Result<Datum>;

/// Returns an immutable and a stable variant of a function.
const fn both(name: &'static str, strict: bool, body: Body) -> [ScalarFunction; 2] {
    let stable = ScalarFunction { strict, ..typed(name, &[ANY], ANY, body).variadic() };
    [ScalarFunction { volatility: Volatility::Immutable, ..stable }, stable]
}

/// The immutable and the stable variant of each function, in the order of [`Form`].
static FUNCTIONS: [[ScalarFunction; 2]; 10] = [
    both("XMLCONCAT", false, |_, args, _| concatenate(args)),
    both("XMLELEMENT", false, element),
    both("XMLFOREST", false, forest),
    both("XMLPARSE", true, |_, args, _| {
        reader::check(string(&args[0])?, Shape::document_if(boolean(&args[1])?))?;
        datum(string(&args[0])?)
    }),
    both("XMLPI", false, |_, args, _| instruction(string(&args[0])?, args.get(1))),
    both("XMLROOT", false, |_, args, _| root(args)),
    both("XMLSERIALIZE", true, |_, args, _| {
        if boolean(&args[1])? && !reader::is_well_formed(text(&args[0])?, Shape::Document)? {
            return Err(SqlError::new(SqlState::new("2200L"), "not an XML document"));
        }
        if boolean(&args[2])? {
            return indent(text(&args[0])?, Shape::document_if(boolean(&args[1])?)).map(Datum::text);
        }
        Ok(Datum::text(text(&args[0])?))
    }),
    both("IS DOCUMENT", true, |_, args, _| reader::is_well_formed(text(&args[0])?, Shape::Document).map(Datum::Bool)),
    both("XMLEXISTS", true, |context, args, _| functions::exists(context, args)),
    both("NOT NULL", false, |_, args, _| match &args[0] {
        Datum::Null => {
            let message = format!("null is not allowed in column \"{}\"", string(&args[1])?);
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
        }
        value => Ok(value.clone()),
    }),
];

impl Form {
    /// Returns the stable or the immutable variant of the function.
    pub fn function(self, is_stable: bool) -> FunctionRef {
        FunctionRef::builtin(&FUNCTIONS[self as usize][usize::from(is_stable)])
    }
}

/// Concatenates the values that are not NULL.
pub(super) fn concatenate(values: &[Datum]) -> Result<Datum> {
    let mut all = Concatenation::default();
    values.iter().filter(|value| !value.is_null()).try_for_each(|value| all.push(text(value)?))?;
    all.value()
}

fn element(context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
    let name = string(&args[0])?;
    let content = 2 + 2 * int4(&args[1])? as usize;
    let mut out = format!("<{name}");
    for at in (3..content).step_by(2).filter(|at| !args[*at].is_null()) {
        let mut value = String::new();
        write_value(context, &args[at], types[at], false, &mut value)?;
        out.extend([" ", string(&args[at - 1])?, "=\""]);
        escape(&value, Place::Attribute, &mut out)?;
        out.push('"');
    }
    if args[content..].iter().all(Datum::is_null) {
        return datum(&(out + "/>"));
    }
    out.push('>');
    for at in (content..args.len()).filter(|at| !args[*at].is_null()) {
        write_value(context, &args[at], types[at], true, &mut out)?;
    }
    out.extend(["</", name, ">"]);
    datum(&out)
}

fn forest(context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
    let mut out = String::new();
    for at in (1..args.len()).step_by(2).filter(|at| !args[*at].is_null()) {
        let name = string(&args[at - 1])?;
        out.extend(["<", name, ">"]);
        write_value(context, &args[at], types[at], true, &mut out)?;
        out.extend(["</", name, ">"]);
    }
    if out.is_empty() { Ok(Datum::Null) } else { datum(&out) }
}

fn instruction(target: &str, content: Option<&Datum>) -> Result<Datum> {
    let invalid =
        |state, detail: String| SqlError::new(state, "invalid XML processing instruction").with_detail(detail);
    if target.eq_ignore_ascii_case("xml") {
        let detail = format!("XML processing instruction target name cannot be \"{target}\".");
        return Err(invalid(SqlState::new("2200T"), detail));
    }
    match content {
        None => datum(&format!("<?{target}?>")),
        Some(Datum::Null) => Ok(Datum::Null),
        Some(content) if string(content)?.contains("?>") => {
            Err(invalid(SqlState::new("2200T"), "XML processing instruction cannot contain \"?>\".".into()))
        }
        Some(content) => datum(&format!("<?{target} {}?>", string(content)?.trim_start_matches(' '))),
    }
}

fn root(args: &[Datum]) -> Result<Datum> {
    if args[0].is_null() {
        return Ok(Datum::Null);
    }
    let (mut declaration, body) = Declaration::of_value(text(&args[0])?);
    declaration.version = (!args[1].is_null()).then(|| string(&args[1])).transpose()?;
    if let Some(standalone) = args.get(2) {
        declaration.standalone = (!standalone.is_null()).then(|| boolean(standalone)).transpose()?;
    }
    let mut out = declaration.printed();
    append(&mut out, body)?;
    datum(&out)
}
