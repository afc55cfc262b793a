//! The measures that keep a write at the target from stopping the source's subscription.
//!
//! - The target refuses the rows that the source could not hold, through the option `postgres_encoding` of a publication.
//! - A table whose changes the source cannot apply is left out of the subscription. The rollback copies every such table whole.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use postgres_protocol::escape::escape_literal;

use super::Import;
use crate::layout::with_relations;
use crate::server::Server;
use crate::state::Registry;
use crate::stream::Stream;
use crate::{Context, Step, failure};

/// Removes tables from the running reverse replication, and returns their quoted names. The source skips their changes
/// from then on, including a change at which it has stopped.
pub fn unstream(context: &Context, names: &[String]) -> Result<BTreeSet<String>> {
    Registry::open(context)?.locked()?.load()?.run(&[Step::CutOver], |state| {
        let publisher = state.publisher()?;
        let mut import = Import::connect(context, state)?;
        // An earlier command may have ended between its changes of the two sides.
        refresh(&mut import.stream(publisher))?;
        let streamed = import.stream(publisher).tables()?;
        let refusal = "is not a streamed table; other tables are copied while writes pause";
        let tables = import.resolve(publisher, names, &streamed, refusal)?;
        let mut stream = import.stream(publisher);
        announce_copies(&stream, &tables)?;
        if stream.carries_ddl {
            remove_from_catalog(&mut stream, &tables)?;
        } else {
            let list = Vec::from_iter(tables.iter().map(|table| format!("ONLY {table}"))).join(", ");
            stream.from.run(&format!("ALTER PUBLICATION {} DROP TABLE {list}", stream.name))?;
            refresh(&mut stream)?;
        }
        context.say("waiting for the source to follow the target");
        stream.catch_up()?;
        Ok(tables)
    })
}

/// Gives the subscription the tables that its publication lists. A stream that carries DDL has no such list.
fn refresh(stream: &mut Stream<'_>) -> Result<()> {
    if stream.carries_ddl {
        return Ok(());
    }
    stream.to.run(&format!("ALTER SUBSCRIPTION {} REFRESH PUBLICATION WITH (copy_data = false)", stream.name))
}

/// The tables whose updates and deletions the source cannot apply.
pub(crate) fn tables_without_equality(source: &mut Server) -> Result<BTreeSet<String>> {
    source.names(&with_relations(include_str!("../sql/without_equality.sql")))
}

/// Creates the publications and the subscription for reverse replication, for the tables that were `streamed` to the
/// target.
pub(crate) fn create(
    stream: &mut Stream<'_>,
    streamed: &BTreeSet<String>,
    connection: &str,
    options: &str,
) -> Result<()> {
    let copied = &tables_without_equality(stream.to)? & streamed;
    announce_copies(stream, &copied)?;
    stream.publish(&(streamed - &copied))?;
    stream.subscribe(connection, options)?;
    let name = stream.name.clone();
    let option = format!("postgres_encoding = {}", escape_literal(&stream.to.value::<String>("SHOW server_encoding")?));
    if stream.carries_ddl {
        remove_from_catalog(stream, &copied)?;
        return stream.from.run(&format!("ALTER PUBLICATION {name} SET ({option})"));
    }
    // This one sends nothing. It also covers the tables that the rollback copies, and those that are created later.
    stream.from.run(&format!("CREATE PUBLICATION {name}_limits FOR ALL TABLES WITH (publish = '', {option})"))
}

/// Fails unless the rollback can copy these tables without firing triggers.
fn announce_copies(stream: &Stream<'_>, tables: &BTreeSet<String>) -> Result<()> {
    for table in tables {
        if !stream.to.is_replica {
            return Err(failure(format!(
                "copying {table} back needs the right to set session_replication_role at the source"
            )));
        }
        stream.context.say(format!("  the rollback will copy {table} whole"));
    }
    Ok(())
}

/// Deletes tables from `pg_subscription_rel` directly, because no command removes a table from a subscription to all
/// tables. The importing role is a superuser if the stream carries DDL.
fn remove_from_catalog(stream: &mut Stream<'_>, tables: &BTreeSet<String>) -> Result<()> {
    for table in tables {
        stream.to.run(&format!(
            "DELETE FROM pg_subscription_rel
             WHERE srrelid = {}::regclass AND srsubid = (SELECT oid FROM pg_subscription WHERE subname = '{}')",
            escape_literal(table),
            stream.name
        ))?;
    }
    Ok(())
}
