//! [`Bucket`]: the address of a bucket of S3, Google Cloud Storage or Azure Blob Storage, with its credentials.
//!
//! A client with credentials of its own takes no setting from the environment, and asks no metadata service. No error quotes them.

mod error;
pub(super) mod listing;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use alluvium_storage::object::ObjectError;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{ClientOptions, RetryConfig};
use serde::{Deserialize, Serialize};

pub use self::error::BucketError;
use self::listing::LenientListings;
use super::{ObjectStore, RetryPolicy, S3Credentials, S3Options, s3};

type Client = Arc<dyn object_store::ObjectStore>;

/// The address and credentials of a bucket in S3, Google Cloud Storage or Azure Blob Storage. `Debug` shows only the
/// URL.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    /// `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`.
    pub url: String,
    /// The address of the service, unless it is the provider's.
    pub endpoint: Option<String>,
    /// The region, for S3 only.
    pub region: Option<String>,
    /// The text of a credentials file: Amazon's shared credentials with the profile `default`, the JSON key of a Google service
    /// account, or `AccountName=…;AccountKey=…` for Azure. `None`: the credentials of the process.
    pub credentials: Option<String>,
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Bucket").field("url", &self.url).finish_non_exhaustive()
    }
}

/// Whether a URL names a bucket, as opposed to a directory or memory.
pub fn is_bucket_url(url: &str) -> bool {
    matches!(url.split_once("://"), Some(("s3" | "gs" | "az", _)))
}

/// The bucket and the prefix in a URL without its scheme.
pub(super) fn split(rest: &str) -> Result<(&str, Path), BucketError> {
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    if bucket.is_empty() {
        return Err(BucketError::NoBucket);
    }
    Ok((bucket, Path::parse(prefix.trim_end_matches('/')).map_err(BucketError::InvalidPrefix)?))
}

pub(super) fn install_tls() {
    // Fails only if it is installed already.
    #[expect(
        deprecated,
        reason = "the provider with post-quantum key exchange would add a second cryptographic library"
    )]
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// Returns the retry settings of the `object_store` client. Its long default would hide an outage for minutes, and our
/// own policy retries anyway.
pub(super) fn client_retries() -> RetryConfig {
    RetryConfig { max_retries: 2, retry_timeout: Duration::from_secs(20), ..Default::default() }
}

impl Bucket {
    /// Opens the bucket as an object store of the database, without sending a request.
    pub fn open(&self, retry: RetryPolicy) -> Result<ObjectStore, ObjectError> {
        let (client, prefix) =
            self.client().map_err(|error| ObjectError::Url { url: self.url.clone(), reason: error.to_string() })?;
        Ok(ObjectStore::new(client, prefix, retry))
    }

    /// Opens the bucket to access the files of other programs. The bucket must have credentials. Its requests are not
    /// counted in the metrics of the database's store. An error gives the reason without the URL.
    pub fn open_foreign(&self, retry: RetryPolicy) -> Result<ObjectStore, BucketError> {
        if self.credentials.is_none() {
            return Err(BucketError::NoCredentials);
        }
        let (client, prefix) = self.client()?;
        Ok(ObjectStore { inner: client.clone(), ..ObjectStore::new(client, prefix, retry) })
    }

    fn client(&self) -> Result<(Client, Path), BucketError> {
        super::isolation::check()?;
        // Addresses are shown, so they must have no place for a password or a signature.
        if self.endpoint.iter().chain([&self.url]).any(|address| address.contains(['@', '?', '#'])) {
            return Err(BucketError::UnsafeAddress);
        }
        let is_http = |uri: http::Uri| matches!(uri.scheme_str(), Some("http" | "https"));
        if self.endpoint.as_ref().is_some_and(|endpoint| !endpoint.parse::<http::Uri>().is_ok_and(is_http)) {
            return Err(BucketError::InvalidEndpoint);
        }
        let parts = self.url.split_once("://").filter(|_| is_bucket_url(&self.url));
        let (scheme, rest) = parts.ok_or(BucketError::UnknownScheme)?;
        let (name, prefix) = split(rest)?;
        let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !is_plain(name) || !self.region.as_deref().is_none_or(is_plain) {
            return Err(BucketError::InvalidName);
        }
        install_tls();
        let client = match scheme {
            "s3" => self.amazon(name)?,
            _ if self.region.is_some() => return Err(BucketError::UnexpectedRegion),
            "gs" => self.google(name)?,
            _ => self.azure(name)?,
        };
        Ok((client, prefix))
    }

    fn amazon(&self, name: &str) -> Result<Client, BucketError> {
        let credentials = self.credentials.as_ref().map(|text| S3Credentials::parse(text, "default")).transpose()?;
        let base = if credentials.is_some() { AmazonS3Builder::new() } else { AmazonS3Builder::from_env() };
        let endpoint = self.endpoint.clone();
        let region = self.region.clone();
        let options = S3Options { endpoint, region, credentials, request_timeout: None };
        Ok(Arc::new(s3::open(base, &self.url, name, &options).map_err(BucketError::S3Client)?))
    }

    fn google(&self, name: &str) -> Result<Client, BucketError> {
        let mut builder = match &self.credentials {
            Some(key) => GoogleCloudStorageBuilder::new().with_service_account_key(key),
            None => GoogleCloudStorageBuilder::from_env(),
        };
        if let Some(endpoint) = &self.endpoint {
            builder = builder.with_base_url(endpoint).with_client_options(self.client_options(endpoint));
        }
        // Bulk deletion needs Google's JSON API, which compatible services lack. All other requests use the XML API.
        builder = builder.with_disable_bulk_delete(true);
        let built =
            builder.with_bucket_name(name).with_http_connector(LenientListings).with_retry(client_retries()).build();
        Ok(Arc::new(built.map_err(|error| self.safe_error(error, "the JSON key of a service account"))?))
    }

    fn azure(&self, name: &str) -> Result<Client, BucketError> {
        let mut builder = match &self.credentials {
            Some(text) => {
                let field = |name: &'static str| {
                    let mut fields = text.split([';', '\n']).filter_map(|field| field.split_once('='));
                    let found = fields.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim().to_owned());
                    found.ok_or(BucketError::MissingField { name })
                };
                MicrosoftAzureBuilder::new()
                    .with_credential_type("access_key")
                    .with_account(field("AccountName")?)
                    .with_access_key(field("AccountKey")?)
            }
            None => MicrosoftAzureBuilder::from_env(),
        };
        if let Some(endpoint) = &self.endpoint {
            builder = builder.with_endpoint(endpoint.clone()).with_client_options(self.client_options(endpoint));
        }
        let built =
            builder.with_container_name(name).with_http_connector(LenientListings).with_retry(client_retries()).build();
        Ok(Arc::new(built.map_err(|error| self.safe_error(error, "AccountName=…;AccountKey=…"))?))
    }

    fn client_options(&self, endpoint: &str) -> ClientOptions {
        let is_plain = endpoint.starts_with("http://");
        ClientOptions::new()
            .with_allow_http(is_plain)
            .with_no_system_certificates(is_plain && self.credentials.is_some())
    }

    /// Returns an error that is safe to show. The client's own message may quote the credentials.
    fn safe_error(&self, error: object_store::Error, expected: &'static str) -> BucketError {
        match self.credentials {
            Some(_) => BucketError::UnusableCredentials { expected },
            None => BucketError::Client(error),
        }
    }
}
