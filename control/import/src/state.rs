//! The stored state of an import, and its lock.
//!
//! Both are in a database of their own, so that the imported one can be created and dropped, and its dumps and publications have no
//! table of ours. The lock is an advisory one of the session that writes the state: a command that has lost it cannot store a step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use postgres_protocol::escape::escape_literal;
use serde::{Deserialize, Serialize};

use crate::evidence::Evidence;
use crate::roles::Applied;
use crate::server::{Server, Side, text_array};
use crate::{Context, Direction, failure};

/// Alluvium's database with the tables `imports` and `exports`, which `control/import/src/sql/state.sql` defines.
pub const STATE_DATABASE: &str = "alluvium_import";

/// The stage of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Roles, tables and the subscription are being created.
    Schema,
    /// The subscription is copying the tables.
    Copying,
    /// Indexes, constraints and triggers are being created.
    Indexing,
    /// The target is complete, and applies the changes of the source.
    Following,
    /// Writes are being moved to the target.
    CuttingOver,
    /// The target takes the writes.
    CutOver,
    /// Writes are being moved back to the source.
    RollingBack,
    /// The source takes the writes again.
    RolledBack,
    /// The import is being removed, and the source stays in use.
    Aborting,
    /// The import is being removed, and the target stays in use.
    Finishing,
}

impl std::fmt::Display for Step {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(formatter)
    }
}

/// The decisions that later commands need. It names objects, but has none of their definitions, which may contain secrets.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// The source's system identifier, and the OID of its database.
    pub source_identity: String,
    /// The identity of the target of an export. The target of an import needs none, because it holds the state.
    pub target_identity: Option<String>,
    /// The options of CREATE DATABASE; `None` if the database must survive an abort.
    pub database_options: Option<String>,
    /// The labels of the definitions that are created after the rows have been copied.
    pub late: BTreeSet<String>,
    /// The labels of the definitions that are not imported.
    pub refused: BTreeSet<String>,
    /// The tables and sequences that are not imported.
    pub left_out: BTreeSet<String>,
    /// The labels that the user has named with `--skip`.
    #[serde(default)]
    pub skipped_labels: BTreeSet<String>,
    /// The schemas that the user has left out.
    #[serde(default)]
    pub skipped_schemas: BTreeSet<String>,
    /// The tables and sequences of other schemas that the user has left out. They are also in `left_out`.
    #[serde(default)]
    pub skipped_relations: BTreeSet<String>,
    /// The roles that have been seen connected to the source.
    #[serde(default)]
    pub connected_roles: BTreeSet<String>,
    /// The roles of the source that may get more rights at the target.
    #[serde(default)]
    pub trusted_at_start: BTreeSet<String>,
    /// Whether the user has left out the large objects.
    pub skips_large_objects: bool,
    /// The tables that get the replica identity FULL at the source, and whether theirs was DEFAULT rather than NOTHING.
    pub identities: BTreeMap<String, bool>,
    /// A hash of each definition of the source, by label.
    pub definitions: BTreeMap<String, String>,
    /// The verification state of the tables that are replicated to the target.
    pub evidence: Evidence,
    /// The verification state of the tables that are replicated back to the source.
    pub way_back_evidence: Evidence,
    /// The roles and the properties of the database that the target has been given, by label.
    pub globals: BTreeMap<String, Applied>,
    /// The roles and database properties that the target had at the cutover, if there is reverse replication.
    pub target_globals: BTreeMap<String, Applied>,
    /// Whether the source follows the target after the cutover.
    pub has_way_back: bool,
    /// Whether the streams carry DDL, in both directions.
    pub follows_ddl: bool,
    /// The differences between the objects of the two sides when the target began to follow DDL, such as those that were left out.
    #[serde(default)]
    pub initial_differences: BTreeSet<String>,
    /// The differences between the objects of the two sides at the cutover, if there is reverse replication.
    #[serde(default)]
    pub cutover_differences: BTreeSet<String>,
    /// The digest of the source's objects at the cutover, if there is no reverse replication.
    #[serde(default)]
    pub frozen_schema: Option<String>,
    /// The last copy of each table that is not streamed, by its quoted name, and of the large objects, by their label.
    #[serde(default)]
    pub copies: BTreeMap<String, LastCopy>,
    /// The OIDs of the roles that aborted moves have left at their targets, with their names. They are stored in a table of their own.
    #[serde(skip)]
    pub abandoned_roles: BTreeSet<(u32, String)>,
    /// The roles whose DDL the source executes even if it can give them a superuser's rights.
    pub trusted_roles: BTreeSet<String>,
}

