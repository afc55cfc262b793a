//! The arguments of a call that read no row. They are computed once for each execution, and the function is prepared for them.

use alluvium_types::functions::{FunctionRef, Reach, Volatility};
use alluvium_types::{Category, Datum, cast};

use super::Compiler;
use crate::expr::{CompiledExpr, CompiledSubqueryKind};

/// The number of nodes of an argument that are looked at. Without a bound, a long chain of operators would take quadratic time.
const MAX_NODES: usize = 64;

/// The properties of an expression that reads no row.
#[derive(Clone, Copy, Default)]
struct Fixed {
    /// Whether the value depends on settings.
    is_stable: bool,
    /// Whether computing the value costs more than looking it up.
    is_costly: bool,
}

impl Fixed {
    /// Returns `None` if an expression may read a row or have an effect.
    fn of(expr: &CompiledExpr) -> Option<Self> {
        let mut fixed = Self::default();
        fixed.add(expr, &mut { MAX_NODES }).then_some(fixed)
    }

    fn add(&mut self, expr: &CompiledExpr, nodes_left: &mut usize) -> bool {
        use CompiledExpr as E;
        let Some(left) = nodes_left.checked_sub(1) else { return false };
        *nodes_left = left;
        match expr {
            E::Literal(_) | E::Parameter(_) => true,
            E::Once { is_stable, .. } => {
                self.is_stable |= is_stable;
                true
            }
            E::Subquery(query) => {
                query.constant
                    && matches!(query.question, CompiledSubqueryKind::Scalar | CompiledSubqueryKind::Array { .. })
            }
            E::Arithmetic { left, right, .. } => self.add(left, nodes_left) && self.add(right, nodes_left),
            E::Coalesce(args) => args.iter().all(|arg| self.add(arg, nodes_left)),
            E::Array { elements, element_type, .. } if element_type.custom == 0 => {
                self.is_costly = true;
                elements.iter().all(|element| self.add(element, nodes_left))
            }
            E::Cast { inner, from, to, .. } if from.custom == 0 && to.custom == 0 => {
                self.is_stable |= !cast::is_immutable(*from, *to);
                self.is_costly |= (from.category() == Category::String) != (to.category() == Category::String);
                self.add(inner, nodes_left)
            }
            E::Call { function, args, steps, .. } if is_pure(function) => {
                self.is_stable |= function.volatility() == Volatility::Stable;
                self.is_costly |= steps.is_none() && !args.is_empty();
                args.iter().all(|arg| self.add(arg, nodes_left))
            }
            _ => false,
        }
    }
}

fn is_pure(function: &FunctionRef) -> bool {
    function.is_builtin() && function.reach() == Reach::Values && function.volatility() != Volatility::Volatile
}

impl Compiler {
    /// Makes the costly arguments that read no row run once, if another argument makes the call run for each row.
    pub(super) fn hoist_constants(&mut self, args: &mut [CompiledExpr]) {
        if !self.is_run_for_many_rows || args.len() < 2 || args.iter().all(|arg| Fixed::of(arg).is_some()) {
            return;
        }
        for arg in args {
            if let Some(Fixed { is_stable, is_costly: true }) = Fixed::of(arg) {
                let call = Box::new(std::mem::replace(arg, CompiledExpr::Literal(Datum::Null)));
                *arg = CompiledExpr::Once { slot: self.constant_slot(), is_stable, call };
            }
        }
    }

    /// Returns a slot for the state of a routine, or for preparing a built-in function of which only the first argument depends on the row.
    pub(super) fn slot_to_prepare(&mut self, function: &FunctionRef, args: &[CompiledExpr]) -> Option<u32> {
        let is_preparable = |(first, constants): (&CompiledExpr, &[CompiledExpr])| {
            !constants.is_empty()
                && constants.iter().all(|constant| Fixed::of(constant).is_some_and(|fixed| !fixed.is_stable))
                && Fixed::of(first).is_none()
        };
        let has_slot = self.is_run_for_many_rows
            && (!function.is_builtin() || function.can_be_prepared() && args.split_first().is_some_and(is_preparable));
        has_slot.then(|| u32::try_from(self.constant_slot()).ok())?
    }

    pub(super) fn constant_slot(&mut self) -> usize {
        self.shape.constants += 1;
        self.shape.constants - 1
    }
}
