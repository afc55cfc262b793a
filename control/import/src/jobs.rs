//! The jobs of `pg_cron` that run in the imported database. They are copied at the cutover, and stay detached until the target accepts
//! writes.

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use crate::dump::Definition;
use crate::schema;
use crate::server::Server;
use crate::state::Plan;

const EXTENSION: &str = "SELECT 1 FROM pg_extension WHERE extname = 'pg_cron'";
const READABLE: &str = "SELECT 1 FROM pg_extension, pg_class c WHERE extname = 'pg_cron' AND c.oid = ANY (extconfig)
    AND relname = 'job' AND has_schema_privilege(relnamespace, 'USAGE') AND NOT row_security_active(c.oid)";

/// The source's jobs. There are none if a policy may hide some, which the check reports.
pub(crate) fn read(source: &mut Server) -> Result<Vec<Definition>> {
    if !source.exists(READABLE)? {
        return Ok(Vec::new());
    }
    let rows = source.rows(
        "SELECT 'JOB ' || jobid, format('INSERT INTO cron.job (jobid, schedule, command, nodename, username, active, jobname)
             VALUES (%s, %L, %L, %L, %L, %L, %L)', jobid, schedule, command, nodename, username, active, jobname)
         FROM cron.job WHERE database = current_database()",
    )?;
    rows.iter()
        .map(|row| Ok(Definition { kind: "JOB".to_owned(), label: row.parse(0)?, owner: None, sql: row.parse(1)? }))
        .collect()
}

/// Returns the names of the roles of the source's jobs. Such a role may have been dropped, or be unable to log in.
pub(crate) fn roles(source: &mut Server) -> Result<BTreeSet<String>> {
    if !source.exists(READABLE)? {
        return Ok(BTreeSet::new());
    }
    source.names("SELECT username::name FROM cron.job WHERE database = current_database()")
}

/// Replaces the target's jobs by those of the source. The sequence is never set back.
pub(crate) fn copy(source: &mut Server, target: &mut Server, plan: &Plan) -> Result<()> {
    if !source.exists(READABLE)? || !target.exists(EXTENSION)? {
        return Ok(());
    }
    target.run("BEGIN; DELETE FROM cron.job_state; DELETE FROM cron.job")?;
    for job in read(source)?.iter().filter(|job| !plan.refused.contains(&job.label)) {
        schema::create(target, job)?;
    }
    target.run("SELECT setval('cron.jobid_seq', greatest(max(jobid), nextval('cron.jobid_seq'))) FROM cron.job; COMMIT")
}

/// Lets the target's jobs run, or detaches them.
pub(crate) fn set_running(target: &mut Server, are_running: bool) -> Result<()> {
    if !target.exists(EXTENSION)? {
        return Ok(());
    }
    target.run(if are_running { "SELECT cron.adopt_jobs()" } else { "UPDATE cron.job_state SET home = ''" })
}
