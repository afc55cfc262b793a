//! Coercions: unknown literals and parameters take the type asked for, everything else is cast where
//! Postgres allows it in that context.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::data_type::custom::Elements;
use alluvium_types::functions::{EvalContext, domain_function};
use alluvium_types::{BaseType, DataType, Datum, DomainScope};

use crate::binder::Binder;
use crate::binder::calls::resolve;
use crate::logical::scalar::Scalar;

impl Binder<'_> {
    /// Coerces a scalar to a type, or fails with Postgres' error for CAST.
    pub(crate) fn coerce(&mut self, scalar: Scalar, to: DataType, context: Context) -> Result<Scalar> {
        let from = scalar.data_type();
        match self.try_coerce(scalar, to, context)? {
            Some(scalar) => Ok(scalar),
            None => Err(SqlError::new(
                SqlState::CANNOT_COERCE,
                format!("cannot cast type {} to {}", from.name(&self.context.eval), to.name(&self.context.eval)),
            )),
        }
    }

    /// Gives a client's parameter the domain `to` as its type, but returns it as a value of the base type. The plan then checks
    /// the domain's constraints itself. It cannot trust the value, which may also be a field of COPY or of a subscription.
    fn unchecked_parameter(&mut self, scalar: Scalar, to: DataType) -> Scalar {
        if let Scalar::Parameter { index, .. } = scalar
            && to.has_domain()
            && index < self.client_parameters
            && let Some(known) = self.parameters.get_mut(index)
            && (known.is_unknown() || (known.custom, known.scope) == (to.custom, to.scope))
        {
            *known = to;
            let parameter = Scalar::Parameter { index, data_type: to.bare() };
            // An array of a domain over an array has no base type, so no later conversion would add the check.
            if to.scope == DomainScope::NestedArrays {
                return domain_value(parameter, to, Elements::Unchecked);
            }
            return parameter;
        }
        scalar
    }

    /// Coerces an expression to a type. Returns `None` if the coercion context allows no such cast.
    pub(crate) fn try_coerce(&mut self, scalar: Scalar, to: DataType, context: Context) -> Result<Option<Scalar>> {
        let scalar = self.unchecked_parameter(scalar, to);
        let from = scalar.data_type();
        if to.has_domain() && (from.custom, from.scope) != (to.custom, to.scope) {
            // The rules of a domain are asked for once the value is of the type beneath, cut to its length.
            let context = context.max(Context::Assignment);
            // The elements of a constant are checked when it is read, and only the rules for the whole array at each evaluation.
            if matches!(scalar, Scalar::Literal { .. })
                && let Some(array) = self.array_of_domain_under(to)
            {
                let elements = self.try_coerce(scalar, array, context)?;
                return Ok(elements.map(|elements| domain_value(elements, to, Elements::Checked)));
            }
            let text = match &scalar {
                Scalar::Literal { value: Datum::Text(text), .. } if from.is_unknown() => Some(text.clone()),
                _ => None,
            };
            // The input of an array refuses an element that is too long for its domain, where a cast would cut it.
            let is_array_input = text.is_some() && to.scope == DomainScope::Elements;
            let context = if is_array_input { Context::Assignment } else { context };
            let Some(converted) = self.convert(scalar, to.beneath(), context)? else { return Ok(None) };
            if let (Some(text), Scalar::Literal { value, .. }) = (text, &converted)
                && self.record_checked_elements(&text, value, to)?
            {
                return Ok(Some(relabel(converted, to)));
            }
            return Ok(Some(domain_value(converted, to, Elements::Unchecked)));
        }
        self.convert(scalar, to, context)
    }

    /// Returns the base type of a domain, if that base type is an array of a domain. Intermediate domains are skipped.
    pub(super) fn array_of_domain_under(&self, mut data_type: DataType) -> Option<DataType> {
        if !data_type.array || !data_type.is_domain() {
            return None;
        }
        while data_type.is_domain() {
            data_type = self.stored_catalog().custom_type(data_type.custom)?.domain()?.data_type;
        }
        (data_type.scope == DomainScope::Elements).then_some(data_type)
    }

    /// Coerces an expression like [`Binder::try_coerce`], but does not apply the rules of domains.
    fn convert(&mut self, scalar: Scalar, to: DataType, context: Context) -> Result<Option<Scalar>> {
        let from = scalar.data_type();
        if !from.is_unknown()
            && !from.same_type(to)
            && let Some(cast) = self.user_cast(from, to, context)
        {
            let converted = self.apply_cast(cast, scalar, to, context)?;
            return self.convert(converted, to, context);
        }
        if !from.same_type(to)
            && let Some(cast) = self.element_cast(from, to, context)
        {
            let converted = self.apply_element_cast(cast, scalar, to, context)?;
            return self.convert(converted, to, context);
        }
        if context == Context::Explicit && from.beneath() != from && !to.has_domain() && from.same_type(to) {
            return self.convert(relabel(scalar, from.beneath()), to, context);
        }
        if to.base == BaseType::Record && to.custom != 0 && !from.same_type(to) {
            self.depends_on_type(to);
            if self.context.eval.is_inherited_row(from, to) {
                self.depends_on_type(from);
                return Ok(Some(Scalar::Cast { expr: Box::new(scalar), to, explicit: false }));
            }
            let lists_fields = match &scalar {
                Scalar::Record { names, .. } => names.as_ref().is_none_or(|names| names.row_type.relation.is_none()),
                // Each element is converted by itself.
                Scalar::ArrayLiteral { .. } if to.array => false,
                other => other.data_type().is_pseudo_record(),
            };
            if lists_fields {
                self.record_attributes_of(to);
            }
            match scalar {
                Scalar::Record { fields, .. } if from == DataType::RECORD && !to.array => {
                    return self.convert_fields(fields, to, context).map(Some);
                }
                // The rows may have fields whose types are still open.
                Scalar::ArrayLiteral { elements, .. } if from.is_pseudo_record() && to.array => {
                    let convert = |element: Scalar| {
                        let to = DataType { array: element.data_type().array, ..to };
                        self.coerce(element, to, context)
                    };
                    let elements = elements.into_iter().map(convert).collect::<Result<_>>()?;
                    return Ok(Some(Scalar::ArrayLiteral { elements, data_type: to }));
                }
                _ => {}
            }
        }
        if from.is_unknown() && !to.is_unknown() {
            return self.resolve_unknown(scalar, to, context).map(Some);
        }
        if from.same_type(to) {
            let lengthens = to.modifier >= 0 && to.modifier != from.modifier && context != Context::Implicit;
            let relabels = to.modifier < 0 && from.modifier >= 0 && context == Context::Explicit;
            if lengthens {
                return Ok(Some(self.cast(scalar, to, context)));
            }
            if relabels {
                // No work at run time, but the result has no length any more.
                return Ok(Some(relabel(scalar, to)));
            }
            return Ok(Some(scalar));
        }
        if to.is_unknown() || resolve::is_polymorphic(to) {
            return Ok(Some(scalar));
        }
        if context == Context::Implicit && resolve::is_relabelling(from, to) {
            return Ok(Some(scalar));
        }
        if from.array != to.array && resolve::is_relabelling(from, to) {
            return Ok(Some(retype(scalar, to)));
        }
        if !alluvium_types::cast::can_cast(from, to, context) {
            return Ok(None);
        }
        Ok(Some(self.cast(scalar, to, context)))
    }

    /// Builds a cast that is known to be allowed. A literal is converted immediately.
    fn cast(&mut self, scalar: Scalar, to: DataType, context: Context) -> Scalar {
        self.note_restricted(|catalog| catalog.restricted_for_cast(scalar.data_type(), to));
        // A name passes its collation on to a text. The pass that applies collations folds such a cast.
        let passes_collation = scalar.data_type().base == BaseType::Name && self.passes_collation(to);
        let cast = Scalar::Cast { expr: Box::new(scalar), to, explicit: context == Context::Explicit };
        if passes_collation { cast } else { fold_cast(cast, &self.context.eval) }
    }

    /// The value of a string literal. Plans are shared between roles, so USAGE on the schema of a regclass literal is checked
    /// when the plan runs. Stored definitions need none: their names were resolved for the role that created them.
    fn literal_value(&mut self, text: &str, data_type: DataType) -> Result<Datum> {
        self.note_reading(text, data_type);
        if let Some(value) = self.record_constant(text, data_type)? {
            return Ok(value);
        }
        if data_type == DataType::REGCLASS
            && let Some(schema) = self.context.catalog.schema_of_name(text)
            && let Some(relation) = self.context.eval.relation_oid(text)?
        {
            // The query of CREATE TABLE AS is bound without its text.
            if self.has_source || self.context.source.is_empty() && self.views.is_empty() {
                self.accesses.look_into(schema);
            }
            return Ok(Datum::Oid(relation));
        }
        if matches!(data_type.base, BaseType::Regconfig | BaseType::Regdictionary)
            && !self.in_stored()
            && let Some(schema) = self.context.catalog.schema_of_name(text)
        {
            self.accesses.look_into(schema);
        }
        self.written_strings.read(text, data_type, &self.context.eval)
    }

    fn resolve_unknown(&mut self, scalar: Scalar, to: DataType, context: Context) -> Result<Scalar> {
        let is_marker = crate::binder::collation::is_marker(&scalar);
        match scalar {
            Scalar::Literal { value: Datum::Null, .. } => Ok(Scalar::null(to)),
            Scalar::Literal { value: Datum::Text(text), .. } => {
                let bare = to.bare();
                // The fields of an interval decide how its text is read.
                let has_fields = bare == DataType::INTERVAL && context != Context::Implicit;
                let value = self.literal_value(&text, if has_fields { to } else { bare })?;
                let literal = Scalar::Literal { value, data_type: bare };
                if to.modifier >= 0 && context != Context::Implicit {
                    return Ok(self.cast(literal, to, context));
                }
                Ok(literal)
            }
            Scalar::Parameter { index, .. } => {
                let known = self.parameters[index];
                if known.is_unknown() {
                    self.parameters[index] = to.bare();
                } else if !known.same_type(to) {
                    let typed = Scalar::Parameter { index, data_type: known };
                    return match self.try_coerce(typed, to, context)? {
                        Some(scalar) => Ok(scalar),
                        None => Err(SqlError::new(
                            SqlState::AMBIGUOUS_PARAMETER,
                            format!("inconsistent types deduced for parameter ${}", index + 1),
                        )
                        .with_detail(format!(
                            "{} versus {}",
                            known.name(&self.context.eval),
                            to.name(&self.context.eval)
                        ))),
                    };
                }
                let parameter = Scalar::Parameter { index, data_type: to.bare() };
                if to.modifier >= 0 && context != Context::Implicit {
                    return Ok(self.cast(parameter, to, context));
                }
                Ok(parameter)
            }
            Scalar::Call { function, mut args, .. } if is_marker => {
                let value = self.coerce(args.remove(0), to, context)?;
                if !alluvium_types::functions::strings::collation::is_collatable(to) {
                    return Ok(value);
                }
                let data_type = value.data_type();
                args.insert(0, value);
                Ok(Scalar::Call { function, args, data_type })
            }
            other => Ok(Scalar::Cast { expr: Box::new(other), to, explicit: context == Context::Explicit }),
        }
    }

    /// Resolves an unknown type to text, as in a select list.
    pub(crate) fn settle(&mut self, scalar: Scalar) -> Result<Scalar> {
        if let Scalar::Record { fields, names } = scalar {
            let fields = fields.into_iter().map(|field| self.settle(field)).collect::<Result<_>>()?;
            return Ok(Scalar::Record { fields, names });
        }
        if scalar.data_type().is_unknown() {
            self.coerce(scalar, DataType::TEXT, Context::Implicit)
        } else {
            Ok(scalar)
        }
    }

    /// Requires a condition to be boolean. `clause` names the clause in the error message.
    pub(crate) fn boolean(&mut self, scalar: Scalar, clause: &str) -> Result<Scalar> {
        let from = scalar.data_type();
        match self.try_coerce(scalar, DataType::BOOL, Context::Assignment)? {
            Some(scalar) => Ok(scalar),
            None => Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!("argument of {clause} must be type boolean, not type {}", from.name(&self.context.eval)),
            )),
        }
    }

    /// The type that several expressions agree on.
    pub(crate) fn common_type(&mut self, scalars: &[Scalar], clause: &str) -> Result<DataType> {
        let types: Vec<DataType> = scalars.iter().map(Scalar::data_type).collect();
        self.common_type_of(&types, clause)
    }

    /// Coerces all expressions to their common type.
    pub(crate) fn unify(&mut self, scalars: Vec<Scalar>, clause: &str) -> Result<(Vec<Scalar>, DataType)> {
        let common = self.common_type(&scalars, clause)?;
        let mut unified = Vec::with_capacity(scalars.len());
        for scalar in scalars {
            unified.push(self.coerce_common(scalar, common, clause)?);
        }
        // A NULL does not take the length from `character`. See `DataType::unconstrained`.
        let values = unified.iter().filter(|scalar| !matches!(scalar, Scalar::Literal { value: Datum::Null, .. }));
        let mut lengths = values.map(|scalar| scalar.data_type().modifier);
        if common.base == BaseType::Bpchar
            && let Some(length) = lengths.next()
            && lengths.all(|other| other == length)
        {
            return Ok((unified, common.with_modifier(length)));
        }
        Ok((unified, common))
    }

    pub(crate) fn coerce_common(&mut self, scalar: Scalar, common: DataType, clause: &str) -> Result<Scalar> {
        let from = scalar.data_type();
        if !from.needs_conversion_to(common) {
            return Ok(scalar);
        }
        let relabelled = resolve::is_relabelling(from, common);
        match self.try_coerce(scalar, common, Context::Implicit)? {
            Some(scalar) if relabelled && !scalar.data_type().same_type(common) => Ok(relabel(scalar, common)),
            Some(scalar) => Ok(scalar),
            None => Err(SqlError::new(
                SqlState::CANNOT_COERCE,
                format!(
                    "{clause} could not convert type {} to {}",
                    from.name(&self.context.eval),
                    common.name(&self.context.eval)
                ),
            )),
        }
    }
}

