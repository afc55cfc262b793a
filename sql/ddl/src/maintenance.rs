//! VACUUM, ANALYZE and REINDEX: their options, the relations that they name, and the rebuilding of indexes.

use std::sync::Arc;

use sqlparser::ast::Statement;
use sqlparser::tokenizer::Token;

use super::syntax::{Words, carried};
use super::work::{QualifiedName, Work, qualified, undefined_relation};
use super::{CommandTag, Notice};
use crate::catalog::{Index, IndexMethod, Oid, Relation, Table};
use crate::error::{Result, SqlError, SqlState};
use crate::store::{TableLockMode, WaitPolicy};

const ANALYZE_OPTIONS: &[&str] = &["verbose", "skip_locked"];
const VACUUM_OPTIONS: &[&str] = &[
    "analyze",
    "verbose",
    "skip_locked",
    "full",
    "freeze",
    "disable_page_skipping",
    "index_cleanup",
    "process_toast",
    "truncate",
    "parallel",
];
const REINDEX_OPTIONS: &[&str] = &["concurrently", "tablespace", "verbose"];

/// The options of a command that are switched on.
struct Options(Vec<&'static str>);

impl Options {
    /// Reads `(name [value], …)` or, without parentheses, the `keywords` in their order.
    fn read(words: &mut Words, command: &str, known: &[&'static str], keywords: &[&'static str]) -> Result<Self> {
        if !words.take_token(&Token::LParen) {
            let given = |word: &&str| words.take(&[*word]) || *word == "analyze" && words.take(&["analyse"]);
            return Ok(Self(keywords.iter().copied().filter(given).collect()));
        }
        let syntax = |message: String| SqlError::new(SqlState::SYNTAX_ERROR, message);
        let mut enabled = Vec::new();
        words.list(|words| {
            let name = words.name()?.replace("analyse", "analyze");
            let Some(name) = known.iter().copied().find(|known| *known == name) else {
                return Err(syntax(format!("unrecognized {command} option \"{name}\"")));
            };
            let bare = words.peek_token(&Token::Comma) || words.peek_token(&Token::RParen);
            let value = if bare { "true".to_owned() } else { words.option_value()?.to_lowercase() };
            match (name, value.as_str()) {
                ("tablespace", "pg_default") | ("index_cleanup", "auto") => {}
                ("tablespace", other) => return Err(super::options::undefined_tablespace(other)),
                ("parallel", workers) if workers.parse::<u16>().is_ok_and(|workers| workers <= 1024) => {}
                ("parallel", _) => return Err(syntax("parallel workers for vacuum must be between 0 and 1024".into())),
                (_, "true" | "on" | "1") => enabled.push(name),
                (_, "false" | "off" | "0") => enabled.retain(|other| *other != name),
                _ => return Err(syntax(format!("{name} requires a Boolean value"))),
            }
            Ok(())
        })?;
        words.expect_token(&Token::RParen)?;
        Ok(Self(enabled))
    }

    fn of_vacuum(words: &mut Words) -> Result<Self> {
        Self::read(words, "VACUUM", VACUUM_OPTIONS, &["full", "freeze", "verbose", "analyze"])
    }

    fn has(&self, name: &str) -> bool {
        self.0.contains(&name)
    }
}

/// The name of a statement that cannot run inside a transaction block.
pub fn forbidden_in_block(statement: &Statement) -> Option<String> {
    if let Statement::CreateIndex(create) = statement {
        return create.concurrently.then(|| "CREATE INDEX CONCURRENTLY".to_owned());
    }
    let words = &mut Words::new(carried(statement)?).ok()?;
    match words.name().ok()?.as_str() {
        "vacuum" => Some("VACUUM".to_owned()),
        "drop" => words.take(&["index", "concurrently"]).then(|| "DROP INDEX CONCURRENTLY".to_owned()),
        "reindex" => match reindex_head(words).ok()? {
            (_, true) => Some("REINDEX CONCURRENTLY".to_owned()),
            ("index" | "table", false) => None,
            (kind, false) => Some(format!("REINDEX {}", kind.to_uppercase())),
        },
        _ => None,
    }
}

/// Whether a statement is a VACUUM without ANALYZE, which writes nothing.
pub(super) fn is_plain_vacuum(statement: &Statement) -> bool {
    carried(statement).and_then(|text| Words::new(text).ok()).is_some_and(|mut words| {
        words.take(&["vacuum"]) && Options::of_vacuum(&mut words).is_ok_and(|options| !options.has("analyze"))
    })
}

/// VACUUM. Only its ANALYZE has work to do.
pub(super) fn vacuum(work: &mut Work<'_>, words: &mut Words) -> Result<CommandTag> {
    let options = Options::of_vacuum(words)?;
    let relations = listed_relations(work, words, options.has("analyze"))?;
    let message = "VACUUM has nothing to do: old row versions are never stored in tables";
    let error = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)
        .with_detail("Pages are versioned by LSN; history is dropped with the layers that hold it.");
    work.context.notices.lock().push(Notice { warning: false, error });
    if options.has("analyze") {
        analyze_relations(work, &relations, &options)?;
    }
    Ok(CommandTag("VACUUM".into()))
}

