//! The copy of the data that a stream does not carry: sequences, and the tables outside it.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use alluvium_replication::client::Client;
use postgres_protocol::escape::escape_literal;

use crate::assessment::constraints;
use crate::layout::{Layout, Relation};
use crate::server::Server;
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

/// Fails if [`copy_tables`] would fire triggers and referential actions on a server.
pub(crate) fn require_replica_role(server: &Server, layout: &Layout, streamed: &BTreeSet<String>) -> Result<()> {
    match layout.tables().find(|(name, _)| !streamed.contains(*name)) {
        Some((name, _)) if !server.is_replica => Err(failure(format!(
            "{name} is not streamed, and copying it back needs the right to set session_replication_role at the {}",
            server.side
        ))),
        _ => Ok(()),
    }
}

/// Replaces the rows of the tables that are not `streamed`.
pub(crate) fn copy_tables(stream: &mut Stream<'_>, layout: &Layout, streamed: &BTreeSet<String>) -> Result<()> {
    for (name, table) in layout.tables().filter(|(name, _)| !streamed.contains(*name)) {
        stream.to.run("BEGIN")?;
        replace_rows(Some(&mut *stream.from), stream.to, name, table)?;
        stream.to.run("COMMIT")?;
    }
    Ok(())
}

/// Replaces the rows of a table by those of `from`, or by none. The caller begins and commits a transaction for each table.
///
/// Checks, domains and index expressions run code of a table's owner, which must not get the rights of the importing role. So the rows
/// of another role's table arrive as text in a temporary table, and are inserted as that role.
pub(crate) fn replace_rows(from: Option<&mut Server>, to: &mut Server, name: &str, table: &Relation) -> Result<()> {
    let columns = table.list(|column| !column.is_generated);
    let columns = if columns.is_empty() { columns } else { format!("({columns})") };
    // TRUNCATE would refuse a table that a foreign key refers to.
    let delete = format!("DELETE FROM ONLY {name}");
    let target = format!("{}::regclass", escape_literal(name));
    pin_name(to, name)?;
    let is_trusted = to.exists(&format!(
            "SELECT 1 FROM pg_class c JOIN pg_roles r ON r.oid = relowner WHERE c.oid = {target} AND (rolsuper OR rolname = current_user)"
        ))?;
    let (before, receiver, after) = if is_trusted {
        (delete, name, String::new())
    } else {
        let texts = table.list_stored(|column, _| format!("{column} text"));
        let casts = table.list_stored(|column, type_name| format!("{column}::{type_name}"));
        let block = as_owner(
            name,
            &format!(
                "{delete}; INSERT INTO {name} {columns} OVERRIDING SYSTEM VALUE SELECT {casts} FROM pg_temp.incoming"
            ),
        );
        let create = format!("CREATE TEMPORARY TABLE incoming ({texts}) ON COMMIT DROP");
        (create, "pg_temp.incoming", block)
    };
    constraints::suspend_checks(to)?;
    to.run(&before)?;
    if let Some(from) = from {
        to.call(|client| client.begin_copy_in(&format!("COPY {receiver} {columns} FROM STDIN")))?;
        from.call(|client| client.begin_copy_out(&format!("COPY {name} {columns} TO STDOUT")))?;
        let mut buffer = Vec::<u8>::new();
        while let Some(data) = from.call(Client::read_copy)? {
            buffer.extend_from_slice(&data);
            if buffer.len() >= COPY_BYTES {
                to.call(|client| client.write_copy(&buffer))?;
                buffer.clear();
            }
        }
        to.call(|client| client.write_copy(&buffer))?;
        to.call(Client::finish_copy_in)?;
    }
    to.run(&after)
}

/// Keeps a table's name from passing to another role's table until the transaction ends. A table lock does not prevent
/// a rename of the schema, but a change of the schema's privileges does. The schema's owner is therefore granted a
/// privilege that owners have by default.
fn pin_name(server: &mut Server, table: &str) -> Result<()> {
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
