//! The functions that the binder puts into expressions under a collation, and the built-in functions that depend on one.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::pattern::Classes;
use crate::collation::{Rule, case, like, map_elements, plain};
use crate::functions::extensions::EXTENSIONS;
use crate::functions::framework::define::{scalar, string, typed, unexpected};
use crate::functions::operators::text::prepare_ilike;
use crate::functions::{
    AggregateRef, AggregateState, Builtin, Comparison, FunctionRef, Intrinsic, PreparedFunction, ScalarFunction,
    ValueContext,
};
use crate::{BaseType, DataType as T, Datum};

const ANY: T = T::new(BaseType::Any);

/// The internal function that computes the sort key of a value under the collation in its second argument.
pub static SORT_KEY: ScalarFunction = scalar("sort key", &[ANY, T::BYTEA], T::BYTEA, |_, args| {
    Rule::of(&args[1]).ok_or_else(|| unexpected(&args[1]))?.apply(&args[0])
});

/// The internal function that recovers the original value from a result of [`SORT_KEY`].
pub static KEY_VALUE: ScalarFunction = scalar("key value", &[T::BYTEA], ANY, |_, args| Ok(plain(&args[0])));

/// The function that raises 42P22 for an operand without a collation. The second argument names the operation.
pub static INDETERMINATE: ScalarFunction =
    scalar("indeterminate collation", &[ANY, T::TEXT], ANY, |_, args| Err(indeterminate(string(&args[1])?)));

/// The function that raises 0A000 for an operand with a nondeterministic collation. The second argument names the
/// operation.
pub static NONDETERMINISTIC: ScalarFunction = scalar("nondeterministic collation", &[ANY, T::TEXT], ANY, |_, args| {
    let message = format!("nondeterministic collations are not supported for {}", string(&args[1])?);
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
});

/// The internal function for LIKE under the nondeterministic collation in its third argument.
pub static LIKE: ScalarFunction =
    scalar("like", &[T::TEXT, T::TEXT, T::BYTEA], T::BOOL, |_, args| match Rule::of(&args[2]) {
        Some(Rule::Text(collator)) => like::matches(collator, string(&args[0])?, string(&args[1])?).map(Datum::Bool),
        _ => Err(unexpected(&args[2])),
    });

/// The internal function that marks a regular expression, or an array of them, for the character classes of a collation.
/// The second argument names the collation's case mapping rules.
pub static MARKED_PATTERN: ScalarFunction = scalar("marked pattern", &[ANY, T::TEXT], ANY, |_, args| {
    Ok(marked(&args[0], Classes::of_case_rules(string(&args[1])?).mark()))
});

fn marked(pattern: &Datum, mark: &str) -> Datum {
    match pattern {
        Datum::Array(patterns) => map_elements(patterns, |pattern| marked(pattern, mark)),
        Datum::Citext(text) => Datum::Citext(format!("{mark}{}", &**text).into()),
        _ => pattern.as_str().map_or(Datum::Null, |text| Datum::text(format!("{mark}{text}"))),
    }
}

/// Removes the mark that [`MARKED_PATTERN`] adds to a pattern. Other values stay as they are.
pub fn unmarked(pattern: &Datum) -> Datum {
    match pattern {
        Datum::Array(patterns) => map_elements(patterns, unmarked),
        _ => match pattern.as_str().map(Classes::split_mark) {
            None | Some((Classes::Libc, _)) => pattern.clone(),
            Some((_, rest)) => Datum::text(rest),
        },
    }
}

/// The functions that map case. The second argument names the rules.
pub static LOWER: ScalarFunction = scalar("lower", &[T::TEXT; 2], T::TEXT, |_, args| map_case(args, case::lower))
    .prepared(|constants| prepare_case(constants, case::lower));
static UPPER: ScalarFunction = scalar("upper", &[T::TEXT; 2], T::TEXT, |_, args| map_case(args, case::upper))
    .prepared(|constants| prepare_case(constants, case::upper));
static CASEFOLD: ScalarFunction = scalar("casefold", &[T::TEXT; 2], T::TEXT, |_, args| map_case(args, case::fold));
static INITCAP: ScalarFunction = scalar("initcap", &[T::TEXT; 2], T::TEXT, |_, args| map_case(args, case::initcap));

fn map_case(args: &[Datum], map: fn(&str, &str) -> String) -> Result<Datum> {
    Ok(Datum::text(map(string(&args[0])?, string(&args[1])?)))
}

fn prepare_case(constants: &[Datum], map: fn(&str, &str) -> String) -> Result<PreparedFunction> {
    let rules = string(&constants[0])?.to_owned();
    PreparedFunction::rewrite(move |text, out| super::string::append(out, &map(text, &rules)))
}

