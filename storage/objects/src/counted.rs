//! Metrics of requests to the object store. Each attempt counts, as it does on the provider's bill. Retries within the S3 client and
//! further pages of a listing are not visible here.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};

/// A store or an upload whose requests are counted.
#[derive(Debug)]
pub(super) struct Counted<T>(pub(super) T);

fn count<T>(operation: &'static str, answer: &Result<T>) {
    let outcome = match answer {
        Ok(_) => "ok",
        Err(Error::NotFound { .. }) => "not_found",
        Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => "conflict",
        Err(_) => "error",
    };
    metrics::counter!("alluvium_store_requests_total", "operation" => operation, "outcome" => outcome).increment(1);
}

fn count_transfer<T>(operation: &'static str, answer: &Result<T>, bytes: u64) {
    count(operation, answer);
    if answer.is_ok() {
        metrics::counter!("alluvium_store_bytes_total", "operation" => operation).increment(bytes);
    }
}

impl fmt::Display for Counted<Arc<dyn ObjectStore>> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[async_trait]
impl ObjectStore for Counted<Arc<dyn ObjectStore>> {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let bytes = payload.content_length() as u64;
        let answer = self.0.put_opts(location, payload, options).await;
        count_transfer("put", &answer, bytes);
        answer
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let answer = self.0.put_multipart_opts(location, options).await;
        count("put", &answer);
        Ok(Box::new(Counted(answer?)))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let answer = self.0.get_opts(location, options).await;
        count_transfer("get", &answer, answer.as_ref().map_or(0, |found| found.range.end - found.range.start));
        answer
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.0.delete_stream(locations).inspect(|answer| count("delete", answer)).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let first = StreamExt::into_future(self.0.list(prefix).fuse()).map(|(first, rest)| {
            match &first {
                Some(answer) => count("list", answer),
                None => count("list", &Ok(())),
            }
            futures::stream::iter(first).chain(rest)
        });
        first.flatten_stream().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let answer = self.0.list_with_delimiter(prefix).await;
        count("list", &answer);
        answer
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let answer = self.0.copy_opts(from, to, options).await;
        count("put", &answer);
        answer
    }
}

#[async_trait]
impl MultipartUpload for Counted<Box<dyn MultipartUpload>> {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let bytes = data.content_length() as u64;
        self.0.put_part(data).inspect(move |answer| count_transfer("put", answer, bytes)).boxed()
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let answer = self.0.complete().await;
        count("put", &answer);
        answer
    }

    async fn abort(&mut self) -> Result<()> {
        let answer = self.0.abort().await;
        count("delete", &answer);
        answer
    }
}
