//! What ALTER can do to any relation: RENAME TO, OWNER TO, SET SCHEMA.

use std::sync::Arc;

use sqlparser::tokenizer::Token;

use super::CommandTag;
use super::drop::missing;
use super::options::{self, OptionTarget};
use super::sequence::{Clauses, SequenceSpec};
use super::syntax::Words;
use super::work::{QualifiedName, Work, duplicate_relation, qualified, system_relation, undefined_relation};
use crate::catalog::object::Object;
use crate::catalog::{Column, Deferral, Index, Oid, Privilege, Relation, Sequence, Table, View};
use crate::error::{Result, SqlError, SqlState};
use crate::store::TableLockMode;

fn locked(work: &mut Work<'_>, name: &QualifiedName) -> Result<Relation> {
    match work.lock_own_relation(name, TableLockMode::AccessExclusive)? {
        Some(Relation::System(view)) => Err(system_relation(view.name)),
        Some(found) => Ok(found),
        None => Err(undefined_relation(name)),
    }
}

/// The views over a relation follow its new name.
fn follow(work: &mut Work<'_>, relation: &Relation, schema: &str, name: &str) -> Result<()> {
    let old_schema = work.catalog.schema_name(relation.schema()).unwrap_or_default().to_owned();
    let reading: Vec<_> = work.catalog.views_over(relation.oid()).collect();
    for view in reading {
        let Some((query, _)) = view.definition() else { continue };
        let query = super::view::rename_relation(query, (&old_schema, relation.name()), (schema, name))?;
        put_definition(work, &view, query)?;
    }
    Ok(())
}

/// The views over a schema's relations follow its new name.
pub(super) fn follow_schema(work: &mut Work<'_>, schema: Oid, name: &str) -> Result<()> {
    let tables = work.catalog.tables().cloned().map(Relation::Table);
    let views = work.catalog.views().cloned().map(Relation::View);
    let inside: Vec<Relation> = tables.chain(views).filter(|relation| relation.schema() == schema).collect();
    inside.iter().try_for_each(|relation| follow(work, relation, name, relation.name()))
}

/// Writes a view or materialized view with its query in other words.
pub(super) fn put_definition(work: &mut Work<'_>, view: &Relation, query: String) -> Result<()> {
    match view {
        Relation::View(view) => work.put(Object::View(View { query, ..View::clone(view) })),
        Relation::Table(table) => {
            let mut table = Table::clone(table);
            table.materialized.iter_mut().for_each(|view| view.query.clone_from(&query));
            work.put_table(table)
        }
        _ => Err(SqlError::internal("only views have a query")),
    }
}

/// RENAME TO.
pub(super) fn rename(work: &mut Work<'_>, name: &QualifiedName, to: String) -> Result<()> {
    let found = locked(work, name)?;
    let schema = found.schema();
    work.catalog.require_schema_privilege(work.context.role, schema, Privilege::Create)?;
    work.lock_name(schema, &to)?;
    if work.catalog.relation_in(schema, &to).is_some() {
        return Err(duplicate_relation(&to));
    }
    if let Relation::Index(index) = &found {
        let mut table = Table::clone(&index.table);
        rename_index(&mut table, index.name(), &to);
        return work.put_table(table);
    }
    let schema_name = work.catalog.schema_name(schema).unwrap_or_default().to_owned();
    follow(work, &found, &schema_name, &to)?;
    put_relation(work, found, |_, _, name| name.clone_from(&to))
}

/// OWNER TO. Owned sequences go along.
pub(super) fn set_owner(work: &mut Work<'_>, name: &QualifiedName, owner: Oid) -> Result<()> {
    let found = locked(work, name)?;
    if matches!(found, Relation::Index(_)) {
        let message = format!("cannot change owner of index \"{}\"", found.name());
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_hint("Change the ownership of the index's table instead."));
    }
    if found.owner() != owner {
        work.require_new_owner(owner, found.schema())?;
    }
    let owned = owned_sequences(work, found.oid());
    work.give_relation(found, owner)?;
    owned.into_iter().try_for_each(|sequence| work.give_relation(sequence, owner))
}

