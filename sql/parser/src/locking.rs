//! FOR NO KEY UPDATE and FOR KEY SHARE, which the syntax tree does not know. They are kept as FOR UPDATE and FOR SHARE
//! with a mark before the name in OF, where no user's name can be.

use sqlparser::ast::{Ident, LockClause, LockType, ObjectName, ObjectNamePart};

use crate::store::RowLockMode;

/// The mark: no identifier has this character.
const KEY: &str = "\u{1}key";

/// The name in OF, if any, with the mark before it.
pub(super) fn marked(of: Option<ObjectName>) -> ObjectName {
    let mark = ObjectNamePart::Identifier(Ident::with_quote('"', KEY));
    ObjectName(std::iter::once(mark).chain(of.into_iter().flat_map(|name| name.0)).collect())
}

/// The strength of a locking clause, and the name behind OF.
pub fn lock_clause(clause: &LockClause) -> (RowLockMode, Option<ObjectName>) {
    let parts = clause.of.as_ref().map_or(&[][..], |name| &name.0);
    let is_mark = |part: &ObjectNamePart| matches!(part.as_ident(), Some(Ident { value, .. }) if value == KEY);
    let marked = parts.first().is_some_and(is_mark);
    let mode = match (&clause.lock_type, marked) {
        (LockType::Share, true) => RowLockMode::KeyShare,
        (LockType::Share, false) => RowLockMode::Share,
        (LockType::Update, true) => RowLockMode::NoKeyUpdate,
        (LockType::Update, false) => RowLockMode::Exclusive,
    };
    let of = &parts[usize::from(marked)..];
    (mode, (!of.is_empty()).then(|| ObjectName(of.to_vec())))
}

/// The clause as it was written, without OF.
pub fn lock_clause_name(mode: RowLockMode) -> &'static str {
    match mode {
        RowLockMode::KeyShare => "FOR KEY SHARE",
        RowLockMode::Share => "FOR SHARE",
        RowLockMode::NoKeyUpdate => "FOR NO KEY UPDATE",
        RowLockMode::Exclusive => "FOR UPDATE",
    }
}
