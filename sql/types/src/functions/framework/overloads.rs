//! [`Overloads`]: the functions or operators of one name that a call can see. Every call by name is resolved through it.

use std::borrow::Cow;
use std::sync::Arc;

use alluvium_base::error::Result;

use super::registry;
use super::resolve::{self, Overload, Resolved};
use crate::DataType;
use crate::functions::{
    AggregateRef, Builtin, FunctionKind, FunctionRef, Routine, Signature, TableFunctionRef, ValueContext,
};

/// The candidates for a call, in the order of the search path. Of two with the same argument types, the first hides the other.
pub struct Overloads<'a> {
    name: &'a str,
    routines: Vec<Arc<Routine>>,
    /// The number of routines that come before the built-in functions; `None` if those are not visible.
    builtins_at: Option<usize>,
    /// The context that provides the names of user-defined types for error messages.
    names: Option<&'a ValueContext>,
    /// The pairs of types between which users have made casts implicit.
    casts: Vec<(DataType, DataType)>,
}

impl<'a> Overloads<'a> {
    /// Creates an empty set of candidates for a name.
    pub fn new(name: &'a str) -> Self {
        Self { name, routines: Vec::new(), builtins_at: None, names: None, casts: Vec::new() }
    }

    /// Creates a set of only the built-in candidates. This is for calls that the server generates, which the search
    /// path must not redirect.
    pub fn builtin(name: &'a str) -> Self {
        Self { builtins_at: Some(0), ..Self::new(name) }
    }

    /// Makes errors name user-defined types. Needed wherever a client may see them.
    #[must_use]
    pub fn naming(self, context: &'a ValueContext) -> Self {
        Self { names: Some(context), ..self }
    }

    /// Lets arguments be converted by these user-defined casts, each a source and a target type.
    #[must_use]
    pub fn casting(self, casts: Vec<(DataType, DataType)>) -> Self {
        Self { casts, ..self }
    }

    /// Appends the built-in functions, unless they are there.
    pub fn push_builtins(&mut self) {
        self.builtins_at.get_or_insert(self.routines.len());
    }

    /// Adds a user-defined routine to the candidates.
    pub fn push(&mut self, routine: &Arc<Routine>) {
        self.routines.push(Arc::clone(routine));
    }

    /// Whether the built-in functions are visible.
    pub fn has_builtins(&self) -> bool {
        self.builtins_at.is_some()
    }

    /// Returns whether any candidate is a user-defined routine.
    pub fn has_routines(&self) -> bool {
        !self.routines.is_empty()
    }

    /// Whether a candidate is of this kind.
    pub fn has(&self, kind: FunctionKind) -> bool {
        self.routines.iter().any(|routine| routine.kind() == kind)
            || self.builtins_at.is_some()
                && match kind {
                    FunctionKind::Scalar => !registry::functions(self.name).is_empty(),
                    FunctionKind::Aggregate => !registry::aggregates(self.name).is_empty(),
                    FunctionKind::Table => !registry::table_functions(self.name).is_empty(),
                }
    }

    /// Returns the routine that best matches the arguments, or `None` if a built-in function matches best. Fails with
    /// 42883 if nothing matches, and with 42725 if the call is ambiguous.
    pub fn choose(&self, args: &[DataType]) -> Result<Option<Arc<Routine>>> {
        let builtins = (registry::aggregates(self.name).iter().map(AnyKind::of))
            .chain(registry::table_functions(self.name).iter().map(AnyKind::of))
            .chain(registry::functions(self.name).iter().map(AnyKind::of));
        let all = self.visible(builtins, |routine| Some(AnyKind(Some(routine), routine.signature())));
        Ok(resolve::function(&all, self.name, args, self.names, &self.casts)?.function.0.cloned())
    }

    /// Resolves a call of a scalar function. Fails with 42883 if nothing matches, and with 42725 if the call is
    /// ambiguous.
    pub fn function(&self, args: &[DataType]) -> Result<Resolved<FunctionRef>> {
        resolve::function(&self.candidates(registry::functions(self.name)), self.name, args, self.names, &self.casts)
    }

    /// Resolves an operator. `left` is `None` for a prefix operator. Fails with 42883 if nothing matches, and with
    /// 42725 if the call is ambiguous.
    pub fn operator(&self, left: Option<DataType>, right: DataType) -> Result<Resolved<FunctionRef>> {
        resolve::operator(
            &self.candidates(registry::operators(self.name)),
            self.name,
            left,
            right,
            self.names,
            &self.casts,
        )
    }

    /// Resolves a call of an aggregate. Fails with 42883 if nothing matches, and with 42725 if the call is ambiguous.
    pub fn aggregate(&self, args: &[DataType]) -> Result<Resolved<AggregateRef>> {
        resolve::function(&self.candidates(registry::aggregates(self.name)), self.name, args, self.names, &self.casts)
    }

    /// Resolves a call of a set-returning function. Returns `None` if the call refers to another kind of function.
    /// Fails with 42883 if nothing matches.
    pub fn table_function(&self, args: &[DataType]) -> Result<Option<Resolved<TableFunctionRef>>> {
        if !self.has(FunctionKind::Table) {
            return Ok(None);
        }
        let resolved = resolve::function(
            &self.candidates(registry::table_functions(self.name)),
            self.name,
            args,
            self.names,
            &self.casts,
        );
        resolved.map(Some).map_err(|_| resolve::undefined_function(self.name, args, self.names))
    }

    /// The visible candidates of one kind.
    fn candidates<F: Builtin>(&self, builtins: &'static [FunctionRef<F>]) -> Cow<'static, [FunctionRef<F>]> {
        if self.routines.is_empty() && self.builtins_at.is_some() {
            return Cow::Borrowed(builtins);
        }
        Cow::Owned(self.visible(builtins.iter().cloned(), FunctionRef::routine))
    }

    /// Merges built-in functions and routines, and drops those that are hidden.
    fn visible<'s, T: Overload>(
        &'s self,
        builtins: impl Iterator<Item = T>,
        of_routine: impl Fn(&'s Arc<Routine>) -> Option<T>,
    ) -> Vec<T> {
        let (before, after) = self.routines.split_at(self.builtins_at.unwrap_or(0));
        let builtins = builtins.filter(|_| self.builtins_at.is_some());
        let in_order = before.iter().filter_map(&of_routine).chain(builtins);
        let mut visible: Vec<T> = Vec::new();
        for candidate in in_order.chain(after.iter().filter_map(&of_routine)) {
            if !visible.iter().any(|earlier| has_same_arguments(earlier.signature(), candidate.signature())) {
                visible.push(candidate);
            }
        }
        // Selection takes the first candidate that needs no cast, so fixed signatures must precede open ones.
        visible.sort_by_key(|candidate| {
            let Signature { args, variadic, .. } = candidate.signature();
            variadic || args.iter().any(|arg| arg.base.is_polymorphic())
        });
        visible
    }
}

fn has_same_arguments(a: Signature<'_>, b: Signature<'_>) -> bool {
    a.variadic == b.variadic && a.args == b.args
}

/// A candidate in a selection among functions of all kinds.
#[derive(Clone)]
struct AnyKind<'a>(Option<&'a Arc<Routine>>, Signature<'a>);

impl<'a> AnyKind<'a> {
    fn of<F: Builtin>(function: &'a FunctionRef<F>) -> Self {
        Self(None, function.signature())
    }
}

impl Overload for AnyKind<'_> {
    fn signature(&self) -> Signature<'_> {
        self.1
    }

    fn is_builtin(&self) -> bool {
        self.0.is_none()
    }
}
