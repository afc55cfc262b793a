//! The view of the named stores that the current role may read or write.

use alluvium_base::error::Result;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

use crate::security::acl::Securable;
use crate::system::SystemContext;
use crate::system::rows::{Rows, acl_items, row, system_views};

system_views! {
    alluvium_stores,
}

fn alluvium_stores(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let catalog = context.catalog;
    let role = context.information().current_role();
    for store in &context.information().named_stores()? {
        if !Securable::Store.all().iter().any(|privilege| catalog.may_use_store(role, store, privilege)) {
            continue;
        }
        let acl = catalog.acl_items(Securable::Store, BOOTSTRAP_ROLE_OID, catalog.store_privileges(store), None);
        row!(rows, name: &store.name, url: &store.url, acl: acl_items(acl));
    }
    Ok(())
}
