//! DDL: statements that change the catalog, inside the caller's transaction.
//!
//! [`execute`] opens and closes the statement layers of the transaction itself (some statements need
//! several): the session calls it *between* `begin_statement`/`end_statement` pairs, and on an error finds
//! the transaction and [`CatalogChanges`] as they were before. Locks come first: names and tables are locked,
//! then the catalog is read again, then things are decided.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

// Modules of this crate reach these as `crate::…`.
extern crate catalog;
extern crate executor;
extern crate parser;
extern crate planner;
#[cfg(test)]
extern crate self as ddl;
extern crate types;

#[cfg(test)]
use base::testing;
use base::{error, scram, store};
use executor::{engine, entry_sorter, table};
use planner::{binder, plan};
use types::functions;

mod absent;
mod alter_relation;
mod alter_table;
mod analyze;
mod build;
mod comment;
mod constraint;
mod create_table;
mod create_table_as;
mod custom_type;
mod database;
mod default_privileges;
mod domain;
mod drop;
mod enum_label;
mod enum_type;
mod evaluate;
mod expression;
mod extension;
mod foreign_key;
mod index;
mod like;
mod maintenance;
mod materialized_view;
mod membership;
mod options;
mod owned;
mod privilege;
mod recluster;
mod role;
mod schema;
mod sequence;
mod stored_settings;
mod temporary;
#[cfg(test)]
mod tests;
mod truncate;
mod using_index;
mod view;
mod view_columns;
mod work;

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use sqlparser::ast::Statement;
use sqlparser::tokenizer::Token;

pub use self::maintenance::forbidden_in_block;
use self::syntax::Words;
pub use self::temporary::{drop_temporary_schema, run_on_commit};
pub use self::truncate::mark_refill;
use self::work::Work;
use crate::catalog::{CatalogChanges, CatalogManager, Oid, TemporaryObjects};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::HashMemory;
use crate::functions::EvalContext;
use crate::parser::ParsedStatement;
use crate::parser::syntax;
use crate::store::{StatementOutcome, Transaction};
use crate::table::RowIds;

/// What a statement that answers with a command tag answers: `CREATE TABLE`, `SELECT 3` …
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandTag(pub String);

/// What DDL works with.
pub struct DdlContext<'a> {
    /// The transaction, outside of any statement layer.
    pub transaction: &'a Arc<dyn Transaction>,
    /// The store's catalog.
    pub manager: &'a CatalogManager,
    /// What this transaction has changed in the catalog.
    pub changes: &'a Mutex<CatalogChanges>,
    /// The session's database.
    pub database: Oid,
    /// The role whose rights count (`current_user`).
    pub role: Oid,
    /// The role that the session belongs to (`session_user`).
    pub session_role: Oid,
    /// Effective search path, `$user` resolved. New objects go to its first existing schema.
    pub search_path: &'a [String],
    /// The session's temporary objects.
    pub temporary: &'a TemporaryObjects,
    /// For expressions.
    pub eval: &'a Arc<EvalContext>,
    /// Memory for sorts before they go to disk.
    pub work_mem_bytes: usize,
    /// What hash tables may take.
    pub hash_memory: &'a Arc<HashMemory>,
    /// Where temporary files are made.
    pub temporary_directory: Arc<Path>,
    /// Row ids of the store.
    pub row_ids: &'a Arc<RowIds>,
    /// Takes notices, to be sent before the command tag.
    pub notices: &'a Mutex<Vec<Notice>>,
    /// Fills bytes at random: salts of password verifiers.
    pub random: &'a (dyn Fn(&mut [u8]) + Send + Sync),
}

/// A NOTICE or WARNING.
#[derive(Clone, Debug)]
pub struct Notice {
    /// WARNING rather than NOTICE.
    pub warning: bool,
    /// Its fields. The SQLSTATE is 00000 where nothing better fits.
    pub error: SqlError,
}

/// Whether [`execute`] takes the statement.
pub fn is_ddl(statement: &Statement) -> bool {
    syntax::carried(statement).is_some()
        || matches!(
            statement,
            Statement::CreateTable(_)
                | Statement::AlterTable(_)
                | Statement::Drop { .. }
                | Statement::CreateIndex(_)
                | Statement::AlterIndex { .. }
                | Statement::CreateSchema { .. }
                | Statement::AlterSchema(_)
                | Statement::CreateDatabase { .. }
                | Statement::CreateSequence { .. }
                | Statement::CreateView(_)
                | Statement::AlterView { .. }
                | Statement::CreateRole(_)
                | Statement::AlterRole { .. }
                | Statement::CreateUser(_)
                | Statement::AlterUser(_)
                | Statement::Grant(_)
                | Statement::Revoke(_)
                | Statement::Comment { .. }
                | Statement::Truncate(_)
        )
}

/// Runs a DDL statement.
pub fn execute(statement: &Statement, context: &DdlContext<'_>) -> Result<CommandTag> {
    if context.transaction.options().read_only
        && (context.manager.store().is_standby() || !maintenance::is_plain_vacuum(statement))
    {
        let text = syntax::carried(statement).map_or_else(|| statement.to_string(), str::to_owned);
        let command = syntax::head(&text);
        let message = format!("cannot execute {command} in a read-only transaction");
        return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
    }
    in_statement(context, |work| dispatch(statement, work))
}

