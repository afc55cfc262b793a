//! The objects of both sides, with their owners, their privileges and the roles of their policies.
//!
//! A stream of DDL does not keep these equal. It lacks the renames of roles and PostgreSQL's REASSIGN OWNED, and its later statements
//! then act on other objects. Dumps of the two sides cannot be compared, because the servers print some definitions differently.

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use super::{Mismatch, Stops};
use crate::server::Server;
use crate::state::Plan;

/// The number of differences that a message lists.
const SHOWN_DIFFERENCES: usize = 20;

fn facts(server: &mut Server, plan: &Plan) -> Result<BTreeSet<String>> {
    let mut facts = BTreeSet::new();
    for row in server.rows(include_str!("../sql/objects.sql"))? {
        if !plan.skipped_schemas.contains(row.text(0)?) {
            facts.insert(row.parse(1)?);
        }
    }
    Ok(facts)
}

/// Returns a sentence for each fact that holds on one side only.
pub(crate) fn differences(source: &mut Server, target: &mut Server, plan: &Plan) -> Result<BTreeSet<String>> {
    let wanted = facts(source, plan)?;
    let present = facts(target, plan)?;
    let missing = wanted.difference(&present).map(|fact| format!("{fact} only at the source"));
    let added = present.difference(&wanted).map(|fact| format!("{fact} only at the target"));
    Ok(missing.chain(added).collect())
}

/// Finds the differences that have arisen while the streams carried DDL. The stream must have applied all statements.
pub(crate) fn compare(source: &mut Server, target: &mut Server, plan: &Plan) -> Result<Option<Mismatch>> {
    if !plan.follows_ddl {
        return Ok(None);
    }
    let arisen = &differences(source, target, plan)? - &plan.initial_differences;
    if arisen.is_empty() {
        return Ok(None);
    }
    let shown = Vec::from_iter(arisen.iter().take(SHOWN_DIFFERENCES).map(String::as_str)).join("\n    ");
    let message = format!(
        "objects or their privileges differ in {} ways, as after REASSIGN OWNED or the rename of a role:\n    {shown}",
        arisen.len()
    );
    Ok(Some(Mismatch { label: "OBJECTS".to_owned(), message, stops: Stops::Cutover }))
}
