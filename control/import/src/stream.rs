//! [`Stream`]: the publication, slot and subscription that carry the changes of one side to the other. All three have one name.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use alluvium_base::error::{Result, SqlState};
use alluvium_storage::Lsn;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use postgres_protocol::password::scram_sha_256;

use crate::layout::with_relations;
use crate::progress::{self, Meter};
use crate::server::{PATIENCE, POLL_INTERVAL, Server};
use crate::{Address, Context, failure, now};

/// The SQL expression that formats the error in a row of `alluvium_subscriptions`. It yields NULL if there is no error.
pub(crate) const ERROR_TEXT: &str = "nullif(concat_ws('; ', error_message, error_detail, 'table ' || error_table,
    'key ' || error_key, 'position ' || error_lsn), '')";

/// Finds a value of `role`, other than `none`, that is stored for the session user in this database.
const OWN_STORED_ROLE: &str = "SELECT 1 FROM pg_db_role_setting JOIN pg_roles r ON r.oid = setrole
    JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting
    WHERE rolname = session_user AND datname = current_database() AND setting ~ '^role=' AND setting <> 'role=none'";

/// Writes are paused once the subscriber needs less than this time to catch up, or after `MAX_ROUNDS` rounds.
const SMALL_LAG: Duration = Duration::from_millis(200);
const MAX_ROUNDS: usize = 10;

/// The publication, slot and subscription that carry the changes of one side to the other. All three have the same
/// name.
pub(crate) struct Stream<'a> {
    pub context: &'a Context,
    pub name: String,
    pub carries_ddl: bool,
    pub from: &'a mut Server,
    pub to: &'a mut Server,
}

/// The state tracked during one wait for a subscription.
struct Watch {
    /// The count of errors at the beginning. The user may have resolved those.
    errors: Option<u64>,
    received: Lsn,
    last_working: Instant,
}

impl Watch {
    fn new() -> Self {
        Self { errors: None, received: Lsn::ZERO, last_working: now() }
    }
}

