//! Files of tokens, which are read again while the process runs, and the process's report of its version and tokens.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use alluvium_cluster::health::clocks::{ClockWatch, MAX_OFFSET_SECONDS};
use alluvium_cluster::health::processes::Process;
use alluvium_cluster::health::{actor, processes};
use alluvium_logstore::grpc::RemoteLog;
use alluvium_logstore_api::client::LogClient;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_transport::secret::Secret;
use alluvium_transport::versions::SERVICE_VERSIONS;
use metrics::gauge;
use sha2::{Digest, Sha256};

use crate::{CommandError, Context, command_error};

/// Interval at which a file of tokens is read. Mounted secrets change without a signal.
const READ_EVERY: Duration = Duration::from_millis(500);
const LEAST_TOKEN_BYTES: usize = 16;
/// The maximum number of tokens in a file. A rotation needs two.
const MAX_TOKENS: usize = 4;
/// The line before each token in a file that has several.
const MARKER: &str = "--- token ---";

/// The SHA-256 of a text, in hexadecimal digits.
pub fn sha256(text: &str) -> String {
    Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A short name for a token, which may be shown.
pub fn fingerprint(token: &str) -> String {
    sha256(&format!("fingerprint:{token}"))[..8].to_owned()
}

/// The text of a file of tokens.
pub fn read(path: &Path) -> Result<String, CommandError> {
    alluvium_base::text_file::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// The tokens of a `--cluster-token-file`. Unless it begins with the marker, the whole text is one token.
/// A token may span lines.
pub fn cluster_tokens(text: &str, path: &Path) -> Result<Vec<String>, CommandError> {
    let tokens: Vec<String> = match text.trim().strip_prefix(MARKER) {
        Some(list) => list.split(MARKER).map(str::trim).map(str::to_owned).collect(),
        None => vec![text.trim().to_owned()],
    };
    if tokens.iter().any(|token| token.len() < LEAST_TOKEN_BYTES) {
        return Err(command_error!(
            "the secret in {} must have at least {LEAST_TOKEN_BYTES} characters",
            path.display()
        ));
    }
    if tokens.len() > MAX_TOKENS {
        return Err(command_error!("token file {} has more than {MAX_TOKENS} tokens", path.display()));
    }
    Ok(tokens)
}

/// The text from which [`cluster_tokens`] reads `tokens`. A single token has no marker.
pub fn cluster_token_text(tokens: &[String]) -> String {
    match tokens {
        [token] => token.clone(),
        _ => tokens.iter().map(|token| format!("{MARKER}\n{token}")).collect::<Vec<_>>().join("\n"),
    }
}

/// Calls `apply` with the text of a file, now and after each change, for as long as the process runs. While the file is missing or
/// `apply` refuses it, the tokens stay as they were. `kind` labels the metric.
pub fn follow(path: PathBuf, kind: &'static str, apply: impl Fn(&str) -> Result<(), CommandError> + Send + 'static) {
    tokio::spawn(async move {
        let mut last = None;
        let mut is_valid = true;
        loop {
            let file = path.clone();
            let Ok(text) = tokio::task::spawn_blocking(move || read(&file)).await else { return };
            // An error is logged once, and again only if its message changes.
            let seen = text.as_ref().cloned().map_err(CommandError::to_string);
            if last.as_ref() != Some(&seen) {
                let applied = text.and_then(|text| apply(&text));
                match &applied {
                    Ok(()) if last.is_none() => {}
                    Ok(()) => tracing::info!("reloaded the authentication tokens from {}", path.display()),
                    Err(error) => {
                        tracing::error!(%error, "cannot reload the authentication tokens; keeping the old ones")
                    }
                }
                last = Some(seen);
                is_valid = applied.is_ok();
            }
            gauge!("alluvium_token_file_valid", "file" => kind).set(f64::from(u8::from(is_valid)));
            tokio::time::sleep(READ_EVERY).await;
        }
    });
}

/// Reads a `--gateway-token-file`, and again whenever it changes. It has the format of a `--cluster-token-file`, so the result is
/// never empty. The call must be made within a tokio runtime.
pub fn of_gateways(path: &Path) -> Result<Secret, CommandError> {
    let secret = Secret::default();
    let followed = secret.clone();
    let file = path.to_owned();
    let apply = move |text: &str| cluster_tokens(text, &file).map(|tokens| followed.replace(&tokens));
    apply(&read(path)?)?;
    follow(path.to_owned(), "gateway", apply);
    Ok(secret)
}

/// Lists this process in `alluvium ctl processes` and compares its clock with the log's, for as long as it runs. Events that it causes
/// have this name. The result is set while a process of version 0.4.0 is in that list.
pub fn report(log: Arc<RemoteLog>, tier: &'static str, name: String, secret: Secret) -> Arc<AtomicBool> {
    actor::name_process(format!("{tier} {name}"));
    let watch = ClockWatch::new(WallClock::default());
    let has_old_process = Arc::<AtomicBool>::default();
    let noted = has_old_process.clone();
    tokio::spawn(async move {
        let describe = || {
            let offset_s = watch.offset_seconds();
            gauge!("alluvium_clock_offset_seconds").set(offset_s as f64);
            let clock_offset_s = if offset_s.abs() > MAX_OFFSET_SECONDS { offset_s } else { 0 };
            Process { clock_offset_s, ..described(tier, &name, &secret) }
        };
        tokio::join!(watch.run(&*log), processes::report(&*log, describe, &noted));
    });
    has_old_process
}

/// Lists `alluvium dev` in `alluvium ctl processes`, like `report`. Its log has no separate clock to compare with.
pub fn report_dev(log: Arc<dyn LogClient>) {
    actor::name_process("dev".to_owned());
    let describe = || described("dev", "dev", &Secret::default());
    tokio::spawn(async move { processes::report(&*log, describe, &AtomicBool::new(false)).await });
}

fn described(tier: &str, name: &str, secret: &Secret) -> Process {
    Process {
        tier: tier.to_owned(),
        name: name.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        protocol: SERVICE_VERSIONS.to_string(),
        tokens: secret.tokens().iter().map(|token| fingerprint(token)).collect(),
        clock_offset_s: 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_may_span_lines() {
        let path = Path::new("file");
        let both = vec!["0123456789abcdef\nend=".to_owned(), "fedcba9876543210".to_owned()];
        assert_eq!(cluster_tokens("0123456789abcdef\nend=\n", path).unwrap(), both[..1].to_vec());
        assert_eq!(cluster_token_text(&both[..1]), both[0]);
        assert_eq!(cluster_tokens(&cluster_token_text(&both), path).unwrap(), both);
        assert!(cluster_tokens("", path).is_err());
        assert!(cluster_tokens(MARKER, path).is_err());
    }
}
