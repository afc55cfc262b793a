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

/// A decoded change.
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
    /// The action that a publication must have to send it. It differs in the two halves of an update that has been split.
    pub cause: RowAction,
    pub description: Arc<Description>,
    /// Under REPLICA IDENTITY FULL the whole old row. Otherwise its key, with NULL in the other columns, if the table has a replica
    /// identity and the row is deleted or the key changes.
    pub old: Option<Vec<Value>>,
    /// Absent from a deletion.
    pub new: Option<Vec<Value>>,
    /// One result for each of the description's publications that has a row filter.
    pub filters: Vec<FilterResult>,
}

/// A column of a changed row.
#[derive(Clone, Debug)]
pub enum Value {
    Null,
    /// A value that is stored apart from its row, and that an update has not assigned.
    Unchanged,
    /// Never NULL.
    Datum(Datum),
}

/// Whether the two versions of a row pass a row filter. A version that does not exist does not pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FilterResult {
    pub old: bool,
    pub new: bool,
}
