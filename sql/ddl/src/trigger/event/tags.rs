//! The commands that fire event triggers, and the filter WHEN TAG.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::DdlEvent;
use alluvium_syntax::ast::{Ddl, Grant, GrantTarget, Ident, ObjectKind, Phrase};

/// Whether a statement fires event triggers.
pub fn fires_event_triggers(statement: &Ddl) -> bool {
    match statement {
        Ddl::Comment(comment) => is_covered(comment.kind),
        Ddl::Grant(Grant { target: GrantTarget::Objects(kind, _), .. }) => is_covered(*kind),
        _ => fires(&statement.tag()) == Some(true),
    }
}

/// Returns whether DDL on this kind of object fires event triggers. Cluster-wide objects are excluded. So are event
/// triggers themselves, so that a broken one can be dropped.
fn is_covered(kind: ObjectKind) -> bool {
    use ObjectKind::*;
    !matches!(kind, Database | EventTrigger | Parameter | Role | Store | Tablespace)
}

/// Whether the commands of a tag fire event triggers; `None` for an unknown tag.
fn fires(tag: &str) -> Option<bool> {
    match tag {
        "ALTER DEFAULT PRIVILEGES" | "COMMENT" | "CREATE TABLE AS" | "DROP OWNED" | "GRANT" | "REVOKE" => Some(true),
        "IMPORT FOREIGN SCHEMA" | "REFRESH MATERIALIZED VIEW" | "SECURITY LABEL" | "SELECT INTO" => Some(true),
        "CREATE USER MAPPING" | "ALTER USER MAPPING" | "DROP USER MAPPING" | "REINDEX" => Some(true),
        "ANALYZE" | "CLUSTER" | "REASSIGN OWNED" | "TRUNCATE TABLE" | "VACUUM" => Some(false),
        "GRANT ROLE" | "REVOKE ROLE" | "SELECT" | "INSERT" | "UPDATE" | "DELETE" | "MERGE" | "COPY" => Some(false),
        _ => {
            let (_, noun) = tag.split_once(' ').filter(|(verb, _)| matches!(*verb, "CREATE" | "ALTER" | "DROP"))?;
            ObjectKind::ALL.iter().find(|(_, sql)| *sql == noun).map(|(kind, _)| is_covered(*kind))
        }
    }
}

/// The tags of a WHEN clause, in upper case.
pub(super) fn of_filters(event: DdlEvent, filters: &[(Ident, Vec<String>)]) -> Result<Vec<String>> {
    let syntax_error = |message: String| SqlError::new(SqlState::SYNTAX_ERROR, message);
    if let Some((variable, _)) = filters.iter().find(|(variable, _)| variable.name != "tag") {
        return Err(syntax_error(format!("unrecognized filter variable \"{}\"", variable.name)));
    }
    if filters.len() > 1 {
        return Err(syntax_error("filter variable \"tag\" specified more than once".to_owned()));
    }
    if event == DdlEvent::Login && !filters.is_empty() {
        let message = "tag filtering is not supported for login event triggers";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let checked = |written: &String| {
        let tag = written.to_ascii_uppercase();
        let may_rewrite = matches!(&*tag, "ALTER TABLE" | "ALTER TYPE" | "ALTER MATERIALIZED VIEW");
        let is_possible = if event == DdlEvent::Rewrite { Some(may_rewrite) } else { fires(&tag) };
        match is_possible {
            Some(true) => Ok(tag),
            Some(false) => Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("event triggers are not supported for {written}"),
            )),
            None => Err(syntax_error(format!("filter value \"{written}\" not recognized for filter variable \"tag\""))),
        }
    };
    filters.iter().flat_map(|(_, values)| values).map(checked).collect()
}
