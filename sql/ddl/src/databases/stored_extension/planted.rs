//! The search for objects that could capture the names in a trusted extension's script.
//!
//! Such a script runs as a superuser, in a schema that its caller may have prepared. A function there with better matching argument
//! types wins over the one that the script means, even over one of `pg_catalog`. A view or a default of the extension would then call
//! that function for all later users.
//!
//! The search does not see names that the script computes, nor objects that are committed while the script runs. It limits the harm
//! of a careless script, and does not make every script safe.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid};
use hashbrown::HashSet;

use crate::drop::Target;
use crate::security::owned::relations;
use crate::transaction::DdlTransaction;

/// Fails with 42501 if the schemas of a script's search path have an object that no superuser owns, and that the script
/// might use by accident.
pub(super) fn refuse_planted_objects(work: &DdlTransaction<'_>, name: &str, path: &[Oid], script: &str) -> Result<()> {
    let Some(planted) = find(&work.catalog, path, script) else { return Ok(()) };
    let message = format!("permission denied to run the script of trusted extension \"{name}\"");
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_detail(format!("The script might use {}, which no superuser owns.", work.describe(planted)))
        .with_hint("Use a schema without that object, or have a superuser run the statement."))
}

fn find(catalog: &Catalog, path: &[Oid], script: &str) -> Option<Target> {
    let is_foreign = |schema: Oid, owner: Oid| path.contains(&schema) && !catalog.is_superuser(owner);
    let script = script.to_ascii_lowercase();
    let mentioned: HashSet<&str> = words(&script).collect();
    let is_mentioned = |name: &str| words(&name.to_ascii_lowercase()).all(|word| mentioned.contains(word));
    // Relations and types are not overloaded, so they can only hide an object later in the path.
    let hides = |schema: Oid, name: &str| {
        let mut later = path.iter().skip_while(|other| **other != schema).filter(|other| **other != schema);
        later.any(|other| {
            catalog.relation_in(*other, name).is_some()
                || catalog.custom_type_in(*other, name).is_some()
                || catalog.has_extension_type(*other, name)
        })
    };
    let functions = catalog.functions().filter(|it| is_foreign(it.schema, it.owner) && is_mentioned(&it.name));
    // IN, CASE, LIKE and joins use operators without naming them.
    let operators = catalog.operators().filter(|it| is_foreign(it.schema, it.owner));
    // A call with one argument can also be a cast to the domain of that name, which runs the domain's checks.
    let types = catalog.custom_types().filter(|it| {
        is_foreign(it.schema, it.owner)
            && is_mentioned(&it.name)
            && (it.domain().is_some() || hides(it.schema, &it.name))
    });
    let hiding = relations(catalog).filter(|it| is_foreign(it.schema(), it.owner()) && hides(it.schema(), it.name()));
    (functions.map(|found| Target::Function(found.oid)))
        .chain(operators.map(|found| Target::Operator(found.oid)))
        .chain(types.map(|found| Target::Type(found.oid)))
        .chain(hiding.filter_map(|found| Target::of(&found)))
        .next()
}

/// Splits a text into words. Strings are included, because they may be the bodies of routines.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}
