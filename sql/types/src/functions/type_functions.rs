//! The functions that read and write the values of each type, such as `int4in`, `date_out` and `array_send`.
//!
//! They are derived from the types and from `framework/oids/types.txt`, so a new type needs no entry here. `pg_proc` shows
//! all [`declarations`]. Those with a body are also registered as scalar functions.
//!
//! PostgreSQL's `array_in`, `enum_in`, `range_in` and `multirange_in` return a pseudo-type, whose values can be displayed or
//! cast to text. No value has such a type here, so these calls return the text of the value that they have read.

use std::sync::LazyLock;

use alluvium_base::error::{Result, SqlError, SqlState};
use hashbrown::{HashMap, HashSet};

use super::framework::define::{array, int4, oid, string};
use super::framework::oids::{TypeFunctions, all_type_functions, type_functions};
use super::{Body, ScalarFunction, ValueContext, Volatility};
use crate::{BaseType, Category, DataType as T, Datum, IntervalFields, TYPES, cast, text};

const CSTRING: T = T::new(BaseType::Cstring);

/// A row of `pg_proc` for a function that `pg_type` refers to.
pub struct Declaration {
    /// `pg_proc.oid`
    pub oid: u32,
    /// `pg_proc.proname`
    pub name: String,
    /// The declared types of the arguments.
    pub args: Vec<T>,
    /// The declared type of the result.
    pub result: T,
    /// `pg_proc.provolatile`
    pub volatility: Volatility,
    /// The implementation, or `None` if SQL cannot call the function through this declaration.
    body: Option<Body>,
}

static DECLARATIONS: LazyLock<Vec<Declaration>> = LazyLock::new(|| {
    let mut seen = HashSet::new();
    let all = all_type_functions().chain([("anyarray", type_functions("_"))]);
    let distinct = all.filter(|(_, functions)| seen.insert(functions.input));
    let typed = distinct.filter_map(|(name, functions)| Some(declare(declared_type(name, functions.stem)?, functions)));
    typed.flatten().filter(|declaration| declaration.oid != 0).collect()
});

/// The signatures of the declarations that SQL can call.
pub(super) static FUNCTIONS: LazyLock<Vec<ScalarFunction>> =
    LazyLock::new(|| declarations().iter().filter_map(callable).collect());

/// Returns the input, output, receive, send and modifier functions of all types, each once.
pub fn declarations() -> &'static [Declaration] {
    &DECLARATIONS
}

/// Returns `pg_proc.oid` of the declaration with this name and these arguments.
pub(super) fn declared_oid(name: &str, args: &[T]) -> Option<u32> {
    static BY_NAME: LazyLock<HashMap<&str, &Declaration>> =
        LazyLock::new(|| declarations().iter().map(|found| (found.name.as_str(), found)).collect());
    let found = BY_NAME.get(name)?;
    let is_alike = |(declared, given): (&T, &T)| declared.same_type(*given);
    (found.args.len() == args.len() && found.args.iter().zip(args).all(is_alike)).then_some(found.oid)
}

/// Returns the type in the signatures of a type's functions. Several types can share their functions, as all ranges do.
fn declared_type(name: &str, stem: &str) -> Option<T> {
    let name = match stem {
        "enum_" => "anyenum",
        "range_" => "anyrange",
        "multirange_" => "anymultirange",
        "text" => "text",
        _ => name,
    };
    TYPES.iter().find(|info| info.name == name).map(|info| T::new(info.base))
}

