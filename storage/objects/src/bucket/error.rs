//! [`BucketError`]: the faults in the address or the credentials of a bucket.

use alluvium_storage::object::ObjectError;

use crate::S3CredentialsError;
use crate::error::with_cause;

/// The reason why a bucket cannot be opened. It never quotes the credentials.
#[derive(Debug, thiserror::Error)]
pub enum BucketError {
    /// The process has called [`crate::forbid_buckets`].
    #[error("a temporary server cannot use buckets")]
    Forbidden,
    /// The URL does not belong to a supported provider.
    #[error("the URL must begin with s3://, gs:// or az://")]
    UnknownScheme,
    /// The bucket name in the URL is empty.
    #[error("the URL needs a bucket, as in s3://bucket/prefix")]
    NoBucket,
    /// The bucket name or the region contains a forbidden character.
    #[error("the name of the bucket or region is invalid")]
    InvalidName,
    /// The prefix is not a valid object path.
    #[error(transparent)]
    InvalidPrefix(object_store::path::Error),
    /// An address has a part that could hold a password or a signature.
    #[error("the URL and the endpoint must not contain @, ? or #")]
    UnsafeAddress,
    /// The endpoint is not an HTTP address.
    #[error("the endpoint must be an http:// or https:// URL")]
    InvalidEndpoint,
    /// A region was given for a provider that takes none.
    #[error("only s3:// has a region")]
    UnexpectedRegion,
    /// The bucket needs credentials of its own.
    #[error("the credentials are missing")]
    NoCredentials,
    /// The credentials for Azure lack a field.
    #[error("the credentials have no {name}")]
    MissingField { name: &'static str },
    /// The client could not be built with the given credentials.
    #[error("the credentials are not {expected}, or the system has no CA certificates")]
    UnusableCredentials { expected: &'static str },
    /// The credentials file for S3 is invalid.
    #[error(transparent)]
    S3Credentials(#[from] S3CredentialsError),
    /// The client for S3 could not be built.
    #[error(transparent)]
    S3Client(ObjectError),
    /// The client could not be built from the environment of the process.
    #[error("{}", with_cause(.0))]
    Client(object_store::Error),
}
