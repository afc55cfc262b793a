//! [`IdentityErrors`]: updates and deletions that a table's publications could not publish.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::changes::RowAction;
use alluvium_catalog::{Published, ReplicaIdentity, Table};

/// The errors for an UPDATE and a DELETE that the table's publications cannot publish, in PostgreSQL's wording.
pub(super) struct IdentityErrors {
    update: Option<SqlError>,
    delete: Option<SqlError>,
}

impl IdentityErrors {
    /// Determines the errors for a published table. `identity` holds the positions of the table's replica identity
    /// columns.
    pub(super) fn new(table: &Table, identity: &[usize], published: &[Published<'_>]) -> Self {
        let of = |action| error_of(action, table, identity, published);
        Self { update: of(RowAction::Update), delete: of(RowAction::Delete) }
    }

    #[inline]
    pub(super) fn check(&self, action: RowAction) -> Result<()> {
        match (action, &self.update, &self.delete) {
            (RowAction::Update, Some(error), _) | (RowAction::Delete, _, Some(error)) => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

fn error_of(action: RowAction, table: &Table, identity: &[usize], published: &[Published<'_>]) -> Option<SqlError> {
    let published: Vec<_> = published.iter().copied().filter(|by| action.is_in(by.publication.actions)).collect();
    // The partitions are checked, since they have the rows.
    if published.is_empty() || table.is_partitioned() {
        return None;
    }
    let (verb, gerund, plural) = match action {
        RowAction::Update => ("update", "updating", "updates"),
        _ => ("delete from", "deleting from", "deletes"),
    };
    let message = format!("cannot {verb} table \"{}\"", table.name);
    let is_full = table.published_identity(&published) == ReplicaIdentity::Full;
    let own = |by: &Published<'_>, position: usize| table.column(&by.root.columns[position].name);
    let filters_others = |by: &Published<'_>| {
        let is_other = |position| own(by, position).is_none_or(|own| !identity.contains(&own));
        by.filter().is_some_and(|filter| filter.columns().any(is_other))
    };
    let omits_key = |by: &Published<'_>| {
        let sent = by.sent_columns();
        identity.iter().any(|key| sent.iter().all(|position| own(by, *position) != Some(*key)))
    };
    let omits_identity = |by: &Published<'_>| by.columns().is_some() && (is_full || omits_key(by));
    // Under FULL, the other columns identify the row, because they determine the generated ones.
    let has_generated_key = !is_full && identity.iter().any(|key| table.columns[*key].generated.is_some());
    let detail = if published.iter().any(filters_others) {
        "Column used in the publication WHERE expression is not part of the replica identity."
    } else if published.iter().any(omits_identity) {
        "Column list used by the publication does not cover the replica identity."
    } else if has_generated_key && published.iter().any(omits_key) {
        "Replica identity must not contain unpublished generated columns."
    } else if is_full || !identity.is_empty() {
        return None;
    } else {
        let message = format!("{message} because it does not have a replica identity and publishes {plural}");
        let hint = format!("To enable {gerund} the table, set REPLICA IDENTITY using ALTER TABLE.");
        return Some(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint));
    };
    Some(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).with_detail(detail))
}
