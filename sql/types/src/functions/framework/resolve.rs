//! Overload resolution: candidate selection as in PostgreSQL's manual, "Type Conversion", chapters 10.2 (operators),
//! 10.3 (functions) and 10.5 (UNION, CASE and related constructs).

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::name_groups::NameGroups;

use crate::cast::{CastContext, can_cast};
use crate::functions::extensions::postgis;
use crate::functions::{Builtin, FunctionRef, Polymorphic, Signature, ValueContext};
use crate::{BaseType, Category, DataType};

#[cfg(test)]
#[path = "resolve_tests.rs"]
mod tests;

/// A resolved call.
#[derive(Clone, Debug)]
pub struct Resolved<F> {
    pub function: F,
    /// The type that each argument must be coerced to.
    pub args: Vec<DataType>,
    /// Type of the result.
    pub result: DataType,
}

/// The source and target types of the user-defined casts that are implicit.
type Casts<'a> = &'a [(DataType, DataType)];

/// A candidate in overload resolution.
pub(crate) trait Overload: Clone {
    fn signature(&self) -> Signature<'_>;
    fn is_builtin(&self) -> bool;
}

impl<F: Builtin> Overload for FunctionRef<F> {
    fn signature(&self) -> Signature<'_> {
        FunctionRef::signature(self)
    }

    fn is_builtin(&self) -> bool {
        FunctionRef::is_builtin(self)
    }
}

/// Selects the function that a call refers to. Fails with 42883 if nothing matches, and with 42725 if the call is
/// ambiguous.
pub(crate) fn function<F: Overload>(
    candidates: &[F],
    name: &str,
    args: &[DataType],
    names: Option<&ValueContext>,
    casts: Casts<'_>,
) -> Result<Resolved<F>> {
    match select(candidates, args, names, casts) {
        Selection::One(resolved) => Ok(resolved),
        Selection::None => Err(undefined_function(name, args, names)),
        Selection::Ambiguous => Err(SqlError::new(
            SqlState::AMBIGUOUS_FUNCTION,
            format!("function {} is not unique", call_text(name, args, names)),
        )
        .with_hint("Could not choose a best candidate function. You might need to add explicit type casts.")),
    }
}

/// Selects an operator. `left` is `None` for a prefix operator. Fails with 42883 if nothing matches, and with 42725 if
/// the call is ambiguous.
pub(crate) fn operator(
    candidates: &[FunctionRef],
    symbol: &str,
    left: Option<DataType>,
    right: DataType,
    names: Option<&ValueContext>,
    casts: Casts<'_>,
) -> Result<Resolved<FunctionRef>> {
    let given: Vec<DataType> = left.into_iter().chain([right]).collect();
    let alike = match *given.as_slice() {
        [typed, untyped] | [untyped, typed] if untyped.is_unknown() => vec![typed; 2],
        _ => given.clone(),
    };
    if let Some(candidate) = of_domains(candidates, &alike, names) {
        return Ok(candidate.resolved(&given));
    }
    // An untyped operand is first taken to be of the other's type, without its modifier and its domain.
    let assumed: Vec<DataType> = match given.as_slice() {
        [left, right] if left.is_unknown() && !right.is_unknown() => vec![right.bare(), *right],
        [left, right] if right.is_unknown() && !left.is_unknown() => vec![*left, left.bare()],
        _ => given.clone(),
    };
    // An operator of all arrays yields to one that an extension declares for an array of its own type.
    let is_declared = |function: &FunctionRef| {
        function.args().iter().zip(&given).any(|(own, given)| own.extension().is_some() && own.same_type(*given))
    };
    if let Some(resolved) = exact(candidates, &assumed, names)
        && (assumed == given
            || !assumed[0].array
            || is_declared(&resolved.function)
            || !candidates.iter().any(is_declared))
    {
        return Ok(resolved);
    }
    let shown = || match given.as_slice() {
        [left, right] => format!("{} {symbol} {}", type_name(left, names), type_name(right, names)),
        [right] => format!("{symbol} {}", type_name(right, names)),
        _ => symbol.to_owned(),
    };
    // An untyped operand of || is text rather than an array, whatever stands beside it.
    let untyped = given.iter().any(|data_type| data_type.is_unknown());
    let concatenation = is_text_concatenation(symbol, &given)
        .then(|| exact(candidates, &[DataType::TEXT, DataType::TEXT], None))
        .flatten();
    let selection =
        if untyped && concatenation.is_some() { Selection::None } else { select(candidates, &given, names, casts) };
    match selection {
        Selection::One(resolved) => Ok(resolved),
        Selection::None if let Some(resolved) = concatenation => Ok(resolved),
        Selection::None => {
            Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {}", shown())).with_hint(
                "No operator matches the given name and argument types. You might need to add explicit type casts.",
            ))
        }
        Selection::Ambiguous => {
            Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("operator is not unique: {}", shown()))
                .with_hint("Could not choose a best candidate operator. You might need to add explicit type casts."))
        }
    }
}

