//! The store of backups that the command line names, and the service of the admin API that works on it.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use alluvium_backup::{BackupError, BackupStore, Backups, Inspector, Renewal, Service, Stores};
use alluvium_cluster::check_address;
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_objects::rotation::Rotation;
use alluvium_process::cluster::Cluster;
use alluvium_process::shell::renewal;
use alluvium_process::{CommandError, command_error, http, size};
use async_trait::async_trait;
use clap::Args;

use super::backup_key::KeyCheck;
use super::store::S3Arguments;

/// Longest text of a standby's metrics.
const MAX_METRICS_BYTES: usize = 4 << 20;

/// How the store of backups is reached, where that differs from the database's store.
#[derive(Args, Clone)]
pub struct BackupS3Arguments {
    /// Endpoint of the backup store; empty for the provider's own. Default: --store-endpoint.
    #[arg(long, env = "ALLUVIUM_BACKUP_ENDPOINT", global = true)]
    backup_endpoint: Option<String>,

    /// S3 region of the backup store; empty for none. Default: --store-region.
    #[arg(long, env = "ALLUVIUM_BACKUP_REGION", global = true)]
    backup_region: Option<String>,

    /// File with the credentials for the backup store. Default: --store-credentials.
    #[arg(long, env = "ALLUVIUM_BACKUP_CREDENTIALS", global = true)]
    backup_credentials: Option<PathBuf>,
}

impl BackupS3Arguments {
    /// Returns these options, with the missing ones taken from the database's store.
    pub fn or(&self, store: &S3Arguments) -> S3Arguments {
        let either = |own: &Option<String>, other: &Option<String>| {
            own.clone().or(other.clone()).filter(|text| !text.is_empty())
        };
        S3Arguments {
            store_endpoint: either(&self.backup_endpoint, &store.store_endpoint),
            store_region: either(&self.backup_region, &store.store_region),
            store_credentials: self.backup_credentials.clone().or_else(|| store.store_credentials.clone()),
            encryption: store.encryption.clone(),
        }
    }
}

/// Where backups go, and how long they stay.
#[derive(Args)]
pub struct BackupTarget {
    /// Backup store: file:///directory, or a bucket at s3://, gs:// or az://. It must be empty initially, and be used by this database only.
    #[arg(long, env = "ALLUVIUM_BACKUP_TO", global = true)]
    backup_to: Option<String>,

    /// First retention of a database that has none, such as 30d; otherwise its first backup sets 7d. It has no effect later:
    /// `alluvium ctl backup retention` changes the stored value.
    #[arg(long, env = "ALLUVIUM_BACKUP_RETENTION", value_parser = size::parse_duration, global = true)]
    pub backup_retention: Option<Duration>,

    #[command(flatten)]
    pub s3: BackupS3Arguments,
}

/// The backups of a server.
#[derive(Args)]
pub struct BackupArguments {
    #[command(flatten)]
    pub target: BackupTarget,

    /// Back up every recovery point as soon as it is archived. The newest backup and one of each hour are kept.
    #[arg(long, env = "ALLUVIUM_BACKUP_CONTINUOUS")]
    backup_continuous: bool,

    /// Interval at which the newest backup is verified, which reads all of it; 0s for never.
    #[arg(long, env = "ALLUVIUM_BACKUP_VERIFY_EVERY", default_value = "24h", value_parser = size::parse_duration)]
    backup_verify_every: Duration,

    /// Without --backup-continuous: age at which the newest backup is a problem; 0s for none.
    #[arg(long, env = "ALLUVIUM_BACKUP_MAX_AGE", default_value = "26h", value_parser = size::parse_duration)]
    backup_max_age: Duration,

    /// Admin addresses (host:port,host:port) of the regional standbys. One that is behind is then a problem of the cluster.
    #[arg(long, env = "ALLUVIUM_STANDBY_ADDRESS", value_delimiter = ',', value_parser = check_address)]
    standby_address: Vec<String>,
}

/// Opens a backup store for reading, without sending any request.
pub fn open_backups(s3: &S3Arguments, url: &str) -> Result<BackupStore, CommandError> {
    Ok(BackupStore::new(s3.open(url)?, renewal().archive))
}

impl BackupTarget {
    /// The URL of the store, if one is named. An empty variable names none.
    pub fn url(&self) -> Option<&str> {
        self.backup_to.as_deref().filter(|url| !url.is_empty())
    }
}

