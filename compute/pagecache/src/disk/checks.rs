//! The check by which a read knows that a slot holds what was written to it: a CRC-32, or the tag of its encryption.
//!
//! Checks stay in memory, so slots keep their size and alignment. Damage, a lost write and a slot that is being reused all fail them.

use std::sync::Arc;

use alluvium_storage::encryption::local::FileKey;
use alluvium_storage::encryption::{Cipher, TAG_BYTES};
use parking_lot::RwLock;

/// The bits that number the writes of one process. They last for 2 EiB.
const WRITE_BITS: u32 = 48;
/// The low bits of that number, which count the writes under one derived key. These are 256 GiB, which is within the limit that TLS 1.3
/// sets for AES-GCM.
const SERIES_BITS: u32 = 25;
/// The maximum number of keys of one file. Each process that has written a slot which is still in use takes one.
pub(super) const MAX_KEYS: usize = 256;
/// The number of derived keys that a [`Ciphers`] keeps.
const KEPT_CIPHERS: usize = 16;

pub(super) type Tag = [u8; TAG_BYTES];

/// The CRC-32 of a plain slot. For an encrypted slot, the number of its write, and then the position of its key in [`Keys`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Check(pub [u8; 7]);

impl Check {
    pub fn new(number: u64) -> Check {
        Check(*number.to_le_bytes().first_chunk().expect("seven of eight bytes"))
    }

    fn number(self) -> u64 {
        self.0.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
    }

    fn write(self) -> u64 {
        self.number() % (1 << WRITE_BITS)
    }

    pub fn key_position(self) -> usize {
        (self.number() >> WRITE_BITS) as usize
    }

    pub fn with_key_position(self, position: u8) -> Check {
        Check::new(u64::from(position) << WRITE_BITS | self.write())
    }

    fn of_plain(bytes: &[u8]) -> Check {
        Check::new(crc32fast::hash(bytes).into())
    }
}

/// The key of this process, followed by those of earlier processes. Only the first one encrypts, so no write is numbered twice.
pub(super) struct Keys(pub RwLock<Vec<FileKey>>);

/// The derived keys that were used last. Deriving one costs a third as much as decrypting a page.
#[derive(Default)]
pub(super) struct Ciphers([Option<(u64, Arc<Cipher>)>; KEPT_CIPHERS]);

impl Ciphers {
    pub fn get(&mut self, keys: &Keys, check: Check) -> Arc<Cipher> {
        let series = check.number() >> SERIES_BITS;
        // The first series of different processes get different places.
        let kept = &mut self.0[(series as usize + 5 * check.key_position()) % KEPT_CIPHERS];
        kept.take_if(|(known, _)| *known != series);
        let derive = || (series, Arc::new(keys.0.read()[check.key_position()].cipher(check.write() >> SERIES_BITS)));
        kept.get_or_insert_with(derive).1.clone()
    }
}

/// The means to verify one slot, and to decrypt it.
pub(super) struct Opener {
    pub check: Check,
    pub encryption: Option<(Arc<Cipher>, Tag)>,
}

impl Opener {
    /// Returns whether `bytes` are what was written, and leaves their plain text there.
    pub fn open(&self, bytes: &mut [u8]) -> bool {
        match &self.encryption {
            Some((cipher, tag)) => cipher.open(self.check.write(), &[], bytes, tag),
            None => Check::of_plain(bytes) == self.check,
        }
    }
}

/// The state of the one thread that writes slots.
#[derive(Default)]
pub(super) struct Sealer {
    writes: u64,
    ciphers: Ciphers,
}

impl Sealer {
    /// Turns a page into the content of a slot, which is encrypted if there are keys.
    pub fn seal(&mut self, keys: Option<&Keys>, bytes: &mut [u8]) -> (Check, Option<Tag>) {
        let Some(keys) = keys else { return (Check::of_plain(bytes), None) };
        assert!(self.writes < 1 << WRITE_BITS, "write {} would use the key of an earlier process", self.writes);
        let check = Check::new(self.writes);
        self.writes += 1;
        (check, Some(self.ciphers.get(keys, check).seal(check.write(), &[], bytes)))
    }
}

#[cfg(test)]
mod tests {
    use alluvium_storage::testing::insecure_random;

    use super::*;

    #[test]
    fn a_write_opens_only_with_the_key_of_its_series() {
        let keys = Keys(RwLock::new(vec![FileKey::generate(insecure_random)]));
        let mut ciphers = Ciphers::default();
        let first = ciphers.get(&keys, Check::new(0));
        for writes in [0, (1 << SERIES_BITS) - 1, 1 << SERIES_BITS, (KEPT_CIPHERS as u64) << SERIES_BITS, 1] {
            let mut stored = [7; 64];
            let (check, tag) = Sealer { writes, ..Sealer::default() }.seal(Some(&keys), &mut stored);
            let opens = |cipher| Opener { check, encryption: Some((cipher, tag.unwrap())) }.open(&mut stored.clone());
            assert!(opens(ciphers.get(&keys, check)));
            assert_eq!(opens(first.clone()), writes < 1 << SERIES_BITS);
        }
    }
}