/// The data that both sides had after the last copy of a table or of the large objects.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LastCopy {
    /// A copy has begun, and may have ended at any point.
    Unfinished,
    /// The copy has ended. The digest of a table holds only for the columns that have this hash.
    Finished { columns: String, digest: String },
}

/// The session in [`STATE_DATABASE`]. It ignores the command's interrupt, so that it can record the failure.
pub(crate) struct Registry {
    pub server: Server,
    /// The direction of the move, which selects the table `imports` or `exports`.
    direction: Direction,
    /// The name of the moved database on this server, as a literal.
    key: String,
}

/// The stored state of one import or export: a row of `imports` or `exports`.
pub(crate) struct State {
    pub registry: Registry,
    pub name: String,
    pub step: Step,
    pub estimated_rows: u64,
    pub plan: Plan,
}

impl Registry {
    fn connect(context: &Context, side: Side, database: &str) -> Result<Self> {
        let address = context.address(side);
        let server = Server::connect(side, &address.with("dbname", database), &Arc::default())?;
        context.require_kind(&server)?;
        Ok(Self { server, direction: context.direction, key: escape_literal(address.database()) })
    }

    /// Connects to the target's database `postgres`, for work that must leave nothing behind. It has a lock of its own, and no table.
    pub fn without_state(context: &Context) -> Result<Self> {
        Self::connect(context, Side::Target, "postgres")
    }

    /// Connects without the lock.
    pub fn open(context: &Context) -> Result<Self> {
        let side = context.alluvium();
        let mut registry = Self::connect(context, side, STATE_DATABASE).map_err(|error| match error.state() {
            SqlState::INVALID_CATALOG_NAME => {
                SqlError::new(error.state(), format!("there is no {} at the {side}", context.direction))
            }
            _ => error,
        })?;
        // The owner of the database could forge plans, and have its functions run by this session.
        let is_foreign = "SELECT 1 FROM pg_database d JOIN pg_roles r ON r.oid = datdba
                          WHERE datname = current_database() AND NOT rolsuper";
        if registry.server.exists(is_foreign)? {
            return Err(failure(format!("database {STATE_DATABASE} must belong to a superuser")));
        }
        Ok(registry)
    }

    /// Whether the import has been stored. It creates nothing.
    pub fn has_begun(context: &Context) -> Result<bool> {
        match Self::open(context).and_then(|mut registry| registry.has_import()) {
            Err(error) if [SqlState::INVALID_CATALOG_NAME, SqlState::UNDEFINED_TABLE].contains(&error.state()) => {
                Ok(false)
            }
            outcome => outcome,
        }
    }

    /// Connects, and creates the database and the table if they are missing.
    pub fn create(context: &Context) -> Result<Self> {
        let mut registry = match Self::open(context) {
            Err(error) if error.state() == SqlState::INVALID_CATALOG_NAME => {
                let mut server = Self::connect(context, context.alluvium(), "postgres")?.server;
                let created = server.run(&format!("CREATE DATABASE {STATE_DATABASE} TEMPLATE template0"));
                // Another command may have been first.
                Self::open(context).map_err(|error| created.err().unwrap_or(error))?
            }
            opened => opened?,
        };
        // Any role that can connect could take the locks.
        let table = include_str!("sql/state.sql");
        registry.server.run(&format!(
            "SELECT pg_advisory_xact_lock(0, 0); REVOKE ALL ON DATABASE {STATE_DATABASE} FROM PUBLIC; {table}"
        ))?;
        Ok(registry)
    }

