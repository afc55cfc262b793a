//! The creation of the schema at the target: on trial, before the copy, and after it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::dump::Definition;
use crate::fates::Fates;
use crate::server::Server;
use crate::state::Plan;
use crate::{Context, Finding, Level, versions};

/// Returns whether an error is transient rather than caused by its statement. Such an error must not be reported as a
/// finding or cause an object to be skipped.
pub(crate) fn is_transient(error: &SqlError) -> bool {
    ["40", "53", "57", "58"].iter().any(|class| error.code().starts_with(class))
}

/// Runs statements under a savepoint. The inner result has their notices or their error.
pub(crate) fn attempt(target: &mut Server, sql: &str) -> Result<Result<Vec<SqlError>>> {
    target.run("SAVEPOINT attempt")?;
    let outcome = target.run(sql).map(|()| target.notices().to_vec());
    match &outcome {
        Ok(_) => target.run("RELEASE attempt")?,
        Err(error) if is_transient(error) => return Err(error.clone()),
        Err(_) => target.run("ROLLBACK TO attempt; RELEASE attempt")?,
    }
    Ok(outcome)
}

/// The errors for the roles as which the target must not create these definitions.
pub(crate) fn check_owners(
    source: &mut Server,
    target: &mut Server,
    definitions: &[Definition],
) -> Result<Vec<Finding>> {
    // A server that lacks the setting fails here. It would take SET for that of a custom setting, and run all as the superuser.
    target.run("SHOW alluvium.ddl_owner")?;
    let error = |role: &str, message: &str| Finding::new(Level::Error, &format!("ROLE {role}"), message);
    let misprinted = source.names("SELECT rolname FROM pg_roles WHERE rolname = '-' OR rolname ~ '[\\r\\n]'")?;
    let mut findings = Vec::from_iter(
        misprinted.iter().map(|role| error(role, "cannot be told from other owners in a dump; rename it")),
    );
    let trusted = administrators(source)?;
    for role in target.names("SELECT rolname FROM pg_roles WHERE rolsuper")?.difference(&trusted) {
        if definitions.iter().any(|definition| definition.owner.as_ref() == Some(role)) {
            let message = "owns objects, and is a superuser only at the target, where their code would run as one; \
                           import as this role, or rename it on one side";
            findings.push(error(role, message));
        }
    }
    Ok(findings)
}

/// Returns the roles of the source whose code may run with any privileges. The user of the command has the privileges
/// of both importing roles. On a managed service, the importing role is often an ordinary role named `postgres`.
fn administrators(source: &mut Server) -> Result<BTreeSet<String>> {
    source.names("SELECT rolname FROM pg_roles WHERE rolsuper OR rolname = current_user")
}

/// The errors for the roles whose code would run for imported rows with rights that they lack, unless they are `trusted`.
///
/// The target must have all definitions and no rows. Its catalog decides, because a name in a dump can mean another object there than
/// at the source: a role may have overloaded a function since a definition first called it.
pub(crate) fn check_authors(source: &mut Server, target: &mut Server, trusted: &[String]) -> Result<Vec<Finding>> {
    let administrators = administrators(source)?;
    let mut findings = Vec::new();
    for row in target.rows(include_str!("sql/foreign_code.sql"))? {
        let author: String = row.parse(0)?;
        if trusted.contains(&author) || administrators.contains(&author) {
            continue;
        }
        let message = format!(
            "owns {}, which can run code as {} for imported rows; change the owner, or accept this with --trust-role {author}",
            row.text(2)?,
            row.text(1)?
        );
        findings.push(Finding::new(Level::Error, &format!("ROLE {author}"), &message));
    }
    Ok(findings)
}

