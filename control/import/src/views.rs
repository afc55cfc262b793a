//! Materialized views, which no stream carries and no statement can write to.
//!
//! A view that has the same rows on both sides stays as it is. Any other is refreshed on the new side, once that has all commits of the
//! old one. This happens before the pause, so the pause refreshes only the views that the old side has refreshed since.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::{Result, SqlState};

use crate::reading::{row_hash, share_utf8};
use crate::server::{Server, UTC};
use crate::state::Plan;
use crate::{assessment, failure};

/// The beginning of the label by which `--accept` leaves a view as it is.
const LABEL: &str = "MATERIALIZED VIEW ";

/// The state of a materialized view on one side.
#[derive(Clone)]
pub(crate) struct View {
    /// The quoted name.
    name: String,
    label: String,
    is_populated: bool,
    /// The number of the view's file, if each refresh changes it.
    file: Option<String>,
    /// The number and the hash of the rows. `None` if the view is not populated, or the role cannot read it.
    rows: Option<String>,
}

impl View {
    pub fn label(&self) -> &str {
        &self.label
    }

    fn has_file_of(&self, earlier: &View) -> bool {
        self.file.is_some() && self.file == earlier.file
    }

    fn has_rows_of(&self, other: &View) -> bool {
        self.is_populated == other.is_populated
            && (!self.is_populated || self.rows.is_some() && self.rows == other.rows)
    }
}

/// Lists the views without their rows, each after those that it reads.
fn list(server: &mut Server) -> Result<Vec<(String, View)>> {
    let mut views = Vec::new();
    for row in server.rows(include_str!("sql/views.sql"))? {
        let view = View {
            name: row.parse(0)?,
            label: format!("{LABEL}{}", row.text(1)?),
            is_populated: row.text(3)? == "t",
            file: row.optional(4)?.map(str::to_owned),
            rows: None,
        };
        views.push((row.parse(2)?, view));
    }
    Ok(views)
}

/// Returns the labels of a server's views.
pub(crate) fn labels(server: &mut Server) -> Result<BTreeSet<String>> {
    Ok(list(server)?.into_iter().map(|(_, view)| view.label).collect())
}

/// Returns the views that both sides have, as pairs of the state at `from` and at `to`, without their rows.
fn shared(from: &mut Server, to: &mut Server, plan: &Plan) -> Result<Vec<(View, View)>> {
    let mut present: BTreeMap<_, _> = list(to)?.into_iter().map(|(_, view)| (view.name.clone(), view)).collect();
    let wanted = list(from)?.into_iter().filter(|(schema, _)| !plan.skipped_schemas.contains(schema));
    Ok(wanted.filter_map(|(_, view)| present.remove(&view.name).map(|other| (view, other))).collect())
}

/// Hashes the rows of those of `views` that are populated.
fn read_rows<'a>(server: &Server, views: impl Iterator<Item = &'a mut View>, is_utf8: bool) -> Result<()> {
    let views = Vec::from_iter(views.filter(|view| view.is_populated));
    if views.is_empty() {
        return Ok(());
    }
    let (mut reader, queries) = assessment::reader(server, &[])?;
    reader.deadline = server.deadline;
    reader.run(UTC)?;
    for view in views {
        let query = format!("SELECT concat(count(*), ' ', sum({})) FROM {} v", row_hash("v.*", is_utf8), view.name);
        view.rows = match queries.rows(&mut reader, &[&view.name], &query, 1) {
            Ok(rows) => rows.first().map(|row| row.parse(0)).transpose()?,
            Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE => None,
            Err(error) => return Err(error),
        };
        // The locks would hold up a refresh.
        reader.run("ROLLBACK")?;
    }
    Ok(())
}

/// The result of [`compare`].
pub(crate) struct Comparison {
    /// The state of all views at `from`.
    views: Vec<View>,
    /// The views that are not known to have the same rows at `to`.
    pub unequal: Vec<View>,
}

