//! The steps from the check until the target follows the source.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use postgres_protocol::escape::escape_identifier;

use super::Import;
use super::check::Check;
use crate::assessment::{Sample, constraints};
use crate::dump::{self, Definition};
use crate::layout::{Layout, SourceTable};
use crate::server::Side;
use crate::snapshots::Snapshots;
use crate::state::Registry;
use crate::{Context, Direction, Finding, Level, Step, ddl, failure, fence, schema, session, transfer, views};

/// The treatment of tables without a replica identity.
#[derive(Clone, Copy)]
pub enum Unkeyed {
    /// The tables get REPLICA IDENTITY FULL, and are streamed.
    Full,
    /// The tables are copied at the cutover.
    Copy,
}

/// The options of [`start`].
pub struct StartOptions {
    /// The number of tables that are copied, or indexes that are built, concurrently.
    pub jobs: u8,
    /// The treatment of tables without a replica identity. With `None`, such a table is an error.
    pub unkeyed: Option<Unkeyed>,
    /// Whether objects that the target refuses are left out, unless they hold or protect rows.
    pub skips_unsupported: bool,
    /// The labels of the objects that are left out.
    pub skipped: Vec<String>,
    /// The schemas that are left out.
    pub skipped_schemas: Vec<String>,
    /// The rows of each table that the check tries.
    pub sample: Sample,
    /// Whether a constraint that old rows break becomes NOT VALID.
    pub carries_not_valid: bool,
    /// Whether the user has repeated the changes of the source's schema at the target.
    pub accepts_schema: bool,
    /// Whether schema changes are replicated. The source can then run statements as any role of the target.
    pub follows_ddl: bool,
    /// The `key=value` pairs in which the target's connection to the source differs from the command's.
    pub source_route: String,
    /// The roles whose code may run for the rows of another role's table, with the rights of that role.
    pub trusted_roles: Vec<String>,
}

impl StartOptions {
    /// Fails if one of the findings prevents the import.
    pub fn accept(&self, findings: &[Finding]) -> Result<()> {
        match findings.iter().map(|finding| finding.level).min() {
            Some(Level::Error) => Err(failure("the check has found errors; nothing was changed")),
            _ if findings.iter().any(|finding| finding.needs_name) => Err(failure(
                "the check has found unsupported objects that hold or protect rows; remove them, or name each with --skip",
            )),
            Some(Level::Unsupported) if !self.skips_unsupported => Err(failure(
                "the check has found unsupported objects; remove them, or go on without them with --skip-unsupported",
            )),
            _ if !self.carries_not_valid && findings.iter().any(|finding| finding.level == Level::Violation) => {
                Err(failure(
                    "the check has found rows that break constraints; correct them, or keep them with --carry-not-valid",
                ))
            }
            _ => Ok(()),
        }
    }

    /// The connection string of the target's subscription.
    pub(super) fn connection(&self, context: &Context) -> Result<String> {
        context.source.routed(&self.source_route)?.for_subscription()
    }
}

/// Begins or resumes an import, and returns once the target has caught up with the source.
pub fn start(context: &Context, options: &StartOptions) -> Result<()> {
    if !Registry::has_begun(context)? {
        let check = Check::run(context, options)?;
        check.findings.iter().for_each(|finding| context.say(finding.to_string()));
        options.accept(&check.findings)?;
        Registry::create(context)?.insert(context, &check.plan, check.estimated_rows)?;
    }
    let steps = [Step::Schema, Step::Copying, Step::Indexing, Step::Following, Step::CuttingOver];
    Registry::open(context)?.locked()?.load()?.run(&steps, |state| {
        if options.follows_ddl && !state.plan.follows_ddl {
            return Err(failure("this import has begun without --follow-ddl"));
        }
        let plan = &mut state.plan;
        let is_new = |label: &&String| !plan.skipped_labels.contains(*label);
        let new_schema = options.skipped_schemas.iter().find(|schema| !plan.skipped_schemas.contains(*schema));
        if let Some(name) = options.skipped.iter().find(is_new).or(new_schema) {
            return Err(failure(format!("this {} has begun without skipping {name}", context.direction)));
        }
        plan.trusted_at_start.extend(options.trusted_roles.iter().cloned());
        if state.step == Step::Schema
            && let Some(locale) = state.plan.database_options.clone()
            && !state.beside_target(context, Registry::has_database)?
        {
            let database = escape_identifier(context.target.database());
            let create = format!("CREATE DATABASE {database} TEMPLATE template0 {locale}");
            state.beside_target(context, |target| target.server.run(&create))?;
        }
        let mut import = Import::connect(context, state)?;
        match context.direction {
            Direction::Import => import.advance(options),
            Direction::Export => import.advance_export(options),
        }
    })
}

