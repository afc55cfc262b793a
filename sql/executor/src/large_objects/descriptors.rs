//! [`Descriptors`]: the large objects that a transaction has open.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::OpenStatement;
use alluvium_catalog::Oid;
use alluvium_storage::TreeId;

/// The maximum number of large object descriptors that are open at once.
const MAX_DESCRIPTORS: usize = 1 << 20;

/// An open large object.
pub(super) struct Descriptor {
    pub tree: TreeId,
    pub oid: Oid,
    /// The position of the next read or write, in bytes.
    pub offset: u64,
    /// The statement whose snapshot the descriptor reads, if that statement opened it without INV_WRITE. With
    /// INV_WRITE, the descriptor reads the newest state.
    pub view: Option<OpenStatement>,
}

/// The large objects that a transaction has open. A new descriptor gets the lowest free number.
#[derive(Default)]
pub struct Descriptors {
    /// The descriptors by number, each with its position in the order of opening.
    slots: Vec<Option<(u64, Descriptor)>>,
    free: BTreeSet<usize>,
    /// The number of each descriptor, by its position in the order of opening.
    order: BTreeMap<u64, usize>,
    opened: u64,
}

impl Descriptors {
    /// Adds a descriptor, and returns its number. Fails with 54000 beyond the limit.
    pub(super) fn open(&mut self, descriptor: Descriptor) -> Result<i32> {
        let number = self.free.pop_first().unwrap_or(self.slots.len());
        if number == MAX_DESCRIPTORS {
            let message = format!("a transaction cannot have more than {MAX_DESCRIPTORS} large objects open");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        if number == self.slots.len() {
            self.slots.push(None);
        }
        self.slots[number] = Some((self.opened, descriptor));
        self.order.insert(self.opened, number);
        self.opened += 1;
        Ok(number as i32)
    }

    /// Returns a descriptor. Fails with 42704 unless it is open.
    pub(super) fn get(&mut self, number: i32) -> Result<&mut Descriptor> {
        let slot = usize::try_from(number).ok().and_then(|number| self.slots.get_mut(number)?.as_mut());
        slot.map(|(_, descriptor)| descriptor).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("invalid large-object descriptor: {number}"))
        })
    }

    /// Closes a descriptor. Fails with 42704 unless it is open.
    pub(super) fn close(&mut self, number: i32) -> Result<()> {
        self.get(number)?;
        self.release(number as usize);
        Ok(())
    }

    fn release(&mut self, number: usize) {
        if let Some((place, _)) = self.slots[number].take() {
            self.order.remove(&place);
            self.free.insert(number);
        }
    }

    /// Closes all descriptors of a large object.
    pub(super) fn close_object(&mut self, oid: Oid) {
        let is_own = |number: &usize| self.slots[*number].as_ref().is_some_and(|(_, open)| open.oid == oid);
        let numbers: Vec<usize> = self.order.values().copied().filter(is_own).collect();
        numbers.into_iter().for_each(|number| self.release(number));
    }

    /// Returns a mark to which `rollback_to` can return.
    pub fn mark(&self) -> u64 {
        self.opened
    }

    /// Closes the descriptors that were opened since a mark, newest first.
    pub fn rollback_to(&mut self, mark: u64) {
        while let Some((_, &number)) = self.order.last_key_value().filter(|(place, _)| **place >= mark) {
            self.release(number);
        }
    }
}

impl Drop for Descriptors {
    fn drop(&mut self) {
        // The statements of the descriptors end in the reverse order of their beginnings.
        self.rollback_to(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_descriptors_is_bounded() {
        let new = || Descriptor { tree: TreeId::default(), oid: 1, offset: 0, view: None };
        let mut descriptors = Descriptors::default();
        // All slots but the last count as taken.
        descriptors.slots.resize_with(MAX_DESCRIPTORS - 1, || None);
        let last = descriptors.open(new()).unwrap();
        assert_eq!(descriptors.open(new()).unwrap_err().code(), "54000");
        descriptors.close(last).unwrap();
        assert_eq!(descriptors.open(new()), Ok(last));
    }
}
