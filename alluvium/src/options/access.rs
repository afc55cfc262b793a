//! Options that decide which PostgreSQL clients are admitted, and what is recorded of them.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;

use alluvium_frontend::ClientAccess;
use alluvium_frontend::audit_log::{AuditFiles, OnFailure};
use alluvium_process::{CommandError, reload, size};
use alluvium_session::AccessFile;
use alluvium_wire::{LoginLimit, RulesFile};
use clap::{Args, ValueEnum};

use super::certificates::TlsArguments;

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
    audit_failure: AuditFailure,
}

/// The values of `--audit-failure`.
#[derive(Clone, Copy, ValueEnum)]
enum AuditFailure {
    /// They fail with SQLSTATE 58030.
    Refuse,
    /// They succeed without a record.
    Continue,
}

impl AccessArguments {
    /// Loads the files, and follows them from then on. The call must be made within a tokio runtime.
    pub fn open(&self) -> Result<ClientAccess, CommandError> {
        let rules = self.hba_file.as_ref().map(|path| {
            let rules = Arc::new(RulesFile::open(path.clone()).map_err(|error| CommandError::new(error.message()))?);
            let followed = rules.clone();
            let load = move || followed.reload().map_err(|error| CommandError::new(error.message()));
            reload::follow("hba", vec![path.clone()], load).map(|()| rules)
        });
        let on_failure = match self.audit_failure {
            AuditFailure::Refuse => OnFailure::Refuse,
            AuditFailure::Continue => OnFailure::Continue,
        };
        let audit = self.audit_dir.as_ref().map(|path| AuditFiles::open(path, self.audit_file_size, on_failure));
        let files = [
            ("hba_file", &self.hba_file),
            ("ssl_ca_file", &self.tls_client_authority),
            ("ssl_cert_file", &self.tls.tls_certificate),
            ("ssl_crl_file", &self.tls_client_crl),
            ("ssl_key_file", &self.tls.tls_key),
        ];
        Ok(ClientAccess {
            files: files.into_iter().filter_map(|(setting, path)| Some((setting, path.clone()?))).collect(),
            tls: self.tls.load(self.tls_client_authority.clone(), self.tls_client_crl.clone())?,
            rules: rules.transpose()?,
            login_limit: NonZeroU32::new(self.max_failed_logins).map(|failures| Arc::new(LoginLimit::new(failures))),
            audit: audit.transpose()?.map(Arc::new),
        })
    }
}
