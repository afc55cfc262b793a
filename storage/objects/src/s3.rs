//! Opening a bucket of an S3-compatible store: its address and credentials.

use std::time::Duration;

use alluvium_storage::object::ObjectError;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::client::{HttpConnector, HttpError, HttpRequestBody, ReqwestConnector};
use object_store::path::Path;
use object_store::signer::Signer;
use object_store::{ClientConfigKey, ClientOptions};

use super::bucket::listing::LenientListings;
use super::bucket::{client_retries, install_tls};
use super::error::with_cause;

/// The validity period of the signed request that creates a bucket.
const SIGNED_FOR: Duration = Duration::from_secs(60);

/// Options that are not part of the URL. What is not set here comes from the `AWS_*` environment variables.
#[derive(Clone, Debug, Default)]
pub struct S3Options {
    /// `http://host:port` or `https://host:port` of a store other than Amazon's.
    pub endpoint: Option<String>,
    /// The bucket's region.
    pub region: Option<String>,
    pub credentials: Option<S3Credentials>,
    /// The timeout of a request, including its body. A request that times out is retried as after any failure. The
    /// default is 30 seconds.
    pub request_timeout: Option<Duration>,
}

/// The default request timeout. It is long enough for the largest object on a slow connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A key and its secret. `Debug` does not show the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct S3Credentials {
    /// The public part of the credentials.
    pub access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
}

impl std::fmt::Debug for S3Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("S3Credentials").field("access_key_id", &self.access_key_id).finish_non_exhaustive()
    }
}

/// A fault in a shared credentials file. It never quotes a value.
#[derive(Debug, thiserror::Error)]
pub enum S3CredentialsError {
    /// A line is neither a section heading, a setting nor a comment.
    #[error("line {number} is not of the form name = value")]
    InvalidLine { number: usize },
    /// The file lacks the requested profile.
    #[error("the S3 credentials file has no section [{profile}]")]
    MissingProfile { profile: String },
    /// The profile lacks a required setting.
    #[error("section [{profile}] has no {name}")]
    MissingSetting { profile: String, name: &'static str },
    /// A value of the profile contains a control character.
    #[error("section [{profile}] has a control character")]
    ControlCharacter { profile: String },
}

impl S3Credentials {
    /// Reads the text of a shared credentials file, as Amazon's tools use it: `[profile]` sections with
    /// `aws_access_key_id`, `aws_secret_access_key` and perhaps `aws_session_token`. The error says what is missing.
    pub fn parse(text: &str, profile: &str) -> Result<S3Credentials, S3CredentialsError> {
        let mut inside = false;
        let mut seen = false;
        let mut key = None;
        let mut secret = None;
        let mut session_token = None;
        for (number, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
                inside = name.trim() == profile;
                seen |= inside;
                continue;
            }
            // The line itself may hold a secret: it is not shown.
            let (name, value) = line.split_once('=').ok_or(S3CredentialsError::InvalidLine { number: number + 1 })?;
            let value = value.trim().to_owned();
            match name.trim() {
                _ if !inside => {}
                "aws_access_key_id" => key = Some(value),
                "aws_secret_access_key" => secret = Some(value),
                "aws_session_token" => session_token = Some(value),
                _ => {}
            }
        }
        if !seen {
            return Err(S3CredentialsError::MissingProfile { profile: profile.to_owned() });
        }
        let missing = |name| S3CredentialsError::MissingSetting { profile: profile.to_owned(), name };
        if [&key, &secret, &session_token].into_iter().flatten().any(|value| value.contains(char::is_control)) {
            return Err(S3CredentialsError::ControlCharacter { profile: profile.to_owned() });
        }
        Ok(S3Credentials {
            access_key_id: key.ok_or_else(|| missing("aws_access_key_id"))?,
            secret_access_key: secret.ok_or_else(|| missing("aws_secret_access_key"))?,
            session_token,
        })
    }
}

