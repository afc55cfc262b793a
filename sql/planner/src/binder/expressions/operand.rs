//! Operands that the binder's rewrites use several times, but that must be evaluated once.

use alluvium_types::functions::FunctionRef;
use alluvium_types::functions::framework::operand::{OPERAND, WITH_OPERAND};
use alluvium_types::{DataType, Datum};

use crate::binder::Binder;
use crate::logical::scalar::Scalar;

/// The operands of one expression that are evaluated once and used several times. Each has a slot that holds its value.
#[derive(Default)]
pub(crate) struct SharedOperands(Vec<(Scalar, Scalar)>);

impl SharedOperands {
    /// Builds an expression that evaluates the shared operands first and then `body`, which uses them.
    pub fn before(self, body: Scalar) -> Scalar {
        let data_type = body.data_type();
        self.0.into_iter().rfold(body, |body, (slot, value)| Scalar::Call {
            function: FunctionRef::builtin(&WITH_OPERAND),
            args: vec![slot, value, body],
            data_type,
        })
    }
}

impl Binder<'_> {
    /// Returns a replacement for `operand` that is safe to duplicate. This is the operand itself unless it is volatile
    /// or large.
    pub(crate) fn share(&mut self, operand: Scalar, shared: &mut SharedOperands) -> Scalar {
        if operand.is_volatile() { self.in_slot(operand, shared) } else { self.share_large(operand, shared) }
    }

    /// Shares a large operand like [`Binder::share`]. This variant is for constructs in which PostgreSQL evaluates a
    /// volatile operand several times.
    pub(crate) fn share_large(&mut self, operand: Scalar, shared: &mut SharedOperands) -> Scalar {
        if operand.size() > Scalar::MAX_COPIED_SIZE { self.in_slot(operand, shared) } else { operand }
    }

    fn in_slot(&mut self, operand: Scalar, shared: &mut SharedOperands) -> Scalar {
        if let Scalar::Record { fields, names } = operand {
            return Scalar::Record {
                fields: fields.into_iter().map(|field| self.share(field, shared)).collect(),
                names,
            };
        }
        let slot = Scalar::Literal { value: Datum::Int4(self.next_operand), data_type: DataType::INT4 };
        self.next_operand += 1;
        let data_type = operand.data_type();
        shared.0.push((slot.clone(), operand));
        Scalar::Call { function: FunctionRef::builtin(&OPERAND), args: vec![slot], data_type }
    }
}