/// Returns whether the call is `text || anything` or `anything || text`, where the other operand is cast to text.
/// Arrays are excluded.
fn is_text_concatenation(symbol: &str, given: &[DataType]) -> bool {
    symbol == "||"
        && given.iter().any(|data_type| data_type.category() == Category::String || data_type.is_unknown())
        && !given.iter().any(|data_type| data_type.array)
}

/// The functions `pg_…` of PostgreSQL that do not exist here, grouped by the reason.
const ABSENT: NameGroups = NameGroups(include_str!("absent.txt"));

/// Creates the error for a call that matches no function. It is 0A000 for a function in `absent.txt`, and otherwise 42883.
pub(crate) fn undefined_function(name: &str, args: &[DataType], names: Option<&ValueContext>) -> SqlError {
    if name.starts_with("pg_")
        && let Some(reason) = ABSENT.heading_of(name)
    {
        return SqlError::unsupported(format!("function {name}")).with_detail(reason);
    }
    SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function {} does not exist", call_text(name, args, names)))
        .with_hint("No function matches the given name and argument types. You might need to add explicit type casts.")
}

fn call_text(name: &str, args: &[DataType], names: Option<&ValueContext>) -> String {
    let args: Vec<_> = args.iter().map(|data_type| type_name(data_type, names)).collect();
    format!("{name}({})", args.join(", "))
}

fn type_name(data_type: &DataType, names: Option<&ValueContext>) -> String {
    names.map_or_else(|| data_type.builtin_name(), |context| data_type.name(context))
}

enum Selection<F> {
    One(Resolved<F>),
    None,
    Ambiguous,
}

/// A candidate with the argument types that this call would coerce to.
struct Candidate<'f, F> {
    function: &'f F,
    wants: Vec<DataType>,
    result: DataType,
}

/// Returns the candidate that is declared for exactly the domains of the arguments. All other resolution steps treat a
/// domain as its base type.
fn of_domains<'f, F: Overload>(
    functions: &'f [F],
    given: &[DataType],
    names: Option<&ValueContext>,
) -> Option<Candidate<'f, F>> {
    if !given.iter().any(|data_type| data_type.has_domain()) {
        return None;
    }
    let oids = |types: &[DataType]| types.iter().map(|data_type| data_type.declared_oid()).collect::<Vec<_>>();
    let found =
        functions.iter().find(|function| !function.is_builtin() && oids(function.signature().args) == oids(given))?;
    candidate(found, given, names, &[])
}

fn exact<F: Overload>(functions: &[F], given: &[DataType], names: Option<&ValueContext>) -> Option<Resolved<F>> {
    // A polymorphic built-in function may stand for several of PostgreSQL's signatures. A user's is never an exact match.
    let may_be_exact =
        |function: &&F| function.is_builtin() || !function.signature().args.iter().any(|arg| arg.base.is_polymorphic());
    let has_types =
        |function: &&F| fixed_pairs(function.signature().args, given).all(|(want, given)| want.same_type(given));
    functions.iter().filter(has_types).filter(may_be_exact).find_map(|function| {
        let candidate = candidate(function, given, names, &[])?;
        let same = candidate.wants.iter().zip(given).all(|(want, given)| want.same_type(*given));
        same.then(|| candidate.resolved(given))
    })
}

/// Returns the declared types that no call changes, each with the given type. Most candidates fail on these, without any allocation.
fn fixed_pairs<'t>(declared: &'t [DataType], given: &'t [DataType]) -> impl Iterator<Item = (DataType, DataType)> + 't {
    let pairs = declared.iter().copied().zip(given.iter().copied());
    pairs.filter(|(want, _)| !want.base.is_polymorphic() && want.base != BaseType::Any)
}

