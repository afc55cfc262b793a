//! The collations of inlined functions.
//!
//! A call derives one collation from all its arguments, and gives it to each parameter and to its result. A COLLATE clause in the body
//! has no effect outside. Bodies are inlined before collations are derived, so markers keep the borders of the call until then:
//!
//! ```text
//!   f(a, b), whose body is $1 || $2        body(argument(a, f) || argument(b, f), f)
//!   the parameter $1 of FROM g(a, b)       collated as(a, a, b)
//! ```
//!
//! The second form copies the arguments, which only the call of a set-returning function allows.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Oid;
use alluvium_types::functions::framework::define::scalar;
use alluvium_types::functions::strings::collation::is_collatable;
use alluvium_types::functions::{FunctionRef, ScalarFunction, ValueContext};
use alluvium_types::{BaseType, DataType, Datum};

use super::derivation::Derivation;
use super::may_hold_text;
use super::scalars::{Pass, take};
use crate::binder::Binder;
use crate::logical::scalar::Scalar;

const ANY: DataType = DataType::new(BaseType::Any);

/// The marker around the body of a scalar function. Its second argument is the function's OID.
static BODY: ScalarFunction = scalar("inlined body", &[ANY, DataType::OID], ANY, left_behind);
/// The marker around an argument within such a body. Its second argument is the function's OID.
static ARGUMENT: ScalarFunction = scalar("inlined argument", &[ANY, DataType::OID], ANY, left_behind);
/// The marker that gives its first argument the collation of a call with the other arguments.
static COLLATED_AS: ScalarFunction = scalar("collated as", &[ANY], ANY, left_behind).nullable();

fn left_behind(_: &ValueContext, _: &[Datum]) -> Result<Datum> {
    Err(SqlError::internal("parse analysis has left the marker of an inlined call in an expression"))
}

fn marked(marker: &'static ScalarFunction, value: Scalar, others: impl IntoIterator<Item = Scalar>) -> Scalar {
    let data_type = value.data_type();
    Scalar::Call {
        function: FunctionRef::builtin(marker),
        args: std::iter::once(value).chain(others).collect(),
        data_type,
    }
}

fn oid_literal(oid: Oid) -> Scalar {
    Scalar::Literal { value: Datum::Oid(oid), data_type: DataType::OID }
}

/// Returns the value within the markers of inlined arguments.
pub(crate) fn unmarked_argument(scalar: &mut Scalar) -> &mut Scalar {
    let is_marked = matches!(scalar, Scalar::Call { function, .. } if function.is(&ARGUMENT));
    match (is_marked, scalar) {
        (true, Scalar::Call { args, .. }) => unmarked_argument(&mut args[0]),
        (_, value) => value,
    }
}

impl Binder<'_> {
    /// Returns whether a value of a type can carry a collation into or out of a call. Call this after binding the body.
    pub(crate) fn passes_collation(&self, data_type: DataType) -> bool {
        self.has_collations && may_hold_text(data_type)
    }

    /// Marks an argument that replaces a parameter in the body of a scalar function.
    pub(crate) fn inlined_argument(&self, value: Scalar, function: Oid) -> Scalar {
        if self.passes_collation(value.data_type()) { marked(&ARGUMENT, value, [oid_literal(function)]) } else { value }
    }

    /// Marks the body of a scalar function, whose parameters have these types.
    pub(crate) fn inlined_body(&self, body: Scalar, function: Oid, parameters: &[DataType]) -> Scalar {
        let is_needed = parameters.iter().chain([&body.data_type()]).any(|of| self.passes_collation(*of));
        if is_needed { marked(&BODY, body, [oid_literal(function)]) } else { body }
    }

    /// Gives a value the collation that a call derives from `args`, or else that of its type. The arguments have no subqueries.
    pub(crate) fn collated_as(&self, value: Scalar, args: &[Scalar]) -> Scalar {
        let texts = args.iter().filter(|arg| is_collatable(arg.data_type())).cloned();
        if self.passes_collation(value.data_type()) { marked(&COLLATED_AS, value, texts) } else { value }
    }
}

impl Pass<'_> {
    /// Removes the marker of an inlined call, and returns the derivation of its value. Returns `None` for any other expression.
    pub(super) fn inlined(&mut self, scalar: &mut Scalar) -> Option<Derivation> {
        let Scalar::Call { function, args, data_type } = scalar else { return None };
        let derived = match args.as_mut_slice() {
            [body, Scalar::Literal { value: Datum::Oid(oid), .. }] if function.is(&BODY) => {
                let mut input = Derivation::None;
                self.arguments_in(body, *oid, &mut input);
                // The parameters of a body in standard SQL got the collations of their types when it was created.
                let is_parsed = self.catalog.function(*oid).is_some_and(|found| found.body.is_some());
                // No function is inlined into itself, and other calls of it among the arguments have been removed by now.
                self.calls.insert(*oid, if is_parsed { Derivation::None } else { input.clone() });
                self.scalar(body);
                self.result(input, *data_type)
            }
            [_, Scalar::Literal { value: Datum::Oid(oid), .. }] if function.is(&ARGUMENT) => {
                let input = self.calls.get(&*oid).cloned().unwrap_or_default();
                self.parameter(&input, *data_type)
            }
            [value, sources @ ..] if function.is(&COLLATED_AS) => {
                self.scalar(value);
                let input = self.scalars(sources);
                self.parameter(&input, *data_type)
            }
            _ => return None,
        };
        *scalar = take(&mut args[0]);
        Some(derived)
    }

    /// Applies the collations within the arguments of the function `oid` in a part of its body, and merges theirs into `input`.
    fn arguments_in(&mut self, part: &mut Scalar, oid: Oid, input: &mut Derivation) {
        if let Scalar::Call { function, args, data_type } = part
            && function.is(&ARGUMENT)
            && args[1].same(&oid_literal(oid))
        {
            let own = self.scalar(&mut args[0]);
            if is_collatable(*data_type) {
                *input = self.merge(std::mem::take(input), own);
            }
        } else if self.may_descend() {
            part.for_each_child_mut(&mut |child| self.arguments_in(child, oid, input));
        }
    }

    /// Returns the derivation of a parameter in a call whose arguments have the derivation `input`.
    fn parameter(&mut self, input: &Derivation, data_type: DataType) -> Derivation {
        let passed = match input.chosen() {
            Some(oid) => Derivation::implicit(oid),
            None if input.is_system() => input.clone(),
            None => Derivation::None,
        };
        self.result(passed, data_type)
    }
}
