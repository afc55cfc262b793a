//! Calls of PL/pgSQL: DO blocks and routines.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Function, Oid};
use alluvium_executor::TriggerCall;
use alluvium_planner::dependencies::PlanEnvironment;
use alluvium_plpgsql::{Call, Declaration, Emit, Host, Instance, Parameter, Program, RoutineKind, Types};
use alluvium_syntax::ast::Do;
use alluvium_types::functions::Volatility;
use alluvium_types::{BaseType, DataType, Datum, Row};
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::{Nested, Snapshot};
use crate::routines::Invocation;
use crate::routines::frame::in_routine;
use crate::runner::Runner;

/// The maximum number of routines whose plans a session caches.
const MAX_ROUTINES: usize = 4096;
/// The maximum number of combinations of argument types and search path for which a session caches the plans of one
/// routine.
const MAX_INSTANCES: usize = 16;

/// A routine instance, and the environment whose search path resolved the types of its variables. The instance is not
/// used with another search path, because the checks of a domain that one role has put on its path must not run for
/// another role.
type KeptInstance = (Arc<PlanEnvironment>, Arc<Instance>);

/// The instances of PL/pgSQL routines that a session has called, by routine and result type.
type InstanceMap = Mutex<HashMap<(Oid, DataType), Vec<KeptInstance>>>;

fn is_trigger(function: &Function) -> bool {
    matches!(function.result.base, BaseType::Trigger | BaseType::EventTrigger)
}

/// The parsed body of this version of a routine.
fn program_of(function: &Function) -> Result<Arc<Program>> {
    function.compiled.get_or_compute(|| {
        if function.result.base == BaseType::EventTrigger && !function.parameters.is_empty() {
            let message = "event trigger functions cannot have declared arguments";
            return Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message));
        }
        if is_trigger(function) && !function.parameters.is_empty() {
            let hint = "The arguments of the trigger can be accessed through TG_NARGS and TG_ARGV instead.";
            let message = "trigger functions cannot have declared arguments";
            return Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message).with_hint(hint));
        }
        let (kind, result) = match function.result.base {
            _ if function.kind == alluvium_catalog::RoutineKind::Procedure => (RoutineKind::Procedure, function.result),
            BaseType::Trigger => (RoutineKind::Trigger, DataType::RECORD),
            BaseType::EventTrigger => (RoutineKind::EventTrigger, DataType::VOID),
            _ => (RoutineKind::Function, function.result),
        };
        let parameter = |declared: &alluvium_catalog::Parameter| Parameter {
            name: declared.name.clone(),
            is_input: declared.mode.is_input(),
            is_output: declared.mode.is_output(),
        };
        let name = function.name.clone();
        let parameters = function.parameters.iter().map(parameter).collect();
        let declaration = Declaration { name, kind, parameters, result, returns_set: function.returns_set };
        Program::parse(&function.source, declaration)
    })
}

/// Calls a trigger function of the catalog. Returns the row that a BEFORE or INSTEAD OF trigger has chosen.
pub(crate) fn run_trigger_function(runner: &Runner, call: &TriggerCall<'_>) -> Result<Option<Row>> {
    let function = runner.context.catalog()?.function(call.trigger.function).cloned();
    let function = function.ok_or_else(|| SqlError::internal("the function of a trigger does not exist"))?;
    let snapshot = match function.volatility {
        Volatility::Volatile => Snapshot::PerStatement,
        _ => Snapshot::Caller(call.statement.cloned()),
    };
    // The result of any other trigger has no effect.
    let chooses_row = call.trigger.for_each_row && call.trigger.timing != alluvium_catalog::TriggerTiming::After;
    let returned = in_routine(&runner.context, &function, || {
        let mut nested = Nested::new(runner.clone(), call.eval, snapshot);
        let instance = nested.instance(&function, &[], DataType::row_of(call.table.oid), None)?;
        let call =
            Call { arguments: &[], row_type: chooses_row.then_some(call.row_type), trigger: Some(call), event: None };
        instance.call(&mut nested, call, &mut |_| Err(SqlError::unsupported("a trigger function that returns a set")))
    })?;
    Ok(if let Datum::Record(record) = returned { Some(Arc::unwrap_or_clone(record).values) } else { None })
}

/// Calls the function of an event trigger with TG_EVENT and TG_TAG.
pub(crate) fn run_event_trigger_function(runner: &Runner, function: &Function, event: [&str; 2]) -> Result<()> {
    let snapshot = match function.volatility {
        Volatility::Volatile => Snapshot::PerStatement,
        _ => Snapshot::Caller(None),
    };
    let eval = runner.context.eval_context();
    let call = Call { event: Some(event), ..Call::default() };
    in_routine(&runner.context, function, || {
        let mut nested = Nested::new(runner.clone(), &eval, snapshot);
        let instance = nested.instance(function, &[], DataType::VOID, None)?;
        instance
            .call(&mut nested, call, &mut |_| Err(SqlError::unsupported("a trigger function that returns a set")))
            .map(drop)
    })
}

