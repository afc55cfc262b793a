//! The steps of CREATE, ALTER and DROP SUBSCRIPTION that follow the change of the catalog, in its transaction and under its lock.
//! A step at the source cannot be undone, so it comes last.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::InterruptReason;
use alluvium_catalog::{Oid, Privilege, Relation, Subscription, Table};
use alluvium_ddl::{SubscriptionSteps, update_subscription};
use alluvium_session::{Effect, Runner, Severity, setval};
use alluvium_storage::Lsn;
use alluvium_syntax::ast::{Ddl, ObjectAddress, ObjectKind, SubscriptionAction};

use super::progress::{Copied, with_progress};
use super::{Publisher, is_detached, subscription_home};
use crate::Source;
use crate::apply::target::local_table;
use crate::service::ReplicationService;

/// The maximum number of subscriptions in a branch. Each has one thread, and more threads during its initial copy.
const MAX_SUBSCRIPTIONS: usize = 64;

/// Whether a statement creates, alters or drops a subscription.
pub(crate) fn is_about_subscription(statement: &Ddl) -> bool {
    match statement {
        Ddl::CreateSubscription(_) | Ddl::AlterSubscription(_) => true,
        Ddl::Drop(drop) => drop.kind == ObjectKind::Subscription,
        _ => false,
    }
}

/// Runs DDL with `execute`, and then the further steps if it is about a subscription.
pub(crate) fn with_subscription_steps<T>(
    runner: &Runner,
    statement: &Ddl,
    is_in_block: bool,
    execute: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let (name, action) = match statement {
        Ddl::CreateSubscription(create) => (&create.name.name, None),
        Ddl::AlterSubscription(alter) => (&alter.name.name, Some(&alter.action)),
        Ddl::Drop(drop)
            if drop.kind == ObjectKind::Subscription
                && let [ObjectAddress::Name(name)] = &drop.objects[..] =>
        {
            return drop_subscription(runner, &name.name, is_in_block, execute);
        }
        _ => return execute(),
    };
    let result = execute()?;
    // An event trigger may have renamed or dropped it.
    let lost = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("subscription \"{name}\" does not exist"));
    let mut subscription = Subscription::clone(runner.context.catalog()?.subscription_by_name(name).ok_or_else(lost)?);
    match action {
        None => admit_subscription(runner, &mut subscription)?,
        Some(SubscriptionAction::Connection(_)) => check_connection(runner, &subscription)?,
        Some(SubscriptionAction::Enable(true)) => adopt_subscription(runner, &mut subscription)?,
        Some(SubscriptionAction::Skip(_)) => check_skip(runner, &subscription)?,
        Some(SubscriptionAction::RefreshSequences) => refresh_sequences(runner, &subscription)?,
        Some(_) => {}
    }
    let steps = SubscriptionSteps::of(statement)?;
    subscription.refreshes += u64::from(steps.refresh);
    runner.with_ddl(|context| {
        update_subscription(subscription.oid, context, |stored| stored.clone_from(&subscription))
    })?;
    if steps.alter_slot
        && let Some(slot) = &subscription.slot_name
    {
        runner.context.before_effect(Effect::SlotChange)?;
        connect_to_publisher(runner, &subscription)?.alter_slot(slot, subscription.failover)?;
    }
    if steps.refresh {
        let mut publisher = connect_to_publisher(runner, &subscription)?;
        refresh_tables(runner, &subscription, &mut *publisher, steps.copy_data)?;
        if steps.create_slot
            && let Some(slot) = &subscription.slot_name
        {
            runner.context.before_effect(Effect::SlotChange)?;
            let origin = publisher.create_slot(slot, subscription.failover)?;
            with_progress(runner, subscription.oid, |rows| rows.put_origin(origin))?;
            report_slot(runner, "created", slot);
        }
    } else if action.is_none() {
        let warning = SqlError::new(SqlState::WARNING, "subscription was created, but is not connected").with_hint(
            "To initiate replication, you must manually create the replication slot, enable the subscription, and \
             refresh the subscription.",
        );
        runner.context.notify(Severity::Warning, warning);
    }
    Ok(result)
}

fn admit_subscription(runner: &Runner, subscription: &mut Subscription) -> Result<()> {
    if runner.context.catalog()?.subscriptions().count() > MAX_SUBSCRIPTIONS {
        let message = format!("cannot have more than {MAX_SUBSCRIPTIONS} subscriptions");
        return Err(SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message));
    }
    subscription.home = subscription_home(&runner.context.server)?;
    check_connection(runner, subscription)
}

fn check_connection(runner: &Runner, subscription: &Subscription) -> Result<()> {
    crate::source::connection_string(&*runner.context.catalog()?, subscription)?;
    let host = ReplicationService::of(&runner.context.server).host.as_ref();
    host.map_or(Ok(()), |host| host.check_connection(&subscription.connection.0))
}

/// Assigns a subscription to this branch, as ENABLE does after a disaster recovery. Fails in another branch than its
/// own, which would take the slot from a running subscription. A recovery keeps the numbers of branches.
fn adopt_subscription(runner: &Runner, subscription: &mut Subscription) -> Result<()> {
    let here = subscription_home(&runner.context.server)?;
    if let (Some(here), Some(home)) = (&here, &subscription.home)
        && here.branch != home.branch
    {
        return Err(detached(subscription));
    }
    subscription.home = here;
    Ok(())
}

