//! The cutover and the rollback, which move the writes from the *old* side to the *new* one.
//!
//! ```text
//! prepare ─▶ close the old fence ─▶ wait for its writers ─▶ drain the stream ─▶ copy the rest ─▶ open the new fence ─▶ clean up
//!            └──────────────────────────────────── writes pause ──────────────────────────────────────────────────┘
//! ```
//!
//! The opening of the new fence is the point of no return. Until it is attempted, a failure reopens the old side, which needs no answer
//! from the new one. After a kill or an unknown outcome, the next command looks at the new fence to learn which way to go.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError};

use super::Import;
use super::unstreamed::late_writes;
use crate::assessment::constraints;
use crate::digest::Digest;
use crate::layout::{Layout, with_relations};
use crate::server::{Server, Side};
use crate::session::objects;
use crate::state::Registry;
use crate::{Context, Step, ddl, failure, fence, jobs, now, roles, session, stream, transfer, views};

/// The options of [`cut_over`] and [`roll_back`].
pub struct SwitchOptions {
    /// The pause of writes after which the attempt is given up.
    pub timeout: Duration,
    /// A shell command to run as soon as the new side accepts writes.
    pub then: Option<String>,
    /// Whether the writes move even if the rows of the two sides are not known to be equal.
    pub risks_wrong_rows: bool,
    /// The labels of the differences between the two sides that do not stop the command.
    pub accepted: BTreeSet<String>,
}

/// Moves the writes to the target. Returns their pause, unless an earlier command has moved them.
///
/// With `way_back`, the source then follows the target. It has the `key=value` pairs in which the source's connection to the target
/// differs from the command's. The source applies the rows and DDL of `trusted_roles` even if this can give them a superuser's rights.
pub fn cut_over(
    context: &Context,
    options: &SwitchOptions,
    way_back: Option<&str>,
    trusted_roles: &[String],
) -> Result<Option<Duration>> {
    Registry::open(context)?.locked()?.load()?.run(&[Step::Following, Step::CuttingOver, Step::CutOver], |state| {
        if state.step == Step::Following || !trusted_roles.is_empty() {
            state.plan.trusted_roles = trusted_roles.iter().cloned().collect();
        }
        let mut import = Import::connect(context, state)?;
        let pause = import.switch(Side::Source, options, way_back)?;
        if import.state.plan.has_way_back {
            context.say("waiting for the source to follow the target");
            import.stream(Side::Target).catch_up()?;
        } else if way_back.is_some() {
            return Err(failure("the cutover has already taken place, without reverse replication"));
        }
        Ok(pause)
    })
}

/// Moves the writes back to the source. Returns the time for which writes were paused, or `None` if an earlier command
/// has already moved them.
pub fn roll_back(context: &Context, options: &SwitchOptions) -> Result<Option<Duration>> {
    Registry::open(context)?.locked()?.load()?.run(&[Step::CutOver, Step::RollingBack, Step::RolledBack], |state| {
        if !state.plan.has_way_back {
            return Err(failure(
                "the cutover was made without --keep-source-current, so the source lacks later writes",
            ));
        }
        Import::connect(context, state)?.switch(Side::Target, options, None)
    })
}

/// Returns the import's stages before, during and after moving writes away from the database `old`.
fn steps(old: Side) -> [Step; 3] {
    match old {
        Side::Source => [Step::Following, Step::CuttingOver, Step::CutOver],
        Side::Target => [Step::CutOver, Step::RollingBack, Step::RolledBack],
    }
}

/// Returns whether the source applies reverse replication as the owner of the subscription. From version 16 on, rows
/// are applied as the owner of their table, which fails if policies apply to that role.
pub(super) fn applies_as_importer(source: &mut Server) -> Result<bool> {
    Ok(source.version < 16 || source.exists("SELECT 1 FROM pg_class WHERE relrowsecurity AND relforcerowsecurity")?)
}

/// A message that names the owners that are not `trusted`, and would gain the rights of the importing role.
pub(super) fn risk_of_owners(source: &mut Server, trusted: &BTreeSet<String>) -> Result<Option<String>> {
    let owners = untrusted_owners(source)?;
    let options = Vec::from_iter(owners.difference(trusted).map(|role| format!("--trust-role {role}"))).join(" ");
    let risk = "roles that own or can create tables, types or code can run code as the importing role at the source";
    Ok((!options.is_empty()).then(|| format!("{risk}; accept this at the cutover with {options}")))
}

