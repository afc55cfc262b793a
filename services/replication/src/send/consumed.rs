//! [`Consumed`]: the advances of slots that a session has made with SQL, and that are not stored yet.
//!
//! A position is stored only when the changes before it are safe. That is so when the client has the answer, or when a procedure has
//! committed its own work on them. A crash before that gives the same changes again, and loses none.

use std::ops::Range;

use alluvium_base::error::Result;
use alluvium_decoding::slots::{Consumption, HeldSlot};
use alluvium_session::{Effect, SessionContext, SessionExtension};
use alluvium_storage::Lsn;
use parking_lot::Mutex;

#[derive(Default)]
struct Consumed(Mutex<Advances>);

/// Both lists are in the order of the advances.
#[derive(Default)]
struct Advances {
    /// The start of the last statement that has advanced a slot.
    statement_us: i64,
    of_statement: Vec<Consumption>,
    earlier: Vec<Consumption>,
}

/// Advances a slot over a range that begins at its present position.
pub(super) fn consume(context: &SessionContext, slot: &HeldSlot, range: Range<Lsn>) -> Result<()> {
    if range.is_empty() {
        return Ok(());
    }
    context.before_effect(Effect::SlotAdvance)?;
    let consumption = slot.consume(range)?;
    let consumed = context.extension::<Consumed>();
    let mut advances = consumed.0.lock();
    advances.follow_statement(context);
    add(&mut advances.of_statement, consumption);
    Ok(())
}

/// Adds an advance to a list. It joins an adjacent one, so the list grows only with the slots and with other consumers.
fn add(list: &mut Vec<Consumption>, consumption: Consumption) {
    let separate = list.iter_mut().try_fold(consumption, |next, known| known.extend(next));
    list.extend(separate);
}

/// Stores the advances of a list, and keeps those that must wait for the advance of another session.
fn store(context: &SessionContext, list: &mut Vec<Consumption>) -> Result<()> {
    if list.is_empty() {
        return Ok(());
    }
    // The session may have copied the changes into a table with an asynchronous commit.
    let store = &context.server.store;
    store.block_until_durable(store.visible_lsn())?;
    let stored = list.iter().map(Consumption::store).collect::<Result<Vec<bool>>>()?;
    let mut stored = stored.into_iter();
    list.retain(|_| stored.next() == Some(false));
    Ok(())
}

impl Advances {
    /// Makes `of_statement` hold only advances of the running statement.
    fn follow_statement(&mut self, context: &SessionContext) {
        let statement_us = context.activity.now.lock().query_started_us;
        if std::mem::replace(&mut self.statement_us, statement_us) != statement_us {
            self.end_statement();
        }
    }

    fn end_statement(&mut self) {
        self.of_statement.drain(..).for_each(|consumption| add(&mut self.earlier, consumption));
    }
}

impl SessionExtension for Consumed {
    /// A session that moves without its advances gets the same changes again.
    fn pin(&self, _: &SessionContext) -> Option<&'static str> {
        None
    }

    fn awaits_delivery(&self) -> bool {
        let advances = self.0.lock();
        !(advances.of_statement.is_empty() && advances.earlier.is_empty())
    }

    fn confirm_delivery(&self, context: &SessionContext) -> Result<()> {
        let mut advances = self.0.lock();
        advances.end_statement();
        store(context, &mut advances.earlier)
    }

    fn after_inner_commit(&self, context: &SessionContext) -> Result<()> {
        let mut advances = self.0.lock();
        advances.follow_statement(context);
        store(context, &mut advances.of_statement)
    }

    fn close(&self, _: &SessionContext) {
        *self.0.lock() = Advances::default();
    }
}
