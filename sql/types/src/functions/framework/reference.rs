//! [`FunctionRef`]: the function that a bound call refers to, built in or from the catalog.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::{memory, supervision};

use super::intrinsic::{QUICK_FUNCTIONS, QUICK_OPERATORS, builtin_cost};
use super::oids;
use super::prepared::{MAX_CONSTANT_BYTES, PreparedFunction};
use super::routine::{RoutineSite, UserAggregate};
use crate::functions::extensions::vector::Metric;
use crate::functions::system::advisory;
use crate::functions::{
    AggregateFunction, AggregateState, Body, Comparison, EvalContext, FunctionRows, Intrinsic, Reach, Routine,
    RoutineBody, ScalarFunction, SessionFunction, TableBody, TableFunction, ValueContext, Volatility,
};
use crate::{DataType, Datum, Parts, Row, RowType};

/// The ways in which a function is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum FunctionKind {
    Scalar,
    Aggregate,
    /// Returns a set of rows.
    Table,
}

/// The declaration of a function of any kind. The fields are those of [`ScalarFunction`].
#[derive(Clone, Copy)]
#[allow(missing_docs)]
pub struct Signature<'a> {
    pub name: &'a str,
    pub operator: bool,
    pub args: &'a [DataType],
    pub variadic: bool,
    pub result: DataType,
    pub strict: bool,
    pub volatility: Volatility,
}

/// The definition of a built-in function: [`ScalarFunction`], [`AggregateFunction`] or [`TableFunction`].
pub trait Builtin: Sync + 'static {
    /// The kind that the type defines.
    const KIND: FunctionKind;
    fn signature(&self) -> Signature<'static>;
    /// Returns the reach of the context that the body gets.
    fn reach(&self) -> Reach;
}

impl Builtin for ScalarFunction {
    const KIND: FunctionKind = FunctionKind::Scalar;

    #[inline]
    fn signature(&self) -> Signature<'static> {
        let Self { name, operator, args, variadic, result, strict, volatility, .. } = *self;
        Signature { name, operator, args, variadic, result, strict, volatility }
    }

    #[inline]
    fn reach(&self) -> Reach {
        self.body.reach()
    }
}

impl Builtin for AggregateFunction {
    const KIND: FunctionKind = FunctionKind::Aggregate;

    fn signature(&self) -> Signature<'static> {
        let Self { name, args, result, .. } = *self;
        let volatility = Volatility::Immutable;
        Signature { name, operator: false, args, variadic: false, result, strict: false, volatility }
    }

    fn reach(&self) -> Reach {
        // Every method of `AggregateState` gets a `ValueContext`.
        Reach::Values
    }
}

impl Builtin for TableFunction {
    const KIND: FunctionKind = FunctionKind::Table;

    fn signature(&self) -> Signature<'static> {
        let Self { name, args, .. } = *self;
        let result = self.columns.first().map_or(DataType::RECORD, |column| column.1);
        // Some read the session, so none is immutable.
        let volatility = if self.is_volatile() { Volatility::Volatile } else { Volatility::Stable };
        Signature { name, operator: false, args, variadic: self.is_variadic(), result, strict: false, volatility }
    }

    fn reach(&self) -> Reach {
        self.body.reach()
    }
}

/// A reference to a function; without a type argument, to a scalar function or operator. Two references are equal if they refer
/// to the same function. A name is for display only: code that treats a function specially matches on [`FunctionRef::intrinsic`].
pub struct FunctionRef<F: 'static = ScalarFunction>(Target<F>);

/// A reference to an aggregate.
pub type AggregateRef = FunctionRef<AggregateFunction>;

/// A reference to a set-returning function.
pub type TableFunctionRef = FunctionRef<TableFunction>;

enum Target<F: 'static> {
    Builtin {
        function: &'static F,
        intrinsic: Option<Intrinsic>,
        quick: bool,
    },
    /// A routine from the catalog, whose body is of the function kind of `F`.
    Routine(Arc<Routine>),
}