/// The argument types of the candidate for `given`, polymorphic types resolved; `None` if it does not match.
fn candidate<'f, F: Overload>(
    function: &'f F,
    given: &[DataType],
    names: Option<&ValueContext>,
    casts: Casts<'_>,
) -> Option<Candidate<'f, F>> {
    let Signature { args, variadic, result, operator, .. } = function.signature();
    let arity_fits = if variadic { given.len() + 1 >= args.len() } else { args.len() == given.len() };
    if !arity_fits {
        return None;
    }
    // Operators are visible without their extension, and both `text` and `bytea` are implicitly cast to a shape.
    if operator
        && function.is_builtin()
        && postgis::is_operand(args[0])
        && !given.iter().copied().any(postgis::is_operand)
    {
        return None;
    }
    let fits = |want: DataType, given: DataType| {
        accepts(want, given)
            || casts.contains(&(given.bare(), want.bare()))
            || names.is_some_and(|context| context.is_inherited_row(given, want))
    };
    if !fixed_pairs(args, given).all(|(want, given)| fits(want, given)) {
        return None;
    }
    let declared = |position: usize| args.get(position).or(args.last()).copied();
    let positions: Option<Vec<DataType>> = (0..given.len()).map(declared).collect();
    let declared = positions?;
    let bindings = Polymorphic::bind(&declared, given, names.and_then(|context| context.types_for_ranges(given)))?;
    let is_open = |declared: &DataType| match declared.base {
        BaseType::AnyEnum => !bindings.knows_element(),
        BaseType::AnyRange | BaseType::AnyMultirange => function.is_builtin() && !bindings.knows_range(),
        _ => false,
    };
    if declared.iter().any(is_open) {
        // Untyped arguments do not tell which enum or range is meant.
        return None;
    }
    let wants: Vec<DataType> = declared.iter().zip(given).map(|(want, given)| bindings.fill(*want, *given)).collect();
    let fits = wants.iter().zip(given).all(|(want, given)| fits(*want, *given));
    let result = bindings.fill(result, DataType::TEXT);
    fits.then_some(Candidate { function, wants, result })
}

fn accepts(want: DataType, given: DataType) -> bool {
    // The vectors of the catalog are arrays under another name.
    if given.is_vector() && want.array && given.element().is_some_and(|element| element.base == want.base) {
        return true;
    }
    want.same_type(given) || given.is_unknown() || can_cast(given, want, CastContext::Implicit)
}

impl<F: Overload> Candidate<'_, F> {
    /// Whether the signature leaves the type of an argument open.
    fn is_polymorphic(&self, position: usize) -> bool {
        let args = self.function.signature().args;
        args.get(position).or(args.last()).is_some_and(|declared| declared.base.is_polymorphic())
    }

    /// Returns the category of the declared argument type, ignoring the type that it resolves to in this call.
    fn category(&self, position: usize) -> Category {
        if self.is_polymorphic(position) { Category::Pseudo } else { self.wants[position].category() }
    }

    fn resolved(self, given: &[DataType]) -> Resolved<F> {
        // An argument that already has the wanted type keeps its modifier; the rules of a domain are not asked for.
        let kept = |want: DataType, given: DataType| {
            let is_row = want.is_pseudo_record() && given.base == want.base && given.array == want.array;
            if is_row || want.same_type(given) { given.beneath() } else { want }
        };
        let args = self.wants.iter().zip(given).map(|(want, given)| kept(*want, *given));
        Resolved { function: self.function.clone(), args: args.collect(), result: self.result }
    }
}

/// Selects the best overload for the argument types, like PostgreSQL's `func_select_candidate`.
fn select<F: Overload>(
    functions: &[F],
    given: &[DataType],
    names: Option<&ValueContext>,
    casts: Casts<'_>,
) -> Selection<F> {
    if let Some(candidate) = of_domains(functions, given, names) {
        return Selection::One(candidate.resolved(given));
    }
    if let Some(resolved) = exact(functions, given, names) {
        return Selection::One(resolved);
    }
    let mut candidates: Vec<Candidate<'_, F>> =
        functions.iter().filter_map(|function| candidate(function, given, names, casts)).collect();
    // Variadic forms count only when no fixed one fits.
    if candidates.iter().any(|candidate| !candidate.function.signature().variadic) {
        candidates.retain(|candidate| !candidate.function.signature().variadic);
    }
    // A polymorphic argument fits, but is neither a match nor preferred.
    keep_best(&mut candidates, |candidate| {
        let same = |position: &usize| {
            !candidate.is_polymorphic(*position) && candidate.wants[*position].same_type(given[*position])
        };
        (0..given.len()).filter(same).count()
    });
    keep_best(&mut candidates, |candidate| {
        let preferred = |position: &usize| {
            let want = candidate.wants[*position];
            let given = given[*position];
            !candidate.is_polymorphic(*position)
                && (want.same_type(given) || want.category() == given.category() && want.is_preferred())
        };
        (0..given.len()).filter(preferred).count()
    });
    if candidates.len() > 1 {
        decide_unknowns(&mut candidates, given);
    }
    match candidates.len() {
        0 => Selection::None,
        1 => Selection::One(candidates.remove(0).resolved(given)),
        _ => Selection::Ambiguous,
    }
}

