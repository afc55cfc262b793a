//! The steps of an export from its check until PostgreSQL follows Alluvium.

use std::time::Duration;

use alluvium_base::error::Result;

use super::trusted_definitions;
use crate::commands::Import;
use crate::commands::switch::applies_as_importer;
use crate::dump::{self, Definition};
use crate::layout::SourceTable;
use crate::progress::Meter;
use crate::server::{PATIENCE, Side};
use crate::{StartOptions, Step, failure, fence, now, schema, session, stream, transfer, views};

/// The interval at which the initial copy is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Import<'_> {
    /// Begins or resumes the export at its stored step.
    pub(in crate::commands) fn advance_export(&mut self, options: &StartOptions) -> Result<()> {
        self.give_up_cutover()?;
        self.synchronize_roles()?;
        session::settings::require_exact_input(&mut self.target)?;
        if self.state.step == Step::Schema && !fence::exists(&mut self.target, &self.state.name)? {
            self.context.say("creating roles and tables");
            self.prepare_source()?;
            self.export_tables(options)?;
        } else if options.accepts_schema {
            self.state.plan.definitions = dump::hashes(&self.dump()?);
            self.shared_layout(Side::Source)?;
            self.state.expire_verification()?;
            self.state.enter(self.state.step)?;
        } else {
            self.require_unchanged_schema()?;
        }
        if self.state.step == Step::Schema {
            self.context.say("creating the subscription");
            self.subscribe_postgres(options)?;
            self.state.enter(Step::Copying)?;
        }
        if self.state.step == Step::Copying {
            self.context.say("copying tables");
            self.wait_for_postgres()?;
            self.source.run(&format!("REVOKE pg_read_all_data FROM {}", self.state.name))?;
            self.state.enter(Step::Indexing)?;
        }
        fence::add_triggers(&mut self.target)?;
        if self.state.step == Step::Indexing {
            self.export_late_definitions(options)?;
            self.state.enter(Step::Following)?;
        }
        self.context.say("catching up");
        self.stream(Side::Source).catch_up()?;
        self.repair_marked_tables()
    }

    /// Creates the objects that must exist before the rows are copied, in one transaction with the target's write
    /// fence.
    fn export_tables(&mut self, options: &StartOptions) -> Result<()> {
        let dumped = trusted_definitions(self.context, options, &self.state.plan, &mut self.source)?;
        self.state.plan.definitions = dump::hashes(&dumped);
        self.state.enter(Step::Schema)?;
        let plan = &self.state.plan;
        self.target.run("BEGIN")?;
        fence::create(&mut self.target, &self.state.name)?;
        for definition in &dumped {
            if !plan.late.contains(&definition.label) && !plan.refused.contains(&definition.label) {
                schema::create(&mut self.target, definition)?;
            }
        }
        fence::close(&mut self.target, &self.state.name)?;
        self.target.run("COMMIT")
    }

    fn subscribe_postgres(&mut self, options: &StartOptions) -> Result<()> {
        let context = self.context;
        let mut tables = SourceTable::read(&mut self.source)?;
        let left_out = &self.state.plan.left_out;
        tables.retain(|table| table.is_streamed() && !left_out.contains(&table.name));
        let mut stream = self.stream(Side::Source);
        if stream::has_subscription(stream.to, &stream.name)? {
            return Ok(());
        }
        // An earlier attempt may have left its role, whose password is lost.
        stream.remove()?;
        let address = stream.create_reader(&context.source)?.routed(&options.source_route)?;
        // The initial copy reads every row. Grants on the tables would change their definitions.
        stream.from.run(&format!("ALTER ROLE {0} BYPASSRLS; GRANT pg_read_all_data TO {0}", stream.name))?;
        stream.publish(&tables.into_iter().map(|table| table.name).collect())?;
        let mut parameters = "streaming = off".to_owned();
        if stream.to.version >= 16 && applies_as_importer(stream.to)? {
            parameters += ", run_as_owner = true";
        }
        stream.to.stop_logging()?;
        stream.subscribe(&address.without_sender_timeout().for_libpq(), &parameters)
    }

    /// Waits until PostgreSQL has copied all tables. Fails at a new error, or if no table is worked on for [`PATIENCE`].
    fn wait_for_postgres(&mut self) -> Result<()> {
        let name = &self.state.name;
        let errors = format!(
            "SELECT sync_error_count + apply_error_count FROM pg_stat_subscription_stats WHERE subname = '{name}'"
        );
        let workers = format!("SELECT 1 FROM pg_stat_subscription WHERE subname = '{name}' AND relid IS NOT NULL");
        let earlier_errors: u64 = self.target.value(&errors)?;
        let mut meter = Meter::new(|count| format!("{count} tables"));
        let mut last_working = now();
        let mut last_ready = 0;
        loop {
            let [ready, tables] = stream::ready_tables(&mut self.target, name)?;
            if ready == tables {
                self.context.say(format!("copied {tables} tables"));
                return Ok(());
            }
            if ready > last_ready || self.target.exists(&workers)? {
                last_working = now();
                last_ready = ready;
            }
            if self.target.value::<u64>(&errors)? > earlier_errors || now() - last_working > PATIENCE {
                return Err(failure(format!(
                    "subscription {name} at the target cannot continue: see the log of that server"
                )));
            }
            if let Some(line) = meter.sample(ready, tables, now()) {
                self.context.say(format!("  {line}"));
            }
            std::thread::park_timeout(POLL_INTERVAL);
        }
    }

    /// Creates the objects that are added after the rows have been copied. The subscription is disabled meanwhile,
    /// because its locks could deadlock with those of DDL.
    fn export_late_definitions(&mut self, options: &StartOptions) -> Result<()> {
        let context = self.context;
        let mut late = trusted_definitions(context, options, &self.state.plan, &mut self.source)?;
        dump::require_unchanged(&self.state.plan.definitions, &late)?;
        late.retain(|definition| self.state.plan.late.contains(&definition.label));
        let layout = self.shared_layout(Side::Source)?;
        let mut stream = self.stream(Side::Source);

        // PostgreSQL calls a table ready once the stream has passed its copy, so the foreign keys hold already.
        context.say("creating indexes, foreign keys and triggers");
        stream.to.run(&format!("ALTER SUBSCRIPTION {} DISABLE", stream.name))?;
        let indexes: Vec<&Definition> = late.iter().filter(|definition| definition.builds_index()).collect();
        let created = schema::build_indexes(context, stream.to, &indexes, options.jobs).and_then(|built| {
            let mut others = late.iter().filter(|definition| !built.contains(&definition.label));
            others.try_for_each(|definition| schema::create_if_missing(stream.to, definition))
        });
        // After a failure, the user's correction of the source's rows must be able to arrive.
        created.and(stream.to.run(&format!("ALTER SUBSCRIPTION {} ENABLE", stream.name)))?;

        context.say("analyzing tables, and computing materialized views");
        transfer::copy_sequences(&mut stream, &layout)?;
        self.make_first_copies(&layout)?;
        self.target.run("ANALYZE")?;
        views::populate(&mut self.source, &mut self.target, &self.state.plan)
    }
}
