//! The fence, which makes one side refuse writes.
//!
//! `default_transaction_read_only` is not enough: roles and sessions override it, and some drivers begin every transaction with READ
//! WRITE. So each table gets a statement trigger, and all of them call one function. Replacing that function closes or opens the fence
//! in one commit, without a lock on any table. Subscriptions fire statement triggers only for TRUNCATE and the initial copy.
//! The default is set as well: it stops DDL and `nextval`, and clients with a list of hosts choose by it.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_base::error::Result;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::layout::with_relations;
use crate::now;
use crate::server::Server;

/// The name of the trigger on each table.
pub(crate) const TRIGGER: &str = "alluvium_fence";
const FUNCTION: &str = "alluvium_import.fence()";
/// The time that writers get to commit before their sessions are ended.
const GRACE: Duration = Duration::from_millis(100);

/// The condition under which the session's role can lock a table of `relations` against writers.
const LOCKABLE: &str = "relkind <> 'S' AND has_schema_privilege(relnamespace, 'USAGE')
    AND (pg_has_role(relowner, 'USAGE') OR has_table_privilege(oid, 'UPDATE, DELETE, TRUNCATE'))";

const REFUSAL: &str = "
    IF pg_catalog.current_setting('alluvium_import.bypass', true) IS DISTINCT FROM 'on'
        AND (TG_OP <> 'TRUNCATE' OR pg_catalog.current_setting('session_replication_role') <> 'replica') THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'this database was made read-only by alluvium ctl import or export';
    ELSIF current_setting('alluvium_import.bypass', true) = 'on' AND current_setting('application_name') !~ '^alluvium_import_' THEN
        PERFORM pg_advisory_xact_lock_shared(hashtext('alluvium_import.bypasses'), 0);
        PERFORM nextval('alluvium_import.bypasses');
    END IF;";

fn define(body: &str, comment: &str) -> String {
    format!(
        "CREATE OR REPLACE FUNCTION {FUNCTION} RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
         AS $$BEGIN {body} RETURN NULL; END$$;
         COMMENT ON FUNCTION {FUNCTION} IS {comment}"
    )
}

/// Creates the schema of the import `name`, with its write fence open. A database can have only one such schema.
pub(crate) fn create(server: &mut Server, name: &str) -> Result<()> {
    let function = define("", "NULL");
    server.run(&format!(
        "CREATE SCHEMA alluvium_import; COMMENT ON SCHEMA alluvium_import IS '{name}';
         CREATE SEQUENCE alluvium_import.bypasses; {function}"
    ))
}

/// Returns a value that changes whenever a user session bypasses the block on writes.
pub(crate) fn bypasses(server: &mut Server) -> Result<String> {
    let count = server.value("SELECT last_value + is_called::int FROM alluvium_import.bypasses")?;
    let is_open = server.exists(
        "SELECT 1 FROM pg_locks JOIN pg_database d ON d.oid = database
         WHERE locktype = 'advisory' AND classid = hashtext('alluvium_import.bypasses')::oid AND datname = current_database()",
    )?;
    // An open transaction has been counted already, but a comparison cannot see its rows yet.
    if is_open { server.random_text() } else { Ok(count) }
}

/// Whether [`create`] has committed for this import.
pub(crate) fn exists(server: &mut Server, name: &str) -> Result<bool> {
    server.exists(&format!(
        "SELECT 1 WHERE obj_description(to_regnamespace('alluvium_import'), 'pg_namespace') = '{name}'"
    ))
}

/// Returns the tables whose write-blocking trigger is missing or disabled, among those that the role can give one.
pub(crate) fn gaps(server: &mut Server) -> Result<BTreeSet<String>> {
    server.names(&with_relations(&format!(
        "SELECT name FROM relations r
         WHERE {LOCKABLE} AND (pg_has_role(relowner, 'USAGE') OR has_table_privilege(oid, 'TRIGGER')) AND oid NOT IN (
             SELECT tgrelid FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
             WHERE tgname = '{TRIGGER}' AND (tgenabled = 'A' OR tgenabled = 'O' AND NOT pg_has_role(c.relowner, 'USAGE')))"
    )))
}

/// Returns the tables that belong to a role that the session's role does not inherit, among those that it can lock.
pub(crate) fn foreign_tables(server: &mut Server) -> Result<BTreeSet<String>> {
    server.names(&with_relations(&format!(
        "SELECT name FROM relations WHERE {LOCKABLE} AND NOT pg_has_role(relowner, 'USAGE')"
    )))
}

/// Returns the tables on which the session's role cannot create the trigger, with the unquoted name of each.
pub(crate) fn unguardable_tables(server: &mut Server) -> Result<Vec<(String, String)>> {
    let rows = server.rows(&with_relations(&format!(
        "SELECT name, array_to_string(parse_ident(name), '.') FROM relations
         WHERE {LOCKABLE} AND NOT pg_has_role(relowner, 'USAGE') AND NOT has_table_privilege(oid, 'TRIGGER') ORDER BY 1"
    )))?;
    rows.iter().map(|row| Ok((row.parse(0)?, row.parse(1)?))).collect()
}

