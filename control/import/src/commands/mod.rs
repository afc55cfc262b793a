//! The commands, and the sessions that they share.

pub mod check;
pub mod copy;
mod export;
mod proof;
pub mod remove;
pub mod start;
pub mod status;
pub mod switch;
mod unstreamed;
pub mod verify;
pub mod way_back;

use alluvium_base::error::Result;

use crate::dump::{self, Definition};
use crate::layout::Layout;
use crate::server::{Server, Side};
use crate::state::{Registry, State};
use crate::stream::Stream;
use crate::{Context, Step, failure, fates, roles, session};

const SOURCE_IDENTITY: &str =
    "SELECT system_identifier || '/' || oid FROM pg_control_system(), pg_database WHERE datname = current_database()";

/// An import whose lock is held, with a session on each side.
struct Import<'a> {
    context: &'a Context,
    state: &'a mut State,
    source: Server,
    target: Server,
}

impl<'a> Import<'a> {
    fn connect(context: &'a Context, state: &'a mut State) -> Result<Self> {
        let mut source = claim_source(context, state)?;
        fates::follow_skipped_schemas(&mut source, &mut state.plan)?;
        session::note_connected_roles(&mut source, &mut state.plan)?;
        if !state.beside_target(context, Registry::has_database)? {
            return Err(failure(format!("{} does not exist", context.target.location())));
        }
        let target = Server::claim(Side::Target, &context.target, &state.name, &context.interrupt)?;
        Ok(Self { context, state, source, target })
    }

    /// Returns the logical replication stream that carries the changes of `publisher`.
    fn stream(&mut self, publisher: Side) -> Stream<'_> {
        let (from, to) = match publisher {
            Side::Source => (&mut self.source, &mut self.target),
            Side::Target => (&mut self.target, &mut self.source),
        };
        Stream {
            context: self.context,
            name: self.state.stream_name(publisher),
            carries_ddl: self.state.plan.follows_ddl,
            from,
            to,
        }
    }

    /// Returns the tables and sequences of one database, after checking that the other database has them too.
    fn shared_layout(&mut self, side: Side) -> Result<Layout> {
        let left_out = self.state.plan.left_out.clone();
        let stream = self.stream(side);
        Layout::shared(stream.from, stream.to, &left_out)
    }

    fn synchronize_roles(&mut self) -> Result<()> {
        roles::synchronize(self.context, self.state, &mut self.source, &mut self.target)
    }

    /// Stores the plan. Writes may be paused, so this has the deadline of the other sessions.
    fn store_plan(&mut self) -> Result<()> {
        self.state.registry.server.deadline = self.target.deadline;
        let stored = self.state.enter(self.state.step);
        self.state.registry.server.deadline = None;
        stored
    }

    fn dump(&self) -> Result<Vec<Definition>> {
        dump::read(&self.context.source, self.source.version, &self.state.plan, self.state.plan.follows_ddl)
    }

    /// Fails if the source's schema has changes that the target lacks.
    fn require_unchanged_schema(&mut self) -> Result<()> {
        if self.state.plan.follows_ddl && matches!(self.state.step, Step::Following | Step::CuttingOver) {
            return self.stream(Side::Source).drain();
        }
        dump::require_unchanged(&self.state.plan.definitions, &self.dump()?)
    }
}

/// Connects to the source, and checks that it is the one of this import.
fn claim_source(context: &Context, state: &State) -> Result<Server> {
    let mut source = Server::claim(Side::Source, &context.source, &state.name, &context.interrupt)?;
    if source.value::<String>(SOURCE_IDENTITY)? != state.plan.source_identity {
        return Err(failure(format!("{} is not the source of this {}", context.source.location(), context.direction)));
    }
    Ok(source)
}
