//! Creates the schema of `schema.sql` on both servers, with the wires of a seed.

use std::net::SocketAddr;

use alluvium_storage::testing::Random;

use super::script::{self, Entry};
use super::session::{DATABASE, OWNER, SUPERUSER, Session};
use super::wires::{Wire, Wires};
use crate::Error;

/// Creates the empty database and its ordinary role, in place of those of an earlier seed, and connects as that role.
async fn reset(address: SocketAddr, extensions: &[&str]) -> Result<Session, Error> {
    let drop = format!("DROP DATABASE IF EXISTS {DATABASE} WITH (FORCE); DROP ROLE IF EXISTS {OWNER}");
    let create = format!("CREATE ROLE {OWNER} LOGIN; CREATE DATABASE {DATABASE}");
    Session::connect(address, SUPERUSER, "postgres").await?.prepare(&format!("{drop}; {create}")).await?;
    let superuser = Session::connect(address, SUPERUSER, DATABASE).await?;
    for extension in extensions {
        superuser.prepare(&format!("CREATE EXTENSION {extension}")).await?;
    }
    let rights = format!("CREATE SCHEMA app AUTHORIZATION {OWNER}; GRANT CREATE ON DATABASE {DATABASE} TO {OWNER}");
    superuser.prepare(&rights).await?;
    Session::connect(address, OWNER, DATABASE).await
}

/// Creates the schema. Returns the number of generated wires that the candidate has accepted.
pub(super) async fn create(
    candidate: SocketAddr,
    reference: SocketAddr,
    random: &mut Random,
    wires: &mut Wires,
) -> Result<usize, Error> {
    let candidate = reset(candidate, &["vector", "hypopg", "pg_cron", "pg_stat_statements"]).await?;
    let reference = reset(reference, &[]).await?;
    let mut accepted_count = 0;
    for mut entry in script::entries(include_str!("schema.sql")) {
        let is_optional = entry.take_mark("OPTIONAL");
        let wanted = match place(&entry) {
            Some(place) => {
                let (site, operand) = place.split_once(": ").unwrap_or((place, "0"));
                wires.generate(random, site, operand)
            }
            None => Vec::new(),
        };
        match define(&candidate, &entry.candidate, wanted).await {
            // PostgreSQL may refuse a wire that the candidate has accepted. It then never runs that wire, so the candidate may not either.
            Ok(accepted) => {
                accepted_count += accepted.len();
                define(&reference, &entry.reference, accepted).await?;
            }
            Err(_) if is_optional => {}
            Err(error) => return Err(error),
        }
    }
    // With statistics, the planner calls operators on their values. A failure is left for the superuser's ANALYZE to show.
    if random.below(2) == 0 && candidate.run_alone("ANALYZE").await?.error.is_none() {
        reference.prepare("ANALYZE").await?;
    }
    Ok(accepted_count)
}

/// The text between the marks of an entry's place.
fn place(entry: &Entry) -> Option<&str> {
    Some(entry.candidate.split_once('«')?.1.split_once('»')?.0)
}

/// Runs a definition with those of the wires that the server accepts in it, and returns them. An index refuses a volatile function, say.
async fn define(session: &Session, text: &str, wires: Vec<Wire>) -> Result<Vec<Wire>, Error> {
    if session.run_in_block(&filled(text, &wires), "COMMIT").await?.error.is_none() {
        return Ok(wires);
    }
    let mut accepted = Vec::new();
    for wire in wires {
        if session.run_in_block(&filled(text, std::slice::from_ref(&wire)), "ROLLBACK").await?.error.is_none() {
            accepted.push(wire);
        }
    }
    session.prepare(&filled(text, &accepted)).await?;
    Ok(accepted)
}

/// A definition with wires in its place, after the statements that they need.
pub(super) fn filled(text: &str, wires: &[Wire]) -> String {
    let Some((before, rest)) = text.split_once('«') else { return text.to_owned() };
    let (_, after) = rest.split_once('»').expect("the marks come in pairs");
    let preparations: String =
        wires.iter().flat_map(|wire| &wire.preparation).map(|text| format!("{text}; ")).collect();
    let terms: String = wires.iter().map(|wire| format!(" + 0 * {}", wire.expression)).collect();
    format!("{preparations}{before}(1{terms}){after}")
}
