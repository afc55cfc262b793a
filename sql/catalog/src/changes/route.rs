//! [`Route`]: the combined effect of a consumer's publications on the changes of one table, by the rules of pgoutput.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{Description, FilterResult, Publishing, RowAction, RowChange};
use crate::PublishedActions;

/// The combined effect of a consumer's publications on the changes of one table, by the rules of pgoutput. A route is
/// valid for the changes that share one description.
#[derive(Clone, Debug)]
pub struct Route {
    /// The partition hierarchy level of the table in whose name the changes are sent: see [`Description::at_level`].
    pub level: usize,
    /// The columns that are sent. Each entry has the column's position in the table at `level`, and its position in the
    /// rows of a change.
    pub columns: Vec<(usize, usize)>,
    /// The actions of each publication.
    actions: Vec<PublishedActions>,
    /// The actions of the publications at `level`, each with the position of its result in [`RowChange::filters`].
    filters: Vec<(PublishedActions, Option<usize>)>,
}

impl RowAction {
    /// Returns whether this action is among the actions of a publication.
    pub fn is_in(self, actions: PublishedActions) -> bool {
        match self {
            Self::Insert => actions.insert,
            Self::Update => actions.update,
            Self::Delete => actions.delete,
        }
    }
}

impl Route {
    /// Determines how the named publications together publish a table's changes. Returns `None` if none of them covers
    /// the table. Fails with 0A000 if their column lists differ.
    pub fn new(description: &Description, publications: &[String]) -> Result<Option<Self>> {
        let mut chosen = Vec::new();
        let mut results = 0usize;
        for by in &description.publications {
            if publications.contains(&by.name) {
                chosen.push((by, by.has_filter.then_some(results)));
            }
            results += usize::from(by.has_filter);
        }
        let Some(level) = chosen.iter().map(|(by, _)| by.level).max() else { return Ok(None) };
        let actions = chosen.iter().map(|(by, _)| by.actions).collect();
        chosen.retain(|(by, _)| by.level == level);
        let columns = columns_of(description, chosen[0].0);
        if chosen.iter().any(|(by, _)| columns_of(description, by) != columns) {
            let table = description.at_level(level);
            let name = format!("{}.{}", table.schema, table.name);
            let message = format!("cannot use different column lists for table \"{name}\" in different publications");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let filters = chosen.iter().map(|(by, result)| (by.actions, *result)).collect();
        Ok(Some(Self { level, columns, actions, filters }))
    }

    /// Returns whether a TRUNCATE of the table is sent. It is not sent for a partition that is published as its
    /// ancestor.
    pub fn truncates(&self) -> bool {
        self.level == 0 && self.actions.iter().any(|actions| actions.truncate)
    }

    /// The action that a change is sent as, if any. An update that moves a row into or out of the filters becomes an insertion or
    /// a deletion.
    pub fn action(&self, change: &RowChange) -> Option<RowAction> {
        if !self.actions.iter().any(|actions| change.cause.is_in(*actions)) {
            return None;
        }
        let mut passes: Option<FilterResult> = None;
        for (_, result) in self.filters.iter().filter(|(actions, _)| change.cause.is_in(*actions)) {
            let Some(result) = result else { return Some(change.action) };
            let any = passes.get_or_insert_default();
            any.old |= change.filters[*result].old;
            any.new |= change.filters[*result].new;
        }
        match passes.map(|passes| (passes.old, passes.new)) {
            None | Some((true, true)) => Some(change.action),
            Some((false, true)) => Some(RowAction::Insert),
            Some((true, false)) => Some(RowAction::Delete),
            Some((false, false)) => None,
        }
    }
}

fn columns_of(description: &Description, by: &Publishing) -> Vec<(usize, usize)> {
    let in_change = |at: usize| by.level.checked_sub(1).map_or(at, |above| description.ancestors[above].positions[at]);
    let columns = description.at_level(by.level).columns.iter().enumerate();
    let sent = columns.filter(|(_, column)| {
        by.columns.as_ref().map_or(!column.is_generated, |listed| listed.contains(&column.number))
    });
    sent.map(|(at, _)| (at, in_change(at))).collect()
}