fn keep_best<F>(candidates: &mut Vec<Candidate<'_, F>>, score: impl Fn(&Candidate<'_, F>) -> usize) {
    if candidates.len() > 1 {
        let best = candidates.iter().map(&score).max().unwrap_or(0);
        candidates.retain(|candidate| score(candidate) == best);
    }
}

/// Narrows the candidates by the untyped arguments. It prefers the string category, or else the category that all
/// candidates agree on. Next it prefers that category's preferred type. Finally it tries the type that the typed
/// arguments share.
fn decide_unknowns<F: Overload>(candidates: &mut Vec<Candidate<'_, F>>, given: &[DataType]) {
    let unknown: Vec<usize> = (0..given.len()).filter(|position| given[*position].is_unknown()).collect();
    if unknown.is_empty() {
        return;
    }
    let mut chosen = Vec::new();
    for &position in &unknown {
        let categories: Vec<Category> = candidates.iter().map(|candidate| candidate.category(position)).collect();
        let category = if categories.contains(&Category::String) {
            Some(Category::String)
        } else {
            categories.iter().all(|category| *category == categories[0]).then_some(categories[0])
        };
        chosen.push(category);
    }
    if chosen.iter().all(Option::is_some) {
        let fits = |candidate: &Candidate<'_, F>| {
            unknown.iter().zip(&chosen).all(|(&position, category)| Some(candidate.category(position)) == *category)
        };
        if candidates.iter().any(fits) {
            candidates.retain(fits);
        }
        for &position in &unknown {
            if candidates.iter().any(|candidate| candidate.wants[position].is_preferred()) {
                candidates.retain(|candidate| candidate.wants[position].is_preferred());
            }
        }
    }
    if candidates.len() > 1 {
        let mut known = given.iter().filter(|data_type| !data_type.is_unknown());
        if let Some(first) = known.next()
            && known.all(|other| other.same_type(*first))
        {
            let fits = |candidate: &Candidate<'_, F>| {
                unknown.iter().all(|&position| {
                    accepts(candidate.wants[position], *first) && candidate.wants[position].same_type(*first)
                })
            };
            if candidates.iter().filter(|candidate| fits(candidate)).count() == 1 {
                candidates.retain(fits);
            }
        }
    }
}

/// Returns the common type of the branches of `construct` (CASE, UNION, VALUES, IN, COALESCE …), like PostgreSQL's
/// `select_common_type`. The result is text if all branches are untyped. Fails with 42804 if the types do not match.
pub fn common_type(types: &[DataType], construct: &str, context: &ValueContext) -> Result<DataType> {
    unify(types).map_err(|(a, b)| {
        let message = format!("{construct} types {} and {} cannot be matched", a.name(context), b.name(context));
        SqlError::new(SqlState::DATATYPE_MISMATCH, message)
    })
}

/// The common type, or the two types that do not match.
pub(crate) fn unify(types: &[DataType]) -> Result<DataType, (DataType, DataType)> {
    let Some(first) = types.first() else { return Ok(DataType::TEXT) };
    if types.iter().all(|data_type| data_type == first) && !first.is_unknown() {
        return Ok(*first);
    }
    let mut chosen: Option<DataType> = None;
    for data_type in
        types.iter().filter(|data_type| !data_type.is_unknown()).map(|data_type| data_type.outside_domain())
    {
        let data_type = &data_type;
        chosen = Some(match chosen {
            None => *data_type,
            Some(so_far) if so_far.same_type(*data_type) => {
                if so_far.modifier == data_type.modifier {
                    so_far
                } else {
                    so_far.with_modifier(-1)
                }
            }
            Some(so_far) => {
                let widens = can_cast(so_far, *data_type, CastContext::Implicit);
                let narrows = can_cast(*data_type, so_far, CastContext::Implicit);
                let is_comparable = match (so_far.array || so_far.is_vector(), data_type.array || data_type.is_vector())
                {
                    (true, true) => widens || narrows,
                    (false, false) => so_far.category() == data_type.category(),
                    _ => false,
                };
                if !is_comparable {
                    return Err((so_far, *data_type));
                }
                let other_wins = (so_far.array || !so_far.is_preferred()) && widens && !narrows;
                if other_wins { data_type.with_modifier(-1) } else { so_far.with_modifier(-1) }
            }
        });
    }
    // An untyped value is not fitted to the modifier of the others.
    let has_untyped = types.iter().any(|data_type| data_type.is_unknown());
    Ok(chosen.map_or(DataType::TEXT, |chosen| if has_untyped { chosen.with_modifier(-1) } else { chosen }))
}
