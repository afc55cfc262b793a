//! [`Required`]: the parts that every match of a pattern contains. An index searches for these parts, and the pattern is then
//! tested on the rows that it finds.

/// A condition on the parts of a value, such as its trigrams or labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Required<T> {
    /// The value has this part.
    Part(T),
    /// The value meets all of these conditions.
    All(Vec<Self>),
    /// The value meets at least one of these conditions.
    Any(Vec<Self>),
}

impl<T> Required<T> {
    /// The condition that every value meets.
    pub const NO_CONDITION: Self = Self::All(Vec::new());

    /// Returns whether this is [`Self::NO_CONDITION`].
    pub fn is_no_condition(&self) -> bool {
        matches!(self, Self::All(conditions) if conditions.is_empty())
    }

    /// Returns the conjunction of some conditions, without needless nesting.
    pub fn all(conditions: impl IntoIterator<Item = Self>) -> Self {
        let mut flat = Vec::new();
        for condition in conditions {
            match condition {
                Self::All(inner) if flat.is_empty() => flat = inner,
                Self::All(inner) => flat.extend(inner),
                other => flat.push(other),
            }
        }
        if flat.len() == 1 { flat.remove(0) } else { Self::All(flat) }
    }

    /// Returns the disjunction of some conditions, without needless nesting.
    pub fn any(conditions: impl IntoIterator<Item = Self>) -> Self {
        let mut flat = Vec::new();
        for condition in conditions {
            match condition {
                _ if condition.is_no_condition() => return Self::NO_CONDITION,
                Self::Any(inner) if flat.is_empty() => flat = inner,
                Self::Any(inner) => flat.extend(inner),
                other => flat.push(other),
            }
        }
        if flat.len() == 1 { flat.remove(0) } else { Self::Any(flat) }
    }

    /// Returns false if a value fails the condition. `has` says whether the value has a part.
    pub fn may_hold(&self, has: &impl Fn(&T) -> bool) -> bool {
        match self {
            Self::Part(part) => has(part),
            // The recheck decides a condition that is nested too deeply.
            _ if alluvium_base::stack::check().is_err() => true,
            Self::All(conditions) => conditions.iter().all(|condition| condition.may_hold(has)),
            Self::Any(conditions) => conditions.iter().any(|condition| condition.may_hold(has)),
        }
    }
}
