//! Transactions on both sides that see the same commits of a stream's publisher, while that is written to.
//!
//! Alluvium's subscription can be held at the position of a snapshot, which delays no writer. PostgreSQL's cannot. There the writers of
//! one table wait until the subscriber has caught up, and each table gets its own snapshots.

use std::time::Duration;

use alluvium_base::error::Result;

use crate::now;
use crate::server::{Server, UTC};
use crate::stream::Stream;

const BEGIN_READING: &str = "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ";
/// The longest time for which the writers of a table wait for the subscriber.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// An extra pair of sessions on the publisher and the subscriber. Both format values identically.
pub(crate) struct Snapshots {
    pub from: Server,
    pub to: Server,
    /// Whether the sessions already agree on all tables.
    are_aligned: bool,
}

impl Snapshots {
    /// Opens sessions on the publisher and the subscriber while the publisher accepts writes.
    pub fn under_writes(stream: &Stream<'_>) -> Result<Self> {
        let from = if stream.to.is_alluvium { stream.from.replication_sibling()? } else { stream.from.sibling()? };
        Self::connect(stream, from, false)
    }

    /// Opens sessions on the publisher and the subscriber while writes are blocked and the subscriber has caught up.
    pub fn during_pause(stream: &Stream<'_>) -> Result<Self> {
        Self::connect(stream, stream.from.sibling()?, true)
    }

    fn connect(stream: &Stream<'_>, mut from: Server, are_aligned: bool) -> Result<Self> {
        let mut to = stream.to.sibling()?;
        for server in [&mut from, &mut to] {
            server.deadline = stream.from.deadline;
            server.run(UTC)?;
        }
        Ok(Self { from, to, are_aligned })
    }

    /// Makes both sessions read a table as of the same commits.
    pub fn align(&mut self, stream: &mut Stream<'_>, table: &str) -> Result<()> {
        if self.are_aligned {
            return Ok(());
        }
        // The first query takes the snapshot.
        let begin = [BEGIN_READING, "SELECT 1"];
        if !stream.to.is_alluvium {
            return self.begin_without_writers(stream, table, &begin);
        }
        self.hold_at_snapshot(stream)?;
        begin.iter().try_for_each(|statement| self.to.run(statement))?;
        self.are_aligned = true;
        stream.release()
    }

    /// Runs `write` with a snapshot of the publisher and a transaction of the subscriber, and commits. The subscription applies the
    /// table's changes up to that snapshot before this transaction, and all others after it.
    pub fn write(
        stream: &mut Stream<'_>,
        table: &str,
        write: impl FnOnce(&mut Server, &mut Server) -> Result<()>,
    ) -> Result<()> {
        let mut sessions = Self::under_writes(stream)?;
        // The lock also keeps the subscription out if the session with the hold is lost.
        let begin = format!("BEGIN; LOCK TABLE ONLY {table} IN EXCLUSIVE MODE");
        if stream.to.is_alluvium {
            sessions.hold_at_snapshot(stream)?;
            sessions.to.run(&begin)?;
        } else {
            sessions.begin_without_writers(stream, table, &[&begin])?;
        }
        write(&mut sessions.from, &mut sessions.to)?;
        sessions.to.run("COMMIT")?;
        if stream.to.is_alluvium { stream.release() } else { Ok(()) }
    }

    /// Holds Alluvium's subscription at a snapshot of the publisher, and returns the session that has this snapshot. The caller
    /// releases the subscription.
    pub fn hold(stream: &mut Stream<'_>) -> Result<Server> {
        let mut sessions = Self::under_writes(stream)?;
        sessions.hold_at_snapshot(stream)?;
        Ok(sessions.from)
    }

    /// Takes a snapshot of the publisher, and leaves the subscription held at its position.
    fn hold_at_snapshot(&mut self, stream: &mut Stream<'_>) -> Result<()> {
        stream.context.say("taking snapshots, which waits for the source's open transactions");
        self.from.run(BEGIN_READING)?;
        stream.catch_up()?;
        stream.hold(None)?;
        let slot = format!("{}_verify", stream.name);
        let created =
            self.from.row(&format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput USE_SNAPSHOT"))?;
        // The transaction keeps the snapshot. The slot would make the source retain its log.
        self.from.run(&format!("SELECT pg_drop_replication_slot('{slot}')"))?;
        stream.hold(Some(created.parse(1)?))
    }

    /// Takes a snapshot of the publisher, and runs `begin` at the subscriber, at a moment when no change of the table is under way.
    fn begin_without_writers(&mut self, stream: &mut Stream<'_>, table: &str, begin: &[&str]) -> Result<()> {
        // The sessions may still have the snapshots of another table.
        self.from.run("ROLLBACK")?;
        self.to.run("ROLLBACK")?;
        // After an error, the end of this session releases the lock.
        let mut locker = stream.from.sibling()?;
        stream.catch_up_closely()?;
        locker.begin_on_busy_table(table, &format!("LOCK TABLE ONLY {table} IN SHARE MODE"))?;
        stream.to.deadline = Some(now() + MAX_WAIT);
        self.to.deadline = stream.to.deadline;
        let begun = stream.drain().and_then(|()| begin.iter().try_for_each(|statement| self.to.run(statement)));
        stream.to.deadline = None;
        self.to.deadline = None;
        begun?;
        self.from.run(BEGIN_READING)?;
        self.from.run("SELECT 1")?;
        locker.run("COMMIT")
    }
}
