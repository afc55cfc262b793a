//! [`Routine`]: a call of a function, operator or aggregate that is not compiled into the server.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};

use crate::functions::{
    AggregateState, EvalContext, FunctionKind, FunctionRef, Reach, Signature, ValueContext, Volatility,
};
use crate::{DataType, Datum, Parts, RowType};

/// A catalog function as used by one call. It has the declared types while it is a candidate, and the binder then
/// resolves its polymorphic types. The body is looked up by OID when the call runs.
#[derive(Clone)]
pub struct Routine {
    /// The function's `pg_proc.oid`. For an operator, this is the OID of its function.
    pub oid: u32,
    /// The name, or the operator's symbol.
    pub name: String,
    /// The `pg_operator.oid`, if the routine is called as an operator.
    pub operator: Option<u32>,
    /// The types of the input parameters. A VARIADIC one is an array.
    pub args: Vec<DataType>,
    /// The types of all parameters, the output parameters among them.
    pub parameters: Vec<DataType>,
    /// The type of the result, or of each value of a set.
    pub result: DataType,
    /// The columns of a result that is a row. `None` for a scalar, and for a `record` of any shape.
    pub row_type: Option<Arc<RowType>>,
    /// Returns NULL, or no rows, for a NULL argument.
    pub strict: bool,
    pub volatility: Volatility,
    /// Whether the routine reveals nothing about its arguments except through its result.
    pub leakproof: bool,
    /// The cost of a call as declared with COST, in units of one simple operator.
    pub cost: f32,
    /// The collation of the arguments, if it is not the default. The routine's parameters take this collation.
    pub collation: Option<u32>,
    /// How the routine is called.
    pub body: RoutineBody,
}

/// The way in which a [`Routine`] is called.
#[derive(Clone)]
pub enum RoutineBody {
    /// The session runs the routine to get one value.
    Scalar,
    /// The session runs the routine to get rows. A function that returns no set gives one row.
    Table {
        /// Whether the fields of each value are the columns. Otherwise the value is the only column.
        expands: bool,
        /// Whether the call is in a select list rather than in FROM. In a select list, the function need not run to
        /// completion.
        in_select_list: bool,
    },
    /// An operator over a built-in function.
    Builtin(FunctionRef),
    /// A cast of an array: the function is called for each element, with the other arguments unchanged.
    EachElement(FunctionRef),
    /// An aggregate. Its transition and final functions are `None` while it is only a candidate in overload resolution.
    Aggregate(Option<Arc<AggregateSteps>>),
    /// The procedure of a CALL. The call evaluates to the row of its arguments, and the session runs the procedure
    /// after the query that computes them has ended.
    Procedure {
        /// For each output parameter, the position of the argument that was written for it.
        outputs: Vec<Option<usize>>,
    },
}

/// The functions of a user-defined aggregate, with the types of one call.
pub struct AggregateSteps {
    /// Takes the state and a row's arguments, and returns the next state.
    pub transition: FunctionRef,
    /// Takes the state and returns the result.
    pub finish: Option<FunctionRef>,
    /// Whether `finish` also takes a NULL for each argument.
    pub final_extra: bool,
    /// The type of the state, then those of the arguments.
    pub types: Vec<DataType>,
    /// The text of the first state; `None` is NULL. It is read when a group begins, because reading it can run the checks of domains.
    pub initial: Option<String>,
}

impl Routine {
    /// Returns the function kind of the routine's body.
    pub fn kind(&self) -> FunctionKind {
        match self.body {
            RoutineBody::Scalar
            | RoutineBody::Builtin(_)
            | RoutineBody::EachElement(_)
            | RoutineBody::Procedure { .. } => FunctionKind::Scalar,
            RoutineBody::Aggregate(_) => FunctionKind::Aggregate,
            RoutineBody::Table { .. } => FunctionKind::Table,
        }
    }

    #[inline]
    pub fn signature(&self) -> Signature<'_> {
        let Self { result, strict, volatility, .. } = *self;
        let operator = self.operator.is_some();
        Signature { name: &self.name, operator, args: &self.args, variadic: false, result, strict, volatility }
    }
}

