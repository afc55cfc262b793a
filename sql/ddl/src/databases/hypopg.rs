//! Installation of `hypopg`, whose views are ordinary ones that `hypopg.sql` creates.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::Securable;
use alluvium_catalog::{Extension, ExtensionMember};
use alluvium_syntax::ast::Statement;
use alluvium_types::text::quote_identifier;

use super::extension::run_in_script;
use crate::DdlContext;
use crate::transaction::DdlTransaction;

/// Runs the script, and returns the views in the order of their creation.
pub(super) fn install(work: &mut DdlTransaction<'_>, extension: &Extension) -> Result<Vec<ExtensionMember>> {
    // The functions that the views call exist only with the extension's row.
    work.put(Object::Extension(extension.clone()))?;
    let before = work.catalog.clone();
    let schema =
        before.schema_name(extension.schema).ok_or_else(|| SqlError::internal("an extension has no schema"))?;
    let search_path = ["pg_catalog".to_owned()];
    let spill_space = work.context.spill_space.clone();
    let context = DdlContext { search_path: &search_path, spill_space, ..*work.context };
    for parsed in &alluvium_syntax::parse(&format!(include_str!("hypopg.sql"), own = quote_identifier(schema)))? {
        let Statement::Ddl(statement) = &parsed.ast else { return Err(SqlError::internal("the script has only DDL")) };
        run_in_script(work, &context, statement)?;
    }
    work.refresh()?;
    let views = work.catalog.views().filter(|view| view.schema == extension.schema && before.view(view.oid).is_none());
    let members = views.map(|view| ExtensionMember {
        kind: Securable::Relation,
        oid: view.oid,
        initial_privileges: view.privileges.clone(),
        is_dumped: false,
    });
    Ok(members.collect())
}
