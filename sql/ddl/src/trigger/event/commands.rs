//! The commands that `pg_event_trigger_ddl_commands` lists for a statement. PostgreSQL runs some statements as several commands: a table
//! with a serial key is a sequence, a table, an index and a change of the sequence.

use alluvium_base::error::Result;
use alluvium_catalog::functions::address::Address;
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Catalog, Oid, Relation, class};
use alluvium_syntax::ast::{
    self, AlterObject, Ddl, GrantTarget, ObjectKind, PublicationAction, TableAction, TypeAction,
};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};

use super::journal::Writes;
use super::parts::{ObjectId, column};
use crate::constraints::constraint::constraint_oid;
use crate::transaction::{DdlTransaction, qualified};

/// A command with its tag.
pub(super) enum Command {
    Object(String, ObjectId),
    /// A change of privileges, with the kind of the objects.
    Privileges(String, &'static str),
}

impl Command {
    /// Returns the command's row in `pg_event_trigger_ddl_commands`, or `None` if its object no longer exists.
    pub fn row(&self, catalog: &Catalog, eval: &EvalContext) -> Result<Option<Row>> {
        let mut row = match self {
            Self::Privileges(tag, kind) => {
                vec![
                    Datum::Null,
                    Datum::Null,
                    Datum::Null,
                    Datum::text(tag),
                    Datum::text(kind),
                    Datum::Null,
                    Datum::Null,
                ]
            }
            Self::Object(tag, object) => {
                let (class, oid, column) = *object;
                let address = Address { catalog, eval, class, oid, column };
                let Some(found) = address.identity()? else { return Ok(None) };
                let schema = found.own_schema(class).map_or(Datum::Null, Datum::text);
                let kind = Datum::text(&found.kind);
                let identity = Datum::text(&found.text);
                vec![Datum::Oid(class), Datum::Oid(oid), Datum::Int4(column), Datum::text(tag), kind, schema, identity]
            }
        };
        // `in_extension` and `command`.
        row.extend([Datum::Bool(eval.scripted_extension().is_some()), Datum::Null]);
        Ok(Some(row))
    }
}

/// Runs a DDL statement, and records its commands for event triggers if a journal is being kept.
pub(crate) fn dispatch_and_collect(statement: &Ddl, work: &mut DdlTransaction<'_>) -> Result<crate::CommandTag> {
    let Some(journal) = work.journal else { return crate::dispatch(statement, work) };
    let outer = std::mem::take(&mut journal.borrow_mut().writes);
    let position = journal.borrow().commands.len();
    let before = named_object(statement, work);
    let tag = crate::dispatch(statement, work)?;
    let after = named_object(statement, work);
    let named = match statement {
        Ddl::CreateIndex(_) => after.filter(|_| after != before),
        // After a rename, the name may mean an object further along the search path.
        _ => before.or(after),
    };
    let mut journal = journal.borrow_mut();
    let writes = std::mem::replace(&mut journal.writes, outer);
    let elements = journal.commands.split_off(position);
    journal.commands.extend(commands(statement, named, &writes, &work.catalog).into_iter().chain(elements));
    Ok(tag)
}

/// Returns the object of a statement whose catalog writes do not identify it. For CREATE INDEX, which may write in
/// other transactions, this is the newest index.
fn named_object(statement: &Ddl, work: &DdlTransaction<'_>) -> Option<ObjectId> {
    let relation = |name: &ast::QualifiedName| work.find(&qualified(name, work).ok()?).ok()?;
    let table = |name: &ast::QualifiedName| work.catalog.table(relation(name)?.oid());
    let trigger = |name: &ast::Ident, of: &ast::QualifiedName| {
        Some((class::TRIGGER, crate::trigger::find(&relation(of)?, &name.name).ok()?.oid, 0))
    };
    let policy = |name: &ast::Ident, of: &ast::QualifiedName| {
        Some((class::POLICY, crate::security::policy::find(table(of)?, &name.name).ok()?.oid, 0))
    };
    match statement {
        Ddl::AlterTable(alter) => {
            let found = relation(&alter.relation.name)?;
            Some(match (&alter.actions[..], &found) {
                ([TableAction::RenameColumn { from, .. }], _) => {
                    column(found.oid(), found.column_position(&from.name)?)
                }
                ([TableAction::RenameConstraint { from, .. }], Relation::Table(table)) => {
                    (class::CONSTRAINT, constraint_oid(table, &from.name)?, 0)
                }
                _ => (class::RELATION, found.oid(), 0),
            })
        }
        Ddl::CreateIndex(create) => Some((class::RELATION, table(&create.table.name)?.indexes.last()?.oid, 0)),
        Ddl::AlterExtension(alter) => Some((class::EXTENSION, work.catalog.extension_named(&alter.name.name)?.oid, 0)),
        Ddl::Refresh(refresh) => Some((class::RELATION, relation(&refresh.name)?.oid(), 0)),
        Ddl::CreateTrigger(create) => trigger(&create.name, &create.table),
        Ddl::CreatePolicy(create) => policy(&create.name, &create.table),
        Ddl::AlterPolicy(alter) => policy(&alter.name, &alter.table),
        Ddl::AlterObject(AlterObject { kind, object: ast::ObjectAddress::OnRelation { name, relation }, .. }) => {
            if *kind == ObjectKind::Policy {
                policy(name, relation)
            } else {
                trigger(name, relation)
            }
        }
        Ddl::AlterObject(AlterObject {
            kind: ObjectKind::Statistics, object: ast::ObjectAddress::Name(name), ..
        }) => {
            let schema = work.catalog.written_schema(name).ok()?;
            let (_, found) = work.catalog.statistics_object_named(schema, &name.name, work.context.search_path)?;
            Some((class::STATISTICS, found.oid, 0))
        }
        Ddl::AlterType(alter) => {
            let found = work.find_type(&qualified(&alter.name, work).ok()?)?;
            Some(match (found.composite(), &alter.action) {
                (Some(own), TypeAction::RenameAttribute { from, .. }) => {
                    column(own.relation, own.attribute(&from.name)?)
                }
                (Some(own), _) => (class::RELATION, own.relation, 0),
                (None, _) => (class::TYPE, found.oid, 0),
            })
        }
        _ => None,
    }
}

fn commands(statement: &Ddl, named: Option<ObjectId>, writes: &Writes, catalog: &Catalog) -> Vec<Command> {
    let tag = statement.tag();
    let mut created = writes.created.iter().copied();
    let object = match statement {
        Ddl::Grant(grant) => return vec![Command::Privileges(tag, granted_kind(&grant.target))],
        Ddl::AlterDefaultPrivileges(alter) => return vec![Command::Privileges(tag, granted_kind(&alter.grant.target))],
        Ddl::CreateTable(_) | Ddl::CreateTableAs(_) | Ddl::AlterTable(_) => {
            return of_table(tag, named, writes, catalog);
        }
        Ddl::AlterPublication(alter) if matches!(alter.action, PublicationAction::Objects(..)) => {
            return created.map(|member| Command::Object(tag.clone(), member)).collect();
        }
        Ddl::Comment(_) => writes.commented,
        Ddl::CreateStatistics(_) => created.find(|(of, ..)| *of == class::STATISTICS),
        _ => named.or_else(|| writes.first.get(&class_of(&tag)?).copied()),
    };
    Vec::from_iter(object.map(|object| Command::Object(tag, object)))
}

/// Returns the commands that event triggers see for CREATE TABLE or ALTER TABLE. `altered` is the target of ALTER
/// TABLE.
fn of_table(tag: String, altered: Option<ObjectId>, writes: &Writes, catalog: &Catalog) -> Vec<Command> {
    let created =
        || writes.created.iter().filter(|(of, _, column)| *of == class::RELATION && *column == 0).map(|own| own.1);
    let command = |tag: &str, oid: Oid| Command::Object(tag.to_owned(), (class::RELATION, oid, 0));
    let sequences: Vec<Oid> = created().filter(|oid| catalog.sequence(*oid).is_some()).collect();
    let mut found: Vec<Command> = sequences.iter().map(|oid| command("CREATE SEQUENCE", *oid)).collect();
    if let Some(object) = altered {
        found.push(Command::Object(tag, object));
    } else if let Some(table) = created().find_map(|oid| catalog.table(oid)) {
        found.push(command(&tag, table.oid));
        let is_own = |oid: Oid| table.attached_to(oid).is_none();
        let indexes =
            table.primary_key.iter().map(|key| key.oid).chain(table.declared_indexes().map(|index| index.oid));
        found.extend(indexes.filter(|oid| is_own(*oid)).map(|oid| command("CREATE INDEX", oid)));
        if table.foreign_keys.iter().any(|key| is_own(key.oid)) {
            found.push(command("ALTER TABLE", table.oid));
        }
    }
    found.extend(sequences.iter().map(|oid| command("ALTER SEQUENCE", *oid)));
    found
}

fn granted_kind(target: &GrantTarget) -> &'static str {
    match target {
        GrantTarget::Objects(kind, _) => kind.sql(),
        GrantTarget::AllInSchemas(kinds, _) => kinds.sql().trim_end_matches('S'),
        GrantTarget::Future(kinds) => kinds.sql(),
    }
}

/// The system catalog of the object that a command creates or alters, if such an object has a catalog row of its own.
fn class_of(tag: &str) -> Option<Oid> {
    Some(match tag.strip_prefix("CREATE ").or_else(|| tag.strip_prefix("ALTER "))? {
        "SEQUENCE" | "VIEW" => class::RELATION,
        "AGGREGATE" | "FUNCTION" | "PROCEDURE" | "ROUTINE" => class::FUNCTION,
        "DOMAIN" | "TYPE" => class::TYPE,
        "CAST" => class::CAST,
        "COLLATION" => class::COLLATION,
        "EXTENSION" => class::EXTENSION,
        "OPERATOR" => class::OPERATOR,
        "PUBLICATION" => class::PUBLICATION,
        "SCHEMA" => class::SCHEMA,
        "SUBSCRIPTION" => class::SUBSCRIPTION,
        "TEXT SEARCH CONFIGURATION" => class::TEXT_SEARCH_CONFIGURATION,
        "TEXT SEARCH DICTIONARY" => class::TEXT_SEARCH_DICTIONARY,
        _ => return None,
    })
}