/// Calls a function for each element of an array, for [`RoutineBody::EachElement`]. The result has the dimensions of
/// the first argument.
pub(super) fn each_element(
    function: &FunctionRef,
    result: DataType,
    context: &EvalContext,
    args: &[Datum],
) -> Result<Datum> {
    let (Some(Datum::Array(array)), Some(element)) = (args.first(), result.element()) else {
        return Err(SqlError::internal("a cast of elements is applied to a value that is no array"));
    };
    let mut converted = Parts::with_capacity(array.elements.len())?;
    let mut args = args.to_vec();
    for given in &array.elements {
        args[0] = given.clone();
        let is_skipped = given.is_null() && function.is_strict();
        let value = if is_skipped { Datum::Null } else { function.call(context, &args, function.args())? };
        converted.push(value)?;
    }
    converted.into_array(element, array.dimensions.clone())
}

impl std::fmt::Debug for Routine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}#{}", self.name, self.oid)
    }
}

/// The state of a user-defined aggregate over one group.
pub(crate) struct UserAggregate {
    steps: Arc<AggregateSteps>,
    state: Datum,
    /// Whether the initial state has been read.
    has_begun: bool,
    /// Whether the state is still waiting for its first value. A strict transition function without an initial state
    /// starts from the first row's value.
    awaits_value: bool,
}

impl UserAggregate {
    pub fn new(steps: &Arc<AggregateSteps>) -> Self {
        let awaits_value = steps.initial.is_none() && steps.transition.is_strict();
        Self { steps: Arc::clone(steps), state: Datum::Null, has_begun: false, awaits_value }
    }

    /// Reads the initial state, unless that has been done.
    fn begin(&mut self, context: &ValueContext) -> Result<()> {
        if !self.has_begun
            && let Some(initial) = &self.steps.initial
        {
            let state_type = self.steps.types[0];
            self.state = crate::text::parse(initial, state_type, context)?;
            // No cast checks the initial state, and it can become the result.
            context.check_domain(&self.state, state_type)?;
        }
        self.has_begun = true;
        Ok(())
    }
}

/// Calls a function of a user-defined aggregate. The aggregate has the reach of a routine, although its state gets only values.
fn call_step(step: &FunctionRef, context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
    match step.reach() {
        Reach::Values => step.call_with_values(context, args, types),
        _ => step.call(&context.widened(), args, types),
    }
}

impl AggregateState for UserAggregate {
    fn update(&mut self, context: &ValueContext, args: &[Datum]) -> Result<()> {
        self.begin(context)?;
        let AggregateSteps { transition, types, .. } = &*self.steps;
        if transition.is_strict() {
            if args.iter().any(Datum::is_null) {
                return Ok(());
            }
            if std::mem::take(&mut self.awaits_value) {
                self.state = args.first().cloned().unwrap_or_default();
                return Ok(());
            }
            if self.state.is_null() {
                return Ok(());
            }
        }
        let values: Vec<Datum> = std::iter::once(std::mem::take(&mut self.state)).chain(args.iter().cloned()).collect();
        self.state = call_step(transition, context, &values, types)?;
        Ok(())
    }

    fn finish(&mut self, context: &ValueContext) -> Result<Datum> {
        self.begin(context)?;
        let AggregateSteps { finish: Some(finish), final_extra, types, .. } = &*self.steps else {
            return Ok(self.state.clone());
        };
        let mut values = vec![self.state.clone()];
        values.resize(if *final_extra { types.len() } else { 1 }, Datum::Null);
        if finish.is_strict() && values.iter().any(Datum::is_null) {
            return Ok(Datum::Null);
        }
        call_step(finish, context, &values, &types[..values.len()])
    }

    fn resumable(&self) -> bool {
        true
    }

    fn memory_bytes(&self) -> usize {
        64 + self.state.heap_bytes()
    }
}

/// The state that the session keeps from one call of a routine to the next, for one place in one execution of a plan.
#[derive(Default)]
pub struct RoutineSite(pub Option<Box<dyn std::any::Any + Send>>);