impl<F: Builtin> FunctionRef<F> {
    /// A reference to a built-in function.
    pub fn builtin(function: &'static F) -> Self {
        let Signature { name, operator, args, result, .. } = function.signature();
        let (intrinsic, quick) = match operator {
            true if args[0].base.is_geometric() => {
                // The work on a path or a polygon grows with its points.
                let is_quick = args.iter().all(|arg| arg.length() > 0);
                (Intrinsic::of_geometric_operator(name).filter(|_| args.len() == 2), is_quick)
            }
            true if crate::functions::extensions::postgis::is_operand(args[0]) => {
                (Intrinsic::of_spatial_operator(name), false)
            }
            // The operators of intarray share only their symbols with those of numbers and texts.
            true if args.iter().any(|arg| arg.base == crate::BaseType::QueryInt) => (Some(Intrinsic::Matches), false),
            true if args[0] == DataType::array_of(crate::BaseType::Int4) => (None, false),
            true if args.iter().any(|arg| matches!(arg.base, crate::BaseType::Lquery | crate::BaseType::Ltxtquery)) => {
                (Intrinsic::of_label_operator(name), false)
            }
            // Ranges have positions, as shapes do. For networks and numbers, `<<` and `>>` have other meanings.
            true if matches!(name, "<<" | ">>" | "&<" | "&>")
                && matches!(args[0].category(), crate::Category::Range | crate::Category::Pseudo) =>
            {
                (Intrinsic::of_geometric_operator(name), false)
            }
            // A coordinate of a cube is no part of a document.
            true if name == "->" && args[0].base == crate::BaseType::Cube => (None, true),
            true => {
                let distance = args.first().and_then(|left| Metric::of_operator(name, *left));
                let intrinsic = distance.map(Intrinsic::VectorDistance);
                let intrinsic = intrinsic.or_else(|| Intrinsic::of_operator(name, result == DataType::BOOL));
                (intrinsic.filter(|_| args.len() == 2), QUICK_OPERATORS.contains(&name))
            }
            false => {
                (Intrinsic::of_function(name), F::KIND == FunctionKind::Aggregate || QUICK_FUNCTIONS.contains(&name))
            }
        };
        Self(Target::Builtin { function, intrinsic, quick })
    }

    /// Returns the reference without its [`Intrinsic`] tag, so that the function is always actually called.
    #[must_use]
    pub fn untagged(mut self) -> Self {
        if let Target::Builtin { intrinsic, .. } = &mut self.0 {
            *intrinsic = None;
        }
        self
    }

    /// A reference to a routine; `None` if it is of another kind.
    pub fn routine(routine: &Arc<Routine>) -> Option<Self> {
        (routine.kind() == F::KIND).then(|| Self(Target::Routine(Arc::clone(routine))))
    }

