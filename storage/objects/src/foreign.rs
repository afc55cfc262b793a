//! Reads of objects that other programs write, and may replace at any time.

use std::collections::BTreeSet;
use std::error::Error;
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;

use alluvium_storage::object::{ForeignObject, ObjectError};
use bytes::Bytes;
use futures::StreamExt;
use futures::future::{Either, ready};
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStoreExt};

use super::ObjectStore;
use crate::error::{list_error, read_error};

/// Converts the error of a lookup. In a local directory, a path below a file or a name that is too long counts as not
/// found. Every other error goes to `convert`.
fn lookup_failed(
    key: &str,
    error: object_store::Error,
    convert: fn(&str, object_store::Error) -> ObjectError,
) -> ObjectError {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    match causes.find_map(|cause| Some(cause.downcast_ref::<std::io::Error>()?.kind())) {
        Some(ErrorKind::NotADirectory | ErrorKind::InvalidFilename) => ObjectError::NotFound { key: key.to_owned() },
        _ => convert(key, error),
    }
}

impl ObjectStore {
    /// Lays this store over `lower`. The methods of this file then find the objects of both, and an object of this store hides the
    /// one with the same key in `lower`. Nothing is written to `lower`.
    pub fn over(self, lower: ObjectStore) -> ObjectStore {
        assert!(lower.lower.is_none(), "stores have at most two levels");
        ObjectStore { lower: Some(Arc::new(lower)), ..self }
    }

    /// The object with this key.
    pub async fn find(&self, key: &str) -> Result<ForeignObject, ObjectError> {
        match (self.find_here(key).await, &self.lower) {
            (Err(ObjectError::NotFound { .. }), Some(lower)) => lower.find_here(key).await,
            (found, _) => found,
        }
    }

    async fn find_here(&self, key: &str) -> Result<ForeignObject, ObjectError> {
        let path = self.path(key)?;
        let found =
            self.retry.run(|| async { self.inner.head(&path).await.map_err(|e| lookup_failed(key, e, read_error)) });
        let found = found.await?;
        Ok(ForeignObject::new(key.to_owned(), found.size, found.e_tag))
    }

    /// The objects below a prefix, in the store's order, one page at a time. A failed listing is not repeated.
    pub fn find_below(
        &self,
        below: &str,
    ) -> Result<BoxStream<'static, Result<ForeignObject, ObjectError>>, ObjectError> {
        let own = self.list_here(below)?;
        let Some(lower) = &self.lower else { return Ok(own) };
        let mut hidden = BTreeSet::new();
        let both = own.map(Either::Left).chain(lower.list_here(below)?.map(Either::Right));
        let shown = both.filter(move |found| {
            ready(match found {
                Either::Left(Ok(object)) => hidden.insert(object.key().to_owned()),
                Either::Right(Ok(object)) => !hidden.contains(object.key()),
                // A prefix that only one level has must not end the listing.
                Either::Left(Err(error)) | Either::Right(Err(error)) => !matches!(error, ObjectError::NotFound { .. }),
            })
        });
        Ok(shown.map(Either::into_inner).boxed())
    }

    fn list_here(&self, below: &str) -> Result<BoxStream<'static, Result<ForeignObject, ObjectError>>, ObjectError> {
        let path = self.path(below)?;
        let skip = self.prefix.parts().count();
        let below = below.to_owned();
        let found = self.inner.list(Some(&path)).map(move |object| -> Result<ForeignObject, ObjectError> {
            let object = object.map_err(|e| lookup_failed(&below, e, list_error))?;
            let key = object.location.parts().skip(skip).collect::<Path>().to_string();
            Ok(ForeignObject::new(key, object.size, object.e_tag))
        });
        Ok(found.boxed())
    }

    /// Up to `limit` objects below a prefix whose keys pass a test, ordered by key.
    pub async fn find_all(
        &self,
        below: &str,
        test: &(dyn Fn(&str) -> bool + Sync),
        limit: usize,
    ) -> Result<Vec<ForeignObject>, ObjectError> {
        let list = || async {
            let mut listed = self.find_below(below)?;
            let mut found = Vec::new();
            while found.len() < limit
                && let Some(object) = listed.next().await
            {
                let object = object?;
                if test(object.key()) {
                    found.push(object);
                }
            }
            found.sort_unstable_by(|a, b| a.key().cmp(b.key()));
            Ok(found)
        };
        self.retry.run(list).await
    }

    /// Reads exactly `range`, which is not empty. None if the object has been replaced.
    pub async fn read(&self, object: &ForeignObject, range: Range<u64>) -> Result<Option<Bytes>, ObjectError> {
        match (self.read_here(object, range.clone()).await, &self.lower) {
            (Err(ObjectError::NotFound { .. }), Some(lower)) => lower.read_here(object, range).await,
            (read, _) => read,
        }
    }

    async fn read_here(&self, object: &ForeignObject, range: Range<u64>) -> Result<Option<Bytes>, ObjectError> {
        let key = object.key();
        let path = self.path(key)?;
        let get = || async {
            let options = GetOptions { range: Some(GetRange::Bounded(range.clone())), ..Default::default() };
            let found = self.inner.get_opts(&path, options).await.map_err(|e| lookup_failed(key, e, read_error))?;
            if !object.is_same_version(found.meta.size, &found.meta.e_tag) || found.range != range {
                return Ok(None);
            }
            found.bytes().await.map(Some).map_err(|e| read_error(key, e))
        };
        self.retry.run(get).await
    }
}
