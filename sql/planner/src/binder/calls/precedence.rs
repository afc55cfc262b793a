//! The choice between the built-in meaning of a call and the user's routines of the same name.
//!
//! The registry of functions has other signatures than PostgreSQL, and knows neither the names of parameters nor VARIADIC arrays. If it
//! decided alone, any role that can create a routine in the search path could capture a call such as `date(now())`.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlState};
use alluvium_catalog::{PG_CATALOG_OID, VisibleFunctions, system};
use alluvium_syntax::ast;
use alluvium_types::cast::{CastContext as Context, can_cast};
use alluvium_types::functions::framework::oids::unlisted_signatures;
use alluvium_types::functions::framework::variadic::variadic_function;
use alluvium_types::functions::system::replication::takes_variadic_array;
use alluvium_types::functions::{FunctionKind, Overloads, Routine};
use alluvium_types::{BaseType, Category, DataType};

use super::routine_choice::{Fitting, is_exact};
use super::{named_args, reserved_names};
use crate::binder::Binder;

/// The kind of function that PostgreSQL would choose for a call.
#[derive(Clone, Copy)]
pub(super) enum Precedence {
    /// A built-in function, or a cast.
    Builtin,
    /// One of the user's routines.
    Routine,
}

/// The best candidate for a call among PostgreSQL's signatures and the user's routines.
enum Selected {
    Builtin,
    /// A user's routine that has exactly the types of the arguments.
    ExactRoutine,
    /// A user's routine that needs casts, and has no polymorphic parameter.
    FixedRoutine,
    PolymorphicRoutine,
    /// No candidate fits, or the call is ambiguous.
    Neither,
}

fn has_polymorphic(declared: &[DataType]) -> bool {
    declared.iter().any(|data_type| data_type.base.is_polymorphic())
}

/// Whether PostgreSQL has functions of this name that take arguments, and all of them are polymorphic.
fn is_only_polymorphic(name: &str) -> bool {
    let mut signatures = system::signatures_of_function(name).filter(|(_, declared)| !declared.is_empty()).peekable();
    signatures.peek().is_some() && signatures.all(|(_, declared)| has_polymorphic(&declared))
}

/// Whether the registry has a function of this name.
pub(super) fn is_builtin_name(name: &str) -> bool {
    let builtin = Overloads::builtin(name);
    [FunctionKind::Scalar, FunctionKind::Aggregate, FunctionKind::Table].into_iter().any(|kind| builtin.has(kind))
}

/// Whether the registry has a function that takes these arguments. If it has several, the call must fail rather than reach a user's routine.
fn is_taken_by_builtin(name: &str, types: &[DataType]) -> bool {
    !Overloads::builtin(name).choose(types).is_err_and(|error| error.state() == SqlState::UNDEFINED_FUNCTION)
}

/// Whether a call has neither named arguments nor the keyword VARIADIC.
pub(super) fn is_positional(call: &ast::Call) -> bool {
    !call.variadic && call.args.iter().all(|arg| arg.name.is_none())
}

/// Returns the types that a signature of PostgreSQL declares for `count` positional arguments, or `None` if it takes another number.
fn spread(name: &str, mut declared: Vec<DataType>, count: usize) -> Option<Vec<DataType>> {
    // The options of the functions that read a slot may be omitted.
    let may_be_empty = takes_variadic_array(name, declared.len());
    let is_variadic =
        may_be_empty || variadic_function(name).is_some_and(|function| function.args().len() == declared.len());
    // A signature shows a VARIADIC parameter as an array, but a call without the keyword passes its elements.
    if is_variadic
        && declared.len() <= count + usize::from(may_be_empty)
        && let Some(element) = declared.last().and_then(|array| array.element())
    {
        declared.pop();
        declared.resize(count, element);
    }
    (declared.len() == count).then_some(declared)
}

