//! Helpers for function and type resolution, over [`alluvium_types::functions`] and [`alluvium_types`].

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::functions::system::replication::takes_variadic_array;
use alluvium_types::functions::{EvalContext, FunctionRef, Overloads, TableFunctionRef};
use alluvium_types::{BaseType, DataType, Datum, RowType, text};

use crate::logical::scalar::Scalar;

/// A resolved scalar call.
pub(crate) type Resolved = alluvium_types::functions::Resolved<FunctionRef>;

/// A resolved set-returning call.
pub(crate) struct ResolvedTable {
    pub function: TableFunctionRef,
    pub args: Vec<DataType>,
    /// Types of the output columns, polymorphic ones decided.
    pub columns: Vec<DataType>,
}

impl ResolvedTable {
    pub fn row_type(&self) -> Arc<RowType> {
        let names = self.function.columns().into_iter().map(|(name, _)| name.to_owned());
        Arc::new(RowType::new(None, names.zip(self.columns.iter().copied()).collect()))
    }
}

/// Resolves a built-in operator, ignoring any user-defined operator that comes earlier in the search path.
pub(crate) fn builtin_operator(symbol: &str, left: Option<DataType>, right: DataType) -> Result<Resolved> {
    Overloads::builtin(symbol).operator(left, right)
}

/// Returns the types by which a call is resolved. Some built-in functions have one signature for a list of texts and one
/// for `VARIADIC array`. Without the keyword, an untyped last argument is an element of the list.
pub(crate) fn argument_types(name: &str, args: &[Scalar], variadic: bool) -> Vec<DataType> {
    let mut types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
    if let Some(last) = types.last_mut().filter(|last| last.is_unknown())
        && !variadic
        && takes_variadic_array(name, args.len())
    {
        *last = DataType::TEXT;
    }
    types
}

/// Resolves a call of a set-returning function. Returns `None` if the call refers to another kind of function.
pub(crate) fn table_function(overloads: &Overloads<'_>, args: &[DataType]) -> Result<Option<ResolvedTable>> {
    let Some(resolved) = overloads.table_function(args)? else { return Ok(None) };
    let element = resolved.args.first().and_then(|array| array.element()).unwrap_or(resolved.result);
    let domain = args.first().and_then(|array| array.element()).filter(|element| element.is_domain() && !element.array);
    let columns = resolved.function.columns().into_iter().map(|(_, data_type)| match data_type.base {
        BaseType::AnyElement => domain.unwrap_or(element.bare()),
        BaseType::AnyRange => resolved.result,
        _ => data_type,
    });
    let columns = columns.collect();
    Ok(Some(ResolvedTable { function: resolved.function, args: resolved.args, columns }))
}

pub(crate) fn parse_text(value: &str, to: DataType, eval: &EvalContext) -> Result<Datum> {
    text::parse(value, to, eval)
}

/// Returns whether a value of type `from` is already a valid value of type `to`, with the same representation.
pub(crate) fn is_relabelling(from: DataType, to: DataType) -> bool {
    if from.same_type(to) || is_polymorphic(to) {
        return true;
    }
    // The vectors of the system catalog are arrays under another name.
    match (from.array, from.base, to.array, to.base) {
        (false, BaseType::Int2Vector, true, BaseType::Int2) | (false, BaseType::OidVector, true, BaseType::Oid) => {
            return true;
        }
        _ => {}
    }
    if from.array != to.array {
        return false;
    }
    if from.base == BaseType::Record && to.is_pseudo_record() {
        return true;
    }
    let text = |data_type: DataType| matches!(data_type.base, BaseType::Text | BaseType::Varchar | BaseType::Name);
    let oid = |data_type: DataType| {
        matches!(
            data_type.base,
            BaseType::Oid
                | BaseType::Regclass
                | BaseType::Regtype
                | BaseType::Regproc
                | BaseType::Regprocedure
                | BaseType::Regoper
                | BaseType::Regoperator
                | BaseType::Regnamespace
                | BaseType::Regrole
                | BaseType::Regconfig
                | BaseType::Regdictionary
        )
    };
    if from.base == BaseType::Cidr && to.base == BaseType::Inet {
        return true;
    }
    text(from) && matches!(to.base, BaseType::Text | BaseType::Varchar) || oid(from) && to.base == BaseType::Oid
}

pub(crate) fn is_polymorphic(data_type: DataType) -> bool {
    data_type.base.is_polymorphic()
}

/// Returns the `=` operator for the operand types of another comparison operator.
pub(crate) fn equal_operator(other: &FunctionRef) -> Option<FunctionRef> {
    let [left, right] = other.args() else { return None };
    Overloads::builtin("=").operator(Some(*left), *right).ok().map(|resolved| resolved.function)
}

/// The number of rows that a LIMIT and an OFFSET fetch together, or the greatest bigint if that is less. It is NULL if the limit is.
/// The sum cannot fail, so a negative operand gets the error of its own clause.
pub(crate) fn fetched_rows(limit: &Scalar, offset: &Scalar, eval: &EvalContext) -> Option<Scalar> {
    let data_type = DataType::INT8;
    let literal = |number: i64| Scalar::Literal { value: Datum::Int8(number), data_type };
    if let (Scalar::Literal { value: limit, .. }, Scalar::Literal { value: offset, .. }) = (limit, offset) {
        return Some(literal(limit.as_i64()?.saturating_add(offset.as_i64().unwrap_or(0).max(0))));
    }
    let call = |symbol: &str, args: Vec<Scalar>| {
        let function = Overloads::builtin(symbol).operator(Some(data_type), data_type).ok()?.function;
        Some(crate::binder::expressions::constant::fold(Scalar::Call { function, args, data_type }, eval))
    };
    let not_negative =
        |count: &Scalar| Scalar::Extremum { args: vec![count.clone(), literal(0)], greatest: true, data_type };
    let room = call("-", vec![literal(i64::MAX), not_negative(limit)])?;
    let skipped = Scalar::Extremum { args: vec![not_negative(offset), room], greatest: false, data_type };
    call("+", vec![limit.clone(), skipped])
}