fn owned_sequences(work: &Work<'_>, table: Oid) -> Vec<Relation> {
    work.catalog.owned_sequences(table).cloned().map(Relation::Sequence).collect()
}

/// SET SCHEMA. Indexes and owned sequences go along.
pub(super) fn set_schema(work: &mut Work<'_>, name: &QualifiedName, schema: &str) -> Result<()> {
    let found = locked(work, name)?;
    if let Relation::Index(index) = &found {
        let message = format!("\"{}\" is not a table, view, or sequence", index.name());
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let target = QualifiedName { schema: Some(schema.to_owned()), name: found.name().to_owned() };
    if work.catalog.schema_oid(schema) == Some(found.schema()) {
        return Ok(());
    }
    if work.is_temporary(found.schema()) {
        let message = "cannot move objects into or out of temporary schemas";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let to = work.creation_schema(&target)?;
    let mut names = vec![found.name().to_owned()];
    if let Relation::Table(table) = &found {
        names.extend(table.indexes.iter().map(|index| index.name.clone()));
        names.extend(table.primary_key.iter().map(|key| key.name.clone()));
    }
    let owned = owned_sequences(work, found.oid());
    names.extend(owned.iter().map(|sequence| sequence.name().to_owned()));
    for name in names {
        work.lock_name(to, &name)?;
        if work.catalog.relation_in(to, &name).is_some() {
            let message = format!("relation \"{name}\" already exists in schema \"{schema}\"");
            return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
        }
    }
    for relation in owned.into_iter().chain([found]) {
        let name = relation.name().to_owned();
        follow(work, &relation, schema, &name)?;
        put_relation(work, relation, |current, _, _| *current = to)?;
    }
    Ok(())
}

/// ALTER [ MATERIALIZED ] VIEW … RENAME COLUMN. Its query gives the column the new name.
pub(super) fn rename_view_column(work: &mut Work<'_>, name: &QualifiedName, from: &str, to: String) -> Result<()> {
    let view = match locked(work, name)? {
        Relation::View(view) => view,
        Relation::Table(old) if old.materialized.is_some() => {
            work.rename_column(&old, from, to)?;
            let Some(table) = work.catalog.table(old.oid).cloned() else { return Err(undefined_relation(name)) };
            let names = |table: &Table| table.live_columns().map(|(_, column)| column.name.clone()).collect::<Vec<_>>();
            let (old, new) = (names(&old), names(&table));
            let view = Relation::Table(table);
            let query = view.definition().map_or("", |(query, _)| query);
            let query = super::view::name_outputs(query, &old, &new)?;
            return put_definition(work, &view, query);
        }
        _ => return Err(undefined_relation(name)),
    };
    if view.columns.iter().any(|(column, _)| *column == to) {
        let message = format!("column \"{to}\" of relation \"{}\" already exists", view.name);
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
    }
    let at = view
        .columns
        .iter()
        .position(|(column, _)| column == from)
        .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{from}\" does not exist")))?;
    work.keep_column_name(&Relation::View(view.clone()), from)?;
    let names = |view: &View| view.columns.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>();
    let (old, mut view) = (names(&view), View::clone(&view));
    view.columns[at].0 = to;
    view.query = super::view::name_outputs(&view.query, &old, &names(&view))?;
    work.put(Object::View(view))
}

/// Renames an index of a table.
pub(super) fn rename_index(table: &mut Table, from: &str, to: &str) {
    if let Some(key) = table.primary_key.as_mut().filter(|key| key.name == from) {
        key.name = to.to_owned();
    }
    for index in &mut table.indexes {
        if index.name == from {
            *index = Arc::new(Index { name: to.to_owned(), ..Index::clone(index) });
        }
    }
}

