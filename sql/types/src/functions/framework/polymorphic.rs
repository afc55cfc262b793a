//! [`Polymorphic`]: the actual types of the polymorphic pseudo-types in one call.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::resolve::unify;
use crate::{BaseType, DataType, RangeTypes, TYPES, TypeLookup};

/// The types that the two families, `anyelement` and `anycompatible`, stand for. They are independent of each other.
#[derive(Clone, Copy, Debug, Default)]
pub struct Polymorphic {
    simple: Family,
    compatible: Family,
}

#[derive(Clone, Copy, Debug, Default)]
struct Family {
    element: Option<DataType>,
    range: Option<RangeTypes>,
    domain: Domain,
    /// Whether the signature has the family's `nonarray` type.
    refuses_arrays: bool,
}

/// The domain that all arguments of a polymorphic family share, either as their type or as their element type.
#[derive(Clone, Copy, Debug, Default)]
enum Domain {
    #[default]
    Open,
    Common(DataType),
    None,
}

impl Domain {
    /// Updates the common domain for one more argument. An untyped argument rules out a common domain, because it has
    /// not been checked against the domain. So do rows, enums and ranges, because their functions create new values.
    fn with(self, want: BaseType, given: DataType) -> Self {
        use BaseType::*;
        let offered = match want {
            Any => return self,
            AnyArray | AnyCompatibleArray => given.element(),
            AnyElement | AnyNonArray | AnyCompatible | AnyCompatibleNonArray => Some(given),
            _ => None,
        };
        match (self, offered.filter(|of| of.is_domain() && !of.array && of.base != Record)) {
            (Self::Open, Some(domain)) => Self::Common(domain),
            (Self::Common(known), Some(domain)) if known.custom == domain.custom => self,
            _ => Self::None,
        }
    }
}

/// Returns the related range, multirange and bound types of a range or multirange type. Returns `None` for any other
/// type.
fn range_types(given: DataType, catalog: Option<&dyn TypeLookup>) -> Option<RangeTypes> {
    if given.array {
        return None;
    }
    if given.base.is_custom_range() || matches!(given.base, BaseType::AnyRange | BaseType::AnyMultirange) {
        // Without the catalog only signatures of this one type fit, such as the comparisons.
        let open = DataType::new(BaseType::AnyElement);
        let is_multirange = matches!(given.base, BaseType::Multirange | BaseType::AnyMultirange);
        let (range, multirange) = if is_multirange { (open, given) } else { (given, open) };
        let known = catalog.and_then(|catalog| catalog.range_types(given.base_oid()));
        return Some(known.unwrap_or(RangeTypes { range, multirange, subtype: open }));
    }
    let subtype = given.base.range_subtype()?;
    let range = given.base.range_of_multirange().unwrap_or(given.base);
    let multirange = TYPES.iter().find(|info| info.base.range_of_multirange() == Some(range))?.base;
    Some(RangeTypes { range: DataType::new(range), multirange: DataType::new(multirange), subtype })
}

impl Polymorphic {
    /// Matches the types of arguments with the declared ones. `None` if they contradict each other. The catalog is
    /// needed for user-defined range types.
    pub fn bind(declared: &[DataType], given: &[DataType], catalog: Option<&dyn TypeLookup>) -> Option<Self> {
        use BaseType::*;
        let mut found = Self::default();
        for (want, given) in declared.iter().zip(given).filter(|(want, _)| want.base.is_polymorphic()) {
            let is_compatible = want.base.is_compatible_family();
            let family = if is_compatible { &mut found.compatible } else { &mut found.simple };
            family.refuses_arrays |= matches!(want.base, AnyNonArray | AnyCompatibleNonArray);
            family.domain = family.domain.with(want.base, *given);
            let offered = match want.base {
                _ if given.is_unknown() => continue,
                Any => continue,
                // An element that is an array needs its domain, to have an array type.
                AnyArray | AnyCompatibleArray => given.element().map(|of| if of.array { of } else { of.bare() })?,
                AnyEnum if !given.is_enum() => return None,
                AnyRange | AnyCompatibleRange => family.take_range(given.bare(), catalog, |types| types.range)?,
                AnyMultirange | AnyCompatibleMultirange => {
                    family.take_range(given.bare(), catalog, |types| types.multirange)?
                }
                _ => given.bare(),
            };
            let written = if matches!(want.base, AnyArray | AnyCompatibleArray) { given.element()? } else { *given };
            family.element = Some(match family.element {
                None => offered,
                // The arrays of this argument have not been checked against the domain of the earlier ones.
                Some(known) if known.same_type(offered) && known.custom != written.custom => known.bare(),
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

    /// Whether an argument has decided `anyrange`.
    pub(crate) fn knows_range(&self) -> bool {
        self.simple.range.is_some()
    }

    /// Returns the actual type for the declared type `want`, using `text` where no argument has determined it. `given`
    /// is the argument's type.
    pub(crate) fn fill(&self, want: DataType, given: DataType) -> DataType {
        use BaseType::*;
        let family = if want.base.is_compatible_family() { &self.compatible } else { &self.simple };
        match want.base {
            Any if given.is_unknown() => DataType::TEXT,
            Any => given,
            AnyElement | AnyNonArray | AnyCompatible | AnyCompatibleNonArray
                if let Domain::Common(domain) = family.domain =>
            {
                domain
            }
            AnyArray | AnyCompatibleArray if let Domain::Common(domain) = family.domain => domain.array_type(),
            AnyElement | AnyEnum | AnyNonArray | AnyCompatible | AnyCompatibleNonArray => {
                family.element.unwrap_or(DataType::TEXT)
            }
            AnyArray | AnyCompatibleArray => match family.element.unwrap_or(DataType::TEXT) {
                element if element.array => element.array_type(),
                element => element.to_array(),
            },
            AnyRange | AnyCompatibleRange => family.range.map_or(want, |types| types.range),
            AnyMultirange | AnyCompatibleMultirange => family.range.map_or(want, |types| types.multirange),
            _ => want,
        }
    }

    /// Returns the actual type for a declared type. Fails with 42804 if the arguments do not determine it.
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
            (BaseType::AnyArray | BaseType::AnyCompatibleArray, Some(element))
                if element.array && !element.is_domain() =>
            {
                let message = format!("could not find array type for data type {}", element.builtin_name());
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
            }
            _ => Ok(found),
        }
    }
}

impl Family {
    /// Records the family's range type, if `given` is the range or multirange type that `wanted` selects. Returns the
    /// range's subtype.
    fn take_range(
        &mut self,
        given: DataType,
        catalog: Option<&dyn TypeLookup>,
        wanted: fn(&RangeTypes) -> DataType,
    ) -> Option<DataType> {
        let types = range_types(given, catalog).filter(|types| wanted(types).same_type(given))?;
        wanted(self.range.get_or_insert(types)).same_type(given).then(|| types.subtype.bare())
    }

    fn is_consistent(&self) -> bool {
        let Some(element) = self.element else { return true };
        // A range is not converted, so its subtype must be the common type.
        !(self.refuses_arrays && element.array) && self.range.is_none_or(|types| types.subtype.same_type(element))
    }
}