    /// Takes the import's lock. It waits briefly, in case the session of a command that has just been killed still
    /// holds the lock.
    pub fn locked(mut self) -> Result<Self> {
        let lock = format!("SELECT pg_advisory_lock(hashtextextended({}, 0))", self.key);
        match self.server.run(&format!("BEGIN; SET LOCAL lock_timeout = '2s'; {lock}; COMMIT")) {
            Err(error) if error.state() == SqlState::LOCK_NOT_AVAILABLE => {
                Err(failure(format!("another command is working on this {}", self.direction)))
            }
            outcome => outcome.map(|()| self),
        }
    }

    /// A query for columns of the import's row.
    pub fn select(&self, columns: &str) -> String {
        format!("SELECT {columns} FROM public.{}s WHERE database = {}", self.direction, self.key)
    }

    fn has_import(&mut self) -> Result<bool> {
        let query = self.select("1");
        self.server.exists(&query)
    }

    /// The system identifier of the server, and the name of the moved database, which need not exist yet.
    pub fn identity(&mut self) -> Result<String> {
        self.server.value(&format!("SELECT system_identifier || '/' || {} FROM pg_control_system()", self.key))
    }

    pub fn has_database(&mut self) -> Result<bool> {
        self.server.exists(&format!("SELECT 1 FROM pg_database WHERE datname = {}", self.key))
    }

    /// Stores a new import.
    pub fn insert(&mut self, context: &Context, plan: &Plan, estimated_rows: u64) -> Result<()> {
        let name = format!("alluvium_import_{:.12}", self.server.random_text()?);
        self.server.run(&format!(
            "INSERT INTO public.{}s (database, name, source, step, estimated_rows, plan)
             VALUES ({}, '{name}', {}, '{}', {estimated_rows}, {})",
            self.direction,
            self.key,
            escape_literal(&context.source.location()),
            Step::Schema,
            plan.literal()
        ))
    }

    fn abandoned_roles(&mut self) -> Result<BTreeSet<(u32, String)>> {
        if !self.server.exists("SELECT 1 WHERE to_regclass('public.abandoned_roles') IS NOT NULL")? {
            return Ok(BTreeSet::new());
        }
        let rows = self.server.rows("SELECT role, name FROM public.abandoned_roles")?;
        rows.iter().map(|row| Ok((row.parse(0)?, row.parse(1)?))).collect()
    }

    pub fn load(mut self) -> Result<State> {
        let query = self.select("name, to_json(step), estimated_rows, plan");
        let row = self.server.rows(&query)?.pop();
        let row = row.ok_or_else(|| failure(format!("there is no {} for database {}", self.direction, self.key)))?;
        let damaged = |error: serde_json::Error| failure(format!("the state of the import cannot be read: {error}"));
        let mut plan: Plan = serde_json::from_str(row.text(3)?).map_err(damaged)?;
        plan.abandoned_roles = self.abandoned_roles()?;
        Ok(State {
            registry: self,
            name: row.parse(0)?,
            step: serde_json::from_str(row.text(1)?).map_err(damaged)?,
            estimated_rows: row.parse(2)?,
            plan,
        })
    }
}

impl Plan {
    /// Returns the verification results for the tables that are replicated from `publisher`.
    pub fn evidence(&self, publisher: Side) -> &Evidence {
        if publisher == Side::Source { &self.evidence } else { &self.way_back_evidence }
    }

    pub fn evidence_mut(&mut self, publisher: Side) -> &mut Evidence {
        if publisher == Side::Source { &mut self.evidence } else { &mut self.way_back_evidence }
    }

    fn literal(&self) -> String {
        escape_literal(&serde_json::to_string(self).expect("all keys are strings"))
    }
}