/// Writes a relation under another schema, owner or name.
fn put_relation(
    work: &mut Work<'_>,
    relation: Relation,
    change: impl Fn(&mut Oid, &mut Oid, &mut String),
) -> Result<()> {
    match relation {
        Relation::Table(table) => {
            let mut table = Table::clone(&table);
            change(&mut table.schema, &mut table.owner, &mut table.name);
            work.put_table(table)
        }
        Relation::View(view) => {
            let mut view = View::clone(&view);
            change(&mut view.schema, &mut view.owner, &mut view.name);
            work.put(Object::View(view))
        }
        Relation::Sequence(sequence) => {
            let mut sequence = Sequence::clone(&sequence);
            change(&mut sequence.schema, &mut sequence.owner, &mut sequence.name);
            work.put(Object::Sequence(sequence))
        }
        Relation::Index(_) | Relation::System(_) => Err(SqlError::internal("no relation of its own")),
    }
}

/// 42809 unless a relation is of the kind that the statement names.
pub(super) fn require_kind(found: &Relation, kind: &str) -> Result<()> {
    if found.kind_name() == kind {
        return Ok(());
    }
    let message = format!("\"{}\" is not a {kind}", found.name()).replace("a index", "an index");
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// SET and RESET of a view's options or of storage parameters.
fn set_options(work: &mut Work<'_>, name: &QualifiedName, given: Vec<String>, reset: bool) -> Result<()> {
    match locked(work, name)? {
        Relation::View(view) => {
            let mut view = View::clone(&view);
            options::change(OptionTarget::View, &mut view.options, given, reset)?;
            work.put_view(view)
        }
        Relation::Table(table) => {
            let mut table = Table::clone(&table);
            options::change(OptionTarget::Table, &mut table.options, given, reset)?;
            work.put_table(table)
        }
        Relation::Index(found) => {
            let mut table = Table::clone(&found.table);
            // A dump would put them into the constraint's definition, where the parser does not read them.
            let index = table.indexes.iter_mut().find(|index| index.oid == found.oid() && !index.constraint);
            let index = index.ok_or_else(|| SqlError::unsupported("a storage parameter of a constraint's index"))?;
            let index = Arc::make_mut(index);
            options::change(OptionTarget::Index(index.method), &mut index.options, given, reset)?;
            work.put_table(table)
        }
        other => require_kind(&other, "table"),
    }
}

/// SET LOGGED and SET UNLOGGED. Every relation is logged, and stays so.
fn set_persistence(work: &mut Work<'_>, name: &QualifiedName, unlogged: bool) -> Result<()> {
    let found = locked(work, name)?;
    if !matches!(found, Relation::Sequence(_)) {
        require_kind(&found, "table")?;
    }
    let (kind, name) = (found.kind_name(), found.name());
    if work.is_temporary(found.schema()) {
        let message = format!("cannot change logged status of table \"{name}\" because it is temporary");
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    if unlogged {
        work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("{kind} \"{name}\" stays logged"));
    }
    Ok(())
}

/// ALTER VIEW, INDEX, SEQUENCE or TABLE, of what the parser does not know.
pub(super) fn alter(work: &mut Work<'_>, words: &mut Words, kind: &str) -> Result<CommandTag> {
    let tag = CommandTag(format!("ALTER {}", kind.to_uppercase()));
    let if_exists = words.take(&["if", "exists"]);
    words.take(&["only"]);
    let name = qualified(&words.qualified()?, work)?;
    match work.find(&name)? {
        None if if_exists => {
            missing(work, true, SqlState::UNDEFINED_TABLE, "relation", &name.to_string())?;
            return Ok(tag);
        }
        None => return Err(undefined_relation(&name)),
        Some(found) if kind != "table" => require_kind(&found, kind)?,
        Some(_) => {}
    }
    if words.take(&["rename", "to"]) {
        let to = words.name()?;
        words.expect_end()?;
        rename(work, &name, to)?;
    } else if words.take(&["set", "schema"]) {
        let schema = words.name()?;
        words.expect_end()?;
        set_schema(work, &name, &schema)?;
    } else if words.take(&["owner", "to"]) {
        let owner = work.role_named(&words.name()?)?.oid;
        words.expect_end()?;
        set_owner(work, &name, owner)?;
    } else if kind.ends_with("view") && words.take(&["rename"]) {
        words.take(&["column"]);
        let from = words.name()?;
        words.expect(&["to"])?;
        let to = words.name()?;
        words.expect_end()?;
        rename_view_column(work, &name, &from, to)?;
    } else if let Some((given, reset)) = words.changed_options()? {
        set_options(work, &name, given, reset)?;
    } else if let Some(persistence) = ["logged", "unlogged"].into_iter().find(|word| words.take(&["set", *word])) {
        words.expect_end()?;
        set_persistence(work, &name, persistence == "unlogged")?;
    } else if kind == "materialized view" && words.take(&["alter"]) {
        alter_identity(work, &name, words)?;
    } else if kind == "sequence" {
        super::sequence::alter(work, &name, words)?;
    } else if kind == "table" && words.take(&["add"]) {
        super::using_index::add(work, &name, words)?;
    } else if kind == "table" && words.take(&["alter", "constraint"]) {
        alter_constraint(work, &name, words)?;
    } else if kind == "table" && words.take(&["alter"]) {
        alter_identity(work, &name, words)?;
    } else {
        return Err(SqlError::unsupported(format!("this form of ALTER {}", kind.to_uppercase())));
    }
    Ok(tag)
}

/// ALTER CONSTRAINT name [ NOT ] DEFERRABLE [ INITIALLY … ], of a foreign key.
fn alter_constraint(work: &mut Work<'_>, name: &QualifiedName, words: &mut Words) -> Result<()> {
    let constraint = words.name()?;
    let deferrable = !words.take(&["not", "deferrable"]);
    let given = words.take(&["deferrable"]);
    let deferred = words.take(&["initially", "deferred"]);
    if !deferred {
        words.take(&["initially", "immediate"]);
    }
    words.expect_end()?;
    if !deferrable && (given || deferred) {
        let message = "constraint declared INITIALLY DEFERRED must be DEFERRABLE";
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            if given { "conflicting constraint properties" } else { message },
        ));
    }
    let table = work.lock_table(name, TableLockMode::AccessExclusive)?;
    let mut changed = Table::clone(&table);
    let Some(key) = changed.foreign_keys.iter_mut().find(|key| key.name == constraint) else {
        let known = super::constraint::find_constraint(&table, &constraint).is_some();
        let (state, what) = match known {
            true => (SqlState::WRONG_OBJECT_TYPE, "is not a foreign key constraint"),
            false => (SqlState::UNDEFINED_OBJECT, "does not exist"),
        };
        let message = format!("constraint \"{constraint}\" of relation \"{}\" {what}", table.name);
        return Err(SqlError::new(state, message));
    };
    key.deferral = match (given || deferred, deferred) {
        (false, _) => Deferral::Never,
        (true, false) => Deferral::Immediate,
        (true, true) => Deferral::Deferred,
    };
    work.put_table(changed)
}

