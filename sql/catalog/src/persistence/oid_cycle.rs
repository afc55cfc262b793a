//! [`OidCycle`]: one pass of the OID counter over the OIDs that were free when the pass began.
//!
//! The first cycle has all OIDs below [`CYCLE_END`], and no row. Each later one begins with a search for the OIDs in use, and is then
//! committed as a catalog row. An OID that becomes free waits for the next cycle, so **an OID means at most one object in a cycle**.
//!
//! Two catalogs of different cycles must therefore not be compared by OID. A reader of the past would otherwise get the rights that it
//! has on a new table for the dropped table with that OID. `Catalog::require_cycle_of` refuses that.

use std::cmp::Reverse;
use std::ops::Range;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{CatalogVersions, Direction, KeyRange, Statement};
use serde::{Deserialize, Serialize};

use super::object::{Object, ObjectKey, ObjectKind, decode_row};
use crate::temporary::TEMPORARY_OIDS;
use crate::{Catalog, FIRST_USER_OID, Oid};

/// The end of the reusable OIDs. The OIDs from here up to the temporary range are for objects whose OIDs must stay
/// unique.
pub const CYCLE_END: Oid = TEMPORARY_OIDS.start - (1 << 24);
/// The maximum number of OID ranges in a cycle. A cycle takes the longest free ranges, and leaves the others for a
/// later cycle.
const MAX_RANGES: usize = 1024;

/// One pass of the OID counter over the OIDs that were free when the pass began. Within a cycle, an OID identifies at
/// most one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidCycle {
    /// The number of earlier cycles.
    pub number: u64,
    /// The cycle's OIDs, in ascending order.
    pub ranges: Vec<Range<Oid>>,
}

impl OidCycle {
    pub(crate) fn key() -> ObjectKey {
        ObjectKey::new(ObjectKind::OidCycle, 0, 0)
    }

    /// Decodes the current pass of the OID counter from its stored row. `value` is `None` if the store has no such row.
    pub(crate) fn of_row(value: Option<&[u8]>) -> Result<Self> {
        match value.map(|value| decode_row(Self::key(), value)).transpose()? {
            Some(Object::OidCycle(cycle)) => Ok(cycle),
            _ => Ok(Self::around(0, Vec::new())),
        }
    }

    /// Builds a cycle that excludes the OIDs in `used`, and the OIDs in the catalogs of all databases at the
    /// statement's snapshot.
    pub(super) fn search(
        number: u64,
        mut used: Vec<Oid>,
        statement: &Statement,
        store: &dyn CatalogVersions,
    ) -> Result<Self> {
        let mut cursor = statement.scan(store.catalog_tree(), KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            add_oids_of_row(ObjectKey::decode(cursor.key())?, cursor.value(), &mut used);
        }
        Ok(Self::around(number, used))
    }

    fn around(number: u64, mut used: Vec<Oid>) -> Self {
        used.retain(|oid| (FIRST_USER_OID..CYCLE_END).contains(oid));
        used.extend([FIRST_USER_OID - 1, CYCLE_END]);
        used.sort_unstable();
        let gaps = used.windows(2).map(|pair| pair[0] + 1..pair[1]);
        let mut ranges: Vec<_> = gaps.filter(|gap| !gap.is_empty()).collect();
        ranges.sort_by_key(|range| Reverse(range.len()));
        ranges.truncate(MAX_RANGES);
        ranges.sort_by_key(|range| range.start);
        Self { number, ranges }
    }
}

/// Adds the OIDs that a catalog row defines or refers to. Every JSON number outside strings is treated as an OID, so
/// that no field can be overlooked. A false positive only makes that one OID unavailable.
pub(crate) fn add_oids_of_row(key: ObjectKey, value: &[u8], oids: &mut Vec<Oid>) {
    oids.extend([key.oid, key.object]);
    // These have many numbers, and no OID that another row lacks.
    if matches!(key.kind, ObjectKind::Statistics | ObjectKind::OidCycle) {
        return;
    }
    let mut bytes = super::object::body_of(value).iter().chain(b" ");
    let mut is_in_string = false;
    let mut number: Oid = 0;
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            b'0'..=b'9' => number = number.saturating_mul(10).saturating_add(Oid::from(byte - b'0')),
            _ => oids.extend(Some(std::mem::take(&mut number)).filter(|number| *number >= FIRST_USER_OID)),
        }
    }
}

impl Catalog {
    /// Fails with 72000 if an OID can mean another object in a later catalog.
    pub(crate) fn require_cycle_of(&self, later: &Catalog) -> Result<()> {
        if self.oid_cycle >= later.oid_cycle {
            return Ok(());
        }
        Err(SqlError::new(SqlState::new("72000"), "snapshot too old")
            .with_detail("The counter of object identifiers (OIDs) has wrapped around since the time of the snapshot.")
            .with_hint("A branch from that time can read it."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_takes_the_longest_gaps() {
        let close = (0..10 * MAX_RANGES as Oid).map(|number| FIRST_USER_OID + 2 * number);
        let cycle = OidCycle::around(1, close.chain([10, 1_000_000, 1_000_000, CYCLE_END + 5]).collect());
        assert_eq!(cycle.ranges.len(), MAX_RANGES);
        assert_eq!(cycle.ranges[0], FIRST_USER_OID + 1..FIRST_USER_OID + 2);
        let after_close = FIRST_USER_OID + 20 * MAX_RANGES as Oid - 1;
        assert_eq!(cycle.ranges[MAX_RANGES - 2..], [after_close..1_000_000, 1_000_001..CYCLE_END]);
        let row = Object::OidCycle(cycle.clone()).encode().unwrap();
        assert_eq!(OidCycle::of_row(Some(&row)).unwrap(), cycle);
        assert_eq!(OidCycle::of_row(Some(&row[..20])).unwrap_err().code(), "XX001");
    }

    #[test]
    fn a_text_holds_no_oid() {
        let text = r#"20000 \" 30000 \"#.to_owned();
        let comment = Object::Comment { class: crate::class::ROLE, object: 40_000, sub: 0, text };
        let mut oids = Vec::new();
        add_oids_of_row(comment.key(0), &comment.encode().unwrap(), &mut oids);
        assert_eq!(oids, [crate::class::ROLE, 40_000]);
    }

    #[test]
    fn the_past_gets_no_rights_of_another_cycle() {
        let past = crate::PastCatalog::new(Default::default());
        let mut today = Catalog::default();
        assert!(past.with_rights_of(&today).is_ok());
        today.insert(Object::OidCycle(OidCycle::around(1, Vec::new())));
        assert_eq!(past.with_rights_of(&today).unwrap_err().code(), "72000");
        let mut pinned = crate::snapshot::pinned::PinnedCatalog::new(Default::default());
        assert_eq!(pinned.with_rights_of(&today).unwrap_err().code(), "72000");
    }
}
