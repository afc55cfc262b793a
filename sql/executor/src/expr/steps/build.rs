//! The translation of an expression's tree to [`Steps`].

use alluvium_types::functions::{Comparison, FunctionRef, Intrinsic};
use alluvium_types::{DataType, Datum, ValueKind, ValueRef};

use super::{Binary, JsonMember, MAX_STEPS, Register, Step, Steps, Strict, Unary, operations};
use crate::expr::integer::Width;
use crate::expr::like::is_simple_like;
use crate::expr::{Arithmetic, CompiledExpr};
use crate::table::ScanColumns;

impl Steps {
    /// Translates a call over a decoded row. Returns `None` unless the function and all its arguments have steps.
    #[inline(never)]
    pub(crate) fn for_call(function: &FunctionRef, args: &[CompiledExpr]) -> Option<Self> {
        // The tree has nodes of its own for integers.
        strict_operation(function, args).filter(|operation| !matches!(operation, Strict::Integer(..)))?;
        let mut builder = Builder::default();
        builder.call(function, args)?;
        Some(Self(builder.steps))
    }

    /// Translates an expression over a stored row. Returns `None` unless all its parts have steps.
    pub(in crate::expr) fn for_scan(expr: &CompiledExpr, columns: ScanColumns<'_>) -> Option<Self> {
        let mut builder = Builder { columns: Some(columns), ..Builder::default() };
        builder.expr(expr)?;
        Some(Self(builder.steps))
    }
}

/// A list of steps in progress. Each method adds the steps of one value, and returns the register of the last step.
#[derive(Default)]
struct Builder<'a> {
    steps: Vec<Step>,
    columns: Option<ScanColumns<'a>>,
    /// The number of nodes that have been entered. It bounds the recursion, which descends before it adds a step.
    nodes: usize,
}

