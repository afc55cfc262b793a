//! The lists of tables and schemas in CREATE and ALTER PUBLICATION.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::{Object, ObjectKind};
use alluvium_catalog::{Oid, PG_CATALOG_OID, PG_TOAST_OID, Publication, PublicationMember, Relation, Table};
use alluvium_syntax::ast::{Ident, ListChange, PublicationObject, PublicationTable};

use super::options::{invalid, syntax_error};
use super::row_filter;
use crate::tables::alter_table::position;
use crate::transaction::{DdlTransaction, qualified, undefined_relation};

/// The tables and schemas that CREATE or ALTER PUBLICATION lists, locked and without duplicates.
#[derive(Default)]
struct Listed<'s> {
    /// The listed tables, each with the clause that names it or its ancestor.
    tables: Vec<(Arc<Table>, &'s PublicationTable)>,
    schemas: Vec<Oid>,
}

/// Changes the members of a locked publication.
pub(super) fn change(
    work: &mut DdlTransaction<'_>,
    publication: &Publication,
    change: ListChange,
    objects: &[PublicationObject],
) -> Result<()> {
    let mut listed = Listed::default();
    for object in objects {
        match object {
            PublicationObject::Table(clause) => listed.lock_tables(work, publication, clause, change)?,
            PublicationObject::Schema(name) => listed.lock_schema(work, name.as_ref())?,
        }
    }
    if change == ListChange::Drop {
        return remove(work, publication, &listed);
    }
    let old: Vec<_> = work.catalog.publication_members_of(publication.oid).cloned().collect();
    let staying: &[Arc<PublicationMember>] = if change == ListChange::Add { &old } else { &[] };
    if !listed.schemas.is_empty() && staying.iter().any(|member| member.columns.is_some()) {
        let detail =
            "Schemas cannot be added if any tables that specify a column list are already part of the publication.";
        return Err(invalid(format!("cannot add schema to publication \"{}\"", publication.name)).with_detail(detail));
    }
    let has_schema = !listed.schemas.is_empty() || staying.iter().any(|member| member.is_schema);
    let whole = |object, is_schema| PublicationMember {
        oid: 0,
        publication: publication.oid,
        object,
        is_schema,
        columns: None,
        filter: None,
    };
    let mut new = Vec::new();
    for (table, clause) in &listed.tables {
        let filter =
            clause.filter.as_deref().map(|expr| row_filter::define(work, publication, table, expr)).transpose()?;
        let columns = column_list(work, publication, table, &clause.columns, has_schema)?;
        new.push(PublicationMember { columns, filter, ..whole(table.oid, false) });
    }
    new.extend(listed.schemas.iter().map(|schema| whole(*schema, true)));
    if change == ListChange::Set {
        for member in &old {
            let is_same = |other: &PublicationMember| {
                other.object == member.object && other.columns == member.columns && other.filter == member.filter
            };
            match new.iter().position(is_same) {
                Some(at) => _ = new.remove(at),
                None => work.delete(ObjectKind::PublicationMember, member.oid)?,
            }
        }
    }
    new.into_iter().try_for_each(|member| add(work, publication, member))
}

