//! Signed writes, by which one writer shares a bucket with others and replaces only its own objects.
//!
//! The signature is an entry of the object's metadata, so any other write of the key removes it.

use std::sync::Arc;

use alluvium_storage::object::ObjectError;
use bytes::Bytes;
use object_store::{Attribute, Attributes, GetOptions, PutMode, PutOptions, PutPayload};

use super::ObjectStore;
use crate::error::{read_error, write_error};

/// The name of the metadata entry. Azure allows only identifiers.
const SIGNATURE: &str = "alluviumbranch";

impl ObjectStore {
    /// Signs the objects of [`ObjectStore::upload`] with the name of a branch. A local directory cannot store signatures.
    pub fn signed_by(self, branch: &str) -> ObjectStore {
        // The value travels in an HTTP header.
        let escaped = branch.as_bytes().escape_ascii().to_string().replace(' ', "\\x20");
        ObjectStore { signature: Some(Arc::from(escaped)), ..self }
    }

    /// Returns false if this store signs its writes, and the key has an object without that signature.
    pub async fn may_write(&self, key: &str) -> Result<bool, ObjectError> {
        let Some(signature) = &self.signature else { return Ok(true) };
        let path = self.path(key)?;
        let head = || async {
            let options = GetOptions { head: true, ..Default::default() };
            self.inner.get_opts(&path, options).await.map(|found| found.attributes).map_err(|e| read_error(key, e))
        };
        match self.retry.run(head).await {
            Ok(found) => Ok(found.get(&Attribute::Metadata(SIGNATURE.into())).is_some_and(|by| **by == **signature)),
            Err(ObjectError::NotFound { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Returns the metadata of an uploaded object.
    pub(crate) fn attributes(&self) -> Attributes {
        let entry = |signature: &Arc<str>| (Attribute::Metadata(SIGNATURE.into()), signature.to_string());
        self.signature.iter().map(entry).collect()
    }

    /// Writes a whole object with the signature. The first attempt is conditional, because another writer may have just taken the key.
    pub(crate) async fn put_signed(&self, key: &str, bytes: Bytes) -> Result<(), ObjectError> {
        let path = &self.path(key)?;
        let payload = &PutPayload::from_bytes(self.seal(key, bytes).await?);
        let put = |mode| async move {
            let options = PutOptions { mode, attributes: self.attributes(), ..Default::default() };
            self.inner.put_opts(path, payload.clone(), options).await.map(drop)
        };
        let attempt = || async {
            let outcome = put(PutMode::Create).await;
            let is_taken = matches!(outcome, Err(object_store::Error::AlreadyExists { .. }));
            let outcome = if is_taken && self.may_write(key).await? { put(PutMode::Overwrite).await } else { outcome };
            outcome.map_err(|e| write_error(key, e))
        };
        self.retry.run(attempt).await
    }
}
