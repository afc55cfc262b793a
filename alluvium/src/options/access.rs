//! Options that decide which PostgreSQL clients are admitted, and what is recorded of them.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use alluvium_cluster::Node;
use alluvium_session::AccessFile;
use alluvium_wire::{LoginLimit, RulesFile};
use clap::Args;
use tokio::sync::watch;

use super::certificates::{Certificate, TlsArguments};
use super::{reload, size};
use crate::process::audit_log::{AuditFiles, OnFailure};

/// The options.
#[derive(Args)]
pub struct AccessArguments {
    #[command(flatten)]
    tls: TlsArguments,

    /// File with access rules in the syntax of pg_hba.conf, which then decide how clients authenticate. Reloaded when it changes;
    /// after an error the earlier rules stay.
    #[arg(long, env = "ALLUVIUM_HBA_FILE")]
    hba_file: Option<PathBuf>,

    /// PEM file with the CA certificates against which client certificates are verified.
    #[arg(long, env = "ALLUVIUM_TLS_CLIENT_AUTHORITY", requires = "tls_certificate")]
    tls_client_authority: Option<PathBuf>,

    /// PEM file with the certificate revocation lists of those CAs.
    #[arg(long, env = "ALLUVIUM_TLS_CLIENT_CRL", requires = "tls_client_authority")]
    tls_client_crl: Option<PathBuf>,

    /// Wrong passwords a minute that one client address may give for one role; ten times as many for all roles together.
    /// Beyond that its logins are slowed down. 0 disables the limit.
    #[arg(long, env = "ALLUVIUM_MAX_FAILED_LOGINS", default_value_t = 10)]
    max_failed_logins: u32,

    /// Directory for the audit log of logins, DDL and changes of privileges. Each process needs its own.
    #[arg(long, env = "ALLUVIUM_AUDIT_DIR")]
    audit_dir: Option<PathBuf>,

    /// Size at which a file of the audit log is rotated. Nine earlier ones are kept.
    #[arg(long, env = "ALLUVIUM_AUDIT_FILE_SIZE", default_value = "64MiB", value_parser = size::parse)]
    audit_file_size: u64,

    /// Treatment of logins and DDL while the audit log cannot be written.
    #[arg(long, env = "ALLUVIUM_AUDIT_FAILURE", value_enum, default_value = "refuse")]
    audit_failure: OnFailure,

    #[arg(skip)]
    opened: OnceLock<Result<Access, String>>,
}

/// The state that all front ends of a process share.
pub struct Access {
    pub tls: Option<Certificate>,
    pub rules: Option<Arc<RulesFile>>,
    pub login_limit: Option<Arc<LoginLimit>>,
    pub audit: Option<Arc<AuditFiles>>,
}

impl Access {
    /// Keeps the fingerprint of the certificate in a node's record, where the console's editor finds it.
    pub fn publish_certificate(&self, record: &watch::Sender<Node>) {
        let (Some(mut tls), record) = (self.tls.clone(), record.clone()) else { return };
        let publish = move |tls: &mut Certificate| {
            let fingerprint = tls.borrow_and_update().fingerprint().to_owned();
            record.send_modify(|node| node.certificate = Some(fingerprint));
        };
        publish(&mut tls);
        tokio::spawn(async move {
            while tls.changed().await.is_ok() {
                publish(&mut tls);
            }
        });
    }
}

impl AccessArguments {
    /// Loads the files at the first call, which must be within a tokio runtime, and follows them from then on.
    pub fn opened(&self) -> Result<&Access, String> {
        self.opened.get_or_init(|| self.open()).as_ref().map_err(String::clone)
    }

    fn open(&self) -> Result<Access, String> {
        let rules = self.hba_file.as_ref().map(|path| {
            let rules = Arc::new(RulesFile::open(path.clone()).map_err(|error| error.message().to_owned())?);
            let followed = rules.clone();
            let load = move || followed.reload().map_err(|error| error.message().to_owned());
            reload::follow("hba", vec![path.clone()], load).map(|()| rules)
        });
        let audit =
            self.audit_dir.as_ref().map(|path| AuditFiles::open(path, self.audit_file_size, self.audit_failure));
        Ok(Access {
            tls: self.tls.load(self.tls_client_authority.clone(), self.tls_client_crl.clone())?,
            rules: rules.transpose()?,
            login_limit: NonZeroU32::new(self.max_failed_logins).map(|failures| Arc::new(LoginLimit::new(failures))),
            audit: audit.transpose()?.map(Arc::new),
        })
    }
}
