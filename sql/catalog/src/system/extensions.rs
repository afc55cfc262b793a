//! System views of installed and available extensions.

use super::SystemContext;
use super::rows::{Rows, row, system_views};
use crate::catalog::{Catalog, Extension, PG_CATALOG_OID};
use crate::error::Result;
use crate::functions::extensions::{AvailableExtension, EXTENSIONS};

system_views! { "pg_catalog"
    3079 pg_extension = pg_extension {
        oid: OID, extname: NAME, extowner: OID, extnamespace: OID, extrelocatable: BOOL, extversion: TEXT,
        extconfig: OID_ARRAY, extcondition: TEXT_ARRAY
    }
    12081 pg_available_extensions = pg_available_extensions {
        name: NAME, default_version: TEXT, installed_version: TEXT, comment: TEXT
    }
    12085 pg_available_extension_versions = pg_available_extension_versions {
        name: NAME, version: TEXT, installed: BOOL, superuser: BOOL, trusted: BOOL, relocatable: BOOL, schema: NAME,
        requires: NAME_ARRAY, comment: TEXT
    }
}

/// The extension of a name, if it has been created in the database.
fn created<'a>(catalog: &'a Catalog, name: &str) -> Option<&'a Extension> {
    catalog.extensions().find(|extension| extension.name == name).map(|extension| &**extension)
}

fn pg_extension(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for extension in context.catalog.extensions() {
        row!(rows,
            oid: extension.oid, extname: &extension.name, extowner: extension.owner, extnamespace: extension.schema,
            extrelocatable: true, extversion: &extension.version);
    }
    Ok(())
}

fn pg_available_extensions(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for AvailableExtension { name, version, comment, .. } in EXTENSIONS {
        let installed = created(context.catalog, name).map(|extension| &extension.version);
        row!(rows, name: *name, default_version: *version, installed_version: installed, comment: *comment);
    }
    Ok(())
}

fn pg_available_extension_versions(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for available @ AvailableExtension { name, version, comment, .. } in EXTENSIONS {
        let installed = created(context.catalog, name);
        let fixed = installed.filter(|extension| extension.schema == PG_CATALOG_OID).map(|_| "pg_catalog");
        row!(rows,
            name: *name, version: *version, installed: installed.is_some(), superuser: true,
            trusted: available.is_trusted(), relocatable: true, schema: fixed, comment: *comment);
    }
    Ok(())
}
