//! The settings that decide whether a statement works beside the other users of a table.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Table;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_settings::DEFINITIONS;
use alluvium_settings::assignment::normalise;

use crate::transaction::DdlTransaction;

/// The values of `alluvium.online_ddl`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    /// Statements take their locks first, as in PostgreSQL.
    Off,
    /// Statements on large tables work online where they can.
    On,
    /// A statement that would block the users of a large table is refused.
    Require,
}

impl DdlTransaction<'_> {
    /// Returns the session's policy. It is off without a session and on a replica. The sessions of subscriptions turn
    /// the setting off themselves.
    pub fn policy(&self) -> Result<Policy> {
        if self.context.runner.is_none() || self.is_on_replica() {
            return Ok(Policy::Off);
        }
        Ok(match self.context.eval.caller()?.setting("alluvium.online_ddl")?.as_str() {
            "off" => Policy::Off,
            "require" => Policy::Require,
            _ => Policy::On,
        })
    }

    /// Returns whether a table and its descendants have an estimated `alluvium.online_ddl_min_rows` rows. Tables that
    /// no other session can use do not count.
    pub fn is_large(&self, table: &Table) -> Result<bool> {
        let descendants = self.catalog.descendants(table.oid).into_iter().map(|member| &**member);
        self.are_large(&Vec::from_iter(descendants.chain([table])))
    }

    /// Returns whether the own rows of some tables make them [large](Self::is_large) together.
    pub fn are_large(&self, tables: &[&Table]) -> Result<bool> {
        let threshold = self.integer_setting("alluvium.online_ddl_min_rows")? as f64;
        let mut rows = 0.0;
        for member in tables {
            if self.is_temporary(member.schema) || self.is_uncommitted_table(member)? {
                continue;
            }
            rows += self.context.transaction.estimated_rows(member.tree)?.unwrap_or(0.0);
            if rows >= threshold {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether this transaction has created a table. A new tree alone may also come from a rewrite.
    fn is_uncommitted_table(&self, table: &Table) -> Result<bool> {
        let context = self.context;
        Ok(context.transaction.is_own_tree(table.tree) && self.committed_catalog()?.table(table.oid).is_none())
    }

    /// Returns a setting in its base unit. Work without a session has the default value.
    pub(super) fn integer_setting(&self, name: &str) -> Result<u64> {
        let invalid = || SqlError::internal(format!("\"{name}\" is not an integer setting"));
        let definition = DEFINITIONS.iter().find(|definition| definition.name == name).ok_or_else(invalid)?;
        let text = match self.context.runner {
            Some(_) => normalise(definition, &self.context.eval.caller()?.setting(name)?)?,
            None => definition.default.to_owned(),
        };
        text.parse().map_err(|_| invalid())
    }
}
