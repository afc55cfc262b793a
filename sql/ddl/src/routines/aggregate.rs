//! CREATE AGGREGATE.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Aggregate, AggregateMode, Function, Oid, Parameter, ParameterMode, RoutineKind};
use alluvium_syntax::ast::CreateAggregate;
use alluvium_types::functions::Volatility;
use alluvium_types::functions::framework::oids::operator_oids;
use alluvium_types::{BaseType, DataType, text};

use super::attributes::Attributes;
use super::function::parallel_mode;
use super::signature::{add_parameter, invalid_definition, undecided_by};
use crate::transaction::DdlTransaction;

const ATTRIBUTES: &[&str] = &[
    "basetype",
    "sfunc",
    "sfunc1",
    "stype",
    "stype1",
    "sspace",
    "finalfunc",
    "finalfunc_extra",
    "finalfunc_modify",
    "initcond",
    "initcond1",
    "msfunc",
    "minvfunc",
    "mstype",
    "msspace",
    "mfinalfunc",
    "mfinalfunc_extra",
    "mfinalfunc_modify",
    "minitcond",
    "combinefunc",
    "serialfunc",
    "deserialfunc",
    "sortop",
    "parallel",
    "hypothetical",
];

pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateAggregate) -> Result<()> {
    let attributes = Attributes(&statement.attributes);
    let mut function = work.new_function(&statement.signature.name.0, RoutineKind::Aggregate)?;
    attributes.warn_of_unknown(work, "aggregate", ATTRIBUTES);
    if !statement.signature.ordered.is_empty() || attributes.flag("hypothetical")? {
        return Err(SqlError::unsupported("a user-defined ordered-set aggregate"));
    }
    if attributes.find("serialfunc").or(attributes.find("deserialfunc")).is_some() {
        return Err(SqlError::unsupported("an aggregate whose state is serialized"));
    }
    for required in ["stype", "sfunc"] {
        attributes
            .find(required)
            .ok_or_else(|| invalid_definition(format!("aggregate {required} must be specified")))?;
    }
    define_parameters(work, &mut function, statement, &attributes)?;
    let inputs = function.argument_types();
    let (steps, result, _) = mode(work, &attributes, "", &inputs)?;
    if let Some(detail) = undecided_by(&inputs, result) {
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "cannot determine result data type").with_detail(detail));
    }
    work.require_type_usage(result)?;
    let (moving, inverse) = moving_mode(work, &attributes, &inputs, result)?.unzip();
    let combine = attributes.name("combinefunc")?.map(|name| work.support_function(&name, &[steps.state_type; 2]));
    let combine = combine.transpose()?.map(|found| found.oid);
    let sort_operator = sort_operator(work, &attributes, &inputs)?;
    function.parallel = attributes.text("parallel")?.map_or(Ok('u'), |word| parallel_mode(&word))?;
    function.result = result;
    function.volatility = Volatility::Immutable;
    function.cost = 1.0;
    function.source = "aggregate_dummy".to_owned();
    function.aggregate = Some(Aggregate { steps, moving, inverse, combine, sort_operator });
    work.put_function(function, statement.or_replace).map(drop)
}

fn define_parameters(
    work: &mut DdlTransaction<'_>,
    function: &mut Function,
    statement: &CreateAggregate,
    attributes: &Attributes<'_>,
) -> Result<()> {
    match (&statement.signature.parameters, attributes.type_name("basetype")?) {
        (None, None) => Err(invalid_definition("aggregate input type must be specified")),
        (Some(_), Some(_)) => Err(invalid_definition("basetype is redundant with aggregate input type specification")),
        (None, Some(any)) if any.name.name.eq_ignore_ascii_case("any") => Ok(()),
        (None, Some(name)) => {
            let data_type = work.signature_type(&name, false)?;
            add_parameter(
                function,
                Parameter { name: String::new(), mode: ParameterMode::In, data_type, default: None },
            )
        }
        (Some(parameters), None) => parameters.iter().try_for_each(|written| {
            let parameter = work.parameter(written)?;
            match parameter.mode {
                _ if parameter.data_type.base == BaseType::Any => {
                    Err(SqlError::unsupported("an aggregate over \"any\""))
                }
                ParameterMode::In | ParameterMode::Variadic => add_parameter(function, parameter),
                _ => Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "aggregates cannot have output arguments")),
            }
        }),
    }
}

