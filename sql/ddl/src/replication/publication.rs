//! CREATE, ALTER and DROP PUBLICATION.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::{Object, ObjectKind};
use alluvium_catalog::{Oid, Publication, PublishedActions, class};
use alluvium_syntax::ast::{
    AlterPublication, CreatePublication, Definition, ListChange, PublicationAction, PublicationObject,
};
use alluvium_types::text::encoding::Encoding;

use super::members;
use super::options::{Options, invalid, syntax_error};
use crate::transaction::DdlTransaction;

/// CREATE PUBLICATION.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreatePublication) -> Result<()> {
    work.require_create_in_database(work.context.role)?;
    if statement.all_tables {
        work.require_superuser_or(|_| false, "must be superuser to create FOR ALL TABLES publication")?;
    }
    work.claim_standalone_name::<Publication>(&statement.name.name)?;
    let mut publication = Publication {
        oid: work.allocate_oid()?,
        name: statement.name.name.clone(),
        owner: work.context.role,
        all_tables: statement.all_tables,
        actions: PublishedActions::ALL,
        via_root: false,
        publishes_generated: false,
        ddl: false,
        postgres_encoding: None,
    };
    set_options(work, &mut publication, &statement.options)?;
    if has_schema(&statement.objects) {
        work.require_superuser_or(|_| false, "must be superuser to create FOR TABLES IN SCHEMA publication")?;
    }
    work.put(Object::Publication(publication.clone()))?;
    members::change(work, &publication, ListChange::Add, &statement.objects)
}

/// ALTER PUBLICATION with objects or options.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterPublication) -> Result<()> {
    let mut publication: Publication = work.lock_standalone(&statement.name.name)?;
    match &statement.action {
        PublicationAction::Options(options) => {
            set_options(work, &mut publication, options)?;
            if !publication.via_root {
                require_whole_partitioned_tables(work, &publication)?;
            }
            work.put(Object::Publication(publication))
        }
        PublicationAction::Objects(change, objects) => {
            if *change != ListChange::Drop && has_schema(objects) {
                work.require_superuser_or(|_| false, "must be superuser to add or set schemas")?;
            }
            if publication.all_tables {
                let message = format!("publication \"{}\" is defined as FOR ALL TABLES", publication.name);
                let kinds = if has_schema(objects) { "Schemas" } else { "Tables" };
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_detail(format!("{kinds} cannot be added to or dropped from FOR ALL TABLES publications.")));
            }
            members::change(work, &publication, *change, objects)
        }
    }
}

fn has_schema(objects: &[PublicationObject]) -> bool {
    objects.iter().any(|object| matches!(object, PublicationObject::Schema(_)))
}

fn set_options(work: &mut DdlTransaction<'_>, publication: &mut Publication, given: &[Definition]) -> Result<()> {
    let known = ["publish", "publish_generated_columns", "publish_via_partition_root", "ddl", "postgres_encoding"];
    let options = Options::new(given, &known, "publication")?;
    if options.has("publish_generated_columns") {
        // The option without a value gets the same error as a wrong value.
        let kind = options.text("publish_generated_columns").ok().flatten().unwrap_or_default();
        publication.publishes_generated = kind.eq_ignore_ascii_case("stored");
        if !publication.publishes_generated && !kind.eq_ignore_ascii_case("none") {
            let message = format!("invalid value for publication parameter \"publish_generated_columns\": \"{kind}\"");
            return Err(syntax_error(message).with_detail("Valid values are \"none\" and \"stored\"."));
        }
    }
    if let Some(list) = options.text("publish")? {
        publication.actions = actions(&list)?;
    }
    publication.via_root = options.boolean("publish_via_partition_root", publication.via_root)?;
    if let Some(name) = options.text("postgres_encoding")? {
        // The option restricts the writers of tables that the publication's owner may no longer own.
        work.require_superuser_or(|_| false, "must be superuser to set postgres_encoding")?;
        publication.postgres_encoding = encoding_name(&name)?;
    }
    publication.ddl = options.boolean("ddl", publication.ddl)?;
    if !publication.ddl {
        return Ok(());
    }
    if !publication.all_tables {
        return Err(invalid("the option \"ddl\" requires a FOR ALL TABLES publication"));
    }
    // A statement has the same effect only on the same rows, and in the same partitions.
    if publication.actions != PublishedActions::ALL || publication.via_root || publication.publishes_generated {
        return Err(invalid("the option \"ddl\" requires the default values of the other options"));
    }
    work.provide_ddl_table()
}

/// The proper name of an encoding; `None` for the word `none`.
fn encoding_name(name: &str) -> Result<Option<String>> {
    match Encoding::find(name) {
        Some((_, proper)) => Ok(Some(proper.to_owned())),
        None if name.eq_ignore_ascii_case("none") => Ok(None),
        None => Err(Encoding::refusal(name, invalid(format!("\"{name}\" is not a valid encoding name")))),
    }
}

fn actions(list: &str) -> Result<PublishedActions> {
    let mut actions = PublishedActions::default();
    let words = alluvium_types::text::split_identifiers(list, ',');
    for word in words.ok_or_else(|| syntax_error("invalid list syntax in parameter \"publish\""))? {
        match word.as_str() {
            "insert" => actions.insert = true,
            "update" => actions.update = true,
            "delete" => actions.delete = true,
            "truncate" => actions.truncate = true,
            other => {
                return Err(syntax_error(format!(
                    "unrecognized value for publication option \"publish\": \"{other}\""
                )));
            }
        }
    }
    Ok(actions)
}

/// 22023 if a partitioned table has a row filter or a column list, which would not apply to its partitions.
fn require_whole_partitioned_tables(work: &DdlTransaction<'_>, publication: &Publication) -> Result<()> {
    for member in work.catalog.publication_members_of(publication.oid) {
        if let Some(table) = work.catalog.table(member.object).filter(|table| table.is_partitioned())
            && (member.filter.is_some() || member.columns.is_some())
        {
            let clause = if member.filter.is_some() { "WHERE clause" } else { "column list" };
            let option = "publish_via_partition_root";
            let name = &publication.name;
            let detail = format!(
                "The publication contains a {clause} for partitioned table \"{}\", which is not allowed when \"{option}\" is false.",
                table.name
            );
            let message = format!("cannot set parameter \"{option}\" to false for publication \"{name}\"");
            return Err(invalid(message).with_detail(detail));
        }
    }
    Ok(())
}

impl DdlTransaction<'_> {
    /// Drops a publication with its members.
    pub(crate) fn drop_publication(&mut self, oid: Oid) -> Result<()> {
        self.lock(oid, TableLockMode::AccessExclusive)?;
        self.refresh()?;
        self.drop_publication_members(oid)?;
        self.delete_comments(class::PUBLICATION, oid)?;
        self.delete(ObjectKind::Publication, oid)
    }

    /// Drops all publication memberships that involve the locked publication, table or schema `of`.
    pub(crate) fn drop_publication_members(&mut self, of: Oid) -> Result<()> {
        let members: Vec<Oid> = self.catalog.publication_members_of(of).map(|member| member.oid).collect();
        members.into_iter().try_for_each(|member| self.delete(ObjectKind::PublicationMember, member))
    }
}
