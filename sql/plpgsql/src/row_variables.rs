//! Variables of named row types whose attributes are added or renamed during a call.
//!
//! As in PostgreSQL, such a variable takes the new attributes with its next assignment. Until then it has the fields of its value. The
//! plans that read it are not shared with other calls, because these may see other attributes.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{PlQueryId, PlVariableId};

use crate::instance::Slot;
use crate::interpreter::{Interpreter, Typed};
use crate::row_types::is_kept;

/// The variables of a call that have had other attributes than those of their declarations.
#[derive(Default)]
pub(crate) struct ChangedVariables {
    /// The host's count of changes for which `slots` is valid.
    changes: u64,
    /// Each variable, with the type that an assignment now gives it.
    slots: Vec<(PlVariableId, Slot)>,
}

impl ChangedVariables {
    #[inline]
    pub fn slot(&self, variable: PlVariableId) -> Option<&Slot> {
        self.slots.iter().find(|(known, _)| *known == variable).map(|(_, slot)| slot)
    }
}

impl Interpreter<'_> {
    /// Returns the type that an assignment gives a variable.
    #[inline]
    pub(crate) fn slot(&self, variable: PlVariableId) -> &Slot {
        self.changed.slot(variable).unwrap_or(&self.instance.slots[variable])
    }

    /// Returns whether a piece of SQL reads a variable that has had other attributes than those of its declaration.
    pub(crate) fn reads_changed_variable(&self, id: PlQueryId) -> bool {
        let mut references = self.tree.queries[id].references.iter();
        !self.changed.slots.is_empty() && references.any(|read| self.changed.slot(read.target.variable).is_some())
    }

    /// Brings the types of the row variables up to date.
    #[inline]
    pub(crate) fn follow_row_types(&mut self) -> Result<()> {
        if self.host.row_type_changes() == self.changed.changes { Ok(()) } else { self.update_row_types() }
    }

    #[cold]
    fn update_row_types(&mut self) -> Result<()> {
        let first = self.host.first_catalog()?;
        let now = self.host.catalog()?;
        self.changed.changes = self.host.row_type_changes();
        self.ready.fill(None);
        for (variable, declared) in self.instance.slots.iter().enumerate() {
            let Some(object) = declared.row_type.as_ref().and_then(|row_type| row_type.relation) else { continue };
            let versions = first.attributes(object).zip(now.attributes(object));
            let slot = if versions.is_some_and(|(old, new)| old != new && is_kept(&old, &new)) {
                let fields = now.field_collations(declared.data_type).unwrap_or_default();
                let field_collations = fields.into_iter().map(|(_, own)| own).collect();
                Slot { row_type: now.row_type(declared.data_type), field_collations, ..declared.clone() }
            } else if self.changed.slot(variable).is_some() {
                // The variable stays in the list, because it may still hold a row with the other attributes.
                declared.clone()
            } else {
                continue;
            };
            self.changed.slots.retain(|(known, _)| *known != variable);
            self.changed.slots.push((variable, slot));
        }
        Ok(())
    }

    /// Gives the rows in a value the attributes that have been added or renamed during the call, where that is possible.
    pub(crate) fn upgraded(&self, typed: Typed) -> Result<Typed> {
        let (value, data_type) = typed;
        match self.host.row_versions()? {
            Some(versions) => Ok((versions.upgraded_if_possible(value, data_type)?, data_type)),
            None => Ok((value, data_type)),
        }
    }
}
