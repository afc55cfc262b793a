//! COPY TO into the object store.

use std::io::Write;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::handoff::Supervisor;
use alluvium_base::store::Interrupt;
use alluvium_executor::copy::Compression;
use alluvium_executor::engine::ExportFile;
use alluvium_objects::{ObjectStore, Upload};
use alluvium_storage::object::ObjectError;

use crate::execution::pool::Pool;

/// The directory of the server's own store that COPY writes and reads.
pub(crate) const DIRECTORY: &str = "exports";

enum Compressor {
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Compressor {
    fn new(compression: Compression) -> std::io::Result<Option<Self>> {
        Ok(match compression {
            Compression::None => None,
            Compression::Gzip => Some(Self::Gzip(flate2::write::GzEncoder::new(Vec::new(), Default::default()))),
            Compression::Zstd => Some(Self::Zstd(zstd::Encoder::new(Vec::new(), zstd::DEFAULT_COMPRESSION_LEVEL)?)),
        })
    }

    /// Compresses more bytes, and returns the output that is ready.
    fn push(&mut self, bytes: &[u8]) -> std::io::Result<Vec<u8>> {
        match self {
            Self::Gzip(encoder) => encoder.write_all(bytes).map(|()| std::mem::take(encoder.get_mut())),
            Self::Zstd(encoder) => encoder.write_all(bytes).map(|()| std::mem::take(encoder.get_mut())),
        }
    }

    /// Returns the rest of the output.
    fn finish(self) -> std::io::Result<Vec<u8>> {
        match self {
            Self::Gzip(encoder) => encoder.finish(),
            Self::Zstd(encoder) => encoder.finish(),
        }
    }
}

fn not_compressed(error: std::io::Error) -> SqlError {
    SqlError::internal(format!("could not compress the file: {error}"))
}

/// An object that is being uploaded. It exists in the store only once it is finished.
pub(crate) struct ExportedObject {
    /// The upload, or `None` once it is finished.
    upload: Option<Upload>,
    compressor: Option<Compressor>,
    objects: ObjectStore,
    name: String,
    pool: Pool,
    interrupt: Arc<Interrupt>,
}

impl ExportedObject {
    /// Begins an object. 42602 for a name that could lead out of the store, or that stores would spell differently.
    pub(crate) fn begin(
        objects: &ObjectStore,
        name: &str,
        compression: Compression,
        pool: Pool,
        interrupt: Arc<Interrupt>,
    ) -> Result<Self> {
        let is_plain = |part: &str| {
            part.bytes().next().is_some_and(|first| first != b'.')
                && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-=".contains(&byte))
        };
        if !name.split('/').all(is_plain) {
            return Err(SqlError::new(SqlState::INVALID_NAME, format!("invalid object name \"{name}\""))
                .with_hint("Use letters, digits and . _ - = between slashes. No part may begin with a dot."));
        }
        let compressor = Compressor::new(compression).map_err(not_compressed)?;
        let upload = Some(objects.upload(name));
        let begun =
            ExportedObject { upload, compressor, objects: objects.clone(), name: name.to_owned(), pool, interrupt };
        begun.require_own_name()?;
        Ok(begun)
    }

    /// Fails with 42501 if a branch would replace an object that another writer has stored.
    fn require_own_name(&self) -> Result<()> {
        if self.pool.wait(&self.interrupt, self.objects.may_write(&self.name))?.map_err(failed)? {
            return Ok(());
        }
        let message = format!("a branch cannot replace object \"{}\", which it has not written", self.name);
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).with_hint("Give the object another name."))
    }
}

/// Returns the error 58030. The store's own message names its directory or address, so that message goes only to the
/// server log.
pub(crate) fn store_failed(message: &str, error: &ObjectError) -> SqlError {
    tracing::warn!(%error, "COPY {message}");
    SqlError::new(SqlState::IO_ERROR, message).with_hint("The server's log has the reason.")
}

fn failed(error: ObjectError) -> SqlError {
    store_failed("could not write to the object store", &error)
}

impl ExportFile for ExportedObject {
    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        let compressed = self.compressor.as_mut().map(|compressor| compressor.push(bytes));
        let compressed = compressed.transpose().map_err(not_compressed)?;
        let upload = self.upload.as_mut().expect("not finished yet");
        self.pool.wait(&self.interrupt, upload.write(compressed.as_deref().unwrap_or(bytes)))?.map_err(failed)
    }

    fn finish(&mut self) -> Result<()> {
        if let Some(compressor) = self.compressor.take() {
            self.write(&compressor.finish().map_err(not_compressed)?)?;
        }
        // The name may have been taken during the upload.
        self.require_own_name()?;
        let upload = self.upload.take().expect("not finished yet");
        self.pool.wait(&self.interrupt, upload.finish())?.map_err(failed)
    }
}

impl Drop for ExportedObject {
    fn drop(&mut self) {
        if let Some(upload) = self.upload.take() {
            self.pool.hand_off(&Supervisor::background(), upload.abort());
        }
    }
}