impl Builder<'_> {
    fn push(&mut self, step: Step) -> Option<Register> {
        self.steps.push(step);
        (self.steps.len() <= MAX_STEPS).then(|| self.steps.len() - 1)
    }

    fn expr(&mut self, expr: &CompiledExpr) -> Option<Register> {
        self.nodes += 1;
        if self.nodes > MAX_STEPS {
            return None;
        }
        match expr.without_widening() {
            CompiledExpr::Literal(value) => ValueRef::of(value).and_then(|_| self.push(Step::Constant(value.clone()))),
            CompiledExpr::Parameter(index) => self.push(Step::Parameter(*index)),
            CompiledExpr::Column(index) => match self.columns.filter(|columns| *index >= columns.start) {
                Some(columns) => {
                    self.push(Step::Stored(columns.stored(*index).filter(|column| column.kind.is_some())?))
                }
                None => self.push(Step::Column(*index)),
            },
            CompiledExpr::Compare { comparison, left, right } => self.strict(Strict::Compare(*comparison), left, right),
            CompiledExpr::Arithmetic { function, left, right, .. } => self.strict(arithmetic(function)?, left, right),
            CompiledExpr::Call { function, args, .. } => self.call(function, args),
            CompiledExpr::Cast { inner, from, to, .. } if Width::of(*from).is_some() => match *to {
                to if to == DataType::NUMERIC => self.unary(operations::integer_to_numeric, inner),
                to if to == DataType::FLOAT8 => self.unary(operations::integer_to_float, inner),
                _ => None,
            },
            CompiledExpr::And(args) => self.fold(operations::and, args),
            CompiledExpr::Or(args) => self.fold(operations::or, args),
            CompiledExpr::Coalesce(args) => self.fold(operations::coalesce, args),
            CompiledExpr::Not(inner) => self.unary(operations::not, inner),
            CompiledExpr::IsNull { inner, negated } => {
                let is_null = self.unary(operations::is_null, inner)?;
                self.negate_if(*negated, is_null)
            }
            CompiledExpr::BooleanTest { inner, value, negated } => {
                self.distinct(inner, &CompiledExpr::Literal(Datum::Bool(*value)), !negated)
            }
            CompiledExpr::Distinct { left, right, negated } => self.distinct(left, right, *negated),
            CompiledExpr::InList { inner, list, negated } => self.in_list(inner, list, *negated),
            CompiledExpr::Case { branches, otherwise } => {
                let last = self.expr(otherwise.as_deref().unwrap_or(&CompiledExpr::Literal(Datum::Null)))?;
                branches.iter().try_rfold(last, |otherwise, (condition, then)| {
                    let step = Step::Choose { condition: self.expr(condition)?, then: self.expr(then)?, otherwise };
                    self.push(step)
                })
            }
            _ => None,
        }
    }

    fn call(&mut self, function: &FunctionRef, args: &[CompiledExpr]) -> Option<Register> {
        match args {
            [document, key] if selects_json_member(function, true) => self.json_text(document, key),
            [left, right] => self.strict(strict_operation(function, args)?, left, right),
            [text] if function.intrinsic() == Some(Intrinsic::Length) && function.args() == [DataType::TEXT] => {
                self.unary(operations::length, text)
            }
            _ => None,
        }
    }

    /// Adds `document ->> key`, if the document is a stored column or is reached from one by `->`.
    fn json_text(&mut self, mut document: &CompiledExpr, key: &CompiledExpr) -> Option<Register> {
        let mut keys = vec![self.expr(key)?];
        while let CompiledExpr::Call { function, args, .. } = document
            && selects_json_member(function, false)
        {
            keys.push(self.expr(&args[1])?);
            document = &args[0];
        }
        keys.reverse();
        let CompiledExpr::Column(index) = document else { return None };
        let column = self.columns?.stored(*index)?;
        self.push(Step::JsonText(Box::new(JsonMember { column, keys })))
    }

    fn unary(&mut self, operation: Unary, operand: &CompiledExpr) -> Option<Register> {
        let operand = self.expr(operand)?;
        self.push(Step::Unary(operation, operand))
    }

    fn strict(&mut self, operation: Strict, left: &CompiledExpr, right: &CompiledExpr) -> Option<Register> {
        let step = Step::Strict(operation, self.expr(left)?, self.expr(right)?);
        self.push(step)
    }

    fn fold(&mut self, operation: Binary, args: &[CompiledExpr]) -> Option<Register> {
        let (first, others) = args.split_first()?;
        others.iter().try_fold(self.expr(first)?, |left, right| {
            let right = self.expr(right)?;
            self.push(Step::Binary(operation, left, right))
        })
    }

    fn distinct(&mut self, left: &CompiledExpr, right: &CompiledExpr, negated: bool) -> Option<Register> {
        let step = Step::Binary(operations::is_distinct, self.expr(left)?, self.expr(right)?);
        let is_distinct = self.push(step)?;
        self.negate_if(negated, is_distinct)
    }

    fn in_list(&mut self, value: &CompiledExpr, list: &[CompiledExpr], negated: bool) -> Option<Register> {
        let value = self.expr(value)?;
        let mut found = self.push(Step::Constant(Datum::Bool(false)))?;
        for item in list {
            let item = self.expr(item)?;
            let is_equal = self.push(Step::Strict(Strict::Compare(Comparison::Equal), value, item))?;
            found = self.push(Step::Binary(operations::or, found, is_equal))?;
        }
        self.negate_if(negated, found)
    }

    fn negate_if(&mut self, negated: bool, value: Register) -> Option<Register> {
        if negated { self.push(Step::Unary(operations::not, value)) } else { Some(value) }
    }
}

/// Returns whether a function is `jsonb -> text`, or with `as_text`, `jsonb ->> text`.
fn selects_json_member(function: &FunctionRef, as_text: bool) -> bool {
    function.intrinsic() == Some(Intrinsic::Descend { as_text }) && function.args() == [DataType::JSONB, DataType::TEXT]
}

fn strict_operation(function: &FunctionRef, args: &[CompiledExpr]) -> Option<Strict> {
    if is_simple_like(function, args) {
        return Some(Strict::Like { negated: function.intrinsic() == Some(Intrinsic::NotLike) });
    }
    arithmetic(function)
}

fn arithmetic(function: &FunctionRef) -> Option<Strict> {
    use ValueKind::{Float4, Float8, Numeric};
    let operation = Arithmetic::of(function)?;
    let [left, right] = *function.args() else { return None };
    match (ValueKind::of(left)?, ValueKind::of(right)?) {
        (Float8, Float4 | Float8) | (Float4, Float8) => Some(Strict::Float(operation)),
        // A quotient has at least 16 digits, so most computations with one would give up.
        (Numeric, Numeric) if matches!(operation, Arithmetic::Divide | Arithmetic::Modulo) => None,
        (Numeric, Numeric) => Some(Strict::Numeric(operation)),
        _ => Some(Strict::Integer(operation, Width::of(left)?.max(Width::of(right)?))),
    }
}