/// A client of a bucket. `base` has the settings that `options` does not give.
pub(super) fn open(
    base: AmazonS3Builder,
    url: &str,
    bucket: &str,
    options: &S3Options,
) -> Result<AmazonS3, ObjectError> {
    super::isolation::check().map_err(|error| ObjectError::Url { url: url.to_owned(), reason: error.to_string() })?;
    install_tls();
    let timeout = format!("{}ms", options.request_timeout.unwrap_or(REQUEST_TIMEOUT).as_millis());
    let mut builder = base
        .with_bucket_name(bucket)
        .with_http_connector(LenientListings)
        .with_retry(client_retries())
        .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), timeout);
    if let Some(endpoint) = &options.endpoint {
        // Asked for by its scheme: inside a trusted network a store need not have TLS.
        let plain = endpoint.starts_with("http://");
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint).with_allow_http(plain);
    }
    if let Some(region) = &options.region {
        builder = builder.with_region(region);
    }
    if let Some(credentials) = &options.credentials {
        builder = builder
            .with_access_key_id(&credentials.access_key_id)
            .with_secret_access_key(&credentials.secret_access_key);
        if let Some(token) = &credentials.session_token {
            builder = builder.with_token(token);
        }
    }
    // Loading the system's root certificates fails if it has none. Other sources of credentials may need them.
    let endpoints = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
    let endpoint = endpoints.iter().find_map(|key| builder.get_config_value(key));
    let is_plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
    // TLS protects the body already, and a signature of it costs a pass of SHA-256. A bucket's policy may still demand one.
    if !is_plain && std::env::var_os("AWS_UNSIGNED_PAYLOAD").is_none() {
        builder = builder.with_unsigned_payload(true);
    }
    if is_plain && builder.get_config_value(&AmazonS3ConfigKey::AccessKeyId).is_some() {
        builder = builder.with_config(AmazonS3ConfigKey::Client(ClientConfigKey::NoSystemCertificates), "true");
    }
    builder.build().map_err(|error| ObjectError::Url { url: url.to_owned(), reason: with_cause(&error) })
}

/// The reason why a bucket could not be created.
#[derive(Debug, thiserror::Error)]
pub enum CreateBucketError {
    /// The URL is not that of an S3 bucket.
    #[error("{url} names no bucket")]
    NoBucket { url: String },
    /// The store could not be opened.
    #[error("{0}")]
    Open(ObjectError),
    /// The request could not be signed.
    #[error("{0}")]
    Signing(object_store::Error),
    /// The HTTP client could not be built.
    #[error("{0}")]
    Client(object_store::Error),
    /// The signed address does not form a valid request.
    #[error("{0}")]
    Request(http::Error),
    /// The request received no response.
    #[error("{0}")]
    Transport(HttpError),
    /// The store refused the request.
    #[error("HTTP {status}")]
    Refused { status: http::StatusCode },
}

/// Creates the bucket of a self-hosted store: one with its own endpoint.
pub async fn create_bucket(url: &str, options: &S3Options) -> Result<(), CreateBucketError> {
    let bucket = url.strip_prefix("s3://").and_then(|rest| rest.split('/').next()).filter(|bucket| !bucket.is_empty());
    let bucket = bucket.ok_or_else(|| CreateBucketError::NoBucket { url: url.to_owned() })?;
    let store = open(AmazonS3Builder::from_env(), url, bucket, options).map_err(CreateBucketError::Open)?;
    // `object_store` knows objects only. The bucket itself is at the address of an object without a name.
    let signed = store.signed_url(http::Method::PUT, &Path::default(), SIGNED_FOR).await;
    let signed = signed.map_err(CreateBucketError::Signing)?;
    let options = ClientOptions::new().with_allow_http(true).with_no_system_certificates(signed.scheme() == "http");
    let client = ReqwestConnector::default().connect(&options);
    let client = client.map_err(CreateBucketError::Client)?;
    let request = http::Request::put(signed.as_str()).body(HttpRequestBody::empty());
    let answer = client.execute(request.map_err(CreateBucketError::Request)?).await;
    let status = answer.map_err(CreateBucketError::Transport)?.status();
    // Another process may have been faster.
    if status.is_success() || status == http::StatusCode::CONFLICT {
        Ok(())
    } else {
        Err(CreateBucketError::Refused { status })
    }
}
