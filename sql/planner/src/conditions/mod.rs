//! Conditions as sets of values, so that neither their order nor their spelling decides a plan.
//!
//! ```text
//! NOT (5 >= n OR n = 9)     as written
//! 5 < n AND n <> 9          in normal form               `normal_form`
//! all of (> 5, <> 9)        as a restriction of n        `operand`, `crate::plan::Restriction`
//! (5, 9) and above 9        as a set, given the values   `alluvium_types::ValueSet`
//! ```
//!
//! A restriction keeps its arguments as expressions. Proofs evaluate only constants, estimates also use the typical values of
//! parameters, and index scans and pruning evaluate all arguments when they start. An unknown argument excludes no value.

mod normal_form;
mod operand;

use std::sync::LazyLock;

use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, ValueSet, cast};
pub(crate) use normal_form::{negation, normal_form};
pub(crate) use operand::{Operand, comparison};

use crate::logical::scalar::Scalar;
use crate::plan::Restriction;
use crate::statistics::known_values::KnownValues;

/// The context in which constants are evaluated. A plan is shared, so its sets must not depend on a session.
static WITHOUT_SESSION: LazyLock<EvalContext> = LazyLock::new(EvalContext::detached);

/// The values that a restriction allows in every execution of a plan.
pub(crate) struct ConstantSet {
    pub values: ValueSet,
    /// Whether each of the values meets the restriction.
    pub is_exact: bool,
}

impl Operand<'_> {
    /// Returns the values of this operand that the constant arguments of a restriction allow.
    pub fn constant_set(self, restriction: &Restriction<&Scalar>) -> ConstantSet {
        let mut is_exact = true;
        let values = restriction.values(self.data_type, self.collator, &WITHOUT_SESSION, &mut |test| {
            let argument = constant(test.argument).filter(|_| !test.is_zoned);
            is_exact &= test.is_exact && argument.is_some();
            Ok(argument)
        });
        // If a sort key cannot be made, the condition itself reports that.
        ConstantSet { is_exact: is_exact && values.is_ok(), values: values.unwrap_or_else(|_| ValueSet::all()) }
    }
}

/// Evaluates an immutable expression. Constant folding leaves array constructors, which dumps write for IN lists.
fn constant(scalar: &Scalar) -> Option<Datum> {
    let is_mutable_cast =
        |part: &Scalar| matches!(part, Scalar::Cast { expr, to, .. } if !cast::is_immutable(expr.data_type(), *to));
    if !scalar.is_constant() || scalar.any(&is_mutable_cast) {
        return None;
    }
    KnownValues { eval: &WITHOUT_SESSION, parameters: &[] }.of(scalar)
}