fn declare(of: T, functions: TypeFunctions) -> [Declaration; 6] {
    use BaseType::*;
    let stem = functions.stem;
    let name = of.base.info().name;
    let is_range = matches!(of.base, AnyRange | AnyMultirange | AnyCompatibleRange | AnyCompatibleMultirange);
    // A function for many types is given the OID of one, and a type with a modifier is given that too.
    let reads = |source: T| match stem {
        "enum_" => vec![source, T::OID],
        "array_" | "record_" => vec![source, T::OID, T::INT4],
        _ if is_range || functions.modifier_input != 0 => vec![source, T::OID, T::INT4],
        _ => vec![source],
    };
    let input = match stem {
        "array_" => Body::Plain(read_array),
        "record_" => Body::Plain(read_record),
        "enum_" | "range_" | "multirange_" => Body::Declared(read_member),
        _ if is_placeholder(of) || of.base == PgNodeTree => Body::Declared(refuse_input),
        _ => Body::Declared(read),
    };
    // These pseudo-types have the functions of the type that they stand for in a call.
    let is_generic = is_range || matches!(of.base, Record | AnyArray | AnyCompatibleArray | AnyEnum);
    let (output, send) = match is_generic {
        true => (Body::Typed(print_given), Body::Typed(send_given)),
        false if is_placeholder(of) => (Body::Declared(refuse_output), Body::Declared(refuse_output)),
        false => (
            Body::Declared(|context, args, own| print(&args[0], own.args[0], context)),
            Body::Declared(|context, args, own| encode(&args[0], own.args[0], context)),
        ),
    };
    // An extension defines the functions of its modifiers itself, because their signatures do not name its types.
    let (modifier_name, modifier_input) = match of.extension() {
        Some(_) => (format!("{stem}typmod_in"), None),
        None => (format!("{name}typmodin"), Some(Body::Declared(read_modifier))),
    };
    let has_immutable_input = !is_generic && cast::is_immutable(CSTRING, of);
    let has_immutable_output = cast::is_immutable(of, CSTRING);
    let declaration = |oid: u32, name: String, args: Vec<T>, result: T, is_immutable: bool, body: Option<Body>| {
        let volatility = if is_immutable { Volatility::Immutable } else { Volatility::Stable };
        Declaration { oid, name, args, result, volatility, body }
    };
    let internal = T::new(Internal);
    let cstrings = T::array_of(Cstring);
    let modifier_output = Some(Body::Declared(print_modifier));
    [
        declaration(functions.input, format!("{stem}in"), reads(CSTRING), of, has_immutable_input, Some(input)),
        declaration(functions.output, format!("{stem}out"), vec![of], CSTRING, has_immutable_output, Some(output)),
        declaration(functions.receive, format!("{stem}recv"), reads(internal), of, has_fixed_binary_form(of), None),
        declaration(functions.send, format!("{stem}send"), vec![of], T::BYTEA, has_fixed_binary_form(of), Some(send)),
        declaration(functions.modifier_input, modifier_name, vec![cstrings], T::INT4, true, modifier_input),
        declaration(
            functions.modifier_output,
            format!("{name}typmodout"),
            vec![T::INT4],
            CSTRING,
            true,
            modifier_output,
        ),
    ]
}

fn callable(declaration: &'static Declaration) -> Option<ScalarFunction> {
    let result = declaration.result;
    Some(ScalarFunction {
        name: &declaration.name,
        operator: false,
        args: &declaration.args,
        variadic: false,
        result: if is_placeholder(result) { T::TEXT } else { result },
        // A void value is represented as NULL, and must be refused all the same.
        strict: declaration.args[0] != T::VOID,
        volatility: declaration.volatility,
        body: declaration.body?,
        prepare: None,
    })
}

/// Returns whether a type has no values of its own.
fn is_placeholder(of: T) -> bool {
    of.base.is_signature_only() && of != CSTRING || of == T::VOID || of.is_unknown()
}

/// Returns whether the binary form of a type is the same in every session. Text in it would be in the client's encoding.
fn has_fixed_binary_form(of: T) -> bool {
    use BaseType::*;
    match of.base {
        Bytea | Numeric | Bit | Varbit | Inet | Cidr | Path | Polygon | Cube | Vector | Halfvec | Sparsevec => true,
        Geometry | Geography | Box2d | Box3d => true,
        Name | Tid => false,
        _ => of.length() > 0 && !is_placeholder(of),
    }
}

