//! Structural check of a page that came in from outside.

use std::cmp::Ordering;

use super::compare::strip_start;
use super::slot::{HEAD_BYTES, LENGTH_BYTES, SLOT_BYTES, key_heap_bytes};
use super::stems::MAX_STEMS;
use super::{
    CRC, FLAG_OVERFLOW, HEADER_BYTES, MAX_INLINE_VALUE_BYTES, MAX_KEY_BYTES, OverflowRef, PAGE_SIZE_BYTES,
    PAGE_VERSION, PREFIX, Page, PageDamage, PageKind, VERSION,
};

const fn broken<T>(reason: &'static str) -> Result<T, PageDamage> {
    Err(PageDamage::Structure { reason })
}

impl Page {
    /// Checks the structural invariants that every accessor relies on. The time is linear in the page's size.
    pub fn check(&self) -> Result<(), PageDamage> {
        let bytes = self.bytes();
        if bytes[CRC..CRC + 4] != [0; 4] {
            return broken("checksum is set in memory");
        }
        let Some(kind) = PageKind::from_byte(bytes[super::KIND]) else { return broken("unknown kind of page") };
        if kind == PageKind::Unused {
            return if bytes.iter().all(|&byte| byte == 0) { Ok(()) } else { broken("unused page is not empty") };
        }
        if bytes[VERSION] != PAGE_VERSION {
            return Err(PageDamage::Version { version: bytes[VERSION] });
        }
        if self.flags() & !FLAG_OVERFLOW != 0 {
            return broken("unknown flags");
        }
        if (kind == PageKind::Internal) != (self.level() > 0) {
            return broken("level does not match the page kind");
        }
        match kind {
            PageKind::Leaf | PageKind::Internal => self.check_slotted(),
            PageKind::Overflow => self.check_overflow(),
            PageKind::Meta => crate::page::meta::check_meta(self),
            PageKind::FreeList => crate::page::meta::check_free_list(self),
            PageKind::Free if bytes[HEADER_BYTES..].iter().any(|&byte| byte != 0) => broken("free page is not empty"),
            PageKind::Free | PageKind::Unused => Ok(()),
        }
    }

    fn check_slotted(&self) -> Result<(), PageDamage> {
        let prefix_len = self.u16_at(PREFIX);
        if prefix_len > MAX_KEY_BYTES {
            return broken("prefix exceeds the maximum key length");
        }
        let count = self.slot_count();
        let heap = self.heap_start();
        // In bounds before any slot is read: the sum cannot overflow, its parts are below 2^20.
        let slots_end = self.slots_start() + SLOT_BYTES * count;
        if slots_end > heap || heap > PAGE_SIZE_BYTES {
            return broken("slots and heap overlap");
        }
        self.check_stems()?;
        let mut live = 0;
        for number in 0..count {
            live += self.check_entry(number)?;
        }
        if live + self.dead_bytes() != PAGE_SIZE_BYTES - heap {
            return broken("heap space accounting is inconsistent");
        }
        self.check_order()
    }

    /// Checks that the stems fill the space before the slots, and that they ascend.
    fn check_stems(&self) -> Result<(), PageDamage> {
        let count = self.stem_count();
        // The limits of the prefix and of the count keep the array of ends within the page.
        if count > MAX_STEMS
            || self.stem_start(count) != self.slots_start()
            || (0..count).any(|number| self.stem_start(number) >= self.stem_start(number + 1))
        {
            return broken("lengths of shared key parts are inconsistent");
        }
        if (1..count).any(|number| strip_start(self.stem(number - 1), self.stem(number)) != Err(Ordering::Less)) {
            return broken("shared key parts are out of order");
        }
        Ok(())
    }

    /// Checks that the keys ascend, that each has the rank under which a search looks for it, and that each stem has a key.
    fn check_order(&self) -> Result<(), PageDamage> {
        let count = self.slot_count();
        let mut suffix = Vec::with_capacity(64);
        let mut used_stems = 0;
        let mut previous = None;
        for number in self.first_key_slot()..count {
            let slot = self.slot(number);
            let before = previous.replace(slot);
            if before.is_some_and(|before| before.order() > slot.order()) {
                return broken("keys are out of order");
            }
            if let Some(before) = before.filter(|before| before.order() == slot.order())
                && (self.tail(before), before.short_len) >= (self.tail(slot), slot.short_len)
            {
                return broken("keys are out of order");
            }
            let begins_rank = before.is_none_or(|before| before.rank != slot.rank);
            if slot.rank % 2 == 1 {
                used_stems += usize::from(begins_rank);
            } else if self.stem_count() > 0
                && (begins_rank || number + 1 == count || self.slot(number + 1).rank != slot.rank)
            {
                // The keys between two stems ascend, so the first and the last of them stand for all.
                suffix.clear();
                self.append_rest(slot, &mut suffix);
                let next = slot.rank / 2;
                let is_above = next == 0 || strip_start(self.stem(next - 1), &suffix) == Err(Ordering::Less);
                let is_below =
                    next == self.stem_count() || strip_start(self.stem(next), &suffix) == Err(Ordering::Greater);
                if !is_above || !is_below {
                    return broken("key is misplaced among the shared key parts");
                }
            }
        }
        if used_stems == self.stem_count() { Ok(()) } else { broken("shared key part has no key") }
    }

    /// Checks the bounds and format of one entry, and returns its length in the heap.
    fn check_entry(&self, number: usize) -> Result<usize, PageDamage> {
        let slot = self.slot(number);
        let length_bytes = if slot.has_value { LENGTH_BYTES } else { 0 };
        if slot.offset < self.heap_start() || slot.offset + length_bytes > PAGE_SIZE_BYTES {
            return broken("entry lies outside the heap");
        }
        if slot.rank > 2 * self.stem_count() {
            return broken("shared key part does not exist");
        }
        let rest_len = self.rest_len(slot);
        // The prefix and all stems lie before the slots, so the length of the key's own stem is seldom needed.
        if self.slots_start() + rest_len > MAX_KEY_BYTES
            && self.u16_at(PREFIX) + self.stem_of(slot.rank).map_or(0, <[u8]>::len) + rest_len > MAX_KEY_BYTES
        {
            return broken("key exceeds the maximum key length");
        }
        if rest_len < HEAD_BYTES && slot.head << (8 * rest_len) != 0 {
            return broken("short key has nonzero padding in its slot");
        }
        let (value, out_of_line) = self.value_place(slot);
        if self.heap_start() + key_heap_bytes(rest_len) > slot.offset || value.end > PAGE_SIZE_BYTES {
            return broken("entry lies outside the heap");
        }
        let value_len = value.len();
        let suits = match (self.is_leaf(), out_of_line) {
            (true, false) => value_len <= MAX_INLINE_VALUE_BYTES,
            (true, true) => value_len == OverflowRef::ENCODED_BYTES,
            (false, marked) => !marked && value_len == 8,
        };
        if !suits || slot.has_value != (value_len > 0) {
            return broken("value is invalid for this page kind");
        }
        if number < self.first_key_slot() && (rest_len > 0 || slot.rank > 0) {
            return broken("first child has a key");
        }
        Ok(key_heap_bytes(rest_len) + length_bytes + value_len)
    }
}