/// Reads an aggregate's plain mode, or its moving-aggregate mode if `prefix` is `m`. Returns the mode, its result type,
/// and whether its transition function is strict.
fn mode(
    work: &mut DdlTransaction<'_>,
    attributes: &Attributes<'_>,
    prefix: &str,
    inputs: &[DataType],
) -> Result<(AggregateMode, DataType, bool)> {
    let named = |name: &str| format!("{prefix}{name}");
    let missing = || SqlError::internal("a required attribute of an aggregate is missing");
    let state_type = work.signature_type(&attributes.type_name(&named("stype"))?.ok_or_else(missing)?, false)?;
    if state_type.base.is_signature_only() && !state_type.base.is_polymorphic() || state_type.is_pseudo_record() {
        return Err(SqlError::unsupported(format!("an aggregate with a state of type {}", state_type.builtin_name())));
    }
    if let Some(detail) = undecided_by(inputs, state_type) {
        return Err(invalid_definition("cannot determine transition data type").with_detail(detail));
    }
    let initial = attributes.text(&named("initcond"))?;
    if let Some(initial) = initial.as_ref().filter(|_| !state_type.base.is_polymorphic()) {
        let eval = work.context.eval;
        alluvium_executor::table::check_domain(&text::parse(initial, state_type, eval)?, state_type, eval)?;
    }
    let types: Vec<DataType> = std::iter::once(state_type).chain(inputs.iter().copied()).collect();
    let name = attributes.name(&named("sfunc"))?.ok_or_else(missing)?;
    let transition = work.support_function(&name, &types)?;
    if transition.result.declared_oid() != state_type.declared_oid() {
        let name = name.dotted();
        let wanted = state_type.name(work.context.eval);
        let message = format!("return type of transition function {name} is not {wanted}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    if transition.is_strict && initial.is_none() && inputs.first().is_none_or(|first| !first.same_type(state_type)) {
        return Err(invalid_definition(
            "must not omit initial value when transition function is strict and transition type is not compatible with input type",
        ));
    }
    let final_extra = attributes.flag(&named("finalfunc_extra"))?;
    let final_types = if final_extra { &types[..] } else { &types[..1] };
    let finish =
        attributes.name(&named("finalfunc"))?.map(|name| work.support_function(&name, final_types)).transpose()?;
    if final_extra && finish.as_ref().is_some_and(|finish| finish.is_strict) {
        return Err(invalid_definition("final function with extra arguments must not be declared STRICT"));
    }
    let final_modify = match attributes.text(&named("finalfunc_modify"))?.as_deref() {
        None | Some("read_only") => 'r',
        Some("shareable") => 's',
        Some("read_write") => 'w',
        Some(_) => {
            let message = format!("parameter \"{prefix}finalfunc_modify\" must be READ_ONLY, SHAREABLE, or READ_WRITE");
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
    };
    let not_integer = |_| SqlError::new(SqlState::SYNTAX_ERROR, format!("{prefix}sspace requires an integer value"));
    let state_bytes = attributes.text(&named("sspace"))?.map_or(Ok(0), |digits| digits.parse().map_err(not_integer))?;
    let result = finish.as_ref().map_or(state_type, |finish| finish.result);
    let finish = finish.map(|finish| finish.oid);
    let mode = AggregateMode {
        state_type,
        state_bytes,
        transition: transition.oid,
        finish,
        final_extra,
        final_modify,
        initial,
    };
    Ok((mode, result, transition.is_strict))
}

/// The moving-aggregate mode and its inverse transition function, if the aggregate has them.
fn moving_mode(
    work: &mut DdlTransaction<'_>,
    attributes: &Attributes<'_>,
    inputs: &[DataType],
    result: DataType,
) -> Result<Option<(AggregateMode, Oid)>> {
    if attributes.find("mstype").is_none() {
        let given = ["msfunc", "minvfunc", "mfinalfunc", "msspace", "minitcond"]
            .into_iter()
            .find(|it| attributes.find(it).is_some());
        return given.map_or(Ok(None), |name| {
            Err(invalid_definition(format!("aggregate {name} must not be specified without mstype")))
        });
    }
    let required = |name: &str| {
        attributes
            .name(name)?
            .ok_or_else(|| invalid_definition(format!("aggregate {name} must be specified when mstype is specified")))
    };
    required("msfunc")?;
    let name = required("minvfunc")?;
    let (mode, moving_result, is_strict) = mode(work, attributes, "m", inputs)?;
    let types: Vec<DataType> = std::iter::once(mode.state_type).chain(inputs.iter().copied()).collect();
    let inverse = work.support_function(&name, &types)?;
    let shown = |data_type: DataType| data_type.name(work.context.eval);
    if inverse.result.declared_oid() != mode.state_type.declared_oid() {
        let message =
            format!("return type of inverse transition function {} is not {}", name.dotted(), shown(mode.state_type));
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    if inverse.is_strict != is_strict {
        return Err(invalid_definition(
            "strictness of aggregate's forward and inverse transition functions must match",
        ));
    }
    if moving_result != result {
        let moving = shown(moving_result);
        let plain = shown(result);
        let message = format!(
            "moving-aggregate implementation returns type {moving}, but plain implementation returns type {plain}"
        );
        return Err(invalid_definition(message));
    }
    Ok(Some((mode, inverse.oid)))
}

fn sort_operator(work: &DdlTransaction<'_>, attributes: &Attributes<'_>, inputs: &[DataType]) -> Result<Option<Oid>> {
    let Some(name) = attributes.name("sortop")? else { return Ok(None) };
    let [input] = *inputs else {
        return Err(invalid_definition("sort operator can only be specified for single-argument aggregates"));
    };
    let schema = work.catalog.written_schema(&name)?;
    let defined = work.catalog.operator_with_operands(schema, &name.name, &[input; 2], work.context.search_path);
    let found =
        defined.map(|found| found.oid).or_else(|| operator_oids(&name.name, &[input; 2]).map(|found| found.oid));
    found.map(Some).ok_or_else(|| super::operator::undefined(work, &name, &[input; 2]))
}