fn refuse_input(_: &ValueContext, _: &[Datum], own: &ScalarFunction) -> Result<Datum> {
    let message = format!("cannot accept a value of type {}", own.name.trim_end_matches("in").trim_end_matches('_'));
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

fn refuse_output(_: &ValueContext, _: &[Datum], own: &ScalarFunction) -> Result<Datum> {
    let message = format!("cannot display a value of type {}", own.args[0].base.info().name);
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

fn read(context: &ValueContext, args: &[Datum], own: &ScalarFunction) -> Result<Datum> {
    let modifier = args.get(2).map_or(Ok(-1), int4)?;
    text::parse(string(&args[0])?, modified(own.result, modifier)?, context)
}

fn read_record(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let of = type_argument(&args[1], context)?;
    if !of.is_record() {
        return Err(wrong_type(of, "composite", context));
    }
    read_checked(&args[0], of, context)
}

fn read_array(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let element = type_argument(&args[1], context)?;
    if !element.is_domain() && (element.array || element.custom == 0 && element.base.info().array_oid == 0) {
        return Err(wrong_type(element, "an element type of arrays", context));
    }
    let element = if element.custom == 0 { modified(element, int4(&args[2])?)? } else { element };
    let of = element.array_type();
    print(&read_checked(&args[0], of, context)?, of, context)
}

/// Reads a value of an enum, range or multirange type, and returns its text.
fn read_member(context: &ValueContext, args: &[Datum], own: &ScalarFunction) -> Result<Datum> {
    let of = type_argument(&args[1], context)?;
    let is_range = of.category() == Category::Range;
    let (is_member, kind) = match own.name {
        "enum_in" => (of.is_enum(), "an enum type"),
        "range_in" => (is_range && !of.base.is_multirange(), "a range type"),
        _ => (is_range && of.base.is_multirange(), "a multirange type"),
    };
    if !is_member {
        return Err(wrong_type(of, kind, context));
    }
    print(&read_checked(&args[0], of, context)?, of, context)
}

fn read_checked(written: &Datum, of: T, context: &ValueContext) -> Result<Datum> {
    let value = text::parse(string(written)?, of, context)?;
    context.check_domain(&value, of).map(|()| value)
}

fn type_argument(argument: &Datum, context: &ValueContext) -> Result<T> {
    let oid = oid(argument)?;
    text::type_of_oid(oid, context)
        .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist")))
}

fn wrong_type(of: T, kind: &str, context: &ValueContext) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("type {} is not {kind}", of.name(context)))
}

fn print(value: &Datum, of: T, context: &ValueContext) -> Result<Datum> {
    text::to_string(value, of, context).map(Datum::text)
}

fn encode(value: &Datum, of: T, context: &ValueContext) -> Result<Datum> {
    let mut out = Vec::new();
    crate::binary::encode(value, of, context, &mut out)?;
    Ok(Datum::Bytea(out.into()))
}

fn print_given(context: &ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    // As an array, a vector of the system catalog has braces.
    let of = types[0].element().filter(|_| types[0].is_vector()).map_or(types[0], T::to_array);
    print(&args[0], of, context)
}

fn send_given(context: &ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    encode(&args[0], types[0], context)
}

/// Applies a modifier that the caller has computed. It is checked like one that is written after the type's name, because the
/// code of the types trusts it. A number too low to be a modifier stands for none.
fn modified(of: T, modifier: i32) -> Result<T> {
    use BaseType::*;
    let numbers = match of.base {
        _ if modifier < 0 || type_functions(of.base.info().name).modifier_input == 0 => return Ok(of),
        Varchar | Bpchar | Numeric if modifier < 4 => return Ok(of),
        Bit | Varbit if modifier == 0 => return Ok(of),
        // Every number decodes to some fields of an interval, or to a kind of shape.
        Interval | Geometry | Geography => return Ok(of.with_modifier(modifier)),
        Varchar | Bpchar => vec![modifier - 4],
        Numeric => crate::Numeric::precision_and_scale(modifier).map_or_else(Vec::new, |both| vec![both.0, both.1]),
        _ => vec![modifier],
    };
    Ok(of.with_modifier(of.modifier_of(&numbers)?))
}

/// Returns the type of a function such as `varchartypmodin`.
fn type_of_modifier_function(own: &ScalarFunction) -> Result<T> {
    let name = own.name.split_once("typmod").map_or(own.name, |(name, _)| name);
    declared_type(name, "").ok_or_else(|| SqlError::internal(format!("{} belongs to no type", own.name)))
}

/// Computes the modifier of a type from the numbers in parentheses after its name.
fn read_modifier(context: &ValueContext, args: &[Datum], own: &ScalarFunction) -> Result<Datum> {
    let number = |written: &Datum| match written {
        Datum::Null => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "typmod array must not contain nulls")),
        written => int4(&text::parse(string(written)?, T::INT4, context)?),
    };
    let numbers = array(&args[0])?.elements.iter().map(number).collect::<Result<Vec<_>>>()?;
    let of = type_of_modifier_function(own)?;
    let modifier = if of == T::INTERVAL { IntervalFields::modifier_of(&numbers) } else { of.modifier_of(&numbers) };
    modifier.map(Datum::Int4)
}

/// Returns the text that follows the first part of a type's name, such as `(3) with time zone`.
fn print_modifier(_: &ValueContext, args: &[Datum], own: &ScalarFunction) -> Result<Datum> {
    let of = modified(type_of_modifier_function(own)?, int4(&args[0])?)?;
    let name = of.builtin_full_name();
    let start = match of.category() {
        Category::DateTime | Category::Timespan => name.find([' ', '(']),
        _ => name.find('('),
    };
    Ok(Datum::text(start.map_or("", |start| &name[start..])))
}