/// ALTER COLUMN … ADD GENERATED, DROP IDENTITY, DROP EXPRESSION, changes of an identity column's sequence, SET STATISTICS,
/// SET STORAGE.
fn alter_identity(work: &mut Work<'_>, name: &QualifiedName, words: &mut Words) -> Result<()> {
    words.take(&["column"]);
    let column = words.name()?;
    let table = work.lock_stored(name, TableLockMode::AccessExclusive)?;
    let at = table.column(&column).ok_or_else(|| {
        let message = format!("column \"{column}\" of relation \"{}\" does not exist", table.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })?;
    let not_identity = || format!("column \"{column}\" of relation \"{}\" is not an identity column", table.name);
    let mut changed = Table::clone(&table);
    if words.take(&["drop", "identity"]) {
        let if_exists = words.take(&["if", "exists"]);
        words.expect_end()?;
        let Some(identity) = changed.columns[at].identity.take() else {
            if if_exists {
                work.notice(SqlState::SUCCESSFUL_COMPLETION, not_identity() + ", skipping");
                return Ok(());
            }
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, not_identity()));
        };
        work.put_table(changed)?;
        return work.drop_targets(vec![super::drop::Target::Sequence(identity.sequence)], true);
    }
    if words.take(&["drop", "expression"]) {
        let if_exists = words.take(&["if", "exists"]);
        words.expect_end()?;
        if changed.columns[at].generated.take().is_none() {
            let message =
                format!("column \"{column}\" of relation \"{}\" is not a stored generated column", table.name);
            if !if_exists {
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            work.notice(SqlState::SUCCESSFUL_COMPLETION, message + ", skipping");
            return Ok(());
        }
        return work.put_table(changed);
    }
    if words.alters_identity() {
        let Some(identity) = &mut changed.columns[at].identity else {
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, not_identity()));
        };
        let (sequence, mut options) = (identity.sequence, Clauses::default());
        while !words.is_end() {
            if words.take(&["set", "generated"]) {
                identity.always = words.take(&["always"]);
                if !identity.always {
                    words.expect(&["by", "default"])?;
                }
                continue;
            }
            // RESTART stands alone, the others behind SET.
            if !words.peek("restart") {
                words.expect(&["set"])?;
            }
            options.read(words, true)?;
        }
        options.check_for_identity()?;
        options.check_unnamed()?;
        work.put_table(changed)?;
        let sequence = work.catalog.sequence(sequence).cloned();
        let sequence = sequence.ok_or_else(|| SqlError::internal("an identity column has no sequence"))?;
        return work.redefine_sequence(&sequence, &options.spec, options.restart);
    }
    if words.take(&["add", "generated"]) {
        let always = words.take(&["always"]);
        if !always {
            words.expect(&["by", "default"])?;
        }
        words.expect(&["as", "identity"])?;
        let mut spec = SequenceSpec::default();
        if words.take_token(&Token::LParen) {
            let found = super::sequence::clauses(words, false)?;
            found.check_for_identity()?;
            if !words.take_token(&Token::RParen) {
                return Err(words.error());
            }
            // The sequence goes to the table's schema, whatever is written before its name.
            let sequence = found.name.map(|name| qualified(&name, work)).transpose()?;
            spec = SequenceSpec { name: sequence.map(|sequence| sequence.name), ..found.spec };
        }
        words.expect_end()?;
        return work.add_identity(&table, at, always, &spec);
    }
    check_column_hint(words, &table.columns[at])
}

/// SET STATISTICS, SET STORAGE and a column's options. They have no effect: every column is sampled alike, and long values
/// are always stored out of line.
fn check_column_hint(words: &mut Words, column: &Column) -> Result<()> {
    let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    if let Some((given, reset)) = words.changed_options()? {
        options::change(OptionTarget::Column, &mut Vec::new(), given, reset)?;
    } else if words.take(&["set", "statistics"]) {
        if let target @ ..-1 = words.integer()? {
            return invalid(format!("statistics target {target} is too low"));
        }
    } else {
        words.expect(&["set", "storage"])?;
        match words.name()?.to_lowercase().as_str() {
            "external" | "extended" | "main" if column.data_type.length() > 0 => {
                let message = format!("column data type {} can only have storage PLAIN", column.data_type.name());
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            "plain" | "external" | "extended" | "main" => {}
            other => return invalid(format!("invalid storage type \"{other}\"")),
        }
    }
    words.expect_end()
}
