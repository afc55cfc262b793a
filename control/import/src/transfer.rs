//! The copy of the data that a stream does not carry: sequences, and the tables outside it.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlState};
use alluvium_protocol::client::Client;
use postgres_protocol::escape::escape_literal;

use crate::assessment::{self, constraints};
use crate::digest::Digest;
use crate::layout::{Layout, Relation, with_relations};
use crate::server::{Server, UTC, text_array};
use crate::stream::Stream;
use crate::{failure, reading};

/// The number of sequences that are handled in one transaction. Each takes a lock.
const SEQUENCES_PER_BATCH: usize = 500;
/// The bytes of rows that are buffered for one write to the socket.
const COPY_BYTES: usize = 64 << 10;

/// Copies the positions of the sequences that differ.
pub(crate) fn copy_sequences(stream: &mut Stream<'_>, layout: &Layout) -> Result<()> {
    for batch in layout.sequences().chunks(SEQUENCES_PER_BATCH) {
        let wanted = reading::sequences(stream.from, batch)?;
        let present = reading::sequences(stream.to, batch)?;
        let mut writes = Vec::new();
        for ((name, wanted), present) in batch.iter().zip(wanted).zip(present) {
            if wanted != present {
                let value = wanted.parse::<i64>(0)?;
                let is_called = wanted.text(1)? == "t";
                writes.push(format!("SELECT setval({}, '{value}', {is_called})", escape_literal(name)));
            }
        }
        stream.to.run(&writes.join(";"))?;
    }
    Ok(())
}

/// Makes Alluvium's transaction IDs continue above those of `from`. Applications store such IDs, also in plain numbers, and compare them.
pub(crate) fn continue_transaction_ids(stream: &mut Stream<'_>) -> Result<()> {
    let last: u64 = stream.from.value("SELECT pg_current_xact_id()")?;
    stream.to.run(&format!("SELECT alluvium_advance_transaction_ids('{last}')"))
}

/// Returns the labels of the columns that hold transaction IDs.
pub(crate) fn stored_ids(server: &mut Server) -> Result<BTreeSet<String>> {
    server.names(&with_relations(include_str!("sql/stored_ids.sql")))
}

/// Fails unless the tables that are not `streamed` can be copied to a server, without firing triggers and referential actions.
pub(crate) fn require_writable(
    server: &mut Server,
    layout: &Layout,
    streamed: &BTreeSet<String>,
    trusted: &BTreeSet<String>,
) -> Result<()> {
    for (name, _) in layout.tables().filter(|(name, _)| !streamed.contains(*name)) {
        let row = server.row(&format!(
            "SELECT rolname, rolsuper OR pg_has_role(relowner, 'USAGE'),
                 has_table_privilege(c.oid, 'INSERT') AND has_table_privilege(c.oid, 'DELETE')
             FROM pg_class c JOIN pg_roles r ON r.oid = relowner WHERE c.oid = {}::regclass",
            escape_literal(name)
        ))?;
        let owner = row.text(0)?;
        let need = if !server.is_replica {
            "the right to set session_replication_role".to_owned()
        } else if row.text(2)? != "t" {
            "the privileges INSERT and DELETE".to_owned()
        } else if row.text(1)? != "t" && !trusted.contains(owner) {
            format!("--trust-role {owner}, because code of that owner would run as the importing role")
        } else {
            require_stable_name(server, name)?;
            continue;
        };
        return Err(failure(format!(
            "{name} is not streamed, and copying it back to the {} needs {need}",
            server.side
        )));
    }
    Ok(())
}

/// Returns the WHERE clause with which an extension tells the user's rows of a table from those of its script. It is empty for
/// other tables.
fn extension_condition(server: &mut Server, table: &str) -> Result<String> {
    let conditions = server.names(&format!(
        "SELECT condition FROM pg_extension, unnest(extconfig, extcondition) c (relation, condition) WHERE relation = {}::regclass",
        escape_literal(table)
    ))?;
    Ok(conditions.into_iter().next().unwrap_or_default())
}

