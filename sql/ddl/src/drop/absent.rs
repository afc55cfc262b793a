//! DROP … IF EXISTS of kinds of objects that cannot be created yet.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{DropObjects, ObjectAddress, ObjectKind};

use crate::transaction::{DdlTransaction, qualified};

/// Runs DROP … IF EXISTS for kinds of objects that cannot be created yet. Fails with 0A000 for any other kind, or
/// without IF EXISTS.
pub(crate) fn drop(work: &mut DdlTransaction<'_>, statement: &DropObjects) -> Result<()> {
    use ObjectKind::*;
    let kinds = [ForeignDataWrapper, ForeignTable, Rule, Server];
    if !statement.if_exists || !kinds.contains(&statement.kind) {
        return Err(SqlError::unsupported(format!("DROP {}", statement.kind.sql())));
    }
    let kind = statement.kind.noun();
    for object in &statement.objects {
        match object {
            ObjectAddress::OnRelation { name, relation } => {
                let relation = qualified(relation, work)?;
                let missing = match work.find(&relation)? {
                    Some(found) => format!("{kind} \"{}\" for relation \"{}\"", name.name, found.name()),
                    None => format!("relation \"{relation}\""),
                };
                skip(work, &missing);
            }
            named => {
                let shown = qualified(crate::name_of(named)?, work)?;
                if statement.kind == ForeignTable && work.find(&shown)?.is_some() {
                    let message = format!("\"{shown}\" is not a foreign table");
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                        .with_hint("Use DROP TABLE to remove a table."));
                }
                match super::missing_schema(work, &shown) {
                    Some(schema) => skip(work, &format!("schema \"{schema}\"")),
                    None => skip(work, &format!("{kind} \"{}\"", shown.name)),
                }
            }
        }
    }
    Ok(())
}

fn skip(work: &DdlTransaction<'_>, missing: &str) {
    work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("{missing} does not exist, skipping"));
}
