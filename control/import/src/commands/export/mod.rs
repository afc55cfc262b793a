//! The check and the first steps of an export, whose source is Alluvium and whose target is PostgreSQL. All later commands are those
//! of an import.
//!
//! PostgreSQL cannot create a definition with the rights of its owner alone. So no definition reaches it until the user has named every
//! role whose code could then run as the exporting role.

mod check;
mod start;

use alluvium_base::error::Result;

use super::switch::untrusted_owners;
use crate::dump::{self, Definition};
use crate::server::Server;
use crate::state::Plan;
use crate::{Context, StartOptions, failure};

/// The source's definitions in the form for PostgreSQL. Fails unless all their authors are trusted.
fn trusted_definitions(
    context: &Context,
    options: &StartOptions,
    plan: &Plan,
    source: &mut Server,
) -> Result<Vec<Definition>> {
    let mut definitions = dump::read(&context.source, source.version, plan, false)?;
    let mut authors = untrusted_owners(source)?;
    let administrators = source.names(
        "SELECT rolname FROM pg_roles WHERE rolname = 'pg_database_owner' OR pg_has_role(oid, current_user, 'MEMBER')",
    )?;
    // Without an owner, a definition runs as the session's role. Its own statements then assign the object.
    let owners = definitions.iter_mut().filter_map(|definition| definition.owner.take());
    authors.extend(owners.filter(|owner| !administrators.contains(owner)));
    authors.retain(|role| !options.trusted_roles.contains(role));
    if authors.is_empty() {
        return Ok(definitions);
    }
    let flags = Vec::from_iter(authors.iter().map(|role| format!("--trust-role {role}"))).join(" ");
    Err(failure(format!(
        "roles that own or can create objects can run code as a superuser at the target; accept this with {flags}"
    )))
}
