//! COPY from and to files in the object store, and Parquet.

pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod parquet;