    #[inline]
    pub fn signature(&self) -> Signature<'_> {
        match &self.0 {
            Target::Builtin { function, .. } => function.signature(),
            Target::Routine(routine) => routine.signature(),
        }
    }

    /// `pg_proc.oid`. `None` for a built-in signature that `pg_proc` does not show, see [`oids`].
    pub fn oid(&self) -> Option<u32> {
        match &self.0 {
            Target::Routine(routine) => Some(routine.oid),
            _ if self.is_operator() => oids::implemented_operator(self.name(), self.args()).map(|found| found.function),
            _ => oids::function_oid(self.name(), self.args()),
        }
    }

    /// The name, or the operator's symbol, for messages and EXPLAIN.
    pub fn name(&self) -> &str {
        self.signature().name
    }

    /// Returns whether the function is written as an operator.
    pub fn is_operator(&self) -> bool {
        self.signature().operator
    }

    /// The declared argument types.
    #[inline]
    pub fn args(&self) -> &[DataType] {
        self.signature().args
    }

    /// Whether a NULL argument gives NULL without a call.
    #[inline]
    pub fn is_strict(&self) -> bool {
        self.signature().strict
    }

    pub fn volatility(&self) -> Volatility {
        self.signature().volatility
    }

    /// Returns the state that a call can get at.
    #[inline]
    pub fn reach(&self) -> Reach {
        match &self.0 {
            Target::Builtin { function, .. } => function.reach(),
            Target::Routine(routine) => routine.reach(),
        }
    }

    /// Returns the name of the extension that a built-in function belongs to.
    pub fn extension(&self) -> Option<&'static str> {
        match self.0 {
            Target::Builtin { function, .. } => super::registry::extension_of(function),
            Target::Routine(_) => None,
        }
    }

    /// Returns whether the function is compiled into the server.
    pub fn is_builtin(&self) -> bool {
        matches!(self.0, Target::Builtin { .. })
    }

    /// Returns the called routine, or `None` if the function is built in.
    pub fn as_routine(&self) -> Option<&Arc<Routine>> {
        match &self.0 {
            Target::Builtin { .. } => None,
            Target::Routine(routine) => Some(routine),
        }
    }

    /// Returns whether this is a reference to the given built-in function.
    pub fn is(&self, builtin: &F) -> bool {
        matches!(self.0, Target::Builtin { function, .. } if std::ptr::eq(function, builtin))
    }

    /// Returns the intrinsic tag of a built-in function, if it has one. A routine never has a tag.
    pub fn intrinsic(&self) -> Option<Intrinsic> {
        match self.0 {
            Target::Builtin { intrinsic, .. } => intrinsic,
            Target::Routine(_) => None,
        }
    }

    /// Returns whether the function takes microseconds and never waits, so that it may run on a socket thread.
    pub fn is_quick(&self) -> bool {
        match &self.0 {
            Target::Builtin { quick, .. } => *quick,
            Target::Routine(_) => false,
        }
    }

    /// The cost of a call, in units of one simple operator: COST of a user-defined function.
    pub fn cost(&self) -> f32 {
        self.as_routine().map_or_else(|| builtin_cost(self.name()), |routine| routine.cost)
    }

    /// Returns whether the function reveals nothing about its arguments except through its result. Among the built-in
    /// functions, comparisons and sort keys are leakproof.
    pub fn is_leakproof(&self) -> bool {
        match &self.0 {
            Target::Builtin { intrinsic, .. } => matches!(intrinsic, Some(Intrinsic::Compare(_) | Intrinsic::SortKey)),
            Target::Routine(routine) => routine.leakproof,
        }
    }
}

impl FunctionRef {
    /// Calls it. `types` are the arguments' declared types; only a function that [`FunctionRef::is_typed`] reads them.
    ///
    /// This is the checked path of built-in functions: 53200 without the memory for a result, and the errors of
    /// [`Datum::check_limits`] and of the interrupt.
    #[inline]
    pub fn call(&self, context: &EvalContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
        let function = match &self.0 {
            Target::Builtin { function, .. } => function,
            Target::Routine(routine) => return call_routine(routine, context, args),
        };
        call_builtin(function, context, args, types, || call_above(function, context, args))
    }

    /// Calls a routine like [`FunctionRef::call`], from a place that calls it for many rows.
    pub fn call_at(&self, site: &mut RoutineSite, context: &EvalContext, args: &[Datum]) -> Result<Datum> {
        match &self.0 {
            Target::Routine(routine) if matches!(routine.body, RoutineBody::Scalar) => {
                context.dispatcher_of(&routine.name, routine.reach())?.call_routine(routine, args, context, Some(site))
            }
            _ => self.call(context, args, &[]),
        }
    }

    /// Returns whether the function has a form for calls in which only the first argument varies.
    pub fn can_be_prepared(&self) -> bool {
        matches!(self.0, Target::Builtin { function: ScalarFunction { prepare: Some(_), .. }, .. })
    }

    /// Prepares the function for its arguments after the first. Returns `None` if it has to be called in the ordinary way.
    pub fn prepare(&self, constants: &[Datum]) -> Option<PreparedFunction> {
        let Target::Builtin { function, .. } = self.0 else { return None };
        let is_plain = |constant: &Datum| !constant.is_null() && constant.shallow_bytes() <= MAX_CONSTANT_BYTES;
        // An ordinary call raises the error again, once a row reaches it.
        function.prepare.filter(|_| constants.iter().all(is_plain))?(constants).ok()
    }

