//! JSON_EXISTS, JSON_VALUE and JSON_QUERY.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{JsonBehavior, JsonCall, JsonFunction, JsonOptions, JsonWrapper};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::documents::sql_json::{Form, QueryFlags};
use alluvium_types::jsonpath::MomentUse;
use alluvium_types::{Category, DataType, Datum};

use super::{is_json, text_constant};
use crate::binder::Binder;
use crate::binder::expressions::operand::SharedOperands;
use crate::binder::names::Scope;
use crate::logical::scalar::Scalar;

/// The position of the flags among the arguments of [`Form::Exists`]. The document, the path and the variables precede it.
const FLAGS: usize = 3;
/// The positions of the results ON EMPTY and ON ERROR among those arguments.
const ON_EMPTY: usize = 6;
const ON_ERROR: usize = 7;

/// A call of a query function, or a column of JSON_TABLE.
pub(super) struct PathQuery<'a> {
    pub function: JsonFunction,
    /// The document, the path and the variables.
    pub inputs: [Scalar; 3],
    pub result: DataType,
    pub options: &'a JsonOptions,
    /// The name of the column.
    pub column: Option<&'a str>,
}

impl Binder<'_> {
    pub(super) fn json_query_call(&mut self, call: &JsonCall, scope: &Scope<'_>) -> Result<Scalar> {
        let (document, variables) = self.json_inputs(call, scope)?;
        let path = self.expr(&call.args[1].expr, scope)?;
        let given = path.data_type();
        let path = self.try_coerce(path, DataType::JSONPATH, Context::Explicit)?.ok_or_else(|| {
            let message = format!(
                "JSON path expression must be of type jsonpath, not of type {}",
                given.name(&self.context.eval)
            );
            SqlError::new(SqlState::DATATYPE_MISMATCH, message)
        })?;
        let result = match (&call.returning, call.function) {
            (Some(returning), JsonFunction::Value) if returning.format_json => {
                let message = "cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()";
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            (Some(returning), _) => self.data_type(&returning.type_name)?,
            (None, JsonFunction::Exists) => DataType::BOOL,
            (None, JsonFunction::Value) => DataType::TEXT,
            (None, _) => DataType::JSONB,
        };
        let inputs = [document, path, variables];
        self.path_query(
            PathQuery { function: call.function, inputs, result, options: &call.options, column: None },
            scope,
        )
    }

    /// The document as a jsonb, and the variables of PASSING as an object.
    pub(super) fn json_inputs(&mut self, call: &JsonCall, scope: &Scope<'_>) -> Result<(Scalar, Scalar)> {
        let document = self.expr(&call.args[0].expr, scope)?;
        let document = self.json_document(document, DataType::JSONB)?;
        let mut members = Vec::new();
        // The first variable of a name counts, and in a jsonb the last key.
        for (value, name) in call.passing.iter().rev() {
            members.extend([text_constant(&name.name), self.json_value(value, scope)?]);
        }
        let variables = if members.is_empty() {
            Scalar::Literal { value: Datum::Json("{}".into()), data_type: DataType::JSON }
        } else {
            self.json_form(Form::Variables, members, DataType::JSON)
        };
        Ok((document, self.coerce(variables, DataType::JSONB, Context::Explicit)?))
    }

    pub(super) fn path_query(&mut self, query: PathQuery<'_>, scope: &Scope<'_>) -> Result<Scalar> {
        let PathQuery { function, inputs, result, options, column } = query;
        if result.category() == Category::Pseudo {
            let message = "returning pseudo-types is not supported in SQL/JSON functions";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let wrapper = options.wrapper.unwrap_or(JsonWrapper::Without);
        if wrapper != JsonWrapper::Without && options.omit_quotes == Some(true) {
            let message = "SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let flags = QueryFlags {
            wraps_one: wrapper == JsonWrapper::Unconditional,
            wraps_several: wrapper != JsonWrapper::Without,
            omits_quotes: options.omit_quotes == Some(true),
            fails_on_empty: options.on_empty == Some(JsonBehavior::Error),
            fails_on_error: options.on_error == Some(JsonBehavior::Error),
            spells_booleans: self.has_domain_constraints(result),
            hides_value: false,
        };
        let (form, default) = match function {
            JsonFunction::Exists => (Form::Exists, JsonBehavior::False),
            JsonFunction::Value => (Form::Value, JsonBehavior::Null),
            _ => (Form::Query, JsonBehavior::Null),
        };
        let plain = result.beneath();
        let mut args = Vec::from(inputs);
        args.push(Scalar::Literal { value: flags.to_datum(), data_type: DataType::INT4 });
        args.extend([column.map_or(Scalar::null(DataType::TEXT), text_constant), Scalar::null(result)]);
        for (behavior, event) in [(&options.on_empty, "EMPTY"), (&options.on_error, "ERROR")] {
            let behavior = behavior.as_ref().unwrap_or(&default);
            if !is_allowed(behavior, function) {
                let place = column.map_or_else(String::new, |column| format!(" for column \"{column}\""));
                let allowed = match function {
                    JsonFunction::Exists => "ERROR, TRUE, FALSE, or UNKNOWN",
                    JsonFunction::Value => "ERROR, NULL, or DEFAULT expression",
                    _ => "ERROR, NULL, EMPTY ARRAY, EMPTY OBJECT, or DEFAULT expression",
                };
                let detail =
                    format!("Only {allowed} is allowed in ON {event} for {}().", function.name().to_uppercase());
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid ON {event} behavior{place}"))
                    .with_detail(detail));
            }
            let omits_quotes = flags.omits_quotes || function == JsonFunction::Value;
            args.push(self.json_behavior(behavior, plain, omits_quotes, scope)?);
        }
        let value = self.with_lazy_defaults(form, flags, args, plain);
        self.coerce(value, result, Context::Assignment)
    }

    /// Builds the call of a query function, whose last two arguments are the results ON EMPTY and ON ERROR. One that is not a
    /// constant is evaluated only if it applies: the call gives NULL in its place, and a second call tells what that NULL means.
    fn with_lazy_defaults(&mut self, form: Form, flags: QueryFlags, mut args: Vec<Scalar>, result: DataType) -> Scalar {
        let is_computed = |at: &usize| !matches!(args[*at], Scalar::Literal { .. });
        let computed: Vec<usize> = [ON_EMPTY, ON_ERROR].into_iter().filter(is_computed).collect();
        if computed.is_empty() {
            return self.json_form(form, args, result);
        }
        let mut shared = SharedOperands::default();
        for input in &mut args[..FLAGS] {
            *input = self.share(std::mem::replace(input, Scalar::bool(false)), &mut shared);
        }
        let mut branches = Vec::new();
        for at in computed {
            let default = std::mem::replace(&mut args[at], Scalar::null(result));
            let mut test = args[..ON_EMPTY].to_vec();
            let value = QueryFlags { hides_value: true, ..flags }.to_datum();
            test[FLAGS] = Scalar::Literal { value, data_type: DataType::INT4 };
            test.extend([Scalar::bool(at == ON_EMPTY), Scalar::bool(at == ON_ERROR)]);
            branches.push((self.json_form(form, test, DataType::BOOL), default));
        }
        let default = Scalar::Case { branches, otherwise: None, data_type: result };
        shared.before(Scalar::Coalesce { args: vec![self.json_form(form, args, result), default], data_type: result })
    }

    /// Returns whether a type is a domain with constraints, its own or those of a domain beneath it.
    fn has_domain_constraints(&self, data_type: DataType) -> bool {
        let domain = |of: DataType| self.context.catalog.custom_type(of.custom)?.domain();
        std::iter::successors(domain(data_type), |outer| domain(outer.data_type))
            .any(|found| found.constraints().next().is_some())
    }

    /// Binds the value that an ON EMPTY or ON ERROR clause returns.
    fn json_behavior(
        &mut self,
        behavior: &JsonBehavior,
        to: DataType,
        omits_quotes: bool,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let value = match behavior {
            JsonBehavior::Error | JsonBehavior::Null | JsonBehavior::Unknown => return Ok(Scalar::null(to)),
            JsonBehavior::Default(expr) => {
                let value = self.expr(expr, scope)?;
                if value.any(&|part| matches!(part, Scalar::Column { .. } | Scalar::Subquery(_))) {
                    let message = "DEFAULT expression must not contain column references";
                    return Err(self.place(SqlError::new(SqlState::DATATYPE_MISMATCH, message), expr.start()));
                }
                match omits_quotes && value.data_type().same_type(DataType::JSONB) && !is_json(to) {
                    true => self.json_form(Form::Unquoted, vec![value], DataType::TEXT),
                    false => value,
                }
            }
            JsonBehavior::True | JsonBehavior::False if to.same_type(DataType::INT4) => {
                Scalar::bool(*behavior == JsonBehavior::True)
            }
            JsonBehavior::True => text_constant("true"),
            JsonBehavior::False => text_constant("false"),
            JsonBehavior::EmptyArray if to.array => text_constant("{}"),
            JsonBehavior::EmptyArray => text_constant("[]"),
            JsonBehavior::EmptyObject => text_constant("{}"),
        };
        // The bare type first: a cast must not cut a string that is too long.
        let value = self.coerce(value, to.bare(), Context::Explicit)?;
        self.coerce(value, to, Context::Assignment)
    }
}