impl Stream<'_> {
    /// Creates the publication, unless it exists. It lists its tables, because FOR ALL TABLES needs a superuser, and would make
    /// updates of a table without a replica identity fail. A stream that carries DDL has all tables.
    pub fn publish(&mut self, tables: &BTreeSet<String>) -> Result<()> {
        let name = &self.name;
        if self.from.exists(&format!("SELECT 1 FROM pg_publication WHERE pubname = '{name}'"))? {
            return Ok(());
        }
        if self.carries_ddl {
            let options = if self.from.is_alluvium { "WITH (ddl)" } else { "" };
            return self.from.run(&format!("CREATE PUBLICATION {name} FOR ALL TABLES {options}"));
        }
        let list = tables.iter().map(|table| format!("ONLY {table}")).collect::<Vec<_>>().join(", ");
        self.from.run(&format!("CREATE PUBLICATION {name} {} {list}", if list.is_empty() { "" } else { "FOR TABLE" }))
    }

    /// Creates the role as which PostgreSQL connects to Alluvium at `publisher`, and returns its address. PostgreSQL stores that
    /// address, so it must never get the superuser's password.
    pub fn create_reader(&mut self, publisher: &Address) -> Result<Address> {
        let role = &self.name;
        let password = self.from.random_text()?;
        self.from.run(&format!(
            "CREATE ROLE {role} LOGIN REPLICATION PASSWORD {}; GRANT CONNECT ON DATABASE {} TO {role}",
            escape_literal(&scram_sha_256(password.as_bytes())),
            escape_identifier(publisher.database())
        ))?;
        Ok(publisher.with_role(role).with("password", &password).with("sslcert", "").with("sslkey", ""))
    }

    /// Creates the subscription, unless it exists.
    pub fn subscribe(&mut self, connection: &str, options: &str) -> Result<()> {
        let name = &self.name;
        let connection = escape_literal(connection);
        if has_subscription(self.to, name)? {
            return Ok(());
        }
        // An earlier attempt may have created its slot without committing.
        drop_slot(self.from, name)?;
        // PostgreSQL's worker takes the `role` that the owner of the database has stored. It then runs that role's code without
        // restrictions, and the code can return to the subscription's owner. The setting of a role in a database has precedence.
        let create = format!("CREATE SUBSCRIPTION {name} CONNECTION {connection} PUBLICATION {name} WITH ({options})");
        if self.to.is_alluvium {
            return self.to.run(&create);
        }
        if self.to.exists(OWN_STORED_ROLE)? {
            return Err(failure(format!(
                "the role of this command has a stored value of `role` at the {}, which the subscription would replace; \
                 use another role, or reset that value",
                self.to.side
            )));
        }
        let alter = format!("ALTER ROLE SESSION_USER IN DATABASE {}", escape_identifier(self.to.database()));
        self.to.run(&format!("{alter} SET role = none"))?;
        let outcome = self.to.run(&create);
        // Only the removal of a subscription resets the value. After a lost connection, the subscription may exist.
        if outcome.is_err() && has_subscription(self.to, name).is_ok_and(|exists| !exists) {
            self.to.run(&format!("{alter} RESET role"))?;
        }
        outcome
    }

    /// Returns the tables whose changes the stream carries. A table that was dropped and created again is not among
    /// them.
    pub fn tables(&mut self) -> Result<BTreeSet<String>> {
        let name = &self.name;
        let published = self.from.names(&with_relations(&format!(
            "SELECT name FROM relations r JOIN pg_namespace n ON n.oid = r.relnamespace JOIN pg_class c ON c.oid = r.oid
             WHERE (n.nspname, c.relname) IN (SELECT schemaname, tablename FROM pg_publication_tables WHERE pubname = '{name}')"
        )))?;
        let subscribed = self.to.names(&with_relations(&format!(
            "SELECT name FROM relations WHERE oid IN (
                 SELECT srrelid FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid WHERE subname = '{name}')"
        )))?;
        Ok(&published & &subscribed)
    }

    /// Waits until the target has copied all tables.
    pub fn wait_for_copy(&mut self, estimated_rows: u64) -> Result<()> {
        let mut meter = Meter::new(progress::rows);
        let mut watch = Watch::new();
        loop {
            self.observe(&mut watch)?;
            let [ready, tables, rows, bytes] = copy_progress(self.to, &self.name)?;
            if ready == tables {
                self.context.say(format!("copied {tables} tables with {rows} rows, {}", progress::size(bytes)));
                return Ok(());
            }
            if let Some(line) = meter.sample(rows, estimated_rows, now()) {
                let retained = progress::size(slot_lag(self.from, &self.name)?.map_or(0, |(_, retained)| retained));
                self.context.say(format!("  {ready} of {tables} tables, {line}; the source retains {retained} of log"));
            }
            std::thread::park_timeout(Duration::from_millis(100));
        }
    }

    /// Waits until the subscriber has processed all that is committed now, and returns the time that this took.
    pub fn catch_up(&mut self) -> Result<Duration> {
        let position = self.position()?;
        let begun = now();
        let mut meter = Meter::new(progress::size);
        let mut watch = Watch::new();
        let mut first = None;
        loop {
            self.observe(&mut watch)?;
            if watch.received >= position {
                return Ok(now() - begun);
            }
            if watch.received > Lsn::ZERO {
                let first = *first.get_or_insert(watch.received.0);
                if let Some(line) = meter.sample(watch.received.0 - first, position.0 - first, now()) {
                    self.context.say(format!("  applied {line}"));
                }
            }
            std::thread::park_timeout(((now() - begun) / 10).clamp(POLL_INTERVAL, Duration::from_millis(200)));
        }
    }

    /// Catches up repeatedly, so that a following pause of writes is short. Returns the time of the last round.
    pub fn catch_up_closely(&mut self) -> Result<Duration> {
        let mut lag = Duration::MAX;
        for _ in 0..MAX_ROUNDS {
            lag = self.catch_up()?;
            if lag < SMALL_LAG {
                break;
            }
        }
        Ok(lag)
    }

    /// Waits until the subscriber has committed all that is committed now.
    pub fn drain(&mut self) -> Result<()> {
        // PostgreSQL commits each transaction before it reads the next message.
        if !self.to.is_alluvium {
            return self.catch_up().map(drop);
        }
        self.hold(None)?;
        let position = self.position()?;
        self.hold(Some(position))?;
        self.release()
    }

    /// Stops the target's subscription at a position of the source, or at once.
    pub fn hold(&mut self, position: Option<Lsn>) -> Result<()> {
        let position = position.map(|position| format!(", '{position}'")).unwrap_or_default();
        self.to.run(&format!("SELECT alluvium_hold('{}'{position})", self.name))
    }

    pub fn release(&mut self) -> Result<()> {
        self.to.run(&format!("SELECT alluvium_release('{}')", self.name))
    }

    /// A durable position of the publisher above all its commits, including those with `synchronous_commit = off`.
    fn position(&mut self) -> Result<Lsn> {
        let message = "SELECT pg_logical_emit_message(true, 'alluvium_import', '')";
        // Alluvium releases locks before a commit is durable, and reports its position only afterwards.
        if self.from.is_alluvium {
            self.from.run(message)?;
        }
        self.from.value(message)
    }

    /// Looks at the subscription. Fails at a new error that a retry cannot resolve, or if it has not worked for [`PATIENCE`].
    fn observe(&mut self, watch: &mut Watch) -> Result<()> {
        let name = &self.name;
        let side = self.to.side;
        let columns = match self.to.is_alluvium {
            true => format!(
                "coalesce(greatest(received_lsn, applied_lsn), '0/0'), errors, state, coalesce({ERROR_TEXT}, state)
                 FROM alluvium_subscriptions"
            ),
            false => {
                "coalesce(latest_end_lsn, '0/0'), 0,
                     CASE WHEN last_msg_receipt_time > now() - interval '1s' AND backend_start < now() - interval '10s'
                         THEN 'streaming' ELSE 'failed' END, 'see the log of that server'
                 FROM (SELECT * FROM pg_stat_subscription WHERE relid IS NULL) s LEFT JOIN pg_stat_activity USING (pid)"
                    .to_owned()
            }
        };
        let row = self.to.rows(&format!("SELECT {columns} WHERE subname = '{name}'"))?.pop();
        let row = row.ok_or_else(|| failure(format!("the {side} has no subscription {name}")))?;
        let received = row.parse::<Lsn>(0)?;
        let errors = row.parse::<u64>(1)?;
        let state = row.text(2)?;
        if state != "failed" || received > watch.received {
            watch.last_working = now();
        }
        watch.received = watch.received.max(received);
        let is_stopped = ["disabled", "detached"].contains(&state) || now() - watch.last_working > PATIENCE;
        if is_stopped || errors > *watch.errors.get_or_insert(errors) {
            return Err(failure(format!("subscription {name} at the {side} cannot continue: {}", row.text(3)?)));
        }
        Ok(())
    }

    /// Drops the stream's subscription, slot and publication, as far as they exist.
    pub fn remove(&mut self) -> Result<()> {
        unsubscribe(self.to, &self.name)?;
        unpublish(self.from, &self.name)
    }
}