impl Nested<'_> {
    fn new_instance(&self, function: &Function, types: Types) -> Result<Instance> {
        let signature = self.catalog()?.function_signature(function.oid, &self.search_path());
        let signature = signature.unwrap_or_else(|| function.name.clone());
        Instance::new(program_of(function)?, signature, function.oid, types, self)
    }

    /// Returns the session's instance of a PL/pgSQL routine, specialized for these parameter and result types.
    fn instance(
        &self,
        function: &Function,
        parameters: &[DataType],
        result: DataType,
        collation: Option<alluvium_catalog::Oid>,
    ) -> Result<Arc<Instance>> {
        let program = program_of(function)?;
        let key = (function.oid, result);
        let instances = self.runner.context.caches.instances.get_or_compute(|| Ok(InstanceMap::default()))?;
        let environment = self.runner.context.environment();
        let is_wanted = |(made_in, known): &&KeptInstance| {
            (Arc::ptr_eq(made_in, &environment) || made_in.search_path == environment.search_path)
                && known.is_for(&program, parameters, result, collation)
        };
        let known = instances.lock().get(&key).and_then(|known| Some(known.iter().find(is_wanted)?.1.clone()));
        if let Some(known) = known
            && known.is_current(&self.catalog()?, self)
        {
            return Ok(known);
        }
        let instance =
            Arc::new(self.new_instance(function, Types { parameters: parameters.to_vec(), result, collation })?);
        let mut instances = instances.lock();
        if instances.len() >= MAX_ROUTINES {
            instances.clear();
        }
        let known = instances.entry(key).or_default();
        known.retain(|known| known.1.is_of(&program) && !is_wanted(&known));
        known.truncate(MAX_INSTANCES - 1);
        known.insert(0, (Arc::clone(&environment), instance.clone()));
        Ok(instance)
    }

    /// Runs a function or procedure in PL/pgSQL.
    pub fn call_plpgsql(&mut self, invocation: &Invocation<'_>, emit: Emit<'_>) -> Result<Datum> {
        let call = Call { arguments: invocation.args, row_type: invocation.call.row_type.as_ref(), ..Call::default() };
        self.instance_for(invocation)?.call(self, call, emit)
    }

    /// Returns the instance that serves a call of a function or procedure in PL/pgSQL.
    pub fn instance_for(&self, invocation: &Invocation<'_>) -> Result<Arc<Instance>> {
        let Invocation { function, call, .. } = *invocation;
        if is_trigger(function) {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "trigger functions can only be called as triggers",
            )
            .add_context(format!("compilation of PL/pgSQL function \"{}\" near line 1", function.name)));
        }
        self.instance(function, &call.parameters, call.result, call.collation)
    }

    /// Checks the syntax of a PL/pgSQL body and the types of its variables.
    pub fn validate_plpgsql(&self, function: &Function) -> Result<()> {
        self.trial_instance(function, None)?.check_shadowing(self)
    }

    /// Creates a routine instance for no particular call, in which polymorphic types are taken as integers. `table` is
    /// the table of a trigger.
    pub fn trial_instance(&self, function: &Function, table: Option<Oid>) -> Result<Instance> {
        let concrete = |declared: DataType| match declared.base {
            BaseType::Trigger | BaseType::EventTrigger => table.map_or(DataType::RECORD, DataType::row_of),
            BaseType::AnyArray | BaseType::AnyCompatibleArray => DataType::INT4.to_array(),
            base if base.is_polymorphic() => DataType::INT4,
            _ => declared,
        };
        let parameters = function.parameters.iter().map(|parameter| concrete(parameter.data_type)).collect();
        self.new_instance(function, Types { parameters, result: concrete(function.result), collation: None })
    }

    /// Runs a DO statement of the query string `source`.
    pub fn run_do(&mut self, code: &Do, source: &str) -> Result<()> {
        match code.language.as_deref() {
            None | Some("plpgsql") => {
                self.runner.context.catalog()?.require_language(self.runner.context.role(), "plpgsql")?;
            }
            Some(name @ ("sql" | "internal" | "c")) => {
                let message = format!("language \"{name}\" does not support inline code execution");
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            Some(name) => {
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("language \"{name}\" does not exist")));
            }
        }
        let declaration = Declaration::inline();
        let signature = declaration.name.clone();
        let types = Types { parameters: Vec::new(), result: DataType::VOID, collation: None };
        let instance = Program::parse(&self.runner.context.conforming(&code.body), declaration)
            .and_then(|program| Instance::new(Arc::new(program), signature, 0, types, self))
            .map_err(|error| in_source(error, source))?;
        Arc::new(instance).call(self, Call::default(), &mut |_| Ok(())).map(drop)
    }
}

/// Converts the position of an error within a routine body to a position in the query string, which contains the body
/// as a string constant.
pub(crate) fn in_source(error: SqlError, source: &str) -> SqlError {
    let Some((body, position)) = &error.fields().internal_query else { return error };
    let before: String = body.chars().take(*position as usize - 1).collect();
    let quoted = |text: &str| text.replace('\'', "''");
    let spellings = [(format!("${body}$"), before.clone()), (format!("'{}'", quoted(body)), quoted(&before))];
    let found = spellings.iter().find_map(|(constant, before)| {
        let start = source.find(constant).filter(|start| source.rfind(constant) == Some(*start))?;
        Some(source[..=start].chars().count() + before.chars().count() + 1)
    });
    match found {
        Some(position) => error.without_query().at(position as u32),
        None => error,
    }
}
