//! The rows of user-defined objects in `pg_proc`, `pg_aggregate`, `pg_operator` and `pg_cast`.

use alluvium_base::error::Result;
use alluvium_types::cast::CastContext;
use alluvium_types::functions::Volatility;
use alluvium_types::functions::framework::oids::operator_oids;
use alluvium_types::{BaseType, DataType, Datum};

use crate::security::acl::Securable;
use crate::system::rows::{Rows, acl_items, char_array, oid_array, oid_vector, row, text_array, text_array_or_null};
use crate::system::{LANGUAGES, SystemContext};
use crate::{Catalog, Function, Oid, Operator, OperatorHints, PG_CATALOG_OID, ParameterMode, RoutineKind};

/// `pg_proc.provariadic`: the type of the elements.
fn variadic_type(function: &Function) -> Oid {
    let variadic = function.parameters.iter().find(|parameter| parameter.mode == ParameterMode::Variadic);
    variadic.map_or(0, |parameter| match parameter.data_type.base {
        BaseType::AnyArray => BaseType::AnyElement as Oid,
        BaseType::AnyCompatibleArray => BaseType::AnyCompatible as Oid,
        _ => parameter.data_type.element().unwrap_or(parameter.data_type).declared_oid(),
    })
}

fn mode_letter(mode: ParameterMode) -> &'static str {
    match mode {
        ParameterMode::In => "i",
        ParameterMode::Out => "o",
        ParameterMode::InOut => "b",
        ParameterMode::Variadic => "v",
        ParameterMode::Table => "t",
    }
}

pub(crate) fn add_functions(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    context.deparse(|shown| {
        for function in context.functions() {
            let all = &function.parameters;
            let mut types = Datum::Null;
            let mut modes = Datum::Null;
            let mut names = Datum::Null;
            if all.iter().any(|parameter| parameter.mode != ParameterMode::In) {
                types = oid_array(all.iter().map(|parameter| parameter.data_type.declared_oid()));
                modes = char_array(all.iter().map(|parameter| mode_letter(parameter.mode)));
            }
            if all.iter().any(|parameter| !parameter.name.is_empty()) {
                names = text_array(all.iter().map(|parameter| &parameter.name));
            }
            let defaults = all.iter().filter_map(|parameter| parameter.default.as_ref());
            let defaults: Vec<String> =
                defaults.map(|default| shown.expression(default, None, false)).collect::<Result<_>>()?;
            let settings: Vec<_> = function.settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
            let language = LANGUAGES.iter().find(|(_, name, ..)| *name == function.language.name());
            let kind = match function.kind {
                RoutineKind::Function => "f",
                RoutineKind::Procedure => "p",
                RoutineKind::Aggregate => "a",
            };
            let volatility = match function.volatility {
                Volatility::Immutable => "i",
                Volatility::Stable => "s",
                Volatility::Volatile => "v",
            };
            let acl = context.catalog.acl_items(Securable::Function, function.owner, &function.privileges, None);
            row!(rows,
                oid: function.oid, proname: &function.name, pronamespace: function.schema, proowner: function.owner,
                prolang: language.map(|(oid, ..)| *oid), procost: function.cost, prorows: function.rows,
                provariadic: variadic_type(function), prokind: kind, prosecdef: function.security_definer,
                proleakproof: function.leakproof, proisstrict: function.strict, proretset: function.returns_set,
                provolatile: volatility, proparallel: function.parallel.to_string(),
                pronargs: function.inputs().count() as i16, pronargdefaults: defaults.len() as i16,
                prorettype: function.result.declared_oid(),
                proargtypes: oid_vector(function.inputs().map(|input| input.data_type.declared_oid())),
                proallargtypes: types, proargmodes: modes, proargnames: names,
                proargdefaults: (!defaults.is_empty()).then(|| defaults.join(", ")), prosrc: &function.source,
                prosqlbody: shown.function_body(function)?, proconfig: text_array_or_null(&settings),
                proacl: acl_items(acl));
        }
        Ok(())
    })
}