/// The copied tables, all tables, and the copied rows and bytes of the target's subscription.
pub(crate) fn copy_progress(target: &mut Server, name: &str) -> Result<[u64; 4]> {
    let row = target.row(&format!(
        "SELECT count(*) FILTER (WHERE state = 'ready'), count(*), coalesce(sum(copied_rows), 0), coalesce(sum(copied_bytes), 0)
         FROM alluvium_subscription_tables WHERE subname = '{name}'"
    ))?;
    Ok([row.parse(0)?, row.parse(1)?, row.parse(2)?, row.parse(3)?])
}

/// The copied tables and all tables of a subscription of PostgreSQL, which does not count their rows.
pub(crate) fn ready_tables(subscriber: &mut Server, name: &str) -> Result<[u64; 2]> {
    let row = subscriber.row(&format!(
        "SELECT count(*) FILTER (WHERE srsubstate = 'r'), count(*)
         FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid WHERE subname = '{name}'"
    ))?;
    Ok([row.parse(0)?, row.parse(1)?])
}

/// The bytes of log that a slot's consumer has yet to confirm, and those that the slot retains.
pub(crate) fn slot_lag(publisher: &mut Server, name: &str) -> Result<Option<(u64, u64)>> {
    let rows = publisher.rows(&format!(
        "SELECT greatest(pg_current_wal_lsn() - confirmed_flush_lsn, 0), greatest(pg_current_wal_lsn() - restart_lsn, 0)
         FROM pg_replication_slots WHERE slot_name = '{name}' AND wal_status <> 'lost'"
    ))?;
    rows.first().map(|row| Ok((row.parse(0)?, row.parse(1)?))).transpose()
}

pub(crate) fn has_subscription(subscriber: &mut Server, name: &str) -> Result<bool> {
    subscriber.exists(&format!("SELECT 1 FROM pg_subscription WHERE subname = '{name}'"))
}

/// Drops a subscription without its slot, so that the two servers need not reach each other.
pub(crate) fn unsubscribe(subscriber: &mut Server, name: &str) -> Result<()> {
    if has_subscription(subscriber, name)? {
        subscriber.run(&format!("ALTER SUBSCRIPTION {name} DISABLE"))?;
        subscriber.run(&format!("ALTER SUBSCRIPTION {name} SET (slot_name = NONE)"))?;
        subscriber.run(&format!("DROP SUBSCRIPTION {name}"))?;
        if !subscriber.is_alluvium {
            let database = escape_identifier(subscriber.database());
            subscriber.run(&format!("ALTER ROLE SESSION_USER IN DATABASE {database} RESET role"))?;
        }
    }
    Ok(())
}

/// Drops a slot and its publication, and the role that was created to read them, if there is one.
pub(crate) fn unpublish(publisher: &mut Server, name: &str) -> Result<()> {
    drop_slot(publisher, name)?;
    publisher.run(&format!("DROP PUBLICATION IF EXISTS {name}, {name}_limits"))?;
    if publisher.exists(&format!("SELECT 1 FROM pg_roles WHERE rolname = '{name}'"))? {
        publisher.run(&format!("DROP OWNED BY {name}; DROP ROLE {name}"))?;
    }
    Ok(())
}

fn drop_slot(publisher: &mut Server, name: &str) -> Result<()> {
    let slot = format!("FROM pg_replication_slots WHERE slot_name = '{name}'");
    let script =
        format!("SELECT pg_terminate_backend(active_pid) {slot}; SELECT pg_drop_replication_slot(slot_name) {slot}");
    publisher.wait_until("the consumer of the slot", |publisher| match publisher.run(&script) {
        // A slot whose creation is terminated vanishes.
        Err(error) if [SqlState::OBJECT_IN_USE, SqlState::UNDEFINED_OBJECT].contains(&error.state()) => Ok(false),
        outcome => outcome.map(|()| true),
    })
}
