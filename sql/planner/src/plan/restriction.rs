//! [`Restriction`]: a condition on one expression, which becomes a set of values once its arguments are known.

use alluvium_base::error::Result;
use alluvium_base::supervision::{descend, poll};
use alluvium_types::collation::{Collator, key_type};
use alluvium_types::functions::{EvalContext, ValueTest};
use alluvium_types::{DataType, Datum, ValueSet};

use super::equivalent_local_time;

/// A condition on the values of one expression, its *operand*. `V` is the form of the arguments, which do not read the operand's row.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Restriction<V> {
    All(Vec<Restriction<V>>),
    Any(Vec<Restriction<V>>),
    Null {
        negated: bool,
    },
    /// The operand is boolean, and has this value.
    Is(bool),
    Test(Test<V>),
}

/// A test of an operand against an argument.
#[derive(Clone, Debug)]
pub struct Test<V> {
    pub kind: ValueTest,
    pub argument: V,
    /// The quantifier, if the argument is an array whose elements the operand is tested against.
    pub quantifier: Option<Quantifier>,
    /// Whether every value in the set of the test passes it.
    pub is_exact: bool,
    /// Whether the set depends on the time zone.
    pub is_zoned: bool,
}

/// ANY or ALL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Quantifier {
    Any,
    All,
}

/// Gives the value of a test's argument, or `None` if it is not known.
type Arguments<'a, V> = dyn FnMut(&Test<V>) -> Result<Option<Datum>> + 'a;

impl<V> Restriction<V> {
    /// Returns a set with all values of the type `operand` that meet the restriction. With a collator, its members are sort keys.
    pub fn values(
        &self,
        operand: DataType,
        collator: Option<&Collator>,
        eval: &EvalContext,
        arguments: &mut Arguments<'_, V>,
    ) -> Result<ValueSet> {
        descend()?;
        let mut each = |parts: &[Self]| -> Result<Vec<_>> {
            parts.iter().map(|part| part.values(operand, collator, eval, arguments)).collect()
        };
        Ok(match self {
            Self::All(parts) => ValueSet::intersection(each(parts)?),
            Self::Any(parts) => ValueSet::union(each(parts)?),
            Self::Null { negated: true } => ValueSet::not_null(),
            Self::Null { negated: false } => ValueSet::point(Datum::Null),
            Self::Is(value) => ValueSet::point(Datum::Bool(*value)),
            Self::Test(test) => {
                let passing = |argument: &Datum| passing_values(test.kind, argument, operand, collator, eval);
                match (arguments(test)?, test.quantifier) {
                    (None, _) => ValueSet::all(),
                    (Some(argument), None) => passing(&argument)?,
                    (Some(Datum::Array(array)), Some(quantifier)) => {
                        let sets = array.elements.iter().map(passing).collect::<Result<Vec<_>>>()?;
                        if quantifier == Quantifier::All { ValueSet::intersection(sets) } else { ValueSet::union(sets) }
                    }
                    // The array is NULL.
                    (Some(_), Some(_)) => ValueSet::default(),
                }
            }
        })
    }

    /// Returns a copy in which `map` has given each test a new argument.
    pub fn try_map<W, E>(&self, map: &mut dyn FnMut(&Test<V>) -> Result<W, E>) -> Result<Restriction<W>, E> {
        Ok(match self {
            Self::All(parts) => Restriction::All(parts.iter().map(|part| part.try_map(map)).collect::<Result<_, E>>()?),
            Self::Any(parts) => Restriction::Any(parts.iter().map(|part| part.try_map(map)).collect::<Result<_, E>>()?),
            Self::Null { negated } => Restriction::Null { negated: *negated },
            Self::Is(value) => Restriction::Is(*value),
            Self::Test(test) => {
                let Test { kind, quantifier, is_exact, is_zoned, .. } = *test;
                Restriction::Test(Test { kind, argument: map(test)?, quantifier, is_exact, is_zoned })
            }
        })
    }

    /// Returns a copy like [`Restriction::try_map`], for a conversion that cannot fail.
    pub(crate) fn map<W>(&self, mut map: impl FnMut(&Test<V>) -> W) -> Restriction<W> {
        let Ok(mapped) = self.try_map::<W, std::convert::Infallible>(&mut |test| Ok(map(test)));
        mapped
    }

    /// Visits the tests of the restriction.
    pub(crate) fn for_each_test<'a>(&'a self, visit: &mut dyn FnMut(&'a Test<V>)) {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().for_each(|part| part.for_each_test(visit)),
            Self::Null { .. } | Self::Is(_) => {}
            Self::Test(test) => visit(test),
        }
    }

    /// Returns whether any test has a property.
    pub(crate) fn has_test(&self, has_property: impl Fn(&Test<V>) -> bool) -> bool {
        let mut found = false;
        self.for_each_test(&mut |test| found = found || has_property(test));
        found
    }

    /// Returns whether the restriction may exclude more than single values, so that it is worth a search.
    pub(crate) fn is_selective(&self) -> bool {
        use alluvium_types::functions::Comparison::NotEqual;
        match self {
            Self::All(parts) => parts.iter().any(Self::is_selective),
            Self::Any(parts) => parts.iter().all(Self::is_selective),
            Self::Null { negated } => !negated,
            Self::Is(_) => true,
            Self::Test(test) => {
                !matches!(test.kind, ValueTest::Compare(NotEqual) | ValueTest::Distinct { negated: false })
            }
        }
    }
}

fn passing_values(
    kind: ValueTest,
    argument: &Datum,
    operand: DataType,
    collator: Option<&Collator>,
    eval: &EvalContext,
) -> Result<ValueSet> {
    poll()?;
    if let Some(local) = equivalent_local_time(argument, operand, eval) {
        return Ok(kind.values(&local, operand, eval));
    }
    let Some(collator) = collator else { return Ok(kind.values(argument, operand, eval)) };
    if !kind.is_pattern() {
        return Ok(kind.values(&collator.apply(argument)?, key_type(operand), eval));
    }
    // Texts with a common prefix are not adjacent in the order of a collation.
    let Some(texts) = kind.values(argument, operand, eval).points() else { return Ok(ValueSet::not_null()) };
    let keys = texts.iter().map(|text| collator.apply(text).map(ValueSet::point));
    Ok(ValueSet::union(keys.collect::<Result<Vec<_>>>()?))
}