/// Returns the digest of the rows that a copy of a table would carry. The session must not be in a transaction.
pub(crate) fn digest(server: &mut Server, name: &str, table: &Relation) -> Result<String> {
    read_rows(server, None, name, table)
}

/// Reads the rows of a table, sends them to the COPY that `to` has begun, and returns their digest.
fn read_rows(from: &mut Server, to: Option<&mut Server>, name: &str, table: &Relation) -> Result<String> {
    // The session's own zone must return, because printed definitions depend on it.
    from.run(UTC)?;
    let digest = read_rows_in_utc(from, to, name, table);
    match &digest {
        // After other errors, the session may still be in its COPY, and the command ends.
        Err(error) if error.state() != SqlState::INSUFFICIENT_PRIVILEGE => digest,
        _ => {
            let reset = from.run("RESET TimeZone");
            digest.and_then(|digest| reset.map(|()| digest))
        }
    }
}

fn read_rows_in_utc(from: &mut Server, to: Option<&mut Server>, name: &str, table: &Relation) -> Result<String> {
    let columns = table.list(|column| !column.is_generated);
    let condition = extension_condition(from, name)?;
    if condition.is_empty() {
        let columns = if columns.is_empty() { columns } else { format!("({columns})") };
        return relay(from, to, &format!("COPY {name} {columns} TO STDOUT"));
    }
    let query = format!("SELECT {columns} FROM ONLY {name} {condition}\n");
    if from.is_alluvium {
        return relay(from, to, &format!("COPY ({query}) TO STDOUT"));
    }
    // The condition is code of the extension, which may belong to an ordinary role.
    let (mut reader, queries) = assessment::reader(from, &[])?;
    reader.deadline = from.deadline;
    reader.run(UTC)?;
    if !queries.runs_as_owner(name) {
        return Err(failure(format!(
            "{name} has a condition of its extension, which cannot be run as the table's owner"
        )));
    }
    let query = queries.begin(&mut reader, &[name], &query, table.stored_width())?;
    relay(&mut reader, to, &format!("COPY ({query}) TO STDOUT"))
}

fn relay(from: &mut Server, mut to: Option<&mut Server>, copy: &str) -> Result<String> {
    let mut send = |rows: &[u8]| to.as_mut().map_or(Ok(()), |to| to.call(|client| client.write_copy(rows)));
    from.call(|client| client.begin_copy_out(copy))?;
    let mut digest = Digest::default();
    let mut buffer = Vec::<u8>::new();
    while let Some(data) = from.call(Client::read_copy)? {
        digest.add(&data);
        buffer.extend_from_slice(&data);
        if buffer.len() >= COPY_BYTES {
            send(&buffer)?;
            buffer.clear();
        }
    }
    send(&buffer)?;
    Ok(digest.finish())
}