/// Converts a value of the base type to the domain.
fn domain_value(value: Scalar, to: DataType, elements: Elements) -> Scalar {
    let oid = Scalar::Literal { value: Datum::Oid(to.declared_oid()), data_type: DataType::OID };
    Scalar::Call { function: domain_function(elements), args: vec![value, oid], data_type: to }
}

/// Returns the operand of a cast to a domain. Any other expression is returned unchanged.
pub(crate) fn beneath_domain(scalar: Scalar) -> Scalar {
    match scalar {
        Scalar::Call { function, mut args, .. } if function.is_domain_cast() => args.swap_remove(0),
        other => other,
    }
}

/// Evaluates an immutable cast of a literal. A cast that fails is left for run time.
pub(crate) fn fold_cast(scalar: Scalar, eval: &EvalContext) -> Scalar {
    if let Scalar::Cast { expr, to, explicit } = &scalar
        && let Scalar::Literal { value, data_type } = &**expr
        && alluvium_types::cast::is_immutable(*data_type, *to)
        && let Ok(value) = alluvium_types::cast::cast(value, *data_type, *to, *explicit, eval)
    {
        return Scalar::Literal { value, data_type: *to };
    }
    scalar
}

/// Changes the declared type of an expression, without a conversion at run time.
fn retype(mut scalar: Scalar, to: DataType) -> Scalar {
    match &mut scalar {
        Scalar::Literal { data_type, .. } | Scalar::Column { data_type, .. } | Scalar::Call { data_type, .. } => {
            *data_type = to;
            scalar
        }
        _ => relabel(scalar, to),
    }
}

/// Gives the operand that is left of a construct the type of that construct. Otherwise the result could claim a domain or a modifier
/// that the construct does not have, and an assignment would not check it.
pub(crate) fn as_result(operand: Scalar, result: DataType) -> Scalar {
    let own = operand.data_type();
    if own != result && own.same_type(result) { relabel(operand, result) } else { operand }
}

/// Relabels an expression with another type. The value does not change.
pub(crate) fn relabel(scalar: Scalar, to: DataType) -> Scalar {
    match scalar {
        Scalar::Literal { value, .. } => Scalar::Literal { value, data_type: to },
        other => Scalar::Cast { expr: Box::new(other), to, explicit: false },
    }
}
