//! Object store options, and the check of the store at startup.

use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use alluvium_directory::DirectoryError;
use alluvium_objects::{Bucket, ObjectStore, ProbeError, S3Credentials, S3Options, create_bucket, is_bucket_url};
use alluvium_pageserver::cluster::agent::StoreCheck;
use alluvium_process::{CommandError, Context, command_error, shell};
use clap::Args;
use futures::future::BoxFuture;

use super::encryption::EncryptionArguments;

/// Attempts of [`S3Arguments::check_in_background`], and the pause between them.
const CHECKS: (usize, Duration) = (120, Duration::from_secs(5));

/// The time after which a store that has not passed its check counts as unavailable. The process then starts without
/// it.
const CHECKED_WITHIN: Duration = Duration::from_secs(2);
/// The interval between checks of an unavailable store.
const CHECK_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// The failure of a store's check.
struct Unusable {
    reason: CommandError,
    /// The store has not answered, so a later check may pass.
    is_transient: bool,
}

impl From<CommandError> for Unusable {
    fn from(reason: CommandError) -> Unusable {
        Unusable { reason, is_transient: false }
    }
}

/// Where the object store is.
#[derive(Args)]
pub struct StoreArguments {
    /// Object store: file:///directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix. Settings without an
    /// option come from the AWS_*, GOOGLE_* or AZURE_* environment variables.
    #[arg(long, env = "ALLUVIUM_STORE")]
    pub store: String,

    #[command(flatten)]
    pub s3: S3Arguments,
}

/// How a bucket is reached, and the key of its content.
#[derive(Args, Clone)]
pub struct S3Arguments {
    /// Endpoint of a store other than the provider's: https://host:port, or http://host:port within a trusted network.
    #[arg(long, env = "ALLUVIUM_STORE_ENDPOINT", global = true)]
    pub store_endpoint: Option<String>,

    /// Region of the bucket.
    #[arg(long, env = "ALLUVIUM_STORE_REGION", global = true)]
    pub store_region: Option<String>,

    /// File with credentials. For s3://, an AWS shared credentials file, whose profile AWS_PROFILE selects. For gs://, the JSON key
    /// of a service account. For az://, a connection string with the account's name and key.
    #[arg(long, env = "ALLUVIUM_STORE_CREDENTIALS", global = true)]
    pub store_credentials: Option<PathBuf>,

    #[command(flatten)]
    pub encryption: EncryptionArguments,
}

impl StoreArguments {
    /// Opens the store. A bucket is refused unless it honours conditional PUT.
    pub async fn open(&self) -> Result<ObjectStore, CommandError> {
        self.s3.open_checked(&self.store).await
    }

    /// Opens a store that may be unavailable, and also returns its pending check. The store must not be used before
    /// that check has passed.
    pub async fn open_through_outage(&self) -> Result<(ObjectStore, StoreCheck), CommandError> {
        let store = self.s3.open(&self.store)?;
        let check = self.s3.clone().check_when_reachable(self.store.clone(), store.clone());
        let mut check: StoreCheck =
            Box::pin(async { check.await.map_err(|error| DirectoryError::Refused(error.to_string())) });
        if let Ok(outcome) = tokio::time::timeout(CHECKED_WITHIN, &mut check).await {
            outcome?;
            check = Box::pin(std::future::ready(Ok(())));
        }
        Ok((store, check))
    }
}

/// Returns a random key under which to test conditional PUT, if the store needs that test.
pub fn probe_key(url: &str) -> Option<String> {
    #[expect(clippy::disallowed_methods, reason = "a key that nobody else uses")]
    is_bucket_url(url).then(|| format!("probe/{:032x}", rand::random::<u128>()))
}

impl S3Arguments {
    /// Opens a store without sending any request. Call this within a tokio runtime.
    pub fn open(&self, url: &str) -> Result<ObjectStore, CommandError> {
        self.encryption.protect(url, self.connect(url)?)
    }

    fn connect(&self, url: &str) -> Result<ObjectStore, CommandError> {
        let cannot_open = |error| command_error!("cannot open the object store: {error}");
        if !url.starts_with("s3://") {
            return match is_bucket_url(url) {
                true => self.bucket(url)?.open(shell::retry_policy()).map_err(cannot_open),
                false => ObjectStore::open(url, shell::retry_policy()).map_err(cannot_open),
            };
        }
        let options = self.options()?;
        if options.credentials.is_none() && !finds_credentials() {
            return Err(command_error!(
                "there are no credentials for {url}: set --store-credentials, or AWS_ACCESS_KEY_ID and \
                 AWS_SECRET_ACCESS_KEY"
            ));
        }
        ObjectStore::open_with(url, &options, shell::retry_policy()).map_err(cannot_open)
    }