/// ANALYZE.
pub(super) fn analyze(work: &mut Work<'_>, words: &mut Words) -> Result<CommandTag> {
    let options = Options::read(words, "ANALYZE", ANALYZE_OPTIONS, &["verbose"])?;
    let relations = listed_relations(work, words, true)?;
    analyze_relations(work, &relations, &options)?;
    Ok(CommandTag("ANALYZE".into()))
}

/// The tables of the database, without the temporary ones of other sessions.
fn all_tables(work: &Work<'_>) -> Vec<Arc<Table>> {
    let own = work.catalog.schema_oid(work.context.temporary.schema());
    work.catalog
        .tables()
        .filter(|table| !work.is_temporary(table.schema) || own == Some(table.schema))
        .cloned()
        .collect()
}

/// Reads `table [(column, …)], …`; an empty list means all tables. The columns are only checked: one pass samples all.
fn listed_relations(work: &Work<'_>, words: &mut Words, takes_columns: bool) -> Result<Vec<Relation>> {
    if words.is_end() {
        return Ok(all_tables(work).into_iter().map(Relation::Table).collect());
    }
    let relations = words.list(|words| {
        let name = qualified(&words.qualified()?, work)?;
        let found = work.find(&name)?.ok_or_else(|| undefined_relation(&name))?;
        if words.take_token(&Token::LParen) {
            if !takes_columns {
                let message = "ANALYZE option must be specified when a column list is provided";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            let columns = words.list(Words::name)?;
            words.expect_token(&Token::RParen)?;
            if let Relation::Table(table) = &found {
                columns.iter().try_for_each(|column| super::alter_table::position(table, column).map(drop))?;
            }
        }
        Ok(found)
    })?;
    words.expect_end()?;
    Ok(relations)
}

fn analyze_relations(work: &mut Work<'_>, relations: &[Relation], options: &Options) -> Result<()> {
    let wait = if options.has("skip_locked") { WaitPolicy::Skip } else { WaitPolicy::Block };
    for relation in relations {
        match relation {
            Relation::Table(table) => super::analyze::analyze(work, table, wait)?,
            Relation::System(_) => {}
            other => {
                let name = other.name();
                work.warning(format!("skipping \"{name}\" --- cannot analyze non-tables or special system tables"));
            }
        }
    }
    Ok(())
}

/// Reads REINDEX up to the name: the kind of object, and whether CONCURRENTLY was given.
fn reindex_head(words: &mut Words) -> Result<(&'static str, bool)> {
    let options = Options::read(words, "REINDEX", REINDEX_OPTIONS, &[])?;
    let kind = words.take_any(&["index", "table", "schema", "database", "system"]).ok_or_else(|| words.error())?;
    Ok((kind, words.take(&["concurrently"]) || options.has("concurrently")))
}

/// REINDEX: builds secondary indexes again from the rows, without reading their old trees.
pub(super) fn reindex(work: &mut Work<'_>, words: &mut Words) -> Result<CommandTag> {
    let (kind, concurrently) = reindex_head(words)?;
    if concurrently {
        work.warn_not_concurrent("REINDEX", "reads and writes");
    }
    if matches!(kind, "index" | "table") {
        let name = qualified(&words.qualified()?, work)?;
        words.expect_end()?;
        reindex_relation(work, &name, kind)?;
    } else {
        let name = words.name()?;
        words.expect_end()?;
        let tables = tables_within(work, &name, kind)?;
        if tables.iter().any(|table| table.primary_key.is_some()) {
            let message = "primary keys are not rebuilt: a primary key is the table's own storage";
            work.notice(SqlState::SUCCESSFUL_COMPLETION, message.to_owned());
        }
        for table in tables.iter().filter(|table| !table.indexes.is_empty()) {
            work.lock(table.oid, TableLockMode::AccessExclusive)?;
            work.refresh()?;
            rebuild(work, table.oid, None)?;
        }
    }
    Ok(CommandTag("REINDEX".into()))
}

fn reindex_relation(work: &mut Work<'_>, name: &QualifiedName, kind: &str) -> Result<()> {
    let found = work.lock_own_relation(name, TableLockMode::AccessExclusive)?;
    match (found.ok_or_else(|| undefined_relation(name))?, kind) {
        (Relation::Table(table), "table") => {
            notice_primary_key(work, &table);
            rebuild(work, table.oid, None)
        }
        // System catalogs are computed when they are read, and have no indexes.
        (found @ Relation::System(_), "table") => work.require_owner(found.owner(), "table", found.name()),
        (Relation::Index(found), "index") if found.index.is_none() => {
            notice_primary_key(work, &found.table);
            Ok(())
        }
        (Relation::Index(found), "index") => rebuild(work, found.table.oid, Some(found.oid())),
        (other, _) => {
            let expected = if kind == "index" { "an index" } else { "a table or materialized view" };
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not {expected}", other.name())))
        }
    }
}

/// Tells the client that REINDEX skips a table's primary key, which has no other source to be rebuilt from.
fn notice_primary_key(work: &Work<'_>, table: &Table) {
    if let Some(key) = &table.primary_key {
        let message = format!("index \"{}\" is not rebuilt: a primary key is the table's own storage", key.name);
        work.notice(SqlState::SUCCESSFUL_COMPLETION, message);
    }
}

/// The tables of REINDEX SCHEMA, DATABASE or SYSTEM. The role must own the schema or database.
fn tables_within(work: &Work<'_>, name: &str, kind: &str) -> Result<Vec<Arc<Table>>> {
    if kind == "schema" {
        let oid = work.schema(name)?;
        if let Some(schema) = work.catalog.schema(oid) {
            work.require_owner(schema.owner, "schema", name)?;
        }
        return Ok(all_tables(work).into_iter().filter(|table| table.schema == oid).collect());
    }
    let Some(database) = work.catalog.database(work.context.database).filter(|open| open.name == name) else {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "can only reindex the currently open database"));
    };
    work.require_owner(database.owner, "database", name)?;
    Ok(if kind == "system" { Vec::new() } else { all_tables(work) })
}

/// Gives all secondary indexes of a locked table, or `only` one, a new tree.
fn rebuild(work: &mut Work<'_>, table: Oid, only: Option<Oid>) -> Result<()> {
    let Some(old) = work.catalog.table(table).cloned() else { return Ok(()) };
    let (transaction, mut table) = (work.context.transaction, Table::clone(&old));
    for index in table.indexes.iter_mut().filter(|index| only.is_none_or(|oid| oid == index.oid)) {
        transaction.drop_tree(index.tree())?;
        let method = if index.method == IndexMethod::OrderedHash { IndexMethod::Hash } else { index.method };
        *index = Arc::new(Index { tree: transaction.create_tree()?.0.0, method, ..Index::clone(index) });
        work.next_layer()?;
        work.build_index(&old, index)?;
    }
    work.put_table(table)
}

impl Work<'_> {
    /// The WARNING of a command that takes its ordinary lock in spite of CONCURRENTLY.
    pub fn warn_not_concurrent(&self, command: &str, blocked: &str) {
        let message = format!("{command} CONCURRENTLY runs as plain {command}: it blocks {blocked} on the table");
        self.warning(message);
    }
}
