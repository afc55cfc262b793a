//! CREATE SCHEMA and ALTER SCHEMA.

use sqlparser::ast::{AlterSchema, AlterSchemaOperation, CreateTable, CreateView, Owner, SchemaName, Statement};

use super::syntax::{cut, is_keyword};
use super::work::{Work, identifier, qualified, simple};
use super::{CommandTag, DdlContext};
use crate::catalog::object::Object;
use crate::catalog::{Oid, Privilege, Schema, denied};
use crate::error::{Result, SqlError, SqlState};
use crate::parser::parse;
use crate::store::TableLockMode;

/// Name and owner of a schema that is to be created.
fn new_schema(work: &Work<'_>, name: &SchemaName) -> Result<(String, Oid)> {
    Ok(match name {
        SchemaName::Simple(name) => (simple(name)?, work.context.role),
        SchemaName::UnnamedAuthorization(role) => {
            let role = work.role_named(&identifier(role))?;
            (role.name.clone(), role.oid)
        }
        SchemaName::NamedAuthorization(name, role) => (simple(name)?, work.role_named(&identifier(role))?.oid),
    })
}

/// CREATE SCHEMA.
pub(super) fn create(work: &mut Work<'_>, name: &SchemaName, if_not_exists: bool) -> Result<CommandTag> {
    let tag = CommandTag("CREATE SCHEMA".into());
    let (name, owner) = new_schema(work, name)?;
    let database = work.catalog.database(work.context.database).cloned();
    let database = database.ok_or_else(|| SqlError::internal("the open database is gone"))?;
    if !work.catalog.has_database_privilege(work.context.role, &database, Privilege::Create) {
        return Err(denied("database", &database.name));
    }
    work.require_new_owner(owner, 0)?;
    refuse_reserved(&name)?;
    work.lock_name(SCHEMA_SPACE, &name)?;
    if work.catalog.schema_oid(&name).is_some() {
        if if_not_exists {
            work.notice(SqlState::DUPLICATE_SCHEMA, format!("schema \"{name}\" already exists, skipping"));
            return Ok(tag);
        }
        return Err(duplicate(&name));
    }
    let oid = work.allocate_oid()?;
    work.put(Object::Schema(Schema { oid, name, owner, privileges: Vec::new() }))?;
    Ok(tag)
}

/// `CREATE SCHEMA s CREATE TABLE … CREATE VIEW … GRANT …`: the statements are run with the new schema before all others, what
/// others build on first.
pub(super) fn create_with_elements(work: &mut Work<'_>, text: &str) -> Result<CommandTag> {
    let pieces = cut(text, |token| is_keyword(token, &["create", "grant"]))?;
    // The text itself begins with CREATE: nothing stands before it.
    let [_, head, elements @ ..] = pieces.as_slice() else { return Err(SqlError::internal("no CREATE SCHEMA")) };
    let Some(Statement::CreateSchema { schema_name, if_not_exists, .. }) = parse(head)?.pop().map(|parsed| parsed.ast)
    else {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error in CREATE SCHEMA"));
    };
    if if_not_exists {
        let message = "CREATE SCHEMA IF NOT EXISTS cannot include schema elements";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let tag = create(work, &schema_name, false)?;
    let (name, owner) = new_schema(work, &schema_name)?;
    let search_path: Vec<String> = std::iter::once(&name).chain(work.context.search_path).cloned().collect();
    let temporary_directory = work.context.temporary_directory.clone();
    let context = DdlContext { search_path: &search_path, role: owner, temporary_directory, ..*work.context };
    let mut statements = Vec::new();
    for element in elements {
        statements.extend(parse(element)?.into_iter().map(|parsed| (rank(element), parsed.ast)));
    }
    statements.sort_by_key(|(rank, _)| *rank);
    let mut inner = Work::new(&context)?;
    for (_, statement) in statements {
        if let Statement::CreateTable(CreateTable { name: of, .. }) | Statement::CreateView(CreateView { name: of, .. }) =
            &statement
            && let Some(other) = qualified(of, &inner)?.schema.filter(|other| *other != name)
        {
            let message = format!("CREATE specifies a schema ({other}) different from the one being created ({name})");
            return Err(SqlError::new(SqlState::INVALID_SCHEMA_DEFINITION, message));
        }
        super::dispatch(&statement, &mut inner)?;
    }
    work.refresh()?;
    Ok(tag)
}

/// The order in which Postgres makes the objects of a new schema.
fn rank(element: &str) -> usize {
    let kinds = ["SEQUENCE", "TABLE", "VIEW", "INDEX"];
    let words: Vec<String> = element.split_whitespace().take(4).map(str::to_uppercase).collect();
    kinds.iter().position(|kind| words.iter().any(|word| word == kind)).unwrap_or(kinds.len())
}

/// Name space of schema names for name locks: no schema has this OID.
const SCHEMA_SPACE: Oid = 1;

fn refuse_reserved(name: &str) -> Result<()> {
    if !name.starts_with("pg_") {
        return Ok(());
    }
    Err(SqlError::new(SqlState::RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
        .with_detail("The prefix \"pg_\" is reserved for system schemas."))
}

fn duplicate(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_SCHEMA, format!("schema \"{name}\" already exists"))
}

/// ALTER SCHEMA.
pub(super) fn alter(work: &mut Work<'_>, statement: &AlterSchema) -> Result<CommandTag> {
    let name = simple(&statement.name)?;
    for operation in &statement.operations {
        let oid = work.schema(&name)?;
        work.lock(oid, TableLockMode::AccessExclusive)?;
        work.refresh()?;
        let Some(schema) = work.catalog.schema(oid).map(|schema| Schema::clone(schema)) else {
            return Err(super::work::system_relation(&name));
        };
        work.require_owner(schema.owner, "schema", &name)?;
        match operation {
            AlterSchemaOperation::Rename { name: to } => {
                let to = simple(to)?;
                refuse_reserved(&to)?;
                work.lock_name(SCHEMA_SPACE, &to)?;
                if work.catalog.schema_oid(&to).is_some() {
                    return Err(duplicate(&to));
                }
                super::alter_relation::follow_schema(work, oid, &to)?;
                work.put(Object::Schema(Schema { name: to, ..schema }))?;
            }
            AlterSchemaOperation::OwnerTo { owner } => {
                let owner = work.owner(owner)?;
                work.require_new_owner(owner, 0)?;
                work.give_schema(&schema, owner)?;
            }
            other => return Err(SqlError::unsupported(format!("ALTER SCHEMA {other}"))),
        }
    }
    Ok(CommandTag("ALTER SCHEMA".into()))
}

impl Work<'_> {
    /// The OID of a new owner.
    pub fn owner(&self, owner: &Owner) -> Result<Oid> {
        match owner {
            Owner::Ident(name) => Ok(self.role_named(&identifier(name))?.oid),
            Owner::CurrentRole | Owner::CurrentUser => Ok(self.context.role),
            Owner::SessionUser => Ok(self.context.session_role),
        }
    }

    /// 42501 unless the role is a superuser or has an attribute.
    pub fn require_superuser_or(&self, attribute: impl Fn(&crate::catalog::Role) -> bool, message: &str) -> Result<()> {
        let role = self.current_role()?;
        if role.superuser || attribute(role) {
            return Ok(());
        }
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }
}