/// Runs DDL as one statement: on an error, transaction and changes are as they were before.
fn in_statement<T>(context: &DdlContext<'_>, run: impl FnOnce(&mut Work<'_>) -> Result<T>) -> Result<T> {
    let transaction = context.transaction;
    let mark = context.changes.lock().mark();
    let savepoint = transaction.savepoint();
    let result = transaction.begin_statement().and_then(|()| run(&mut Work::new(context)?));
    match &result {
        Ok(_) => transaction.end_statement(StatementOutcome::Keep),
        Err(_) => {
            transaction.end_statement(StatementOutcome::Discard);
            transaction.rollback_to(savepoint);
            context.changes.lock().rollback_to(mark);
        }
    }
    transaction.release(savepoint);
    result
}

/// The statements that travel in a carrying node.
fn dispatch_carried(text: &str, work: &mut Work<'_>) -> Result<CommandTag> {
    let words = &mut Words::new(text)?;
    let verb = words.name()?;
    match verb.as_str() {
        "grant" | "revoke" => return privilege::execute(work, words, verb == "grant"),
        "vacuum" => return maintenance::vacuum(work, words),
        "analyze" | "analyse" => return maintenance::analyze(work, words),
        "reindex" => return maintenance::reindex(work, words),
        _ => {}
    }
    let mut kind = words.name()?;
    let temporary = matches!(kind.as_str(), "temp" | "temporary");
    if temporary || kind == "unlogged" {
        kind = words.name()?;
    }
    match (verb.as_str(), kind.as_str()) {
        ("alter", "default") => default_privileges::alter(work, words),
        ("reassign", "owned") => owned::reassign(work, words),
        ("drop", "owned") => owned::drop(work, words),
        ("create", "role" | "group") => role::create(work, words, false),
        ("create", "user") => role::create(work, words, true),
        ("alter", "role" | "user" | "group") => role::alter(work, words),
        ("drop", "role" | "user" | "group") => role::drop(work, words),
        ("create", "database") => database::create(work, words),
        ("alter", "database") => database::alter(work, words),
        ("drop", "database") => database::drop(work, words),
        ("create", "sequence") => sequence::create(work, words, temporary),
        ("create", "extension") => extension::create(work, words),
        ("drop", "extension") => extension::drop(work, words),
        ("create", "type") => enum_type::create(work, words),
        ("alter", "type") => enum_type::alter(work, words),
        ("drop", "type" | "domain") => custom_type::drop(work, words, kind == "domain"),
        ("create", "domain") => domain::create(work, words),
        ("alter", "domain") => domain::alter(work, words),
        ("drop", "index") => drop::index_concurrently(work, words),
        ("drop", kind) => absent::drop(work, words, kind),
        ("create", "schema") => schema::create_with_elements(work, text),
        ("alter", "table") => match single_operations(text)?.as_slice() {
            [] => alter_relation::alter(work, words, &kind),
            several => {
                several.iter().try_for_each(|statement| dispatch(&statement.ast, work).map(drop))?;
                Ok(CommandTag("ALTER TABLE".into()))
            }
        },
        ("alter", "view" | "index" | "sequence") => alter_relation::alter(work, words, &kind),
        ("alter", "materialized") => {
            words.expect(&["view"])?;
            alter_relation::alter(work, words, "materialized view")
        }
        ("refresh", "materialized") => {
            words.expect(&["view"])?;
            materialized_view::refresh(work, words)
        }
        ("comment", "on") => {
            if words.take(&["extension"]) {
                return comment::on_extension(work, words);
            }
            if words.take_any(&["type", "domain"]).is_some() {
                return comment::on_type(work, words);
            }
            words.expect(&["constraint"])?;
            comment::on_constraint(work, words)
        }
        _ => Err(words.error()),
    }
}

/// An ALTER TABLE with several operations as one statement for each; none if it has one only.
fn single_operations(text: &str) -> Result<Vec<ParsedStatement>> {
    let pieces = syntax::cut(text, |token| *token == Token::Comma)?;
    let [first, others @ ..] = pieces.as_slice() else { return Ok(Vec::new()) };
    if others.is_empty() {
        return Ok(Vec::new());
    }
    // The first operation begins behind the table's name.
    let verbs = ["add", "alter", "drop", "set", "reset", "owner", "validate", "rename", "enable", "disable", "cluster"];
    let head = syntax::cut(first, |token| syntax::is_keyword(token, &verbs))?;
    // ALTER TABLE itself begins with such a word.
    let head = head.iter().take(2).copied().collect::<String>();
    let operations = std::iter::once(&first[head.len()..]).chain(others.iter().map(|operation| &operation[1..]));
    let mut statements = Vec::new();
    for operation in operations {
        statements.extend(crate::parser::parse(&format!("{head} {operation}"))?);
    }
    Ok(statements)
}

fn dispatch(statement: &Statement, work: &mut Work<'_>) -> Result<CommandTag> {
    if let Some(text) = syntax::carried(statement) {
        return dispatch_carried(text, work);
    }
    match statement {
        Statement::CreateTable(create) => create_table::create(work, create),
        Statement::Drop { object_type, names, if_exists, cascade, .. } => {
            drop::drop(work, *object_type, names, *if_exists, *cascade)
        }
        Statement::AlterTable(alter) => alter_table::alter(work, alter),
        Statement::CreateIndex(create) => index::create(work, create),
        Statement::CreateView(create) => view::create(work, create),
        Statement::Truncate(statement) => truncate::truncate(work, statement),
        Statement::CreateSchema { schema_name, if_not_exists, .. } => schema::create(work, schema_name, *if_not_exists),
        Statement::AlterSchema(statement) => schema::alter(work, statement),
        Statement::Comment { object_type, object_name, comment, .. } => {
            comment::comment(work, *object_type, object_name, comment.as_deref())
        }
        other => Err(SqlError::unsupported(syntax::head(&other.to_string()))),
    }
}
