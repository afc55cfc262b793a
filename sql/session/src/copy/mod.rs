//! The COPY statement.

pub(crate) mod export;
pub(crate) mod from;
pub(crate) mod progress;
pub(crate) mod to;