/// Assigns an OID to a table's or schema's membership in a publication, and stores it.
fn add(work: &mut DdlTransaction<'_>, publication: &Publication, member: PublicationMember) -> Result<()> {
    if work.catalog.publication_member_for(publication.oid, member.object).is_some() {
        let (kind, name) = match work.catalog.table(member.object) {
            Some(table) => ("relation", table.name.as_str()),
            None => ("schema", work.catalog.schema_name(member.object).unwrap_or_default()),
        };
        let message = format!("{kind} \"{name}\" is already member of publication \"{}\"", publication.name);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    let oid = work.allocate_oid()?;
    work.put(Object::PublicationMember(PublicationMember { oid, ..member }))
}

fn remove(work: &mut DdlTransaction<'_>, publication: &Publication, listed: &Listed<'_>) -> Result<()> {
    if listed.tables.iter().any(|(_, clause)| !clause.columns.is_empty()) {
        return Err(syntax_error("column list must not be specified in ALTER PUBLICATION ... DROP"));
    }
    if listed.tables.iter().any(|(_, clause)| clause.filter.is_some()) {
        return Err(syntax_error("cannot use a WHERE clause when removing a table from a publication"));
    }
    for object in listed.tables.iter().map(|(table, _)| table.oid).chain(listed.schemas.iter().copied()) {
        let member = work.catalog.publication_member_for(publication.oid, object).map(|member| member.oid);
        let member = member.ok_or_else(|| not_a_member(work, object))?;
        work.delete(ObjectKind::PublicationMember, member)?;
    }
    Ok(())
}

fn not_a_member(work: &DdlTransaction<'_>, object: Oid) -> SqlError {
    let subject = match work.catalog.relation_by_oid(object) {
        Some(relation) => format!("relation \"{}\" is", relation.name()),
        None => format!("tables from schema \"{}\" are", work.catalog.schema_name(object).unwrap_or_default()),
    };
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{subject} not part of the publication"))
}

impl<'s> Listed<'s> {
    /// Adds a table and the tables that inherit from it. Partitions are covered without being members.
    fn lock_tables(
        &mut self,
        work: &mut DdlTransaction<'_>,
        publication: &Publication,
        clause: &'s PublicationTable,
        change: ListChange,
    ) -> Result<()> {
        // It precedes each lock: a role without rights must not hold up others.
        let check = |work: &DdlTransaction<'_>, found: &Relation| match change {
            ListChange::Drop if work.catalog.publication_member_for(publication.oid, found.oid()).is_some() => Ok(()),
            ListChange::Drop => Err(not_a_member(work, found.oid())),
            ListChange::Add | ListChange::Set => work.require_owner(found.owner(), found.kind_name(), found.name()),
        };
        work.require_named_schema(&clause.relation.name)?;
        let name = qualified(&clause.relation.name, work)?;
        let mode = TableLockMode::ShareUpdateExclusive;
        let mut waiting = vec![work.lock_relation_if(&name, mode, check)?.ok_or_else(|| undefined_relation(&name))?];
        let mut seen = BTreeSet::new();
        while let Some(next) = waiting.pop() {
            check(work, &next)?;
            work.lock(next.oid(), mode)?;
            work.refresh()?;
            let Some(found) = work.catalog.relation_by_oid(next.oid()) else { continue };
            check(work, &found)?;
            let table = publishable(&found)?;
            if !clause.relation.only && !table.is_partitioned() {
                let children = work.catalog.children(table.oid).filter(|child| seen.insert(child.oid));
                waiting.extend(children.cloned().map(Relation::Table));
            }
            self.add_table(table, clause)?;
        }
        Ok(())
    }

    fn add_table(&mut self, table: Arc<Table>, clause: &'s PublicationTable) -> Result<()> {
        let earlier = self.tables.iter().find(|(known, _)| known.oid == table.oid).map(|(_, earlier)| *earlier);
        let clauses = match earlier {
            Some(earlier) if earlier.filter.is_some() || clause.filter.is_some() => "WHERE clauses",
            Some(earlier) if !earlier.columns.is_empty() || !clause.columns.is_empty() => "column lists",
            Some(_) => return Ok(()),
            None => {
                self.tables.push((table, clause));
                return Ok(());
            }
        };
        let message = format!("conflicting or redundant {clauses} for table \"{}\"", table.name);
        Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
    }

    fn lock_schema(&mut self, work: &mut DdlTransaction<'_>, name: Option<&Ident>) -> Result<()> {
        let mut path = work.context.search_path.iter();
        let current = path.find(|name| work.catalog.schema_oid(name).is_some_and(|oid| !work.is_temporary(oid)));
        let Some(name) = name.map(|name| &name.name).or(current).cloned() else {
            return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected for CURRENT_SCHEMA"));
        };
        let schema = loop {
            let found = work.schema(&name)?;
            work.lock(found, TableLockMode::AccessShare)?;
            work.refresh()?;
            if work.schema(&name)? == found {
                break found;
            }
        };
        if schema == PG_CATALOG_OID || schema == PG_TOAST_OID || work.is_temporary(schema) {
            let detail = match schema {
                PG_CATALOG_OID | PG_TOAST_OID => "This operation is not supported for system schemas.",
                _ => "Temporary schemas cannot be replicated.",
            };
            return Err(invalid(format!("cannot add schema \"{name}\" to publication")).with_detail(detail));
        }
        if !self.schemas.contains(&schema) {
            self.schemas.push(schema);
        }
        Ok(())
    }
}

fn publishable(found: &Relation) -> Result<Arc<Table>> {
    let kinds = match found {
        Relation::Table(table) if table.is_publishable() => return Ok(table.clone()),
        Relation::Table(table) if table.materialized.is_some() => "materialized views",
        Relation::Table(table) if table.marks.is_unlogged => "unlogged tables",
        Relation::Table(_) => "temporary tables",
        Relation::System(view) if view.is_table() => "system tables",
        Relation::System(_) | Relation::View(_) => "views",
        Relation::Sequence(_) => "sequences",
        Relation::Index(_) => "indexes",
    };
    Err(invalid(format!("cannot add relation \"{}\" to publication", found.name()))
        .with_detail(format!("This operation is not supported for {kinds}.")))
}

/// The positions of the listed columns. `has_schema`: the publication lists a schema.
fn column_list(
    work: &DdlTransaction<'_>,
    publication: &Publication,
    table: &Table,
    names: &[Ident],
    has_schema: bool,
) -> Result<Option<Vec<usize>>> {
    if names.is_empty() {
        return Ok(None);
    }
    if has_schema || (table.is_partitioned() && !publication.via_root) {
        let relation = format!("{}.{}", work.catalog.schema_name(table.schema).unwrap_or_default(), table.name);
        let message =
            format!("cannot use column list for relation \"{relation}\" in publication \"{}\"", publication.name);
        let place = match has_schema {
            true => "in publications containing FOR TABLES IN SCHEMA elements",
            false => "for partitioned tables when publish_via_partition_root is false",
        };
        return Err(invalid(message).with_detail(format!("Column lists cannot be specified {place}.")));
    }
    let mut positions = BTreeSet::new();
    for Ident { name, .. } in names {
        let refused =
            |state, words: &str| SqlError::new(state, format!("{words} column \"{name}\" in publication column list"));
        if row_filter::SYSTEM_COLUMNS.contains(&name.as_str()) {
            return Err(refused(SqlState::INVALID_COLUMN_REFERENCE, "cannot use system"));
        }
        let at = position(table, name)?;
        if table.columns[at].is_virtual {
            return Err(refused(SqlState::INVALID_COLUMN_REFERENCE, "cannot use virtual generated"));
        }
        if !positions.insert(at) {
            return Err(refused(SqlState::DUPLICATE_OBJECT, "duplicate"));
        }
    }
    Ok(Some(positions.into_iter().collect()))
}