    /// Opens a store that is to be written. It is refused unless the key is right and, in a bucket, conditional PUT is honoured.
    pub async fn open_checked(&self, url: &str) -> Result<ObjectStore, CommandError> {
        let store = self.open(url)?;
        self.check(url, &store).await.map(|()| store).map_err(|unusable| unusable.reason)
    }

    /// Runs the check of `open_checked` in the background, for a process that must start even if the store is
    /// unavailable. A failure is logged as a warning.
    pub fn check_in_background(&self, url: &str, store: ObjectStore) {
        let s3 = self.clone();
        let url = url.to_owned();
        tokio::spawn(async move {
            for _ in 0..CHECKS.0 {
                let Err(Unusable { reason, .. }) = s3.check(&url, &store).await else { return };
                tracing::warn!("{reason}");
                tokio::time::sleep(CHECKS.1).await;
            }
        });
    }

    /// Repeats the check until the store answers.
    async fn check_when_reachable(self, url: String, store: ObjectStore) -> Result<(), CommandError> {
        loop {
            match self.check(&url, &store).await {
                Err(Unusable { reason, is_transient: true }) => {
                    tracing::warn!(error = %reason, "waiting for the object store")
                }
                outcome => return outcome.map_err(|unusable| unusable.reason),
            }
            tokio::time::sleep(CHECK_AGAIN_AFTER).await;
        }
    }

    fn check<'a>(&'a self, url: &'a str, store: &'a ObjectStore) -> BoxFuture<'a, Result<(), Unusable>> {
        Box::pin(async move {
            let Some(key) = probe_key(url) else {
                let checked = store.check_key().await;
                return checked.map_err(|error| Unusable { is_transient: error.is_transient(), reason: error.into() });
            };
            let lacks_bucket = |error: &ProbeError| {
                ["NoSuchBucket", "ContainerNotFound"].iter().any(|code| error.to_string().contains(code))
            };
            let mut outcome = store.probe(&key).await;
            // A missing bucket is created only on a self-hosted store. On Amazon S3 the account's owner creates it.
            if url.starts_with("s3://") && self.store_endpoint.is_some() && outcome.as_ref().is_err_and(lacks_bucket) {
                create_bucket(url, &self.options()?)
                    .await
                    .with_context(|| format!("the bucket of {url} does not exist, and cannot be created"))?;
                tracing::info!("created the bucket of {url}");
                outcome = store.probe(&key).await;
            }
            outcome.map_err(|error| match lacks_bucket(&error) {
                true => command_error!("the bucket of {url} does not exist: create it first").into(),
                false => Unusable {
                    reason: command_error!("the object store {url} cannot be used: {error}"),
                    is_transient: matches!(&error, ProbeError::Object(error) if error.is_transient()),
                },
            })
        })
    }

    fn bucket(&self, url: &str) -> Result<Bucket, CommandError> {
        Ok(Bucket {
            url: url.to_owned(),
            endpoint: self.store_endpoint.clone(),
            region: self.store_region.clone(),
            credentials: self.store_credentials.as_deref().map(read_credentials).transpose()?,
        })
    }

    fn options(&self) -> Result<S3Options, CommandError> {
        Ok(S3Options {
            endpoint: self.store_endpoint.clone(),
            region: self.store_region.clone(),
            credentials: self.credentials()?,
            request_timeout: None,
        })
    }

    fn credentials(&self) -> Result<Option<S3Credentials>, CommandError> {
        let Some(path) = &self.store_credentials else { return Ok(None) };
        let text = read_credentials(path)?;
        let profile = std::env::var("AWS_PROFILE").unwrap_or_else(|_| "default".to_owned());
        S3Credentials::parse(&text, &profile).map(Some).context(path.display())
    }
}

/// The text of a credentials file.
pub fn read_credentials(path: &Path) -> Result<String, CommandError> {
    alluvium_base::text_file::read(path).with_context(|| format!("cannot read the credentials in {}", path.display()))
}

/// The environment variables through which Amazon's tools find credentials. Any one of them is accepted here, and a bad
/// value is reported when it is used.
const CREDENTIAL_VARIABLES: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_SKIP_SIGNATURE",
];

/// Whether there are credentials in the environment, or a service that hands them to Amazon's virtual machines. Without
/// either, the client asks for that service for almost a minute before it fails.
fn finds_credentials() -> bool {
    let service = SocketAddr::from(([169, 254, 169, 254], 80));
    CREDENTIAL_VARIABLES.iter().any(|name| std::env::var_os(name).is_some())
        || std::env::var_os("AWS_METADATA_ENDPOINT").is_some()
        || TcpStream::connect_timeout(&service, Duration::from_secs(1)).is_ok()
}
