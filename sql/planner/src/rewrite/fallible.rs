//! Expressions that may raise an error for some rows. A rewrite must not evaluate them on rows that the statement does not ask for.
//!
//! The test disregards the limits of memory and the range of `numeric`. It therefore does not replace
//! [`super::leakproof`] at a barrier.

use alluvium_types::functions::Intrinsic;
use alluvium_types::{BaseType, DataType, Datum};

use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, WindowCall, WindowFunction};
use crate::logical::scalar::{Aggregate, Scalar};
use crate::plan::{FrameUnits, WindowFunction as Plain};
use crate::proofs::casts::is_lossless;

/// Whether an operator of a tree may fail.
pub(crate) fn tree_may_fail(rel: &Rel) -> bool {
    let mut found = match rel {
        Rel::Function { args, .. } => !args.iter().all(Scalar::is_stable_constant),
        Rel::Aggregate { aggregates, .. } => aggregates.iter().any(|(_, call)| aggregate_may_fail(call)),
        Rel::Window { calls, .. } => calls.iter().any(|(_, call)| window_may_fail(call)),
        other => matches!(other, Rel::ProjectSet { .. }),
    };
    rel.for_each_scalar(&mut |scalar| found = found || scalar.any(&node_may_fail));
    rel.for_each_input(&mut |input| found = found || tree_may_fail(input));
    found
}

/// Whether an aggregate or one of its arguments may fail.
pub(super) fn aggregate_may_fail(call: &Aggregate) -> bool {
    let mut found = !call.function.is_builtin()
        || match call.function.intrinsic() {
            Some(Intrinsic::Collect | Intrinsic::OrderedSet) => true,
            // Sums of integers and numerics are wide enough. Other types overflow, and vectors may differ in their dimensions.
            Some(Intrinsic::Sum | Intrinsic::Average | Intrinsic::Variance | Intrinsic::Regression) => {
                !call.function.args().iter().all(|argument| is_exact_number(*argument))
            }
            _ => false,
        };
    call.for_each_scalar(&mut |scalar| found = found || scalar.any(&node_may_fail));
    found
}

/// Whether a window function may fail for some values of its arguments. The offset of a frame is added to the keys of RANGE.
fn window_may_fail(call: &WindowCall) -> bool {
    let has_range_offset = call.frame.units == FrameUnits::Range && call.frame.exprs().next().is_some();
    has_range_offset
        || match &call.function {
            WindowFunction::Aggregate(aggregate) => aggregate_may_fail(aggregate),
            WindowFunction::Plain(function) => matches!(function, Plain::Ntile | Plain::NthValue),
        }
}

/// Whether the top node of a scalar may fail for some values of its operands.
pub(crate) fn node_may_fail(scalar: &Scalar) -> bool {
    let is_safe = match scalar {
        Scalar::Call { function, args, data_type } => match function.intrinsic() {
            Some(Intrinsic::Add | Intrinsic::Subtract | Intrinsic::Multiply | Intrinsic::Absolute) => {
                is_wide(*data_type)
            }
            Some(Intrinsic::Round | Intrinsic::Ceiling | Intrinsic::Floor | Intrinsic::Descend { .. }) => true,
            Some(Intrinsic::Divide | Intrinsic::Modulo) => {
                // The quotient of floating-point numbers can underflow.
                is_exact_number(*data_type)
                    && matches!(&args[1], Scalar::Literal { value, .. } if *value >= Datum::Int4(1))
            }
            Some(Intrinsic::Like | Intrinsic::NotLike | Intrinsic::ILike | Intrinsic::NotILike) => {
                args[1].is_stable_constant()
            }
            _ => function.is_leakproof() || function.is_widening(),
        },
        Scalar::Quantified { operator, .. } => operator.is_leakproof(),
        Scalar::Cast { expr, to, .. } => {
            let from = expr.data_type();
            let is_float = matches!(from.base, BaseType::Float4 | BaseType::Float8) && !from.array;
            let is_rounded = from.same_type(DataType::INT8) && *to == DataType::FLOAT8;
            is_lossless(from, *to) || is_rounded || is_float && is_wide(*to)
        }
        Scalar::ArrayLiteral { elements, .. } => !elements.iter().any(|element| element.data_type().array),
        Scalar::Subquery(subquery) => ColumnSet::free(&subquery.query).is_empty(),
        _ => true,
    };
    !is_safe && !scalar.is_stable_constant()
}

/// Whether a type has room for any result of arithmetic.
fn is_wide(data_type: DataType) -> bool {
    data_type.modifier < 0 && data_type.same_type(DataType::NUMERIC) && !data_type.has_domain()
}

fn is_exact_number(data_type: DataType) -> bool {
    !data_type.array && matches!(data_type.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8 | BaseType::Numeric)
}
