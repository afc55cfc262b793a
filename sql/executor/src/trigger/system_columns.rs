//! The system columns of a trigger's OLD and NEW.

use alluvium_base::error::Result;
use alluvium_storage::row::RowVersion;
use alluvium_types::functions::split_locator;
use alluvium_types::{DataType, Datum, INVALID_TID, tid_of_row};
use bytes::Bytes;

use super::TriggerCall;

/// For OLD and NEW, the row's key followed by its version. NULL for a row that is not stored, such as NEW before its write.
#[derive(Default)]
pub struct RowLocators(pub(crate) [Datum; 2]);

/// The key and the version of a stored row.
type Stored<'a> = (&'a [u8], RowVersion);

impl RowLocators {
    pub(crate) fn new(old: Option<Stored<'_>>, new: Option<Stored<'_>>) -> Self {
        Self([old, new].map(Self::of))
    }

    /// Encodes a row's key and version as one datum.
    pub(crate) fn of(row: Option<Stored<'_>>) -> Datum {
        let Some((key, version)) = row else { return Datum::Null };
        let mut bytes = Vec::with_capacity(key.len() + RowVersion::BYTES);
        bytes.extend_from_slice(key);
        version.encode(&mut bytes);
        Datum::Bytea(bytes.into())
    }
}

/// The system columns that OLD and NEW have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SystemColumn {
    TableOid,
    Ctid,
    Xmin,
}

impl SystemColumn {
    /// All system columns, each with its name and type.
    pub const ALL: [(Self, &str, DataType); 3] = [
        (Self::TableOid, "tableoid", DataType::OID),
        (Self::Ctid, "ctid", DataType::TID),
        (Self::Xmin, "xmin", DataType::XID),
    ];
}

impl TriggerCall<'_> {
    /// A system column of NEW or OLD; NULL if the event lacks that row. A row that is not stored has the invalid `ctid`, and zeros.
    pub fn system_column(&self, column: SystemColumn, of_new: bool) -> Result<Datum> {
        if [self.old, self.new][usize::from(of_new)].is_none() {
            return Ok(Datum::Null);
        }
        let Datum::Bytea(locator) = &self.locators.0[usize::from(of_new)] else {
            let is_position = column == SystemColumn::Ctid;
            return Ok(if is_position { Datum::Bytea(Bytes::from_static(&INVALID_TID)) } else { Datum::Oid(0) });
        };
        let (key, version) = split_locator(locator)?;
        Ok(match column {
            SystemColumn::TableOid => Datum::Oid(self.table.oid),
            SystemColumn::Ctid => Datum::Bytea(tid_of_row(key, self.table.tid_scheme(), version.revision)),
            SystemColumn::Xmin => Datum::Oid(version.writer),
        })
    }
}
