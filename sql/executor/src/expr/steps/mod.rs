//! [`Steps`]: an expression as a flat list of operations on borrowed values.
//!
//! Each step computes the register with its own number from earlier registers. A register is a [`ValueRef`], so a step neither
//! allocates nor drops anything, and a column can be read where it is stored.
//!
//! Steps have no side effects and raise no errors. A step *gives up* on an overflow, a division by zero, or a value that cannot be
//! borrowed. The tree of the expression is then evaluated, and gives the value or the error. For the same reason the list needs no
//! jumps: computing the branch of a CASE that is not taken can at worst give up.

mod build;
mod json_member;
mod operations;

use alluvium_types::functions::Comparison;
use alluvium_types::{Datum, Numeric, ValueRef};
use smallvec::SmallVec;

use self::json_member::JsonMember;
use super::Arithmetic;
use super::integer::Width;
use crate::Context;
use crate::table::StoredColumn;

/// The maximum number of steps in a list. The registers of so many steps lie on the stack.
const MAX_STEPS: usize = 32;

/// The number of a step, and of the register that holds its result.
type Register = usize;
type Unary = for<'a> fn(ValueRef<'a>) -> Option<ValueRef<'a>>;
type Binary = for<'a> fn(ValueRef<'a>, ValueRef<'a>) -> Option<ValueRef<'a>>;

enum Step {
    Constant(Datum),
    Parameter(usize),
    /// A column of the input row.
    Column(usize),
    /// A column of the stored row.
    Stored(StoredColumn),
    /// The text of a member of a document in the stored row.
    JsonText(Box<JsonMember>),
    /// An operation that also receives NULL.
    Unary(Unary, Register),
    /// An operation on two operands that also receives NULL.
    Binary(Binary, Register, Register),
    /// An operation whose result is NULL if an operand is NULL.
    Strict(Strict, Register, Register),
    /// One branch of a CASE.
    Choose {
        condition: Register,
        then: Register,
        otherwise: Register,
    },
}

/// An operation on two values that are not NULL.
#[derive(Clone, Copy)]
enum Strict {
    Compare(Comparison),
    Integer(Arithmetic, Width),
    Float(Arithmetic),
    Numeric(Arithmetic),
    Like { negated: bool },
}

/// The steps of one expression. The last step computes its value.
pub(crate) struct Steps(Vec<Step>);

impl Steps {
    /// Computes the value for an input row and a stored row. Returns `None` if a step gives up.
    pub(super) fn run<'a>(&'a self, row: &'a [Datum], stored: &'a [u8], cx: &'a Context) -> Option<ValueRef<'a>> {
        let mut registers: SmallVec<ValueRef<'a>, MAX_STEPS> = SmallVec::new();
        for step in &self.0 {
            let value = match step {
                Step::Constant(value) => ValueRef::of(value)?,
                Step::Parameter(index) => ValueRef::of(cx.parameter(*index).ok()?)?,
                Step::Column(index) => ValueRef::of(row.get(*index)?)?,
                Step::Stored(column) => column.value(stored)?,
                Step::JsonText(member) => member.text(stored, &registers)?,
                Step::Unary(operation, operand) => operation(registers[*operand])?,
                Step::Binary(operation, left, right) => operation(registers[*left], registers[*right])?,
                Step::Strict(operation, left, right) => operation.apply(registers[*left], registers[*right])?,
                Step::Choose { condition, then, otherwise } => {
                    registers[if matches!(registers[*condition], ValueRef::Bool(true)) { *then } else { *otherwise }]
                }
            };
            registers.push(value);
        }
        registers.pop()
    }

    /// Computes the value of the steps that [`Steps::for_call`] has made. Returns `None` if a step gives up.
    #[inline(never)]
    pub(super) fn eval(&self, row: &[Datum], cx: &Context) -> Option<Datum> {
        Some(match self.run(row, &[], cx)? {
            ValueRef::Null => Datum::Null,
            ValueRef::Bool(value) => Datum::Bool(value),
            ValueRef::Float(value) => Datum::Float8(value),
            ValueRef::Numeric(mantissa, scale) => Datum::Numeric(Numeric::new(mantissa.into(), scale)),
            other => unreachable!("the steps of a call returned {other:?}"),
        })
    }
}