    /// Calls it from the body of another function. Fails with XX000 if it reaches more than values.
    pub(crate) fn call_with_values(&self, context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
        let refuse = || Err(SqlError::internal(format!("{} needs more than values", self.name())));
        match &self.0 {
            Target::Builtin { function, .. } => call_builtin(function, context, args, types, refuse),
            Target::Routine(_) => refuse(),
        }
    }

    /// Returns whether the function receives the types of its arguments.
    pub fn is_typed(&self) -> bool {
        matches!(self.0, Target::Builtin { function: ScalarFunction { body: Body::Typed(_), .. }, .. })
    }

    /// Returns whether the function takes or releases an advisory lock.
    pub fn uses_advisory_locks(&self) -> bool {
        let Target::Builtin { function, .. } = &self.0 else { return false };
        let tables = [advisory::FUNCTIONS, advisory::UNLOCK_ALL];
        tables.iter().any(|table| table.as_ptr_range().contains(&std::ptr::from_ref(*function)))
    }

    /// Returns whether the function is `set_config`.
    pub fn changes_settings(&self) -> bool {
        let Target::Builtin { function, .. } = &self.0 else { return false };
        matches!(function.body, Body::Session(SessionFunction::SetConfig))
    }

    /// Returns the comparison, if the function is a built-in comparison operator. Built-in comparisons are consistent
    /// with key order and with hashing.
    pub fn comparison(&self) -> Option<Comparison> {
        match self.intrinsic()? {
            Intrinsic::Compare(comparison) => Some(comparison),
            _ => None,
        }
    }

    /// Returns the built-in operator that is true where this one is false, and false where it is true.
    pub fn negator(&self) -> Option<Self> {
        let negated = self.intrinsic()?.negator()?;
        if let Some(variant) = crate::functions::strings::collation::caseless_negator(self) {
            return Some(variant);
        }
        let namesakes = super::registry::operators(negated.symbol()?);
        namesakes.iter().find(|other| other.args() == self.args() && other.intrinsic() == Some(negated)).cloned()
    }

    /// Returns whether the function is a built-in `=`.
    pub fn is_equality(&self) -> bool {
        self.intrinsic() == Some(Intrinsic::EQUAL)
    }
}

impl AggregateRef {
    /// Creates an empty aggregate state.
    #[inline]
    pub fn state(&self) -> Box<dyn AggregateState> {
        match &self.0 {
            Target::Builtin { function, .. } => (function.state)(),
            Target::Routine(routine) => match &routine.body {
                RoutineBody::Aggregate(Some(steps)) => Box::new(UserAggregate::new(steps)),
                _ => wrong_kind(routine),
            },
        }
    }
}

impl TableFunctionRef {
    /// Names and declared types of the output columns.
    pub fn columns(&self) -> Vec<(&str, DataType)> {
        match &self.0 {
            Target::Builtin { function, .. } => function.columns.to_vec(),
            Target::Routine(routine) => match (&routine.body, &routine.row_type) {
                (RoutineBody::Table { expands: true, .. }, Some(row_type)) => {
                    row_type.columns.iter().map(|(name, of)| (name.as_str(), *of)).collect()
                }
                _ => vec![(routine.name.as_str(), routine.result)],
            },
        }
    }

    /// Starts the set-returning function. Rows are produced on demand.
    pub fn open(&self, context: &EvalContext, args: &[Datum]) -> Result<FunctionRows> {
        let dispatcher = || context.dispatcher_of(self.name(), self.reach());
        let function = match &self.0 {
            Target::Builtin { function, .. } => function,
            Target::Routine(routine) => return dispatcher()?.open_routine(routine, args, context),
        };
        match function.body {
            // The text of a part of a document can be larger than the document.
            TableBody::Plain(open) if args.iter().any(|arg| matches!(arg, Datum::Jsonb(_))) => {
                let checked = |row: Row| row.iter().try_for_each(Datum::check_limits).map(|()| row);
                Ok(Box::new(open(context, args)?.map(move |row| row.and_then(checked))))
            }
            TableBody::Plain(open) => open(context, args),
            TableBody::Snapshot(tag) => dispatcher()?.open_with_snapshot(tag, args, context),
            TableBody::Session(tag) => dispatcher()?.open_with_session(tag, args, context),
        }
    }
}

