//! The changes of the [change feed](alluvium_base::store::ChangeFeed), and the descriptions of their tables.
//!
//! A [`Description`] is made from the catalog when a change is captured, so a [`ChangeReader`] needs no catalog. Values are stored as
//! in rows, because their text depends on the settings of the consumer. Row filters are evaluated at capture, and a [`Route`]
//! combines their results for the publications of one consumer.

mod all_tables;
mod codec;
mod ddl;
mod decodable;
mod describe;
mod description;
mod message_sizes;
mod reader;
mod route;

use std::sync::Arc;

use alluvium_types::Datum;
use bytes::Bytes;

pub use self::all_tables::new_tables_lock;
pub use self::codec::{RowChangeEncoder, encode_message, encode_truncate};
pub use self::ddl::DdlRow;
pub use self::description::{AncestorDescription, ColumnDescription, Description, Publishing, TableDescription};
pub use self::message_sizes::MessageSizes;
pub use self::reader::ChangeReader;
pub use self::route::Route;

/// A decoded change from the change feed.
#[derive(Clone, Debug)]
pub enum Change {
    Row(RowChange),
    /// One TRUNCATE statement, with the captured tables that it has emptied, partitioned ones included.
    Truncate {
        tables: Vec<Arc<Description>>,
        cascade: bool,
        restart_identity: bool,
    },
    /// A call of `pg_logical_emit_message`. Its commit tells whether it is transactional.
    Message {
        prefix: String,
        content: Bytes,
    },
}

/// The kind of a [`RowChange`]. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowAction {
    Insert = 1,
    Update = 2,
    Delete = 3,
}

/// The change of one row. Its rows have a value for each column of `description.table`.
#[derive(Clone, Debug)]
pub struct RowChange {
    pub action: RowAction,
    /// The action that a publication must include for this change to be sent. It differs from the change's own action
    /// in the two halves of a split update.
    pub cause: RowAction,
    pub description: Arc<Description>,
    /// The old row. Under REPLICA IDENTITY FULL it is complete. Otherwise it has the key and NULL in the other columns,
    /// and is present only if the table has a replica identity and the row is deleted or its key changes.
    pub old: Option<Vec<Value>>,
    /// The new row, or `None` for a deletion.
    pub new: Option<Vec<Value>>,
    /// One result for each of the description's publications that has a row filter.
    pub filters: Vec<FilterResult>,
}

/// A column of a changed row.
#[derive(Clone, Debug)]
pub enum Value {
    Null,
    /// An out-of-line value that the update has not assigned.
    Unchanged,
    /// A value that is not NULL.
    Datum(Datum),
}

/// Whether the two versions of a row pass a row filter. A version that does not exist does not pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FilterResult {
    pub old: bool,
    pub new: bool,
}
