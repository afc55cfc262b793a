//! Cursors of SQL and PL/pgSQL.

pub(crate) mod current_of;
pub(crate) mod cursor;
pub(crate) mod open_cursors;
pub(crate) mod rows;