/// Tries all definitions in an open transaction. Records in the plan which of them are refused, and which are created
/// after the copy. `fates` judges the refusals, and the result has the warnings about the other definitions.
pub(crate) fn try_all(
    scratch: &mut Server,
    definitions: &[Definition],
    fates: &mut Fates,
    plan: &mut Plan,
) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let (skipped, definitions): (Vec<_>, Vec<_>) =
        definitions.iter().partition(|definition| fates.leaves_out(definition));
    plan.refused.extend(skipped.iter().map(|definition| definition.label.clone()));
    for is_late in [false, true] {
        for definition in &definitions {
            let label = &definition.label;
            if definition.follows_copy() {
                plan.late.insert(label.clone());
            }
            if plan.late.contains(label) != is_late {
                continue;
            }
            let version = scratch.version;
            match attempt(scratch, &definition.script(version))? {
                Ok(notices) => {
                    findings.extend(versions::warning(definition, version));
                    findings.extend(notices.iter().map(|notice| Finding::new(Level::Warning, label, notice.message())))
                }
                // It may depend on a late one, as the comment on an index does.
                Err(_) if !is_late && !["", "TABLE", "SEQUENCE"].contains(&definition.kind.as_str()) => {
                    plan.late.insert(label.clone());
                }
                Err(error) => {
                    let reason = if error.state() == SqlState::SYNTAX_ERROR && !scratch.is_alluvium {
                        format!("uses a feature that PostgreSQL {version} lacks")
                    } else {
                        "is not imported".to_owned()
                    };
                    fates.refuse(definition, &error, &reason);
                    plan.late.remove(label);
                    plan.refused.insert(label.clone());
                }
            }
        }
    }
    Ok(findings)
}

fn naming(label: &str, error: &SqlError) -> SqlError {
    SqlError::new(error.state(), format!("{label}: {}", error.message()))
}

pub(crate) fn create(target: &mut Server, definition: &Definition) -> Result<()> {
    target.run(&definition.script(target.version)).map_err(|error| naming(&definition.label, &error))
}

/// Creates an object in a transaction of its own, unless an earlier command has done so.
pub(crate) fn create_if_missing(target: &mut Server, definition: &Definition) -> Result<()> {
    let duplicates = [SqlState::DUPLICATE_TABLE, SqlState::DUPLICATE_OBJECT, SqlState::DUPLICATE_FUNCTION];
    create(target, definition).or_else(|error| if duplicates.contains(&error.state()) { Ok(()) } else { Err(error) })
}

/// Builds indexes in several sessions, and returns the labels of those that exist. One that fails here, perhaps for lack of another
/// object, is left to the caller, which creates the rest in order.
pub(crate) fn build_indexes(
    context: &Context,
    target: &Server,
    indexes: &[&Definition],
    jobs: u8,
) -> Result<BTreeSet<String>> {
    let next = AtomicUsize::new(0);
    let job = |mut session: Server| -> Result<Vec<String>> {
        let mut built = Vec::new();
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(index) = indexes.get(number) else { return Ok(built) };
            context.say(format!("  {} of {}: {}", number + 1, indexes.len(), index.label));
            match create_if_missing(&mut session, index) {
                Ok(()) => built.push(index.label.clone()),
                Err(error) if ["40", "42"].iter().any(|class| error.code().starts_with(class)) => {}
                Err(error) => return Err(error),
            }
        }
    };
    let sessions = (0..indexes.len().min(jobs.into())).map(|_| target.sibling()).collect::<Result<Vec<_>>>()?;
    std::thread::scope(|scope| {
        let threads: Vec<_> = sessions.into_iter().map(|session| scope.spawn(move || job(session))).collect();
        // All threads are joined before an error is returned, because the scope would detach the others.
        let outcomes: Vec<_> = threads.into_iter().map(|thread| thread.join().expect("a job does not panic")).collect();
        let mut built = BTreeSet::new();
        for outcome in outcomes {
            built.extend(outcome?);
        }
        Ok(built)
    })
}

/// Analyzes each table as its owner, whose expressions ANALYZE reads. A partition is analyzed with its partitioned table.
pub(crate) fn analyze_tables(target: &mut Server) -> Result<()> {
    let tables = "SELECT oid::regclass, pg_get_userbyid(relowner) FROM pg_class
        WHERE oid >= 16384 AND relkind IN ('r', 'p') AND relpersistence <> 't' AND NOT relispartition";
    for row in target.rows(tables)? {
        let sql = format!("ANALYZE {}", row.text(0)?);
        create(target, &Definition { label: sql.clone(), owner: Some(row.parse(1)?), sql, ..Definition::default() })?;
    }
    Ok(())
}
