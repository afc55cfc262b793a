//! COMMENT ON.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::{Object, comment_key};
use alluvium_catalog::{EventTrigger, Oid, Publication, Relation, Subscription, class};
use alluvium_syntax::ast::{Comment, ObjectAddress, ObjectKind};

use super::constraints::constraint::constraint_oid;
use super::name_of;
use super::transaction::{DdlTransaction, QualifiedName, qualified, relation_of_column, undefined_relation};

/// COMMENT ON.
pub(super) fn comment(work: &mut DdlTransaction<'_>, Comment { kind, object, text }: &Comment) -> Result<()> {
    let text = text.as_deref().map(|text| super::own_options::restore(work, *kind, object, text)).transpose()?;
    if *kind == ObjectKind::LargeObject {
        return super::security::large_object::comment(work, object, text);
    }
    let (class, object, sub) = lock_own_object(work, "COMMENT ON", kind, object)?;
    // An empty comment is none.
    match text.filter(|text| !text.is_empty()).map(str::to_owned) {
        Some(text) => work.put(Object::Comment { class, object, sub, text }),
        None => work.delete_key(comment_key(work.context.database, class, object, sub)),
    }
}

/// Finds and locks an object that the current role owns. Returns its system catalog, OID and column number.
/// `command` begins the message for an unsupported kind.
pub(crate) fn lock_own_object(
    work: &mut DdlTransaction<'_>,
    command: &str,
    kind: &ObjectKind,
    object: &ObjectAddress,
) -> Result<(Oid, Oid, i32)> {
    let address = match kind {
        _ if kind.is_relation() => {
            let name = qualified(name_of(object)?, work)?;
            let found = lock(work, &name)?;
            super::tables::alter_relation::require_kind(&found, &kind.noun())?;
            (class::RELATION, found.oid(), 0)
        }
        ObjectKind::Column if let Some(attribute) = attribute(work, name_of(object)?)? => attribute,
        ObjectKind::Column => {
            let name = name_of(object)?;
            let Some(relation) = relation_of_column(name, work)? else {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "column name must be qualified"));
            };
            let found = lock(work, &relation)?;
            let column = &name.name;
            let at = match &found {
                Relation::Table(table) => table.column(column),
                Relation::View(view) => view.columns.iter().position(|(name, _)| name == column),
                _ => None,
            };
            let at = at.ok_or_else(|| {
                let message = format!("column \"{column}\" of relation \"{}\" does not exist", found.name());
                SqlError::new(SqlState::UNDEFINED_COLUMN, message)
            })?;
            (class::RELATION, found.oid(), at as i32 + 1)
        }
        ObjectKind::Schema => {
            let name = &name_of(object)?.name;
            let oid = work.schema(name)?;
            if let Some(schema) = work.catalog.schema(oid) {
                work.require_owner(schema.owner, "schema", name)?;
            }
            (class::SCHEMA, oid, 0)
        }
        ObjectKind::Database => {
            let name = &name_of(object)?.name;
            let database = work.catalog.database_by_name(name).ok_or_else(|| {
                SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
            })?;
            work.require_owner(database.owner, "database", name)?;
            (class::DATABASE, database.oid, 0)
        }
        ObjectKind::Role => {
            let role = work.role_named(&name_of(object)?.name)?;
            work.require_may_comment_on(&role)?;
            (class::ROLE, role.oid, 0)
        }
        ObjectKind::Function | ObjectKind::Procedure | ObjectKind::Routine | ObjectKind::Aggregate => {
            let signature = super::routines::routine::signature_of(object)?;
            (class::FUNCTION, work.lock_own_function(*kind, signature, TableLockMode::ShareUpdateExclusive)?.oid, 0)
        }
        ObjectKind::TextSearchConfiguration | ObjectKind::TextSearchDictionary => {
            let found = work.lock_own_text_search(*kind, name_of(object)?)?;
            (alluvium_catalog::text_search_class(found.kind()), found.oid, 0)
        }
        ObjectKind::Operator => (
            class::OPERATOR,
            super::routines::operator::lock(work, object, super::routines::operator::require_owner)?.oid,
            0,
        ),
        ObjectKind::Collation => (class::COLLATION, work.lock_own_collation(name_of(object)?)?.oid, 0),
        ObjectKind::Statistics => {
            let found = work.lock_statistics_object(&qualified(name_of(object)?, work)?, false, false)?;
            (class::STATISTICS, found.map_or(0, |(_, own)| own.oid), 0)
        }
        ObjectKind::EventTrigger => {
            (class::EVENT_TRIGGER, work.lock_standalone::<EventTrigger>(&name_of(object)?.name)?.oid, 0)
        }
        ObjectKind::Publication => {
            (class::PUBLICATION, work.lock_standalone::<Publication>(&name_of(object)?.name)?.oid, 0)
        }
        ObjectKind::Subscription => {
            (class::SUBSCRIPTION, work.lock_standalone::<Subscription>(&name_of(object)?.name)?.oid, 0)
        }
        ObjectKind::Cast => (class::CAST, super::routines::cast::lock(work, object)?, 0),
        ObjectKind::Extension => {
            let extension = super::databases::extension::find(work, &name_of(object)?.name)?;
            work.require_owner(extension.owner, "extension", &extension.name)?;
            (class::EXTENSION, extension.oid, 0)
        }
        ObjectKind::Type | ObjectKind::Domain => {
            let name = qualified(name_of(object)?, work)?;
            (class::TYPE, work.lock_own_type(&name, "a type of its own", TableLockMode::ShareUpdateExclusive)?.oid, 0)
        }
        ObjectKind::Policy => {
            let (name, relation) = super::name_on_relation(object, work)?;
            let table = work.lock_table(&relation, TableLockMode::ShareUpdateExclusive)?;
            (class::POLICY, super::security::policy::find(&table, name)?.oid, 0)
        }
        ObjectKind::Trigger => {
            let (name, relation) = super::name_on_relation(object, work)?;
            (class::TRIGGER, super::trigger::find(&lock(work, &relation)?, name)?.oid, 0)
        }
        ObjectKind::Constraint if let ObjectAddress::OnDomain { name, domain } = object => {
            let domain = qualified(domain, work)?;
            let found = work.lock_own_domain(&domain)?;
            let constraint = found.domain().and_then(|own| own.constraints().find(|(_, own)| *own == name.name));
            let message =
                format!("constraint \"{}\" for domain {} does not exist", name.name, work.shown_type(found.oid));
            (class::CONSTRAINT, constraint.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, message))?.0, 0)
        }
        ObjectKind::Constraint => {
            let ObjectAddress::OnRelation { name, relation } = object else {
                return Err(SqlError::internal("a constraint must belong to a table or a domain"));
            };
            let table = qualified(relation, work)?;
            (class::CONSTRAINT, constraint(work, &table, &name.name)?, 0)
        }
        other => return Err(SqlError::unsupported(format!("{command} {}", other.sql()))),
    };
    Ok(address)
}