pub(crate) fn add_aggregates(context: &SystemContext<'_>, rows: &mut Rows<'_>) {
    for function in context.catalog.functions() {
        let Some(aggregate) = &function.aggregate else { continue };
        let steps = &aggregate.steps;
        let moving = aggregate.moving.as_ref();
        row!(rows,
            aggfnoid: function.oid, aggkind: "n", aggtransfn: steps.transition, aggfinalfn: steps.finish.unwrap_or(0),
            aggcombinefn: aggregate.combine.unwrap_or(0), aggmtransfn: moving.map_or(0, |mode| mode.transition),
            aggminvtransfn: aggregate.inverse.unwrap_or(0), aggmfinalfn: moving.and_then(|mode| mode.finish).unwrap_or(0),
            aggfinalextra: steps.final_extra, aggmfinalextra: moving.is_some_and(|mode| mode.final_extra),
            aggfinalmodify: steps.final_modify.to_string(),
            aggmfinalmodify: moving.map_or('r', |mode| mode.final_modify).to_string(),
            aggsortop: aggregate.sort_operator.unwrap_or(0), aggtranstype: steps.state_type.declared_oid(),
            aggtransspace: steps.state_bytes, aggmtranstype: moving.map_or(0, |mode| mode.state_type.declared_oid()),
            aggmtransspace: moving.map_or(0, |mode| mode.state_bytes), agginitval: steps.initial.as_ref(),
            aggminitval: moving.and_then(|mode| mode.initial.as_ref()));
    }
}

/// Returns the commutator or negator of an operator, or 0 if there is none. The link may be declared by either
/// operator, and the declaration of `operator` takes precedence.
fn counterpart(
    catalog: &Catalog,
    operator: &Operator,
    operands: &[DataType],
    link: fn(&OperatorHints) -> Option<&(Oid, String)>,
) -> Oid {
    let is = |other: &Operator, (schema, symbol): &(Oid, String)| other.schema == *schema && other.name == *symbol;
    let mut fitting = catalog.operators().filter(|other| other.operands() == operands);
    match link(&operator.hints) {
        Some((PG_CATALOG_OID, symbol)) => operator_oids(symbol, operands).map(|found| found.oid),
        Some(named) => fitting.find(|other| is(other, named)).map(|other| other.oid),
        None => {
            // The link counts only if both operators have the same owner, or a superuser owns the linking one. CREATE OPERATOR cannot
            // check this, because the named operator may not exist yet.
            let mut trusted =
                fitting.filter(|other| other.owner == operator.owner || catalog.is_superuser(other.owner));
            trusted.find(|other| link(&other.hints).is_some_and(|named| is(operator, named))).map(|other| other.oid)
        }
    }
    .unwrap_or(0)
}

pub(crate) fn add_operators(context: &SystemContext<'_>, rows: &mut Rows<'_>) {
    // The catalog's index of names has no operators.
    for operator in context.catalog.operators().filter(|operator| context.wants(operator.oid, &operator.name)) {
        let operands = operator.operands();
        let hints = &operator.hints;
        let exchanged: Vec<DataType> = operands.iter().rev().copied().collect();
        row!(rows,
            oid: operator.oid, oprname: &operator.name, oprnamespace: operator.schema, oprowner: operator.owner,
            oprkind: if operator.left.is_some() { "b" } else { "l" }, oprcanmerge: hints.merges, oprcanhash: hints.hashes,
            oprleft: operator.left.map_or(0, DataType::declared_oid), oprright: operator.right.declared_oid(),
            oprresult: operator.result.declared_oid(),
            oprcom: counterpart(context.catalog, operator, &exchanged, |hints| hints.commutator.as_ref()),
            oprnegate: counterpart(context.catalog, operator, &operands, |hints| hints.negator.as_ref()),
            oprcode: operator.function, oprrest: hints.restrict, oprjoin: hints.join);
    }
}

pub(crate) fn add_casts(context: &SystemContext<'_>, rows: &mut Rows<'_>) {
    for cast in context.catalog.casts() {
        let letter = match cast.context {
            CastContext::Implicit => "i",
            CastContext::Assignment => "a",
            CastContext::Explicit => "e",
        };
        let method = match cast.method {
            crate::CastMethod::Function(_) => "f",
            crate::CastMethod::Text => "i",
            crate::CastMethod::Binary => "b",
        };
        row!(rows,
            oid: cast.oid, castsource: cast.source.declared_oid(), casttarget: cast.target.declared_oid(),
            castfunc: cast.function().unwrap_or(0), castcontext: letter,
            castmethod: method);
    }
}
