//! [`Polymorphic`]: the actual types of the polymorphic pseudo-types in one call.

use super::resolve::unify;
use crate::error::{Result, SqlError, SqlState};
use crate::types::{BaseType, DataType, TYPES};

/// The types that the two families, `anyelement` and `anycompatible`, stand for. They are independent of each other.
#[derive(Clone, Copy, Debug, Default)]
pub struct Polymorphic {
    simple: Family,
    compatible: Family,
}

#[derive(Clone, Copy, Debug, Default)]
struct Family {
    element: Option<DataType>,
    range: Option<DataType>,
    /// Whether the signature has the family's `nonarray` type.
    refuses_arrays: bool,
}

/// The subtype of a range type; `None` for any other type.
fn subtype_of(range: DataType) -> Option<DataType> {
    range.base.range_subtype().filter(|_| !range.array && range_of(range).is_none())
}

/// The range type of a multirange type.
fn range_of(multirange: DataType) -> Option<DataType> {
    multirange.base.range_of_multirange().filter(|_| !multirange.array).map(DataType::new)
}

/// The multirange type of a range type.
fn multirange_of(range: DataType) -> Option<DataType> {
    TYPES.iter().map(|info| DataType::new(info.base)).find(|multirange| range_of(*multirange) == Some(range))
}

impl Polymorphic {
    /// Matches the types of arguments with the declared ones. `None` if they contradict each other.
    pub fn bind(declared: &[DataType], given: &[DataType]) -> Option<Self> {
        use BaseType::*;
        let mut found = Self::default();
        for (want, given) in declared.iter().zip(given).filter(|(want, _)| want.base.is_polymorphic()) {
            let is_compatible = want.base.is_compatible_family();
            let family = if is_compatible { &mut found.compatible } else { &mut found.simple };
            family.refuses_arrays |= matches!(want.base, AnyNonArray | AnyCompatibleNonArray);
            let offered = match want.base {
                _ if given.is_unknown() => continue,
                Any => continue,
                AnyArray | AnyCompatibleArray => given.element()?.bare(),
                AnyEnum if !given.is_enum() => return None,
                AnyRange | AnyCompatibleRange => family.take_range(given.bare())?,
                AnyMultirange | AnyCompatibleMultirange => family.take_range(range_of(given.bare())?)?,
                _ => given.bare(),
            };
            family.element = Some(match family.element {
                None => offered,
                Some(known) if known.same_type(offered) => known,
                Some(known) if is_compatible => unify(&[known, offered]).ok()?,
                Some(_) => return None,
            });
        }
        (found.simple.is_consistent() && found.compatible.is_consistent()).then_some(found)
    }

    /// Whether an argument has decided `anyelement`.
    pub fn knows_element(&self) -> bool {
        self.simple.element.is_some()
    }

    /// The type that a declared one stands for, with text for what no argument has decided. `given` is the argument's type.
    pub(super) fn fill(&self, want: DataType, given: DataType) -> DataType {
        use BaseType::*;
        let family = if want.base.is_compatible_family() { &self.compatible } else { &self.simple };
        match want.base {
            Any if given.is_unknown() => DataType::TEXT,
            Any => given,
            AnyElement | AnyEnum | AnyNonArray | AnyCompatible | AnyCompatibleNonArray => {
                family.element.unwrap_or(DataType::TEXT)
            }
            AnyArray | AnyCompatibleArray => family.element.unwrap_or(DataType::TEXT).to_array(),
            AnyRange | AnyCompatibleRange => family.range.unwrap_or(want),
            AnyMultirange | AnyCompatibleMultirange => family.range.and_then(multirange_of).unwrap_or(want),
            _ => want,
        }
    }

    /// The type that a declared one stands for. 42804 if the arguments do not decide it.
    pub fn resolve(&self, declared: DataType) -> Result<DataType> {
        if !declared.base.is_polymorphic() {
            return Ok(declared);
        }
        let undecided = |name: &str| {
            let message = format!("could not determine polymorphic type {name}because input has type unknown");
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
        };
        let family = if declared.base.is_compatible_family() { &self.compatible } else { &self.simple };
        let found = self.fill(declared, DataType::UNKNOWN);
        match (declared.base, family.element) {
            (base, None) if !base.is_compatible_family() => undecided(""),
            _ if found.base.is_polymorphic() => undecided(&format!("{} ", declared.builtin_name())),
            (BaseType::AnyArray | BaseType::AnyCompatibleArray, Some(element)) if element.array => {
                let message = format!("could not find array type for data type {}", element.builtin_name());
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
            }
            _ => Ok(found),
        }
    }
}

impl Family {
    /// Notes the family's range type, and returns its subtype.
    fn take_range(&mut self, range: DataType) -> Option<DataType> {
        subtype_of(range).filter(|_| self.range.get_or_insert(range).same_type(range))
    }

    fn is_consistent(&self) -> bool {
        let Some(element) = self.element else { return true };
        // A range is not converted, so its subtype must be the common type.
        !(self.refuses_arrays && element.array)
            && self.range.and_then(subtype_of).is_none_or(|subtype| subtype.same_type(element))
    }
}
