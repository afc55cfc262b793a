//! Certificates from files, which are read again when they change.

use std::path::PathBuf;
use std::sync::Arc;

use alluvium_admin::Certificate;
use alluvium_process::reload::read;
use alluvium_process::{CommandError, Context, reload};
use alluvium_protocol::tls::{ClientAuthority, Tls};
use clap::Args;
use tokio::sync::watch;

/// The certificate that clients of a process are shown.
#[derive(Args)]
pub struct TlsArguments {
    /// PEM file with the server certificate and its chain. Reloaded when it changes, and on SIGHUP.
    #[arg(long, env = "ALLUVIUM_TLS_CERTIFICATE", requires = "tls_key")]
    pub(super) tls_certificate: Option<PathBuf>,

    /// PEM file with the private key of --tls-certificate.
    #[arg(long, env = "ALLUVIUM_TLS_KEY", requires = "tls_certificate")]
    pub(super) tls_key: Option<PathBuf>,
}

impl TlsArguments {
    /// The certificate, if there is one. `authority` and `revocations` are the files for client certificates. To be called once,
    /// within a tokio runtime.
    pub fn load(
        &self,
        authority: Option<PathBuf>,
        revocations: Option<PathBuf>,
    ) -> Result<Option<Certificate>, CommandError> {
        let (Some(certificate), Some(key)) = (self.tls_certificate.clone(), self.tls_key.clone()) else {
            return Ok(None);
        };
        let paths = [&certificate, &key].into_iter().chain(&authority).chain(&revocations).cloned().collect();
        let load = move || {
            let authority = authority.as_deref().map(read);
            let revocations = revocations.as_deref().map(read);
            let authority = authority.transpose()?;
            let revocations = revocations.transpose()?;
            let revocations = revocations.as_deref();
            let clients = authority.as_deref().map(|certificates| ClientAuthority { certificates, revocations });
            let loaded = Tls::new(&read(&certificate)?, &read(&key)?, clients);
            let files = || format!("{} and {}", certificate.display(), key.display());
            loaded.map(Arc::new).with_context(files)
        };
        let (current, receiver) = watch::channel(load()?);
        reload::follow("tls", paths, move || load().map(|next| drop(current.send_replace(next))))?;
        Ok(Some(receiver))
    }
}