/// Calls a built-in function. `above` makes the call if the body is not in this crate.
#[inline(always)]
fn call_builtin(
    function: &ScalarFunction,
    context: &ValueContext,
    args: &[Datum],
    types: &[DataType],
    above: impl FnOnce() -> Result<Datum>,
) -> Result<Datum> {
    let mut argument_bytes = 0;
    for arg in args {
        argument_bytes += arg.shallow_bytes();
    }
    // Most functions build their result in a buffer of about the size of their arguments, and then copy it.
    let is_large =
        argument_bytes >= memory::LARGE_BYTES && ![DataType::BOOL, DataType::INT4].contains(&function.result);
    let _reserved = if is_large { Some(memory::reserve(2 * argument_bytes)?) } else { None };
    let result = match function.body {
        Body::Plain(eval) => eval(context, args),
        Body::Typed(eval) => eval(context, args, types),
        Body::Declared(eval) => eval(context, args, function),
        Body::Catalog(_) | Body::Snapshot(_) | Body::DomainCheck(_) | Body::Session(_) => return above(),
    };
    // After the call, so that no result counts that was computed while an interrupt was ignored.
    supervision::poll()?;
    if let Ok(value) = &result {
        value.check_limits()?;
    }
    result
}

/// Calls a built-in function whose body is in a crate above this one.
#[inline(never)]
fn call_above(function: &ScalarFunction, context: &EvalContext, args: &[Datum]) -> Result<Datum> {
    let dispatcher = || context.dispatcher_of(function.name, function.reach());
    match function.body {
        Body::Catalog(tag) => dispatcher()?.call_with_catalog(tag, args, context),
        Body::Session(tag) => dispatcher()?.call_with_session(tag, args, context),
        Body::Snapshot(tag) => {
            let result = dispatcher()?.call_with_snapshot(tag, args, context);
            supervision::poll()?;
            result.and_then(|value| value.check_limits().map(|()| value))
        }
        Body::DomainCheck(elements) => {
            let domain = args[1].as_i64().and_then(|oid| u32::try_from(oid).ok()).unwrap_or_default();
            let checked = context.check_domain_by_oid(&args[0], domain, elements);
            supervision::poll()?;
            checked.map(|()| args[0].clone())
        }
        Body::Plain(_) | Body::Typed(_) | Body::Declared(_) => {
            unreachable!("the body of {function:?} is in this crate")
        }
    }
}

#[inline(never)]
fn call_routine(routine: &Routine, context: &EvalContext, args: &[Datum]) -> Result<Datum> {
    match &routine.body {
        RoutineBody::Scalar => {
            context.dispatcher_of(&routine.name, routine.reach())?.call_routine(routine, args, context, None)
        }
        RoutineBody::Builtin(function) => function.call(context, args, &routine.args),
        RoutineBody::EachElement(function) => super::routine::each_element(function, routine.result, context, args),
        RoutineBody::Procedure { .. } => {
            Parts::concat([args])?.into_record(&Arc::new(RowType::anonymous(routine.args.iter().copied())))
        }
        _ => wrong_kind(routine),
    }
}

#[cold]
fn wrong_kind(routine: &Routine) -> ! {
    unreachable!("a reference of another kind was made to {routine:?}, which is of kind {:?}", routine.kind())
}

impl<F> Clone for FunctionRef<F> {
    fn clone(&self) -> Self {
        Self(match self.0 {
            Target::Builtin { function, intrinsic, quick } => Target::Builtin { function, intrinsic, quick },
            Target::Routine(ref routine) => Target::Routine(Arc::clone(routine)),
        })
    }
}

impl<F: Builtin> PartialEq for FunctionRef<F> {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Target::Builtin { function, .. }, _) => other.is(function),
            (Target::Routine(own), Target::Routine(other)) => own.oid == other.oid && own.collation == other.collation,
            (Target::Routine(_), Target::Builtin { .. }) => false,
        }
    }
}

impl<F: Builtin> std::fmt::Debug for FunctionRef<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.0 {
            Target::Builtin { .. } => f.write_str(self.name()),
            Target::Routine(routine) => write!(f, "{routine:?}"),
        }
    }
}
