//! [`ReplicationService`]: the state of logical replication in a server, and the SQL that it answers.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_decoding::slots::Slots;
use alluvium_session::{Registry, Runner, Server, Service, SessionContext};
use alluvium_storage::Lsn;
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction as F;
use alluvium_types::functions::framework::define::string;
use alluvium_types::functions::system::replication::{ListOrigins, ListSlots, ReplicationFunction};
use alluvium_types::functions::system::subscription_status::{IsDetached, ListSubscriptions};

use crate::origins::{ActiveOrigins, call_origin_function, stored_origins};
use crate::send::functions::{call_replication, drop_replication_slot};
use crate::send::messages::emit_message;
use crate::send::server::slot_entries;
use crate::subscriptions::commands::{is_about_subscription, with_subscription_steps};
use crate::subscriptions::hold::{hold_subscription, release_subscription};
use crate::subscriptions::status::{Monitors, subscription_statuses};
use crate::subscriptions::{SubscriptionHost, is_detached};

const ORIGIN_FUNCTIONS: &[F] = &[
    F::PgReplicationOriginAdvance,
    F::PgReplicationOriginCreate,
    F::PgReplicationOriginDrop,
    F::PgReplicationOriginOid,
    F::PgReplicationOriginProgress,
    F::PgReplicationOriginSessionIsSetup,
    F::PgReplicationOriginSessionProgress,
    F::PgReplicationOriginSessionReset,
    F::PgReplicationOriginSessionSetup,
    F::PgReplicationOriginXactReset,
    F::PgReplicationOriginXactSetup,
];
const OTHER_FUNCTIONS: &[F] = &[F::AlluviumHold, F::AlluviumRelease, F::PgDropReplicationSlot, F::PgLogicalEmitMessage];

/// The service of replication slots, replication origins and subscriptions.
#[derive(Default)]
pub struct ReplicationService {
    pub(crate) slots: Option<Arc<Slots>>,
    pub(crate) host: Option<Arc<dyn SubscriptionHost>>,
    pub(crate) monitors: Monitors,
    pub(crate) active_origins: Arc<ActiveOrigins>,
}

impl ReplicationService {
    /// A service with the slots of its branch, and with a way to reach the sources of subscriptions. A statement that needs a missing one
    /// gets 0A000. With slots, the program must call [`maintain_slots`](crate::maintain_slots) once a second.
    pub fn new(slots: Option<Arc<Slots>>, host: Option<Arc<dyn SubscriptionHost>>) -> Self {
        Self { slots, host, ..Self::default() }
    }

    /// The service of a server. It panics if the server has been assembled without it.
    pub(crate) fn of(server: &Server) -> &Self {
        server.service().expect("the server has the replication service")
    }
}

impl Service for ReplicationService {
    fn register(&self, registry: &mut Registry) {
        registry.functions(ORIGIN_FUNCTIONS, call_origin_function);
        registry.functions(OTHER_FUNCTIONS, call_other_function);
        registry.request::<ReplicationFunction>(|function, call| {
            call_replication(call.context, *function, call.args, call.eval)
        });
        registry.request::<ListSlots>(|_, call| slot_entries(&call.context.server));
        registry.request::<ListOrigins>(|_, call| stored_origins(call.context)?.list());
        registry.request::<ListSubscriptions>(|_, call| subscription_statuses(&call.context.server));
        registry.request::<IsDetached>(|request, call| {
            let catalog = call.context.catalog()?;
            catalog
                .subscription(request.subscription)
                .map_or(Ok(false), |found| is_detached(&call.context.server, found))
        });
        registry.statements(is_about_subscription, |call| {
            with_subscription_steps(&Runner::of(call.context.clone())?, call.statement, call.is_in_block, call.execute)
        });
        if let Some(slots) = &self.slots {
            registry.fixed_setting("max_replication_slots", slots.config().max_slots.to_string());
            registry.fixed_setting("max_slot_wal_keep_size", (slots.config().max_retained_bytes >> 20).to_string());
        }
    }

    /// Removes the changes that no slot needs, as PostgreSQL removes such WAL at a checkpoint.
    fn checkpoint(&self, server: &Server) -> Result<()> {
        let Some(slots) = &self.slots else { return Ok(()) };
        // Only durable changes can be removed.
        server.store.block_until_durable(server.store.visible_lsn())?;
        slots.trim()
    }
}

fn call_other_function(context: &SessionContext, function: F, args: &[Datum]) -> Result<Datum> {
    match (function, args) {
        (F::AlluviumHold, [Datum::Text(name)]) => hold_subscription(context, name, None),
        (F::AlluviumHold, [Datum::Text(name), Datum::PgLsn(until)]) => {
            hold_subscription(context, name, Some(Lsn(*until)))
        }
        (F::AlluviumRelease, [Datum::Text(name)]) => release_subscription(context, name),
        (F::PgDropReplicationSlot, [name]) => drop_replication_slot(context, string(name)?),
        // The argument `flush` changes nothing, because a message outside a transaction is always flushed.
        (F::PgLogicalEmitMessage, [Datum::Bool(is_transactional), prefix, content, ..]) => {
            emit_message(context, *is_transactional, prefix, content)
        }
        _ => Err(SqlError::internal(format!("unexpected arguments of {function}"))),
    }
}