/// The roles whose code can run for a replicated row, and that lack the rights of the session's role. The checks, indexes and
/// triggers of logged tables can reach any routine, operator, type or view, and the bodies of routines do not record which. A role that owns a
/// schema, or may create objects in it, can later replace or overload these.
pub(super) fn untrusted_owners(source: &mut Server) -> Result<BTreeSet<String>> {
    let membership = if source.version < 16 { "MEMBER" } else { "SET" };
    source.names(&with_relations(&format!(
        "SELECT DISTINCT CASE owner WHEN 0 THEN 'public' ELSE pg_get_userbyid(owner) END FROM (
             SELECT relowner, 0::oid FROM relations WHERE relkind <> 'S' AND relpersistence = 'p'
             UNION ALL SELECT relowner, relnamespace FROM pg_class WHERE relkind IN ('v', 'c')
             UNION ALL SELECT proowner, pronamespace FROM pg_proc
             UNION ALL SELECT oprowner, oprnamespace FROM pg_operator
             UNION ALL SELECT typowner, typnamespace FROM pg_type WHERE typtype IN ('d', 'r', 'm')
             UNION ALL SELECT CASE role WHEN 'pg_database_owner'::regrole THEN datdba ELSE role END, n.oid
                 FROM pg_database, pg_namespace n,
                     LATERAL (SELECT nspowner UNION SELECT grantee FROM aclexplode(nspacl) WHERE privilege_type = 'CREATE') creators (role)
                 WHERE datname = current_database()) objects (owner, schema)
         WHERE NOT pg_is_other_temp_schema(schema) AND (owner = 0 OR NOT pg_has_role(owner, current_user, '{membership}'))"
    )))
}

/// The state of the currently writable database, as read before writes are paused.
struct Prepared {
    layout: Layout,
    streamed: BTreeSet<String>,
    objects: objects::Facts,
    views: views::Comparison,
}