impl State {
    /// Runs a command that is valid in these steps, and stores its outcome.
    pub fn run<T>(mut self, steps: &[Step], command: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if !steps.contains(&self.step) {
            let next = match self.step {
                Step::Schema | Step::Copying | Step::Indexing => "repeat its first command, or run `abort`",
                Step::Following => "run `cutover` or `abort`",
                Step::CuttingOver => "repeat `cutover`",
                Step::CutOver if self.plan.has_way_back => "run `finish` or `rollback`",
                Step::CutOver => "run `finish`",
                Step::RollingBack => "repeat `rollback`",
                Step::RolledBack | Step::Aborting => "run `abort`",
                Step::Finishing => "repeat `finish`",
            };
            return Err(failure(format!("the {} is in step {}: {next}", self.registry.direction, self.step)));
        }
        self.update("error = NULL")?;
        command(&mut self).inspect_err(|error| {
            // The target itself may be the cause. The caller reports the error in any case.
            let _ = self.update(&format!("error = {}", escape_literal(error.message())));
        })
    }

    /// Stores a step, with the plan.
    pub fn enter(&mut self, step: Step) -> Result<()> {
        self.step = step;
        self.update(&format!("step = '{step}', plan = {}", self.plan.literal()))
    }

    pub fn update(&mut self, assignments: &str) -> Result<()> {
        let Registry { server, direction, key } = &mut self.registry;
        server.run(&format!("UPDATE public.{direction}s SET {assignments}, updated_at = now() WHERE database = {key}"))
    }

    /// Runs `work` in a session on the target server outside the moved database, so that `work` can create or drop that
    /// database.
    pub fn beside_target<T>(&mut self, context: &Context, work: impl FnOnce(&mut Registry) -> Result<T>) -> Result<T> {
        let Some(identity) = &self.plan.target_identity else { return work(&mut self.registry) };
        let mut target = Registry::without_state(context)?;
        if target.identity()? != *identity {
            return Err(failure(format!("{} is not the target of this export", context.target.location())));
        }
        work(&mut target)
    }

    /// Records the roles that this move has created at the target. Later moves would take them for the target's own.
    pub fn abandon_roles(&mut self, context: &Context) -> Result<()> {
        let names = text_array(self.plan.globals.keys().filter_map(|label| label.strip_prefix("ROLE ")));
        let query = format!("SELECT oid, rolname FROM pg_roles WHERE rolname::text = ANY ({names})");
        let mut rows = Vec::new();
        for row in self.beside_target(context, |target| target.server.rows(&query))? {
            rows.push(format!("({}, {})", row.parse::<u32>(0)?, escape_literal(row.text(1)?)));
        }
        if rows.is_empty() {
            return Ok(());
        }
        self.registry.server.run(&format!(
            "SELECT pg_advisory_xact_lock(0, 0);
             CREATE TABLE IF NOT EXISTS public.abandoned_roles (role bigint, name text, PRIMARY KEY (role, name));
             INSERT INTO public.abandoned_roles VALUES {} ON CONFLICT DO NOTHING",
            rows.join(", ")
        ))
    }

    pub fn delete(&mut self) -> Result<()> {
        let Registry { server, direction, key } = &mut self.registry;
        server.run(&format!("DELETE FROM public.{direction}s WHERE database = {key}"))
    }

    /// Withdraws the verification. It is stored with the next step.
    pub fn expire_verification(&mut self) -> Result<()> {
        self.plan.evidence.expire();
        self.update("verified_at = NULL")
    }

    /// Returns the database that currently publishes its changes to the other, before or after the cutover.
    pub fn publisher(&self) -> Result<Side> {
        match self.step {
            Step::CutOver if self.plan.has_way_back => Ok(Side::Target),
            Step::CutOver => Err(failure("the source has not been kept current since the cutover")),
            _ => Ok(Side::Source),
        }
    }

    /// The name of the publication, slot and subscription that carry the changes of a side.
    pub fn stream_name(&self, publisher: Side) -> String {
        if publisher == Side::Source { self.name.clone() } else { format!("{}_back", self.name) }
    }
}
