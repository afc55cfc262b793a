//! Cache entries, and the rule by which they answer requests.

use alluvium_pageserver_api::client::GetPage;
use alluvium_storage::{BranchId, Lsn, PageNo};
use bytes::Bytes;

/// The interval of the log in which a page is known to have certain bytes.
///
/// Both ends are durable. LSNs beyond the durable one are used again after a failover, for other records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// LSN of the page's last record.
    pub page_lsn: Lsn,
    /// The page has no record in `(page_lsn, valid_through]`.
    pub valid_through: Lsn,
}

impl Validity {
    /// Returns whether this page version satisfies a request. The version must not be newer than the requested LSN,
    /// and must be valid up to the LSN since which the requester knows the page to be unchanged.
    pub fn answers(self, request: &GetPage) -> bool {
        self.page_lsn <= request.at && self.valid_through >= request.not_modified_since.min(request.at)
    }

    /// Extends the interval if `offered` is the same version. True if `offered` is a later version, which should replace this one.
    pub(crate) fn merge(&mut self, offered: Validity) -> bool {
        if offered.page_lsn == self.page_lsn {
            self.valid_through = self.valid_through.max(offered.valid_through);
        }
        offered.page_lsn > self.page_lsn
    }
}

/// A version of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachedPage {
    /// The page number.
    pub page: PageNo,
    /// The LSN range in which this version is valid.
    pub validity: Validity,
    /// The sealed page.
    pub bytes: Bytes,
}

/// One history of pages on cache nodes: a branch of a database.
///
/// Branch numbers are never used again within a database. Another database, or the same one after a restore, has the same numbers
/// and LSNs with other content, but another identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Keyspace(pub u64);

impl Keyspace {
    /// The keyspace of a branch. `database` is the random identity that the log shares with its object store.
    pub fn new(database: &str, branch: BranchId) -> Keyspace {
        Keyspace(mix(hash_text(database) ^ branch.0))
    }
}

/// The finalizer of SplitMix64, a bijection. All processes of a cluster must compute the same values.
pub(crate) fn mix(mut value: u64) -> u64 {
    value = (value ^ value >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    value = (value ^ value >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    value ^ value >> 31
}

pub(crate) fn hash_text(text: &str) -> u64 {
    text.bytes().fold(0x9E37_79B9_7F4A_7C15, |hash, byte| mix(hash ^ u64::from(byte)))
}