impl Import<'_> {
    fn switch(&mut self, old: Side, options: &SwitchOptions, way_back: Option<&str>) -> Result<Option<Duration>> {
        let [before, during, after] = steps(old);
        let mut pause = None;
        self.undo_interrupted(old)?;
        if self.state.step == before {
            let new = self.stream(old).to;
            if fence::closed_by(new)?.is_none() {
                return Err(failure(format!(
                    "the {} has been opened for writes, so the two sides may differ",
                    new.side
                )));
            }
            self.state.plan.has_way_back = old == Side::Target || way_back.is_some();
            let token = self.target.random_text()?;
            self.state.enter(during)?;
            let paused_at = self.prepare(old, way_back, options).and_then(|prepared| {
                self.context.say(format!("pausing writes at the {old}"));
                let begun = now();
                self.source.deadline = Some(begun + options.timeout);
                self.target.deadline = Some(begun + options.timeout);
                self.hand_over(old, &prepared, &token, options).map(|()| begun)
            });
            self.source.deadline = None;
            self.target.deadline = None;
            let paused_at = paused_at.map_err(|error| self.undo_failed(old, &token, &error))?;
            fence::open(self.stream(old).to).map_err(|error| {
                failure(format!("{}\nWrites may still be paused: repeat the command.", error.message()))
            })?;
            pause = Some(now() - paused_at);
        }
        if self.state.step == during {
            self.complete(old, options)?;
            // The target now has rows of its own.
            self.state.plan.database_options = None;
            self.state.enter(after)?;
        }
        Ok(pause)
    }

    /// Performs the steps of a cutover or rollback that can run while the application is still writing.
    fn prepare(&mut self, old: Side, way_back: Option<&str>, options: &SwitchOptions) -> Result<Prepared> {
        let context = self.context;
        let left_out = self.state.plan.left_out.clone();
        context.say("comparing the schemas");
        if old == Side::Source {
            // Replicated DDL may be waiting for a new role.
            self.synchronize_roles()?;
            self.require_unchanged_schema()?;
            if !self.target.is_alluvium {
                session::settings::require_exact_input(&mut self.target)?;
            }
            crate::reference_systems::require_unchanged(&mut self.source, &mut self.target)?;
        } else {
            for column in transfer::stored_ids(&mut self.target)? {
                context.say(format!("warning: {column}: holds transaction IDs that the source has not reached"));
            }
        }
        let mut mismatches = self.compare_sides(old)?;
        self.require_no_subscriber(old)?;
        let mut stream = self.stream(old);
        // A copy of the server has the same identity, but not the slot.
        if stream::slot_lag(stream.from, &stream.name)?.is_none() {
            return Err(failure(format!("slot {} at the {old} is missing or lost", stream.name)));
        }
        let layout = Layout::shared(stream.from, stream.to, &left_out)?;
        let streamed = stream.tables()?;
        // The rows of a table or partition that the old side has dropped would return.
        Layout::shared(stream.to, stream.from, &left_out)?;
        if old == Side::Target {
            mismatches.extend(late_writes(&mut self.source, &self.state.plan)?);
        }
        let view_labels = views::labels(self.stream(old).from)?;
        session::settle(context, &mismatches, &(&options.accepted - &view_labels))?;
        if self.state.plan.has_way_back {
            transfer::require_writable(&mut self.source, &layout, &streamed, &self.state.plan.trusted_roles)?;
        }
        if options.risks_wrong_rows {
            context.say("warning: --risk-wrong-rows is given, so the two sides may have different rows");
        } else {
            self.prove_before_pause(old)?;
        }
        if let Some(route) = way_back {
            context.say("preparing reverse replication");
            self.prepare_way_back(route, &streamed)?;
        }
        context.say(format!("preparing the {old}, and catching up"));
        fence::add_triggers(self.stream(old).from)?;
        // The pause tests these facts again, so they are read before the last comparison of the schemas.
        let objects = self.read_objects(old)?;
        if old == Side::Source {
            // The steps above may have waited for the locks of a migration.
            self.require_unchanged_schema()?;
        } else {
            // The copies below would overwrite a late write.
            session::require_accepted(&late_writes(&mut self.source, &self.state.plan)?, &options.accepted)?;
        }
        let comparison = self.copy_large_objects(old)?;
        if comparison > options.timeout {
            return Err(failure(format!(
                "comparing the large objects takes {comparison:.1?}, which is more than --timeout"
            )));
        }
        transfer::copy_sequences(&mut self.stream(old), &layout)?;
        let views = self.compare_views(old, &options.accepted)?;
        if !views.unequal.is_empty() {
            // The views must see all that they have seen on the old side.
            self.stream(old).drain()?;
            self.copy_tables(old, &layout, |name| !streamed.contains(name))?;
            self.refresh_views(old, &views.unequal)?;
        }
        let mut stream = self.stream(old);
        let lag = stream.catch_up_closely()?;
        if lag > options.timeout {
            return Err(failure(format!(
                "the {} stays {lag:.1?} behind, which is more than --timeout",
                stream.to.side
            )));
        }
        // The comparison of the rows may have taken hours.
        if old == Side::Source {
            self.synchronize_roles()?;
        }
        session::require_accepted(&self.compare_sides(old)?, &options.accepted)?;
        if old == Side::Source && self.target.is_alluvium {
            jobs::copy(&mut self.source, &mut self.target, &self.state.plan)?;
        }
        if way_back.is_some() {
            self.state.plan.cutover_differences =
                objects::differences(&mut self.source, &mut self.target, &self.state.plan)?;
            roles::remember_target(context, self.state, &mut self.source, &mut self.target)?;
        }
        self.state.plan.frozen_schema = (!self.state.plan.has_way_back).then(|| Digest::of(&objects));
        self.store_plan()?;
        Ok(Prepared { layout, streamed, objects, views })
    }

    /// Finds the ways in which the application would find the new side different, apart from its rows. A rollback first repeats the
    /// changes of roles, for which replicated DDL may be waiting.
    fn compare_sides(&mut self, old: Side) -> Result<Vec<session::Mismatch>> {
        let mut mismatches = if old == Side::Source {
            session::note_connected_roles(&mut self.source, &mut self.state.plan)?;
            session::compare(self.context, &mut self.source, &mut self.target, &self.state.plan)?
        } else {
            roles::carry_back(self.context, self.state, &mut self.source, &mut self.target)?
        };
        if old == Side::Target && self.state.plan.follows_ddl {
            self.stream(old).catch_up()?;
        }
        let plan = &self.state.plan;
        let known = match old {
            Side::Target => &plan.cutover_differences | &plan.initial_differences,
            Side::Source if plan.follows_ddl => plan.initial_differences.clone(),
            // The source's dump has not changed since the target got its definitions.
            Side::Source => return Ok(mismatches),
        };
        mismatches.extend(objects::compare(&mut self.source, &mut self.target, plan, &known)?);
        Ok(mismatches)
    }

    fn read_objects(&mut self, side: Side) -> Result<objects::Facts> {
        objects::read(if side == Side::Source { &mut self.source } else { &mut self.target }, &self.state.plan)
    }

    fn refresh_views(&mut self, old: Side, views: &[views::View]) -> Result<()> {
        views.iter().for_each(|view| self.context.say(format!("  refreshing {}", view.label())));
        views::refresh_for_switch(self.stream(old).to, views)
    }

    /// Fails if the database `old` has a writer that cannot be blocked.
    fn require_no_subscriber(&mut self, old: Side) -> Result<()> {
        let subscriptions = self.stream(old).from.names(
            "SELECT subname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE subenabled AND datname = current_database()",
        )?;
        subscriptions
            .first()
            .map_or(Ok(()), |name| Err(failure(format!("subscription {name} writes to the {old}; disable it"))))
    }

    /// Sets up reverse replication from the target to the source, disabled and without its slot.
    fn prepare_way_back(&mut self, route: &str, tables: &BTreeSet<String>) -> Result<()> {
        session::settings::require_exact_input(&mut self.source)?;
        let runs_as_owner = applies_as_importer(&mut self.source)?;
        if runs_as_owner && self.state.plan.follows_ddl {
            ddl::require_trusted_owners(&mut self.source, &mut self.target, &self.state.plan.trusted_roles)?;
        }
        if runs_as_owner && let Some(risk) = risk_of_owners(&mut self.source, &self.state.plan.trusted_roles)? {
            return Err(failure(format!("in reverse replication, {risk}")));
        }
        let context = self.context;
        let mut stream = self.stream(Side::Target);
        let address = stream.create_reader(&context.target)?;
        stream.to.stop_logging()?;
        let mut options = "copy_data = false, create_slot = false, enabled = false, streaming = off".to_owned();
        if stream.to.version >= 16 && runs_as_owner {
            options += ", run_as_owner = true";
        }
        super::way_back::create(
            &mut stream,
            tables,
            &address.routed(route)?.without_sender_timeout().for_libpq(),
            &options,
        )
    }

    /// Stops writes to the database `old`, and transfers all remaining changes to the other database.
    fn hand_over(&mut self, old: Side, prepared: &Prepared, token: &str, options: &SwitchOptions) -> Result<()> {
        let left_out = self.state.plan.left_out.clone();
        let mut stream = self.stream(old);
        fence::close(stream.from, token)?;
        fence::wait_for_writers(stream.from)?;
        // A table that was created since the preparation has no trigger.
        if !fence::gaps(stream.from)?.is_empty() || Layout::read(stream.from, &left_out)? != prepared.layout {
            return Err(failure(format!("the schema of the {old} has just changed")));
        }
        if old == Side::Source {
            crate::reference_systems::require_unchanged(stream.from, stream.to)?;
        }
        let locks = fence::lock_foreign_tables(stream.from, &left_out)?;
        stream.drain()?;
        self.copy_tables(old, &prepared.layout, |name| !prepared.streamed.contains(name))?;
        let mut stream = self.stream(old);
        transfer::copy_sequences(&mut stream, &prepared.layout)?;
        // The proof below takes locks that conflict with these.
        drop(locks);
        if stream.to.is_alluvium {
            constraints::require_extension_rows(stream.to)?;
            transfer::continue_transaction_ids(&mut stream)?;
        }
        self.copy_large_objects(old)?;
        let stream = self.stream(old);
        let changed = prepared.views.changed(stream.from, stream.to)?;
        self.refresh_views(old, &changed)?;
        self.require_no_subscriber(old)?;
        // The slot begins after the last change that came from the source, so none is sent back.
        if old == Side::Source && self.state.plan.has_way_back {
            let slot = self.state.stream_name(Side::Target);
            self.target.run(&format!("SELECT pg_create_logical_replication_slot('{slot}', 'pgoutput')"))?;
            self.stamp_way_back()?;
        }
        // These tests come last, because the fence does not stop the DDL of a session that asks for READ WRITE.
        if !options.risks_wrong_rows {
            self.prove_during_pause(old, &prepared.layout, &prepared.streamed)?;
        }
        match self.read_objects(old)?.symmetric_difference(&prepared.objects).next() {
            Some(fact) => {
                Err(failure(format!("the schema of the {old} has just changed ({fact}); repeat the command")))
            }
            None => Ok(()),
        }
    }

    /// Completes a switch that has passed its point of no return.
    fn complete(&mut self, old: Side, options: &SwitchOptions) -> Result<()> {
        let context = self.context;
        let way_back = self.state.stream_name(Side::Target);
        let trusted_roles = self.state.plan.trusted_roles.clone();
        let starts_way_back = old == Side::Source && self.state.plan.has_way_back;
        let mut stream = self.stream(old);
        fence::end_sessions(stream.to)?;
        context.say(format!("the {} accepts writes", stream.to.side));
        let moves_in = stream.to.is_alluvium;
        let alluvium = if moves_in { &mut *stream.to } else { &mut *stream.from };
        jobs::set_running(alluvium, moves_in)?;
        if let Some(command) = &options.then {
            let failed = |reason: String| failure(format!("the writes have moved, but --then has failed: {reason}"));
            let status = Command::new("sh").arg("-c").arg(command).stdout(std::io::stderr()).status();
            let status = status.map_err(|error| failed(error.to_string()))?;
            if !status.success() {
                return Err(failed(status.to_string()));
            }
        }
        // Clients have reconnected to the old side during the pause.
        fence::end_sessions(stream.from)?;
        if fence::closed_by(stream.from)?.is_none() {
            return Err(failure(format!("the {old} has been opened for writes too, so the two sides may differ")));
        }
        // The two streams never run together, or changes would circle.
        stream.remove()?;
        if starts_way_back {
            if stream.carries_ddl {
                ddl::start_executing(stream.from, &way_back, &trusted_roles)?;
            }
            stream.from.run(&format!("ALTER SUBSCRIPTION {way_back} ENABLE"))?;
        } else if old == Side::Target && stream.carries_ddl {
            stream.to.run(&format!("DROP ROLE IF EXISTS {way_back}"))?;
        }
        fence::drop_triggers(stream.to)
    }

    /// Returns to the step before a switch that has not reached its point of no return.
    fn undo_interrupted(&mut self, old: Side) -> Result<()> {
        let [before, during, _] = steps(old);
        if self.state.step != during || fence::closed_by(self.stream(old).to)?.is_none() {
            return Ok(());
        }
        fence::reopen(self.stream(old).from)?;
        if old == Side::Source {
            self.stream(Side::Target).remove()?;
            self.state.plan.has_way_back = false;
        }
        self.state.enter(before)
    }

    /// Undoes an interrupted cutover, or fails if it is too late for that.
    pub(super) fn give_up_cutover(&mut self) -> Result<()> {
        self.undo_interrupted(Side::Source)?;
        if self.state.step == Step::CuttingOver {
            return Err(failure("the target already accepts writes: repeat `cutover`"));
        }
        Ok(())
    }

    /// Undoes this command's switch after an error, and returns the error to report. It needs new sessions and a new interrupt.
    fn undo_failed(&mut self, old: Side, token: &str, error: &SqlError) -> SqlError {
        let context = self.context;
        let name = self.state.name.clone();
        let claim = |side: Side| Server::claim(side, context.address(side), &name, &Arc::default());
        let reopened = claim(old).and_then(|mut server| match fence::closed_by(&mut server)? {
            // This command has lost its lock, and the other one may have opened the new side.
            Some(other) if other != token => Err(failure("another command has taken over")),
            _ => fence::reopen(&mut server),
        });
        if let Err(second) = reopened {
            return failure(format!(
                "{}\nWrites may still be paused ({}): repeat the command.",
                error.message(),
                second.message()
            ));
        }
        context.say(format!("giving up; the {old} keeps the writes"));
        // The update proves that the lock is still held.
        let cleaned = self.state.update("error = NULL").and_then(|()| {
            (self.source, self.target) = (claim(Side::Source)?, claim(Side::Target)?);
            self.undo_interrupted(old)
        });
        if let Err(second) = cleaned {
            context.say(format!("the next command will clean up: {}", second.message()));
        }
        error.clone()
    }
}
