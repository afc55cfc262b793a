//! `alluvium ctl certificates` and `alluvium ctl prepare-store`, which run before a cluster's first start.

use std::path::PathBuf;
use std::time::Duration;

use alluvium_process::{CommandError, Context, size};
use alluvium_transport::tls::trial;
use clap::Args;
use serde_json::json;

use super::output::Output;
use super::secrets::{accounts, create};
use crate::options::store::StoreArguments;

/// Settings of `alluvium ctl certificates`.
#[derive(Args)]
pub struct CertificatesArguments {
    /// Directory for authority.pem, certificate.pem and key.pem, which must not exist yet.
    directory: PathBuf,
    /// Host names and IP addresses of the processes, besides localhost.
    hosts: Vec<String>,
}

/// Generates certificates for evaluation setups.
pub fn certificates(
    CertificatesArguments { directory, mut hosts }: CertificatesArguments,
    output: Output,
) -> Result<(), CommandError> {
    hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    let made = trial::make(hosts).context("cannot generate a certificate for these names")?;
    std::fs::create_dir_all(&directory).context(directory.display())?;
    let mut paths = json!({});
    output.note("Pass these options to every process of the cluster:");
    for (name, text) in [("authority", made.authority), ("certificate", made.certificate), ("key", made.key)] {
        let path = directory.join(format!("{name}.pem"));
        create(&path, &text)?;
        output.note(format!("  --cluster-tls-{name} {}", path.display()));
        paths[name] = path.display().to_string().into();
    }
    output.note("Clients verify a compute that has --tls-certificate and --tls-key with: sslmode=verify-full sslrootcert=authority.pem");
    output.finish(&paths);
    Ok(())
}

/// Settings of `alluvium ctl prepare-store`.
#[derive(Args)]
pub struct PrepareArguments {
    #[command(flatten)]
    store: StoreArguments,

    /// The directory of `alluvium ctl secrets --distribute`. The store, which must be MinIO or a fork of it, gets an account for
    /// each tier that has generated credentials there.
    #[arg(long)]
    accounts: Option<PathBuf>,

    /// With --accounts or --policy: the backup store, which `control` may write and page servers may read.
    #[arg(long, env = "ALLUVIUM_BACKUP_TO")]
    backup_to: Option<String>,

    /// Only print the IAM policy that a tier needs.
    #[arg(long, value_parser = accounts::TIERS, conflicts_with = "accounts")]
    policy: Option<String>,

    /// How long to retry while the store cannot be used.
    #[arg(long, default_value = "60s", value_parser = size::parse_duration)]
    wait: Duration,
}

/// Waits until the store can be used, as [`StoreArguments::open`] decides it. With a key, an empty store gets its key ring.
pub async fn prepare_store(arguments: PrepareArguments, output: Output) -> Result<(), CommandError> {
    let PrepareArguments { store, accounts, backup_to, policy, wait } = arguments;
    if let Some(tier) = policy {
        let policy = accounts::policy(&tier, &store.store, backup_to.as_deref())?;
        output.show(&policy, |policy| println!("{policy:#}"));
        return Ok(());
    }
    store.s3.encryption.masters()?;
    let prepare = async || {
        if let Some(ring) = store.open().await?.key_ring() {
            ring.prepare().await?;
        }
        let Some(directory) = &accounts else { return Ok(()) };
        accounts::create(&store, directory, backup_to.as_deref()).await
    };
    let begun = tokio::time::Instant::now();
    while let Err(error) = prepare().await {
        if begun.elapsed() >= wait {
            return Err(error);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    output.show(&json!({ "store": store.store }), |_| println!("the object store {} is ready", store.store));
    Ok(())
}