/// Resolves `type.attribute` to its catalog address and locks the type. Returns `None` if the name does not refer to a
/// composite type.
fn attribute(
    work: &mut DdlTransaction<'_>,
    name: &alluvium_syntax::ast::QualifiedName,
) -> Result<Option<(Oid, Oid, i32)>> {
    let is_composite = |of: &QualifiedName| work.find_type(of).is_some_and(|found| found.composite().is_some());
    let Some(of) = relation_of_column(name, work)?.filter(is_composite) else { return Ok(None) };
    let found = work.lock_own_composite(&of)?;
    let address =
        found.composite().and_then(|own| Some((class::RELATION, own.relation, own.attribute(&name.name)? as i32 + 1)));
    let message = format!("column \"{}\" of relation \"{}\" does not exist", name.name, found.name);
    address.map(Some).ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, message))
}

/// The OID of a constraint, with its table locked.
fn constraint(work: &mut DdlTransaction<'_>, table: &QualifiedName, name: &str) -> Result<Oid> {
    let table = work.lock_table(table, TableLockMode::ShareUpdateExclusive)?;
    constraint_oid(&table, name).ok_or_else(|| {
        let message = format!("constraint \"{name}\" for table \"{}\" does not exist", table.name);
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

fn lock(work: &mut DdlTransaction<'_>, name: &QualifiedName) -> Result<Relation> {
    let found = work.lock_relation(name, TableLockMode::ShareUpdateExclusive)?;
    let found = found.ok_or_else(|| undefined_relation(name))?;
    work.require_owner(found.owner(), found.kind_name(), found.name())?;
    Ok(found)
}
