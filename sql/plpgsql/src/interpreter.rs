//! The state of one call, and the choice of a statement's implementation.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_executor::{Evaluator, TriggerCall};
use alluvium_syntax::ast::{PlKind, PlPlace, PlProgram, PlStatement, RaiseLevel};
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, RowType};

use crate::frame::Frame;
use crate::planned::Planned;
use crate::row_variables::ChangedVariables;
use crate::{Host, Instance};

/// A callback that receives each value of a set-returning routine.
pub type Emit<'a> = &'a mut dyn FnMut(Datum) -> Result<()>;

/// The inputs of one call.
#[derive(Clone, Copy, Default)]
pub struct Call<'a> {
    /// The values of the input parameters.
    pub arguments: &'a [Datum],
    /// The fields that a result of a row type must have, where they are known.
    pub row_type: Option<&'a Arc<RowType>>,
    /// The event that a trigger function is called for.
    pub trigger: Option<&'a TriggerCall<'a>>,
    /// TG_EVENT and TG_TAG, for the function of an event trigger.
    pub event: Option<[&'a str; 2]>,
}

/// A value with its type.
pub(crate) type Typed = (Datum, DataType);

/// The way in which a statement has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flow {
    Next,
    Exit(PlPlace),
    Continue(PlPlace),
    Return,
}

/// The settings `plpgsql.*` that apply while a body runs.
#[derive(Clone, Copy)]
pub(crate) struct Options {
    pub check_asserts: bool,
    pub print_strict_params: bool,
    pub too_many_rows: Option<RaiseLevel>,
    pub strict_multi_assignment: Option<RaiseLevel>,
}

impl Options {
    fn read(host: &dyn Host) -> Self {
        let is_on = |name| host.setting(name) == "on";
        Self {
            check_asserts: is_on("plpgsql.check_asserts"),
            print_strict_params: is_on("plpgsql.print_strict_params"),
            too_many_rows: Self::level_of("too_many_rows", host),
            strict_multi_assignment: Self::level_of("strict_multi_assignment", host),
        }
    }

    /// The level at which one of the extra checks reports, if it is enabled.
    pub fn level_of(check: &str, host: &dyn Host) -> Option<RaiseLevel> {
        let names = |item: &str| ["all", check].iter().any(|name| item.trim().eq_ignore_ascii_case(name));
        let levels = [("plpgsql.extra_errors", RaiseLevel::Exception), ("plpgsql.extra_warnings", RaiseLevel::Warning)];
        let is_listed = |setting: &str| host.setting(setting).split(',').any(names);
        levels.into_iter().find(|(setting, _)| is_listed(setting)).map(|(_, level)| level)
    }
}

/// The plans of a routine that have been found valid for a host, and the evaluator of their expressions.
pub struct Validated {
    plans: Vec<Option<Arc<Planned>>>,
    evaluator: Evaluator,
}

/// One running call.
pub(crate) struct Interpreter<'a> {
    pub host: &'a mut dyn Host,
    pub instance: &'a Instance,
    pub tree: &'a PlProgram,
    pub frame: &'a Frame,
    pub interrupt: Arc<Interrupt>,
    /// The value of each variable.
    pub values: Vec<Datum>,
    /// The plans that have been validated since the host's generation counter last changed.
    pub ready: &'a mut [Option<Arc<Planned>>],
    generation: u64,
    pub changed: ChangedVariables,
    pub evaluator: &'a mut Evaluator,
    /// ROW_COUNT.
    pub row_count: u64,
    /// The errors whose handlers are running, innermost last.
    pub caught: Vec<SqlError>,
    /// Whether the context of the error that is being raised names this call already.
    pub is_reraised: bool,
    /// The value of RETURN.
    pub returned: Option<Typed>,
    /// The fields that a result of a row type must have, if they are known.
    pub row_type: Option<&'a Arc<RowType>>,
    pub emit: Emit<'a>,
}

impl Instance {
    /// Runs the body. The values of a set go to `emit`, and the result is then NULL.
    pub fn call(self: &Arc<Self>, host: &mut dyn Host, call: Call<'_>, emit: Emit<'_>) -> Result<Datum> {
        self.call_with(&mut self.nothing_validated(host), host, call, emit)
    }

    /// Returns the state before the first call with a host.
    pub fn nothing_validated(&self, host: &dyn Host) -> Validated {
        Validated { plans: vec![None; self.program.tree.queries.len()], evaluator: Evaluator::new(host.eval()) }
    }

    /// Runs the body like [`Instance::call`], without validating again what earlier calls have. These must have had the same host, whose
    /// generation must still be 0.
    pub fn call_with(
        self: &Arc<Self>,
        validated: &mut Validated,
        host: &mut dyn Host,
        call: Call<'_>,
        emit: Emit<'_>,
    ) -> Result<Datum> {
        self.interpret(validated, host, call, emit, |interpreter| {
            let result = interpreter.statement(&self.program.tree.body).and_then(|_| interpreter.result());
            result.map_err(|error| interpreter.in_context(error))
        })
    }