impl BackupArguments {
    /// Starts the backup service of a process that knows the database's `stores`. A continuous backup starts at once.
    /// An unavailable backup store does not prevent the process from starting.
    pub fn serve(
        &self,
        log: Arc<dyn LogClient>,
        metadata: Arc<dyn MetadataClient>,
        stores: Option<Stores>,
        store_s3: &S3Arguments,
        cluster: Option<Cluster>,
    ) -> Result<Arc<Service>, CommandError> {
        let Some(url) = self.target.url() else {
            if !self.standby_address.is_empty() {
                return Err(command_error!("--standby-address needs --backup-to"));
            }
            return match self.backup_continuous {
                true => Err(command_error!("--backup-continuous needs --backup-to")),
                false => {
                    Ok(Service::new(log, metadata, stores, None, Arc::new(ChildInspector { backups: None, cluster })))
                }
            };
        };
        if stores.is_none() {
            return Err(command_error!("--backup-to needs --store, the store that is backed up"));
        }
        let s3 = self.target.s3.or(store_s3);
        let store = open_backups(&s3, url)?;
        s3.check_in_background(url, store.objects().clone());
        let key_check = KeyCheck::new(s3.encryption.clone(), url, store.objects().clone());
        let backups = Backups {
            url: url.to_owned(),
            store,
            initial_retention: self.target.backup_retention,
            is_continuous: self.backup_continuous,
            verify_every: Some(self.backup_verify_every).filter(|interval| !interval.is_zero()),
            max_age: Some(self.backup_max_age).filter(|age| !age.is_zero()),
            standbys: self.standby_address.clone(),
        };
        let inspector = ChildInspector { backups: Some((url.to_owned(), s3, key_check)), cluster };
        let service = Service::new(log, metadata, stores, Some(backups), Arc::new(inspector));
        tokio::spawn(service.clone().run());
        Ok(service)
    }
}

/// Opens backups in a child process, which reads the key anew, and whose tiers share neither memory nor metrics with this one's.
struct ChildInspector {
    backups: Option<(String, S3Arguments, KeyCheck)>,
    /// The cluster of the log service, or `None` if the log runs in this process.
    cluster: Option<Cluster>,
}

#[async_trait]
impl Inspector for ChildInspector {
    async fn confirm_no_leader(&self) -> Result<(), BackupError> {
        let is_own =
            || "the log service runs in this process: stop it, and run `alluvium ctl disaster-recovery`".to_owned();
        let cluster = self.cluster.as_ref().ok_or_else(is_own).map_err(BackupError::Refused)?;
        cluster.confirm_no_leader(false).await.map_err(|error| BackupError::Refused(error.to_string()))
    }

    async fn inspect(&self, id: u64, rotation: Rotation) -> Result<(), BackupError> {
        let failed =
            |error: std::io::Error| BackupError::Unavailable(format!("cannot run the backup verification: {error}"));
        let (url, s3, _) = self.backups.as_ref().expect("only a service with a store of backups verifies");
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.args(["ctl", "backup", "verify", &id.to_string(), "--backup-to", url, "--only-open"]);
        command.args([rotation.cycle, rotation.first, rotation.count].map(|number| number.to_string()));
        command.args(["--backup-endpoint", s3.store_endpoint.as_deref().unwrap_or_default()]);
        command.args(["--backup-region", s3.store_region.as_deref().unwrap_or_default()]);
        if let Some(path) = &s3.store_credentials {
            command.arg("--backup-credentials").arg(path);
        }
        s3.encryption.pass_to(&mut command);
        command.env("ALLUVIUM_LOG", "off");
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().map_err(failed)?;
        // The child ends when its input closes. That happens when this future is dropped, and when this process dies.
        let _input = child.stdin.take();
        let output = tokio::task::spawn_blocking(move || child.wait_with_output()).await;
        let output = output.map_err(|error| failed(error.into()))?.map_err(failed)?;
        if output.status.success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&output.stderr);
        let reason = said.lines().last().map(|line| line.strip_prefix("alluvium: ").unwrap_or(line));
        Err(BackupError::Damaged(reason.map_or_else(|| output.status.to_string(), str::to_owned)))
    }

    async fn check_key(&self, is_forced: bool) -> Result<(), BackupError> {
        let (_, _, key_check) = self.backups.as_ref().expect("only a service with a store of backups checks its key");
        key_check.run(is_forced).await
    }

    /// Fetches the metrics of a process. They need no token, so none is sent to another region.
    async fn fetch_metrics(&self, address: &str) -> Result<String, BackupError> {
        let unavailable = |error: http::HttpError| BackupError::Unavailable(error.to_string());
        let secret = self.cluster.as_ref().map(|cluster| cluster.secret.clone()).unwrap_or_default();
        let request = http::to_tier(&secret, reqwest::Method::GET, address, "/metrics").map_err(unavailable)?;
        let (status, body) = http::send(request, MAX_METRICS_BYTES).await.map_err(unavailable)?;
        if status.is_success() {
            Ok(String::from_utf8_lossy(&body).into_owned())
        } else {
            Err(BackupError::Unavailable(format!("HTTP {status}")))
        }
    }

    fn renewal(&self) -> Renewal {
        renewal()
    }
}