/// ILIKE and NOT ILIKE under the full case mapping of Unicode, and under that of ASCII. The planner knows them by their symbols.
static CASELESS_MATCHES: [[ScalarFunction; 2]; 2] = [
    [
        caseless("~~*", |_, args| is_caseless_match(args, case::ROOT).map(Datum::Bool))
            .prepared(|constants| prepare_ilike(constants, false, |text| case::lower(text, case::ROOT))),
        caseless("!~~*", |_, args| is_caseless_match(args, case::ROOT).map(|found| Datum::Bool(!found)))
            .prepared(|constants| prepare_ilike(constants, true, |text| case::lower(text, case::ROOT))),
    ],
    [
        caseless("~~*", |_, args| is_caseless_match(args, case::ASCII).map(Datum::Bool))
            .prepared(|constants| prepare_ilike(constants, false, |text| case::lower(text, case::ASCII))),
        caseless("!~~*", |_, args| is_caseless_match(args, case::ASCII).map(|found| Datum::Bool(!found)))
            .prepared(|constants| prepare_ilike(constants, true, |text| case::lower(text, case::ASCII))),
    ],
];

const fn caseless(symbol: &'static str, eval: fn(&ValueContext, &[Datum]) -> Result<Datum>) -> ScalarFunction {
    ScalarFunction { operator: true, ..scalar(symbol, &[T::TEXT; 2], T::BOOL, eval) }
}

fn is_caseless_match(args: &[Datum], rules: &str) -> Result<bool> {
    let lower = |arg: &Datum| arg.as_str().map(|text| case::lower(text, rules)).ok_or_else(|| unexpected(arg));
    crate::functions::operators::text::like(&lower(&args[0])?, &lower(&args[1])?)
}

/// The signatures of the collation functions. The binder answers `pg_collation_for` itself wherever the type does not
/// decide it.
pub static FUNCTIONS: &[ScalarFunction] = &[typed("pg_collation_for", &[ANY], T::TEXT, |context, _, types| {
    Ok(match types[0].base {
        BaseType::Unknown => Datum::Null,
        BaseType::Name => Datum::text("\"C\""),
        _ if is_collatable(types[0]) => Datum::text("\"default\""),
        _ => return Err(not_collatable(types[0], context)),
    })
})
.nullable()];

/// Whether values of a type are text, or arrays of it, and so have a collation.
pub fn is_collatable(data_type: T) -> bool {
    use BaseType::{Bpchar, Citext, Name, PgNodeTree, Text, Varchar};
    matches!(data_type.base, Text | Varchar | Bpchar | Citext | Name | PgNodeTree)
}

/// Creates error 42804 for COLLATE on a type that is not collatable.
pub fn not_collatable(data_type: T, context: &ValueContext) -> SqlError {
    let message = format!("collations are not supported by type {}", data_type.name(context));
    SqlError::new(SqlState::DATATYPE_MISMATCH, message)
}

/// Creates error 42P22 for an operation whose operands have different implicit collations.
pub fn indeterminate(operation: &str) -> SqlError {
    let message = format!("could not determine which collation to use for {operation}");
    SqlError::new(SqlState::INDETERMINATE_COLLATION, message)
        .with_hint("Use the COLLATE clause to set the collation explicitly.")
}

