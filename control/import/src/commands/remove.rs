//! The end of an import: [`abort`] keeps the source in use, and [`finish`] the target.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use postgres_protocol::escape::escape_identifier;

use super::unstreamed::late_writes;
use super::{Import, claim_source};
use crate::layout::with_relations;
use crate::server::{Server, Side};
use crate::state::{Registry, State};
use crate::{Context, Step, ddl, fates, fence, session, stream};

/// Removes all that the import has created at the source. The target's database is dropped if the import has created it and it has
/// never accepted writes. `accepted` has the labels of the late writes at the target that may be left behind.
pub fn abort(context: &Context, accepted: &BTreeSet<String>) -> Result<()> {
    let steps = [
        Step::Schema,
        Step::Copying,
        Step::Indexing,
        Step::Following,
        Step::CuttingOver,
        Step::RolledBack,
        Step::Aborting,
    ];
    Registry::open(context)?.locked()?.load()?.run(&steps, |state| {
        if state.step == Step::CuttingOver {
            Import::connect(context, state)?.give_up_cutover()?;
        }
        let mut source = claim_source(context, state)?;
        let mut target = claim_target(context, state)?;
        if let Some(target) = target.as_mut().filter(|_| state.step == Step::RolledBack) {
            session::settle(context, &late_writes(target, &state.plan)?, accepted)?;
        }
        if let Some(target) = &mut target
            && fence::closed_by(target)?.is_none()
            && target.exists(&with_relations("SELECT 1 FROM relations"))?
        {
            state.plan.database_options = None;
        }
        state.enter(Step::Aborting)?;
        context.say(format!("removing the {}", context.direction));
        remove_streams(state, &mut source, target.as_mut())?;
        if fence::exists(&mut source, &state.name)? {
            fence::remove(&mut source)?;
        }
        state.abandon_roles(context)?;
        let database = escape_identifier(context.target.database());
        if state.plan.database_options.is_some() {
            drop(target);
            let statement = format!("DROP DATABASE IF EXISTS {database} WITH (FORCE)");
            state.beside_target(context, |target| target.server.run(&statement))?;
        } else if let Some(target) = &mut target {
            // After a rollback, a client that has not moved back must not be able to write.
            if !state.plan.has_way_back && fence::exists(target, &state.name)? {
                fence::remove(target)?;
            }
            context.say(format!("database {database} stays at the target"));
        }
        state.delete()
    })
}

/// Removes reverse replication, and everything that the import has created at the target. The source keeps refusing
/// writes. `accepted` has the labels of the late writes at the source that may be left behind.
pub fn finish(context: &Context, accepted: &BTreeSet<String>) -> Result<()> {
    Registry::open(context)?.locked()?.load()?.run(&[Step::CutOver, Step::Finishing], |state| {
        let mut source = claim_source(context, state)?;
        let mut target = claim_target(context, state)?;
        if state.step == Step::CutOver {
            fates::follow_skipped_schemas(&mut source, &mut state.plan)?;
            session::settle(context, &late_writes(&mut source, &state.plan)?, accepted)?;
        }
        state.enter(Step::Finishing)?;
        context.say(format!("removing the {}", context.direction));
        remove_streams(state, &mut source, target.as_mut())?;
        if let Some(target) = &mut target
            && fence::exists(target, &state.name)?
        {
            fence::remove(target)?;
        }
        state.delete()
    })
}

/// Connects to the target's database, if it exists.
fn claim_target(context: &Context, state: &mut State) -> Result<Option<Server>> {
    let exists = state.beside_target(context, Registry::has_database)?;
    exists.then(|| Server::claim(Side::Target, &context.target, &state.name, &context.interrupt)).transpose()
}

/// Drops both streams, and restores the replica identities of the source.
fn remove_streams(state: &State, source: &mut Server, target: Option<&mut Server>) -> Result<()> {
    let way_back = state.stream_name(Side::Target);
    stream::unsubscribe(source, &way_back)?;
    if let Some(target) = target {
        stream::unpublish(target, &way_back)?;
        stream::unsubscribe(target, &state.name)?;
        if state.plan.follows_ddl {
            ddl::remove(target)?;
        }
    }
    stream::unpublish(source, &state.name)?;
    if !fence::exists(source, &state.name)? {
        return Ok(());
    }
    if state.plan.follows_ddl {
        ddl::remove(source)?;
        source.run(&format!("DROP ROLE IF EXISTS {way_back}"))?;
    }
    for table in source.names(&with_relations("SELECT name FROM relations WHERE relreplident = 'f'"))? {
        if let Some(&is_default) = state.plan.identities.get(&table) {
            let identity = if is_default { "DEFAULT" } else { "NOTHING" };
            source.alter_busy_table(&table, &format!("ALTER TABLE ONLY {table} REPLICA IDENTITY {identity}"))?;
        }
    }
    Ok(())
}