    /// Sets up the interpreter for a new call of the routine, and passes it to `run`.
    #[inline]
    pub(crate) fn interpret<T>(
        self: &Arc<Self>,
        validated: &mut Validated,
        host: &mut dyn Host,
        call: Call<'_>,
        emit: Emit<'_>,
        run: impl FnOnce(&mut Interpreter<'_>) -> Result<T>,
    ) -> Result<T> {
        let values = self.initial_values(call, host)?;
        let frame = Arc::new(Frame::new(self.clone()));
        let tree = &self.program.tree;
        host.call_stack().push(frame.clone());
        let mut interpreter = Interpreter {
            instance: self,
            tree,
            frame: &frame,
            interrupt: host.interrupt().clone(),
            values,
            ready: &mut validated.plans,
            generation: 0,
            changed: ChangedVariables::default(),
            evaluator: &mut validated.evaluator,
            row_count: 0,
            caught: Vec::new(),
            is_reraised: false,
            returned: None,
            row_type: call.row_type,
            emit: &mut *emit,
            host: &mut *host,
        };
        run(&mut interpreter)
    }

    fn initial_values(&self, call: Call<'_>, host: &dyn Host) -> Result<Vec<Datum>> {
        let mut values = vec![Datum::Null; self.slots.len()];
        let found = self.program.found();
        let parameters = values.iter_mut().zip(&self.program.declaration.parameters);
        for ((value, _), argument) in parameters.filter(|(_, parameter)| parameter.is_input).zip(call.arguments) {
            *value = argument.clone();
        }
        for (value, slot) in values[..found].iter().zip(&self.slots) {
            if let (Datum::Record(argument), Some(row_type)) = (value, &slot.row_type) {
                crate::row_types::require_same_positions(&argument.row_type, row_type)?;
            }
        }
        values[found] = Datum::Bool(false);
        if let Some(trigger) = call.trigger {
            self.set_trigger_variables(trigger, &mut values[found + 1..], host)?;
        }
        if let Some([event, tag]) = call.event {
            values[found + 1] = Datum::text(event);
            values[found + 2] = Datum::text(tag);
        }
        Ok(values)
    }
}

impl Drop for Interpreter<'_> {
    fn drop(&mut self) {
        self.host.call_stack().pop();
    }
}

impl Interpreter<'_> {
    pub fn eval(&self) -> &EvalContext {
        self.host.eval()
    }

    pub fn options(&self) -> Options {
        let version = self.host.settings_version();
        let mut known = self.instance.options.lock();
        match *known {
            Some((read_at, options)) if read_at == version => options,
            _ => known.insert((version, Options::read(self.host))).1,
        }
    }

    /// Picks up changes that other code may have made. It is called after every operation that can run other code.
    pub fn refresh(&mut self) {
        let generation = self.host.refresh();
        if generation != self.generation {
            self.ready.fill(None);
            self.generation = generation;
            *self.evaluator = Evaluator::new(self.host.eval());
        }
    }

    /// Adds the current position to the context of an error.
    pub fn in_context(&mut self, error: SqlError) -> SqlError {
        if std::mem::take(&mut self.is_reraised) { error } else { error.add_context(self.frame.describe()) }
    }

    pub fn set_found(&mut self, found: bool) {
        self.values[self.instance.program.found()] = Datum::Bool(found);
    }

    pub fn statements(&mut self, statements: &[PlStatement]) -> Result<Flow> {
        alluvium_base::stack::check()?;
        self.interrupt.check()?;
        for statement in statements {
            match self.statement(statement)? {
                Flow::Next => {}
                flow => return Ok(flow),
            }
        }
        Ok(Flow::Next)
    }

    fn statement(&mut self, PlStatement { place, kind }: &PlStatement) -> Result<Flow> {
        self.frame.enter(*place);
        let done = match kind {
            PlKind::Block(block) => return self.block(block, *place),
            PlKind::If { branches, otherwise } => return self.choose(branches, Some(otherwise)),
            PlKind::Case { operand, branches, otherwise } => {
                return self.case(*operand, branches, otherwise.as_deref());
            }
            PlKind::Loop { kind, body } => return self.any_loop(kind, body, *place),
            PlKind::Exit { continues, target, condition } => return self.exit(*continues, *target, *condition),
            PlKind::Return(value) => return self.return_value(*value),
            PlKind::Null => Ok(()),
            PlKind::Assign { variable, steps, value } => self.assignment(*variable, steps, *value),
            PlKind::ReturnNext(value) => self.return_next(*value),
            PlKind::ReturnQuery(rows) => self.return_query(rows),
            PlKind::Raise(raise) => self.raise(raise),
            PlKind::Reraise => self.reraise(),
            PlKind::Assert { condition, message } => self.assert(*condition, *message),
            PlKind::Sql { statement, into } => self.sql(*statement, into.as_ref()),
            PlKind::Execute { statement, into } => self.execute(statement, into.as_ref()),
            PlKind::Perform(query) => self.perform(*query),
            PlKind::Call { statement, targets } => self.call(*statement, targets),
            PlKind::OpenBound { cursor, arguments } => self.open_bound(*cursor, arguments).map(drop),
            PlKind::Open { cursor, scroll, rows } => self.open(*cursor, *scroll, rows).map(drop),
            PlKind::Fetch { cursor, direction, targets } => self.fetch(*cursor, *direction, targets),
            PlKind::Close(cursor) => self.close(*cursor),
            PlKind::Diagnostics { stacked, items } => self.diagnostics(*stacked, items),
            PlKind::EndTransaction { commit, chain } => {
                self.host.end_transaction(*commit, *chain).map(|()| self.refresh())
            }
        };
        done.map(|()| Flow::Next)
    }
}
