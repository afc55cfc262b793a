//! Installation of `pg_cron`, whose objects are ordinary ones that `pg_cron.sql` creates.
//!
//! A role that can write `cron.job` can run commands as any other. So the objects belong to the bootstrap role, whichever superuser
//! creates the extension, and get no default privileges.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::Securable;
use alluvium_catalog::{Catalog, ExtensionMember, Function, Grant, Oid, Relation, Schema};
use alluvium_syntax::ast::{Ddl, Statement};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use parking_lot::Mutex;

use crate::DdlContext;
use crate::security::owned::relations;
use crate::transaction::DdlTransaction;

const SCRIPT: &str = include_str!("pg_cron.sql");
/// The relations whose contents are in dumps.
const DUMPED: &[&str] = &["job", "job_run_details", "jobid_seq", "runid_seq"];

/// Runs the script, and returns the objects that it has created.
pub(super) fn install(work: &mut DdlTransaction<'_>) -> Result<Vec<ExtensionMember>> {
    let search_path = ["pg_catalog".to_owned()];
    let spill_space = work.context.spill_space.clone();
    // As in PostgreSQL, the notices of a script are not shown.
    let notices = Mutex::default();
    let context = DdlContext {
        notices: &notices,
        search_path: &search_path,
        role: BOOTSTRAP_ROLE_OID,
        spill_space,
        ..*work.context
    };
    let script = alluvium_syntax::parse(SCRIPT)?;
    let mut grants = Vec::new();
    for parsed in &script {
        let Statement::Ddl(statement) = &parsed.ast else { return Err(SqlError::internal("the script has only DDL")) };
        if let Ddl::Grant(grant) = &**statement {
            grants.push(grant);
        } else {
            super::extension::run_in_script(work, &context, statement)?;
        }
    }
    let mut inner = DdlTransaction::new(&context, work.step)?;
    let schema = inner.schema("cron")?;
    clear_privileges(&mut inner, schema)?;
    grants.into_iter().try_for_each(|grant| crate::security::privilege::execute(&mut inner, grant))?;
    work.refresh()?;
    Ok(members(&work.catalog, schema))
}

fn clear_privileges(work: &mut DdlTransaction<'_>, schema: Oid) -> Result<()> {
    let catalog = work.catalog.clone();
    if let Some(found) = catalog.schema(schema) {
        work.put(Object::Schema(Schema { privileges: Vec::new(), ..Schema::clone(found) }))?;
    }
    for relation in relations(&catalog).filter(|relation| relation.schema() == schema) {
        work.put_with_privileges(relation, Vec::new())?;
    }
    for function in catalog.functions().filter(|function| function.schema == schema) {
        work.put(Object::Function(Function { privileges: Vec::new(), ..Function::clone(function) }))?;
    }
    Ok(())
}

/// The schema and its objects, in the order of their creation. DROP removes them in the opposite order.
fn members(catalog: &Catalog, schema: Oid) -> Vec<ExtensionMember> {
    let member = |kind: Securable, oid: Oid, privileges: &[Grant]| ExtensionMember {
        kind,
        oid,
        initial_privileges: privileges.to_vec(),
        is_dumped: false,
    };
    let of_relation = |found: Relation| ExtensionMember {
        is_dumped: DUMPED.contains(&found.name()),
        ..member(found.securable(), found.oid(), found.privileges())
    };
    let mut members = vec![member(Securable::Schema, schema, &[])];
    members.extend(relations(catalog).filter(|found| found.schema() == schema).map(of_relation));
    let functions = catalog.functions().filter(|found| found.schema == schema);
    members.extend(functions.map(|found| member(Securable::Function, found.oid, &found.privileges)));
    members.sort_by_key(|member| member.oid);
    members
}