fn check_skip(runner: &Runner, subscription: &Subscription) -> Result<()> {
    let origin = with_progress(runner, subscription.oid, |rows| rows.read())?.origin;
    if let (Some(skip), Some(origin)) = (subscription.skip_lsn.map(Lsn), origin)
        && skip < origin.lsn
    {
        let message = format!("skip WAL location (LSN {skip}) must be greater than origin LSN {}", origin.lsn);
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(())
}

fn connect_to_publisher(runner: &Runner, subscription: &Subscription) -> Result<Box<dyn Publisher>> {
    let context = &runner.context;
    let server = &runner.context.server;
    if is_detached(server, subscription)? {
        return Err(detached(subscription));
    }
    Ok(Box::new(Source::connect(server, subscription, &context.interrupt)?))
}

fn refresh_tables(
    runner: &Runner,
    subscription: &Subscription,
    publisher: &mut dyn Publisher,
    copy_data: bool,
) -> Result<()> {
    let existing = publisher.publications()?;
    for missing in subscription.publications.iter().filter(|name| !existing.contains(name)) {
        let message = format!("publication \"{missing}\" does not exist on the publisher");
        runner.context.notify(Severity::Warning, SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    }
    let names = publisher.tables()?;
    let catalog = runner.context.catalog()?;
    let wanted =
        names.iter().filter(|name| !name.is_ddl()).map(|name| local_table(&catalog, name).map(|table| table.oid));
    let wanted = wanted.collect::<Result<BTreeSet<Oid>>>()?;
    with_progress(runner, subscription.oid, |rows| {
        let known: BTreeSet<Oid> = rows.read()?.tables.into_keys().collect();
        let is_removed = |table: &Table| known.contains(&table.oid) && !wanted.contains(&table.oid);
        for root in rows.read_routing()?.wholly_affected("unsubscribing from", &catalog, is_removed)? {
            rows.delete_routed(root)?;
        }
        known.difference(&wanted).try_for_each(|table| rows.delete_table(*table))?;
        wanted.difference(&known).try_for_each(|table| rows.put_table(*table, (!copy_data).then(Copied::default)))
    })
}

/// Copies the positions of the sequences that both sides have, except those that a table outside the subscription owns.
fn refresh_sequences(runner: &Runner, subscription: &Subscription) -> Result<()> {
    let mut publisher = connect_to_publisher(runner, subscription)?;
    let tables = with_progress(runner, subscription.oid, |rows| rows.read())?.tables;
    let catalog = runner.context.catalog()?;
    let is_subscribed = |table: Oid| {
        tables.contains_key(&table) || catalog.descendants(table).iter().any(|part| tables.contains_key(&part.oid))
    };
    let mut names = Vec::new();
    let mut oids = Vec::new();
    for name in publisher.sequences()? {
        if let Some(Relation::Sequence(sequence)) = catalog.relation(Some(&name.schema), &name.name, &[])
            && sequence.owned_by.is_none_or(|(table, _)| is_subscribed(table))
        {
            catalog.require_privilege(runner.context.role(), sequence.oid, Privilege::Update)?;
            oids.push(sequence.oid);
            names.push(name);
        }
    }
    let positions = publisher.positions(&names)?;
    oids.into_iter().zip(positions).try_for_each(|(oid, position)| setval(&runner.context, oid, position).map(drop))
}

fn drop_subscription<T>(
    runner: &Runner,
    name: &str,
    is_in_block: bool,
    execute: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let context = &runner.context;
    let server = &runner.context.server;
    let own = context.has_changed_catalog().then(|| context.catalog()).transpose()?;
    let result = execute()?;
    // Another transaction may have changed it while this one waited for the lock.
    let before = own.map_or_else(|| server.catalogs.committed(context.database), Ok)?;
    let after = context.catalog()?;
    let dropped = before.subscription_by_name(name).filter(|found| after.subscription(found.oid).is_none());
    let Some(subscription) = dropped else { return Ok(result) };
    with_progress(runner, subscription.oid, |rows| rows.delete_all())?;
    if let Some(slot) = &subscription.slot_name
        && subscription.home.is_some()
        && !is_detached(server, subscription)?
    {
        if is_in_block {
            let message = "DROP SUBSCRIPTION cannot run inside a transaction block";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        drop_remote_slot(runner, subscription, slot)?;
    }
    Ok(result)
}

fn drop_remote_slot(runner: &Runner, subscription: &Subscription, slot: &str) -> Result<()> {
    let server = &runner.context.server;
    runner.context.before_effect(Effect::SlotChange)?;
    // The worker's next attempt waits for the lock of the subscription.
    let process = ReplicationService::of(server).monitors.of(subscription.oid).lock().statistics.process;
    if let Some(worker) = process.and_then(|process| server.activity.session(process)) {
        worker.interrupt.raise(InterruptReason::Shutdown);
    }
    let hint = "Use ALTER SUBSCRIPTION ... DISABLE to disable the subscription, and then use \
                ALTER SUBSCRIPTION ... SET (slot_name = NONE) to disassociate it from the slot.";
    let dropped = connect_to_publisher(runner, subscription).and_then(|mut publisher| publisher.drop_slot(slot));
    dropped.map(|()| report_slot(runner, "dropped", slot)).map_err(|error| error.with_hint(hint))
}

fn report_slot(runner: &Runner, verb: &str, slot: &str) {
    let message = format!("{verb} replication slot \"{slot}\" on publisher");
    runner.context.notify(Severity::Notice, SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
}

fn detached(subscription: &Subscription) -> SqlError {
    let message = format!("subscription \"{}\" belongs to another branch or store", subscription.name);
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint("Drop it here, which leaves its slot alone, and create a subscription with another slot.")
}