/// Returns whether the path in a call of a query function can make its result depend on TimeZone or DateStyle.
pub(super) fn path_reads_settings(form: Form, args: &[Scalar]) -> bool {
    if !matches!(form, Form::Exists | Form::Value | Form::Query) {
        return false;
    }
    let Scalar::Literal { value, .. } = &args[1] else { return true };
    match value.as_str().and_then(|path| alluvium_types::jsonpath::parse(path).ok()).map(|path| path.moment_use()) {
        Some(MomentUse::None) => false,
        // JSON_VALUE converts a date or time through the output function of its type.
        Some(MomentUse::WithoutZone) => form == Form::Value,
        Some(MomentUse::InZone) | None => true,
    }
}

fn is_allowed(behavior: &JsonBehavior, function: JsonFunction) -> bool {
    use JsonBehavior::*;
    match behavior {
        Error => true,
        True | False | Unknown => function == JsonFunction::Exists,
        Null | Default(_) => function != JsonFunction::Exists,
        EmptyArray | EmptyObject => function == JsonFunction::Query,
    }
}

/// A path from its text, as a constant.
pub(super) fn path_constant(text: &str) -> Result<Scalar> {
    let value = Datum::text(alluvium_types::jsonpath::parse(text)?.text()?);
    Ok(Scalar::Literal { value, data_type: DataType::JSONPATH })
}
