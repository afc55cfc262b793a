//! DROP … IF EXISTS of kinds of objects that cannot be created yet: only built-in ones are found.

use syntax::ast::{DropObjects, ObjectAddress, ObjectKind, ParameterMode, RoutineSignature, TypeName};

use super::transaction::{DdlTransaction, qualified};
use crate::binder::built_in_type;
use crate::catalog::system::function_by_name;
use crate::error::{Result, SqlError, SqlState};
use crate::functions::oids::function_oid;

/// DROP of any other kind, or without IF EXISTS, is 0A000.
pub(super) fn drop(work: &mut DdlTransaction<'_>, statement: &DropObjects) -> Result<()> {
    use ObjectKind::*;
    let kinds = [
        Aggregate,
        EventTrigger,
        ForeignDataWrapper,
        ForeignTable,
        Function,
        Procedure,
        Publication,
        Routine,
        Rule,
        Server,
        Statistics,
        Subscription,
    ];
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
            ObjectAddress::Routine(signature) => function(work, &kind, signature)?,
            named => {
                let shown = qualified(super::name_of(named)?, work)?;
                if statement.kind == ForeignTable && work.find(&shown)?.is_some() {
                    let message = format!("\"{shown}\" is not a foreign table");
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                        .with_hint("Use DROP TABLE to remove a table."));
                }
                let what = if statement.kind == Statistics { "statistics object" } else { &kind };
                skip(work, &format!("{what} \"{shown}\""));
            }
        }
    }
    Ok(())
}

fn skip(work: &DdlTransaction<'_>, missing: &str) {
    work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("{missing} does not exist, skipping"));
}

fn required(what: &str) -> SqlError {
    let message = format!("cannot drop {what} because it is required by the database system");
    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
}

/// A type as notices show it: its catalog name if it was written with keywords, and no modifiers.
fn as_written(name: &TypeName) -> String {
    name.name.dotted() + if name.array_bounds.is_empty() { "" } else { "[]" }
}

fn function(work: &DdlTransaction<'_>, kind: &str, signature: &RoutineSignature) -> Result<()> {
    let name = qualified(&signature.name.0, work)?.to_string();
    let (mut types, mut shown) = (Vec::new(), Vec::new());
    let parameters = signature.parameters.iter().flatten().chain(&signature.ordered);
    for parameter in parameters.filter(|parameter| parameter.mode != Some(ParameterMode::Out)) {
        if parameter.of_column {
            return Err(SqlError::unsupported("%TYPE in a routine's signature"));
        }
        let written = &parameter.data_type;
        let Some(found) = built_in_type(written).ok().or_else(|| work.custom_type_of(written)) else {
            skip(work, &format!("type \"{}\"", as_written(written)));
            return Ok(());
        };
        types.push(found.bare());
        shown.push(as_written(written));
    }
    let is_built_in = match &signature.parameters {
        Some(_) => function_oid(&name, &types).is_some(),
        None => !matches!(function_by_name(&name), Err(error) if error.state() == SqlState::UNDEFINED_FUNCTION),
    };
    if is_built_in {
        let shown: Vec<String> = types.iter().map(|found| found.name(work.context.eval)).collect();
        return Err(required(&format!("function {name}({})", shown.join(","))));
    }
    skip(work, &format!("{kind} {name}({})", shown.join(",")));
    Ok(())
}
