//! [`ApplyRights`]: the role as which a subscription writes to a table.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid, Privilege, Subscription, Table};
use alluvium_session::{FrameKind, FrameRole};

/// The parts of a subscription's definition that decide its rights.
#[derive(Clone, Copy, Default)]
pub(super) struct ApplyRights {
    /// The owner of the subscription.
    pub owner: Oid,
    run_as_owner: bool,
}

impl ApplyRights {
    pub fn of(subscription: &Subscription) -> Self {
        Self { owner: subscription.owner, run_as_owner: subscription.run_as_owner }
    }

    /// Returns the role that writes to a table. Fails with 42501 unless the subscription's owner may become the table's
    /// owner or, under `run_as_owner`, has the `needed` privileges. The internal statements that write rows check nothing.
    pub fn writer(self, table: &Table, needed: &[Privilege], catalog: &Catalog) -> Result<Oid> {
        let name = |role: Oid| catalog.role(role).map_or("", |role| role.name.as_str());
        let writer = if self.run_as_owner {
            needed.iter().try_for_each(|privilege| catalog.require_privilege(self.owner, table.oid, *privilege))?;
            self.owner
        } else if catalog.can_set_role(self.owner, table.owner) {
            table.owner
        } else {
            let message = format!("role \"{}\" cannot SET ROLE to \"{}\"", name(self.owner), name(table.owner));
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        };
        // Replicated rows bypass the policies, so one of the two roles must be exempt from them.
        if catalog.is_subject_to_policies(writer, table) && catalog.is_subject_to_policies(self.owner, table) {
            let message = format!(
                "user \"{}\" cannot replicate into relation with row-level security enabled: \"{}\"",
                name(writer),
                table.name
            );
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(writer)
    }

    /// Returns the execution frame for anything that may run the table owner's code: input functions, planning and
    /// execution. Deferred triggers fire after the frame ends, so they are allowed only if the writer gains no rights by that.
    pub fn frame(self, table: &Table, needed: &[Privilege], catalog: &Catalog) -> Result<FrameKind> {
        let writer = FrameRole::of(self.writer(table, needed, catalog)?, catalog);
        Ok(FrameKind::Restricted {
            is_confined: !writer.role.superuser && writer.role.oid != self.owner,
            owner: writer,
        })
    }
}
