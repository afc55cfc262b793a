//! The proof that each role gets the same session at the target: it can log in, and has the same powers and settings.
//!
//! The check, `status` and the cutover all use [`compare`]. Each difference is a [`Mismatch`], and so is every other loss that a cutover,
//! a rollback or the end of a move would cause. These commands refuse it, unless the user accepts it by its label.

mod logins;
pub mod objects;
pub mod powers;
pub mod settings;

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use self::settings::Settings;
use crate::server::Server;
use crate::state::Plan;
use crate::{Context, Finding, Level, failure, fence, jobs};

/// The roles that can log in to the database. The superusers of a managed service do not count, because the customer cannot be one.
const ROLES: &str = "SELECT rolname FROM pg_roles
    WHERE rolcanlogin AND has_database_privilege(oid, current_database(), 'CONNECT') AND rolname !~ '^(pg|alluvium_import)_'
        AND (rolvaliduntil IS NULL OR rolvaliduntil > now()) AND (NOT rolsuper OR current_setting('is_superuser') = 'on')";

/// The roles that have a session in the database, other than those of an import.
const CONNECTED: &str = "SELECT usename FROM pg_stat_activity
    WHERE datname = current_database() AND usename IS NOT NULL AND pid <> pg_backend_pid()
        AND coalesce(backend_type, 'client backend') = 'client backend' AND application_name !~ '^(alluvium|pg_dump$)'
        AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE active_pid IS NOT NULL)";

/// A way in which the application would find the two sides different.
pub(crate) struct Mismatch {
    /// The label that `--accept` names.
    label: String,
    message: String,
    stops: Stops,
}

/// The earliest step that refuses a mismatch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stops {
    /// The mismatch is only a warning.
    Nothing,
    Cutover,
    /// The target is unsafe even before the cutover. The cutover refuses the mismatch too, in case it has arisen later.
    Import,
}

impl Mismatch {
    /// Creates a mismatch that stops the command unless its label is accepted.
    pub fn refusal(label: String, message: String) -> Self {
        Self { label, message, stops: Stops::Cutover }
    }

    /// Returns the finding for a mismatch that does not stop the command.
    pub fn warning(&self) -> Finding {
        Finding::new(Level::Warning, &self.label, &self.message)
    }

    pub fn finding(&self) -> Finding {
        let remedy = format!("; otherwise the cutover needs --accept '{}'", self.label);
        let message = format!("{}{}", self.message, if self.stops == Stops::Cutover { &remedy } else { "" });
        let level = if self.stops == Stops::Import { Level::Error } else { Level::Warning };
        Finding::new(level, &self.label, &message)
    }
}

/// Adds the roles that are connected to the source to those that have been seen there.
pub(crate) fn note_connected_roles(source: &mut Server, plan: &mut Plan) -> Result<()> {
    plan.connected_roles.extend(connected_roles(source)?);
    Ok(())
}

/// Returns the roles that have a session in the database, other than those of a move.
pub(crate) fn connected_roles(server: &mut Server) -> Result<BTreeSet<String>> {
    server.names(CONNECTED)
}

/// Compares the sessions of all roles that can log in at the source.
pub(crate) fn compare(
    context: &Context,
    source: &mut Server,
    target: &mut Server,
    plan: &Plan,
) -> Result<Vec<Mismatch>> {
    let roles = source.names(ROLES)?;
    let mut mismatches = logins::compare(context, source, target, &roles, &plan.connected_roles)?;
    let trusted = powers::trusted_roles(source, plan)?;
    // A job runs as the target's role of its name, even if nobody can log in under that name at the source.
    let acting = &roles | &jobs::roles(source)?;
    mismatches.extend(powers::compare(source, target, &(&acting - &trusted))?);
    mismatches.extend(powers::surplus_roles(source, target, &trusted)?);
    mismatches.extend(powers::abandoned_superusers(source, target, plan)?);
    mismatches.extend(powers::lent_rights(source, target, plan)?);
    mismatches.extend(Settings::read(source)?.compare(&Settings::read(target)?, &roles));
    for (_, table) in fence::unguardable_tables(source)?.iter().filter(|(name, _)| !plan.left_out.contains(name)) {
        let message = "the importing role cannot give the table a trigger, so later writes at the source would be lost; \
                       grant it TRIGGER, or stop the services that write there";
        mismatches.push(Mismatch::refusal(format!("WRITERS of {table}"), message.to_owned()));
    }
    Ok(mismatches)
}

/// Fails if a mismatch stops the command and is not `accepted`. Returns the findings of the other mismatches.
pub(crate) fn require_accepted(mismatches: &[Mismatch], accepted: &BTreeSet<String>) -> Result<Vec<Finding>> {
    let (refused, others): (Vec<_>, Vec<_>) =
        mismatches.iter().partition(|mismatch| mismatch.stops != Stops::Nothing && !accepted.contains(&mismatch.label));
    if refused.is_empty() {
        return Ok(others.into_iter().map(Mismatch::warning).collect());
    }
    let lines = Vec::from_iter(refused.iter().map(|mismatch| format!("{}: {}", mismatch.label, mismatch.message)));
    let options = Vec::from_iter(refused.iter().map(|mismatch| format!("--accept '{}'", mismatch.label)));
    Err(failure(format!(
        "the two sides differ:\n  {}\nCorrect this, or add {}.",
        lines.join("\n  "),
        options.join(" ")
    )))
}

/// Fails unless the labels of `--accept` are those of the mismatches that stop the command. Reports all mismatches otherwise.
pub(crate) fn settle(context: &Context, mismatches: &[Mismatch], accepted: &BTreeSet<String>) -> Result<()> {
    if let Some(label) = accepted.iter().find(|label| !mismatches.iter().any(|mismatch| mismatch.label == **label)) {
        return Err(failure(format!("--accept names {label:?}, but no difference has this label")));
    }
    require_accepted(mismatches, accepted)?.iter().for_each(|warning| context.say(warning.to_string()));
    Ok(())
}