impl<'c> Binder<'c> {
    /// Decides between the built-in meaning of a call and the user's routines. Returns `None` if the ordinary selection is to decide.
    ///
    /// `first_exact` is the position in `visible` of the first routine that has exactly the types of the arguments.
    pub(super) fn precedence(
        &self,
        call: &ast::Call,
        visible: &VisibleFunctions<'c>,
        types: &[DataType],
        fitting: &[Fitting<'c>],
        first_exact: Option<usize>,
    ) -> Option<Precedence> {
        let name = &call.name.0.name;
        let builtins_at = visible.builtins_at.filter(|_| !call.name.0.is_qualified())?;
        let target = self.type_of_call(name);
        let by_names = if is_positional(call) { Vec::new() } else { reserved_names::declared_types(call) };
        let is_builtin = target.is_some() || is_builtin_name(name) || !by_names.is_empty();
        if first_exact.is_some_and(|at| at < builtins_at) || !is_builtin {
            return None;
        }
        let select = |reserved: Vec<Vec<DataType>>| match first_exact {
            _ if reserved.iter().any(|declared| is_exact(declared, types)) => Selected::Builtin,
            Some(_) => Selected::ExactRoutine,
            None => self.select_as_postgres(name, types, reserved, fitting, builtins_at),
        };
        if !is_positional(call) {
            // The ordinary selection offers no built-in function to such a call, so a user's routine must be the best to be chosen.
            let reserved = match self.declared_as_written(call, types) {
                Ok(Some(declared)) => vec![declared],
                Err(error) if error.state() == SqlState::AMBIGUOUS_FUNCTION => return Some(Precedence::Builtin),
                _ if by_names.is_empty() => return None,
                _ => by_names,
            };
            return matches!(select(reserved), Selected::Builtin | Selected::Neither).then_some(Precedence::Builtin);
        }
        let reserved = self.signatures_of_postgres(name).filter_map(|declared| spread(name, declared, types.len()));
        match select(reserved.collect()) {
            // A user's routine may stand in for a function that only PostgreSQL has.
            Selected::Builtin if target.is_some() || is_taken_by_builtin(name, types) => {
                return Some(Precedence::Builtin);
            }
            // The registry counts a polymorphic function as an exact match, which PostgreSQL does not.
            Selected::FixedRoutine if target.is_none() && is_only_polymorphic(name) => {
                return Some(Precedence::Routine);
            }
            _ => {}
        }
        // A cast precedes all routines that do not match exactly.
        let (None, Some(to), [from], [argument]) = (first_exact, target, types, &call.args[..]) else { return None };
        let is_cast = if from.is_unknown() {
            matches!(argument.value.kind, ast::ExprKind::Literal(_)) || to.category() == Category::String
        } else {
            !from.is_record() && can_cast(*from, to, Context::Explicit)
        };
        is_cast.then_some(Precedence::Builtin)
    }

    /// Returns the types that the best built-in function declares for the arguments of a call that is not positional, in their written
    /// order. Returns `None`, or the error of the selection, if no built-in function takes the call.
    fn declared_as_written(&self, call: &ast::Call, types: &[DataType]) -> Result<Option<Vec<DataType>>> {
        let name = &call.name.0.name;
        let arranged = named_args::positional(name, &call.args)?;
        let position = |arg: &ast::Argument| arranged.iter().position(|own| std::ptr::eq(*own, &arg.value));
        let Some(positions) = call.args.iter().map(position).collect::<Option<Vec<usize>>>() else { return Ok(None) };
        // An omitted argument fits any type.
        let mut given = vec![DataType::UNKNOWN; arranged.len()];
        for (at, data_type) in positions.iter().zip(types) {
            given[*at] = *data_type;
        }
        let builtin = Overloads::builtin(name).casting(self.implicit_casts());
        let declared = if call.variadic && !takes_variadic_array(name, given.len()) {
            let Some(function) = variadic_function(name).filter(|found| found.args().len() == given.len()) else {
                return Ok(None);
            };
            let mut declared = function.args().to_vec();
            if let Some(last) = declared.last_mut().filter(|last| last.base != BaseType::Any) {
                *last = last.to_array();
            }
            declared
        } else if let Some(resolved) = builtin.table_function(&given)? {
            resolved.function.args().to_vec()
        } else if builtin.has(FunctionKind::Scalar) {
            builtin.function(&given)?.function.args().to_vec()
        } else {
            builtin.aggregate(&given)?.function.args().to_vec()
        };
        let declared_type = |(arg, at): (&ast::Argument, &usize)| {
            let by_name = arg.name.as_ref().and_then(|parameter| named_args::type_of_parameter(name, &parameter.name));
            // The last parameter of a variadic function stands for all further arguments.
            by_name.or(declared.get(*at).or(declared.last()).copied())
        };
        Ok(call.args.iter().zip(&positions).map(declared_type).collect())
    }

    /// Returns the argument types of PostgreSQL's functions with a name, whether or not the registry has them.
    fn signatures_of_postgres(&self, name: &str) -> impl Iterator<Item = Vec<DataType>> {
        let catalog = &self.context.catalog;
        let listed = Vec::from_iter(system::signatures_of_function(name));
        let in_pg_catalog = catalog
            .built_in_functions_in(PG_CATALOG_OID)
            .filter_map(move |oid| listed.iter().find(|(own, _)| *own == oid).map(|(_, declared)| declared.clone()));
        let exists = |data_type: &DataType| catalog.schema_of_builtin(data_type.extension()).is_some();
        let unlisted = unlisted_signatures(name).filter(move |declared| declared.iter().all(exists));
        in_pg_catalog.chain(unlisted)
    }

    /// Selects among the user's routines and the `reserved` signatures, which stand at the position `builtins_at` of the search path.
    /// This decides the calls with literals, domains and implicit casts.
    fn select_as_postgres(
        &self,
        name: &str,
        types: &[DataType],
        reserved: Vec<Vec<DataType>>,
        fitting: &[Fitting<'c>],
        builtins_at: usize,
    ) -> Selected {
        let Some((.., example)) = fitting.first() else { return Selected::Neither };
        // The selection reads only the argument types of a routine.
        let with_types = |args| Arc::new(Routine { args, ..example.function.declared_call() });
        let of_user = |(_, declared, _): &Fitting<'_>| with_types(declared.clone());
        let reserved = Vec::from_iter(reserved.into_iter().map(with_types));
        let (before, after) = fitting.split_at(fitting.partition_point(|(at, ..)| *at < builtins_at));
        let mut overloads = Overloads::new(name).casting(self.implicit_casts());
        for routine in before.iter().map(of_user).chain(reserved.iter().cloned()).chain(after.iter().map(of_user)) {
            overloads.push(&routine);
        }
        match overloads.choose(types) {
            Ok(Some(chosen)) if reserved.iter().any(|own| Arc::ptr_eq(own, &chosen)) => Selected::Builtin,
            Ok(Some(chosen)) if has_polymorphic(&chosen.args) => Selected::PolymorphicRoutine,
            Ok(Some(_)) => Selected::FixedRoutine,
            Ok(None) | Err(_) => Selected::Neither,
        }
    }
}