/// Replaces the rows of a table by those of `from`, or by none, and returns their digest. The caller begins and commits a transaction
/// for each table.
///
/// Checks, domains and index expressions run code of a table's owner, which must not get the rights of the importing role. So the rows
/// of another role's table arrive as text in a temporary table, and are inserted as that role. If the importing role cannot act as that
/// role, the owner must be `trusted`.
pub(crate) fn replace_rows(
    from: Option<&mut Server>,
    to: &mut Server,
    name: &str,
    table: &Relation,
    trusted: &BTreeSet<String>,
) -> Result<String> {
    let columns = table.list(|column| !column.is_generated);
    let columns = if columns.is_empty() { columns } else { format!("({columns})") };
    let target = format!("{}::regclass", escape_literal(name));
    pin_name(to, name)?;
    // TRUNCATE would refuse a table that a foreign key refers to. The condition is this side's own, so the other side cannot choose it.
    let delete = format!("DELETE FROM ONLY {name} {}\n", extension_condition(to, name)?);
    let is_trusted = to.exists(&format!(
        "SELECT 1 FROM pg_class c JOIN pg_roles r ON r.oid = relowner WHERE c.oid = {target}
             AND (rolsuper OR rolname = current_user OR rolname::text = ANY ({}) AND NOT pg_has_role(relowner, 'USAGE'))",
        text_array(trusted)
        ))?;
    let (before, receiver, after) = if is_trusted {
        (delete, name, String::new())
    } else {
        let texts = table.list_stored(|column, _| format!("{column} text"));
        let typed = table.list_stored(|column, type_name| format!("{column} {type_name}"));
        let names = table.list(|column| !column.is_generated);
        // The input of a row calls the input function of each field, whereas a cast from text could be the user's own.
        let rows = format!("SELECT ROW({names})::text::pg_temp.incoming_row FROM pg_temp.incoming OFFSET 0");
        let block = as_owner(
            name,
            &format!("{delete}; INSERT INTO {name} {columns} OVERRIDING SYSTEM VALUE SELECT (r).* FROM ({rows}) q (r)"),
        );
        let create = format!(
            "CREATE TEMPORARY TABLE incoming ({texts}) ON COMMIT DROP;
             CREATE TEMPORARY TABLE incoming_row ({typed}) ON COMMIT DROP"
        );
        (create, "pg_temp.incoming", block)
    };
    constraints::suspend_checks(to)?;
    to.run(&before)?;
    let mut digest = Digest::default().finish();
    if let Some(from) = from {
        to.call(|client| client.begin_copy_in(&format!("COPY {receiver} {columns} FROM STDIN")))?;
        digest = read_rows(from, Some(&mut *to), name, table)?;
        to.call(Client::finish_copy_in)?;
    }
    to.run(&after)?;
    Ok(digest)
}

/// Fails if [`pin_name`] cannot keep a role from renaming a table's schema.
fn require_stable_name(server: &mut Server, table: &str) -> Result<()> {
    // GRANT only warns if the importing role lacks the rights of the schema's owner.
    let renamers = server.names(&format!(
        "SELECT nspowner::regrole FROM pg_namespace, pg_roles r
         WHERE nspname = (parse_ident({}))[1] AND NOT pg_has_role(nspowner, 'USAGE') AND pg_has_role(r.oid, nspowner, 'USAGE')
             AND has_database_privilege(r.oid, current_database(), 'CREATE') AND NOT pg_has_role(r.oid, current_user, 'MEMBER')",
        escape_literal(table)
    ))?;
    if let Some(owner) = renamers.first() {
        return Err(failure(format!(
            "role {owner} owns the schema of {table} and could replace that table during its copy; grant it to the importing role"
        )));
    }
    Ok(())
}

/// Keeps a table's name from passing to another role's table until the transaction ends. A table lock does not prevent
/// a rename of the schema, but a change of the schema's privileges does. The schema's owner is therefore granted a
/// privilege that owners have by default.
fn pin_name(server: &mut Server, table: &str) -> Result<()> {
    require_stable_name(server, table)?;
    let grant: String = server.value(&format!(
        "SELECT format('GRANT USAGE ON SCHEMA %I TO %s', nspname, nspowner::regrole) FROM pg_namespace
         WHERE nspname = (parse_ident({}))[1]",
        escape_literal(table)
    ))?;
    server.run(&format!("{grant}; LOCK TABLE ONLY {table} IN ROW EXCLUSIVE MODE"))
}

/// A statement that runs others as the owner of a table. They may read `pg_temp.incoming`.
pub(crate) fn as_owner(table: &str, statements: &str) -> String {
    let block = format!(
        "DECLARE target regclass := {}::regclass; statements text := {}; BEGIN {} END",
        escape_literal(table),
        escape_literal(statements),
        include_str!("sql/as_owner.sql")
    );
    format!("DO {}", escape_literal(&block))
}