/// Keeps writers out of the imported tables of other owners, until the returned session is dropped. Such a table may lack the trigger,
/// and the sessions of its owner cannot be ended.
pub(crate) fn lock_foreign_tables(server: &mut Server, left_out: &BTreeSet<String>) -> Result<Option<Server>> {
    let tables = Vec::from_iter(foreign_tables(server)?.difference(left_out).map(|table| format!("ONLY {table}")));
    if tables.is_empty() {
        return Ok(None);
    }
    let mut holder = server.sibling()?;
    holder.deadline = server.deadline;
    holder.run(&format!("BEGIN; LOCK TABLE {} IN SHARE MODE", tables.join(", ")))?;
    Ok(Some(holder))
}

/// Adds the write fence's trigger to every table. Each table gets its own transaction, which cannot deadlock with the
/// application.
pub(crate) fn add_triggers(server: &mut Server) -> Result<()> {
    let foreign = foreign_tables(server)?;
    for table in gaps(server)? {
        let mut ddl = format!(
            "CREATE OR REPLACE TRIGGER {TRIGGER} BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON {table} EXECUTE FUNCTION {FUNCTION}"
        );
        // Only the owner can change when a trigger fires.
        if !foreign.contains(&table) {
            ddl += &format!("; ALTER TABLE ONLY {table} ENABLE ALWAYS TRIGGER {TRIGGER}");
        }
        server.alter_busy_table(&table, &ddl)?;
    }
    Ok(())
}

/// Drops the triggers of the role's own tables. Those of other tables go with their function, in [`remove`].
pub(crate) fn drop_triggers(server: &mut Server) -> Result<()> {
    for table in server.names(&format!(
        "SELECT c.oid::regclass FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
         WHERE tgname = '{TRIGGER}' AND pg_has_role(relowner, 'USAGE')"
    ))? {
        server.alter_busy_table(&table, &format!("DROP TRIGGER {TRIGGER} ON {table}"))?;
    }
    Ok(())
}

/// Allows writes again, and drops the write-blocking objects and their schema.
pub(crate) fn remove(server: &mut Server) -> Result<()> {
    reopen(server)?;
    drop_triggers(server)?;
    server.run("DROP SCHEMA alluvium_import CASCADE")
}

/// Returns the token with which writes were blocked, or `None` if they are not blocked.
pub(crate) fn closed_by(server: &mut Server) -> Result<Option<String>> {
    let row = server.row(&format!("SELECT obj_description(to_regprocedure('{FUNCTION}'), 'pg_proc')"))?;
    Ok(row.optional(0)?.map(str::to_owned))
}

/// Refuses the writes of all statements that have yet to lock their table.
pub(crate) fn close(server: &mut Server, token: &str) -> Result<()> {
    let function = define(REFUSAL, &escape_literal(token));
    let database = escape_identifier(server.database());
    server.run(&format!("{function}; ALTER DATABASE {database} SET default_transaction_read_only = on"))
}

/// Accepts writes. The present sessions keep their read-only default until [`end_sessions`].
pub(crate) fn open(server: &mut Server) -> Result<()> {
    let function = define("", "NULL");
    let database = escape_identifier(server.database());
    server.run(&format!("{function}; ALTER DATABASE {database} RESET default_transaction_read_only"))
}

/// Allows writes again in all sessions, if they are blocked.
pub(crate) fn reopen(server: &mut Server) -> Result<()> {
    if closed_by(server)?.is_some() {
        open(server)?;
        end_sessions(server)?;
    }
    Ok(())
}

/// Terminates the application's sessions, as far as the importing role is allowed to. Replication sessions remain.
pub(crate) fn end_sessions(server: &mut Server) -> Result<()> {
    server.run(
        "DO $$DECLARE process int; BEGIN
             FOR process IN SELECT pid FROM pg_stat_activity
                 WHERE datname = current_database() AND pid <> pg_backend_pid() AND usename IS NOT NULL
                     AND coalesce(backend_type, 'client backend') = 'client backend' AND application_name !~ 'alluvium_import'
                     AND pid NOT IN (SELECT active_pid FROM pg_replication_slots WHERE active_pid IS NOT NULL)
             LOOP
                 BEGIN PERFORM pg_terminate_backend(process); EXCEPTION WHEN insufficient_privilege THEN NULL; END;
             END LOOP;
         END$$",
    )
}

/// Waits for every transaction that started writing before writes were blocked. Each such transaction holds a lock on
/// its table.
pub(crate) fn wait_for_writers(server: &mut Server) -> Result<()> {
    let holders = with_relations(
        "SELECT virtualtransaction FROM pg_locks
         WHERE mode IN ('RowExclusiveLock', 'AccessExclusiveLock') AND relation IN (SELECT oid FROM relations UNION ALL SELECT oid FROM pg_class WHERE relname = 'pg_largeobject')
             AND database = (SELECT oid FROM pg_database WHERE datname = current_database())",
    );
    let mut writers = server.names(&holders)?;
    let begun = now();
    let mut have_ended = |server: &mut Server| -> Result<bool> {
        if !writers.is_empty() {
            writers = &writers & &server.names(&holders)?;
        }
        Ok(writers.is_empty())
    };
    server.wait_until("writers", |server| Ok(have_ended(server)? || now() - begun > GRACE))?;
    end_sessions(server)?;
    server.wait_until("writers that are prepared, or that this role cannot terminate", have_ended)?;
    // A writer may have been prepared since it was listed, and then has another number.
    let prepared = "SELECT 1 FROM pg_prepared_xacts WHERE database = current_database()";
    server.wait_until("prepared transactions", |server| Ok(!server.exists(prepared)?))
}
