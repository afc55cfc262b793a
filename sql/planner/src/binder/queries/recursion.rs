//! Validation of recursive queries: the places where a self-reference is allowed. Elsewhere, iterating over the working
//! table need not reach a fixed point.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::plan::{JoinKind, SetOperation};

/// 42P19 unless the recursive term of CTE `id` refers to it at most once, in a permitted place.
pub(crate) fn check_term(term: &Rel, id: usize, name: &str) -> Result<()> {
    let mut references = References { id, found: Vec::new() };
    references.in_rel(term, None);
    let repeated = (references.found.len() > 1).then_some("more than once");
    match references.found.into_iter().flatten().next().or(repeated) {
        Some(place) => Err(misplaced(name, place)),
        None => Ok(()),
    }
}

/// 42P19 for a recursive reference in a forbidden place.
pub(crate) fn misplaced(name: &str, place: &str) -> SqlError {
    let message = format!("recursive reference to query \"{name}\" must not appear {place}");
    SqlError::new(SqlState::INVALID_RECURSION, message)
}

/// A place where a recursive reference is forbidden, as error messages name it. `None` is a permitted place.
type Place = Option<&'static str>;

/// The places of the references to one CTE.
struct References {
    id: usize,
    found: Vec<Place>,
}

impl References {
    fn in_rel(&mut self, rel: &Rel, place: Place) {
        let within = |forbidden: bool, name: &'static str| place.or(forbidden.then_some(name));
        match rel {
            Rel::Cte { id, .. } if *id == self.id => self.found.push(place),
            Rel::Join { kind, left, right, .. } => {
                self.in_rel(left, within(matches!(kind, JoinKind::Right | JoinKind::Full), "within an outer join"));
                self.in_rel(right, within(matches!(kind, JoinKind::Left | JoinKind::Full), "within an outer join"));
            }
            Rel::SetOp { operation: SetOperation::Intersect, all, .. } => {
                rel.for_each_input(&mut |input| self.in_rel(input, within(*all, "within INTERSECT")));
            }
            Rel::SetOp { operation: SetOperation::Except, all, left, right, .. } => {
                self.in_rel(left, within(*all, "within EXCEPT"));
                self.in_rel(right, within(true, "within EXCEPT"));
            }
            _ => rel.for_each_input(&mut |input| self.in_rel(input, place)),
        }
        rel.for_each_scalar(&mut |scalar| self.in_scalar(scalar));
    }

    fn in_scalar(&mut self, scalar: &Scalar) {
        if let Scalar::Subquery(subquery) = scalar {
            self.in_rel(&subquery.query, Some("within a subquery"));
        }
        scalar.for_each_child(&mut |child| self.in_scalar(child));
    }
}