/// The way in which a built-in function depends on the collation of its arguments.
#[derive(Clone, Copy)]
pub enum CollationUse {
    /// The function compares its arguments by their order.
    Order,
    /// The function compares its arguments for equality.
    Equality,
    /// The function maps case. The field is its variant that takes explicit case mapping rules.
    Case(&'static ScalarFunction),
    /// The function matches substrings. Under a nondeterministic collation it is replaced by a variant, or refused. The
    /// field names the operation in error messages.
    Match(&'static str),
    /// The function matches the regular expression in its second argument. The collation determines character classes
    /// and case.
    Pattern,
    /// The function returns the name of the collation.
    Name,
}

impl<F: Builtin> FunctionRef<F> {
    /// Returns how the function uses the collation of its arguments, if they have one.
    pub fn collation_use(&self) -> Option<CollationUse> {
        use Intrinsic as I;
        let is_array = || self.args().first().is_some_and(|arg| arg.array || arg.base == BaseType::AnyArray);
        Some(match self.intrinsic() {
            _ if !self.is_builtin() => return None,
            Some(I::Compare(Comparison::Equal | Comparison::NotEqual)) => CollationUse::Equality,
            Some(I::Compare(_)) => CollationUse::Order,
            Some(I::Contains | I::ContainedBy | I::Overlaps) if is_array() => CollationUse::Equality,
            Some(I::Like | I::NotLike) => CollationUse::Match("LIKE"),
            Some(I::ILike | I::NotILike) => CollationUse::Match("ILIKE"),
            Some(I::RegexMatch | I::RegexIMatch | I::NotRegexMatch | I::NotRegexIMatch) => CollationUse::Pattern,
            Some(I::Substring) if self.args().get(1) == Some(&T::TEXT) => CollationUse::Pattern,
            _ => match self.name() {
                "array_sort" | "width_bucket" => CollationUse::Order,
                name if EXTENSIONS.iter().any(|extension| extension.collated_functions.contains(&name)) => {
                    CollationUse::Order
                }
                "array_position" | "array_positions" | "array_remove" | "array_replace" => CollationUse::Equality,
                "lower" if self.args() == [T::TEXT] => CollationUse::Case(&LOWER),
                "upper" if self.args() == [T::TEXT] => CollationUse::Case(&UPPER),
                "casefold" if self.args() == [T::TEXT] => CollationUse::Case(&CASEFOLD),
                "initcap" if self.args() == [T::TEXT] => CollationUse::Case(&INITCAP),
                "position" | "strpos" | "replace" | "split_part" | "starts_with" | "^@" | "string_to_array"
                | "string_to_table" => CollationUse::Match("substring searches"),
                "pg_collation_for" => CollationUse::Name,
                name if name.starts_with("regexp_") => CollationUse::Pattern,
                _ => return None,
            },
        })
    }
}

impl FunctionRef {
    /// Returns the form of ILIKE or NOT ILIKE for some case mapping rules. Returns `None` for any other function, and if the
    /// function already follows the rules.
    pub fn caseless_under(&self, rules: &str) -> Option<Self> {
        let intrinsic = self.intrinsic().filter(|found| matches!(found, Intrinsic::ILike | Intrinsic::NotILike))?;
        let pair = &CASELESS_MATCHES[usize::from(rules == case::ASCII)];
        (rules != case::SIMPLE && !case::is_turkic(rules))
            .then(|| Self::builtin(&pair[usize::from(intrinsic == Intrinsic::NotILike)]))
    }

    /// Returns whether the function maps case by the rules that its second argument names.
    pub fn is_case_mapping(&self) -> bool {
        [&LOWER, &UPPER, &CASEFOLD, &INITCAP].into_iter().any(|function| self.is(function))
    }
}

/// Returns the negator of a function that [`FunctionRef::caseless_under`] has returned. Its symbol would lead to other rules.
pub(crate) fn caseless_negator(function: &FunctionRef) -> Option<FunctionRef> {
    let mut pairs = CASELESS_MATCHES.iter().flat_map(|[plain, negated]| [(plain, negated), (negated, plain)]);
    pairs.find(|(own, _)| function.is(own)).map(|(_, other)| FunctionRef::builtin(other))
}

impl AggregateRef {
    /// Creates an empty aggregate state that accepts collation sort keys as some of its arguments.
    pub fn state_over_keys(&self) -> Box<dyn AggregateState> {
        let compares = matches!(self.intrinsic(), Some(Intrinsic::Min | Intrinsic::Max | Intrinsic::OrderedSet));
        Box::new(OverKeys { state: self.state(), compares })
    }
}

/// The state of an aggregate whose arguments include collation sort keys.
struct OverKeys {
    state: Box<dyn AggregateState>,
    /// Whether the aggregate compares its input. Otherwise the sort keys were needed only for DISTINCT.
    compares: bool,
}

impl AggregateState for OverKeys {
    fn declare(&mut self, types: &[T]) {
        self.state.declare(types);
    }

    fn expect_values(&mut self, count: usize) {
        self.state.expect_values(count);
    }

    fn update(&mut self, context: &ValueContext, args: &[Datum]) -> Result<()> {
        match self.compares {
            true => self.state.update(context, args),
            false => self.state.update(context, &args.iter().map(plain).collect::<Vec<_>>()),
        }
    }

    fn finish(&mut self, context: &ValueContext) -> Result<Datum> {
        self.state.finish(context).map(|result| plain(&result))
    }

    fn resumable(&self) -> bool {
        self.state.resumable()
    }

    fn memory_bytes(&self) -> usize {
        self.state.memory_bytes()
    }

    fn is_mergeable(&self) -> bool {
        self.state.is_mergeable()
    }

    fn merge(&mut self, context: &ValueContext, later: &dyn AggregateState) -> Result<()> {
        let later: &Self = later.downcast()?;
        self.state.merge(context, &*later.state)
    }
}
