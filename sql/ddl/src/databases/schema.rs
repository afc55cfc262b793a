//! CREATE SCHEMA and ALTER SCHEMA.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Oid, Schema};
use alluvium_syntax::ast::{CreateSchema, Ddl, ObjectAction};

use crate::DdlContext;
use crate::databases::extension_members::Reuse;
use crate::transaction::DdlTransaction;

/// CREATE SCHEMA.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateSchema) -> Result<()> {
    let role = statement.owner.as_ref().map_or_else(|| work.creator(), |owner| work.role(owner))?;
    let name = statement.name.as_ref().map_or(&role.name, |name| &name.name).clone();
    let owner = role.oid;
    work.require_create_in_database(work.context.role)?;
    work.require_new_owner(owner, 0)?;
    refuse_reserved(&name)?;
    work.lock_name(SCHEMA_SPACE, &name)?;
    if let Some(existing) = work.catalog.schema_oid(&name) {
        if statement.if_not_exists {
            work.refuse_reuse_in_script(existing, Reuse::IfNotExists)?;
            work.notice(SqlState::DUPLICATE_SCHEMA, format!("schema \"{name}\" already exists, skipping"));
            return Ok(());
        }
        return Err(duplicate(&name));
    }
    let oid = work.allocate_oid()?;
    work.put(Object::Schema(Schema { oid, name: name.clone(), owner, privileges: Vec::new() }))?;
    if statement.elements.is_empty() { Ok(()) } else { create_elements(work, &name, owner, &statement.elements) }
}

/// Runs the statements within CREATE SCHEMA as the schema's owner, with the schema first in the search path.
fn create_elements(work: &mut DdlTransaction<'_>, name: &str, owner: Oid, elements: &[Ddl]) -> Result<()> {
    let search_path = [&[name.to_owned()][..], work.context.search_path].concat();
    let spill_space = work.context.spill_space.clone();
    let context = DdlContext { search_path: &search_path, role: owner, creator: owner, spill_space, ..*work.context };
    let mut ranked = Vec::new();
    for element in elements {
        // PostgreSQL's order: each kind may build on those before it.
        let (rank, relation) = match element {
            Ddl::CreateSequence(create) => (0, Some(&create.name)),
            Ddl::CreateTable(create) => (1, Some(&create.name)),
            Ddl::CreateView(create) => (2, Some(&create.name)),
            Ddl::CreateIndex(create) => (3, Some(&create.table.name)),
            Ddl::CreateTrigger(create) => (4, Some(&create.table)),
            _ => (5, None),
        };
        let schema = relation.map_or(Ok(None), |relation| work.catalog.written_schema(relation))?;
        if let Some(other) = schema.filter(|other| *other != name) {
            let message = format!("CREATE specifies a schema ({other}) different from the one being created ({name})");
            return Err(SqlError::new(SqlState::INVALID_SCHEMA_DEFINITION, message));
        }
        ranked.push((rank, element));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    let mut inner = DdlTransaction { journal: work.journal, ..DdlTransaction::new(&context, work.step)? };
    ranked.into_iter().try_for_each(|(_, element)| crate::dispatch_and_collect(element, &mut inner).map(drop))?;
    work.refresh()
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
pub(crate) fn alter(work: &mut DdlTransaction<'_>, name: &str, action: &ObjectAction) -> Result<()> {
    let oid = work.schema(name)?;
    work.lock(oid, TableLockMode::AccessExclusive)?;
    work.refresh()?;
    let Some(schema) = work.catalog.schema(oid).map(|schema| Schema::clone(schema)) else {
        return Err(crate::transaction::system_relation(name));
    };
    work.require_owner(schema.owner, "schema", name)?;
    match action {
        ObjectAction::Rename(to) => {
            refuse_reserved(&to.name)?;
            work.lock_name(SCHEMA_SPACE, &to.name)?;
            if work.catalog.schema_oid(&to.name).is_some() {
                return Err(duplicate(&to.name));
            }

            work.put(Object::Schema(Schema { name: to.name.clone(), ..schema }))
        }
        ObjectAction::Owner(role) => {
            let owner = work.role(role)?.oid;
            work.require_new_owner(owner, 0)?;
            work.give_schema(&schema, owner)
        }
        other => Err(SqlError::internal(format!("unexpected action for a schema: {other:?}"))),
    }
}

impl DdlTransaction<'_> {
    /// Fails with 42501 unless the current role is a superuser or satisfies `attribute`.
    pub fn require_superuser_or(
        &self,
        attribute: impl Fn(&alluvium_catalog::Role) -> bool,
        message: &str,
    ) -> Result<()> {
        let role = self.current_role()?;
        if role.superuser || attribute(role) {
            return Ok(());
        }
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }
}
