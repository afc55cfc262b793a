//! The objects of both sides, with their definitions, their owners, their privileges and the roles of their policies.
//!
//! Each side is read as a set of facts. The servers print some definitions differently, and the user may have left objects out. So only
//! those differences count that have arisen since an earlier comparison.
//!
//! A stream of DDL keeps the definitions equal, but not the other facts. It lacks the renames of roles and PostgreSQL's REASSIGN OWNED,
//! and its later statements then act on other objects.

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use super::Mismatch;
use crate::server::Server;
use crate::state::Plan;

/// The number of differences that a message lists.
const SHOWN_DIFFERENCES: usize = 20;

/// Sentences about the objects of one side.
pub(crate) type Facts = BTreeSet<String>;

fn rights(server: &mut Server, plan: &Plan) -> Result<Facts> {
    let mut facts = Facts::new();
    for row in server.rows(include_str!("../sql/objects.sql"))? {
        if !plan.skipped_schemas.contains(row.text(0)?) {
            facts.insert(row.parse(1)?);
        }
    }
    Ok(facts)
}

/// Returns all facts about the objects of one side. Unlike a dump, this is fast enough for the pause.
pub(crate) fn read(server: &mut Server, plan: &Plan) -> Result<Facts> {
    let mut facts = rights(server, plan)?;
    for row in server.rows(include_str!("../sql/definitions.sql"))? {
        if !plan.skipped_schemas.contains(row.text(0)?) {
            // The first fact shows the loss of an object whose definitions have never been printed alike.
            facts.insert(format!("{} exists", row.text(1)?));
            facts.insert(format!("{} has the definition {}", row.text(1)?, row.text(2)?));
        }
    }
    Ok(facts)
}

/// Returns a sentence for each fact that holds on one side only, apart from those that a stream of DDL keeps equal.
pub(crate) fn differences(source: &mut Server, target: &mut Server, plan: &Plan) -> Result<Facts> {
    let facts = if plan.follows_ddl { rights } else { read };
    let wanted = facts(source, plan)?;
    let present = facts(target, plan)?;
    let missing = wanted.difference(&present).map(|fact| format!("{fact} only at the source"));
    let added = present.difference(&wanted).map(|fact| format!("{fact} only at the target"));
    Ok(missing.chain(added).collect())
}

/// Finds the differences that are not among the `known` ones. A stream of DDL must have applied all statements.
pub(crate) fn compare(
    source: &mut Server,
    target: &mut Server,
    plan: &Plan,
    known: &Facts,
) -> Result<Option<Mismatch>> {
    let arisen = &differences(source, target, plan)? - known;
    if arisen.is_empty() {
        return Ok(None);
    }
    let shown = Vec::from_iter(arisen.iter().take(SHOWN_DIFFERENCES).map(String::as_str)).join("\n    ");
    let cause = match plan.follows_ddl {
        true => "REASSIGN OWNED or the rename of a role",
        false => "DDL that was not repeated on the other side",
    };
    let message =
        format!("objects or their privileges differ in {} ways, as after {cause}:\n    {shown}", arisen.len());
    Ok(Some(Mismatch::refusal("OBJECTS".to_owned(), message)))
}