/// Fails with the first of these errors.
fn require_none(refusals: &[Finding]) -> Result<()> {
    refusals.first().map_or(Ok(()), |refusal| Err(failure(format!("{}: {}", refusal.object, refusal.message))))
}

impl Import<'_> {
    fn advance(&mut self, options: &StartOptions) -> Result<()> {
        self.give_up_cutover()?;
        self.synchronize_roles()?;
        if self.state.step == Step::Schema && !fence::exists(&mut self.target, &self.state.name)? {
            self.context.say("creating roles and tables");
            self.prepare_source()?;
            self.create_tables(options)?;
        } else if options.accepts_schema {
            require_none(&schema::check_authors(&mut self.source, &mut self.target, &options.trusted_roles)?)?;
            self.state.plan.definitions = dump::hashes(&self.dump()?);
            Layout::shared(&mut self.source, &mut self.target, &self.state.plan.left_out)?;
            self.state.expire_verification()?;
            self.state.enter(self.state.step)?;
        } else {
            self.require_unchanged_schema()?;
        }
        if self.state.step == Step::Schema {
            self.context.say("creating the slot, which waits for the source's open transactions");
            self.subscribe(options)?;
            self.state.enter(Step::Copying)?;
        }
        if self.state.step == Step::Copying {
            self.context.say("copying tables");
            let estimated_rows = self.state.estimated_rows;
            self.stream(Side::Source).wait_for_copy(estimated_rows)?;
            self.state.enter(Step::Indexing)?;
        }
        fence::add_triggers(&mut self.target)?;
        if self.state.step == Step::Indexing {
            self.complete_schema(options)?;
            self.state.enter(Step::Following)?;
        }
        self.context.say("catching up");
        self.stream(Side::Source).catch_up()?;
        self.repair_marked_tables()
    }

    pub(super) fn prepare_source(&mut self) -> Result<()> {
        if !fence::exists(&mut self.source, &self.state.name)? {
            fence::create(&mut self.source, &self.state.name)?;
        }
        for table in self.state.plan.identities.keys() {
            self.source.alter_busy_table(table, &format!("ALTER TABLE ONLY {table} REPLICA IDENTITY FULL"))?;
        }
        Ok(())
    }

    /// Creates the objects that must exist before the rows are copied, in one transaction with the target's write
    /// fence.
    fn create_tables(&mut self, options: &StartOptions) -> Result<()> {
        let dumped = self.dump()?;
        // The source may have changed since the check.
        require_none(&schema::check_owners(&mut self.source, &mut self.target, &dumped)?)?;
        self.state.plan.definitions = dump::hashes(&dumped);
        self.state.enter(Step::Schema)?;
        let target = &mut self.target;
        let plan = &self.state.plan;
        let name = &self.state.name;
        target.run("BEGIN")?;
        fence::create(target, name)?;
        for definition in &dumped {
            if !plan.late.contains(&definition.label) && !plan.refused.contains(&definition.label) {
                schema::create(target, definition)?;
            }
        }
        // The late definitions are tried too, so that the code of all definitions is judged before any row can run it.
        target.run("SAVEPOINT early")?;
        for definition in dumped.iter().filter(|definition| plan.late.contains(&definition.label)) {
            schema::create(target, definition)?;
        }
        require_none(&schema::check_authors(&mut self.source, target, &options.trusted_roles)?)?;
        target.run("ROLLBACK TO early")?;
        fence::close(target, name)?;
        target.run("COMMIT")
    }

    fn subscribe(&mut self, options: &StartOptions) -> Result<()> {
        let mut tables = SourceTable::read(&mut self.source)?;
        let left_out = &self.state.plan.left_out;
        tables.retain(|table| table.is_streamed() && !left_out.contains(&table.name));
        let connection = options.connection(self.context)?;
        let mut parameters = format!("check_constraints = false, copy_jobs = {}", options.jobs);
        if self.state.plan.follows_ddl {
            ddl::start_capturing(&mut self.source)?;
            parameters +=
                &format!(", ddl_role = {}", self.target.value::<String>("SELECT quote_literal(current_user::text)")?);
        }
        let mut stream = self.stream(Side::Source);
        stream.publish(&tables.into_iter().map(|table| table.name).collect())?;
        stream.subscribe(&connection, &parameters)
    }

    /// Creates the objects that are added after the rows have been copied. The subscription is paused meanwhile,
    /// because its locks could deadlock with those of DDL.
    fn complete_schema(&mut self, options: &StartOptions) -> Result<()> {
        let context = self.context;
        let mut late = self.dump()?;
        dump::require_unchanged(&self.state.plan.definitions, &late)?;
        late.retain(|definition| self.state.plan.late.contains(&definition.label));
        let layout = Layout::shared(&mut self.source, &mut self.target, &self.state.plan.left_out)?;
        let tables = SourceTable::read(&mut self.source)?.into_iter();
        let referenced: BTreeSet<String> = tables.filter(|table| table.is_referenced).map(|table| table.name).collect();
        let mut stream = self.stream(Side::Source);

        context.say("building indexes");
        stream.hold(None)?;
        let indexes: Vec<&Definition> = late.iter().filter(|definition| definition.builds_index()).collect();
        let built = schema::build_indexes(context, stream.to, &indexes, options.jobs)?;
        stream.release()?;

        // Each table was copied at another time. Foreign keys hold only once the stream has passed the last of them.
        context.say("applying the changes that were made during the copy");
        stream.catch_up()?;
        stream.drain()?;

        context.say("creating foreign keys and triggers");
        let unstreamed = &referenced - &stream.tables()?;
        if unstreamed.is_empty() {
            stream.hold(None)?;
        } else {
            // The foreign keys hold only if these tables are copied at the position at which the stream waits.
            let mut snapshot = Snapshots::hold(&mut stream)?;
            for (name, table) in layout.tables().filter(|(name, _)| unstreamed.contains(*name)) {
                stream.to.run("BEGIN")?;
                transfer::replace_rows(Some(&mut snapshot), stream.to, name, table, &BTreeSet::new())?;
                stream.to.run("COMMIT")?;
            }
        }
        for definition in late.iter().filter(|definition| !built.contains(&definition.label)) {
            constraints::create_late(context, stream.to, definition, options)?;
        }
        context.say("testing the rows against CHECK constraints");
        constraints::validate_checks(context, stream.to, options)?;
        stream.release()?;

        context.say("analyzing tables, and computing materialized views");
        transfer::copy_sequences(&mut stream, &layout)?;
        self.make_first_copies(&layout)?;
        schema::analyze_tables(&mut self.target)?;
        views::populate(&mut self.source, &mut self.target, &self.state.plan)?;
        if !self.state.plan.follows_ddl {
            return Ok(());
        }
        self.state.plan.initial_differences =
            session::objects::differences(&mut self.source, &mut self.target, &self.state.plan)?;
        // Replicated DDL may have run before the default privileges existed, or have caused some of these differences.
        let dumped = self.dump()?;
        dump::require_unchanged(&self.state.plan.definitions, &dumped)
    }
}
