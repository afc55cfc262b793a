//! The status of an import. It takes no lock, and works while the source is down.

use alluvium_base::error::Result;
use serde::Serialize;

use crate::evidence::{self, Doubt};
use crate::layout::Layout;
use crate::server::{Server, Side};
use crate::state::{Registry, State};
use crate::stream::{self, ERROR_TEXT, Stream};
use crate::{Address, Context, STATE_DATABASE, Step, fates, fence, session};

/// The answer of [`status`]. A value is missing if it has no meaning in the step, or cannot be read.
#[derive(Default, Serialize)]
pub struct Status {
    /// The name of the [`Step`].
    pub step: String,
    /// The source's `host:port/database`.
    pub source: String,
    /// The sides that accept writes.
    pub writable: Vec<String>,
    /// The state of the subscription that is in use.
    pub subscription: Option<String>,
    /// The tables of the initial copy.
    pub tables: Option<u64>,
    /// The number of tables whose initial copy is complete.
    pub copied_tables: Option<u64>,
    /// The rows that have been copied.
    pub copied_rows: Option<u64>,
    /// The source's estimate of all rows.
    pub estimated_rows: u64,
    /// The log that the subscriber has yet to confirm.
    pub lag_bytes: Option<u64>,
    /// The log that the source keeps for the import.
    pub retained_bytes: Option<u64>,
    /// The tables that will be copied while writes pause.
    pub unstreamed: Vec<String>,
    /// The time of the last verification, if it found no difference and no table is marked.
    pub verified_at: Option<String>,
    /// The tables whose rows are not known to be equal, each with the reason.
    pub marked: Vec<String>,
    /// The ways in which sessions at the target would differ from those at the source.
    pub sessions: Vec<String>,
    /// Everything else that needs attention.
    pub problems: Vec<String>,
}

/// Reads the status from both sides.
pub fn status(context: &Context) -> Result<Status> {
    let mut state = Registry::open(context)?.load()?;
    let query =
        state.registry.select("source, date_trunc('second', verified_at), 'the last command failed: ' || error");
    let row = state.registry.server.row(&query)?;
    let mut status = Status {
        step: state.step.to_string(),
        source: row.parse(0)?,
        estimated_rows: state.estimated_rows,
        verified_at: row.optional(1)?.map(str::to_owned),
        problems: row.optional(2)?.map(str::to_owned).into_iter().collect(),
        ..Status::default()
    };
    if let Err(error) = status.observe(context, &mut state) {
        status.problems.push(error.message().to_owned());
    }
    Ok(status)
}

impl Status {
    fn observe(&mut self, context: &Context, state: &mut State) -> Result<()> {
        // A cutover leaves sessions of this name alone.
        let connect = |side, address: &Address| {
            Server::connect(side, &address.with("application_name", STATE_DATABASE), &context.interrupt)
        };
        let mut target = connect(Side::Target, &context.target)?;
        self.observe_fence(&mut target, state.step)?;
        self.observe_subscription(&mut target, &state.name)?;
        let mut source = connect(Side::Source, &context.source)?;
        self.observe_fence(&mut source, state.step)?;
        fates::follow_skipped_schemas(&mut source, &mut state.plan)?;
        if state.step == Step::Following {
            session::note_connected_roles(&mut source, &mut state.plan)?;
            let findings = session::compare(context, &mut source, &mut target, &state.plan)?;
            let findings = findings.iter().map(session::Mismatch::finding);
            self.sessions = findings.map(|finding| format!("{}: {}", finding.object, finding.message)).collect();
        }
        let (from, to) = match state.step {
            Step::Copying | Step::Indexing | Step::Following => (&mut source, &mut target),
            Step::CutOver if state.plan.has_way_back => (&mut target, &mut source),
            _ => return Ok(()),
        };
        let name = state.stream_name(from.side);
        let lag = stream::slot_lag(from, &name)?;
        (self.lag_bytes, self.retained_bytes) = lag.unzip();
        if lag.is_none() {
            self.problems.push(format!("slot {name} is missing or lost"));
        }
        if !to.is_alluvium {
            let runs =
                to.exists(&format!("SELECT 1 FROM pg_stat_subscription WHERE subname = '{name}' AND pid IS NOT NULL"))?;
            self.subscription = Some(if runs { "streaming" } else { "failed" }.to_owned());
            self.retained_bytes = None;
            self.problems
                .extend((!runs).then(|| {
                    format!("the subscription of the {} is not running; see the log of that server", to.side)
                }));
        }
        let mut stream = Stream { context, name, carries_ddl: state.plan.follows_ddl, from, to };
        if matches!(state.step, Step::Following | Step::CutOver) {
            let mut doubts = state.plan.evidence(stream.from.side).doubts(&evidence::stamps(&mut stream)?);
            doubts.retain(|_, doubt| *doubt != Doubt::NewFile);
            self.marked = doubts.iter().map(|(table, doubt)| format!("{table} {doubt}")).collect();
            self.verified_at.take_if(|_| !doubts.is_empty());
        }
        let layout = Layout::shared(stream.from, stream.to, &state.plan.left_out)?;
        let streamed = stream.tables()?;
        self.unstreamed =
            layout.tables().map(|(name, _)| name.clone()).filter(|name| !streamed.contains(name)).collect();
        Ok(())
    }

    fn observe_fence(&mut self, server: &mut Server, step: Step) -> Result<()> {
        let side = server.side;
        if fence::closed_by(server)?.is_none() {
            self.writable.push(side.to_string());
            if self.writable.len() > 1 && ![Step::Schema, Step::Aborting].contains(&step) {
                self.problems.push("both sides accept writes".to_owned());
            }
        } else if [Step::CutOver, Step::RolledBack].contains(&step) {
            let gaps = fence::gaps(server)?;
            self.problems
                .extend(gaps.iter().map(|table| format!("{table} at the {side} is not protected from late writes")));
        }
        Ok(())
    }

    fn observe_subscription(&mut self, target: &mut Server, name: &str) -> Result<()> {
        if !target.is_alluvium {
            if stream::has_subscription(target, name)? {
                [self.copied_tables, self.tables] = stream::ready_tables(target, name)?.map(Some);
            }
            return Ok(());
        }
        let query = format!(
            "SELECT state, {ERROR_TEXT}, nullif(missing_rows, 0) || ' changes have not found their row; run `verify`'
             FROM alluvium_subscriptions WHERE subname = '{name}'"
        );
        if let Some(row) = target.rows(&query)?.pop() {
            self.subscription = Some(row.parse(0)?);
            self.problems.extend(row.0.into_iter().skip(1).flatten());
            [self.copied_tables, self.tables, self.copied_rows, _] = stream::copy_progress(target, name)?.map(Some);
        }
        Ok(())
    }
}
