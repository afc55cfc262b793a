//! DROP … IF EXISTS of kinds of objects that nobody can make yet: only built-in ones are found.

use super::CommandTag;
use super::syntax::{ABSENT_KINDS, Words};
use super::work::{Work, qualified};
use crate::catalog::system::function_by_name;
use crate::error::{Result, SqlError, SqlState};
use crate::functions::oids::function_oid;
use crate::types::DataType;

/// After DROP and the first word of the kind.
pub(super) fn drop(work: &mut Work<'_>, words: &mut Words, first: &str) -> Result<CommandTag> {
    let kind = ABSENT_KINDS.iter().copied().find(|kind| {
        let kind: &str = kind;
        let (verb, rest) = kind.split_once(' ').unwrap_or((kind, ""));
        verb == first && words.take(&rest.split_ascii_whitespace().collect::<Vec<_>>())
    });
    let Some(kind) = kind else { return Err(words.error()) };
    words.expect(&["if", "exists"])?;
    match kind {
        "policy" | "rule" | "trigger" => {
            let name = words.name()?;
            words.expect(&["on"])?;
            let relation = qualified(&words.qualified()?, work)?;
            let missing = match work.find(&relation)? {
                Some(found) => format!("{kind} \"{name}\" for relation \"{}\"", found.name()),
                None => format!("relation \"{relation}\""),
            };
            skip(work, &missing);
        }
        "aggregate" | "function" | "procedure" | "routine" => {
            for (name, arguments) in words.list(|words| Ok((words.qualified()?, words.items()?)))? {
                let name = qualified(&name, work)?.to_string();
                function(work, kind, &name, arguments)?;
            }
        }
        _ => {
            for name in words.list(Words::qualified)? {
                let shown = qualified(&name, work)?;
                if kind == "foreign table" && work.find(&shown)?.is_some() {
                    let message = format!("\"{shown}\" is not a foreign table");
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                        .with_hint("Use DROP TABLE to remove a table."));
                }
                let what = if kind == "statistics" { "statistics object" } else { kind };
                skip(work, &format!("{what} \"{shown}\""));
            }
        }
    }
    words.take_any(&["cascade", "restrict"]);
    words.expect_end()?;
    Ok(CommandTag(format!("DROP {}", kind.to_uppercase())))
}

fn skip(work: &Work<'_>, missing: &str) {
    work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("{missing} does not exist, skipping"));
}

fn required(what: &str) -> SqlError {
    let message = format!("cannot drop {what} because it is required by the database system");
    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
}

fn function(work: &Work<'_>, kind: &str, name: &str, arguments: Option<Vec<String>>) -> Result<()> {
    let mut types = Vec::new();
    for argument in arguments.iter().flatten().filter(|argument| *argument != "*") {
        let (first, rest) = argument.split_once(' ').unwrap_or((argument, ""));
        let argument = match first {
            "out" => continue,
            "in" | "inout" | "variadic" => rest,
            _ => argument,
        };
        // The argument may have a name.
        let unnamed = argument.split_once(' ').map_or(argument, |(_, rest)| rest);
        match DataType::from_name(argument).or_else(|_| DataType::from_name(unnamed)) {
            Ok(found) => types.push(found.bare()),
            Err(_) => {
                skip(work, &format!("type \"{unnamed}\""));
                return Ok(());
            }
        }
    }
    let is_built_in = match &arguments {
        Some(_) => function_oid(name, &types).is_some(),
        None => !matches!(function_by_name(name), Err(error) if error.state() == SqlState::UNDEFINED_FUNCTION),
    };
    if is_built_in {
        let shown: Vec<String> = types.iter().map(|found| found.name()).collect();
        return Err(required(&format!("function {name}({})", shown.join(","))));
    }
    let element = |found: &DataType| found.element().unwrap_or(*found).internal_name();
    let brackets = |found: &DataType| if found.array { "[]" } else { "" };
    let shown: Vec<String> =
        types.iter().map(|found| format!("pg_catalog.{}{}", element(found), brackets(found))).collect();
    skip(work, &format!("{kind} {name}({})", shown.join(",")));
    Ok(())
}