/// Compares the views of both sides, apart from those whose labels are `accepted`.
pub(crate) fn compare(
    from: &mut Server,
    to: &mut Server,
    plan: &Plan,
    accepted: &BTreeSet<String>,
) -> Result<Comparison> {
    let mut pairs = shared(from, to, plan)?;
    pairs.retain(|(view, _)| !accepted.contains(&view.label));
    let is_utf8 = share_utf8(from, to)?;
    read_rows(from, pairs.iter_mut().map(|(wanted, _)| wanted), is_utf8)?;
    read_rows(to, pairs.iter_mut().map(|(_, present)| present), is_utf8)?;
    let unequal = pairs.iter().filter(|(wanted, present)| !wanted.has_rows_of(present));
    let unequal = unequal.map(|(wanted, _)| wanted.clone()).collect();
    Ok(Comparison { views: pairs.into_iter().map(|(wanted, _)| wanted).collect(), unequal })
}

impl Comparison {
    /// Returns the views that `from` may have refreshed since the comparison.
    pub fn changed(&self, from: &mut Server, to: &mut Server) -> Result<Vec<View>> {
        if self.views.is_empty() {
            return Ok(Vec::new());
        }
        let earlier: BTreeMap<_, _> = self.views.iter().map(|view| (&view.name, view)).collect();
        let mut views = Vec::from_iter(list(from)?.into_iter().map(|(_, view)| view));
        views.retain(|view| earlier.get(&view.name).is_some_and(|earlier| !view.has_file_of(earlier)));
        let is_utf8 = share_utf8(from, to)?;
        read_rows(from, views.iter_mut(), is_utf8)?;
        views.retain(|view| !view.has_rows_of(earlier[&view.name]));
        Ok(views)
    }
}

/// Computes the views that are populated at the source, and not yet at the target.
pub(crate) fn populate(source: &mut Server, target: &mut Server, plan: &Plan) -> Result<()> {
    let pairs = shared(source, target, plan)?.into_iter();
    let missing = pairs.filter(|(wanted, present)| wanted.is_populated && !present.is_populated);
    refresh(target, &Vec::from_iter(missing.map(|(wanted, _)| wanted)), |_| String::new())
}

/// Brings `views` up to date on the side that is about to get the writes.
pub(crate) fn refresh_for_switch(server: &Server, views: &[View]) -> Result<()> {
    refresh(server, views, |label| format!("\nTo leave the view as it is, add --accept '{label}'."))
}

/// Refreshes `views` in their order, and then empties those that are not populated on the other side. `remedy` ends the message of a
/// view's error.
fn refresh(server: &Server, views: &[View], remedy: impl Fn(&str) -> String) -> Result<()> {
    if views.is_empty() {
        return Ok(());
    }
    let mut session = server.sibling()?;
    session.deadline = server.deadline;
    // The queries run as their owners, with the settings that the application would have.
    session.run("RESET search_path; RESET row_security; RESET DateStyle; RESET IntervalStyle; RESET extra_float_digits; RESET bytea_output")?;
    let (mut pending, emptied): (Vec<&View>, Vec<&View>) = views.iter().partition(|view| view.is_populated);
    let failed = |view: &View, message: &str| failure(format!("{}: {message}{}", view.label, remedy(&view.label)));
    while !pending.is_empty() {
        let count = pending.len();
        for view in std::mem::take(&mut pending) {
            match session.run(&format!("REFRESH MATERIALIZED VIEW {}", view.name)) {
                Ok(()) => {}
                // Through a routine, it reads another view that has yet to be computed.
                Err(error)
                    if error.state() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE && pending.len() + 1 < count =>
                {
                    pending.push(view)
                }
                Err(error) => return Err(failed(view, error.message())),
            }
        }
    }
    emptied.into_iter().try_for_each(|view| {
        let statement = format!("REFRESH MATERIALIZED VIEW {} WITH NO DATA", view.name);
        session.run(&statement).map_err(|error| failed(view, error.message()))
    })
}
